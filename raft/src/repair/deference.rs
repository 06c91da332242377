//! A member that cannot tell whether its log is complete lets the voter with the newest log win the next election.
//!
//! After a power failure the mark of the log's end is only a lower bound, so a lost last sector looks like a write that
//! was never acknowledged. Waiting for all voters would turn each power failure with one dead machine into an outage.
//! The member therefore defers only to the voters that answer, and only for a limited time.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::sync::watch;

use crate::types::LogId;

/// The candidates that the member supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Support {
    /// None, because no other member has answered.
    Nobody,
    /// Those with this entry, which a voter has and this member lacks.
    From(LogId),
    /// Any, including itself, unless a voter with a newer log appears.
    ForNow,
    /// Any. The member no longer defers.
    Anybody,
}

pub(crate) struct Deference {
    support: watch::Sender<Support>,
    has_refused: AtomicBool,
}

impl Deference {
    pub(super) fn new(is_needed: bool) -> Deference {
        let support = if is_needed { Support::Nobody } else { Support::Anybody };
        Deference { support: watch::Sender::new(support), has_refused: AtomicBool::new(false) }
    }

    /// How long an election may be held up. The newest voter may be unable to win it.
    pub(super) fn patience(election_timeout: Duration) -> Duration {
        5 * election_timeout
    }

    pub(super) fn set(&self, support: Support) {
        self.support.send_replace(support);
    }

    pub(super) fn has_ended(&self) -> bool {
        *self.support.borrow() == Support::Anybody
    }

    pub(crate) async fn ended(&self) {
        // The sender is a field of `self`, so it is not dropped meanwhile.
        let _ = self.support.subscribe().wait_for(|support| *support == Support::Anybody).await;
    }

    pub(super) fn allows_campaign(&self) -> bool {
        matches!(*self.support.borrow(), Support::ForNow | Support::Anybody)
    }

    /// Whether the member may vote for a candidate with this last entry.
    pub(crate) fn admit(&self, last: Option<LogId>) -> bool {
        let is_admitted = match *self.support.borrow() {
            Support::Nobody => false,
            Support::From(newest) => last >= Some(newest),
            Support::ForNow | Support::Anybody => true,
        };
        self.has_refused.fetch_or(!is_admitted, Relaxed);
        is_admitted
    }

    /// Whether there could be an election without it. Members of early releases describe no log, but do campaign.
    pub(super) fn holds_up_election(&self) -> bool {
        matches!(*self.support.borrow(), Support::From(_)) || self.has_refused.load(Relaxed)
    }
}
