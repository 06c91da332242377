//! One open watch: a cursor in the ring, or an inbox for a narrower scope.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::watch;

use super::inbox::Inbox;
use super::ring::Event;
use super::{Cache, Scope, Snapshot};
use crate::status::{ApiResult, StatusError};

/// Where a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// With the objects that exist.
    Initial,
    /// With the first change after this revision.
    After(i64),
}

/// What a pull found.
pub enum PullResult {
    /// Changes, in order.
    Events(Vec<Arc<Event>>),
    /// None left; everything up to this revision has been handed out.
    Idle(i64),
    /// The watcher fell behind what is kept, or the cache began anew.
    Lost,
}

/// An open watch. Dropping it closes it.
pub struct Watcher {
    cache: Arc<Cache>,
    source: Source,
}

enum Source {
    Ring {
        life: u64,
        cursor: u64,
        wake: watch::Receiver<()>,
        turnover: watch::Receiver<()>,
    },
    Inbox {
        scope: Scope,
        /// Events between the requested revision and the moment the inbox took over.
        backlog: VecDeque<Arc<Event>>,
        inbox: Arc<Inbox>,
    },
}

/// Identifies an inbox among those of its scope.
fn address(inbox: &Arc<Inbox>) -> usize {
    Arc::as_ptr(inbox).addr()
}

impl Cache {
    /// Opens a watch for all changes from now on.
    pub fn watch_all(self: &Arc<Cache>) -> Watcher {
        let mut state = self.state.write();
        state.ring.watchers += 1;
        let source = Source::Ring {
            life: state.life,
            cursor: state.ring.end(),
            wake: state.ring.subscribe(),
            turnover: state.ring.turnover(),
        };
        Watcher { cache: self.clone(), source }
    }

    /// Opens a watch; with [`Start::Initial`] the snapshot holds the objects in scope.
    ///
    /// # Errors
    /// 410 if the revision is older than what is kept, 500 if an object in the range cannot be decoded.
    pub fn open(self: &Arc<Cache>, scope: Scope, start: Start, prefix: &[u8]) -> ApiResult<(Watcher, Snapshot)> {
        let mut guard = self.state.write();
        let state = &mut *guard;
        let undecodable = match &scope {
            Scope::Object(key) => state.undecodable.get(key),
            _ => state.undecodable_from(prefix, prefix).next(),
        };
        if let Some(key) = undecodable {
            return Err(StatusError::undecodable(key));
        }
        let mut snapshot =
            Snapshot { revision: state.revision, entries: Vec::new(), remaining: 0, undecodable: Vec::new() };
        let mut backlog = VecDeque::new();
        let mut cursor = state.ring.end();
        match start {
            Start::Initial => snapshot.entries = state.in_scope(&scope, prefix),
            Start::After(revision) => {
                if revision < state.oldest {
                    return Err(StatusError::too_old(revision, state.oldest));
                }
                let from = state.ring.after(revision);
                if scope == Scope::All {
                    cursor = from;
                } else if let Some(events) = state.ring.read(from, usize::MAX) {
                    let concerns = |event: &&Arc<Event>| {
                        scope.contains(&event.entry) || event.previous.as_ref().is_some_and(|old| scope.contains(old))
                    };
                    backlog = events.filter(concerns).cloned().collect();
                }
            }
        }
        let source = match scope.channel() {
            None => {
                state.ring.watchers += 1;
                Source::Ring { life: state.life, cursor, wake: state.ring.subscribe(), turnover: state.ring.turnover() }
            }
            Some((map, key)) => {
                let inbox = Arc::new(Inbox::default());
                state.channels[map].entry(key.clone()).or_default().insert(address(&inbox), inbox.clone());
                Source::Inbox { scope, backlog, inbox }
            }
        };
        drop(guard);
        Ok((Watcher { cache: self.clone(), source }, snapshot))
    }
}

impl Watcher {
    /// Takes at most `limit` changes that are there now.
    pub fn pull(&mut self, limit: usize) -> PullResult {
        // No event arrives between the search and the reading of the revision.
        let state = self.cache.state.read();
        let events = match &mut self.source {
            Source::Ring { life, cursor, wake, turnover } => {
                wake.borrow_and_update();
                turnover.borrow_and_update();
                let events = state.ring.read(*cursor, limit).filter(|_| state.life == *life);
                events
                    .map(|events| events.cloned().collect::<Vec<_>>())
                    .inspect(|events| *cursor += events.len() as u64)
            }
            Source::Inbox { backlog, inbox, .. } if backlog.is_empty() => {
                backlog.shrink_to_fit();
                inbox.take(limit)
            }
            Source::Inbox { backlog, .. } => Some(backlog.drain(..limit.min(backlog.len())).collect()),
        };
        match events {
            None => PullResult::Lost,
            Some(events) if events.is_empty() => PullResult::Idle(state.revision),
            Some(events) => PullResult::Events(events),
        }
    }

    /// Number of open watches of the whole resource.
    pub fn ring_watchers(&self) -> usize {
        self.cache.state.read().ring.watchers
    }

    /// Waits until the changes must be pulled so that none is lost: at most a quarter of the ring after the last pull.
    pub async fn falls_behind(&mut self) {
        if let Source::Ring { turnover, .. } = &mut self.source {
            // The sender lives in the cache.
            let _ = turnover.changed().await;
        }
    }

    /// Waits until there may be something to pull.
    pub async fn changed(&mut self) {
        match &mut self.source {
            // The sender lives in the cache.
            Source::Ring { wake, .. } => drop(wake.changed().await),
            Source::Inbox { inbox, .. } => inbox.changed().await,
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut state = self.cache.state.write();
        let Source::Inbox { scope, inbox, .. } = &self.source else {
            state.ring.watchers -= 1;
            return;
        };
        if let Some((map, key)) = scope.channel()
            && let Some(inboxes) = state.channels[map].get_mut(key)
        {
            inboxes.remove(&address(inbox));
            if inboxes.is_empty() {
                state.channels[map].remove(key);
            }
        }
    }
}
