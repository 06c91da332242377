//! Plugins about storage and ingress: default classes and growing claims.

use std::cmp::Reverse;

use kelson_objects::tree::Object;
use kelson_objects::tree::PartialObjectMetadata;
use kelson_objects::tree::core::PersistentVolumeClaim;
use kelson_objects::tree::meta::ObjectMeta;
use kelson_objects::tree::networking::Ingress;
use kelson_objects::tree::storage::StorageClass;
use kelson_tree::Value;
use kelson_wire::kube::amount::Amount;

use super::Attributes;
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

    let entries = storage.entries("");
    let parsed = entries.iter().filter_map(|entry| serde_json::from_slice(&entry.object_bytes()).ok());
    let classes: Vec<PartialObjectMetadata> = parsed.collect();
    let is_default = |class: &&ObjectMeta| annotations.iter().any(|name| class.annotations().get(name) == Some("true"));
    let defaults = classes.iter().map(PartialObjectMetadata::metadata).filter(is_default);
    let newest = defaults.min_by_key(|class| (Reverse(class.creation_timestamp()), class.name()))?;
    Some(newest.name().into())
}

/// The class that a claim names, also in the form from before `spec.storageClassName`.
fn class_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.metadata().annotations().get(BETA_CLASS).or(claim.spec().storage_class_name())
}

/// DefaultStorageClass: a new claim without a class gets the default one.
pub fn set_storage_class(attributes: &Attributes<'_>, claim: &mut Value) -> ApiResult<()> {
    let claim = PersistentVolumeClaim::of_mut(claim);
    let classes = &attributes.request.cluster.core.storage_classes.storage;
    if class_of(claim).is_none()
        && let Some(name) = default_class(classes, &DEFAULT_STORAGE)
    {
        claim.spec_mut().set_storage_class_name(name);
    }
    Ok(())
}

/// DefaultIngressClass: a new Ingress without a class gets the default one.
pub fn set_ingress_class(attributes: &Attributes<'_>, ingress: &mut Value) -> ApiResult<()> {
    let ingress = Ingress::of_mut(ingress);
    let classes = &attributes.request.cluster.core.ingress_classes.storage;
    let annotated = ingress.metadata().annotations().get("kubernetes.io/ingress.class");
    if ingress.spec().ingress_class_name().or(annotated).is_none()
        && let Some(name) = default_class(classes, &DEFAULT_INGRESS)
    {
        ingress.spec_mut().set_ingress_class_name(name);
    }
    Ok(())
}

/// PersistentVolumeClaimResize: a claim can grow if its class allows it.
///
/// # Errors
/// 403 for other claims.
pub fn check_growth(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let Some(old) = attributes.old.map(PersistentVolumeClaim::of) else { return Ok(()) };
    let claim = PersistentVolumeClaim::of(object);
    let size = |claim: &PersistentVolumeClaim| {
        let size = claim.spec().resources().requests().get("storage");
        size.and_then(|size| Amount::parse(size).ok()).unwrap_or(Amount::count(0))
    };
    if size(claim) <= size(old) {
        return Ok(());
    }
    if old.status().phase() != "Bound" {
        return Err(attributes.forbidden(object, "Only bound persistent volume claims can be expanded"));
    }

    let classes = &attributes.request.cluster.core.storage_classes.storage;
    let name = class_of(claim).filter(|name| !name.is_empty() && Some(*name) == class_of(old));
    let entry = name.and_then(|name| classes.entry("", name));
    let class = entry.and_then(|entry| serde_json::from_slice::<StorageClass>(&entry.object_bytes()).ok());
    if class.is_some_and(|class| class.allow_volume_expansion() == Some(true)) {
        return Ok(());
    }
    let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
               support resize";
    Err(attributes.forbidden(object, why))
}
