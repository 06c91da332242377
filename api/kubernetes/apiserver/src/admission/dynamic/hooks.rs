//! All webhooks and policies of the cluster, compiled.

use super::policy::Policy;
use super::webhook_config::Webhook;
use crate::cluster::ClusterState;

/// Everything that is configured.
#[derive(Default)]
pub struct CompiledHooks {
    pub(super) mutating_webhooks: Vec<Webhook>,
    pub(super) validating_webhooks: Vec<Webhook>,
    pub(super) mutating_policies: Vec<Policy>,
    pub(super) validating_policies: Vec<Policy>,
}

/// Compiles the configurations that the caches have now.
pub fn compile(cluster: &ClusterState) -> CompiledHooks {
    let of = |plural: &str| {
        let found = cluster.core.admission.iter().find(|served| served.resource.plural == plural);
        found.map(|served| served.storage.objects("")).unwrap_or_default()
    };
    let webhooks = |plural: &str| of(plural).iter().flat_map(Webhook::parse).collect();
    let policies = |plural: &str, bindings: &str| {
        let bindings = of(bindings);
        of(plural).iter().map(|policy| Policy::parse(policy, &bindings)).filter(Policy::is_bound).collect()
    };
    CompiledHooks {
        mutating_webhooks: webhooks("mutatingwebhookconfigurations"),
        validating_webhooks: webhooks("validatingwebhookconfigurations"),
        mutating_policies: policies("mutatingadmissionpolicies", "mutatingadmissionpolicybindings"),
        validating_policies: policies("validatingadmissionpolicies", "validatingadmissionpolicybindings"),
    }
}
