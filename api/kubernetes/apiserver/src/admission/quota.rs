//! ResourceQuota: a new object is charged to the quotas of its namespace, or refused.
//!
//! The charge is an update of `status.used` guarded by the quota's revision, so that concurrent requests and other API
//! servers cannot exceed a quota together. The quota controller corrects `status.used` after deletions and failed
//! creations.

use kelson_wire::kube::amount::Amount;
use kelson_wire::kube::quota::{self, Counted, ResourceList, resource_list};
use serde_json::Value;

use super::usage::Meter;
use super::{Attributes, Guarded, Operation, limited_resources, write_own};
use crate::cluster::CurrentObject;
use crate::registry::Subresource;
use crate::status::{ApiResult, StatusError};

/// Attempts against writers other than this server.
const MAX_ATTEMPTS: usize = 16;
/// Further attempts after a webhook or policy has refused the write, as in Kubernetes.
const MAX_RETRIES: usize = 3;

/// Whether no quota can be charged for a request, whatever its object is.
pub fn is_idle(attributes: &Attributes<'_>) -> bool {
    let quotas = &attributes.request.cluster.core.resource_quotas.storage;
    let needs_quota = !attributes.request.admission.settings.limited_resources.is_empty();
    if !needs_quota && quotas.cache.len() == 0 || !can_change_usage(attributes) {
        return true;
    }

    let prefix = quotas.resource.prefix(&attributes.namespace);
    !needs_quota && quotas.cache.snapshot(prefix.as_bytes(), b"", 1).entries.is_empty()
}

/// Whether a request of this kind can change what a namespace uses.
fn can_change_usage(attributes: &Attributes<'_>) -> bool {
    let resource = attributes.resource();
    let is_counted = match (Counted::of(&resource.group, &resource.plural), attributes.subresource) {
        (Counted::Pods, Some(Subresource::Resize)) | (Counted::Claims, Some(Subresource::Status)) => true,
        (_, Some(_)) => false,
        (Counted::Objects, None) => {
            let is_event = resource.is("", "events") || resource.is("events.k8s.io", "events");
            attributes.operation != Operation::Update && !is_event && !resource.unstored
        }
        (_, None) => true,
    };
    is_counted && resource.namespaced
}

/// Whether an update of a pod, or of the status of a claim, leaves its usage as it is.
fn keeps_usage(attributes: &Attributes<'_>, object: &Value) -> bool {
    let Some(old) = attributes.old else { return false };
    if attributes.subresource == Some(Subresource::Status) {
        let fields = ["allocatedResources", "currentVolumeAttributesClassName", "modifyVolumeStatus"];
        return fields.into_iter().all(|field| old["status"][field] == object["status"][field]);
    }
    attributes.is("", "pods") && quota::is_terminating(old) == quota::is_terminating(object)
}

/// Charges the quotas of the namespace, unless the plugin [`is_idle`].
///
/// # Errors
/// 403 if one of them is exceeded.
pub async fn charge(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    if keeps_usage(attributes, object) {
        return Ok(());
    }
    if !attributes.request.admission.settings.limited_resources.is_empty() {
        limited_resources::check(attributes, object)?;
    }

    let cluster = attributes.request.cluster;
    let quotas = &cluster.core.resource_quotas.storage;
    let _turn = attributes.request.admission.quota_locks.of(&attributes.namespace).lock_owned().await;
    let mut charges = Vec::new();
    for entry in quotas.entries(&attributes.namespace) {
        // The cache may be behind the last charge.
        let Some(stored) = cluster.store.get(entry.key.clone()).await?.object else { continue };
        let current = CurrentObject::parse(&quotas.resource, stored)?;
        if let Some(used) = new_usage(attributes, object, &current.value)? {
            charges.push((current, used));
        }
    }
    if attributes.dry_run {
        return Ok(());
    }
    for (current, used) in charges {
        let request = attributes.request;
        request.notes.quota_charge.get_or_init(|| request.admission.open_charges.open(&attributes.namespace));
        store(attributes, object, current, used).await?;
    }
    Ok(())
}

/// Writes the new usage of one quota.
async fn store(
    attributes: &Attributes<'_>,
    object: &Value,
    mut current: CurrentObject,
    mut used: ResourceList,
) -> ApiResult<()> {
    let quotas = &attributes.request.cluster.core.resource_quotas;
    let resource = &quotas.storage.resource;
    let mut retries = 0;
    for _ in 0..MAX_ATTEMPTS {
        let used_text = used.iter().map(|(name, amount)| (name.clone(), amount.to_string().into()));
        current.value["status"]["used"] = Value::Object(used_text.collect());
        match write_own(attributes.request, quotas, &current.value, current.object.mod_revision).await? {
            Guarded::Stored | Guarded::Changed(None) => return Ok(()),
            Guarded::Refused(_) if retries < MAX_RETRIES => retries += 1,
            Guarded::Refused(refusal) => return Err(refusal),
            Guarded::Changed(Some(now)) => {
                current = CurrentObject::parse(resource, now)?;
                match new_usage(attributes, object, &current.value)? {
                    Some(now) => used = now,
                    None => return Ok(()),
                }
            }
        }
    }
    Err(StatusError::modified(resource, current.value["metadata"]["name"].as_str().unwrap_or_default()))
}

/// `status.used` of a quota with the object. `None`: the quota does not change.
fn new_usage(attributes: &Attributes<'_>, object: &Value, quota: &Value) -> ApiResult<Option<ResourceList>> {
    let resource = attributes.resource();
    let group = resource.group.as_str();
    let plural = resource.plural.as_str();
    let hard = resource_list(quota.pointer("/status/hard"));
    let mut used = resource_list(quota.pointer("/status/used"));
    let counted = Counted::of(group, plural);
    let meter = Meter::new(attributes);
    let limited: Vec<String> = hard.keys().filter(|name| meter.is_limited_by(name)).cloned().collect();
    if limited.is_empty() || !quota::is_in_scope(group, plural, object, quota) {
        return Ok(None);
    }
    let name = quota["metadata"]["name"].as_str().unwrap_or_default();
    if counted == Counted::Pods
        && let Some(missing) = quota::missing_requests(object, &limited)
    {
        return Err(attributes.forbidden(object, format!("failed quota: {name}: {missing}")));
    }
    if limited.iter().any(|name| !used.contains_key(name)) {
        let why = format!("status unknown for quota: {name}, resources: {}", limited.join(","));
        return Err(attributes.forbidden(object, why));
    }
    let mut delta = meter.usage(object);
    let negative = delta.iter().filter(|(_, amount)| amount.is_negative()).map(|(name, _)| name.clone());
    let negative: Vec<String> = negative.collect();
    if !negative.is_empty() {
        let why = format!("quota usage is negative for resource(s): {}", negative.join(","));
        return Err(attributes.forbidden(object, why));
    }
    if let Some(old) = attributes.old.filter(|old| quota::is_in_scope(group, plural, old, quota)) {
        let before = meter.usage(old);
        for (name, amount) in &mut delta {
            let less = before.get(name).map_or(*amount, |before| *amount - *before);
            *amount = if less.is_negative() { Amount::count(0) } else { less };
        }
    }
    delta.retain(|name, amount| !amount.is_zero() && hard.contains_key(name));
    if delta.is_empty() {
        return Ok(None);
    }
    quota::add(&mut used, &delta);
    let exceeded: Vec<&String> = delta.keys().filter(|name| used[*name] > hard[*name]).collect();
    if !exceeded.is_empty() && attributes.subresource != Some(Subresource::Status) {
        let before = resource_list(quota.pointer("/status/used"));
        let show = |list: &ResourceList| {
            let parts = exceeded.iter().filter_map(|name| Some(format!("{name}={}", list.get(*name)?)));
            parts.collect::<Vec<_>>().join(",")
        };
        let why = format!(
            "exceeded quota: {name}, requested: {}, used: {}, limited: {}",
            show(&delta),
            show(&before),
            show(&hard)
        );
        return Err(attributes.forbidden(object, why));
    }
    Ok(Some(used))
}

/// The status that a quota needs before anything can be charged, for tests without a quota controller.
#[cfg(test)]
pub fn initial_status(quota: &Value) -> Value {
    use serde_json::json;

    let hard = quota["spec"]["hard"].clone();
    let used = hard.as_object().into_iter().flatten().map(|(name, _)| (name.clone(), json!("0")));
    json!({"used": Value::Object(used.collect()), "hard": hard})
}
