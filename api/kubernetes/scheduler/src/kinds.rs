//! Custom resources that the scheduler watches.

use kelson_wire::kube::Gvr;

pub const fn namespaced(group: &'static str, version: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version, resource, kind, namespaced: true }
}

const fn cluster_wide(group: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version: "v1", resource, kind, namespaced: false }
}

pub const TOPOLOGIES: Gvr = Gvr { version: "v1alpha1", ..cluster_wide("kai.scheduler", "topologies", "Topology") };
pub const POD_GROUPS: Gvr = namespaced("scheduling.x-k8s.io", "v1alpha1", "podgroups", "PodGroup");
pub const QUEUES: Gvr = Gvr { version: "v2", ..cluster_wide("scheduling.run.ai", "queues", "Queue") };
pub const QUEUED_GROUPS: Gvr = namespaced("scheduling.run.ai", "v2alpha2", "podgroups", "PodGroup");
