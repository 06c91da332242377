//! Plugins about storage and ingress: default classes, protection of objects in use, growing claims.

use kelson_wire::kube::amount::Amount;
use serde_json::{Value, json};

use super::Attributes;
use crate::object::metadata_mut;
use crate::registry::Storage;
use crate::status::ApiResult;

const BETA_CLASS: &str = "volume.beta.kubernetes.io/storage-class";
const DEFAULT_STORAGE: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];
const DEFAULT_INGRESS: [&str; 1] = ["ingressclass.kubernetes.io/is-default-class"];

/// Name of the newest class with one of these annotations.
fn default_class(storage: &Storage, annotations: &[&str]) -> Option<String> {
    if storage.cache.len() == 0 {
        return None;
    }
    let entries = storage.cache.snapshot(storage.resource.prefix("").as_bytes(), b"", 0).entries;
    let parsed = entries.iter().filter_map(|entry| serde_json::from_slice::<Value>(&entry.object_bytes()).ok());
    let text = |class: &Value, field: &str| class["metadata"][field].as_str().unwrap_or_default().to_string();
    let mut classes: Vec<_> = parsed
        .filter(|class| annotations.iter().any(|name| class["metadata"]["annotations"][*name] == "true"))
        .map(|class| (text(&class, "creationTimestamp"), text(&class, "name")))
        .collect();
    classes.sort_by(|left, right| right.0.cmp(&left.0).then_with(|| left.1.cmp(&right.1)));
    classes.into_iter().next().map(|(_, name)| name)
}

fn annotation<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][name].as_str()
}

/// DefaultStorageClass: a new claim without a class gets the default one.
pub fn set_storage_class(attributes: &Attributes<'_>, claim: &mut Value) {
    if annotation(claim, BETA_CLASS).is_some() || !claim["spec"]["storageClassName"].is_null() {
        return;
    }
    let classes = &attributes.request.cluster.core.storage_classes.storage;
    if let Some(name) = default_class(classes, &DEFAULT_STORAGE) {
        claim["spec"]["storageClassName"] = name.into();
    }
}

/// DefaultIngressClass: a new Ingress without a class gets the default one.
pub fn set_ingress_class(attributes: &Attributes<'_>, ingress: &mut Value) {
    let is_set = !ingress["spec"]["ingressClassName"].is_null();
    if is_set || annotation(ingress, "kubernetes.io/ingress.class").is_some() {
        return;
    }
    let classes = &attributes.request.cluster.core.ingress_classes.storage;
    if let Some(name) = default_class(classes, &DEFAULT_INGRESS) {
        ingress["spec"]["ingressClassName"] = name.into();
    }
}

/// StorageObjectInUseProtection: a finalizer that a controller removes once nothing uses the object.
pub fn protect(object: &mut Value, finalizer: &str) -> ApiResult<()> {
    let finalizers = metadata_mut(object)?.entry("finalizers").or_insert_with(|| json!([]));
    if finalizers.is_null() {
        *finalizers = json!([]);
    }
    if let Some(finalizers) = finalizers.as_array_mut().filter(|list| !list.iter().any(|one| one == finalizer)) {
        finalizers.push(finalizer.into());
    }
    Ok(())
}

/// PersistentVolumeClaimResize: a claim can grow if its class allows it.
///
/// # Errors
/// 403 for other claims.
pub fn check_growth(attributes: &Attributes<'_>, claim: &Value) -> ApiResult<()> {
    let Some(old) = attributes.old else { return Ok(()) };
    let size = |claim: &Value| {
        let size = claim.pointer("/spec/resources/requests/storage").and_then(Value::as_str);
        size.and_then(|size| Amount::parse(size).ok()).unwrap_or(Amount::count(0))
    };
    if size(claim) <= size(old) {
        return Ok(());
    }
    if old["status"]["phase"] != "Bound" {
        return Err(attributes.forbidden(claim, "Only bound persistent volume claims can be expanded"));
    }
    let class = |claim: &Value| {
        let class = annotation(claim, BETA_CLASS).or_else(|| claim["spec"]["storageClassName"].as_str());
        class.unwrap_or_default().to_string()
    };
    let name = class(claim);
    let classes = &attributes.request.cluster.core.storage_classes.storage;
    let found = classes.cache.get(classes.resource.key("", &name).as_bytes());
    let found = found.filter(|_| !name.is_empty() && name == class(old));
    let found = found.and_then(|entry| serde_json::from_slice::<Value>(&entry.object_bytes()).ok());
    if found.is_some_and(|class| class["allowVolumeExpansion"] == true) {
        return Ok(());
    }
    let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
               support resize";
    Err(attributes.forbidden(claim, why))
}
