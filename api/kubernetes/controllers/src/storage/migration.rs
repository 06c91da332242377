//! Hands the claims and volumes of in-tree provisioners over to the CSI drivers that have replaced them.

use kelson_objects::meta;
use kelson_wire::kube::ObjectMeta;
use serde_json::{Value, json};

use crate::control;
use crate::view::Migration;

/// Annotation of claims and volumes of an in-tree provisioner, with the CSI driver that handles them.
pub(super) const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";
/// Finalizer with which an in-tree plugin kept a volume until it had deleted the disk. The driver adds its own.
const IN_TREE_FINALIZER: &str = "kubernetes.io/pv-controller";

/// Returns the merge patch that a claim or volume needs, if any. The first of the annotations `provisioner_keys` that
/// it has names its provisioner.
pub(super) fn handover(object: &ObjectMeta, provisioner_keys: &[&str]) -> Option<Value> {
    let provisioner = provisioner_keys.iter().find_map(|key| object.annotations.get(*key))?;
    let driver = Migration::driver_of(provisioner);
    let drops_finalizer = driver.is_some() && control::has_finalizer(object, IN_TREE_FINALIZER);
    if !drops_finalizer && object.annotations.get(MIGRATED_TO).map_or("", String::as_str) == driver.unwrap_or("") {
        return None;
    }
    let mut metadata = meta::ObjectMeta::from(json!({"annotations": {MIGRATED_TO: driver}}));
    if drops_finalizer {
        let kept: Vec<_> = object.finalizers.iter().filter(|finalizer| *finalizer != IN_TREE_FINALIZER).collect();
        *metadata.finalizers_mut() = json!(kept).into();
    }
    Some(json!({"metadata": metadata}))
}
