//! Which entries are compressed, and when: past states soon, and so the present ones of a large collection. Other
//! present states follow once their event has left the ring.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Cache, Entry, Event, State};

/// Entries that are compressed between two holds of the lock.
const AT_ONCE: usize = 256;

/// Events that are compressed together at least, so that the work finds its code and dictionaries in the CPU's cache.
const MIN_BATCH: usize = 32;

/// Age from which an event is read only by a watch that resumes or lags.
pub(super) const HISTORY_AGE: Duration = Duration::from_secs(3);

/// Objects in a collection, and bytes of an object, from which present states are compressed with the past ones. It
/// adds little work, since every state is compressed once when it is replaced.
pub(super) const LARGE_COLLECTION: usize = 256;
const LARGE_OBJECT: usize = 1 << 10;

/// An entry that is to be replaced with a compressed copy.
struct Candidate {
    entry: Arc<Entry>,
    /// The event of the ring that has it.
    cursor: Option<u64>,
    /// See [`Entry::packed_early`].
    is_early: bool,
}

impl Cache {
    /// Compresses objects that have not changed since these events, which no watcher reads any more.
    pub(super) fn pack_unchanged(&self, events: &[Arc<Event>]) {
        for events in events.chunks(AT_ONCE) {
            let state = self.state.read();
            let current = events.iter().filter(|event| state.is_current(event));
            let candidate =
                |event: &Arc<Event>| Candidate { entry: event.entry.clone(), cursor: None, is_early: false };
            let candidates = current.map(candidate).collect();
            drop(state);
            self.pack(candidates);
        }
    }

    /// Compresses the states that events older than [`HISTORY_AGE`] have replaced or deleted. Objects that expire are
    /// many and rarely read, so their present states are compressed as well, like those of large collections.
    /// Requests often read nodes, roles and other objects without a namespace, which therefore stay as they are.
    pub(super) fn pack_history(&self, now: Instant) {
        let is_old = |event: &&Arc<Event>| now.saturating_duration_since(event.arrived) >= HISTORY_AGE;
        loop {
            let state = self.state.read();
            if !state.ring.unpacked().nth(MIN_BATCH - 1).is_some_and(|event| is_old(&event)) {
                return;
            }
            let mut candidates = Vec::new();
            let is_large = self.resource.namespaced && state.objects.len() >= LARGE_COLLECTION;
            let first = state.ring.end() - state.ring.unpacked().len() as u64;
            for (cursor, event) in (first..).zip(state.ring.unpacked().take(AT_ONCE).take_while(is_old)) {
                let mut add = |entry: &Arc<Entry>, is_early| {
                    candidates.push(Candidate { entry: entry.clone(), cursor: Some(cursor), is_early });
                };
                event.previous.iter().for_each(|previous| add(previous, false));
                if event.deleted || self.resource.strategy.expires {
                    add(&event.entry, false);
                } else if is_large && event.entry.size() >= LARGE_OBJECT && state.is_current(event) {
                    add(&event.entry, true);
                }
                state.ring.set_packed(cursor + 1);
            }
            drop(state);
            self.pack(candidates);
        }
    }

    /// Replaces entries with compressed copies: among the objects, and in the events that they belong to.
    fn pack(&self, candidates: Vec<Candidate>) {
        let mut dictionaries = self.dictionaries.lock();
        let pack = |Candidate { entry, is_early, .. }: &Candidate| match is_early {
            true => entry.packed_early(&mut dictionaries).map(Arc::new),
            false => entry.packed(&mut dictionaries).map(Arc::new),
        };
        let packed: Vec<_> = candidates.iter().map(pack).collect();
        drop(dictionaries);
        if packed.iter().all(Option::is_none) {
            return;
        }
        let mut state = self.state.write();
        for (Candidate { entry: plain, cursor, .. }, packed) in candidates.iter().zip(packed) {
            let Some(packed) = packed else { continue };
            if let Some(cursor) = cursor {
                // A replaced state is also the new state of an earlier event.
                let origin = state.ring.after(plain.revision - 1);
                [*cursor, origin].into_iter().for_each(|cursor| state.ring.replace(cursor, plain, &packed));
            }
            if let Some(current) = state.objects.get_mut(&plain.key).filter(|current| Arc::ptr_eq(current, plain)) {
                *current = packed;
            }
        }
    }
}

impl State {
    /// Whether the object is still as the event has left it.
    fn is_current(&self, event: &Event) -> bool {
        !event.deleted && self.objects.get(&event.entry.key).is_some_and(|own| Arc::ptr_eq(own, &event.entry))
    }
}
