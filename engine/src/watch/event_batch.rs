//! Batches of events that watchers of the same range share.
//!
//! A thousand watchers of one prefix receive the same events in the same batches. The first watcher reads a batch from
//! the ring or the history and adds it to the group of its range. The others reuse it, including its encoded form.
//! Groups refer to batches weakly. A cache of limited size keeps the newest batches of the whole store alive, so a
//! watcher that is never polled costs nothing.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;

use super::event::Event;
use super::spec::WatchSpec;
use crate::sync::Mutex;

/// Maximum number of batches of a group.
const MAX_RECENT: usize = 8;

/// Events in revision order, as returned by one poll.
#[derive(Debug)]
pub struct Events {
    events: Vec<Arc<Event>>,
    /// Total size of the keys and values.
    bytes: usize,
    encoded: OnceLock<Encoded>,
}

/// Events in the caller's encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encoded {
    /// The concatenated events.
    pub bytes: Bytes,
    /// End offset of each event in `bytes`.
    pub ends: Vec<usize>,
    /// Events after this revision include their previous version; `None` if no event does.
    pub previous_after: Option<i64>,
}

impl Deref for Events {
    type Target = [Arc<Event>];

    fn deref(&self) -> &[Arc<Event>] {
        &self.events
    }
}

impl Events {
    pub(crate) fn new(events: Vec<Arc<Event>>) -> Arc<Events> {
        let bytes = events.iter().map(|event| event.kv.key.len() + event.kv.value.len()).sum();
        Arc::new(Events { events, bytes, encoded: OnceLock::new() })
    }

    /// Total size of the keys and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Passes the events in the caller's encoding to `read`. The first encoding is stored and reused by calls with the
    /// same `previous_after`. Others encode again: the value only changes with compactions, which are rare. All callers
    /// of a store must use the same encoding.
    pub fn encoded<T>(
        &self,
        previous_after: Option<i64>,
        encode: impl Fn(&[Arc<Event>]) -> Encoded,
        read: impl FnOnce(&Encoded) -> T,
    ) -> T {
        let cached = self.encoded.get_or_init(|| encode(&self.events));
        if cached.previous_after == previous_after { read(cached) } else { read(&encode(&self.events)) }
    }

    /// Approximate size in memory, in bytes: the events, which may have left the ring, and their encoding.
    fn cost(&self) -> usize {
        let previous = |event: &Event| event.prev_kv().map_or(0, |kv| kv.key.len() + kv.value.len());
        2 * self.events.iter().map(|event| event.cost() + previous(event)).sum::<usize>()
    }
}

/// A batch of a group.
struct RecentBatch {
    /// The batch continues a watcher whose next revision is between `floor` and `first`, both inclusive.
    floor: i64,
    first: i64,
    /// The batch has all events up to this revision.
    upto: i64,
    length: usize,
    filter: EventFilter,
    events: Weak<Events>,
}

/// The options of a watch, besides the range, that determine its events.
#[derive(Clone, Copy, PartialEq, Eq)]
struct EventFilter {
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
}

impl From<&WatchSpec> for EventFilter {
    fn from(spec: &WatchSpec) -> EventFilter {
        EventFilter { no_put: spec.no_put, no_delete: spec.no_delete, prev_kv: spec.prev_kv }
    }
}

/// The newest batches of a group.
#[derive(Default)]
pub(crate) struct RecentBatches {
    batches: Mutex<VecDeque<RecentBatch>>,
}

impl RecentBatches {
    /// Returns the next batch for a watcher whose next revision is `cursor`, and the last revision that it covers. The
    /// batch has at most `limit` events.
    pub fn find(&self, spec: &WatchSpec, cursor: i64, limit: usize) -> Option<(Arc<Events>, i64)> {
        let filter = EventFilter::from(spec);
        let batches = self.batches.lock();
        let fits = |batch: &&RecentBatch| {
            batch.floor <= cursor && cursor <= batch.first && batch.length <= limit && batch.filter == filter
        };
        let batch = batches.iter().rev().find(fits)?;
        Some((batch.events.upgrade()?, batch.upto))
    }

    /// Adds a batch that covers the revisions from `floor` to `upto`, and keeps it alive in `batch_cache`.
    pub fn add(&self, spec: &WatchSpec, floor: i64, upto: i64, events: &Arc<Events>, batch_cache: &BatchCache) {
        let Some(first) = events.first().map(|event| event.revision()) else { return };
        let batch = RecentBatch {
            floor,
            first,
            upto,
            length: events.len(),
            filter: spec.into(),
            events: Arc::downgrade(events),
        };
        if !batch_cache.insert(events) {
            return;
        }
        let mut batches = self.batches.lock();
        if batches.len() == MAX_RECENT {
            batches.pop_front();
        }
        batches.push_back(batch);
    }
}

/// Keeps the newest batches of all groups alive for other watchers.
pub(crate) struct BatchCache {
    cached: Mutex<CachedBatches>,
    /// Maximum size in bytes.
    limit: usize,
}

#[derive(Default)]
struct CachedBatches {
    /// Each batch with its size in bytes.
    batches: VecDeque<(Arc<Events>, usize)>,
    bytes: usize,
}

impl BatchCache {
    /// `limit` is in bytes. 0 disables the cache, and every watcher reads for itself.
    pub fn new(limit: usize) -> BatchCache {
        BatchCache { cached: Mutex::new(CachedBatches::default()), limit }
    }

    /// Adds a batch and evicts the oldest ones. Returns `false` for a batch larger than a quarter of the cache.
    fn insert(&self, events: &Arc<Events>) -> bool {
        let cost = events.cost();
        if cost > self.limit / 4 {
            return false;
        }
        let mut gone = Vec::new();
        let mut cached = self.cached.lock();
        cached.batches.push_back((Arc::clone(events), cost));
        cached.bytes += cost;
        while cached.bytes > self.limit {
            let Some((oldest, cost)) = cached.batches.pop_front() else { break };
            cached.bytes -= cost;
            gone.push(oldest);
        }
        // The evicted batches are freed after the lock is released.
        drop(cached);
        true
    }

    /// Size of the cached batches in bytes.
    #[cfg(all(test, not(loom)))]
    pub fn bytes(&self) -> usize {
        self.cached.lock().bytes
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::Revision;
    use crate::command::key::KeyRange;
    use crate::record::Record;

    fn spec() -> WatchSpec {
        let range = KeyRange { start: "k".into(), end: "l".into() };
        WatchSpec { range, start_revision: 0, no_put: false, no_delete: false, prev_kv: false }
    }

    fn events(mains: std::ops::RangeInclusive<i64>, length: usize) -> Arc<Events> {
        let value = vec![0; length];
        let event = |main| {
            let record = Record { create: main, version: 1, lease: 0, previous: None, key: b"k", value: &value };
            Arc::new(Event::of(Revision { main, sub: 0 }, &record.encode()).unwrap())
        };
        Events::new(mains.map(event).collect())
    }

    #[test]
    fn only_watchers_in_the_gap_before_a_batch_reuse_it() {
        let recent = RecentBatches::default();
        let batch_cache = BatchCache::new(1 << 20);
        let batch = events(7..=9, 1);
        recent.add(&spec(), 5, 12, &batch, &batch_cache);
        let found = |spec: &WatchSpec, cursor, limit| recent.find(spec, cursor, limit).map(|(_, upto)| upto);
        for (cursor, expected) in [(4, None), (5, Some(12)), (6, Some(12)), (7, Some(12)), (8, None), (13, None)] {
            assert_eq!(found(&spec(), cursor, 3), expected, "at {cursor}");
        }
        assert_eq!(found(&spec(), 5, 2), None, "more than was asked for");
        for other in [
            WatchSpec { no_put: true, ..spec() },
            WatchSpec { no_delete: true, ..spec() },
            WatchSpec { prev_kv: true, ..spec() },
        ] {
            assert_eq!(found(&other, 5, 3), None, "{other:?}");
        }
    }

    #[test]
    fn the_cache_is_bounded_and_evicts_the_oldest_batch() {
        let batch_cache = BatchCache::new(100_000);
        let recent: Vec<RecentBatches> = (0..100).map(|_| RecentBatches::default()).collect();
        for (number, recent) in (1..).zip(&recent) {
            recent.add(&spec(), number, number, &events(number..=number, 1000), &batch_cache);
            assert!(batch_cache.bytes() <= 100_000);
        }
        let found: Vec<bool> = (1..).zip(&recent).map(|(at, recent)| recent.find(&spec(), at, 9).is_some()).collect();
        let cached = found.iter().filter(|found| **found).count();
        assert!((20..60).contains(&cached), "{cached}");
        assert!(found[100 - cached..].iter().all(|found| *found), "the newest are kept");
        let large = events(1..=1, 50_000);
        recent[0].add(&spec(), 1, 1, &large, &batch_cache);
        assert!(recent[0].find(&spec(), 1, 9).is_none(), "what would push all others out is not kept");
    }

    #[test]
    fn the_first_encoding_is_reused() {
        let batch = events(7..=9, 1);
        let times = std::cell::Cell::new(0);
        let encode = |previous_after| {
            let encode = |events: &[Arc<Event>]| {
                times.set(times.get() + 1);
                Encoded { bytes: vec![events.len() as u8].into(), ends: Vec::new(), previous_after }
            };
            batch.encoded(previous_after, encode, |encoded| encoded.previous_after)
        };
        assert_eq!((encode(Some(3)), encode(Some(3)), times.get()), (Some(3), Some(3), 1));
        assert_eq!((encode(Some(4)), encode(Some(4)), times.get()), (Some(4), Some(4), 3));
        assert_eq!((encode(Some(3)), encode(None), times.get()), (Some(3), None, 4));
    }
}
