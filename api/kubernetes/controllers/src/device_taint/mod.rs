//! Evicts pods whose allocated devices have a `NoExecute` taint that their claims do not tolerate, or not any more.
//! A taint comes from the slice of the device, or from a DeviceTaintRule.

pub(crate) mod rule;

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::json_view;
use kelson_wire::keyed;
use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ObjectMeta};
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::json;

use crate::context::{ControllerContext, join};
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{AllocatedDevice, Pod, ResourceClaim, Seconds, Taint, now_seconds, seconds};
use rule::{RuleImpact, TaintRule};

/// Time for which changes of pods are collected before the status of a rule is written.
const STATUS_DELAY: Duration = Duration::from_secs(1);

/// A ResourceSlice with the names and taints of its devices.
#[json_view]
pub(crate) struct TaintedSlice {
    metadata: ObjectMeta,
    spec: SliceSpec,
}

#[json_view]
struct SliceSpec {
    driver: String,
    pool: Pool,
    devices: Vec<Device>,
}

#[json_view]
struct Pool {
    name: String,
    generation: i64,
}

#[json_view]
struct Device {
    name: String,
    taints: Vec<Taint>,
}

keyed!(TaintedSlice);

/// Returns the time from which the pods of a device are evicted. `slices` are those of its pool, of which only the
/// latest generation counts.
fn eviction_time(device: &AllocatedDevice, slices: &[Arc<TaintedSlice>]) -> Option<Seconds> {
    let latest = slices.iter().map(|slice| slice.spec.pool.generation).max()?;
    let current = slices.iter().filter(|slice| slice.spec.pool.generation == latest);
    let published = current.flat_map(|slice| &slice.spec.devices).find(|one| one.name == device.device)?;
    let evicting = published.taints.iter().filter(|taint| taint.effect == "NoExecute");
    evicting.filter_map(|taint| toleration_end(device, taint)).min()
}

/// Returns the time at which a device's claim stops tolerating a `NoExecute` taint.
fn toleration_end(device: &AllocatedDevice, taint: &Taint) -> Option<Seconds> {
    let matching = device.tolerations.iter().filter(|one| one.effect == "NoExecute" && taint.is_tolerated_by(one));
    // One toleration without a limit is enough, and `None` is the smallest value.
    let tolerated = matching.map(|toleration| toleration.toleration_seconds).min().unwrap_or(Some(0))?;
    // Slices of earlier releases can lack the time. Their next update sets it.
    if taint.time_added.is_none() && tolerated > 0 {
        return None;
    }
    Some(seconds(taint.time_added.as_deref()).saturating_add(tolerated.max(0)))
}

/// Returns the time from which a rule evicts the pods of a claim if its effect is `NoExecute`.
fn rule_eviction_time(rule: &TaintRule, claim: &ResourceClaim) -> Option<Seconds> {
    let taint = || Taint { effect: "NoExecute".into(), ..rule.spec.taint.clone() };
    let selected = claim.devices().iter().filter(|device| rule.selects_allocated(device));
    selected.filter_map(|device| toleration_end(device, &taint())).min()
}

/// The controller. Its keys are those of claims, and the names of rules.
pub(crate) struct DeviceTaintEviction {
    context: Arc<ControllerContext>,
    claims: Arc<Informer<ResourceClaim>>,
    /// Slices by `driver/pool`.
    slices_by_pool: Arc<Index<Key, TaintedSlice>>,
    rules: Arc<Informer<TaintRule>>,
    /// Pods by the key of their PodGroup, if groups have claims.
    members: Arc<Index<Key, Pod>>,
    /// Number of evicted pods by the uid of each existing rule.
    evictions: Mutex<FxHashMap<Arc<str>, usize>>,
    /// Uids of the evicted pods that the cache still has.
    evicted: Mutex<FxHashSet<Arc<str>>>,
    queue: WorkQueue,
    events: Events,
}

impl DeviceTaintEviction {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<DeviceTaintEviction> {
        let slices = context.watch::<TaintedSlice>(Gvr::RESOURCE_SLICES);
        let gvr = context.features.served(Gvr::DEVICE_TAINT_RULES);
        // An informer that is not started stays empty.
        let rules = if context.features.device_taint_rules { context.watch(gvr) } else { Informer::new(gvr) };
        let has_group_claims = context.features.has_group_claims();
        let this = Arc::new(DeviceTaintEviction {
            context: context.clone(),
            claims: context.watch(Gvr::RESOURCE_CLAIMS),
            slices_by_pool: slices.index(|slice| Some(join(&slice.spec.driver, &slice.spec.pool.name))),
            rules,
            members: context.pods.index(move |pod| pod.group_key().filter(|_| has_group_claims)),
            evictions: Mutex::default(),
            evicted: Mutex::default(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "device-taint-eviction-controller"),
        });
        let claims_by_pool = this
            .claims
            .index_many(|claim| claim.devices().iter().map(|device| join(&device.driver, &device.pool)).collect());
        this.on_change(&this.claims, |this, delta| {
            this.queue.add(delta.latest().metadata.key().into());
            for rule in delta.old.iter().flat_map(|claim| this.evicting_rules(claim)) {
                this.queue.add_after(rule.metadata.name.clone(), STATUS_DELAY);
            }
        });
        this.on_change(&this.rules, |this, delta| {
            let version = |rule: &Option<Arc<TaintRule>>| {
                rule.as_ref().map(|one| (one.metadata.uid.clone(), one.metadata.generation))
            };
            if version(&delta.old) == version(&delta.new) {
                return;
            }
            let rule = delta.latest();
            if let Some(old) =
                delta.old.as_ref().filter(|old| delta.new.is_none() || old.metadata.uid != rule.metadata.uid)
            {
                this.evictions.lock().remove(&old.metadata.uid);
            }
            if delta.new.is_some() {
                this.evictions.lock().entry(rule.metadata.uid.clone()).or_default();
                this.queue.add(rule.metadata.name.clone());
                let claims = this.claims.all().into_iter();
                this.queue_each(claims.filter(|claim| rule_eviction_time(rule, claim).is_some()));
            }
        });
        this.on_change(&slices, move |this, delta| {
            let spec = &delta.latest().spec;
            this.queue_each(claims_by_pool.get(&join(&spec.driver, &spec.pool.name)));
        });
        this.on_change(&context.pods, |this, delta| {
            let pod = delta.latest();
            if let Some(old) =
                delta.old.as_ref().filter(|old| delta.new.is_none() || old.metadata.uid != pod.metadata.uid)
            {
                this.evicted.lock().remove(&old.metadata.uid);
            }
            pod.resource_claims.iter().for_each(|name| this.queue.add(join(&pod.metadata.namespace, name)));
        });
        this
    }

    fn evicting_rules(&self, claim: &ResourceClaim) -> Vec<Arc<TaintRule>> {
        let mut rules = self.rules.all();
        rules.retain(|rule| rule.evicts() && rule_eviction_time(rule, claim).is_some());
        rules
    }

    /// Returns the bound pods of a claim that are not terminating.
    fn consumers(&self, claim: &ResourceClaim) -> Vec<Arc<Pod>> {
        let mut pods: Vec<Arc<Pod>> = Vec::new();
        for consumer in &claim.status.reserved_for {
            let key = join(&claim.metadata.namespace, &consumer.name);
            if consumer.is_group() {
                let uses = |pod: &Arc<Pod>| pod.resource_claims.iter().any(|name| **name == *claim.metadata.name);
                pods.extend(self.members.get(&*key).into_iter().filter(uses));
            } else {
                pods.extend(self.context.pods.get(&key).filter(|pod| *pod.metadata.uid == *consumer.uid));
            }
        }
        pods.retain(|pod| pod.deleted == 0 && !pod.node.is_empty());
        pods
    }

    /// Evicts a pod once, and counts it for these rules.
    async fn evict(&self, pod: &ObjectMeta, rules: &[Arc<TaintRule>]) -> Result<(), Error> {
        if !self.evicted.lock().insert(pod.uid.clone()) {
            return Ok(());
        }
        self.events.normal(&Gvr::PODS, pod, "DeviceTaintManagerEviction", "Marking for deletion");
        let message = "Device Taint manager: deleting due to NoExecute taint";
        let outcome = control::evict(&self.context.client, pod, "DeletionByDeviceTaintManager", message).await;
        if outcome.is_err() || self.context.pods.get(&pod.key()).is_none() {
            self.evicted.lock().remove(&pod.uid);
        }
        outcome?;

        for rule in rules {
            self.evictions.lock().entry(rule.metadata.uid.clone()).and_modify(|count| *count += 1);
            self.queue.add_after(rule.metadata.name.clone(), STATUS_DELAY);
        }
        Ok(())
    }

    fn impact(&self, rule: &TaintRule) -> RuleImpact {
        let evicted = self.evictions.lock().get(&rule.metadata.uid).copied().unwrap_or(0);
        let mut impact = RuleImpact { evicted, ..RuleImpact::default() };
        for claim in self.claims.all() {
            impact.allocated_devices += claim.devices().iter().filter(|device| rule.selects_allocated(device)).count();
            if rule_eviction_time(rule, &claim).is_some() {
                let pods = self.consumers(&claim).into_iter();
                impact.pending.extend(pods.map(|pod| (pod.metadata.namespace.clone(), pod.metadata.name.clone())));
            }
        }

        for pool in self.slices_by_pool.groups() {
            let slices = self.slices_by_pool.get(&pool);
            let latest = slices.iter().map(|slice| slice.spec.pool.generation).max();
            for spec in slices.iter().map(|slice| &slice.spec).filter(|spec| Some(spec.pool.generation) == latest) {
                let selected = spec.devices.iter().filter(|one| rule.selects(&spec.driver, &spec.pool.name, &one.name));
                impact.published_devices += selected.count();
            }
        }
        impact
    }

    async fn write_status(&self, rule: &TaintRule) -> Result<(), Error> {
        let Some(condition) = rule.new_condition(&self.impact(rule)) else { return Ok(()) };
        let gvr = self.context.features.served(Gvr::DEVICE_TAINT_RULES);
        let fields = json!({"status": {"conditions": [condition]}});
        self.context.api(&gvr).apply(&rule.metadata, "status", "device-taint-eviction-controller", fields).await
    }
}

queued!(DeviceTaintEviction, "device taint eviction");

impl Controller for DeviceTaintEviction {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if let Some(rule) = self.rules.get(key) {
            return self.write_status(&rule).await.map(|()| None);
        }
        let Some(claim) = self.claims.get(key) else { return Ok(None) };
        let rules = self.evicting_rules(&claim);
        rules.iter().for_each(|rule| self.queue.add_after(rule.metadata.name.clone(), STATUS_DELAY));

        let of_rules = rules.iter().filter_map(|rule| rule_eviction_time(rule, &claim));
        let time = |device: &AllocatedDevice| {
            eviction_time(device, &self.slices_by_pool.get(&join(&device.driver, &device.pool)))
        };
        let Some(at) = claim.devices().iter().filter_map(time).chain(of_rules).min() else { return Ok(None) };
        let left = at - now_seconds();
        if left > 0 {
            return Ok(Some(Duration::from_secs(left.unsigned_abs())));
        }
        for pod in self.consumers(&claim) {
            self.evict(&pod.metadata, &rules).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::view::rfc3339;

    #[test]
    fn pods_leave_a_tainted_device_when_their_shortest_toleration_ends() {
        let slice = |generation: i64, effect: &str| {
            let devices =
                json!([{"name": "gpu", "taints": [{"key": "k", "effect": effect, "timeAdded": rfc3339(100)}]}]);
            Arc::new(
                serde_json::from_value(json!({"spec": {"pool": {"generation": generation}, "devices": devices}}))
                    .unwrap(),
            )
        };
        let time = |limits: &[Option<i64>], slices: &[Arc<TaintedSlice>]| {
            let toleration = |limit| json!({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": limit});
            let tolerations: Vec<Value> = limits.iter().map(toleration).collect();
            eviction_time(
                &serde_json::from_value(json!({"device": "gpu", "tolerations": tolerations})).unwrap(),
                slices,
            )
        };
        let tainted = [slice(1, "NoExecute")];
        assert_eq!(time(&[], &tainted), Some(100));
        assert_eq!(time(&[Some(30), Some(10)], &tainted), Some(110));
        assert_eq!(time(&[Some(30), None], &tainted), None);
        assert_eq!(time(&[], &[slice(1, "NoExecute"), slice(2, "NoSchedule")]), None);
    }
}
