//! PersistentVolumeClaims, PersistentVolumes, StorageClasses and VolumeAttachments.

use std::sync::Arc;

use kelson_objects::json_view;
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{LabelSelector, ObjectMeta, quantity};
use serde::Serialize;

use super::disk::{CsiId, Disk};
use super::fields::Condition;
use super::in_tree::InTreeSource;

/// Annotation of a claim or volume with the storage class, from before the field existed.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

/// A PersistentVolumeClaim.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeClaim {
    pub metadata: ObjectMeta,
    pub spec: VolumeClaimSpec,
    #[serde(deserialize_with = "null_default")]
    pub status: VolumeClaimStatus,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeClaimSpec {
    pub access_modes: Vec<String>,
    pub selector: Option<LabelSelector>,
    #[serde(deserialize_with = "null_default")]
    pub resources: VolumeResources,
    /// Name of the bound or requested volume.
    #[serde(deserialize_with = "null_default")]
    pub volume_name: String,
    /// `None`: the default class. Empty: no class.
    pub storage_class_name: Option<String>,
    pub volume_mode: Option<String>,
    pub volume_attributes_class_name: Option<String>,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeResources {
    pub requests: StringMap,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeClaimStatus {
    pub phase: String,
    pub access_modes: Vec<String>,
    pub capacity: StringMap,
    pub conditions: Vec<Condition>,
    pub current_volume_attributes_class_name: Option<String>,
    #[serde(deserialize_with = "null_default")]
    pub modify_volume_status: ModifyVolumeStatus,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct ModifyVolumeStatus {
    pub target_volume_attributes_class_name: Option<String>,
}

impl VolumeClaim {
    /// Returns the requested size in bytes.
    pub(crate) fn requested(&self) -> i64 {
        size(&self.spec.resources.requests)
    }

    /// Returns the name of the storage class. Empty if the claim has none.
    pub(crate) fn class(&self) -> &str {
        let annotation = self.metadata.annotations.get(CLASS_ANNOTATION);
        annotation.or(self.spec.storage_class_name.as_ref()).map_or("", String::as_str)
    }

    /// Whether the claim names a class, or wants none.
    pub(crate) fn has_class(&self) -> bool {
        self.metadata.annotations.contains_key(CLASS_ANNOTATION) || self.spec.storage_class_name.is_some()
    }
}

/// A PersistentVolume.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct Volume {
    pub metadata: ObjectMeta,
    pub spec: VolumeSpec,
    #[serde(deserialize_with = "null_default")]
    pub status: VolumeStatus,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeSpec {
    pub capacity: StringMap,
    pub access_modes: Vec<String>,
    pub claim_ref: Option<ClaimReference>,
    /// `Retain`, `Delete` or `Recycle`.
    pub persistent_volume_reclaim_policy: String,
    #[serde(deserialize_with = "null_default")]
    pub storage_class_name: String,
    pub volume_mode: Option<String>,
    pub volume_attributes_class_name: Option<String>,
    pub csi: Option<CsiVolume>,
    pub host_path: Option<HostPath>,
    #[serde(flatten, deserialize_with = "InTreeSource::find")]
    pub in_tree: Option<Box<InTreeSource>>,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct HostPath {
    pub path: String,
}

#[json_view]
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ClaimReference {
    pub namespace: String,
    pub name: String,
    /// Empty if a user wrote the reference.
    pub uid: String,
}

#[json_view]
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CsiVolume {
    pub driver: String,
    pub volume_handle: String,
    pub volume_attributes: StringMap,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeStatus {
    /// `Pending`, `Available`, `Bound`, `Released` or `Failed`.
    pub phase: String,
}

impl Volume {
    /// Returns the size in bytes.
    pub(crate) fn capacity(&self) -> i64 {
        size(&self.spec.capacity)
    }

    /// Returns the name of the storage class. Empty if the volume has none.
    pub(crate) fn class(&self) -> &str {
        self.metadata.annotations.get(CLASS_ANNOTATION).unwrap_or(&self.spec.storage_class_name)
    }

    /// Whether the volume is reserved for a claim. A reference without uid matches any claim of this name.
    pub(crate) fn is_for(&self, claim: &ObjectMeta) -> bool {
        self.spec.claim_ref.as_ref().is_some_and(|reference| {
            *reference.name == *claim.name
                && *reference.namespace == *claim.namespace
                && (reference.uid.is_empty() || *reference.uid == *claim.uid)
        })
    }

    /// Returns the disk behind the volume. `None` if its source cannot be attached.
    pub(crate) fn disk(&self) -> Option<Disk> {
        let spec = &self.spec;
        let namespace = spec.claim_ref.as_ref().map_or("", |claim| claim.namespace.as_str());
        let unique_name = match &spec.csi {
            Some(csi) => csi.unique_name(),
            None => spec.in_tree.as_ref()?.persistent_name(&self.metadata, namespace)?,
        };
        let modes = &spec.access_modes;
        let is_shared = if spec.in_tree.as_deref().is_some_and(InTreeSource::has_single_writer) {
            modes.iter().all(|mode| mode == "ReadOnlyMany")
        } else {
            modes.is_empty() || modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany")
        };
        Some(Disk { unique_name, name: self.metadata.name.clone(), is_shared, inline_spec: None })
    }

    /// Returns the key of the claim that the volume is reserved for.
    pub(crate) fn claim_key(&self) -> Option<String> {
        self.spec.claim_ref.as_ref().map(|reference| format!("{}/{}", reference.namespace, reference.name))
    }
}

fn size(amounts: &StringMap) -> i64 {
    amounts.get("storage").and_then(|text| quantity::units(text)).unwrap_or(0)
}

/// A StorageClass.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct StorageClass {
    pub metadata: ObjectMeta,
    pub provisioner: String,
    pub parameters: StringMap,
    #[serde(deserialize_with = "null_default")]
    pub reclaim_policy: String,
    #[serde(deserialize_with = "null_default")]
    pub volume_binding_mode: String,
    pub mount_options: Vec<String>,
    #[serde(deserialize_with = "null_default")]
    pub allow_volume_expansion: bool,
}

impl StorageClass {
    /// Whether volumes are bound when the first pod that uses the claim is scheduled.
    pub(crate) fn waits_for_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Whether claims without a class get this one.
    pub(crate) fn is_default(&self) -> bool {
        ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"]
            .iter()
            .any(|name| self.metadata.annotations.get(*name).is_some_and(|value| value == "true"))
    }
}

/// A VolumeAttachment.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeAttachment {
    pub metadata: ObjectMeta,
    pub spec: VolumeAttachmentSpec,
    #[serde(deserialize_with = "null_default")]
    pub status: VolumeAttachmentStatus,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeAttachmentSpec {
    /// CSI driver.
    pub attacher: String,
    pub node_name: String,
    pub source: VolumeAttachmentSource,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeAttachmentSource {
    #[serde(deserialize_with = "null_default")]
    pub persistent_volume_name: String,
    pub inline_volume_spec: Option<Box<VolumeSpec>>,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct VolumeAttachmentStatus {
    pub attached: bool,
    pub attach_error: Option<VolumeError>,
}

/// Failure that a CSI driver reports.
#[json_view]
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VolumeError {
    pub message: String,
}

/// A CSIDriver.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct CsiDriver {
    pub metadata: ObjectMeta,
    pub spec: CsiDriverSpec,
}

#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct CsiDriverSpec {
    pub attach_required: Option<bool>,
}

/// Entry of `status.volumesAttached` of a node.
#[json_view]
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct AttachedVolume {
    pub name: String,
    pub device_path: String,
}

impl CsiVolume {
    /// Returns the name of the volume in the status of nodes.
    pub(crate) fn unique_name(&self) -> Arc<str> {
        CsiId { driver: &self.driver, handle: &self.volume_handle }.unique_name()
    }
}
