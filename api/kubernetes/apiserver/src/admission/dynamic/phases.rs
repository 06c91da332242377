//! Runs the hooks of a request.

use std::sync::Arc;

use serde_json::Value;

use super::hooks::{self, CompiledHooks};
use super::versions::Versions;
use super::{MutationRounds, mutating_policy, validating_policy, webhook};
use crate::admission::state::Computed;
use crate::admission::{Attributes, Operation, Plugin};
use crate::cache::Cache;
use crate::request::ApiRequest;
use crate::status::ApiResult;

fn current_hooks(request: &ApiRequest<'_>) -> Arc<Computed<CompiledHooks>> {
    let caches: Vec<&Cache> = request.cluster.core.admission.iter().map(|served| &*served.storage.cache).collect();
    request.admission.hooks.get(&caches, || hooks::compile(request.cluster))
}

/// Whether no hook exists.
pub fn is_idle(request: &ApiRequest<'_>) -> bool {
    request.cluster.core.admission.iter().all(|served| served.storage.cache.len() == 0)
}

/// Whether the rules of a hook have the operation and the resource of a request.
pub fn is_concerned(attributes: &Attributes<'_>) -> bool {
    if is_idle(attributes.request) {
        return false;
    }
    let hooks = &current_hooks(attributes.request).value;
    let webhooks = hooks.mutating_webhooks.iter().chain(&hooks.validating_webhooks).map(|webhook| &webhook.matcher);
    let policies = hooks.mutating_policies.iter().chain(&hooks.validating_policies).map(|policy| &policy.matcher);
    webhooks.chain(policies).any(|matcher| matcher.concerns(attributes))
}

/// Whether a plugin of webhooks or policies runs for a request. Exemptions keep a cluster repairable: webhooks see no
/// configuration of hooks, and policies see neither policies nor the reviews that authentication depends on.
fn runs(plugin: Plugin, attributes: &Attributes<'_>) -> bool {
    let resource = attributes.resource();
    let is_configuration = resource.group == "admissionregistration.k8s.io";
    let is_exempt = match plugin {
        Plugin::MutatingAdmissionWebhook | Plugin::ValidatingAdmissionWebhook => is_configuration,
        _ => resource.unstored || is_configuration && !resource.plural.ends_with("webhookconfigurations"),
    };
    !is_exempt && attributes.request.admission.plugins.has(plugin)
}

/// Runs one round of mutating policies and webhooks.
///
/// # Errors
/// What the first of them refuses, or why it could not be asked.
pub async fn mutate(attributes: &Attributes<'_>, object: &mut Value, rounds: &mut MutationRounds) -> ApiResult<()> {
    let hooks = &current_hooks(attributes.request).value;
    if !hooks.mutating_policies.is_empty() && runs(Plugin::MutatingAdmissionPolicy, attributes) {
        mutating_policy::run(&hooks.mutating_policies, attributes, object, rounds)?;
    }
    if !hooks.mutating_webhooks.is_empty() && runs(Plugin::MutatingAdmissionWebhook, attributes) {
        webhook::mutate(&hooks.mutating_webhooks, attributes, object, rounds).await?;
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
    if !hooks.validating_policies.is_empty() && runs(Plugin::ValidatingAdmissionPolicy, attributes) {
        validating_policy::run(&hooks.validating_policies, attributes, &mut versions)?;
    }
    if !hooks.validating_webhooks.is_empty() && runs(Plugin::ValidatingAdmissionWebhook, attributes) {
        webhook::validate(&hooks.validating_webhooks, attributes, &mut versions).await?;
    }
    Ok(())
}
