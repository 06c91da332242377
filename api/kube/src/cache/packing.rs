//! Which entries are compressed, and when: past states soon, and present ones once their event has left the ring.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Cache, Entry, Event};

/// Entries that are compressed between two holds of the lock.
const AT_ONCE: usize = 256;

/// Events that are compressed together at least, so that the work finds its code and dictionaries in the CPU's cache.
const MIN_BATCH: usize = 32;

/// Age from which an event is read only by a watch that resumes or lags.
pub(super) const HISTORY_AGE: Duration = Duration::from_secs(3);

impl Cache {
    /// Compresses objects that have not changed since these events, which no watcher reads any more.
    pub(super) fn pack_unchanged(&self, events: &[Arc<Event>]) {
        for events in events.chunks(AT_ONCE) {
            let state = self.state.read();
            let is_current =
                |entry: &&Arc<Entry>| state.objects.get(&entry.key).is_some_and(|own| Arc::ptr_eq(own, entry));
            let entries = events.iter().map(|event| &event.entry).filter(is_current).cloned().collect();
            drop(state);
            self.pack(entries, &[]);
        }
    }

    /// Compresses the states that events older than [`HISTORY_AGE`] have replaced or deleted. Objects that expire are
    /// many and rarely read, so their present states are compressed as well.
    pub(super) fn pack_history(&self, now: Instant) {
        let is_old = |event: &&Arc<Event>| now.saturating_duration_since(event.arrived) >= HISTORY_AGE;
        loop {
            let state = self.state.read();
            if !state.ring.unpacked().nth(MIN_BATCH - 1).is_some_and(|event| is_old(&event)) {
                return;
            }
            let (mut entries, mut events) = (Vec::new(), Vec::new());
            let first = state.ring.end() - state.ring.unpacked().len() as u64;
            for (cursor, event) in (first..).zip(state.ring.unpacked().take(AT_ONCE).take_while(is_old)) {
                let own = Some(&event.entry).filter(|_| event.deleted || self.resource.strategy.expires);
                for entry in event.previous.iter().chain(own) {
                    entries.push(entry.clone());
                    events.push(cursor);
                }
                state.ring.set_packed(cursor + 1);
            }
            drop(state);
            self.pack(entries, &events);
        }
    }

    /// Replaces entries with compressed copies: among the objects, and in the event of `cursors` that each belongs to.
    fn pack(&self, entries: Vec<Arc<Entry>>, cursors: &[u64]) {
        let mut dictionaries = self.dictionaries.lock();
        let packed: Vec<_> = entries.iter().map(|entry| entry.packed(&mut dictionaries).map(Arc::new)).collect();
        drop(dictionaries);
        if packed.iter().all(Option::is_none) {
            return;
        }
        let mut state = self.state.write();
        for (at, (plain, packed)) in entries.iter().zip(packed).enumerate() {
            let Some(packed) = packed else { continue };
            if let Some(cursor) = cursors.get(at) {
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
