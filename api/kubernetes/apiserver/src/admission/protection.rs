//! StorageObjectInUseProtection and PodGroupProtection: an object stays while it is used.

use kelson_objects::tree::Object;
use kelson_objects::tree::PartialObjectMetadata;
use kelson_tree::Value;

use super::Attributes;
use crate::status::ApiResult;

/// Adds a finalizer that a controller removes once nothing uses the object.
pub fn protect(attributes: &Attributes<'_>, object: &mut Value) -> ApiResult<()> {
    let finalizer = match attributes.resource().plural.as_str() {
        "persistentvolumeclaims" => "kubernetes.io/pvc-protection",
        "persistentvolumes" => "kubernetes.io/pv-protection",
        "podgroups" => "scheduling.k8s.io/podgroup-protection",
        _ => "kubernetes.io/vac-protection",
    };
    let finalizers = PartialObjectMetadata::of_mut(object).metadata_mut().finalizers_mut();
    if !finalizers.contains(finalizer) {
        finalizers.push(finalizer);
    }
    Ok(())
}
