//! What a node's CSINode says of a cloud's disk driver that the simulated driver stands in for.

use kelson_objects::storage::CSINode;
use kelson_wire::kube::meta::StringMap;
use serde_json::{Value, json};

use crate::view::{Node, Volume};

/// Annotation of a CSINode with the kinds of disks that its node takes, separated by commas.
const DISK_SKUS: &str = "sim.kelson.dev/disk-skus";

/// The kind of disk in the parameters of a class or the attributes of a volume.
pub(super) fn sku(parameters: &StringMap) -> Option<&str> {
    let found =
        parameters.iter().find(|(key, _)| ["skuname", "storageaccounttype"].contains(&key.to_lowercase().as_str()));
    found.map(|(_, sku)| sku.as_str())
}

/// One driver on one node.
pub(super) struct DiskDriver {
    pub topology_key: String,
    pub max_disks: usize,
    pub skus: String,
}

impl DiskDriver {
    pub(super) fn of(node: &CSINode, name: &str) -> Option<DiskDriver> {
        let driver = node.spec().drivers().iter().find(|driver| driver.name() == name)?;
        Some(DiskDriver {
            topology_key: driver.topology_keys().iter().next()?.into(),
            max_disks: usize::try_from(driver.allocatable().count()?).ok()?,
            skus: node.metadata().annotations().get(DISK_SKUS)?.into(),
        })
    }

    /// The kind of a volume, if the node does not take it.
    pub(super) fn unsupported<'a>(&self, volume: &'a Volume) -> Option<&'a str> {
        let sku = sku(&volume.spec.csi.as_ref()?.volume_attributes)?;
        (!self.skus.split(',').any(|known| known.eq_ignore_ascii_case(sku))).then_some(sku)
    }

    /// The requirement for the nodes of a disk: the zone of `node`, or else any zone.
    pub(super) fn topology(&self, node: Option<&Node>) -> Value {
        match node.and_then(|node| node.metadata.labels.get(&self.topology_key)) {
            Some(zone) => json!({"key": self.topology_key, "operator": "In", "values": [zone]}),
            None => json!({"key": self.topology_key, "operator": "Exists"}),
        }
    }
}
