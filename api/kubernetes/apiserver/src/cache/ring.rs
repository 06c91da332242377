//! Recent events of one resource.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::encoded_events::EncodedEvents;
use super::entry::Entry;
use super::turns::Turns;

/// Events kept in the ring of a whole resource.
pub const MAX_EVENTS: usize = 16_384;
/// Bytes of encoded events kept in a ring or an inbox, whatever their number. Compression does not count.
pub const MAX_BYTES: usize = 32 << 20;
/// Objects beyond which both bounds of a ring grow in proportion. A watcher that lists again needs time for each
/// object, and would list for ever if the ring turned over meanwhile.
const USUAL_OBJECTS: usize = 50_000;
/// Age at which an event is dropped, so that a steady load has a steady history. kube-apiserver keeps at least 75 s.
const MAX_AGE: Duration = Duration::from_secs(300);
/// Events kept whatever their age, as in kube-apiserver.
const MIN_EVENTS: usize = 100;

/// One change.
#[derive(Clone, Debug)]
pub struct Event {
    pub revision: i64,
    pub deleted: bool,
    /// The new state, or the last one (at the revision of the deletion) if deleted.
    pub entry: Arc<Entry>,
    pub previous: Option<Arc<Entry>>,
    pub arrived: Instant,
}

/// A bounded queue of events, read by any number of cursors.
#[derive(Default)]
pub struct Ring {
    events: VecDeque<Arc<Event>>,
    /// Number of the first event still here; numbers never repeat.
    first: u64,
    bytes: usize,
    /// The cursor up to which past states are compressed. Only the reflector uses it.
    packed: AtomicU64,
    /// Open watchers.
    pub watchers: usize,
    pub turns: Arc<Turns>,
    /// The views of the open watchers by their names. Each of its watchers holds a view, too.
    pub views: HashMap<Arc<str>, Arc<Mutex<EncodedEvents>>>,
    wake: watch::Sender<()>,
    /// Notified whenever a quarter of the ring's capacity has been appended, and the events and bytes since then.
    turnover: watch::Sender<()>,
    appended: (usize, usize),
}

impl Ring {
    /// Appends an event of a resource with so many `objects`, and moves those that had to go to `dropped`.
    pub fn push(&mut self, event: Arc<Event>, objects: usize, dropped: &mut Vec<Arc<Event>>) {
        self.bytes += event.entry.size();
        self.appended = (self.appended.0 + 1, self.appended.1 + event.entry.size());
        if self.appended.0 >= MAX_EVENTS / 4 || self.appended.1 >= MAX_BYTES / 4 {
            self.appended = (0, 0);
            self.turnover.send_replace(());
            self.turns.hurry();
        }
        let now = event.arrived;
        self.events.push_back(event);
        while self.must_drop_oldest(now, objects) {
            let Some(event) = self.events.pop_front() else { break };
            self.bytes -= event.entry.size();
            self.first += 1;
            dropped.push(event);
        }
    }

    fn must_drop_oldest(&self, now: Instant, objects: usize) -> bool {
        let count = self.events.len();
        let bound = |usual: usize| usual.saturating_mul(objects.max(USUAL_OBJECTS)) / USUAL_OBJECTS;
        count > bound(MAX_EVENTS)
            || (count > 1 && self.bytes > bound(MAX_BYTES))
            || (count > MIN_EVENTS && now.saturating_duration_since(self.events[0].arrived) > MAX_AGE)
    }

    /// Forgets all events; every cursor before this moment is lost.
    pub fn clear(&mut self) {
        self.first += self.events.len() as u64 + 1;
        self.events.clear();
        self.bytes = 0;
        self.wake();
    }

    /// The cursor after the newest event.
    pub fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }

    /// Revision of the newest event, 0 if there is none.
    pub fn newest(&self) -> i64 {
        self.events.back().map_or(0, |event| event.revision)
    }

    /// The cursor of the first event after `revision`.
    pub fn after(&self, revision: i64) -> u64 {
        self.first + self.events.partition_point(|event| event.revision <= revision) as u64
    }

    /// Events from the cursor on, at most `limit`; `None` if the cursor fell out of the ring.
    pub fn read(&self, cursor: u64, limit: usize) -> Option<impl Iterator<Item = &Arc<Event>>> {
        let skip = usize::try_from(cursor.checked_sub(self.first)?).ok()?;
        Some(self.events.range(skip.min(self.events.len())..).take(limit))
    }

    /// The events after the cursor of [`Ring::set_packed`].
    pub fn unpacked(&self) -> impl ExactSizeIterator<Item = &Arc<Event>> {
        let done = self.packed.load(Ordering::Relaxed).saturating_sub(self.first);
        self.events.range(self.events.len().min(done as usize)..)
    }

    pub fn set_packed(&self, cursor: u64) {
        self.packed.store(cursor, Ordering::Relaxed);
    }

    /// Exchanges an entry for its equal in the event at a cursor, if that has it.
    pub fn replace(&mut self, cursor: u64, old: &Arc<Entry>, new: &Arc<Entry>) {
        let Some(event) = cursor.checked_sub(self.first).and_then(|at| self.events.get_mut(at as usize)) else {
            return;
        };
        let Event { entry, previous, .. } = Arc::make_mut(event);
        previous.iter_mut().chain([entry]).filter(|own| Arc::ptr_eq(own, old)).for_each(|own| *own = new.clone());
    }

    /// Wakes the watchers.
    pub fn wake(&self) {
        if self.watchers > 0 {
            self.wake.send_replace(());
            self.turns.start_round();
        }
    }

    /// A receiver that is notified of each appended quarter of the capacity.
    pub fn turnover(&self) -> watch::Receiver<()> {
        self.turnover.subscribe()
    }

    /// A receiver that is notified of each wake.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.wake.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::super::encoded_events::tests::event;
    use super::*;

    #[test]
    fn the_history_grows_with_a_large_collection() {
        let event = Arc::new(event());
        let mut ring = Ring::default();
        let mut kept = |objects| {
            (0..4 * MAX_EVENTS).for_each(|_| ring.push(event.clone(), objects, &mut Vec::new()));
            ring.events.len()
        };
        assert_eq!(
            [1, USUAL_OBJECTS, 3 * USUAL_OBJECTS, 1].map(&mut kept),
            [1, 1, 3, 1].map(|times| times * MAX_EVENTS)
        );
    }

    #[test]
    fn a_steady_load_has_a_steady_history() {
        let first = event();
        for (period, kept) in [(1, MAX_AGE.as_secs() as usize + 1), (3_600, MIN_EVENTS)] {
            let mut ring = Ring::default();
            let mut dropped = Vec::new();
            for number in 0..1_000 {
                let arrived = first.arrived + Duration::from_secs(number * period);
                ring.push(Arc::new(Event { arrived, ..first.clone() }), 1, &mut dropped);
            }
            assert_eq!((ring.events.len(), dropped.len()), (kept, 1_000 - kept));
        }
    }
}
