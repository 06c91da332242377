//! Bounds the memory of responses that are too small for a [send permit](super::send_budget).
//!
//! The backlog of a connection is the response data that its client has not taken yet. A connection with a full backlog
//! starts no call, and its running calls wait before they read. While the backlogs of all connections together exceed
//! their limit, every backlog counts as full, and connections whose client reads nothing are closed.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// Most reads of several keys that one connection runs at a time.
const READS_PER_CONNECTION: usize = 8;

/// The backlogs of all connections.
pub(crate) struct Backlogs {
    bytes: AtomicUsize,
    limit: usize,
    /// Turns of reads on other threads. Their responses arrive later, whatever the backlogs are by then.
    reads: Semaphore,
}

impl Backlogs {
    /// `limit`: bytes of all backlogs. `reads`: concurrent reads of several keys.
    pub(crate) fn new(limit: usize, reads: usize) -> Arc<Self> {
        let reads = Semaphore::new(reads.clamp(1, Semaphore::MAX_PERMITS));
        Arc::new(Self { bytes: AtomicUsize::new(0), limit, reads })
    }
}

/// The part of one connection in [`Backlogs`].
pub(crate) struct BacklogShare {
    backlogs: Arc<Backlogs>,
    bytes: usize,
}

impl BacklogShare {
    pub(crate) fn new(backlogs: Arc<Backlogs>) -> Self {
        Self { backlogs, bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            // The addition wraps around for a decrease.
            self.backlogs.bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }

    /// Whether all backlogs together exceed their limit.
    pub(crate) fn is_total_exceeded(&self) -> bool {
        self.backlogs.bytes.load(Relaxed) > self.backlogs.limit
    }
}

impl Drop for BacklogShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Holds back the reads of a connection while its backlog is full. Only the connection's task uses it.
pub(crate) struct ReadGate {
    is_closed: AtomicBool,
    opened: Notify,
    /// Also the queue of a closed gate, so that its opening wakes few calls.
    slots: Semaphore,
}

/// The right to create a response. It is held until the response is complete and has its send permit.
#[derive(Default)]
pub(crate) struct Admission<'a> {
    _slot: Option<SemaphorePermit<'a>>,
    turn: Option<SemaphorePermit<'a>>,
}

impl Admission<'_> {
    /// Lets other connections read while this response waits for a send permit.
    pub(crate) fn end_read(&mut self) {
        self.turn = None;
    }
}

impl Default for ReadGate {
    fn default() -> Self {
        Self { is_closed: AtomicBool::new(false), opened: Notify::new(), slots: Semaphore::new(READS_PER_CONNECTION) }
    }
}

impl ReadGate {
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    pub(crate) fn set_closed(&self, is_closed: bool) {
        let was_closed = self.is_closed();
        self.is_closed.store(is_closed, Relaxed);
        if was_closed && !is_closed {
            self.opened.notify_waiters();
        }
    }

    /// Admits a read of several keys on another thread.
    pub(crate) async fn admit_large_read<'a>(&'a self, backlogs: &'a Backlogs) -> Admission<'a> {
        let slot = self.slots.acquire().await.ok();
        loop {
            self.wait_until_open().await;
            let turn = backlogs.reads.acquire().await.ok();
            if !self.is_closed() {
                return Admission { _slot: slot, turn };
            }
        }
    }

    /// Admits other work with a response of unknown size.
    pub(crate) async fn admit(&self) -> Admission<'_> {
        // The semaphores are never closed.
        let slot = self.slots.acquire().await.ok();
        self.wait_until_open().await;
        Admission { _slot: slot, turn: None }
    }

    async fn wait_until_open(&self) {
        loop {
            let opened = pin!(self.opened.notified());
            if !self.is_closed() {
                return;
            }
            opened.await;
        }
    }
}
