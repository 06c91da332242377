//! The identity of an attachable volume, whichever PersistentVolumes and pods refer to it.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use serde_json::Value;

const CSI_PREFIX: &str = "kubernetes.io/csi/";
pub(super) const ISCSI_PREFIX: &str = "kubernetes.io/iscsi/";
pub(super) const FIBRE_CHANNEL_PREFIX: &str = "kubernetes.io/fc/";

/// An attachable volume, as one PersistentVolume or inline volume describes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// Its name in the status of nodes.
    pub unique_name: Arc<str>,
    /// The name of the PersistentVolume, or the name that Events use for an inline volume.
    pub name: Arc<str>,
    /// Whether several nodes can use it at a time.
    pub is_shared: bool,
    /// For a migrated inline volume, the spec of the equivalent PersistentVolume.
    pub inline_spec: Option<Value>,
}

/// A volume of a CSI driver.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CsiId<'a> {
    pub driver: &'a str,
    pub handle: &'a str,
}

impl CsiId<'_> {
    /// The inverse of [`CsiId::unique_name`]. Returns `None` for the volumes of other plugins.
    pub(crate) fn of(unique_name: &str) -> Option<CsiId<'_>> {
        let (driver, handle) = unique_name.strip_prefix(CSI_PREFIX)?.split_once('^')?;
        Some(CsiId { driver, handle })
    }

    pub(crate) fn unique_name(self) -> Arc<str> {
        format!("{CSI_PREFIX}{}^{}", self.driver, self.handle).into()
    }

    /// Returns the name under which the kubelet of a node looks for the VolumeAttachment.
    pub(crate) fn attachment_name(self, node: &str) -> String {
        let hash = digest(&SHA256, format!("{}{}{node}", self.handle, self.driver).as_bytes());
        let mut name = String::from("csi-");
        hash.as_ref().iter().for_each(|byte| name.push_str(&format!("{byte:02x}")));
        name
    }
}

impl Disk {
    /// Whether a name in the status of a node belongs to a plugin whose volumes the controller attaches.
    pub(crate) fn is_managed(unique_name: &str) -> bool {
        CsiId::of(unique_name).is_some()
            || unique_name.starts_with(ISCSI_PREFIX)
            || unique_name.starts_with(FIBRE_CHANNEL_PREFIX)
    }
}
