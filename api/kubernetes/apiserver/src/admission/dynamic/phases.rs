//! Runs the hooks of a request.

use std::sync::Arc;

use kelson_kinds::features::{self, Gate};
use kelson_tree::Value;

use super::hooks::{self, CompiledHooks, HookList};
use super::policy::Policy;
use super::versions::Versions;
use super::webhook_config::Webhook;
use super::{MutationRounds, mutating_policy, validating_policy, webhook};
use crate::admission::state::Computed;
use crate::admission::{Attributes, Operation, Plugin};
use crate::request::ApiRequest;
use crate::status::ApiResult;

fn current_hooks(request: &ApiRequest<'_>) -> Arc<Computed<CompiledHooks>> {
    let manifests = &request.admission.manifests;
    let stored: u64 = request.cluster.core.admission.iter().map(|served| served.storage.cache.changes()).sum();
    request.admission.hooks.at(stored + manifests.changes(), || hooks::compile(request.cluster, &manifests.objects()))
}

/// Whether no hook exists.
pub fn is_idle(request: &ApiRequest<'_>) -> bool {
    request.admission.manifests.is_unused()
        && request.cluster.core.admission.iter().all(|served| served.storage.cache.len() == 0)
}

/// Whether the rules of a hook have the operation and the resource of a request.
pub fn is_concerned(attributes: &Attributes<'_>) -> bool {
    if is_idle(attributes.request) {
        return false;
    }
    let hooks = &current_hooks(attributes.request).value;
    let has = |webhooks: &HookList<Webhook>, policies: &HookList<Policy>| {
        webhooks.all.iter().any(|webhook| webhook.matcher.concerns(attributes))
            || policies.all.iter().any(|policy| policy.matcher.concerns(attributes))
    };
    has(&hooks.mutating_webhooks, &hooks.mutating_policies)
        || has(&hooks.validating_webhooks, &hooks.validating_policies)
}

/// The hooks of a plugin that may see a request, if there are any. Exemptions keep a cluster repairable: stored
/// webhooks see no configuration of hooks, stored policies no policies, and none sees the reviews that access needs.
fn eligible<'a, T>(hooks: &'a HookList<T>, plugin: Plugin, attributes: &Attributes<'_>) -> Option<&'a [T]> {
    let resource = attributes.resource();
    let is_policy = matches!(plugin, Plugin::MutatingAdmissionPolicy | Plugin::ValidatingAdmissionPolicy);
    let is_exempt =
        resource.unstored && (is_policy || features::enabled(Gate::ExcludeAdmissionWebhookVirtualResources));
    if is_exempt || !attributes.request.admission.plugins.has(plugin) {
        return None;
    }

    let is_configuration = resource.group == "admissionregistration.k8s.io"
        && !(is_policy && resource.plural.ends_with("webhookconfigurations"));
    let count = if is_configuration { hooks.static_count } else { hooks.all.len() };
    (count > 0).then(|| &hooks.all[..count])
}

/// Runs one round of mutating policies and webhooks.
///
/// # Errors
/// What the first of them refuses, or why it could not be asked.
pub async fn mutate(attributes: &Attributes<'_>, object: &mut Value, rounds: &mut MutationRounds) -> ApiResult<()> {
    let hooks = &current_hooks(attributes.request).value;
    if let Some(policies) = eligible(&hooks.mutating_policies, Plugin::MutatingAdmissionPolicy, attributes) {
        mutating_policy::run(policies, attributes, object, rounds)?;
    }
    if let Some(webhooks) = eligible(&hooks.mutating_webhooks, Plugin::MutatingAdmissionWebhook, attributes) {
        webhook::mutate(webhooks, attributes, object, rounds).await?;
    }
    Ok(())
}

/// Runs the validating policies and webhooks. For a deletion `object` is the present one.
///
/// # Errors
/// What one of them refuses, or why it could not be asked.
pub async fn validate(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let hooks = &current_hooks(attributes.request).value;
    let written = (attributes.operation != Operation::Delete).then_some(object);
    let mut versions = Versions::new(attributes, written);
    if let Some(policies) = eligible(&hooks.validating_policies, Plugin::ValidatingAdmissionPolicy, attributes) {
        validating_policy::run(policies, attributes, &mut versions)?;
    }
    if let Some(webhooks) = eligible(&hooks.validating_webhooks, Plugin::ValidatingAdmissionWebhook, attributes) {
        webhook::validate(webhooks, attributes, &mut versions).await?;
    }
    Ok(())
}
