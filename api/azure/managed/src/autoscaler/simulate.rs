//! What a planned change would do: nodes of each pool, their price in a month, and pods that find no place. Nothing
//! changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_scheduler::simulation::PodId;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::objects::Pod;
use super::observation::Observation;
use super::scale_up::{self, Growth};
use super::snapshot::Snapshot;
use super::template::NodeTemplate;
use crate::billing::{Amount, Lifetime, Owner, Period, invoice};
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::PoolRecord;
use crate::region::Region;

/// Most pods that a change may add.
const MAX_PODS: usize = 100_000;
/// Most nodes that a change may give a pool.
const MAX_NODES: u32 = 10_000;
/// Seconds of the month that prices are compared by.
const MONTH: i64 = 730 * 3600;

/// The number of new nodes, by the name of the pool.
type AddedNodes = BTreeMap<String, usize>;

/// A planned change.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Change {
    pods: Vec<Planned>,
    /// By the name of the pool.
    pools: BTreeMap<String, PoolChange>,
}

/// Pods that are to run, too.
#[derive(Debug, Deserialize)]
struct Planned {
    count: usize,
    /// A pod template: metadata and spec.
    template: Map<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PoolChange {
    count: Option<u32>,
    vm_size: Option<String>,
}

/// Predicts the outcome of a change to a running cluster. Pools with autoscaling grow within their bounds.
///
/// # Errors
/// If the change names a pool or size that does not exist, or the cluster does not run.
pub async fn simulate(region: &Arc<Region>, cluster: &Cluster, change: &Value) -> ArmResult<Value> {
    let change: Change = serde_json::from_value(change.clone()).map_err(unreadable)?;
    if change.pods.iter().map(|planned| planned.count).fold(0, usize::saturating_add) > MAX_PODS {
        return Err(ArmError::parameter("pods", format!("At most {MAX_PODS} pods can be simulated.")));
    }
    let mut planned = cluster.clone();
    for (name, wanted) in &change.pools {
        let known = planned.pools.iter_mut().find(|record| record.pool.name == *name && !record.deleting);
        let record = known.ok_or_else(|| ArmError::parameter("pools", format!("There is no pool {name}.")))?;
        record.pool.count = wanted.count.unwrap_or(record.pool.count);
        if record.pool.count > MAX_NODES {
            return Err(ArmError::parameter("count", format!("At most {MAX_NODES} nodes of a pool can be simulated.")));
        }
        if let Some(size) = &wanted.vm_size {
            let found = region.catalogue.size(size);
            let found = found.ok_or_else(|| ArmError::parameter("vmSize", format!("There is no VM size {size}.")))?;
            record.pool.vm_size.clone_from(&found.name);
        }
    }
    let mut new_pods = Vec::new();
    for Planned { count, template } in change.pods {
        new_pods.extend(std::iter::repeat_n(Arc::new(planned_pod(template)?), count));
    }

    let kubernetes = region.kubernetes(cluster)?;
    let kubernetes =
        kubernetes.ok_or_else(|| ArmError::conflict("OperationNotAllowed", "The cluster does not run."))?;
    let mut observation = Observation::read(region.catalogue, cluster, region.vms(cluster), &kubernetes.client).await?;
    observation.shift(kubernetes.offset);
    observation.read_workloads(&kubernetes.client).await?;

    let region = region.clone();
    let predicted = tokio::task::spawn_blocking(move || {
        let (added, left) = predict(&mut observation, planned.clone(), new_pods);
        report(&region, &observation.cluster, &planned, &added, left)
    });
    predicted.await.map_err(|error| ArmError::internal(error.to_string()))
}

fn unreadable(error: serde_json::Error) -> ArmError {
    ArmError::bad("InvalidRequestContent", format!("The change cannot be read: {error}"))
}

/// A pod of a template, in the namespace `default` unless it names one.
fn planned_pod(mut template: Map<String, Value>) -> ArmResult<Pod> {
    if let Some(metadata) = template.entry("metadata").or_insert_with(|| json!({})).as_object_mut() {
        metadata.entry("namespace").or_insert("default".into());
    }
    Pod::decode(&Value::Object(template).to_string()).map_err(unreadable)
}

/// Returns the nodes that the autoscaler adds to each pool of the planned cluster, and the number of pods without one.
fn predict(observation: &mut Observation, mut planned: Cluster, new_pods: Vec<Arc<Pod>>) -> (AddedNodes, usize) {
    let simulation = std::mem::take(&mut observation.simulation);
    // A deallocated VM that starts costs as much as a new one.
    observation.deallocated.clear();
    let mut snapshot = Snapshot::new(simulation, observation, observation.pods.iter().cloned());

    // Pods without a place: those that wait already, the new ones, and those of nodes that go.
    let mut pending = snapshot.unplaced(Pod::is_unschedulable);
    pending.extend(new_pods.into_iter().map(|pod| snapshot.add_pod(pod)));
    for record in planned.pools.clone().iter().filter(|record| !record.deleting) {
        let added = resize(&mut snapshot, observation, &planned, record, &mut pending);
        planned.pool_mut(&record.pool.name).into_iter().for_each(|record| record.next_node += added);
    }

    let mut left = snapshot.schedule_all(&pending);
    let mut added = AddedNodes::new();
    loop {
        let scaled = planned.live_pools().filter(|record| record.pool.enable_auto_scaling);
        let growths: Vec<Growth<'_>> =
            scaled.filter_map(|record| Growth::of(observation, &planned, record, &|_| true)).collect();
        let helped: Vec<PodId> =
            left.iter().copied().filter(|id| snapshot.pod(*id).is_some_and(|pod| pod.can_trigger_scale_up())).collect();
        let Some(estimate) = scale_up::choose(&mut snapshot, observation, &helped, &growths, 0) else { break };

        for increase in estimate.increases {
            *added.entry(increase.pool.clone()).or_default() += increase.count();
            planned.pool_mut(&increase.pool).into_iter().for_each(|record| increase.apply(record));
            observation.vms.extend(increase.new_vms);
        }
        left.retain(|id| snapshot.simulation.node_of(*id).is_none());
        left = snapshot.schedule_all(&left);
    }
    (added, left.len())
}

/// Gives a pool its planned nodes. The pods of nodes that go become pending. Returns the number of new nodes.
fn resize(
    snapshot: &mut Snapshot,
    observation: &Observation,
    planned: &Cluster,
    record: &PoolRecord,
    pending: &mut Vec<PodId>,
) -> u32 {
    let pool = &record.pool;
    let keeps_size = observation.cluster.pool(&pool.name).is_some_and(|before| before.pool.vm_size == pool.vm_size);
    let vms = observation.vms.iter().filter(|vm| vm.pool == pool.name);
    let present = vms.filter_map(|vm| observation.nodes.get(vm.name.as_str()));
    let mut kept = 0;
    for node in present {
        if keeps_size && kept < pool.wanted_nodes() {
            kept += 1;
            continue;
        }
        let pods = snapshot.pods_on(&node.metadata.name);
        pending.extend(pods.into_iter().filter(|(_, pod)| !pod.goes_with_node()).map(|(id, _)| id));
        snapshot.simulation.remove_node(&node.metadata.name);
    }

    let Some(template) = NodeTemplate::of(observation, planned, record) else { return 0 };
    let zones = template.zones(observation.vms.iter());
    let missing = pool.wanted_nodes() - kept;
    for (earlier, zone) in (0..missing).zip(zones.iter().cycle()) {
        snapshot.add_node(template.node_of(&template.new_vm(earlier, zone)));
    }
    u32::try_from(missing).unwrap_or(MAX_NODES)
}

fn report(region: &Region, cluster: &Cluster, planned: &Cluster, added: &AddedNodes, left: usize) -> Value {
    let mut pools = Vec::new();
    let mut totals = [Amount::default(); 2];
    for record in planned.live_pools() {
        let Some(before) = cluster.pool(&record.pool.name) else { continue };
        let count = record.pool.count as usize + added.get(&record.pool.name).copied().unwrap_or_default();
        let costs =
            [monthly(region, cluster, before, before.pool.count as usize), monthly(region, cluster, record, count)];
        totals = [totals[0] + costs[0], totals[1] + costs[1]];
        pools.push(json!({
            "name": record.pool.name, "vmSize": record.pool.vm_size,
            "nodes": {"now": before.pool.count, "then": count},
            "monthlyCost": {"now": costs[0].to_string(), "then": costs[1].to_string()},
        }));
    }
    json!({
        "currency": "USD", "pools": pools, "podsWithoutNode": left,
        "monthlyCost": {"now": totals[0].to_string(), "then": totals[1].to_string()},
    })
}

/// What the VMs and disks of a pool cost in a month.
fn monthly(region: &Region, cluster: &Cluster, record: &PoolRecord, count: usize) -> Amount {
    let (machine, disk) = region.billed_resources(cluster, &record.pool);
    let lifetime = |(at, resource)| Lifetime {
        id: format!("{at}"),
        region: cluster.location.clone(),
        resource,
        owner: Owner::default(),
        begin: 0,
        end: None,
    };
    let one: Vec<Lifetime> = [machine].into_iter().chain(disk).enumerate().map(lifetime).collect();
    let total = invoice(region.catalogue, &one, &[], Period { from: 0, to: MONTH }, MONTH).total();
    std::iter::repeat_n(total, count).sum()
}
