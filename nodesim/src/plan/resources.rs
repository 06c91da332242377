//! Resource requests of pods and capacities of nodes.

use std::collections::BTreeSet;

use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::pod_requests::{ContainerView, PodRequests};
use serde::{Serialize, Serializer};

use crate::view;

/// The extended resource that an agent itself advertises if its VM has GPUs.
pub(crate) const GPU: &str = "nvidia.com/gpu";

/// Amounts of the resources that admission checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ResourceAmounts {
    /// CPU in thousandths of a core.
    pub cpu: i64,
    /// Memory in bytes.
    pub memory: i64,
    /// Local storage in bytes.
    pub storage: i64,
    /// Number of `nvidia.com/gpu`.
    pub gpus: i64,
}

impl ResourceAmounts {
    fn zip_with(self, other: ResourceAmounts, with: impl Fn(i64, i64) -> i64) -> ResourceAmounts {
        ResourceAmounts {
            cpu: with(self.cpu, other.cpu),
            memory: with(self.memory, other.memory),
            storage: with(self.storage, other.storage),
            gpus: with(self.gpus, other.gpus),
        }
    }

    pub fn plus(self, other: ResourceAmounts) -> ResourceAmounts {
        self.zip_with(other, i64::saturating_add)
    }

    pub fn minus(self, other: ResourceAmounts) -> ResourceAmounts {
        self.zip_with(other, i64::saturating_sub)
    }
}

/// Requests and limits of a container as in its spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct ContainerResources {
    #[serde(skip_serializing_if = "Amounts::is_empty")]
    limits: Amounts,
    #[serde(skip_serializing_if = "Amounts::is_empty")]
    requests: Amounts,
}

/// Quantities by resource name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Amounts(Box<[(Box<str>, Box<str>)]>);

impl Amounts {
    fn of(amounts: &StringMap) -> Amounts {
        Amounts(amounts.iter().map(|(name, amount)| (name.as_str().into(), amount.as_str().into())).collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| **known == *name).map(|(_, amount)| &**amount)
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for Amounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, amount)| (name, amount)))
    }
}

impl ContainerResources {
    pub fn of(requests: &StringMap, limits: &StringMap) -> ContainerResources {
        ContainerResources { requests: Amounts::of(requests), limits: Amounts::of(limits) }
    }

    /// Returns the request of a resource.
    pub fn request(&self, name: &str) -> Option<&str> {
        self.requests.get(name)
    }

    /// Returns the limit of a resource.
    pub fn limit(&self, name: &str) -> Option<&str> {
        self.limits.get(name)
    }

    /// Returns the requests as the node has accepted them.
    pub fn allocated(&self) -> Option<&Amounts> {
        (!self.requests.is_empty()).then_some(&self.requests)
    }
}

impl ContainerView for view::Container {
    fn requests(&self) -> &StringMap {
        &self.resources.requests
    }

    fn is_sidecar(&self) -> bool {
        self.restart_policy == "Always"
    }
}

fn pod_requests(spec: &view::PodSpec) -> PodRequests<'_, view::Container> {
    PodRequests {
        containers: &spec.containers,
        init_containers: &spec.init_containers,
        pod_level: &spec.resources.requests,
        overhead: &spec.overhead,
    }
}

/// Returns the requests of a pod for extended resources other than [`GPU`].
pub(crate) fn extended_requests(spec: &view::PodSpec) -> Box<[(Box<str>, i64)]> {
    let containers = spec.init_containers.iter().chain(&spec.containers);
    let names = containers.flat_map(|container| container.resources.requests.keys());
    let extended: BTreeSet<&String> = names.filter(|name| name.contains('/') && *name != GPU).collect();
    extended.into_iter().map(|name| (name.as_str().into(), pod_requests(spec).units(name).max(0))).collect()
}

/// Returns the requests of a pod. Negative amounts count as 0, because the API server rejects them.
pub(crate) fn requests(spec: &view::PodSpec) -> ResourceAmounts {
    let requests = pod_requests(spec);
    ResourceAmounts {
        cpu: requests.millis("cpu").max(0),
        memory: requests.units("memory").max(0),
        storage: requests.units("ephemeral-storage").max(0),
        gpus: requests.units(GPU).max(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_containers_and_sidecars_count_as_documented() {
        let spec: view::PodSpec = serde_json::from_value(serde_json::json!({
            "initContainers": [
                {"name": "side", "restartPolicy": "Always", "resources": {"requests": {"cpu": "100m"}}},
                {"name": "setup", "resources": {"requests": {"cpu": "1", "memory": "1Gi"}}},
            ],
            "containers": [
                {"name": "a", "resources": {"requests": {"cpu": "300m", "memory": "100Mi"}}},
                {"name": "b", "resources": {"requests": {"cpu": "300m"}}},
            ],
            "overhead": {"cpu": "10m"},
        }))
        .unwrap();
        let total = requests(&spec);
        assert_eq!((total.cpu, total.memory), (1110, 1 << 30));
    }
}
