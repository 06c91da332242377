//! A watch of the local store. Only its reader polls it.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::Stream;
use kelson_engine::{Event, EventKind, WatchPoll, Watcher};
use kelson_raft::Node;
use kelson_wire::store::{Change, StoreError};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep};

use super::object;
use crate::watch::batch_size::BatchSize;

/// Maximum time between two events or progress notifications.
const PROGRESS: Duration = Duration::from_secs(10);

/// Wakes all watches of a store when progress is requested.
#[derive(Default)]
pub(super) struct ProgressRequests {
    /// Number of requests.
    count: AtomicU64,
    next: AtomicU64,
    wakers: Mutex<HashMap<u64, Waker>>,
}

impl ProgressRequests {
    pub(super) fn request(&self) {
        self.count.fetch_add(1, Ordering::SeqCst);
        let wakers = std::mem::take(&mut *self.wakers.lock());
        for waker in wakers.into_values() {
            waker.wake();
        }
    }
}

pub(super) struct LocalWatch {
    watcher: Watcher,
    node: Node,
    size: BatchSize,
    progress_requests: Arc<ProgressRequests>,
    id: u64,
    /// Number of requests that were answered.
    answered: u64,
    /// Revision that must be reached to answer the current request.
    wanted: Option<i64>,
    clock: Pin<Box<Sleep>>,
    ended: bool,
}

impl LocalWatch {
    pub(super) fn new(watcher: Watcher, node: Node, progress_requests: Arc<ProgressRequests>) -> Self {
        let id = progress_requests.next.fetch_add(1, Ordering::Relaxed);
        let answered = progress_requests.count.load(Ordering::SeqCst);
        let clock = Box::pin(tokio::time::sleep(PROGRESS));
        let size = BatchSize::default();
        Self { watcher, node, size, progress_requests, id, answered, wanted: None, clock, ended: false }
    }

    /// Checks for progress requests, and registers `task` for further ones.
    fn poll_progress_requests(&mut self, task: &mut Context<'_>) {
        self.progress_requests.wakers.lock().insert(self.id, task.waker().clone());
        let count = self.progress_requests.count.load(Ordering::SeqCst);
        let due = self.clock.as_mut().poll(task).is_ready();
        if due {
            self.clock.as_mut().reset(Instant::now() + PROGRESS);
            // A timer that was not polled after its reset wakes no task.
            if self.clock.as_mut().poll(task).is_ready() {
                task.waker().wake_by_ref();
            }
        }
        if due || count != self.answered {
            self.answered = count;
            self.wanted = Some(self.node.reader().revision());
        }
    }
}

impl Stream for LocalWatch {
    type Item = Result<Vec<Change>, StoreError>;

    fn poll_next(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.ended {
            return Poll::Ready(None);
        }
        this.poll_progress_requests(task);
        let failure = match this.watcher.poll(task, this.size.max_events()) {
            WatchPoll::Events { events, .. } => {
                this.size.update(&events);
                return Poll::Ready(Some(Ok(events.iter().map(|event| change(event)).collect())));
            }
            WatchPoll::Idle { synced_to } => {
                // A watch that starts at a later revision has no progress yet.
                let begun = this.watcher.spec().start_revision <= synced_to;
                if begun && this.wanted.take_if(|wanted| *wanted <= synced_to).is_some() {
                    return Poll::Ready(Some(Ok(vec![Change::Progress { revision: synced_to }])));
                }
                return Poll::Pending;
            }
            WatchPoll::Compacted { compact_revision } => StoreError::Compacted { compacted: compact_revision },
            WatchPoll::Failed(error) => StoreError::Unavailable(error.to_string()),
        };
        this.ended = true;
        Poll::Ready(Some(Err(failure)))
    }
}

impl Drop for LocalWatch {
    fn drop(&mut self) {
        self.progress_requests.wakers.lock().remove(&self.id);
    }
}

fn change(event: &Event) -> Change {
    let previous = event.prev_kv().cloned().map(object);
    match event.kind {
        EventKind::Put => Change::Put { object: object(event.kv.clone()), previous },
        EventKind::Delete => Change::Delete { key: event.kv.key.clone(), revision: event.revision(), previous },
    }
}
