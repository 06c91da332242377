//! Volume sources of Kubernetes' in-tree plugins, and their translation to CSI ("CSI migration").
//!
//! The kubelet and the sidecars of a driver translate the same objects independently, so each handle must be exactly
//! the one that `k8s.io/csi-translation-lib` derives.

use std::sync::Arc;

use kelson_objects::{List, core, json_object};
use kelson_wire::kube::ObjectMeta;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

use super::disk::{CsiId, Disk, FIBRE_CHANNEL_PREFIX, ISCSI_PREFIX};

/// Annotation of an Azure Files volume.
const RESOURCE_GROUP: &str = "kubernetes.io/azure-file-resource-group";
/// Labels with the zones of a GCE disk, in order of precedence.
const ZONE_LABELS: [&str; 2] = ["failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Plugin {
    AwsEbs,
    AzureDisk,
    AzureFile,
    Cinder,
    FibreChannel,
    GcePd,
    Iscsi,
    Portworx,
    Vsphere,
}

/// The attachable plugins, by their field in a volume.
const FIELDS: [(&str, Plugin); 9] = [
    ("awsElasticBlockStore", Plugin::AwsEbs),
    ("azureDisk", Plugin::AzureDisk),
    ("azureFile", Plugin::AzureFile),
    ("cinder", Plugin::Cinder),
    ("fc", Plugin::FibreChannel),
    ("gcePersistentDisk", Plugin::GcePd),
    ("iscsi", Plugin::Iscsi),
    ("portworxVolume", Plugin::Portworx),
    ("vsphereVolume", Plugin::Vsphere),
];

/// An in-tree plugin, and the CSI driver that has replaced it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Migration {
    pub plugin: &'static str,
    pub driver: &'static str,
}

impl Migration {
    fn of(plugin: Plugin) -> Option<Migration> {
        let (plugin, driver) = match plugin {
            Plugin::AwsEbs => ("kubernetes.io/aws-ebs", "ebs.csi.aws.com"),
            Plugin::AzureDisk => ("kubernetes.io/azure-disk", "disk.csi.azure.com"),
            Plugin::AzureFile => ("kubernetes.io/azure-file", "file.csi.azure.com"),
            Plugin::Cinder => ("kubernetes.io/cinder", "cinder.csi.openstack.org"),
            Plugin::GcePd => ("kubernetes.io/gce-pd", "pd.csi.storage.gke.io"),
            Plugin::Portworx => ("kubernetes.io/portworx-volume", "pxd.portworx.com"),
            Plugin::Vsphere => ("kubernetes.io/vsphere-volume", "csi.vsphere.vmware.com"),
            Plugin::FibreChannel | Plugin::Iscsi => return None,
        };
        Some(Migration { plugin, driver })
    }

    /// Returns the CSI driver that has replaced a provisioner.
    pub(crate) fn driver_of(provisioner: &str) -> Option<&'static str> {
        let mut migrations = FIELDS.iter().filter_map(|(_, plugin)| Migration::of(*plugin));
        Some(migrations.find(|migration| migration.plugin == provisioner)?.driver)
    }
}

/// The fields of all these sources. Each plugin has a few of them.
#[json_object]
struct SourceFields {
    caching_mode: String,
    #[json("diskURI")]
    disk_uri: String,
    fs_type: Option<String>,
    iqn: String,
    kind: Option<String>,
    lun: i64,
    partition: i64,
    pd_name: String,
    read_only: bool,
    secret_name: String,
    secret_namespace: Option<String>,
    share_name: String,
    storage_policy_name: String,
    target_portal: String,
    #[json("targetWWNs")]
    target_wwns: List<String>,
    #[json("volumeID")]
    volume_id: String,
    volume_path: String,
    wwids: List<String>,
}

/// The parts of a handle that come from outside the source.
#[derive(Default)]
struct Scope<'a> {
    /// Name of the PersistentVolume, or of the volume in its pod.
    name: &'a str,
    /// Namespace of the claim or the pod.
    namespace: &'a str,
    zones: &'a str,
    resource_group: &'a str,
}

/// The source of a PersistentVolume or inline volume of an attachable in-tree plugin.
#[derive(Clone, Debug)]
pub(crate) struct InTreeSource {
    plugin: Plugin,
    fields: SourceFields,
}

impl InTreeSource {
    /// Picks the source from the remaining fields of a volume. For use with `serde(flatten)`.
    pub(super) fn find<'de, D: Deserializer<'de>>(volume: D) -> Result<Option<Box<InTreeSource>>, D::Error> {
        let mut volume = Map::<String, Value>::deserialize(volume)?;
        Ok(FIELDS.into_iter().find_map(|(field, plugin)| {
            let fields = volume.remove(field).filter(Value::is_object)?.into();
            Some(Box::new(InTreeSource { plugin, fields }))
        }))
    }

    pub(crate) fn migration(&self) -> Option<Migration> {
        Migration::of(self.plugin)
    }

    /// Whether the disk can be attached to only one node if it is writable, whatever its access modes promise.
    pub(super) fn has_single_writer(&self) -> bool {
        self.plugin == Plugin::GcePd
    }

    /// Returns the unique name of a PersistentVolume whose claim is in `namespace`.
    pub(super) fn persistent_name(&self, volume: &ObjectMeta, namespace: &str) -> Option<Arc<str>> {
        let zones = ZONE_LABELS.iter().filter_map(|label| volume.labels.get(*label)).find(|zones| !zones.is_empty());
        self.unique_name(&Scope {
            name: &volume.name,
            namespace,
            zones: zones.map_or("", String::as_str),
            resource_group: volume.annotations.get(RESOURCE_GROUP).map_or("", String::as_str),
        })
    }

    /// Returns the disk of the volume `name` of a pod in `namespace`.
    pub(super) fn inline_disk(&self, name: &str, namespace: &str) -> Option<Disk> {
        let unique_name = self.unique_name(&Scope { name, namespace, ..Scope::default() })?;
        let Some(id) = CsiId::of(&unique_name) else {
            return Some(Disk { unique_name, name: name.into(), is_shared: true, inline_spec: None });
        };
        let mode = match self.plugin {
            Plugin::AzureFile => "ReadWriteMany",
            Plugin::GcePd | Plugin::Portworx if self.fields.read_only() => "ReadOnlyMany",
            _ => "ReadWriteOnce",
        };
        let name = match self.plugin {
            Plugin::AzureDisk | Plugin::AzureFile => id.handle.to_string(),
            Plugin::GcePd => format!("{}-{}", id.driver, self.fields.pd_name()),
            _ => format!("{}-{}", id.driver, id.handle),
        };
        let csi = self.inline_source(id, namespace);
        let spec = json!({"accessModes": [mode], "csi": csi, "volumeMode": "Filesystem"});
        let is_shared = mode != "ReadWriteOnce";
        Some(Disk { unique_name, name: name.into(), is_shared, inline_spec: Some(spec) })
    }

    fn inline_source(&self, id: CsiId<'_>, namespace: &str) -> core::CSIPersistentVolumeSource {
        let fields = &self.fields;
        let mut csi = core::CSIPersistentVolumeSource::from(json!({"driver": id.driver, "volumeHandle": id.handle}));
        csi.set_fs_type(fields.fs_type());
        if fields.read_only() && self.plugin != Plugin::Portworx {
            csi.set_read_only(true);
        }
        if self.plugin == Plugin::AzureFile {
            *csi.node_stage_secret_ref_mut() = json!({"name": fields.secret_name(), "namespace": namespace}).into();
        }
        let mut add_attribute = |key: &str, value: &str| {
            csi.volume_attributes_mut().insert(key, value);
        };
        match self.plugin {
            Plugin::GcePd if fields.partition() == 0 => add_attribute("partition", ""),
            Plugin::AwsEbs | Plugin::GcePd => add_attribute("partition", &fields.partition().to_string()),
            Plugin::AzureDisk => {
                add_attribute("kind", "Managed");
                if !fields.caching_mode().is_empty() {
                    add_attribute("cachingmode", fields.caching_mode());
                }
                if let Some(fs_type) = fields.fs_type() {
                    add_attribute("fstype", fs_type);
                }
            }
            Plugin::AzureFile => add_attribute("sharename", fields.share_name()),
            Plugin::Vsphere if !fields.storage_policy_name().is_empty() => {
                add_attribute("storagepolicyname", fields.storage_policy_name());
            }
            _ => {}
        }
        csi
    }

    /// Returns `None` for a source that the kubelet cannot translate either.
    fn unique_name(&self, scope: &Scope<'_>) -> Option<Arc<str>> {
        let fields = &self.fields;
        let handle: String = match self.plugin {
            Plugin::AwsEbs => ebs_handle(fields.volume_id())?.into(),
            Plugin::AzureDisk if fields.kind().is_some_and(|kind| !kind.eq_ignore_ascii_case("Managed")) => {
                return None;
            }
            Plugin::AzureDisk => fields.disk_uri().into(),
            Plugin::AzureFile => azure_file_handle(fields, scope)?,
            Plugin::Cinder | Plugin::Portworx => fields.volume_id().into(),
            Plugin::GcePd => format!("projects/UNSPECIFIED/{}/disks/{}", gce_location(scope.zones)?, fields.pd_name()),
            Plugin::Vsphere => fields.volume_path().into(),
            Plugin::FibreChannel => return Some(fibre_channel_name(fields).into()),
            Plugin::Iscsi => {
                let target = format!("{}:{}:{}", fields.target_portal(), fields.iqn(), fields.lun());
                return Some(format!("{ISCSI_PREFIX}{target}").into());
            }
        };
        Some(CsiId { driver: self.migration()?.driver, handle: &handle }.unique_name())
    }
}

/// Accepts a plain ID, and `aws://ZONE/ID` with an optional zone.
fn ebs_handle(volume_id: &str) -> Option<&str> {
    let Some(address) = volume_id.strip_prefix("aws://") else { return Some(volume_id) };
    let (_zone, path) = address.split(['?', '#']).next()?.split_once('/')?;
    Some(path.trim_matches('/')).filter(|id| id.starts_with("vol-") && !id.contains('/'))
}

fn azure_file_handle(fields: &SourceFields, scope: &Scope<'_>) -> Option<String> {
    let secret = fields.secret_name();
    let generated = secret.split_once("azure-storage-account-").and_then(|(_, rest)| rest.rsplit_once("-secret"));
    let account = generated.map(|(account, _)| account).filter(|account| !account.is_empty()).unwrap_or(secret);
    let namespace = fields.secret_namespace().unwrap_or(scope.namespace);
    (!namespace.is_empty())
        .then(|| [scope.resource_group, account, fields.share_name(), scope.name, namespace].join("#"))
}

/// A regional disk has several zones of one region, such as `us-east1-b__us-east1-c`.
fn gce_location(zones: &str) -> Option<String> {
    if !zones.contains("__") {
        return Some(format!("zones/{}", if zones.is_empty() { "UNSPECIFIED" } else { zones }));
    }
    let mut regions = zones.split("__").map(|zone| zone.rsplit_once('-').map_or("", |(region, _)| region));
    let region = regions.next().filter(|region| region.matches('-').count() == 1)?;
    regions.all(|other| other == region).then(|| format!("regions/{region}"))
}

fn fibre_channel_name(fields: &SourceFields) -> String {
    let joined = |names: &List<String>| names.iter().collect::<Vec<_>>().join(" ");
    match joined(fields.target_wwns()).as_str() {
        "" => format!("{FIBRE_CHANNEL_PREFIX}[{}]", joined(fields.wwids())),
        targets => format!("{FIBRE_CHANNEL_PREFIX}[{targets}]:{}", fields.lun()),
    }
}
