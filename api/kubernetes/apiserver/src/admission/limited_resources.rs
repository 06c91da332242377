//! ResourceQuota's `limitedResources`: what may be used only where a quota limits it.

use std::collections::BTreeSet;

use kelson_generic::admission::ScopeRequirement;
use kelson_tree::{Value, json};
use kelson_wire::kube::amount::Amount;
use kelson_wire::kube::quota::{self};

use super::Attributes;
use super::amounts::{counted, resource_list};
use super::usage::Meter;
use crate::status::{ApiResult, StatusError};

/// Checks that quotas of the namespace cover what an object adds.
///
/// # Errors
/// 403 for a usage without a quota; 500, as in kube-apiserver, for a scope without one.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let all = &attributes.request.admission.settings.limited_resources;
    let resource = attributes.resource();
    let group = resource.group.as_str();
    let plural = resource.plural.as_str();
    let meter = Meter::new(attributes);
    let plain = counted(object);
    let usage = meter.usage(&plain);
    let before = attributes.old.map(|old| meter.usage(&counted(old))).unwrap_or_default();
    if usage.iter().all(|(name, amount)| *amount <= before.get(name).copied().unwrap_or(Amount::count(0))) {
        return Ok(());
    }
    let quotas = attributes.request.cluster.core.resource_quotas.storage.objects(&attributes.namespace);
    let applying = quotas.iter().filter(|quota| quota::is_in_scope(group, plural, &plain, &counted(quota)));
    let covered: BTreeSet<String> =
        applying.flat_map(|quota| resource_list(quota.pointer("/status/hard")).into_keys()).collect();
    let own = || all.iter().filter(|limited| resource.is(&limited.api_group, &limited.resource));
    let is_limited = |name: &str| own().flat_map(|limited| &limited.match_contains).any(|part| name.contains(part));
    let used = usage.iter().filter(|(_, amount)| !amount.is_zero()).map(|(name, _)| name.as_str());
    let uncovered: Vec<&str> = used.filter(|name| is_limited(name) && !covered.contains(*name)).collect();
    if !uncovered.is_empty() {
        return Err(attributes.forbidden(object, format!("insufficient quota to consume: {}", uncovered.join(","))));
    }
    let matches = |requirement: &Value| {
        let scoped = json!({"spec": {"scopeSelector": {"matchExpressions": [requirement]}}});
        quota::is_in_scope(group, plural, &plain, &scoped.into())
    };
    let scopes: Vec<Value> = quotas.iter().flat_map(requirements).filter(matches).collect();
    let needed = all.iter().flat_map(|limited| &limited.match_scopes).filter(|needed| matches(&json!(needed)));
    let missing = needed.filter(|needed| scopes.iter().all(|scope| scope["scopeName"] != needed.scope_name));
    let show = |one: &ScopeRequirement| format!("{{{} {} [{}]}}", one.scope_name, one.operator, one.values.join(" "));
    match missing.map(show).collect::<Vec<_>>().join(" ") {
        none if none.is_empty() => Ok(()),
        listed => Err(StatusError::plain(format!("insufficient quota to match these scopes: [{listed}]"))),
    }
}

/// The scopes of a quota, in the form of its selector.
fn requirements(quota: &Value) -> impl Iterator<Item = Value> {
    let list = |pointer| quota.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let named = list("/spec/scopes").map(|scope| json!({"scopeName": scope, "operator": "Exists"}));
    named.chain(list("/spec/scopeSelector/matchExpressions").cloned())
}
