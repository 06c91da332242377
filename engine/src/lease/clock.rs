//! Expiry of leases. The leader tracks it; the state machine itself has no clock.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;

use crate::LeaseTime;

/// Delay in milliseconds before an expired lease is reported again if it still exists: a change of the leader can lose
/// its revocation. Failed checkpoints are retried after the same delay.
const RETRY_MS: u64 = 3_000;

/// Maximum number of queue entries that one call visits. Many entries can become obsolete at the same time, and
/// applying commands waits for the call. The next call continues.
const MAX_VISITS: usize = 8192;

struct Deadline {
    ttl: i64,
    at_ms: u64,
    /// Remaining seconds that the state has stored, or will store with a pending checkpoint; 0 for the full TTL.
    noted: i64,
    /// Identifies the valid queue entries of the lease. Entries with another ticket are obsolete.
    ticket: u32,
    /// Whether the lease has an entry in `checkpoints`.
    scheduled: bool,
    /// Number of checkpoints that are proposed and not applied yet. Resetting an older checkpoint does not reset these.
    pending_checkpoints: u8,
    /// The lease was reported as expired. Its revocation may be pending, so it is never renewed.
    reported: bool,
}

impl Deadline {
    /// Milliseconds that the lease would get after a restart.
    fn noted_ms(&self) -> u64 {
        ms(if self.noted > 0 { self.noted } else { self.ttl })
    }

    /// Time at which a restart would give the lease `checkpoint_ms` too much; `None` if that cannot happen.
    fn checkpoint_at(&self, checkpoint_ms: u64) -> Option<u64> {
        let noted = self.noted_ms();
        (noted > checkpoint_ms).then(|| self.at_ms.saturating_sub(noted).saturating_add(checkpoint_ms))
    }
}

/// Time in milliseconds, lease id, ticket.
type Entry = Reverse<(u64, i64, u32)>;

/// Deadlines of all leases. The caller passes the time in milliseconds of a monotonic clock.
///
/// After a restart or a change of the leader, [`LeaseClock::sync`] gives every lease the remaining time of its last
/// checkpoint, or its full TTL. No lease ends early, and none lives longer than it should by more than the checkpoint
/// interval.
pub struct LeaseClock {
    leases: FxHashMap<i64, Deadline>,
    /// Renewals do not move entries. An entry that comes up too early is inserted again.
    queue: BinaryHeap<Entry>,
    /// Times of the next checkpoints. Renewals do not move these entries either.
    checkpoints: BinaryHeap<Entry>,
    /// Checkpoint interval in milliseconds: the maximum extra time after a restart.
    checkpoint_ms: u64,
    tickets: u32,
}

/// The result of [`LeaseClock::renew`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The full TTL of the lease in seconds.
    pub ttl: i64,
    /// The state has stored a shorter remaining time. The renewal is durable only after a checkpoint of 0, and must not
    /// be confirmed before.
    pub noted: bool,
}

fn ms(seconds: i64) -> u64 {
    (seconds.max(0) as u64).saturating_mul(1000)
}

fn after(now_ms: u64, ttl: i64) -> u64 {
    now_ms.saturating_add(ms(ttl))
}

impl Default for LeaseClock {
    fn default() -> LeaseClock {
        LeaseClock::new(u64::MAX)
    }
}

impl LeaseClock {
    /// `checkpoint_ms` is the time between two checkpoints of one lease. Shorter leases need no checkpoints.
    pub fn new(checkpoint_ms: u64) -> LeaseClock {
        let queue = BinaryHeap::new();
        let checkpoints = BinaryHeap::new();
        LeaseClock { leases: FxHashMap::default(), queue, checkpoints, checkpoint_ms, tickets: 0 }
    }

    /// Replaces all leases. Each starts with the remaining time of its last checkpoint, or its full TTL.
    pub fn sync(&mut self, leases: impl IntoIterator<Item = LeaseTime>, now_ms: u64) {
        *self = LeaseClock::new(self.checkpoint_ms);
        let mut queue = Vec::new();
        let mut checkpoints = Vec::new();
        for lease in leases {
            let (deadline, entry) = self.start(lease, now_ms);
            let at_ms = deadline.at_ms;
            let checkpoint = deadline.checkpoint_at(self.checkpoint_ms);
            self.leases.insert(lease.id, Deadline { scheduled: checkpoint.is_some(), ..deadline });
            queue.push(Reverse((at_ms, entry.0, entry.1)));
            checkpoints.extend(checkpoint.map(|at| Reverse((at, entry.0, entry.1))));
        }
        (self.queue, self.checkpoints) = (queue.into(), checkpoints.into());
    }

    fn start(&mut self, lease: LeaseTime, now_ms: u64) -> (Deadline, (i64, u32)) {
        self.tickets = self.tickets.wrapping_add(1);
        let LeaseTime { id, ttl, remaining } = lease;
        let at_ms = after(now_ms, lease.left());
        (
            Deadline {
                ttl,
                at_ms,
                noted: remaining,
                ticket: self.tickets,
                scheduled: false,
                pending_checkpoints: 0,
                reported: false,
            },
            (id, self.tickets),
        )
    }

    /// Adds or replaces a lease with a TTL in seconds.
    pub fn insert(&mut self, id: i64, ttl: i64, now_ms: u64) {
        let (deadline, (_, ticket)) = self.start(LeaseTime { id, ttl, remaining: 0 }, now_ms);
        self.queue.push(Reverse((deadline.at_ms, id, ticket)));
        self.leases.insert(id, deadline);
        self.schedule(id);
        self.sweep();
    }

    /// Restarts the full TTL of a lease. `None` for a lease that does not exist or has expired: its revocation may be
    /// pending.
    pub fn renew(&mut self, id: i64, now_ms: u64) -> Option<Renewal> {
        let lease = self.leases.get_mut(&id).filter(|lease| lease.at_ms > now_ms)?;
        // A renewal never shortens a lease. The caller may have read its clock before a restart.
        lease.at_ms = lease.at_ms.max(after(now_ms, lease.ttl));
        Some(Renewal { ttl: lease.ttl, noted: lease.noted != 0 })
    }

    /// Extends the leases after a time without renewals: each gets at least the time that [`LeaseClock::sync`] would
    /// give it. Leases that were reported as expired stay expired.
    pub fn restart(&mut self, now_ms: u64) {
        for lease in self.leases.values_mut().filter(|lease| !lease.reported) {
            lease.at_ms = lease.at_ms.max(now_ms.saturating_add(lease.noted_ms()));
        }
    }

    /// Remaining milliseconds; 0 if the lease has expired, `None` if it does not exist.
    pub fn remaining(&self, id: i64, now_ms: u64) -> Option<u64> {
        self.leases.get(&id).map(|lease| lease.at_ms.saturating_sub(now_ms))
    }

    pub fn remove(&mut self, id: i64) {
        self.leases.remove(&id);
        self.sweep();
    }

    pub fn len(&self) -> usize {
        self.leases.len()
    }

    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Returns up to `limit` expired leases, the earliest deadline first. A lease is reported once, and again after a
    /// few seconds if it still exists.
    pub fn expired(&mut self, now_ms: u64, limit: usize) -> Vec<i64> {
        let mut expired = Vec::new();
        for _ in 0..MAX_VISITS {
            if expired.len() == limit {
                break;
            }
            let Some((id, ticket)) = pop(&mut self.queue, now_ms) else { break };
            let Some(lease) = self.leases.get_mut(&id).filter(|lease| lease.ticket == ticket) else { continue };
            if lease.at_ms > now_ms {
                self.queue.push(Reverse((lease.at_ms, id, ticket)));
            } else {
                lease.reported = true;
                expired.push(id);
                self.queue.push(Reverse((now_ms.saturating_add(RETRY_MS), id, ticket)));
            }
        }
        expired
    }

    /// Offers up to `limit` leases that need a checkpoint, with their remaining seconds (rounded up, so that none ends
    /// early). `take` returns whether it has proposed them; they must be applied in this order. Otherwise they are
    /// offered again after a few seconds.
    pub fn checkpoint(&mut self, now_ms: u64, limit: usize, take: impl FnOnce(Vec<(i64, i64)>) -> bool) {
        let mut offer = Vec::new();
        let mut before = Vec::new();
        for _ in 0..MAX_VISITS {
            if offer.len() == limit {
                break;
            }
            let Some((id, ticket)) = pop(&mut self.checkpoints, now_ms) else { break };
            let Some(lease) = self.leases.get_mut(&id).filter(|lease| lease.ticket == ticket) else { continue };
            lease.scheduled = false;
            let left = lease.at_ms.saturating_sub(now_ms).div_ceil(1000) as i64;
            match lease.checkpoint_at(self.checkpoint_ms) {
                // The lease needs no checkpoint any more.
                None => {}
                Some(at) if at > now_ms => self.schedule(id),
                // The lease has expired, and its revocation deletes the stored time.
                Some(_) if left == 0 => {}
                Some(_) => {
                    offer.push((id, left));
                    before.push((id, std::mem::replace(&mut lease.noted, left)));
                }
            }
        }
        let taken = offer.is_empty() || take(offer);
        for (id, noted) in before {
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            if taken {
                lease.pending_checkpoints = lease.pending_checkpoints.saturating_add(1);
                self.schedule(id);
            } else {
                lease.noted = noted;
                self.schedule_at(id, now_ms.saturating_add(RETRY_MS));
            }
        }
    }

    /// Records an applied checkpoint: the state has now stored this remaining time in seconds; 0 for the full TTL.
    pub fn noted(&mut self, id: i64, remaining: i64) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if remaining != 0 {
            lease.pending_checkpoints = lease.pending_checkpoints.saturating_sub(1);
        }
        if lease.pending_checkpoints == 0 {
            lease.noted = remaining;
            self.schedule(id);
        }
    }

    /// Adds a queue entry for the next checkpoint if the lease needs one and has none.
    fn schedule(&mut self, id: i64) {
        if let Some(at) = self.leases.get(&id).and_then(|lease| lease.checkpoint_at(self.checkpoint_ms)) {
            self.schedule_at(id, at);
        }
    }

    fn schedule_at(&mut self, id: i64, at_ms: u64) {
        if let Some(lease) = self.leases.get_mut(&id).filter(|lease| !lease.scheduled) {
            lease.scheduled = true;
            self.checkpoints.push(Reverse((at_ms, id, lease.ticket)));
        }
    }

    /// Earliest time in milliseconds at which [`LeaseClock::expired`] may report a lease. It can be too early, but
    /// never too late.
    pub fn next_deadline(&self) -> Option<u64> {
        self.queue.peek().map(|Reverse((at_ms, ..))| *at_ms)
    }

    /// Removes obsolete entries when they outnumber the leases.
    fn sweep(&mut self) {
        let leases = &self.leases;
        for queue in [&mut self.queue, &mut self.checkpoints] {
            if queue.len() > 2 * leases.len() + 64 {
                let is_valid = |id: i64, ticket: u32| leases.get(&id).is_some_and(|lease| lease.ticket == ticket);
                queue.retain(|&Reverse((_, id, ticket))| is_valid(id, ticket));
            }
        }
    }
}

/// Removes the first entry if its time has come.
fn pop(queue: &mut BinaryHeap<Entry>, now_ms: u64) -> Option<(i64, u32)> {
    queue.peek().filter(|Reverse((at_ms, ..))| *at_ms <= now_ms)?;
    queue.pop().map(|Reverse((_, id, ticket))| (id, ticket))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Renewal = Renewal { ttl: 10, noted: false };

    fn lease(id: i64, ttl: i64, remaining: i64) -> LeaseTime {
        LeaseTime { id, ttl, remaining }
    }

    fn taken(clock: &mut LeaseClock, now_ms: u64) -> Vec<(i64, i64)> {
        let mut taken = Vec::new();
        clock.checkpoint(now_ms, 100, |offer| {
            taken = offer;
            true
        });
        taken
    }

    #[test]
    fn checkpoints_follow_the_interval() {
        let mut clock = LeaseClock::new(300_000);
        clock.insert(1, 1000, 0);
        clock.insert(2, 300, 0);
        assert_eq!(taken(&mut clock, 299_999), []);
        assert_eq!(taken(&mut clock, 300_500), [(1, 700)], "the short one needs none");
        assert_eq!(taken(&mut clock, 599_999), []);
        assert_eq!(taken(&mut clock, 600_001), [(1, 400)]);
        assert_eq!(taken(&mut clock, 900_001), [(1, 100)]);
        assert_eq!(taken(&mut clock, 999_999), [], "it would end at most that much late");
        assert_eq!(clock.expired(1_000_000, 9), [2, 1]);
        assert_eq!(taken(&mut clock, 9_000_000), []);
    }

    #[test]
    fn a_renewal_delays_the_checkpoint_and_reports_an_earlier_one() {
        let mut clock = LeaseClock::new(300_000);
        clock.insert(1, 1000, 0);
        assert_eq!(clock.renew(1, 200_000), Some(Renewal { ttl: 1000, noted: false }));
        assert_eq!(taken(&mut clock, 300_000), []);
        assert_eq!(taken(&mut clock, 500_000), [(1, 700)]);
        // The renewal needs a reset as soon as the checkpoint is proposed, not only when it is applied.
        assert_eq!(clock.renew(1, 550_000), Some(Renewal { ttl: 1000, noted: true }));
        clock.noted(1, 700);
        assert_eq!(clock.renew(1, 600_000), Some(Renewal { ttl: 1000, noted: true }));
        clock.noted(1, 0);
        assert_eq!(clock.renew(1, 700_000), Some(Renewal { ttl: 1000, noted: false }));
        assert_eq!(taken(&mut clock, 999_999), []);
        assert_eq!(taken(&mut clock, 1_000_000), [(1, 700)]);
    }

    #[test]
    fn a_lease_renewed_shortly_before_its_end_is_checkpointed_again() {
        let mut clock = LeaseClock::new(300_000);
        clock.insert(1, 400, 0);
        assert_eq!(taken(&mut clock, 300_000), [(1, 100)]);
        clock.noted(1, 100);
        assert_eq!(taken(&mut clock, 390_000), []);
        clock.renew(1, 390_000);
        clock.noted(1, 0);
        assert_eq!(taken(&mut clock, 690_000), [(1, 100)]);
    }

    #[test]
    fn sync_uses_the_checkpoints() {
        let mut clock = LeaseClock::new(300_000);
        clock.insert(9, 50, 0);
        clock.sync([lease(1, 1000, 400), lease(2, 1000, 0), lease(3, 1000, 20)], 5_000);
        assert_eq!(
            [1, 2, 3, 9].map(|id| clock.remaining(id, 5_000)),
            [Some(400_000), Some(1_000_000), Some(20_000), None]
        );
        assert_eq!(clock.expired(24_999, 9), []);
        assert_eq!(clock.expired(25_000, 9), [3]);
        assert_eq!(clock.renew(1, 25_000), Some(Renewal { ttl: 1000, noted: true }));
        clock.noted(1, 0);
        assert_eq!(taken(&mut clock, 305_000), [(2, 700)]);
        assert_eq!(taken(&mut clock, 325_000), [(1, 700)]);
    }

    #[test]
    fn refused_checkpoints_are_offered_again() {
        let mut clock = LeaseClock::new(300_000);
        (1..=3).for_each(|id| clock.insert(id, 1000, 0));
        clock.checkpoint(300_000, 2, |offer| {
            assert_eq!(offer.len(), 2);
            false
        });
        assert!(clock.renew(1, 300_000).is_some_and(|renewal| !renewal.noted));
        assert_eq!(taken(&mut clock, 300_000), [(3, 700)]);
        assert_eq!(taken(&mut clock, 302_999), []);
        assert_eq!(taken(&mut clock, 303_000), [(2, 697)], "1 has been renewed");
    }

    #[test]
    fn resetting_a_checkpoint_keeps_later_ones() {
        let mut clock = LeaseClock::new(10_000);
        clock.insert(1, 1000, 0);
        assert_eq!(taken(&mut clock, 10_000), [(1, 990)]);
        clock.noted(1, 990);
        clock.renew(1, 11_000);
        // The log was blocked for so long that the next checkpoint follows the reset of the first.
        assert_eq!(taken(&mut clock, 31_000), [(1, 980)]);
        clock.noted(1, 0);
        assert!(clock.renew(1, 31_001).is_some_and(|renewal| renewal.noted));
        clock.noted(1, 980);
        assert!(clock.renew(1, 31_001).is_some_and(|renewal| renewal.noted));
        clock.noted(1, 0);
        assert!(clock.renew(1, 31_002).is_some_and(|renewal| !renewal.noted));
    }

    #[test]
    fn one_call_visits_a_limited_number_of_entries() {
        let mut clock = LeaseClock::new(300_000);
        let count = MAX_VISITS as i64 + 10;
        (1..=count).for_each(|id| clock.insert(id, 1000, 0));
        (2..=count).for_each(|id| _ = clock.renew(id, 999_999));
        let before = (clock.queue.len(), clock.checkpoints.len());
        assert_eq!((clock.expired(1_000_000, 10), clock.queue.len()), (vec![1], before.0));
        assert_eq!(clock.queue.iter().filter(|entry| entry.0.0 > 1_000_000).count(), MAX_VISITS);
        assert_eq!(clock.expired(1_000_000, 10), []);
        assert_eq!(clock.queue.iter().filter(|entry| entry.0.0 > 1_000_000).count(), before.0);
        // All leases have expired, so none needs a checkpoint.
        assert_eq!(taken(&mut clock, 9_000_000), []);
        assert_eq!(clock.checkpoints.len(), before.1 - MAX_VISITS);
        assert_eq!(taken(&mut clock, 9_000_000), []);
        assert_eq!(clock.checkpoints.len(), 0);
    }

    #[test]
    fn a_new_lease_of_the_same_id_has_its_own_checkpoints() {
        let mut clock = LeaseClock::new(300_000);
        clock.insert(1, 1000, 0);
        clock.remove(1);
        clock.insert(1, 1000, 200_000);
        assert_eq!(taken(&mut clock, 400_000), []);
        assert_eq!(taken(&mut clock, 500_000), [(1, 700)]);
        assert_eq!(taken(&mut clock, 500_001), []);
    }

    #[test]
    fn expires_in_order_and_within_the_limit() {
        let mut clock = LeaseClock::default();
        clock.sync([(1, 30), (2, 10), (3, 20), (4, 10)].map(|(id, ttl)| lease(id, ttl, 0)), 1_000);
        assert_eq!(clock.next_deadline(), Some(11_000));
        assert_eq!(clock.expired(10_999, 10), []);
        assert_eq!(clock.expired(11_000, 1), [2]);
        assert_eq!(clock.expired(11_000, 9), [4]);
        clock.remove(2);
        clock.remove(4);
        assert_eq!(clock.expired(40_000, 9), [3, 1]);
    }

    #[test]
    fn a_renewal_extends_a_lease_that_has_not_expired() {
        let mut clock = LeaseClock::default();
        clock.insert(1, 10, 0);
        assert_eq!(clock.renew(1, 9_999), Some(FULL));
        assert_eq!(clock.remaining(1, 10_000), Some(9_999));
        assert_eq!(clock.expired(19_998, 9), []);
        assert_eq!(clock.renew(1, 19_999), None, "it has run out");
        assert_eq!(clock.remaining(1, 30_000), Some(0));
        assert_eq!(clock.expired(19_999, 9), [1]);
        assert_eq!((clock.renew(2, 0), clock.remaining(2, 0)), (None, None));
    }

    #[test]
    fn a_restart_extends_all_leases_that_were_not_reported() {
        let mut clock = LeaseClock::new(300_000);
        clock.sync([lease(1, 10, 0), lease(2, 20, 0), lease(3, 1000, 400), lease(4, 1000, 0)], 0);
        assert_eq!(clock.expired(10_000, 9), [1]);
        assert_eq!(clock.renew(4, 10_000), Some(Renewal { ttl: 1000, noted: false }));
        clock.restart(60_000);
        assert_eq!(
            [1, 2, 3, 4].map(|id| clock.remaining(id, 60_000)),
            [Some(0), Some(20_000), Some(400_000), Some(1_000_000)]
        );
        assert_eq!(clock.renew(1, 60_000), None, "its revocation may be under way");
        assert_eq!(clock.expired(79_999, 9), [1]);
        assert_eq!(clock.expired(80_000, 9), [2]);
    }

    #[test]
    fn reported_again_until_removed() {
        let mut clock = LeaseClock::default();
        clock.insert(1, 1, 0);
        assert_eq!(clock.expired(1_000, 9), [1]);
        assert_eq!(clock.expired(1_001, 9), []);
        assert_eq!(clock.expired(1_000 + RETRY_MS, 9), [1]);
        clock.remove(1);
        assert_eq!(clock.expired(1_000_000, 9), []);
        assert!(clock.is_empty());
    }

    #[test]
    fn replacing_a_lease_replaces_its_deadline() {
        let mut clock = LeaseClock::default();
        clock.insert(1, 1, 0);
        clock.remove(1);
        clock.insert(1, 100, 0);
        assert_eq!(clock.expired(50_000, 9), []);
        assert_eq!(clock.expired(100_000, 9), [1]);
    }

    #[test]
    fn obsolete_entries_are_bounded() {
        let mut clock = LeaseClock { checkpoint_ms: 1000, ..LeaseClock::default() };
        for id in 0..10_000 {
            clock.insert(id, 3600, 0);
            clock.remove(id);
        }
        assert!(clock.queue.len() <= 65 && clock.checkpoints.len() <= 65);
    }

    #[test]
    fn the_longest_ttl_does_not_overflow() {
        let mut clock = LeaseClock::default();
        clock.insert(1, i64::MAX, u64::MAX - 5);
        assert_eq!(clock.remaining(1, u64::MAX - 5), Some(5));
    }
}
