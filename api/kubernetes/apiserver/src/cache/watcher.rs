//! One open watch: a cursor in the ring, or an inbox for a narrower scope.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::encoded_events::{EncodedEvents, MIN_WATCHES};
use super::inbox::Inbox;
use super::ring::Event;
use super::turns::{MANY_WATCHES, Turns};
use super::{Cache, Scope, Snapshot, State};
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
        turns: Arc<Turns>,
        /// The name of its view, and the events of that.
        view: Option<(Arc<str>, Arc<Mutex<EncodedEvents>>)>,
    },
    Inbox {
        scope: Scope,
        /// Events between the requested revision and the moment the inbox took over.
        backlog: VecDeque<Arc<Event>>,
        inbox: Arc<Inbox>,
    },
}

impl Source {
    fn in_ring(state: &mut State, cursor: u64) -> Source {
        let ring = &mut state.ring;
        ring.watchers += 1;
        let wake = ring.subscribe();
        let turns = ring.turns.clone();
        Source::Ring { life: state.life, cursor, wake, turnover: ring.turnover(), turns, view: None }
    }
}

/// Identifies an inbox among those of its scope.
fn address(inbox: &Arc<Inbox>) -> usize {
    Arc::as_ptr(inbox).addr()
}

/// Number of the watchers of a view. The ring holds it, too.
fn members(events: &Arc<Mutex<EncodedEvents>>) -> usize {
    Arc::strong_count(events) - 1
}

impl Cache {
    /// Opens a watch for all changes from now on.
    pub fn watch_all(self: &Arc<Cache>) -> Watcher {
        let mut state = self.state.write();
        let cursor = state.ring.end();
        let source = Source::in_ring(&mut state, cursor);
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
            return Err(self.decode_error(key));
        }
        let mut snapshot = Snapshot { revision: state.revision, ..Snapshot::default() };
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
                    backlog = events.filter(|event| scope.concerns(event)).cloned().collect();
                }
            }
        }
        let source = match scope.channel() {
            None => Source::in_ring(state, cursor),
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
            Source::Ring { life, cursor, wake, turnover, .. } => {
                wake.borrow_and_update();
                turnover.borrow_and_update();
                let events = state.ring.read(*cursor, limit).filter(|_| state.life == *life);
                events
                    .map(|events| events.cloned().collect::<Vec<_>>())
                    .inspect(|events| *cursor += events.len() as u64)
            }
            Source::Inbox { scope, backlog, inbox } if backlog.is_empty() => {
                backlog.shrink_to_fit();
                inbox.take(limit, &state.ring, |event| scope.concerns(event))
            }
            Source::Inbox { backlog, .. } => Some(backlog.drain(..limit.min(backlog.len())).collect()),
        };
        match events {
            None => PullResult::Lost,
            Some(events) if events.is_empty() => PullResult::Idle(state.revision),
            Some(events) => PullResult::Events(events),
        }
    }

    /// Makes a watcher of the whole resource a member of a view. All members must encode each event to the same bytes.
    pub fn join_view(&mut self, name: &str) {
        if let Source::Ring { view: view @ None, .. } = &mut self.source {
            let name = Arc::<str>::from(name);
            let events = self.cache.state.write().ring.views.entry(name.clone()).or_default().clone();
            *view = Some((name, events));
        }
    }

    /// Takes at most `limit` changes as the bytes that its view shares, with their number. `encode` appends one that
    /// no member has needed yet. `None` leaves the changes to [`Watcher::pull`], also those up to the revision `after`.
    pub fn pull_encoded(
        &mut self,
        after: i64,
        limit: usize,
        mut encode: impl FnMut(&Event, &mut Vec<u8>) -> ApiResult<()>,
    ) -> Option<(Bytes, usize)> {
        let Source::Ring { life, cursor, view: Some((_, events)), .. } = &mut self.source else { return None };
        let mut encoded = (members(events) >= MIN_WATCHES).then(|| events.lock())?;
        let state = self.cache.state.read();
        state.ring.read(*cursor, 1)?.next().filter(|next| state.life == *life && next.revision > after)?;
        let end = encoded.cursors().end;
        if *cursor > end + limit as u64 || state.ring.read(end, 0).is_none() {
            *encoded = EncodedEvents::starting_at(*cursor);
        }
        let known = Some(encoded.cursors()).filter(|known| known.start <= *cursor)?;
        let wanted = (*cursor + limit as u64).saturating_sub(known.end);
        let missing: Vec<_> = state.ring.read(known.end, wanted as usize)?.cloned().collect();
        drop(state);
        // The watcher that reaches a failing event gets the error from its own attempt.
        for event in missing {
            if encoded.fills_frame(*cursor) || encoded.push(&event, &mut encode).is_err() {
                break;
            }
        }
        encoded.frame(*cursor, limit).inspect(|(_, count)| *cursor += *count as u64)
    }

    /// Whether the whole resource has so many watchers that this one should wait with [`Watcher::turn`].
    pub fn is_one_of_many(&self) -> bool {
        matches!(self.source, Source::Ring { .. }) && self.cache.state.read().ring.watchers >= MANY_WATCHES
    }

    /// Whether the whole resource has changed since the last pull.
    pub fn is_behind(&self) -> bool {
        matches!(&self.source, Source::Ring { wake, .. } if wake.has_changed().unwrap_or(false))
    }

    /// Waits until there may be something to pull, and the watchers that have waited longer have had their turn.
    pub async fn turn(&self) {
        if let Source::Ring { turns, .. } = &self.source {
            turns.wait(|| self.is_behind()).await;
        }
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
        let (scope, inbox) = match &mut self.source {
            Source::Inbox { scope, inbox, .. } => (scope, inbox),
            Source::Ring { view, .. } => {
                state.ring.watchers -= 1;
                let Some((name, events)) = view.take() else { return };
                if members(&events) == 1 {
                    state.ring.views.remove(&name);
                } else if members(&events) <= MIN_WATCHES
                    // The holder of this lock may wait for the state.
                    && let Some(mut unused) = events.try_lock()
                {
                    *unused = EncodedEvents::default();
                }
                return;
            }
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
