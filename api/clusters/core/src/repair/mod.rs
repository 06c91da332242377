//! Automatic repair of nodes, as AKS documents it: a node that stays unready is rebooted, reimaged and redeployed.
//!
//! A repair is no operation, so it keeps no request of a user waiting. It leaves the pools of operations alone.

pub(crate) mod schedule;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::core::{Node, NodeCondition};
use kelson_wire::kube::{Gvr, ListParams, timestamp};
use serde_json::json;

use crate::cluster::events::Event;
use crate::cluster::kubernetes::{Kubernetes, failed};
use crate::cluster::power::SHUTDOWN_TAINT;
use crate::error::ClusterResult;
use crate::health::Task;
use crate::pool::{NodePhase, NodeVm};
use crate::profile::Stored;
use crate::region::clock::milliseconds;
use crate::region::{Fleet, now};
use schedule::Action;

/// Time between two checks of the nodes of a cluster.
const INTERVAL: Duration = Duration::from_secs(30);
/// Nodes with one of these taints are meant to be down.
const EXEMPT_TAINTS: [&str; 2] = [SHUTDOWN_TAINT, "ToBeDeletedByClusterAutoscaler"];
/// The annotation that makes a simulated node fail or reboot.
const CHAOS: &str = "sim.kelson.dev/chaos";

/// The next action for one VM.
pub(crate) struct Repair {
    vm: NodeVm,
    action: Action,
    /// By the cluster's clock, in milliseconds since 1970.
    pub due: u64,
}

/// Repairs the nodes of all clusters for as long as the region runs.
pub(crate) async fn run<C: Stored>(fleet: Arc<Fleet<C>>) {
    fleet.serve_clusters(INTERVAL, C::repairs_nodes, |key| serve(fleet.clone(), key)).await;
}

/// Serves one cluster while it runs. Returns its key.
async fn serve<C: Stored>(fleet: Arc<Fleet<C>>, key: String) -> String {
    loop {
        // The kubelets of a cluster that has just started report first.
        tokio::time::sleep(INTERVAL).await;
        let Some(cluster) = fleet.clusters.get(&key).filter(|cluster| cluster.repairs_nodes()) else { return key };
        // An advance chooses the times of repairs.
        if fleet.advances.is_in_progress(cluster.uid()) {
            continue;
        }
        match fleet.planned_repairs(&cluster).await {
            Ok(planned) => fleet.repair(&cluster, planned, fleet.cluster_time(cluster.uid())).await,
            Err(error) => tracing::debug!(%error, "the nodes of {key} are checked again"),
        }
    }
}

fn readiness(node: &Node) -> Option<&NodeCondition> {
    node.status().conditions().iter().find(|condition| condition.r#type() == "Ready")
}

/// Since when a node needs a repair. Without a network plugin, a kubelet is right to report `False`.
fn unhealthy_since(node: &Node, has_network_plugin: bool) -> Option<u64> {
    let ready = readiness(node)?;
    let is_unhealthy = ready.status() == "Unknown" || (ready.status() == "False" && has_network_plugin);
    let is_exempt = node.spec().taints().iter().any(|taint| EXEMPT_TAINTS.contains(&taint.key()));
    timestamp::parse(ready.last_transition_time()?).map(milliseconds).filter(|_| is_unhealthy && !is_exempt)
}

impl<C: Stored> Fleet<C> {
    /// Whether the cluster runs, and no operation works on this pool.
    fn is_repairable(&self, key: &str, pool: &str) -> bool {
        let cluster = self.clusters.get(key).filter(|cluster| cluster.repairs_nodes() && cluster.operation().is_none());
        cluster.is_some_and(|cluster| cluster.pool(pool).is_some_and(|record| record.operation.is_none()))
    }

    pub(crate) async fn planned_repairs(&self, cluster: &C) -> ClusterResult<Vec<Repair>> {
        if !cluster.repairs_nodes() {
            return Ok(Vec::new());
        }
        let Some(kubernetes) = self.kubernetes(cluster)? else { return Ok(Vec::new()) };
        let list = kubernetes.client.list::<Node>(&Gvr::NODES, "", &ListParams::default()).await.map_err(failed)?;
        let nodes: HashMap<&str, &Node> = list.items.iter().map(|node| (node.metadata().name(), node)).collect();
        let is_ready =
            |name: &str| nodes.get(name).and_then(|node| readiness(node)).is_some_and(|one| one.status() == "True");
        self.repairs.retain(cluster.uid(), |name| !is_ready(name) && self.vm(cluster, name).is_some());

        let plan = |vm: NodeVm| {
            let since = match vm.phase {
                NodePhase::Running => unhealthy_since(nodes.get(vm.name.as_str())?, cluster.has_network_plugin())?,
                // A crash or an error has interrupted its replacement.
                NodePhase::Replacing => 0,
                NodePhase::Removing => return None,
            };
            let is_windows = cluster.pool(&vm.pool)?.pool.is_windows();
            let (action, due) = self.repairs.next(cluster.uid(), &vm.name, since, is_windows)?;
            let action = if vm.phase == NodePhase::Replacing { Action::Reimage } else { action };
            self.is_repairable(&cluster.key(), &vm.pool).then_some(Repair { vm, action, due })
        };
        Ok(self.vms(cluster).into_iter().filter_map(plan).collect())
    }

    /// Takes the actions that are due at `time`. A failure shows in an Event and in the health of the cluster.
    pub(crate) async fn repair(&self, cluster: &C, planned: Vec<Repair>, time: u64) {
        let Ok(Some(kubernetes)) = self.kubernetes(cluster) else { return };
        if planned.is_empty() {
            self.failures.record(cluster.uid(), Task::NodeRepair, &Ok(()));
        }
        for Repair { vm, action, due } in planned {
            let is_unchanged = self.vm(cluster, &vm.name).as_ref() == Some(&vm);
            if due > time || !is_unchanged || !self.is_repairable(&cluster.key(), &vm.pool) {
                continue;
            }
            self.repairs.record(cluster.uid(), &vm.name, time);
            report(&kubernetes, &vm, action, "Start", "begins, because it has not been ready for five minutes").await;

            let result = self.take_action(cluster, &kubernetes, &vm, action).await;
            self.failures.record(cluster.uid(), Task::NodeRepair, &result);
            match result {
                Ok(()) => report(&kubernetes, &vm, action, "End", "is done").await,
                Err(error) => report(&kubernetes, &vm, action, "Error", &format!("has failed: {error}")).await,
            }
        }
    }

    async fn take_action(
        &self,
        cluster: &C,
        kubernetes: &Kubernetes,
        vm: &NodeVm,
        action: Action,
    ) -> ClusterResult<()> {
        let is_real = cluster.pool(&vm.pool).is_some_and(|record| record.is_real);
        if action == Action::Reboot && !is_real {
            for chaos in [Some("reboot=repair"), None] {
                kubernetes.patch(&vm.name, &json!({"metadata": {"annotations": {CHAOS: chaos}}})).await?;
            }
            return Ok(());
        }

        // The host starts a VM with another time of creation anew. An operation may have begun to remove it.
        let phase = if action == Action::Reboot { NodePhase::Running } else { NodePhase::Replacing };
        let renewed = NodeVm { created: now(), phase, ..vm.clone() };
        self.swap_vm(cluster, vm, renewed.clone()).await?;
        if phase == NodePhase::Replacing && self.vm(cluster, &vm.name).as_ref() == Some(&renewed) {
            kubernetes.delete_nodes(std::slice::from_ref(&vm.name)).await?;
            self.swap_vm(cluster, &renewed, NodeVm { phase: NodePhase::Running, ..renewed.clone() }).await?;
        }
        Ok(())
    }

    /// Replaces a VM whose record is still `expected`.
    async fn swap_vm(&self, cluster: &C, expected: &NodeVm, new: NodeVm) -> ClusterResult<()> {
        let swapped = self.change_vm(cluster, &expected.name, |stored| {
            if stored == expected {
                *stored = new;
            }
        });
        swapped.await?;
        self.send_vms(&cluster.key()).await
    }
}

async fn report(kubernetes: &Kubernetes, vm: &NodeVm, action: Action, stage: &str, text: &str) {
    let reason = format!("Node{action:?}{stage}");
    let event =
        Event { source: "aks-auto-repair", reason: &reason, message: format!("{action:?} of the node {text}.") };
    event.of_node(kubernetes, &vm.name).await;
}
