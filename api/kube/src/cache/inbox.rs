//! The events of one watch with a narrow scope, from their arrival until it takes them. An idle watch holds none.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ring::{Event, MAX_BYTES};

/// Events that wait for one watch at most.
const MAX_EVENTS: usize = 1_024;

/// A bounded queue. When it overflows, its watch is lost.
#[derive(Default)]
pub struct Inbox {
    queue: Mutex<Queue>,
    wake: Notify,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
    is_lost: bool,
}

impl Inbox {
    pub fn push(&self, event: &Arc<Event>) {
        let mut queue = self.queue.lock();
        if queue.is_lost {
            return;
        }
        queue.bytes += event.entry.size();
        queue.events.push_back(event.clone());
        let count = queue.events.len();
        if count > MAX_EVENTS || (queue.bytes > MAX_BYTES && count > 1) {
            *queue = Queue { is_lost: true, ..Queue::default() };
        }
        drop(queue);
        // With earlier events in the queue, the watch is awake already.
        if count == 1 {
            self.wake.notify_one();
        }
    }

    /// Forgets all events, and ends the watch.
    pub fn lose(&self) {
        *self.queue.lock() = Queue { is_lost: true, ..Queue::default() };
        self.wake.notify_one();
    }

    /// Takes at most `limit` events; `None` if some were lost.
    pub fn take(&self, limit: usize) -> Option<Vec<Arc<Event>>> {
        let mut queue = self.queue.lock();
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
