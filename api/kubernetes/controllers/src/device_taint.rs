//! Evicts pods whose allocated devices have a `NoExecute` taint that their claims do not tolerate, or not any more.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ListParams, ObjectMeta};
use serde::Deserialize;

use crate::context::{ControllerContext, join};
use crate::control;
use crate::controller::Controller;
use crate::error::Error;
use crate::events::Events;
use crate::kinds::{RESOURCE_CLAIMS, RESOURCE_SLICES};
use crate::view::{AllocatedDevice, ResourceClaim, Seconds, Taint, keyed, seconds, since_epoch};

/// A ResourceSlice with its tainted devices.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct TaintedSlice {
    metadata: ObjectMeta,
    spec: SliceSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct SliceSpec {
    driver: String,
    pool: Pool,
    #[serde(deserialize_with = "tainted")]
    devices: Vec<Device>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Pool {
    name: String,
    generation: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Device {
    name: String,
    #[serde(deserialize_with = "null_default")]
    taints: Vec<Taint>,
}

fn tainted<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<Device>, D::Error> {
    let devices: Vec<Device> = null_default(deserializer)?;
    Ok(devices.into_iter().filter(|device| !device.taints.is_empty()).collect())
}

keyed!(TaintedSlice);

/// Returns the time from which the pods of a device are evicted. `slices` are those of its pool, of which only the
/// latest generation counts.
fn eviction_time(device: &AllocatedDevice, slices: &[Arc<TaintedSlice>]) -> Option<Seconds> {
    let latest = slices.iter().map(|slice| slice.spec.pool.generation).max()?;
    let current = slices.iter().filter(|slice| slice.spec.pool.generation == latest);
    let published = current.flat_map(|slice| &slice.spec.devices).find(|one| one.name == device.device)?;
    let end = |taint: &Taint| {
        let matching = device.tolerations.iter().filter(|one| one.effect == "NoExecute" && taint.is_tolerated_by(one));
        // One toleration without a limit is enough, and `None` is the smallest value.
        let tolerated = matching.map(|toleration| toleration.toleration_seconds).min().unwrap_or(Some(0))?;
        // Slices of earlier releases can lack the time. Their next update sets it.
        if taint.time_added.is_none() && tolerated > 0 {
            return None;
        }
        Some(seconds(taint.time_added.as_deref()).saturating_add(tolerated.max(0)))
    };
    published.taints.iter().filter(|taint| taint.effect == "NoExecute").filter_map(end).min()
}

/// The controller. Its keys are those of claims.
pub(crate) struct DeviceTaintEviction {
    context: Arc<ControllerContext>,
    claims: Arc<Informer<ResourceClaim>>,
    /// Slices by `driver/pool`.
    slices_by_pool: Arc<Index<Key, TaintedSlice>>,
    queue: WorkQueue,
    events: Events,
}

impl DeviceTaintEviction {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<DeviceTaintEviction> {
        let slices = context.watch::<TaintedSlice>(RESOURCE_SLICES, ListParams::default());
        let this = Arc::new(DeviceTaintEviction {
            context: context.clone(),
            claims: context.watch(RESOURCE_CLAIMS, ListParams::default()),
            slices_by_pool: slices.index(|slice| Some(join(&slice.spec.driver, &slice.spec.pool.name))),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "device-taint-eviction-controller"),
        });
        let claims_by_pool = this
            .claims
            .index_many(|claim| claim.devices().iter().map(|device| join(&device.driver, &device.pool)).collect());
        this.on_change(&this.claims, |this, delta| this.queue.add(delta.latest().metadata.key().into()));
        this.on_change(&slices, move |this, delta| {
            let spec = &delta.latest().spec;
            for claim in claims_by_pool.get(&join(&spec.driver, &spec.pool.name)) {
                this.queue.add(claim.metadata.key().into());
            }
        });
        this.on_change(&context.pods, |this, delta| {
            let Some(pod) = delta.new.as_ref().filter(|pod| !pod.node.is_empty()) else { return };
            pod.resource_claims.iter().for_each(|name| this.queue.add(join(&pod.metadata.namespace, name)));
        });
        this
    }
}

impl Controller for DeviceTaintEviction {
    const NAME: &'static str = "device taint eviction";

    fn queue(&self) -> &WorkQueue {
        &self.queue
    }

    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(claim) = self.claims.get(key) else { return Ok(None) };
        let time = |device: &AllocatedDevice| {
            eviction_time(device, &self.slices_by_pool.get(&join(&device.driver, &device.pool)))
        };
        let Some(at) = claim.devices().iter().filter_map(time).min() else { return Ok(None) };
        let left = at - since_epoch(SystemTime::now());
        if left > 0 {
            return Ok(Some(Duration::from_secs(left.unsigned_abs())));
        }
        for consumer in &claim.status.reserved_for {
            let pod = self.context.pods.get(&join(&claim.metadata.namespace, &consumer.name));
            let pod = pod.filter(|pod| *pod.metadata.uid == *consumer.uid && pod.deleted == 0 && !pod.node.is_empty());
            if let Some(pod) = pod {
                self.events.normal(&Gvr::PODS, &pod.metadata, "DeviceTaintManagerEviction", "Marking for deletion");
                let message = "Device Taint manager: deleting due to NoExecute taint";
                control::evict(&self.context.client, &pod.metadata, "DeletionByDeviceTaintManager", message).await?;
            }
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
