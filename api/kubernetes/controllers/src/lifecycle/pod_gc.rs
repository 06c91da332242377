//! Pod garbage collector: deletes pods of removed nodes, pods of nodes that are out of service, and the oldest finished
//! pods beyond a limit.

use std::sync::Arc;
use std::time::Duration;

use kelson_common::sort;
use kelson_objects::core::PodStatus;
use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::Gvr;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use serde_json::json;

use crate::context::ControllerContext;
use crate::control;
use crate::error::Error;
use crate::periodic::Ticker;
use crate::slow_start::slow_start;
use crate::view::{Node, PartialObject, Pod};

use super::health;

/// Time that a node must be missing before its pods are deleted. A cache may be outdated, and a node may be created
/// again.
const QUARANTINE: Duration = Duration::from_secs(40);
/// Taint that an administrator adds to a node that will not return.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// The pod garbage collector.
#[derive(Clone)]
pub(super) struct PodGarbageCollector {
    context: Arc<ControllerContext>,
    ticker: Arc<Ticker>,
}

impl PodGarbageCollector {
    pub(super) fn new(context: &Arc<ControllerContext>) -> PodGarbageCollector {
        let ticker = Arc::new(Ticker::new("pod garbage collector", context.config.pod_gc_period, Duration::ZERO));
        let notified = ticker.clone();
        context.nodes.on_change(move |delta| {
            if delta.new.as_ref().is_none_or(|node| health::readiness(node) != "True") {
                notified.expect_work();
            }
        });
        let notified = ticker.clone();
        let nodes = Arc::downgrade(&context.nodes);
        context.pods.on_change(move |delta| {
            let Some(pod) = delta.new.as_ref().filter(|pod| clock::is_held() && !pod.node.is_empty()) else { return };
            if nodes.upgrade().is_some_and(|nodes| nodes.get(&pod.node).is_none()) {
                notified.expect_work();
            }
        });
        PodGarbageCollector { context: context.clone(), ticker }
    }

    pub(super) async fn run(self) {
        let config = &self.context.config;
        let quarantine = config.pod_gc_quarantine.unwrap_or(QUARANTINE.min(2 * config.pod_gc_period));
        let mut missing: FxHashMap<Arc<String>, Instant> = FxHashMap::default();
        loop {
            if !missing.is_empty() {
                self.ticker.expect_work();
            }
            self.ticker.tick().await;
            for outcome in [
                self.reap(&surplus(self.context.finished_pods.get(&()), config.terminated_pod_gc_threshold)).await,
                self.reap(&self.unscheduled()).await,
                self.reap(&self.out_of_service()).await,
                self.reap_orphans(&mut missing, quarantine).await,
            ] {
                if let Err(error) = outcome {
                    tracing::warn!(%error, "pods are left for the next round");
                }
            }
        }
    }

    /// Returns terminating pods without a node. No kubelet confirms their deletion.
    fn unscheduled(&self) -> Vec<Arc<Pod>> {
        let mut pods = self.context.pods_by_node.get(&String::new());
        pods.retain(|pod| pod.deleted != 0);
        pods
    }

    fn out_of_service(&self) -> Vec<Arc<Pod>> {
        let down = |node: &Arc<Node>| {
            health::readiness(node) != "True" && node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE)
        };
        let nodes = self.context.nodes.all().into_iter().filter(down);
        let pods = nodes.flat_map(|node| self.context.pods_by_node.get(&node.metadata.name.to_string()));
        pods.filter(|pod| pod.deleted != 0).collect()
    }

    async fn reap_orphans(
        &self,
        missing: &mut FxHashMap<Arc<String>, Instant>,
        quarantine: Duration,
    ) -> Result<(), Error> {
        let absent = |name: &Arc<String>| !name.is_empty() && self.context.nodes.get(name).is_none();
        let names: FxHashSet<Arc<String>> = self.context.pods_by_node.groups().into_iter().filter(absent).collect();
        missing.retain(|name, _| names.contains(name));
        let mut outcome: Result<(), Error> = Ok(());
        for name in names {
            let since = *missing.entry(name.clone()).or_insert_with(Instant::now);
            if since.elapsed() < quarantine {
                continue;
            }
            if self.context.api(&Gvr::NODES).get_live::<PartialObject>("", &name).await?.is_some() {
                missing.remove(&name);
            } else {
                outcome = outcome.and(self.reap(&self.context.pods_by_node.get(&name)).await);
            }
        }
        outcome
    }

    /// Tries to delete every pod, so that one that an admission policy protects does not block the others.
    async fn reap(&self, pods: &[Arc<Pod>]) -> Result<(), Error> {
        let removed: Mutex<Result<(), Error>> = Mutex::new(Ok(()));
        let (_, outcome) = slow_start(pods.len(), 1, async |at| {
            if let Err(error) = self.remove(&pods[at]).await {
                *removed.lock() = Err(error);
            }
            Ok(())
        })
        .await;
        outcome.and(removed.into_inner())
    }

    /// Marks a pod as failed, so that its owner can count it, and deletes it without a grace period.
    async fn remove(&self, pod: &Pod) -> Result<(), Error> {
        let meta = &pod.metadata;
        if !pod.is_finished() {
            let mut status = PodStatus::from(json!({"phase": "Failed", "observedGeneration": meta.generation}));
            if !pod.node.is_empty() && self.context.nodes.get(&pod.node).is_none() {
                let condition = control::disruption_target(meta, "DeletionByPodGC", "PodGC: node no longer exists");
                status.conditions_mut().push(condition);
            }
            let patch = json!({"metadata": {"uid": meta.uid}, "status": status});
            if let failed @ Err(_) = self.context.api(&Gvr::PODS).patch_conditions(meta, &patch).await {
                return control::ignore_gone(failed);
            }
        }
        if meta.deletion_grace_period_seconds == Some(0) && !meta.finalizers.is_empty() {
            return Ok(());
        }
        let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": meta.uid}});
        self.context.api(&Gvr::PODS).delete_with(meta, &options).await
    }
}

/// Returns the finished pods beyond the threshold, evicted ones first, then the oldest.
fn surplus(mut ended: Vec<Arc<Pod>>, threshold: usize) -> Vec<Arc<Pod>> {
    let count = ended.len().saturating_sub(threshold);
    if threshold == 0 || count == 0 {
        return Vec::new();
    }
    sort::by_key(&mut ended, |pod| (!pod.is_evicted, pod.created));
    ended.truncate(count);
    ended.retain(|pod| pod.deleted == 0);
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_beyond_the_threshold_go() {
        let pod =
            |created, reason: Option<&str>| Arc::new(Pod { created, is_evicted: reason.is_some(), ..Pod::default() });
        let ended = vec![pod(3, None), pod(1, None), pod(9, Some("Evicted")), pod(2, None)];
        let gone: Vec<_> = surplus(ended.clone(), 2).iter().map(|pod| pod.created).collect();
        assert_eq!(gone, [9, 1]);
        assert!(surplus(ended.clone(), 4).is_empty());
        assert!(surplus(ended, 0).is_empty(), "0 keeps all");
    }
}
