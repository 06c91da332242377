//! Queue of the event sources that have events. Only these are polled.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

/// Sources in the order in which they were woken.
#[derive(Default)]
pub(super) struct ReadyQueue {
    queue: Mutex<VecDeque<u64>>,
    stream: AtomicWaker,
}

impl ReadyQueue {
    /// Wakes `stream` when a source is queued.
    pub(super) fn register(&self, stream: &Waker) {
        self.stream.register(stream);
    }

    pub(super) fn pop(&self) -> Option<u64> {
        self.queue.lock().pop_front()
    }
}

/// Waker of everything but events: requests, the progress timer and the end of the stream. These are rare, so they are
/// polled only after a wake-up.
pub(super) struct ControlWaker {
    woken: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl ControlWaker {
    /// A new waker counts as woken.
    pub(super) fn new(ready: Arc<ReadyQueue>) -> Arc<Self> {
        Arc::new(Self { woken: AtomicBool::new(true), ready })
    }

    /// Returns the waker for the next poll, if there was a wake-up since the last call. Call it after
    /// [`ReadyQueue::register`].
    pub(super) fn take(self: &Arc<Self>) -> Option<Waker> {
        self.woken.swap(false, Ordering::SeqCst).then(|| self.clone().into())
    }
}

impl Wake for ControlWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.store(true, Ordering::SeqCst);
        self.ready.stream.wake();
    }
}

/// Waker of one source. The source is in the queue at most once.
pub(super) struct SourceWaker {
    source: u64,
    queued: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl SourceWaker {
    pub(super) fn new(source: u64, ready: Arc<ReadyQueue>) -> Arc<Self> {
        Arc::new(Self { source, queued: AtomicBool::new(false), ready })
    }

    /// Call this before polling the source, so that events during the poll queue it again.
    pub(super) fn clear_queued(&self) {
        self.queued.store(false, Ordering::SeqCst);
    }

    pub(super) fn enqueue(&self) {
        if !self.queued.swap(true, Ordering::SeqCst) {
            self.ready.queue.lock().push_back(self.source);
            self.ready.stream.wake();
        }
    }
}

impl Wake for SourceWaker {
    fn wake(self: Arc<Self>) {
        self.enqueue();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.enqueue();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_queued_once_until_taken() {
        let ready = Arc::new(ReadyQueue::default());
        let one = SourceWaker::new(1, ready.clone());
        let two = SourceWaker::new(2, ready.clone());
        let waker = Waker::from(one.clone());
        waker.wake_by_ref();
        two.enqueue();
        waker.wake_by_ref();
        assert_eq!((ready.pop(), ready.pop(), ready.pop()), (Some(1), Some(2), None));
        waker.wake_by_ref();
        assert_eq!(ready.pop(), None, "not taken yet");
        one.clear_queued();
        waker.wake_by_ref();
        assert_eq!(ready.pop(), Some(1));
    }
}
