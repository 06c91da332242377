//! Lets the next entry carry the commit index to a follower.
//!
//! raft announces each commit with an append without entries, which doubles the messages and the follower's wake-ups.
//! While entries follow each other closely, such an append waits for the next one, which replaces it.
//!
//! Invariants: no entry is delayed or dropped. A commit index is delayed by [`MAX_DELAY`] at most, and not at all while
//! the follower waits for a batch that it has forwarded.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream::Fuse};
use openraft::EntryPayload;
use tokio::time::{Instant, timeout_at};

use crate::{
    peer::message::Append,
    types::{LogEntry, LogId},
};

/// Longest delay of a commit index, without the timer's error of about 1 ms.
const MAX_DELAY: Duration = Duration::from_millis(2);
/// Number of prompt entries from which commits wait. The count goes up to twice this, and a late entry halves it.
const BUSY: u32 = 8;

/// The appends for one follower.
pub(super) struct CommitDelay<S> {
    input: Fuse<S>,
    follower: u64,
    /// Last sent entry whose commit the follower waits for.
    awaited: Option<LogId>,
    /// Last sent commit index.
    announced: Option<LogId>,
    /// End of the delay of the first commit since the last entry.
    deadline: Option<Instant>,
    /// Number of recent entries that came before the deadline.
    prompt: u32,
}

impl<S: Stream<Item = Append> + Unpin> CommitDelay<S> {
    pub(super) fn new(input: S, follower: u64) -> Self {
        CommitDelay { input: input.fuse(), follower, awaited: None, announced: None, deadline: None, prompt: 0 }
    }

    /// Returns the next append to send. Not cancel safe.
    pub(super) async fn next(&mut self) -> Option<Append> {
        let mut append = self.input.next().await?;
        while append.entries.is_empty() {
            let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + MAX_DELAY);
            if self.prompt < BUSY || self.awaited > self.announced {
                break;
            }
            let Ok(Some(next)) = timeout_at(deadline, self.input.next()).await else { break };
            append = next;
        }

        if !append.entries.is_empty() {
            let is_late = self.deadline.take().is_some_and(|deadline| deadline < Instant::now());
            self.prompt = if is_late { self.prompt / 2 } else { (self.prompt + 1).min(2 * BUSY) };
        }
        if let Some(entry) = append.entries.iter().rfind(|entry| self.is_awaited(entry)) {
            self.awaited = Some(entry.log_id);
        }
        self.announced = append.leader_commit;
        Some(append)
    }

    fn is_awaited(&self, entry: &LogEntry) -> bool {
        match &entry.payload {
            EntryPayload::Normal(batch) => batch.origin().is_some_and(|origin| origin.node == self.follower),
            EntryPayload::Blank | EntryPayload::Membership(_) => true,
        }
    }
}
