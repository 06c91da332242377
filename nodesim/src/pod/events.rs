//! Queue of events about pods, with a rate limit.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::Millis;
use crate::pod::{Pod, StepContext};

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
#[derive(Default)]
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
}

/// A message is created only if its event is sent.
impl Pod {
    /// Records a `Normal` event about a container.
    pub fn record_normal(&self, at: usize, context: &mut StepContext, reason: &'static str, text: impl Fn() -> String) {
        // A fifth of the burst is reserved for warnings.
        if context.events.grant(context.now, context.events.per_second * 2_000) {
            self.record(&self.plan.containers[at].name, context, false, reason, text());
        }
    }

    /// Records a `Warning` event about the container with this name, or about the whole pod if that is empty.
    pub fn warn(&self, container: &str, context: &mut StepContext, reason: &'static str, text: impl Fn() -> String) {
        if context.events.grant(context.now, 0) {
            self.record(container, context, true, reason, text());
        }
    }

    fn record(&self, container: &str, context: &mut StepContext, warning: bool, reason: &'static str, message: String) {
        let key = self.key.clone();
        let uid = self.uid.clone();
        let node = context.node.name.clone();
        let event = PodEvent { key, uid, container: container.into(), node, warning, reason, message };
        context.events.queued.push_back(event);
    }
}
