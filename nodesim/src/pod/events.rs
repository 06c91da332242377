//! Queue of events about pods, with a rate limit.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::Millis;

/// Maximum number of queued events. New ones are dropped beyond it.
const MAX_EVENTS: usize = 4_096;

/// Event about a pod.
#[derive(Debug)]
pub(crate) struct PodEvent {
    pub key: Arc<str>,
    pub uid: Arc<str>,
    pub container: Box<str>,
    /// Name of the node.
    pub node: Arc<str>,
    pub warning: bool,
    pub reason: &'static str,
    pub message: String,
}

/// Queue of events. Events beyond the rate limit are dropped.
pub(crate) struct EventQueue {
    queued: VecDeque<PodEvent>,
    per_second: u64,
    /// Number of events that can be sent now, in thousandths.
    tokens: u64,
    filled: Millis,
    pub dropped: u64,
}

impl EventQueue {
    pub fn new(per_second: u32, now: Millis) -> EventQueue {
        let per_second = u64::from(per_second);
        EventQueue { queued: VecDeque::new(), per_second, tokens: per_second * 10_000, filled: now, dropped: 0 }
    }

    /// Returns the events to send.
    pub fn take(&mut self) -> VecDeque<PodEvent> {
        std::mem::take(&mut self.queued)
    }

    fn grant(&mut self, now: Millis, reserve: u64) -> bool {
        let refill = now.saturating_sub(self.filled).saturating_mul(self.per_second);
        self.tokens = self.tokens.saturating_add(refill).min(self.per_second * 10_000);
        self.filled = self.filled.max(now);
        let granted = self.tokens >= 1_000 + reserve && self.queued.len() < MAX_EVENTS;
        if granted {
            self.tokens -= 1_000;
        } else {
            self.dropped += 1;
        }
        granted
    }

    /// Records a `Normal` event. The message is created only if the event is sent.
    pub fn normal(&mut self, now: Millis, object: EventObject, reason: &'static str, text: impl FnOnce() -> String) {
        // A fifth of the burst is reserved for warnings.
        if self.grant(now, self.per_second * 2_000) {
            self.queued.push_back(object.event(false, reason, text()));
        }
    }

    /// Records a `Warning` event.
    pub fn warning(&mut self, now: Millis, object: EventObject, reason: &'static str, text: impl FnOnce() -> String) {
        if self.grant(now, 0) {
            self.queued.push_back(object.event(true, reason, text()));
        }
    }
}

/// Object of an event.
pub(crate) struct EventObject<'a> {
    pub key: &'a Arc<str>,
    pub uid: &'a Arc<str>,
    /// Name of the container. Empty for the whole pod.
    pub container: &'a str,
    pub node: &'a Arc<str>,
}

impl EventObject<'_> {
    fn event(&self, warning: bool, reason: &'static str, message: String) -> PodEvent {
        PodEvent {
            key: self.key.clone(),
            uid: self.uid.clone(),
            container: self.container.into(),
            node: self.node.clone(),
            warning,
            reason,
            message,
        }
    }
}
