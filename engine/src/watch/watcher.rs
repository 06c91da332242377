//! Watchers. They deliver every event of a range exactly once, in order, in complete revisions, and only after its
//! publication.
//!
//! Callers poll a watcher. It reuses a batch of another watcher of the same range if there is one. Otherwise it reads
//! the ring if it is close to the newest revision, or limited parts of the history from the backend. It holds no
//! resources of the writer, so a watcher that is never polled costs the others nothing.

use std::sync::Arc;
use std::task::Context;

use bytes::Bytes;

use super::event::{Event, EventKind};
use super::event_batch::Events;
use super::event_ring::RingPosition;
use super::spec::WatchSpec;
use super::watcher_registry::{Membership, WakeState};
use crate::planted_bugs::{Bug, planted};
use crate::record::Record;
use crate::snapshot::{RecordSource, SharedState};
use crate::tree::Span;
use crate::{Error, Revision, record};

/// Maximum number of records that a poll reads from the history, and maximum size of its events in bytes. A poll always
/// completes the current revision.
const HISTORY_RECORDS: usize = 4096;
const HISTORY_BYTES: usize = 4 << 20;

/// The result of a poll.
#[derive(Debug)]
pub enum WatchPoll {
    /// Events in order. They complete all revisions up to and including `revision`.
    Events { events: Arc<Events>, revision: i64 },
    /// Events that were not delivered yet have been compacted. The watch has ended.
    Compacted { compact_revision: i64 },
    /// No events for now. All events up to and including `synced_to` have been delivered. The task is woken by the next
    /// event, or immediately if there is more history to read.
    Idle { synced_to: i64 },
    /// The backend failed. The watch has ended.
    Failed(Error),
}

/// A running watch. It ends when it is dropped.
pub struct Watcher {
    shared: Arc<SharedState>,
    spec: WatchSpec,
    member: Membership,
    /// The next revision to deliver.
    cursor: i64,
    position: Option<RingPosition>,
    /// All events before `cursor` were read after the waker was registered, so the state of the waker is valid from
    /// `cursor` on.
    idle: bool,
    /// The start revision was not compared with the compacted revision yet.
    start_unchecked: bool,
}

impl Watcher {
    pub(crate) fn new(shared: Arc<SharedState>, spec: WatchSpec) -> Watcher {
        let member = shared.watchers.register(spec.range.clone());
        let start_unchecked = spec.start_revision > 0;
        let cursor = if start_unchecked { spec.start_revision } else { shared.snapshot.load().revision + 1 };
        Watcher { shared, spec, member, cursor, position: None, idle: false, start_unchecked }
    }

    /// The options of the watch.
    pub fn spec(&self) -> &WatchSpec {
        &self.spec
    }

    /// All events up to and including this revision have been delivered.
    pub fn progress(&self) -> i64 {
        let reached = if self.idle { self.first_possible_revision() } else { self.cursor };
        (reached.max(self.cursor) - 1).min(self.shared.snapshot.load().revision)
    }

    /// The first revision that can have an event for a waiting watcher.
    fn first_possible_revision(&self) -> i64 {
        // The order matters: all wakers for the notified revision were called before the state is read.
        let notified = self.shared.watchers.notified();
        match self.member.wake_slot.state() {
            WakeState::NoMatch => notified + 1,
            WakeState::MatchedAt(revision) => revision,
        }
    }

    /// Returns about `max_events` events (at least one, and only complete revisions), or [`WatchPoll::Idle`]. `cx` is
    /// woken after the latter. A watcher that is far behind reads history from the backend, for a few milliseconds at a
    /// time. It never waits for the writer.
    pub fn poll(&mut self, cx: &mut Context<'_>, max_events: usize) -> WatchPoll {
        if std::mem::take(&mut self.idle) {
            let possible = self.first_possible_revision();
            if possible > self.cursor {
                self.cursor = possible;
                self.position = None;
            }
        }
        let mut armed = false;
        loop {
            let (revision, compacted) = {
                let snapshot = self.shared.snapshot.load();
                (snapshot.revision, snapshot.compacted)
            };
            if planted(Bug::GapIsSkipped) && self.cursor < compacted {
                (self.cursor, self.position) = (compacted, None);
            }
            if std::mem::take(&mut self.start_unchecked) && self.cursor < compacted {
                self.start_unchecked = true;
                return WatchPoll::Compacted { compact_revision: compacted };
            }
            if self.cursor > revision {
                if armed {
                    self.idle = true;
                    return WatchPoll::Idle { synced_to: revision };
                }
                // The second check after the registration finds events that were published in between.
                self.member.arm(cx.waker());
                armed = true;
                continue;
            }
            if let Some((events, upto)) = self.read_recent(max_events.max(1)) {
                // The position in the ring is outdated after using another watcher's batch.
                self.cursor = upto + 1;
                self.position = None;
                return WatchPoll::Events { events, revision: upto };
            }
            let floor = self.cursor;
            let (events, more) = match self.read_ring(revision, max_events.max(1)) {
                Some(events) => (events, false),
                None if self.cursor < compacted => return WatchPoll::Compacted { compact_revision: compacted },
                None => match self.read_history(revision, max_events.max(1)) {
                    Err(error) => return WatchPoll::Failed(error),
                    Ok(read) => {
                        let compacted = self.shared.snapshot.load().compacted;
                        if floor < compacted {
                            return WatchPoll::Compacted { compact_revision: compacted };
                        }
                        read
                    }
                },
            };
            if !events.is_empty() {
                if let Err(error) = self.resolve_previous(&events) {
                    return WatchPoll::Failed(error);
                }
                let events = Events::new(events);
                let upto = self.cursor - 1;
                if let Some(recent) = self.member.recent() {
                    recent.add(&self.spec, floor, upto, &events, &self.shared.batch_cache);
                }
                return WatchPoll::Events { events, revision: upto };
            }
            if more {
                cx.waker().wake_by_ref();
                return WatchPoll::Idle { synced_to: self.cursor - 1 };
            }
        }
    }

    /// Returns the next batch if another watcher of the same range has read it.
    fn read_recent(&self, most: usize) -> Option<(Arc<Events>, i64)> {
        self.member.recent()?.find(&self.spec, self.cursor, most)
    }

    fn selects(&self, kind: EventKind, key: &[u8]) -> bool {
        let filtered = match kind {
            EventKind::Put => self.spec.no_put,
            EventKind::Delete => self.spec.no_delete,
        };
        !filtered && Span::from(&self.spec.range).contains(key)
    }

    /// Returns `None` if the ring starts after the cursor.
    fn read_ring(&mut self, revision: i64, max_events: usize) -> Option<Vec<Arc<Event>>> {
        let mut position = match self.position.take() {
            Some(position) => position,
            None => self.shared.ring.find(self.cursor)?,
        };
        let mut events: Vec<Arc<Event>> = Vec::new();
        let mut full = false;
        let mut visit = |event: &Arc<Event>| {
            if event.revision() < self.cursor {
                return true;
            }
            if events.len() >= max_events && events.last().is_some_and(|last| last.revision() < event.revision()) {
                full = true;
                return false;
            }
            if self.selects(event.kind, &event.kv.key) {
                events.push(Arc::clone(event));
            }
            true
        };
        if position.read(revision, &mut visit).is_none() {
            position = self.shared.ring.find(self.cursor)?;
            position.read(revision, &mut visit)?;
        }
        self.position = Some(position);
        self.cursor = match events.last() {
            Some(last) if full => last.revision() + 1,
            _ => revision + 1,
        };
        Some(events)
    }

    /// Reads history from the cursor. Also returns whether it stopped before `revision`.
    fn read_history(&mut self, revision: i64, max_events: usize) -> Result<(Vec<Arc<Event>>, bool), Error> {
        let start = Revision { main: self.cursor, sub: 0 }.to_bytes();
        let end = Revision { main: revision + 1, sub: 0 }.to_bytes();
        let mut events = Vec::new();
        let mut records = 0;
        let mut bytes = 0;
        let mut last = 0;
        let mut stopped = None;
        let backend = Arc::clone(&self.shared.backend);
        backend.scan_records(&start, Some(&end), &mut |key, stored| {
            let at = Revision::from_bytes(key).ok_or_else(|| Error::Storage("damaged revision key".into()))?;
            let full = records >= HISTORY_RECORDS || bytes >= HISTORY_BYTES || events.len() >= max_events;
            if full && at.main != last {
                stopped = Some(at.main);
                return Ok(false);
            }
            last = at.main;
            records += 1;
            let record = Record::decode(stored.head())?;
            let kind = if record.is_tombstone() { EventKind::Delete } else { EventKind::Put };
            if self.selects(kind, record.key) {
                let event = Event::of(at, &Bytes::copy_from_slice(stored.read()?))?;
                bytes += event.cost();
                events.push(Arc::new(event));
            }
            Ok(true)
        })?;
        self.cursor = stopped.unwrap_or(revision + 1);
        Ok((events, stopped.is_some()))
    }

    fn resolve_previous(&self, events: &[Arc<Event>]) -> Result<(), Error> {
        if !self.spec.prev_kv {
            return Ok(());
        }
        let open: Vec<(&Event, Revision)> =
            events.iter().filter_map(|event| event.unresolved().map(|at| (&**event, at))).collect();
        let at: Vec<Revision> = open.iter().map(|(_, at)| *at).collect();
        for ((event, at), bytes) in open.into_iter().zip(self.shared.records(&at)?) {
            event.resolve(bytes.map(|bytes| record::key_value(at, &bytes)).transpose()?);
        }
        Ok(())
    }
}
