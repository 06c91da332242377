//! The audiences for which a kubelet needs tokens on behalf of a pod: those of its projected volumes, and those that
//! the CSI drivers of its other volumes ask for.

use kelson_generic::config_file::aggregate;
use kelson_kinds::validate::read::{list, text};
use kelson_tree::Value;

use crate::cluster::ClusterState;
use crate::object::metadata_text;

/// Volume types of Kubernetes itself, with the CSI drivers that serve them.
const MIGRATED: [(&str, &str); 7] = [
    ("awsElasticBlockStore", "ebs.csi.aws.com"),
    ("azureDisk", "disk.csi.azure.com"),
    ("azureFile", "file.csi.azure.com"),
    ("cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "pd.csi.storage.gke.io"),
    ("portworxVolume", "pxd.portworx.com"),
    ("vsphereVolume", "csi.vsphere.vmware.com"),
];

/// Whether a volume of the pod needs a token for an audience.
///
/// # Errors
/// None does, but claims, volumes or drivers are missing that might.
pub(super) fn pod_uses(cluster: &ClusterState, pod: &Value, audience: &str) -> Result<bool, String> {
    let is_wanted = |token: &Value| !token.is_null() && text(token, "audience") == audience;
    let mut missing = Vec::new();
    for volume in list(&pod["spec"], "volumes") {
        if list(&volume["projected"], "sources").iter().any(|source| is_wanted(&source["serviceAccountToken"])) {
            return Ok(true);
        }
        match driver(cluster, pod, volume) {
            Ok(driver) if list(&driver["spec"], "tokenRequests").iter().any(is_wanted) => return Ok(true),
            Ok(_) => {}
            Err(why) => missing.push(why),
        }
    }
    if missing.is_empty() { Ok(false) } else { Err(aggregate(&missing)) }
}

/// The CSIDriver of a pod's volume; null if the volume is of another type.
fn driver(cluster: &ClusterState, pod: &Value, volume: &Value) -> Result<Value, String> {
    let catalog = cluster.catalog.load();
    let read = |group: &str, singular: &str, name: &str| {
        let storage = catalog.find(group, "v1", &format!("{singular}s")).map(|served| &served.storage);
        let object = storage.and_then(|storage| storage.object(metadata_text(pod, "namespace"), name));
        object.ok_or_else(|| format!("{} {name:?} not found", format!("{singular}.{group}").trim_end_matches('.')))
    };
    let generated = volume.get("ephemeral").map(|_| format!("{}-{}", metadata_text(pod, "name"), text(volume, "name")));
    let source = match generated.as_deref().or(volume["persistentVolumeClaim"]["claimName"].as_str()) {
        Some(claim) => {
            let claim = read("", "persistentvolumeclaim", claim)?;
            &read("", "persistentvolume", text(&claim["spec"], "volumeName"))?["spec"].take()
        }
        None => volume,
    };
    let migrated = MIGRATED.iter().find(|(field, _)| source.get(field).is_some()).map(|(_, driver)| *driver);
    let name = source["csi"]["driver"].as_str().or(migrated);
    name.map_or(Ok(Value::Null), |name| read("storage.k8s.io", "csidriver", name))
}
