//! DeviceTaintRules, and the condition that shows the progress of their evictions.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_objects::resource::DeviceTaintSelector;
use kelson_objects::{Object, json_view};
use kelson_wire::keyed;
use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{ObjectMeta, timestamp};

use crate::view::{AllocatedDevice, Condition, Taint, condition};

const IN_PROGRESS: &str = "EvictionInProgress";

/// A DeviceTaintRule.
#[json_view]
pub(crate) struct TaintRule {
    pub metadata: ObjectMeta,
    pub spec: RuleSpec,
    #[serde(deserialize_with = "null_default")]
    status: RuleStatus,
}

#[json_view]
pub(crate) struct RuleSpec {
    device_selector: DeviceTaintSelector,
    pub taint: Taint,
}

#[json_view]
struct RuleStatus {
    conditions: Vec<Condition>,
}

keyed!(TaintRule);

/// What a rule affects, or would affect with the effect `NoExecute`.
#[derive(Default)]
pub(super) struct RuleImpact {
    pub published_devices: usize,
    pub allocated_devices: usize,
    /// Namespace and name of the pods that still have to leave.
    pub pending: BTreeSet<(Arc<str>, Arc<str>)>,
    /// Number of pods that this process has evicted.
    pub evicted: usize,
}

fn counted(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

impl TaintRule {
    /// A rule without a selector selects no device, and one with an empty selector all.
    pub(super) fn selects(&self, driver: &str, pool: &str, device: &str) -> bool {
        let selector = &self.spec.device_selector;
        let names = [(selector.driver(), driver), (selector.pool(), pool), (selector.device(), device)];
        selector.is_present() && names.into_iter().all(|(wanted, name)| wanted.is_none_or(|wanted| wanted == name))
    }

    pub(super) fn selects_allocated(&self, device: &AllocatedDevice) -> bool {
        self.selects(&device.driver, &device.pool, &device.device)
    }

    pub(super) fn evicts(&self) -> bool {
        self.spec.taint.effect == "NoExecute"
    }

    /// Returns the condition to write, if it changes. A rule that does not evict gets one for each generation.
    pub(super) fn new_condition(&self, impact: &RuleImpact) -> Option<Condition> {
        let new = self.progress(impact);
        let known = condition(&self.status.conditions, IN_PROGRESS);
        let current = known.filter(|known| known.observed_generation == new.observed_generation);
        if current.is_some_and(|known| !self.evicts() || known.message == new.message) {
            return None;
        }
        Some(new)
    }

    fn progress(&self, impact: &RuleImpact) -> Condition {
        let pods = impact.pending.len();
        let namespaces = impact.pending.iter().map(|(namespace, _)| namespace).collect::<BTreeSet<_>>().len();
        let namespaces = counted(namespaces, "namespace", "different namespaces");
        let (reason, mut message) = match self.spec.taint.effect.as_str() {
            "NoExecute" if pods > 0 => {
                let pods = counted(pods, "pod needs", "pods need");
                ("PodsPendingEviction", format!("{pods} to be evicted in {namespaces}."))
            }
            "NoExecute" if impact.evicted > 0 => ("Completed", String::new()),
            "NoExecute" => ("NotStarted", String::new()),
            "None" => {
                let published = counted(impact.published_devices, "published device", "published devices");
                let allocated = counted(impact.allocated_devices, "allocated device", "allocated devices");
                let pods = counted(pods, "pod", "pods");
                let message = format!(
                    "{published} selected. {allocated} selected. {pods} would be evicted in {namespaces} if the \
                     effect was NoExecute. This information will not be updated again. Recreate the DeviceTaintRule \
                     to trigger an update."
                );
                ("NoEffect", message)
            }
            _ => ("OtherEffect", "Eviction only happens for the NoExecute effect.".into()),
        };
        if impact.evicted > 0 {
            message =
                format!("{message} {} evicted since starting the controller.", counted(impact.evicted, "pod", "pods"));
        }

        let status = if self.evicts() && pods > 0 { "True" } else { "False" };
        let new = Condition::new(IN_PROGRESS, status, reason, message.trim_start().into(), timestamp::now());
        Condition { observed_generation: self.metadata.generation, ..new }
    }
}
