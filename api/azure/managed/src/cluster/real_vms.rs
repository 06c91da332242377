//! What differs in a cluster with real VMs: the range of their pods, and system pods that can run on them.

use std::collections::BTreeSet;

use kelson_clusters::ipv4_range::real_pod_range;
use kelson_common::cidr::{Ipv4Net, parse_ipv4};
use kelson_objects::apps::Deployment;
use kelson_objects::core::{NodeSelector, PodSpec, Toleration};
use kelson_objects::{List, Object};
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::Cluster;
use super::addons::{NAMESPACE, SystemObject, cluster_scoped, object};
use crate::error::{ArmError, ArmResult};
use crate::pool::{NODE_SUBNET, REAL_LABEL, parse_taint};

const DNS_IMAGE: &str = "registry.k8s.io/coredns/coredns:v1.14.2";
const COREFILE: &str = ".:53 {
    errors
    ready
    health {
        lameduck 5s
    }
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
    }
    forward . /etc/resolv.conf
    cache 30
    reload
    loadbalance
}
";
const RBAC: &str = "rbac.authorization.k8s.io";

impl Cluster {
    /// Whether one of its pools has real VMs, also one that is being deleted.
    pub fn has_real_vms(&self) -> bool {
        self.pools.iter().any(|record| record.is_real)
    }

    /// Range of the pods on real nodes; `None` without a real pool.
    pub(crate) fn real_pod_cidr(&self) -> Option<String> {
        let pods = super::network::range(self.pod_cidr()).filter(|_| self.has_real_vms())?;
        let pods = Ipv4Net::new(pods.0, pods.1).ok()?;
        // A network plugin of the user gives out addresses of the whole range.
        let is_whole = self.kind_profile().is_some_and(|profile| profile.pools.values().all(|pool| pool.real));
        Some(if is_whole { pods } else { real_pod_range(pods) }.to_string())
    }

    /// Refuses ranges that have addresses of real VMs, and a network that these cannot have.
    pub(crate) fn check_real_network(&self) -> ArmResult<()> {
        if !self.has_network_plugin() && self.kind_profile().is_none() {
            let message =
                "Real VMs always have the region's network plugin. Choose azure or kubenet, or simulated VMs.";
            return Err(ArmError::parameter("networkProfile.networkPlugin", message));
        }
        if self.ipv6_ranges().is_some() {
            let message = "Real VMs have only IPv4. Use simulated VMs, or a test cluster with `ipv6` in its file.";
            return Err(ArmError::parameter(super::dual_stack::FAMILIES, message));
        }
        let pods = self.real_pod_cidr().unwrap_or_default();
        for (name, range) in [("serviceCidr", self.service_cidr()), ("podCidr", pods.as_str())] {
            if parse_ipv4(range).is_some_and(|range| range.contains(&NODE_SUBNET) || NODE_SUBNET.contains(&range)) {
                let message = format!("The networkProfile.{name} overlaps with {NODE_SUBNET}, the subnet of real VMs.");
                return Err(ArmError::parameter(&format!("networkProfile.{name}"), message));
            }
        }
        Ok(())
    }
}

/// A node affinity for real nodes (`Exists`) or simulated ones (`DoesNotExist`).
fn only_on(operator: &str) -> NodeSelector {
    json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": REAL_LABEL, "operator": operator}]}]}).into()
}

/// Makes CoreDNS real, and keeps the other system pods from real nodes: these run kube-proxy outside of a pod, and the
/// API server serves their metrics.
pub(crate) fn adapt(cluster: &Cluster, mut objects: Vec<SystemObject>) -> Vec<SystemObject> {
    if !cluster.has_real_vms() {
        return objects;
    }
    let has_pool = |is_real| cluster.live_pools().any(|record| record.is_real == is_real && !record.pool.is_windows());
    let has_real = has_pool(true);
    let has_simulated = has_pool(false);
    for SystemObject { body, is_reconciled, .. } in &mut objects {
        // A DaemonSet has its template in the same place.
        let workload = Deployment::of_mut(body.json_mut());
        if !workload.spec().template().is_present() {
            continue;
        }

        *is_reconciled = true;
        if workload.metadata().name() == "metrics-server" {
            workload.spec_mut().set_replicas(if has_simulated { 2 } else { 0 });
        }

        let is_dns = workload.metadata().name() == "coredns";
        let pod = workload.spec_mut().template_mut().spec_mut();
        *pod.affinity_mut().node_affinity_mut().required_during_scheduling_ignored_during_execution_mut() =
            only_on(if is_dns && has_real { "Exists" } else { "DoesNotExist" });
        if is_dns {
            run_coredns(pod);
            *pod.tolerations_mut() = dns_tolerations(cluster);
        }
    }
    objects.extend(dns_objects(has_simulated));
    if !cluster.network_policy().is_empty() {
        objects.extend(policy_objects());
    }
    objects
}

/// Without a real system pool, CoreDNS must run on the other real pools, whatever their taints are.
fn dns_tolerations(cluster: &Cluster) -> List<Toleration> {
    let real = || cluster.live_pools().filter(|record| record.is_real).map(|record| &record.pool);
    let has_system = real().any(|pool| pool.is_system());
    let taints = real().filter(|_| !has_system).flat_map(|pool| &pool.node_taints);
    let keys = taints.filter_map(|taint| Some(parse_taint(taint).ok()?.key)).chain(["CriticalAddonsOnly".into()]);
    keys.collect::<BTreeSet<_>>().into_iter().map(|key| json!({"key": key, "operator": "Exists"})).collect()
}

fn run_coredns(pod: &mut PodSpec) {
    pod.set_service_account_name("coredns");
    // The resolvers of the VM, for names outside the cluster.
    pod.set_dns_policy("Default");
    pod.volumes_mut().push(json!({"name": "config", "configMap": {"name": "coredns"}}));

    let Some(container) = pod.containers_mut().iter_mut().next() else { return };
    container.set_image(DNS_IMAGE);
    *container.args_mut() = List::from_iter(["-conf", "/etc/coredns/Corefile"]);
    *container.readiness_probe_mut() = json!({"httpGet": {"path": "/ready", "port": 8181}, "periodSeconds": 2}).into();
    container.volume_mounts_mut().push(json!({"name": "config", "mountPath": "/etc/coredns", "readOnly": true}));
    *container.security_context_mut().json_mut() = json!({
        "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
        "capabilities": {"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]},
    });
}

/// A ClusterRole that lets a service account of `kube-system` list and watch resources, by API group, and its binding.
fn reader(name: &str, account: &str, resources: &[(&str, &[&str])]) -> [SystemObject; 2] {
    let rules = resources.iter();
    let rules =
        rules.map(|(group, names)| json!({"apiGroups": [group], "resources": names, "verbs": ["list", "watch"]}));
    let role = json!({"rules": rules.collect::<Value>()});
    let binding = json!({
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": NAMESPACE}],
    });
    [
        object(Gvr::CLUSTER_ROLES, name, false, role),
        object(cluster_scoped(RBAC, "clusterrolebindings", "ClusterRoleBinding"), name, false, binding),
    ]
}

/// Real nodes read NetworkPolicies with the account of kube-proxy.
fn policy_objects() -> [SystemObject; 2] {
    let resources: [(&str, &[&str]); 2] = [("", &["namespaces", "pods"]), ("networking.k8s.io", &["networkpolicies"])];
    reader("kelson:network-policy", "kube-proxy", &resources)
}

fn dns_objects(has_simulated: bool) -> [SystemObject; 5] {
    let resources: [(&str, &[&str]); 2] =
        [("", &["endpoints", "namespaces", "pods", "services"]), ("discovery.k8s.io", &["endpointslices"])];
    let [role, binding] = reader("system:coredns", "coredns", &resources);
    // Beside simulated pools the last real VM may go, and a budget would keep it.
    let unavailable = if has_simulated { "100%" } else { "50%" };
    let budget = json!({
        "maxUnavailable": unavailable, "unhealthyPodEvictionPolicy": "AlwaysAllow",
        "selector": {"matchLabels": {"k8s-app": "kube-dns"}},
    });
    [
        object(Gvr::SERVICE_ACCOUNTS, "coredns", false, json!({})),
        object(Gvr::CONFIG_MAPS, "coredns", false, json!({"data": {"Corefile": COREFILE}})),
        role,
        binding,
        object(Gvr::DISRUPTION_BUDGETS, "coredns-pdb", true, json!({"spec": budget})),
    ]
}
