//! What the kubelets of one version of Kubernetes can do.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::vm::class::NodeClass;

/// The feature gates that simulated nodes read. With the first one, a node declares those of the others that are on.
pub const KUBELET_GATES: &[&str] =
    &["NodeDeclaredFeatures", "InPlacePodVerticalScalingInitContainers", "RestartAllContainersOnContainerExits"];

/// Returns the value of a gate in a minor version.
pub(crate) type GateLookup = Box<dyn Fn(u32, &str) -> bool + Send + Sync>;

/// `status.declaredFeatures` by minor version. Without a lookup all gates are on.
#[derive(Default)]
pub(crate) struct DeclaredFeatures {
    lookup: Option<GateLookup>,
    by_minor: FxHashMap<u32, Arc<[&'static str]>>,
}

impl DeclaredFeatures {
    pub fn new(lookup: GateLookup) -> DeclaredFeatures {
        DeclaredFeatures { lookup: Some(lookup), by_minor: FxHashMap::default() }
    }

    pub fn of(&mut self, class: &NodeClass) -> Arc<[&'static str]> {
        let minor = class.minor();
        let is_on = |gate: &str| self.lookup.as_ref().is_none_or(|lookup| lookup(minor, gate));
        let declared = KUBELET_GATES[1..].iter().copied().filter(|gate| is_on(KUBELET_GATES[0]) && is_on(gate));
        self.by_minor.entry(minor).or_insert_with(|| declared.collect()).clone()
    }
}
