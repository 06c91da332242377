//! The events of one watch with a narrow scope, from their arrival until it takes them. An idle watch holds none.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ring::{Event, MAX_BYTES, Ring};

/// Events that wait for one watch at most.
pub const MAX_EVENTS: usize = 1_024;

/// A bounded queue. When it is full, its watch reads the further events from the ring until it has caught up. So the
/// watch is lost only if an event of its own scope is in neither.
#[derive(Default)]
pub struct Inbox {
    queue: Mutex<Queue>,
    wake: Notify,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
    /// The cursor in the ring of the next event of the scope behind `events`. No event is queued while it is set.
    overflow: Option<u64>,
    is_lost: bool,
}

impl Inbox {
    /// Adds the event that the ring has at `cursor`.
    pub fn push(&self, event: &Arc<Event>, cursor: u64) {
        let mut queue = self.queue.lock();
        if queue.is_lost || queue.overflow.is_some() {
            return;
        }
        let waiting = queue.events.len();
        let bytes = queue.bytes + event.entry.size();
        if waiting >= MAX_EVENTS || (bytes > MAX_BYTES && waiting > 0) {
            queue.overflow = Some(cursor);
            return;
        }

        queue.bytes = bytes;
        queue.events.push_back(event.clone());
        drop(queue);
        // With earlier events in the queue, the watch is awake already.
        if waiting == 0 {
            self.wake.notify_one();
        }
    }

    /// Forgets all events, and ends the watch.
    pub fn lose(&self) {
        *self.queue.lock() = Queue { is_lost: true, ..Queue::default() };
        self.wake.notify_one();
    }

    /// Takes at most `limit` events; `None` if some were lost. `is_wanted` selects those of the scope in the ring.
    pub fn take(&self, limit: usize, ring: &Ring, is_wanted: impl Fn(&Event) -> bool) -> Option<Vec<Arc<Event>>> {
        let mut queue = self.queue.lock();
        if let Some(cursor) = queue.overflow.filter(|_| queue.events.is_empty()) {
            let mut wanted = ring.read(cursor, usize::MAX)?.zip(cursor..).filter(|(event, _)| is_wanted(event));
            let events = wanted.by_ref().take(limit).map(|(event, _)| event.clone()).collect();
            queue.overflow = wanted.next().map(|(_, next)| next);
            return Some(events);
        }

        let events: Vec<_> = match queue.events.len() <= limit {
            true => std::mem::take(&mut queue.events).into(),
            false => queue.events.drain(..limit).collect(),
        };
        queue.bytes -= events.iter().map(|event| event.entry.size()).sum::<usize>();
        (!queue.is_lost).then_some(events)
    }

    /// Waits until there may be something to take.
    pub async fn changed(&self) {
        self.wake.notified().await;
    }
}
