//! The cluster autoscaler: pools grow when the scheduler finds no node for pods, and shrink when nodes are hardly used.
//!
//! Behaviour and settings: the Kubernetes project's cluster autoscaler, as AKS configures it.

mod plan;
mod pod;
mod profile;
mod provision;
mod simulate;
mod status;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kelson_wire::kube::{Gvr, ListParams};
use tokio::task::JoinSet;

use crate::catalogue::VmSize;
use crate::cluster::Cluster;
use crate::cluster::addons::KUBE_PROXY_MILLICORES;
use crate::cluster::kubernetes::{Kubernetes, Node, Refused, Taint};
use crate::error::{ArmError, ArmResult};
use crate::pool::{self, NodePhase, NodeVm, PoolOwner, PoolRecord};
use crate::region::{OperationKind, Region, now};
use plan::{Candidate, Growth};
use pod::{Pod, ResourceAmounts};
use profile::AutoscalerProfile;
use status::{COMPONENT, Reporter};

pub use simulate::simulate;

/// Time between two checks for new clusters.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two rounds of evictions.
const EVICTION_INTERVAL: Duration = Duration::from_millis(250);

/// What is remembered of a cluster between two scans.
#[derive(Default)]
struct ScanHistory {
    /// Since when each node has not been needed.
    unneeded: HashMap<String, Instant>,
    added: Option<Instant>,
    deleted: Option<Instant>,
    failed: Option<Instant>,
    reporter: Reporter,
}

/// Scales the pools of all clusters for as long as the region runs.
pub async fn run(region: Arc<Region>) {
    // The scalers end with this set.
    let mut scalers = JoinSet::new();
    let mut scaled = HashSet::new();
    loop {
        for (key, cluster) in region.clusters.list("") {
            if is_scaled(&cluster) && scaled.insert(key.clone()) {
                scalers.spawn(scale(region.clone(), key));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        while let Some(Ok(ended)) = scalers.try_join_next() {
            scaled.remove(&ended);
        }
    }
}

fn is_scaled(cluster: &Cluster) -> bool {
    let has_scaled_pool = cluster.live_pools().any(|record| record.pool.enable_auto_scaling);
    !cluster.stopped && !cluster.deleting && (has_scaled_pool || cluster.is_autoprovisioned())
}

/// Scales one cluster until none of its pools asks for it. Returns its key.
async fn scale(region: Arc<Region>, key: String) -> String {
    let mut history = ScanHistory::default();
    while let Some(cluster) = region.clusters.get(&key).filter(|cluster| is_scaled(cluster)) {
        let settings = cluster.properties.get("autoScalerProfile").cloned().unwrap_or_default();
        let profile = AutoscalerProfile::of(&settings);
        // Another operation has the cluster: it may add nodes itself.
        if !cluster.is_busy()
            && let Err(error) = scan(&region, &key, &cluster, &profile, &mut history).await
        {
            tracing::debug!(%error, "the autoscaler tries again");
        }
        tokio::time::sleep(profile.scan_interval).await;
    }
    if let Ok(Some(kubernetes)) = region.cluster(&key).and_then(|cluster| region.kubernetes(&cluster)) {
        status::remove(&kubernetes).await;
    }
    key
}

async fn scan(
    region: &Arc<Region>,
    key: &str,
    cluster: &Cluster,
    profile: &AutoscalerProfile,
    history: &mut ScanHistory,
) -> ArmResult<()> {
    let Some(kubernetes) = region.kubernetes(cluster)? else { return Ok(()) };
    let nodes = kubernetes.nodes().await?;
    history.reporter.write_status(&kubernetes, cluster, &nodes).await;
    let pods = kubernetes.client.list::<Pod>(&Gvr::PODS, "", &ListParams::default()).await;
    let pods = pods.map_err(|error| ArmError::internal(error.to_string()))?.items;
    let mut by_node: HashMap<&str, Vec<&Pod>> = HashMap::new();
    for pod in pods.iter().filter(|pod| !pod.is_over()) {
        by_node.entry(&pod.spec.node_name).or_default().push(pod);
    }
    let existing: Vec<Candidate<'_>> = nodes
        .values()
        .map(|node| candidate(node, by_node.get(&*node.metadata.name).cloned().unwrap_or_default()))
        .collect();
    let pending: Vec<&Pod> =
        pods.iter().filter(|pod| pod.is_unschedulable() && age(pod) >= profile.new_pod_delay).collect();
    if !pending.is_empty() {
        let random = usize::try_from(now()).unwrap_or_default();
        let pools = growths(region, cluster);
        // Pods that fit on the existing nodes are on their way already.
        let waiting = plan::place(&pending, &mut existing.clone());
        let candidates = pools.clone();
        let log = |text: String| region.host.log(&cluster.uid, COMPONENT, &text);
        if let Some((pool, count)) = plan::scale_up(&pending, existing, pools, profile.expander, random) {
            log(format!("ScaleUp: {} pending pods, agent pool {pool} grows by {count} nodes", pending.len()));
            resize(region, key, &pool, |current, _, max| (current + count).min(max)).await?;
            history.added = Some(Instant::now());
            let grown = candidates.iter().find(|growth| growth.pool == pool);
            let fitting: Vec<&Pod> =
                waiting.into_iter().filter(|pod| grown.is_some_and(|growth| growth.template.takes(pod))).collect();
            status::scaled_up(&kubernetes, &fitting, &pool, count).await;
        } else if let Some(purchase) = purchase(region, cluster, &waiting) {
            let (pool, count) = (provision::pool_name(purchase.size), purchase.count);
            log(format!("ScaleUp: {count} nodes of the size {} are provisioned", purchase.size.name));
            let begun = region.begin_on_pool(key, &pool, OperationKind::Autoscale, |cluster| {
                if cluster.stopped || !cluster.is_autoprovisioned() {
                    return Err(ArmError::conflict("OperationNotAllowed", "Node autoprovisioning has ended."));
                }
                provision::add_nodes(cluster, purchase.size, count, region.catalogue, now())?;
                region.check_quota(key, cluster)
            });
            begun.await?;
            history.added = Some(Instant::now());
            status::scaled_up(&kubernetes, &purchase.pods, &pool, count).await;
        } else {
            log(format!("NotTriggerScaleUp: no agent pool can grow for {} pending pods", pending.len()));
            history.reporter.no_scale_up(&kubernetes, &waiting).await;
        }
        history.unneeded.clear();
        return Ok(());
    }
    scale_down(region, key, cluster, &existing, &kubernetes, profile, history).await
}

/// The nodes that autoprovisioning adds for pods that no pool of the user takes.
fn purchase<'a>(region: &Region, cluster: &Cluster, waiting: &[&'a Pod]) -> Option<provision::Purchase<'a>> {
    let node = |size: &VmSize, count: usize| {
        let mut grown = cluster.clone();
        provision::add_nodes(&mut grown, size, count, region.catalogue, now()).ok()?;
        region.check_quota(&cluster.key(), &grown).ok()?;
        added_node(region, &grown, grown.pool(&provision::pool_name(size))?)
    };
    cluster.is_autoprovisioned().then(|| provision::choose(region.catalogue, &cluster.location, waiting, node))?
}

fn age(pod: &Pod) -> Duration {
    let created = pod.metadata.creation_timestamp.as_deref().and_then(kelson_wire::kube::timestamp::parse);
    created.and_then(|created| created.elapsed().ok()).unwrap_or_default()
}

fn candidate<'a>(node: &Node, pods: Vec<&'a Pod>) -> Candidate<'a> {
    Candidate {
        name: node.metadata.name.to_string(),
        labels: node.metadata.labels.clone(),
        taints: node.spec.taints.clone(),
        allocatable: ResourceAmounts::of(&node.status.allocatable),
        pods,
        schedulable: node.is_ready() && !node.spec.unschedulable,
    }
}

/// Pools that may grow, each with a node as it would be.
fn growths<'a>(region: &Region, cluster: &Cluster) -> Vec<Growth<'a>> {
    let scaled = cluster.live_pools().filter(|record| record.pool.enable_auto_scaling && !record.pool.is_stopped());
    let growths = scaled.filter(|record| record.owner == PoolOwner::User).filter_map(|record| {
        let room = record.pool.max_count.unwrap_or(0).saturating_sub(record.pool.count) as usize;
        Some(Growth { pool: record.pool.name.clone(), template: added_node(region, cluster, record)?, room })
    });
    growths.filter(|growth| growth.room > 0).collect()
}

/// A node that a pool would get, less the room of its system pod.
fn added_node<'a>(region: &Region, cluster: &Cluster, record: &PoolRecord) -> Option<Candidate<'a>> {
    let mut node = template(region, cluster, record)?;
    if !record.pool.is_windows() {
        node.allocatable.cpu -= KUBE_PROXY_MILLICORES;
        // The Key Vault add-on has two more pods on each node.
        node.allocatable.pods -= if cluster.secrets_store().is_some() { 3 } else { 1 };
    }
    Some(node)
}

fn template<'a>(region: &Region, cluster: &Cluster, record: &PoolRecord) -> Option<Candidate<'a>> {
    let size = region.catalogue.size(&record.pool.vm_size)?;
    let vm = NodeVm {
        name: String::new(),
        pool: record.pool.name.clone(),
        zone: String::new(),
        version: record.target_version.clone(),
        image: record.target_image.clone(),
        surge: false,
        unneeded: false,
        phase: NodePhase::Running,
        created: 0,
        network_policy: cluster.network_policy().into(),
    };
    let spec = pool::node_spec(&vm, record, size, cluster);
    let mut labels = spec.labels;
    for (key, value) in [
        ("kubernetes.io/os", spec.os.as_str()),
        ("kubernetes.io/arch", &size.arch),
        ("node.kubernetes.io/instance-type", &size.name),
        ("topology.kubernetes.io/region", &cluster.location),
        ("kubernetes.azure.com/agentpool", &record.pool.name),
        ("agentpool", &record.pool.name),
    ] {
        labels.insert(key.into(), value.into());
    }
    let allocatable = size.allocatable(&pool::node_options(record));
    Some(Candidate {
        name: String::new(),
        labels,
        taints: spec.taints.into_iter().map(|t| Taint { key: t.key, value: t.value, effect: t.effect }).collect(),
        allocatable: ResourceAmounts {
            cpu: i64::try_from(allocatable.cpu_millis).unwrap_or(i64::MAX),
            memory: i64::try_from(allocatable.memory_mib << 20).unwrap_or(i64::MAX),
            gpus: i64::from(allocatable.gpus),
            pods: i64::from(allocatable.pods),
        },
        pods: Vec::new(),
        schedulable: true,
    })
}

/// Changes the size of a pool within its bounds: `change` gets the present size and both bounds.
async fn resize(
    region: &Arc<Region>,
    key: &str,
    pool: &str,
    change: impl FnOnce(usize, usize, usize) -> usize,
) -> ArmResult<()> {
    let begun = region.begin_on_pool(key, pool, OperationKind::Autoscale, |cluster| {
        let is_running = !cluster.stopped;
        let Some(record) = cluster.pool_mut(pool).filter(|record| is_running && !record.deleting) else {
            return Err(ArmError::conflict("OperationNotAllowed", "The agent pool is gone."));
        };
        let (min, max) = (record.pool.min_count.unwrap_or(0) as usize, record.pool.max_count.unwrap_or(0) as usize);
        let count = change(record.pool.count as usize, min, max);
        record.pool.count = u32::try_from(count).unwrap_or(u32::MAX);
        Ok(())
    });
    begun.await.map(drop)
}

/// Removes nodes that were not needed for long enough: several empty ones at once, or one with pods after those have
/// moved.
async fn scale_down(
    region: &Arc<Region>,
    key: &str,
    cluster: &Cluster,
    existing: &[Candidate<'_>],
    kubernetes: &Kubernetes,
    profile: &AutoscalerProfile,
    history: &mut ScanHistory,
) -> ArmResult<()> {
    let vms = region.vms(cluster);
    let scaled = |name: &str| {
        let vm = vms.iter().find(|vm| vm.name == name && !vm.surge)?;
        cluster.pool(&vm.pool).filter(|record| record.pool.enable_auto_scaling)
    };
    let unneeded = plan::unneeded(existing, |name| scaled(name).is_some(), profile);
    history.unneeded.retain(|name, _| unneeded.contains(name));
    for name in &unneeded {
        history.unneeded.entry(name.clone()).or_insert_with(Instant::now);
    }
    let within = |at: Option<Instant>, delay: Duration| at.is_some_and(|at| at.elapsed() < delay);
    if within(history.added, profile.delay_after_add)
        || within(history.deleted, profile.delay_after_delete)
        || within(history.failed, profile.delay_after_failure)
    {
        return Ok(());
    }
    let due = unneeded.iter().filter(|name| history.unneeded[*name].elapsed() >= profile.unneeded_time);
    // One pool at a time; its lower bound holds.
    let mut due = due
        .filter_map(|name| Some((name, scaled(name)?)))
        .filter(|(_, record)| record.pool.count > record.pool.min_count.unwrap_or(0));
    let Some((first, record)) = due.next() else { return Ok(()) };
    let is_empty =
        |name: &str| existing.iter().any(|node| node.name == name && node.pods.iter().all(|pod| pod.is_daemon()));
    let mut going = vec![first.clone()];
    if is_empty(first) {
        let room = (record.pool.count - record.pool.min_count.unwrap_or(0)) as usize;
        let others = due.filter(|(name, other)| other.pool.name == record.pool.name && is_empty(name));
        going.extend(
            others.map(|(name, _)| name.clone()).take(room.min(profile.max_empty_bulk_delete).saturating_sub(1)),
        );
    } else if !drain(kubernetes, first, profile.max_graceful_termination).await? {
        kubernetes.cordon(first, false).await?;
        region.host.log(&cluster.uid, COMPONENT, &format!("ScaleDownFailed: pods do not leave node {first}"));
        history.failed = Some(Instant::now());
        return Ok(());
    }
    let text = format!("ScaleDown: removing nodes {} of agent pool {}", going.join(", "), record.pool.name);
    region.host.log(&cluster.uid, COMPONENT, &text);
    for vm in vms.iter().filter(|vm| going.contains(&vm.name)) {
        region.put_vm(cluster, NodeVm { unneeded: true, ..vm.clone() }).await?;
    }
    resize(region, key, &record.pool.name, |current, min, _| current.saturating_sub(going.len()).max(min)).await?;
    history.deleted = Some(Instant::now());
    Ok(())
}

/// Cordons a node and moves its pods. False if a disruption budget keeps one.
async fn drain(kubernetes: &Kubernetes, node: &str, timeout: Duration) -> ArmResult<bool> {
    kubernetes.cordon(node, true).await?;
    let deadline = Instant::now() + timeout;
    let mut round = 0;
    loop {
        let remaining = kubernetes.evict_all(node, round, &Refused::default()).await?;
        round += 1;
        if remaining.leaving == 0 && remaining.blocked.is_empty() {
            return Ok(true);
        }
        if Instant::now() > deadline {
            return Ok(remaining.blocked.is_empty());
        }
        tokio::time::sleep(EVICTION_INTERVAL).await;
    }
}
