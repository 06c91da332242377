//! Volume claims, volumes and storage classes, reduced to the fields that the scheduler uses.

use std::sync::Arc;

use kelson_sched::{
    AccessModes, ClaimReference, Disk, InTreePlugin, NodeSelectorTerm, Operator, PodTemplate, PodVolume, Requirement,
    StorageCapacity, StorageClass, Volume, VolumeAttachment, VolumeClaim,
};
use kelson_wire::kube::{Keyed, ObjectMeta, quantity};
use serde::{Deserialize, Deserializer};

use crate::convert;
use crate::raw::{Meta, PodSpec, StringMap, Text, shared};
use crate::volumes::raw;

/// Annotation of claims and volumes that takes precedence over `spec.storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
/// Annotation of a claim that the volume controller has bound.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Annotation of a claim: the node on which its volume must be provisioned.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Annotation of a volume whose claim was chosen by a controller, not by a user.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

macro_rules! views {
    ($($(#[$about:meta])* $name:ident($($field:ident: $type:ty),*) from $raw:ident;)*) => {
        $(
            $(#[$about])*
            #[derive(Debug)]
            pub struct $name {
                meta: ObjectMeta,
                $(pub $field: $type,)*
            }

            impl Keyed for $name {
                fn meta(&self) -> &ObjectMeta {
                    &self.meta
                }
            }

            impl<'de> Deserialize<'de> for $name {
                fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                    Ok(raw::$raw::deserialize(deserializer)?.into())
                }
            }
        )*
    };
}

views! {
    /// A PersistentVolumeClaim.
    ClaimView(claim: VolumeClaim) from Claim;
    /// A PersistentVolume.
    VolumeView(volume: Volume, by_controller: bool) from Volume;
    /// A StorageClass.
    ClassView(class: StorageClass) from Class;
    /// A CSIDriver, with whether it reports its storage capacity.
    DriverView(tracks_capacity: bool) from Driver;
    /// A CSINode, with the maximum number of volumes by driver.
    LimitsView(limits: Vec<(Arc<str>, i64)>) from CsiNode;
    /// A CSIStorageCapacity.
    CapacityView(capacity: StorageCapacity) from Capacity;
    /// A VolumeAttachment. `None` if it does not refer to a PersistentVolume.
    AttachmentView(attachment: Option<VolumeAttachment>) from Attachment;
}

/// Keeps only the metadata that the scheduler uses.
fn slim(meta: ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: meta.name,
        namespace: meta.namespace,
        uid: meta.uid,
        resource_version: meta.resource_version,
        deletion_timestamp: meta.deletion_timestamp,
        ..ObjectMeta::default()
    }
}

fn some(text: &Text<'_>) -> Option<Arc<str>> {
    (!text.is_empty()).then(|| shared(text))
}

fn class(meta: &ObjectMeta, field: &Text<'_>) -> Arc<str> {
    meta.annotations.get(CLASS_ANNOTATION).map_or_else(|| shared(field), |class| class.as_str().into())
}

fn modes(modes: &[Text<'_>]) -> AccessModes {
    modes.iter().fold(AccessModes::default(), |all, mode| {
        all.and(match mode.as_str() {
            "ReadWriteOnce" => AccessModes::READ_WRITE_ONCE,
            "ReadOnlyMany" => AccessModes::READ_ONLY_MANY,
            "ReadWriteMany" => AccessModes::READ_WRITE_MANY,
            "ReadWriteOncePod" => AccessModes::READ_WRITE_ONCE_POD,
            _ => AccessModes::default(),
        })
    })
}

fn bytes(list: &StringMap<'_>) -> Option<i64> {
    let amount = list.0.iter().find(|(name, _)| *name == "storage").map(|(_, amount)| amount)?;
    quantity::units(amount)
}

impl From<raw::Claim<'_>> for ClaimView {
    fn from(raw: raw::Claim<'_>) -> ClaimView {
        let meta = raw.metadata;
        let annotation = |name: &str| meta.annotations.get(name);
        let claim = VolumeClaim {
            uid: meta.uid.clone(),
            class: class(&meta, &raw.spec.storage_class_name),
            volume: some(&raw.spec.volume_name),
            bind_completed: annotation(BIND_COMPLETED).is_some(),
            lost: raw.status.phase == "Lost",
            terminating: meta.is_terminating(),
            access_modes: modes(&raw.spec.access_modes),
            size: bytes(&raw.spec.resources.requests),
            block: raw.spec.volume_mode == "Block",
            selector: raw.spec.selector.as_ref().map(convert::selector),
            attributes_class: shared(&raw.spec.volume_attributes_class_name),
            selected_node: annotation(SELECTED_NODE).map(|node| node.as_str().into()),
            owner: meta.controller().map(|owner| owner.uid.as_str().into()),
        };
        ClaimView { claim, meta: slim(meta) }
    }
}

impl From<raw::Volume<'_>> for VolumeView {
    fn from(raw: raw::Volume<'_>) -> VolumeView {
        let meta = raw.metadata;
        let spec = raw.spec;
        let affinity = spec.node_affinity.and_then(|affinity| affinity.required);
        let volume = Volume {
            capacity: bytes(&spec.capacity).unwrap_or(0),
            class: class(&meta, &spec.storage_class_name),
            access_modes: modes(&spec.access_modes),
            block: spec.volume_mode == "Block",
            attributes_class: shared(&spec.volume_attributes_class_name),
            labels: meta.labels.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect(),
            affinity: affinity.map(|required| required.node_selector_terms.iter().map(convert::term).collect()),
            claim: spec.claim_ref.map(|claim| ClaimReference {
                namespace: shared(&claim.namespace),
                name: shared(&claim.name),
                uid: shared(&claim.uid),
            }),
            available: raw.status.phase == "Available",
            terminating: meta.is_terminating(),
            csi: spec.csi.map(|csi| (shared(&csi.driver), shared(&csi.volume_handle))),
            migrated: migrated(&spec.source),
        };
        let by_controller = meta.annotations.contains_key(BOUND_BY_CONTROLLER);
        VolumeView { volume, by_controller, meta: slim(meta) }
    }
}

impl From<raw::Class<'_>> for ClassView {
    fn from(raw: raw::Class<'_>) -> ClassView {
        let expression = |one: &raw::TopologyExpression<'_>| Requirement {
            key: shared(&one.key),
            operator: Operator::In,
            values: one.values.iter().map(shared).collect(),
        };
        let term = |term: &raw::TopologyTerm<'_>| NodeSelectorTerm {
            expressions: term.match_label_expressions.iter().map(expression).collect(),
            fields: Vec::new(),
        };
        let class = StorageClass {
            provisioner: shared(&raw.provisioner),
            wait_for_consumer: raw.volume_binding_mode == "WaitForFirstConsumer",
            allowed_topologies: raw.allowed_topologies.iter().map(term).collect(),
        };
        ClassView { class, meta: slim(raw.metadata) }
    }
}

impl From<raw::Driver> for DriverView {
    fn from(raw: raw::Driver) -> DriverView {
        DriverView { tracks_capacity: raw.spec.storage_capacity, meta: slim(raw.metadata) }
    }
}

impl From<raw::CsiNode<'_>> for LimitsView {
    fn from(raw: raw::CsiNode<'_>) -> LimitsView {
        let limit = |driver: &raw::NodeDriver<'_>| Some((shared(&driver.name), driver.allocatable.as_ref()?.count?));
        LimitsView { limits: raw.spec.drivers.iter().filter_map(limit).collect(), meta: slim(raw.metadata) }
    }
}

impl From<raw::Capacity<'_>> for CapacityView {
    fn from(raw: raw::Capacity<'_>) -> CapacityView {
        // The largest possible volume, or else the remaining capacity.
        let limit = raw.maximum_volume_size.as_ref().or(raw.capacity.as_ref());
        let capacity = StorageCapacity {
            class: shared(&raw.storage_class_name),
            topology: raw.node_topology.as_ref().map(convert::selector),
            limit: limit.and_then(|amount| quantity::units(amount)),
        };
        CapacityView { capacity, meta: slim(raw.metadata) }
    }
}

impl From<raw::Attachment<'_>> for AttachmentView {
    fn from(raw: raw::Attachment<'_>) -> AttachmentView {
        let attachment = some(&raw.spec.source.persistent_volume_name).map(|volume| VolumeAttachment {
            node: shared(&raw.spec.node_name),
            driver: shared(&raw.spec.attacher),
            volume,
        });
        AttachmentView { attachment, meta: slim(raw.metadata) }
    }
}

/// Returns the CSI driver and the volume handle of a volume of a migrated in-tree plugin.
fn migrated(source: &crate::raw::Volume<'_>) -> Option<(Arc<str>, Arc<str>)> {
    let (plugin, handle) = if let Some(disk) = &source.aws_elastic_block_store {
        // The ID can be written as `aws://ZONE/ID`.
        (InTreePlugin::AwsEbs, disk.volume_id.as_str().rsplit('/').next()?)
    } else if let Some(disk) = &source.gce_persistent_disk {
        (InTreePlugin::GcePd, disk.pd_name.as_str())
    } else if let Some(disk) = &source.azure_disk {
        (InTreePlugin::AzureDisk, disk.disk_uri.as_str())
    } else if let Some(disk) = &source.cinder {
        (InTreePlugin::Cinder, disk.volume_id.as_str())
    } else {
        (InTreePlugin::Portworx, source.portworx_volume.as_ref()?.volume_id.as_str())
    };
    Some((plugin.driver().into(), handle.into()))
}

/// Returns the volumes of a pod that affect scheduling.
pub fn uses(meta: &Meta<'_>, spec: &PodSpec<'_>) -> Vec<PodVolume> {
    let mut uses = Vec::new();
    for volume in &spec.volumes {
        if let Some(claim) = &volume.persistent_volume_claim {
            uses.push(PodVolume::Claim(shared(&claim.claim_name)));
        } else if volume.ephemeral.is_some() {
            uses.push(PodVolume::Ephemeral(format!("{}-{}", &*meta.name, &*volume.name).into()));
        } else if let Some(disk) = &volume.gce_persistent_disk {
            uses.push(PodVolume::Disk(Disk::Gce { name: shared(&disk.pd_name), read_only: disk.read_only }));
        } else if let Some(disk) = &volume.aws_elastic_block_store {
            uses.push(PodVolume::Disk(Disk::Ebs { id: shared(&disk.volume_id) }));
        } else if let Some(disk) = &volume.iscsi {
            uses.push(PodVolume::Disk(Disk::Iscsi { iqn: shared(&disk.iqn), read_only: disk.read_only }));
        } else if let Some(disk) = &volume.rbd {
            uses.push(PodVolume::Disk(Disk::Rbd {
                monitors: disk.monitors.iter().map(shared).collect(),
                // Default of the API server.
                pool: some(&disk.pool).unwrap_or_else(|| "rbd".into()),
                image: shared(&disk.image),
                read_only: disk.read_only,
            }));
        }
    }
    uses
}

/// Adds a pod's volumes to its template.
pub fn complete(template: &mut PodTemplate, meta: &Meta<'_>, spec: &PodSpec<'_>) {
    template.volumes = uses(meta, spec);
    template.migrated_volumes = spec.volumes.iter().filter_map(migrated).collect();
    let owns = template.volumes.iter().any(|volume| matches!(volume, PodVolume::Ephemeral(_)));
    template.uid = owns.then(|| shared(&meta.uid));
}

#[cfg(test)]
mod tests {
    use kelson_sched::LabelSelector;

    use super::*;

    fn read<T: for<'de> Deserialize<'de>>(json: &str) -> T {
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
    }

    #[test]
    fn an_in_tree_volume_has_the_handle_of_its_driver() {
        for (source, driver, handle) in [
            (r#""awsElasticBlockStore":{"volumeID":"aws://zone/vol-1"}"#, "ebs.csi.aws.com", "vol-1"),
            (r#""gcePersistentDisk":{"pdName":"data"}"#, "pd.csi.storage.gke.io", "data"),
            (r#""azureDisk":{"diskName":"d","diskURI":"/disks/d"}"#, "disk.csi.azure.com", "/disks/d"),
            (r#""cinder":{"volumeID":"c"}"#, "cinder.csi.openstack.org", "c"),
            (r#""portworxVolume":{"volumeID":"p"}"#, "pxd.portworx.com", "p"),
        ] {
            let view: VolumeView = read(&format!(r#"{{"spec":{{"capacity":{{"storage":"1"}},{source}}}}}"#));
            assert_eq!(view.volume.migrated, Some((driver.into(), handle.into())));
            let pod: crate::view::PodView = read(&format!(r#"{{"spec":{{"volumes":[{{"name":"v",{source}}}]}}}}"#));
            assert_eq!(pod.template.migrated_volumes, [(driver.into(), handle.into())]);
        }
    }

    #[test]
    fn a_claim_is_read_in_full() {
        let view: ClaimView = read(
            r#"{"metadata":{"name":"data-db-0","namespace":"shop","uid":"c1","resourceVersion":"42",
                "annotations":{"pv.kubernetes.io/bind-completed":"yes","volume.kubernetes.io/selected-node":"n1"},
                "ownerReferences":[{"uid":"p0"},{"uid":"p1","controller":true}]},
              "spec":{"accessModes":["ReadWriteOnce","ReadWriteOncePod"],"storageClassName":"fast","volumeName":"pv-1",
                "volumeMode":"Block","volumeAttributesClassName":"gold","resources":{"requests":{"storage":"10Gi"}},
                "selector":{"matchLabels":{"tier":"a"}}},
              "status":{"phase":"Lost"}}"#,
        );
        let claim = view.claim;
        assert_eq!((&*claim.uid, &*claim.class, claim.volume.as_deref()), ("c1", "fast", Some("pv-1")));
        assert!(claim.bind_completed && claim.lost && claim.block && !claim.terminating);
        assert_eq!(claim.access_modes, AccessModes::READ_WRITE_ONCE.and(AccessModes::READ_WRITE_ONCE_POD));
        assert_eq!((claim.size, claim.selected_node.as_deref()), (Some(10 << 30), Some("n1")));
        assert_eq!((claim.owner.as_deref(), &*claim.attributes_class), (Some("p1"), "gold"));
        assert_eq!(claim.selector, Some(LabelSelector::of_pairs([("tier", "a")])));
        assert_eq!(view.meta.revision(), 42);
        let bare: ClaimView = read(
            r#"{"metadata":{"name":"a","annotations":{"volume.beta.kubernetes.io/storage-class":"old"}},
              "spec":{"storageClassName":"new","accessModes":null,"selector":null}}"#,
        );
        assert_eq!((&*bare.claim.class, bare.claim.size, bare.claim.volume), ("old", None, None));
    }

    #[test]
    fn a_volume_is_read_in_full() {
        let view: VolumeView = read(
            r#"{"metadata":{"name":"pv-1","labels":{"topology.kubernetes.io/zone":"a","b":"c"},
                "annotations":{"pv.kubernetes.io/bound-by-controller":"yes"}},
              "spec":{"capacity":{"storage":"1Ti"},"accessModes":["ReadWriteMany"],"storageClassName":"fast",
                "claimRef":{"namespace":"shop","name":"data","uid":"c1"},
                "csi":{"driver":"d.example.com","volumeHandle":"h"},
                "nodeAffinity":{"required":{"nodeSelectorTerms":[{"matchExpressions":[
                  {"key":"host","operator":"In","values":["n1"]}]}]}}},
              "status":{"phase":"Available"}}"#,
        );
        let volume = view.volume;
        assert_eq!(
            (volume.capacity, &*volume.class, volume.available, view.by_controller),
            (1 << 40, "fast", true, true)
        );
        assert_eq!(volume.labels, [("b".into(), "c".into()), ("topology.kubernetes.io/zone".into(), "a".into())]);
        assert_eq!(volume.affinity.as_ref().map(|terms| terms[0].expressions.len()), Some(1));
        assert_eq!(volume.claim.as_ref().map(|claim| &*claim.uid), Some("c1"));
        assert_eq!(volume.csi, Some(("d.example.com".into(), "h".into())));
        assert_eq!(read::<VolumeView>(r#"{"metadata":{"name":"a"},"spec":{"nodeAffinity":{}}}"#).volume.affinity, None);
    }

    #[test]
    fn what_is_around_volumes_is_read_in_full() {
        let class: ClassView = read(
            r#"{"metadata":{"name":"fast"},"provisioner":"d.example.com","volumeBindingMode":"WaitForFirstConsumer",
              "allowedTopologies":[{"matchLabelExpressions":[{"key":"zone","values":["a","b"]}]}]}"#,
        );
        assert!(class.class.wait_for_consumer);
        assert_eq!(class.class.allowed_topologies[0].expressions[0].values.len(), 2);
        let driver: DriverView = read(r#"{"metadata":{"name":"d"},"spec":{"storageCapacity":true}}"#);
        assert!(driver.tracks_capacity);
        let limits: LimitsView = read(
            r#"{"metadata":{"name":"n1"},"spec":{"drivers":[{"name":"d","allocatable":{"count":3}},{"name":"e"},
              {"name":"f","allocatable":{}}]}}"#,
        );
        assert_eq!(limits.limits, [("d".into(), 3)]);
        let capacity = |more: &str| -> StorageCapacity {
            let json = format!(r#"{{"metadata":{{"name":"c"}},"storageClassName":"fast","nodeTopology":{{}}{more}}}"#);
            read::<CapacityView>(&json).capacity
        };
        assert_eq!(capacity(r#","capacity":"2Gi""#).limit, Some(2 << 30));
        assert_eq!(capacity(r#","capacity":"2Gi","maximumVolumeSize":"1Gi""#).limit, Some(1 << 30));
        assert_eq!((capacity("").limit, capacity("").topology), (None, Some(LabelSelector::default())));
        let attachment = |source: &str| -> Option<VolumeAttachment> {
            let json =
                format!(r#"{{"metadata":{{"name":"a"}},"spec":{{"attacher":"d","nodeName":"n1","source":{source}}}}}"#);
            read::<AttachmentView>(&json).attachment
        };
        let volume = attachment(r#"{"persistentVolumeName":"pv-1"}"#).unwrap();
        assert_eq!((&*volume.driver, &*volume.node, &*volume.volume), ("d", "n1", "pv-1"));
        assert_eq!(attachment(r#"{"inlineVolumeSpec":{}}"#), None);
    }
}
