//! Taint-based eviction: pods are deleted from nodes with `NoExecute` taints that they do not tolerate, or whose
//! toleration has expired.
//!
//! The rules are those of the page "Taints and Tolerations" of the Kubernetes documentation.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, Toleration};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{Node, Pod, Taint};

/// Longest toleration that is timed, in seconds: ten years.
const MAX_TOLERATION: u64 = 10 * 365 * 24 * 3600;

/// Times of eviction by the uid of a pod.
type Deadlines = FxHashMap<Arc<str>, Instant>;

/// Controller for taint-based eviction. Its keys are node names.
pub(super) struct TaintEviction {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    /// Planned evictions by node. A toleration counts from the time at which this process first finds the pod under a
    /// taint, and later changes do not move that deadline.
    deadlines: Mutex<FxHashMap<Key, Deadlines>>,
}

impl TaintEviction {
    pub(super) fn new(context: &Arc<ControllerContext>) -> Arc<TaintEviction> {
        let this = Arc::new(TaintEviction {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "taint-eviction-controller"),
            deadlines: Mutex::default(),
        });
        this.on_change(&context.nodes, |this, delta| {
            if [&delta.old, &delta.new].into_iter().flatten().any(|node| executes(node)) {
                this.queue.add(delta.latest().metadata.name.clone());
            }
        });
        this.on_change(&context.pods, |this, delta| {
            let Some(pod) = delta.new.as_ref().filter(|pod| !pod.node.is_empty() && pod.deleted == 0) else { return };
            let known =
                delta.old.as_ref().is_some_and(|old| old.node == pod.node && old.tolerations == pod.tolerations);
            if !known && this.context.nodes.get(&pod.node).is_some_and(|node| executes(&node)) {
                this.queue.add(pod.node.as_str().into());
            }
        });
        this
    }

    async fn evict(&self, pod: &Pod) -> Result<(), Error> {
        let meta = &pod.metadata;
        let message = format!("Marking for deletion Pod {}", meta.key());
        self.events.normal(&Gvr::PODS, meta, "TaintManagerEviction", &message);
        let message = "Taint manager: deleting due to NoExecute taint";
        control::evict(&self.context.client, meta, "DeletionByTaintManager", message).await
    }
}

queued!(TaintEviction, "taint eviction");

impl Controller for TaintEviction {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let before = self.deadlines.lock().remove(key).unwrap_or_default();
        let Some(node) = self.context.nodes.get(key) else { return Ok(None) };
        let now = Instant::now();
        let mut deadlines = Deadlines::default();
        let mut due = Vec::new();
        for pod in self.context.pods_by_node.get(&key.to_string()).into_iter().filter(|pod| pod.deleted == 0) {
            let planned = before.get(&pod.metadata.uid).copied();
            match deadline(&pod.tolerations, &node.spec.taints, planned, now) {
                Some(at) => {
                    deadlines.insert(pod.metadata.uid.clone(), at);
                    due.extend((at <= now).then_some(pod));
                }
                None if planned.is_some() => {
                    let message = format!("Cancelling deletion of Pod {}", pod.metadata.key());
                    self.events.normal(&Gvr::PODS, &pod.metadata, "TaintManagerEviction", &message);
                }
                None => {}
            }
        }
        let next = deadlines.values().copied().filter(|at| *at > now).min();
        if !deadlines.is_empty() {
            self.deadlines.lock().insert(key.clone(), deadlines);
        }
        let mut outcome = Ok(());
        for pod in due {
            outcome = self.evict(&pod).await.and(outcome);
        }
        outcome.map(|()| next.map(|at| at.saturating_duration_since(Instant::now())))
    }
}

fn executes(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.effect == "NoExecute")
}

/// Returns the time at which a pod must be evicted. `None` if it tolerates all taints without a limit. `planned` is the
/// earlier result for the pod. For each taint the first matching toleration counts.
fn deadline(tolerations: &[Toleration], taints: &[Taint], planned: Option<Instant>, now: Instant) -> Option<Instant> {
    let limit = |taint: &Taint| {
        let Some(toleration) = tolerations.iter().find(|toleration| taint.is_tolerated_by(toleration)) else {
            return Some(now);
        };
        let seconds = u64::try_from(toleration.toleration_seconds?).unwrap_or(0).min(MAX_TOLERATION);
        Some(planned.unwrap_or(now + Duration::from_secs(seconds)))
    };
    taints.iter().filter(|taint| taint.effect == "NoExecute").filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::super::health::UNREACHABLE;
    use super::*;

    fn taint(key: &str) -> Taint {
        let time_added = Some("2024-01-01T00:00:00Z".into());
        Taint { key: key.into(), effect: "NoExecute".into(), time_added, ..Taint::default() }
    }

    fn toleration(key: &str, seconds: Option<i64>) -> Toleration {
        Toleration { key: key.into(), operator: "Exists".into(), toleration_seconds: seconds, ..Toleration::default() }
    }

    #[test]
    fn tolerations_can_compare_numbers() {
        let taints = [Taint { key: "sla".into(), value: "950".into(), effect: "NoExecute".into(), time_added: None }];
        for (operator, value, stays) in
            [("Gt", "900", true), ("Gt", "950", false), ("Lt", "999", true), ("Lt", "x", false)]
        {
            let toleration = Toleration {
                key: "sla".into(),
                operator: operator.into(),
                value: value.into(),
                ..Toleration::default()
            };
            assert_eq!(deadline(&[toleration], &taints, None, Instant::now()).is_none(), stays, "{operator} {value}");
        }
    }

    #[test]
    fn pods_leave_when_their_tolerance_ends() {
        let now = Instant::now();
        let left = |tolerations: &[Toleration], taints: &[Taint]| {
            deadline(tolerations, taints, None, now).map(|at| (at - now).as_secs())
        };
        assert_eq!(left(&[], &[]), None);
        assert_eq!(left(&[], &[taint(UNREACHABLE)]), Some(0));
        assert_eq!(left(&[toleration("", None)], &[taint(UNREACHABLE), taint("x")]), None);
        let mixed = [toleration(UNREACHABLE, Some(10)), toleration("x", None)];
        assert_eq!(left(&mixed, &[taint(UNREACHABLE)]), Some(10), "the age of the taint does not count");
        assert_eq!(left(&mixed, &[taint("x")]), None);
        assert_eq!(left(&mixed, &[taint("x"), taint("y")]), Some(0));
        assert_eq!(left(&[toleration("x", Some(-5))], &[taint("x")]), Some(0));
        assert_eq!(left(&[toleration("x", None), toleration("", Some(5))], &[taint("x")]), None);
        assert_eq!(left(&[toleration("x", Some(i64::MAX))], &[taint("x")]), Some(MAX_TOLERATION));
        let planned = Some(now + Duration::from_secs(3));
        assert_eq!(deadline(&mixed, &[taint(UNREACHABLE)], planned, now), planned);
        assert_eq!(deadline(&mixed, &[taint(UNREACHABLE), taint("y")], planned, now), Some(now));
    }

    #[test]
    fn values_and_effects_must_match() {
        let (taint, _) =
            (Taint { key: "k".into(), value: "v".into(), effect: "NoExecute".into(), time_added: None }, ());
        let equal = |value: &str, effect: &str| Toleration {
            key: "k".into(),
            value: value.into(),
            effect: effect.into(),
            ..Toleration::default()
        };
        assert!(taint.is_tolerated_by(&equal("v", "")) && taint.is_tolerated_by(&equal("v", "NoExecute")));
        assert!(!taint.is_tolerated_by(&equal("w", "")) && !taint.is_tolerated_by(&equal("v", "NoSchedule")));
    }
}
