//! Deadlines of leases. The leader tracks them and proposes the revocation of expired leases. A lease ends when its
//! revocation is applied, at one revision on all members. The leader also records the remaining time of long leases in
//! the log (checkpoints), so that a restart or a change of leader does not extend them by their full time.
//!
//! No lease can be renewed while the leader has no quorum. Afterwards all leases get their full time again, as after a
//! change of leader. A leader notices the loss late, so it revokes a lease only once a quorum has followed it after the
//! deadline.

pub(crate) mod renewals;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use kelson_engine::{
    Applied, Command, LeaseClock, Outcome, Reader,
    planted_bugs::{Bug, planted},
};
use openraft::{
    RaftMetrics, ServerState,
    async_runtime::{Instant as _, WatchReceiver},
    type_config::alias::WatchReceiverOf,
};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::{
    Config, Error,
    clock::Clock,
    proposal::queue::Queue,
    runtime::task::next_round,
    types::{Replies, Types},
};

/// Time that the log is left to other requests after a batch of revocations, in multiples of its duration.
const YIELD: u32 = 3;

/// Lease deadlines of this member. They are valid only while it leads.
pub(crate) struct Leases {
    deadlines: Mutex<Deadlines>,
    time: Arc<dyn Clock>,
    state: Reader,
    me: u64,
    metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    /// Silence of the quorum after which it counts as lost.
    patience: Duration,
}

struct Deadlines {
    clock: LeaseClock,
    /// Term in which this member leads and for which the deadlines are valid; 0 for none.
    term: u64,
    /// Last time at which a quorum is known to have followed this member.
    reached: Instant,
    /// A reading of the lease clock in ms that no quorum has confirmed yet, and the time just after it was taken.
    unconfirmed: Option<(u64, Instant)>,
    /// The last reading in ms after which a quorum has followed this member.
    confirmed_ms: u64,
}

impl Deadlines {
    /// Takes a new reading of the lease clock, and returns the last confirmed one. The only voter confirms it at once.
    fn confirm(&mut self, reading: (u64, Instant)) -> u64 {
        for (now_ms, at) in self.unconfirmed.take().into_iter().chain([reading]) {
            if at > self.reached {
                self.unconfirmed = Some((now_ms, at));
                break;
            }
            self.confirmed_ms = now_ms;
        }
        self.confirmed_ms
    }
}

/// Settings for revocations and checkpoints.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpirySettings {
    pub(crate) every: Duration,
    /// Most revocations at once.
    pub(crate) revokes: usize,
    /// Most checkpoints at once.
    pub(crate) checkpoints: usize,
}

/// Renewals that may still wait for the log.
pub(crate) struct RenewedLeases {
    /// Full time of each lease in seconds, which it has again; `None` for a lease that does not exist or has expired.
    pub(crate) leases: Vec<Option<i64>>,
    /// Outcome of the command that removes the checkpoints of these leases. The renewals are valid only after it.
    pub(crate) noting: Option<oneshot::Receiver<Result<Outcome, Error>>>,
}

impl Leases {
    /// Tracks leases that are granted from now on. [`Leases::start`] adds those in the state.
    pub(crate) fn new(config: &Config, state: Reader) -> Self {
        let checkpoint = u64::try_from(config.lease_checkpoint.as_millis()).unwrap_or(u64::MAX);
        let clock = LeaseClock::new(checkpoint);
        let deadlines = Deadlines { clock, term: 0, reached: Instant::now(), unconfirmed: None, confirmed_ms: 0 };
        Leases {
            deadlines: Mutex::new(deadlines),
            time: config.clock.clone(),
            state,
            me: config.node_id,
            metrics: OnceLock::new(),
            // The quorum is checked once per `lease_check`.
            patience: config.election.max(config.lease_check * 5),
        }
    }

    /// Sets the source of raft's state.
    pub(crate) fn follow(&self, metrics: WatchReceiverOf<Types, RaftMetrics<Types>>) {
        // Called once.
        let _ = self.metrics.set(metrics);
    }

    /// Updates the deadlines after commands were applied.
    pub(crate) fn observe(&self, commands: &[Command], replies: &Replies) {
        for (command, reply) in commands.iter().zip(replies) {
            match (command.plain(), reply) {
                (Command::LeaseGrant { .. }, Ok(Outcome::LeaseGrant { id, ttl, .. })) => {
                    self.deadlines.lock().clock.insert(*id, *ttl, self.time.now_ms());
                }
                (Command::LeaseRevoke { id }, Ok(_)) => self.deadlines.lock().clock.remove(*id),
                (Command::LeaseCheckpoint { leases }, Ok(_)) => {
                    let mut deadlines = self.deadlines.lock();
                    leases.iter().for_each(|(id, remaining)| deadlines.clock.noted(*id, *remaining));
                }
                _ => {}
            }
        }
    }

    /// Starts the renewal of leases on the leader of `term`.
    pub(crate) fn renew(&self, ids: &[i64], queue: &Queue, term: u64) -> Result<RenewedLeases, Error> {
        // The time is read before `lead` is called, here and below. Otherwise a process that is paused in between could
        // expire a lease.
        let now_ms = self.time.now_ms();
        self.prepare_term(term)?;
        let mut deadlines = self.deadlines.lock();
        let mut noted = Vec::new();
        let renew = |id: &i64| {
            let renewal = deadlines.clock.renew(*id, now_ms)?;
            if renewal.noted && !planted(Bug::RenewalNotNoted) {
                noted.push((*id, 0));
            }
            Some(renewal.ttl)
        };
        let leases = ids.iter().map(renew).collect();
        let noting = if noted.is_empty() { None } else { Some(Command::LeaseCheckpoint { leases: noted }) };
        Ok(RenewedLeases { leases, noting: noting.map(|command| queue.push(command)).transpose()? })
    }

    /// Remaining time of a lease in whole seconds. `term` is the term in which this member leads.
    ///
    /// # Errors
    /// As [`Leases::prepare_term`].
    pub(crate) fn remaining(&self, id: i64, term: u64) -> Result<Option<i64>, Error> {
        let now_ms = self.time.now_ms();
        self.prepare_term(term)?;
        let left = self.deadlines.lock().clock.remaining(id, now_ms);
        Ok(left.map(|left| i64::try_from(left / 1000).unwrap_or(i64::MAX)))
    }

    /// Restarts the deadlines of all leases with their checkpoint, or else with their full time: after a restart or a
    /// change of leader earlier renewals are unknown. All committed entries must be applied.
    pub(crate) fn start(&self) {
        // Read under the lock. Otherwise a lease that is granted in between would be missed.
        let mut deadlines = self.deadlines.lock();
        deadlines.clock.sync(self.state.leases(), self.time.now_ms());
    }

    /// Prepares the deadlines for `term`, in which this member leads. On the first call in a term they restart as in
    /// [`Leases::start`]: deadlines from the time of another leader are invalid. They also restart after a time without
    /// a quorum, except those of expired leases, whose revocation may already be in the log.
    ///
    /// # Errors
    /// [`Error::NoLeader`] before the first entry of the term is applied, because earlier entries may extend leases.
    /// Also without a quorum.
    pub(crate) fn prepare_term(&self, term: u64) -> Result<(), Error> {
        let is_mine = |applied: Applied| (applied.term, applied.node) == (term, self.me);
        if !self.state.applied().is_some_and(is_mine) && !planted(Bug::LeaseCountedEarly) {
            return Err(Error::NoLeader);
        }
        let reached = self.quorum_reached().ok_or(Error::NoLeader)?;
        let mut deadlines = self.deadlines.lock();
        let silence = reached.saturating_duration_since(deadlines.reached);
        deadlines.reached = deadlines.reached.max(reached);
        if std::mem::replace(&mut deadlines.term, term) != term {
            if !planted(Bug::LeaseCarriedOver) {
                deadlines.clock.sync(self.state.leases(), self.time.now_ms());
            }
        } else if silence > self.patience {
            tracing::info!("no quorum answered for {silence:?}: all leases start anew");
            deadlines.clock.restart(self.time.now_ms());
        }
        Ok(())
    }

    /// Last time at which a quorum is known to have followed this member; `None` if that was too long ago.
    fn quorum_reached(&self) -> Option<Instant> {
        let now = Instant::now();
        let Some(metrics) = self.metrics.get().filter(|_| !counts_alone()) else { return Some(now) };
        let metrics = metrics.borrow_watched();
        if metrics.membership_config.voter_ids().eq([self.me]) {
            return Some(now);
        }
        let silence = metrics.last_quorum_acked?.elapsed();
        if silence <= self.patience { now.checked_sub(silence) } else { None }
    }

    /// Leases that have expired in `term`, the longest overdue first.
    fn due(&self, most: usize, term: u64) -> Vec<i64> {
        let reading = (self.time.now_ms(), Instant::now());
        // The process may have been paused, or without a quorum, for longer than any lease lives.
        if self.prepare_term(term).is_err() {
            return Vec::new();
        }
        let mut deadlines = self.deadlines.lock();
        let confirmed_ms = deadlines.confirm(reading);
        deadlines.clock.expired(confirmed_ms, most)
    }

    /// Proposes checkpoints with the remaining time of some leases.
    fn checkpoint(&self, most: usize, queue: &Queue, term: u64) -> Option<oneshot::Receiver<Result<Outcome, Error>>> {
        let mut deadlines = self.deadlines.lock();
        let mut answer = None;
        // Pushed under the lock, so that a renewal that sees the checkpoint comes after it in the queue.
        deadlines.clock.checkpoint(self.time.now_ms(), most, |leases| {
            answer = queue.push_in(Command::LeaseCheckpoint { leases }, term).ok();
            answer.is_some()
        });
        answer
    }
}

/// Whether a planted bug needs a leader that tracks deadlines without a quorum.
fn counts_alone() -> bool {
    planted(Bug::LeasesRunOn) || planted(Bug::LeaderRenewsAlone)
}

/// Revokes expired leases while this member leads.
pub(crate) struct LeaseRevoker {
    pub(crate) metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) expiry: ExpirySettings,
}

impl LeaseRevoker {
    /// The term in which this member leads.
    fn leads(&self) -> Option<u64> {
        let now = self.metrics.borrow_watched();
        (now.state == ServerState::Leader).then_some(now.current_term)
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        tokio::join!(self.expire(), self.watch_quorum());
    }

    /// Checks the quorum often enough to notice every time without one.
    async fn watch_quorum(&self) {
        loop {
            next_round(self.expiry.every).await;
            if let Some(term) = self.leads() {
                // The result is checked where deadlines are used.
                let _ = self.leases.prepare_term(term);
            }
        }
    }

    async fn expire(&self) {
        let ExpirySettings { every, checkpoints, .. } = self.expiry;
        let mut pause = every;
        let mut noted = Instant::now();
        loop {
            let is_regular = pause == every;
            match is_regular {
                true => next_round(every).await,
                false => tokio::time::sleep(pause).await,
            }
            pause = every;
            let Some(term) = self.leads() else { continue };
            if self.leases.prepare_term(term).is_err() {
                continue;
            }
            if is_regular || noted.elapsed() >= every {
                noted = Instant::now();
                // A lost checkpoint only lets a lease live longer.
                if let Some(answer) = self.leases.checkpoint(checkpoints, &self.queue, term) {
                    let _ = answer.await;
                }
            }
            if let Some(took) = self.revoke(term).await {
                pause = (took * YIELD).min(every);
            }
        }
    }

    /// Revokes one batch of expired leases. Returns its duration if it was full, because more leases may have expired.
    ///
    /// The revocations are valid only in this term, because the next leader restarts the deadlines.
    async fn revoke(&self, term: u64) -> Option<Duration> {
        let start = Instant::now();
        let due = self.leases.due(self.expiry.revokes, term);
        let is_full = due.len() == self.expiry.revokes;
        let term = if planted(Bug::RevokedInAnyTerm) { 0 } else { term };
        let revoke = |id| self.queue.push_in(self.leases.state.by_system(Command::LeaseRevoke { id }), term);
        let answers: Vec<_> = due.into_iter().map(revoke).collect();
        // The lease clock reports leases again whose revocation has failed.
        for answer in answers.into_iter().flatten() {
            let _ = answer.await;
        }
        is_full.then(|| start.elapsed())
    }
}
