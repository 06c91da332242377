//! Node pool upgrades: extra nodes first, then batch by batch cordon, drain, soak and reimage; last the extra nodes go.
//!
//! Which nodes are still to be done follows from the records of the VMs, so that an upgrade goes on after a crash.

mod drain;

use std::collections::BTreeSet;
use std::time::Duration;

use kelson_common::failpoint;

use crate::cluster::events::Event;
use crate::error::{ClusterError, ClusterResult};
use crate::pool::{self, NodePhase, NodeVm, PoolRecord};
use crate::profile::Stored;
use crate::region::{Fleet, Work, now, step_failed};
use drain::Drained;

/// Nodes that an upgrade works on at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batch {
    /// Extra nodes.
    surge: usize,
    /// Nodes that are replaced together.
    size: usize,
}

/// The batch that a pool's settings give: at least one node at a time. `maxUnavailable` counts only without a
/// `maxSurge`. Spot pools get no extra nodes.
fn batch_of(record: &PoolRecord) -> Batch {
    let count = record.pool.count as usize;
    let share = |text: &str| pool::share_of(text, count).unwrap_or(0);
    let settings = &record.pool.upgrade_settings;
    let surge = share(&settings.max_surge);
    let unavailable = share(&settings.max_unavailable);

    let asks_for_surge = surge > 0 && !record.unset_settings.iter().any(|name| name == "maxSurge");
    if unavailable > 0 && !asks_for_surge {
        return Batch { surge: 0, size: unavailable };
    }
    let size = surge.max(1);
    Batch { surge: if record.pool.is_spot() { 0 } else { size }, size }
}

fn is_outdated(vm: &NodeVm, record: &PoolRecord, policy: &str) -> bool {
    vm.version != record.target_version || vm.image != record.target_image || vm.network_policy != policy
}

/// Records a step of an upgrade for each of these nodes.
async fn report(work: Work<'_>, vms: &[NodeVm], reason: &str, step: &str) {
    for vm in vms {
        let event = Event { source: "upgrader", reason, message: format!("{step}: {}", vm.name) };
        event.of_node(work.kubernetes, &vm.name).await;
    }
}

impl<C: Stored> Fleet<C> {
    /// Brings all nodes of a pool to its target version and image, and to the cluster's network policy.
    pub(crate) async fn upgrade_pool(&self, work: Work<'_>, name: &str) -> ClusterResult<()> {
        let Work { key, kubernetes, .. } = work;
        let cluster = self.cluster(key)?;
        let policy = cluster.network_policy();
        if self.vms_of(&cluster, name).iter().any(|vm| vm.network_policy != policy) {
            // A paused upgrade must not keep nodes that filter no traffic.
            self.change_pool(key, name, |record| record.paused = false).await?;
        }
        let mut undrainable = BTreeSet::new();
        loop {
            let cluster = self.cluster(key)?;
            let Some(record) = cluster.pool(name).filter(|record| !record.deleting && !record.paused) else {
                return Ok(());
            };
            let vms: Vec<NodeVm> = self.vms_of(&cluster, name);
            let (extra, own): (Vec<NodeVm>, Vec<NodeVm>) = vms.into_iter().partition(|vm| vm.surge);
            let is_due =
                |vm: &NodeVm| is_outdated(vm, record, policy) || cluster.has_earlier_pod_range(vm.created, now());
            let outdated = own.into_iter().filter(|vm| is_due(vm) && !undrainable.contains(&vm.name));
            let batch = batch_of(record);
            let next: Vec<NodeVm> = outdated.take(batch.size).collect();
            if next.is_empty() {
                self.remove_extra(work, record, extra).await?;
                break;
            }
            self.change_pool(key, name, |record| record.pool.provisioning_state = "Upgrading".into()).await?;
            self.add_vms(key, name, batch.surge.min(next.len()).saturating_sub(extra.len()), true).await?;
            self.send_vms(key).await?;
            self.wait_ready(work).await?;
            failpoint::check("pool-upgrade/drain").map_err(step_failed)?;
            report(work, &next, "Drain", "Draining node").await;
            let drained = match self.empty_batch(work, record, &next).await {
                Ok(drained) => drained,
                Err(error) => {
                    // The nodes go on as they were.
                    for vm in &next {
                        kubernetes.cordon(&vm.name, false).await?;
                    }
                    return Err(error);
                }
            };
            let (kept, done): (Vec<NodeVm>, Vec<NodeVm>) = next.into_iter().partition(|vm| drained.keeps(&vm.name));
            self.quarantine(work, name, &kept).await?;
            undrainable.extend(kept.into_iter().map(|vm| vm.name));
            for vm in &done {
                let new = NodeVm::new(vm.name.clone(), record, vm.zone.clone(), now());
                let new = NodeVm { network_policy: policy.into(), phase: NodePhase::Replacing, ..new };
                self.put_vm(&cluster, new).await?;
            }
            failpoint::check("pool-upgrade/reimage").map_err(step_failed)?;
            self.finish_vm_removals(work).await?;
            self.wait_ready(work).await?;
            report(work, &done, "Upgrade", "Successfully upgraded node").await;
        }
        if undrainable.is_empty() {
            return Ok(());
        }
        let names: Vec<String> = undrainable.into_iter().collect();
        let message = format!("Undrainable nodes are cordoned and keep their version: {}.", names.join(", "));
        Err(ClusterError::conflict("UpgradeFailed", message))
    }

    /// Drains nodes and gives the workloads their time. Nodes may stay because pods do not leave them.
    async fn empty_batch(&self, work: Work<'_>, record: &PoolRecord, vms: &[NodeVm]) -> ClusterResult<Drained> {
        if record.pool.is_spot() {
            // Spot nodes are evicted without a drain.
            work.kubernetes.cordon_all(&NodeVm::names(vms)).await?;
            return self.soak(record, work.operation).await.map(|()| Drained::default());
        }
        let drained = self.drain(work, record, vms, &C::is_upgrade_forced).await?;
        if record.pool.upgrade_settings.undrainable_node_behavior != "Cordon" {
            drained.complete("UpgradeFailed")?;
        }
        self.soak(record, work.operation).await?;
        Ok(drained)
    }

    /// Labels nodes that could not be drained. An extra node takes the place of each, and the pool's next operation
    /// removes them first.
    async fn quarantine(&self, work: Work<'_>, pool: &str, vms: &[NodeVm]) -> ClusterResult<()> {
        let cluster = self.cluster(work.key)?;
        let mut extra = self.vms_of(&cluster, pool).into_iter().filter(|vm| vm.surge);
        for vm in vms {
            work.kubernetes.quarantine(&vm.name).await?;
            self.put_vm(&cluster, NodeVm { unneeded: true, ..vm.clone() }).await?;
            if let Some(replacement) = extra.next() {
                self.put_vm(&cluster, NodeVm { surge: false, ..replacement }).await?;
            }
        }
        Ok(())
    }

    async fn remove_extra(&self, work: Work<'_>, record: &PoolRecord, extra: Vec<NodeVm>) -> ClusterResult<()> {
        if extra.is_empty() {
            return Ok(());
        }
        self.drain(work, record, &extra, &C::is_upgrade_forced).await?.complete("UpgradeFailed")?;
        failpoint::check("pool-upgrade/remove-surge").map_err(step_failed)?;
        self.remove_vms(work, extra).await
    }

    /// The time that a pool gives its workloads between two batches.
    async fn soak(&self, record: &PoolRecord, operation: &str) -> ClusterResult<()> {
        for _ in 0..u64::from(record.pool.upgrade_settings.node_soak_duration_in_minutes) * 60 {
            self.check_canceled(operation)?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::{Pool, UpgradeSettings};

    #[test]
    fn a_batch_has_at_least_one_node() {
        let batch = |count, surge: &str, unavailable: &str| {
            let settings = UpgradeSettings {
                max_surge: surge.into(),
                max_unavailable: unavailable.into(),
                ..UpgradeSettings::default()
            };
            let pool = Pool { count, upgrade_settings: settings, ..Pool::default() };
            let batch = batch_of(&PoolRecord::new(pool, String::new(), String::new()));
            (batch.surge, batch.size)
        };
        assert_eq!(batch(3, "10%", "0"), (1, 1));
        assert_eq!(batch(300, "33%", "0"), (99, 99));
        assert_eq!(batch(10, "0", "2"), (0, 2));
        assert_eq!(batch(10, "0", "0"), (1, 1));
        assert_eq!(batch(10, "1", "30%"), (1, 1), "maxUnavailable is only the fallback for a surge");
    }
}
