//! All webhooks and policies of the cluster, compiled.

use kelson_tree::Value;

use super::policy::Policy;
use super::webhook_config::Webhook;
use crate::cluster::ClusterState;

/// Everything that is configured.
pub struct CompiledHooks {
    pub(super) mutating_webhooks: HookList<Webhook>,
    pub(super) validating_webhooks: HookList<Webhook>,
    pub(super) mutating_policies: HookList<Policy>,
    pub(super) validating_policies: HookList<Policy>,
}

/// The hooks of one plugin, in the order in which they run.
pub(super) struct HookList<T> {
    pub all: Vec<T>,
    /// Number of those from static manifests, which come first.
    pub static_count: usize,
}

impl<T> HookList<T> {
    fn new([mut all, stored]: [Vec<T>; 2]) -> HookList<T> {
        let static_count = all.len();
        all.extend(stored);
        HookList { all, static_count }
    }
}

/// Compiles the objects of static manifests, and the configurations that the caches have now. A binding applies only
/// to a policy of its own source.
pub fn compile(cluster: &ClusterState, manifests: &[Value]) -> CompiledHooks {
    let of_files = |kind: &str| manifests.iter().filter(|object| object["kind"] == kind).cloned().collect();
    let of_store = |kind: &str| {
        let found = cluster.core.admission.iter().find(|served| served.resource.kind == kind);
        found.map(|served| served.storage.objects("")).unwrap_or_default()
    };
    let sources = [&of_files as &dyn Fn(&str) -> Vec<Value>, &of_store];

    let webhooks = |kind: &str| HookList::new(sources.map(|of| of(kind).iter().flat_map(Webhook::parse).collect()));
    let policies = |kind: &str| {
        HookList::new(sources.map(|of| {
            let bindings = of(&format!("{kind}Binding"));
            of(kind).iter().map(|policy| Policy::parse(policy, &bindings)).filter(Policy::is_bound).collect()
        }))
    };
    CompiledHooks {
        mutating_webhooks: webhooks("MutatingWebhookConfiguration"),
        validating_webhooks: webhooks("ValidatingWebhookConfiguration"),
        mutating_policies: policies("MutatingAdmissionPolicy"),
        validating_policies: policies("ValidatingAdmissionPolicy"),
    }
}
