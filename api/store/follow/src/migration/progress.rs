//! How far the copy is, and whether it advances.

use std::time::{Duration, Instant};

use super::journal::Journal;
use crate::source::Source;

/// A copy counts as stuck if the newest state of etcd that it has completely is this old.
const MAX_LAG: Duration = Duration::from_secs(15);

/// The remedy for a copy that cannot go on.
pub const START_AGAIN: &str =
    "point the clients to etcd, then stop all new members, delete their data directories, and start them again";

/// What the coordinator shares with the rest of its member. Another member only has its failure and divergence.
#[derive(Clone, Default)]
pub(super) struct Progress {
    pub source: Option<Source>,
    /// The start of the coordinator.
    pub started: Option<Instant>,
    /// The start of the last complete round.
    pub synced: Option<Instant>,
    /// Why the last round has failed.
    pub failure: Option<String>,
    /// A difference from etcd. Further rounds do not repair it.
    pub divergence: Option<String>,
    /// What is left to do after the cut-over.
    pub warning: Option<String>,
    /// Whether this member has a journal without a commit. A new import has no phase yet.
    pub is_undecided: bool,
    /// The number of attempts to copy etcd again.
    pub copies: u32,
    /// Whether the copy waits for a new one.
    pub is_copying: bool,
}

impl Progress {
    /// The progress of a coordinator at its start.
    pub fn of(journal: Journal) -> Progress {
        Progress {
            started: Some(Instant::now()),
            divergence: journal.has_diverged.then(|| format!("the copy has diverged from etcd: {START_AGAIN}")),
            is_undecided: journal.commit.is_none(),
            copies: journal.copies.total,
            ..Progress::default()
        }
    }

    /// Why the copy is not ready.
    pub fn problem(&self) -> Option<String> {
        let lag = self.synced.or(self.started).map(|since| since.elapsed()).filter(|lag| *lag > MAX_LAG);
        let stuck = lag.map(|lag| {
            format!("the copy is {} s behind: check that etcd and a quorum of the new members answer", lag.as_secs())
        });
        self.failure.clone().or_else(|| self.divergence.clone()).or(stuck)
    }
}
