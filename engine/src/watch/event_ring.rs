//! The newest events in memory, shared by all watchers. The writer appends, and watchers read without locks.
//!
//! The ring is a linked list of segments with a fixed number of slots. Each slot and each `next` pointer is set once,
//! so a reader of a segment only needs atomic loads. The writer drops the oldest segments when the ring has too many
//! events or bytes. Between polls a watcher only has a weak pointer, so it keeps no memory alive. If its segment was
//! dropped, it reads the history from the backend, and the ring grows: its size follows how far watchers are behind.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use super::event::Event;
use crate::sync::{self, ArcSwap, OnceLock};

/// Number of slots of a segment. It is small in loom tests, so that every case crosses segments.
const SEGMENT_SLOTS: usize = if cfg!(all(test, loom)) { 2 } else { 256 };
/// Size of the ring in bytes until a watcher misses it.
const FIRST_BYTES: usize = 2 << 20;
/// Factor by which the ring grows after a miss.
const GROWTH: usize = 4;

/// An event with its revision, so that a search reads no event.
type Slot = OnceLock<(i64, Arc<Event>)>;

/// Consecutive events in revision order.
pub(crate) struct Segment {
    /// All events from this revision are in this segment or later ones.
    floor: i64,
    slots: Box<[Slot]>,
    next: OnceLock<Arc<Segment>>,
}

impl Segment {
    fn new(floor: i64) -> Arc<Segment> {
        let slots = (0..SEGMENT_SLOTS).map(|_| OnceLock::new()).collect();
        Arc::new(Segment { floor, slots, next: OnceLock::new() })
    }
}

/// The writer's part of the ring.
pub(crate) struct RingWriter {
    segments: VecDeque<(Arc<Segment>, usize)>,
    /// Number of used slots in the newest segment.
    filled: usize,
    last_revision: i64,
    events: usize,
    bytes: usize,
    max_events: usize,
    /// Present limit in bytes. It grows up to `max_bytes`.
    limit: usize,
    max_bytes: usize,
    ring: Ring,
}

/// The watchers' part of the ring.
#[derive(Clone)]
pub(crate) struct Ring {
    oldest: Arc<ArcSwap<Segment>>,
    /// Whether a watcher has looked for events that were dropped. Only the size of the ring depends on it.
    is_missed: Arc<AtomicBool>,
}

/// A position in the ring. It keeps no memory alive.
#[derive(Clone)]
pub(crate) struct RingPosition {
    segment: Weak<Segment>,
    slot: usize,
}

impl RingWriter {
    /// Creates an empty ring for events after `revision`. It has at most `max_events` events and `max_bytes` bytes,
    /// rounded up to a segment: 256 events or an eighth of the bytes. It always has the newest segment.
    pub fn new(revision: i64, max_events: usize, max_bytes: usize) -> RingWriter {
        let first = Segment::new(revision + 1);
        RingWriter {
            ring: Ring { oldest: Arc::new(ArcSwap::new(Arc::clone(&first))), is_missed: Arc::default() },
            segments: VecDeque::from([(first, 0)]),
            filled: 0,
            last_revision: revision,
            events: 0,
            bytes: 0,
            max_events,
            limit: max_bytes.min(FIRST_BYTES),
            max_bytes,
        }
    }

    pub fn reader(&self) -> Ring {
        self.ring.clone()
    }

    /// Appends an event. Watchers read it after its revision is published.
    pub fn append(&mut self, event: Arc<Event>) {
        let cost = event.cost();
        let revision = event.revision();
        let (newest, bytes) = self.segments.back_mut().expect("there is always a newest segment");
        let newest = if self.filled == SEGMENT_SLOTS || (*bytes > 0 && *bytes + cost > self.limit / 8) {
            // A segment that starts within a revision only has all events of later revisions.
            let floor = if revision == self.last_revision { revision + 1 } else { revision };
            let fresh = Segment::new(floor);
            // The pointer is not set yet: there is one writer, and this was the newest segment.
            let _ = newest.next.set(Arc::clone(&fresh));
            self.filled = 0;
            self.segments.push_back((Arc::clone(&fresh), cost));
            fresh
        } else {
            *bytes += cost;
            Arc::clone(newest)
        };
        let _ = newest.slots[self.filled].set((revision, event));
        self.filled += 1;
        self.events += 1;
        self.bytes += cost;
        self.last_revision = revision;
    }

    /// Drops the oldest segments if the ring is too large, and passes their events to `dropped`. Called after
    /// publication.
    pub fn shrink(&mut self, mut dropped: impl FnMut(&Event)) {
        if self.limit < self.max_bytes && self.ring.is_missed.swap(false, Relaxed) {
            self.limit = self.limit.saturating_mul(GROWTH).min(self.max_bytes);
        }
        let mut shrunk = false;
        while self.segments.len() > 1 && (self.events > self.max_events || self.bytes > self.limit) {
            let Some((gone, bytes)) = self.segments.pop_front() else { break };
            for (_, event) in gone.slots.iter().map_while(OnceLock::get) {
                dropped(event);
                self.events -= 1;
            }
            self.bytes -= bytes;
            shrunk = true;
        }
        if let Some((oldest, _)) = self.segments.front().filter(|_| shrunk) {
            self.ring.oldest.store(Arc::clone(oldest));
        }
    }
}

impl Ring {
    /// Returns the position from which all events since `revision` can be read; `None` if the ring starts later.
    pub fn find(&self, revision: i64) -> Option<RingPosition> {
        let oldest = self.oldest.load_full();
        let mut segment = &oldest;
        if segment.floor > revision {
            self.is_missed.store(true, Relaxed);
            return None;
        }
        while let Some(next) = segment.next.get().filter(|next| next.floor <= revision) {
            segment = next;
        }
        // Slots that are set during the search only move the boundary up, so no later event is skipped.
        let slot = segment.slots.partition_point(|slot| slot.get().is_some_and(|(at, _)| *at < revision));
        Some(RingPosition { segment: Arc::downgrade(segment), slot })
    }
}

impl RingPosition {
    /// Visits the events up to `revision` (inclusive) until `visit` returns `false`, and moves past the accepted ones.
    /// Returns `None` if the segment was dropped.
    pub fn read(&mut self, revision: i64, visit: &mut dyn FnMut(&Arc<Event>) -> bool) -> Option<()> {
        let mut segment = sync::upgrade(&self.segment)?;
        loop {
            if self.slot == SEGMENT_SLOTS || segment.slots[self.slot].get().is_none() {
                // A segment that ends early has a successor. The slot is checked again after the successor, because it
                // may have been set in between.
                let Some(next) = segment.next.get() else { return Some(()) };
                if self.slot == SEGMENT_SLOTS || segment.slots[self.slot].get().is_none() {
                    let next = Arc::clone(next);
                    self.segment = Arc::downgrade(&next);
                    self.slot = 0;
                    segment = next;
                    continue;
                }
            }
            let Some((at, event)) = segment.slots[self.slot].get() else { continue };
            if *at > revision || !visit(event) {
                return Some(());
            }
            self.slot += 1;
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::Revision;
    use crate::record::Record;

    fn event(main: i64, sub: u32, length: usize) -> Arc<Event> {
        let value = vec![0; length];
        let record = Record { create: main, version: 1, lease: 0, previous: None, key: b"k", value: &value };
        Arc::new(Event::of(Revision { main, sub }, &record.encode()).unwrap())
    }

    fn read(position: &mut RingPosition, upto: i64) -> Option<Vec<i64>> {
        let mut seen = Vec::new();
        position.read(upto, &mut |event| {
            seen.push(event.revision());
            true
        })?;
        Some(seen)
    }

    #[test]
    fn reads_on_across_segments_up_to_the_published_revision() {
        let mut writer = RingWriter::new(1, 10_000, 1 << 20);
        let mut position = writer.reader().find(2).unwrap();
        for main in 2..=1000 {
            writer.append(event(main, 0, 0));
        }
        assert_eq!(read(&mut position, 600).unwrap(), (2..=600).collect::<Vec<_>>());
        assert_eq!(read(&mut position, 600).unwrap(), []);
        assert_eq!(read(&mut position, 1000).unwrap(), (601..=1000).collect::<Vec<_>>());
        for first in 2..=1001 {
            let mut late = writer.reader().find(first).unwrap();
            assert_eq!(read(&mut late, 1000).unwrap(), (first..=1000).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_dropped_position_is_detected() {
        let mut writer = RingWriter::new(1, 600, 1 << 20);
        let mut position = writer.reader().find(2).unwrap();
        for main in 2..=2000 {
            writer.append(event(main, 0, 0));
            writer.shrink(|_| ());
        }
        assert_eq!(read(&mut position, 2000), None);
        assert!(writer.reader().find(2).is_none());
        assert!(writer.events <= 600 + SEGMENT_SLOTS);
        let floor = writer.reader().oldest.load().floor;
        let mut position = writer.reader().find(floor).unwrap();
        assert_eq!(read(&mut position, 2000).unwrap(), (floor..=2000).collect::<Vec<_>>());
    }

    #[test]
    fn the_size_is_bounded_and_large_events_are_accepted() {
        let mut writer = RingWriter::new(1, 10_000, 64 << 10);
        for main in 2..=500 {
            writer.append(event(main, 0, if main % 50 == 0 { 100 << 10 } else { 1000 }));
            writer.shrink(|_| ());
            assert!(writer.bytes <= (64 << 10) + (110 << 10), "{}", writer.bytes);
        }
        let floor = writer.reader().oldest.load().floor;
        let mut position = writer.reader().find(floor).unwrap();
        assert_eq!(read(&mut position, 500).unwrap(), (floor..=500).collect::<Vec<_>>());
    }

    #[test]
    fn the_ring_grows_only_after_a_miss() {
        let mut writer = RingWriter::new(1, 100_000, 6 * FIRST_BYTES);
        let mut revisions = 2..;
        let mut fill = |writer: &mut RingWriter| {
            for main in revisions.by_ref().take(200) {
                writer.append(event(main, 0, FIRST_BYTES / 16));
                writer.shrink(|_| ());
            }
            writer.bytes.div_ceil(FIRST_BYTES)
        };
        assert_eq!(fill(&mut writer), 1);
        assert!(writer.reader().find(writer.last_revision).is_some());
        assert_eq!(fill(&mut writer), 1, "a watcher that keeps up");
        for expected in [GROWTH, 6, 6] {
            assert!(writer.reader().find(2).is_none());
            assert_eq!(fill(&mut writer), expected);
        }
    }

    #[test]
    fn a_segment_that_starts_within_a_revision_does_not_cover_it() {
        let mut writer = RingWriter::new(1, 10, 1 << 20);
        for sub in 0..300 {
            writer.append(event(2, sub, 0));
        }
        writer.append(event(3, 0, 0));
        writer.shrink(|_| ());
        assert!(writer.reader().find(2).is_none(), "the first part of revision 2 is gone");
        assert!(writer.reader().find(3).is_some());
    }

    #[test]
    fn readers_while_writing_see_each_event_once() {
        let mut writer = RingWriter::new(1, 100_000, 64 << 20);
        let ring = writer.reader();
        std::thread::scope(|scope| {
            for _ in 0..2 {
                let mut position = ring.find(2).unwrap();
                scope.spawn(move || {
                    let mut expected = 2;
                    while expected <= 20_000 {
                        for revision in read(&mut position, i64::MAX).unwrap() {
                            assert_eq!(revision, expected);
                            expected += 1;
                        }
                    }
                });
            }
            for main in 2..=20_000 {
                writer.append(event(main, 0, 0));
            }
        });
    }
}
