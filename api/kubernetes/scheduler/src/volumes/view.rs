//! Volume claims, volumes and storage classes, reduced to the fields that the scheduler uses.

use std::sync::Arc;

use kelson_objects::{List, Map, Object, core, meta, storage};
use kelson_sched::{
    AccessModes, ClaimReference, Disk, InTreePlugin, NodeSelectorTerm, Operator, PodTemplate, PodVolume, Requirement,
    StorageCapacity, StorageClass, Volume, VolumeAttachment, VolumeClaim,
};
use kelson_wire::kube::{ObjectMeta, quantity};

use crate::convert::{self, object_meta, texts};
use crate::raw::{Meta, PodSpec, shared};

/// Annotation of claims and volumes that takes precedence over `spec.storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
/// Annotation of a claim that the volume controller has bound.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Annotation of a claim: the node on which its volume must be provisioned.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Annotation of a volume whose claim was chosen by a controller, not by a user.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

macro_rules! views {
    ($($(#[$about:meta])* $name:ident($($field:ident: $type:ty),*) from $source:ty;)*) => {
        $(
            $(#[$about])*
            #[derive(Debug)]
            pub struct $name {
                meta: ObjectMeta,
                $(pub $field: $type,)*
            }

            convert::keyed!($name from $source);
        )*
    };
}

views! {
    /// A PersistentVolumeClaim.
    ClaimView(claim: VolumeClaim) from core::PersistentVolumeClaim;
    /// A PersistentVolume.
    VolumeView(volume: Volume, by_controller: bool) from core::PersistentVolume;
    /// A StorageClass.
    ClassView(class: StorageClass) from storage::StorageClass;
    /// A CSIDriver, with whether it reports its storage capacity, and whether nodes must have it.
    DriverView(tracks_capacity: bool, is_required: bool) from storage::CSIDriver;
    /// A CSINode, with the maximum number of volumes by driver, and the names of all drivers.
    LimitsView(limits: Vec<(Arc<str>, i64)>, drivers: Vec<Arc<str>>) from storage::CSINode;
    /// A CSIStorageCapacity, with its free bytes.
    CapacityView(capacity: StorageCapacity, free: Option<i64>) from storage::CSIStorageCapacity;
    /// A VolumeAttachment. `None` if it does not refer to a PersistentVolume.
    AttachmentView(attachment: Option<VolumeAttachment>) from storage::VolumeAttachment;
}

fn some(text: &str) -> Option<Arc<str>> {
    (!text.is_empty()).then(|| text.into())
}

fn class(metadata: &meta::ObjectMeta, field: &str) -> Arc<str> {
    metadata.annotations().get(CLASS_ANNOTATION).unwrap_or(field).into()
}

fn modes(modes: &List<String>) -> AccessModes {
    modes.iter().fold(AccessModes::default(), |all, mode| {
        all.and(match mode {
            "ReadWriteOnce" => AccessModes::READ_WRITE_ONCE,
            "ReadOnlyMany" => AccessModes::READ_ONLY_MANY,
            "ReadWriteMany" => AccessModes::READ_WRITE_MANY,
            "ReadWriteOncePod" => AccessModes::READ_WRITE_ONCE_POD,
            _ => AccessModes::default(),
        })
    })
}

fn bytes(amounts: &Map<String>) -> Option<i64> {
    quantity::units(amounts.get("storage")?)
}

impl From<core::PersistentVolumeClaim> for ClaimView {
    fn from(object: core::PersistentVolumeClaim) -> ClaimView {
        let metadata = object.metadata();
        let meta = object_meta(metadata);
        let spec = object.spec();
        let claim = VolumeClaim {
            uid: meta.uid.clone(),
            class: class(metadata, spec.storage_class_name().unwrap_or_default()),
            volume: some(spec.volume_name()),
            bind_completed: metadata.annotations().contains_key(BIND_COMPLETED),
            lost: object.status().phase() == "Lost",
            terminating: meta.is_terminating(),
            access_modes: modes(spec.access_modes()),
            size: bytes(spec.resources().requests()),
            block: spec.volume_mode() == Some("Block"),
            selector: convert::selector(spec.selector()),
            attributes_class: spec.volume_attributes_class_name().unwrap_or_default().into(),
            selected_node: metadata.annotations().get(SELECTED_NODE).map(Arc::from),
            owner: convert::controller_uid(metadata),
        };
        ClaimView { claim, meta }
    }
}

impl From<core::PersistentVolume> for VolumeView {
    fn from(object: core::PersistentVolume) -> VolumeView {
        let metadata = object.metadata();
        let meta = object_meta(metadata);
        let spec = object.spec();
        let volume = Volume {
            capacity: bytes(spec.capacity()).unwrap_or(0),
            class: class(metadata, spec.storage_class_name()),
            access_modes: modes(spec.access_modes()),
            block: spec.volume_mode() == Some("Block"),
            attributes_class: spec.volume_attributes_class_name().unwrap_or_default().into(),
            labels: metadata.labels().iter().map(|(key, value)| (key.into(), value.into())).collect(),
            affinity: super::migration::node_affinity(&object),
            claim: spec.claim_ref().present().map(|claim| ClaimReference {
                namespace: claim.namespace().into(),
                name: claim.name().into(),
                uid: claim.uid().into(),
            }),
            available: object.status().phase() == "Available",
            terminating: meta.is_terminating(),
            csi: spec.csi().present().map(|csi| (csi.driver().into(), csi.volume_handle().into())),
            // The in-tree sources have the fields of a pod's volume.
            migrated: migrated(core::Volume::of(spec.json())),
        };
        VolumeView { volume, by_controller: metadata.annotations().contains_key(BOUND_BY_CONTROLLER), meta }
    }
}

impl From<storage::StorageClass> for ClassView {
    fn from(object: storage::StorageClass) -> ClassView {
        let expression = |one: &core::TopologySelectorLabelRequirement| Requirement {
            key: one.key().into(),
            operator: Operator::In,
            values: texts(one.values()),
        };
        let term = |term: &core::TopologySelectorTerm| NodeSelectorTerm {
            expressions: term.match_label_expressions().iter().map(expression).collect(),
            fields: Vec::new(),
        };
        let class = StorageClass {
            provisioner: object.provisioner().into(),
            wait_for_consumer: object.volume_binding_mode() == Some("WaitForFirstConsumer"),
            allowed_topologies: object.allowed_topologies().iter().map(term).collect(),
        };
        ClassView { class, meta: object_meta(object.metadata()) }
    }
}

impl From<storage::CSIDriver> for DriverView {
    fn from(driver: storage::CSIDriver) -> DriverView {
        let tracks_capacity = driver.spec().storage_capacity() == Some(true);
        let is_required = driver.spec().prevent_pod_scheduling_if_missing() == Some(true);
        DriverView { tracks_capacity, is_required, meta: object_meta(driver.metadata()) }
    }
}

impl From<storage::CSINode> for LimitsView {
    fn from(node: storage::CSINode) -> LimitsView {
        let limit = |driver: &storage::CSINodeDriver| Some((Arc::from(driver.name()), driver.allocatable().count()?));
        let limits = node.spec().drivers().iter().filter_map(limit).collect();
        let drivers = node.spec().drivers().iter().map(|driver| driver.name().into()).collect();
        LimitsView { limits, drivers, meta: object_meta(node.metadata()) }
    }
}

impl From<storage::CSIStorageCapacity> for CapacityView {
    fn from(object: storage::CSIStorageCapacity) -> CapacityView {
        // The largest possible volume, or else the remaining capacity.
        let limit = object.maximum_volume_size().or(object.capacity());
        let capacity = StorageCapacity {
            class: object.storage_class_name().into(),
            topology: convert::selector(object.node_topology()),
            limit: limit.and_then(quantity::units),
        };
        CapacityView {
            capacity,
            free: object.capacity().and_then(quantity::units),
            meta: object_meta(object.metadata()),
        }
    }
}

impl From<storage::VolumeAttachment> for AttachmentView {
    fn from(object: storage::VolumeAttachment) -> AttachmentView {
        let spec = object.spec();
        let attachment = spec.source().persistent_volume_name().and_then(some).map(|volume| VolumeAttachment {
            node: spec.node_name().into(),
            driver: spec.attacher().into(),
            volume,
        });
        AttachmentView { attachment, meta: object_meta(object.metadata()) }
    }
}

/// Returns the CSI driver and the volume handle of a volume of a migrated in-tree plugin.
fn migrated(source: &core::Volume) -> Option<(Arc<str>, Arc<str>)> {
    let (plugin, handle) = if let Some(disk) = source.aws_elastic_block_store().present() {
        // The ID can be written as `aws://ZONE/ID`.
        (InTreePlugin::AwsEbs, disk.volume_id().rsplit('/').next()?)
    } else if let Some(disk) = source.gce_persistent_disk().present() {
        (InTreePlugin::GcePd, disk.pd_name())
    } else if let Some(disk) = source.azure_disk().present() {
        (InTreePlugin::AzureDisk, disk.disk_uri())
    } else if let Some(disk) = source.cinder().present() {
        (InTreePlugin::Cinder, disk.volume_id())
    } else {
        (InTreePlugin::Portworx, source.portworx_volume().present()?.volume_id())
    };
    Some((plugin.driver().into(), handle.into()))
}

/// Returns the volumes of a pod that affect scheduling.
pub fn uses(meta: &Meta<'_>, spec: &PodSpec<'_>) -> Vec<PodVolume> {
    let mut uses = Vec::new();
    for volume in &spec.volumes {
        if let Some(claim) = volume.persistent_volume_claim().present() {
            uses.push(PodVolume::Claim(claim.claim_name().into()));
        } else if volume.ephemeral().is_present() {
            uses.push(PodVolume::Ephemeral(format!("{}-{}", &*meta.name, volume.name()).into()));
        } else if let Some(disk) = volume.gce_persistent_disk().present() {
            uses.push(PodVolume::Disk(Disk::Gce { name: disk.pd_name().into(), read_only: disk.read_only() }));
        } else if let Some(disk) = volume.aws_elastic_block_store().present() {
            uses.push(PodVolume::Disk(Disk::Ebs { id: disk.volume_id().into() }));
        } else if let Some(disk) = volume.iscsi().present() {
            uses.push(PodVolume::Disk(Disk::Iscsi { iqn: disk.iqn().into(), read_only: disk.read_only() }));
        } else if let Some(disk) = volume.rbd().present() {
            uses.push(PodVolume::Disk(Disk::Rbd {
                monitors: texts(disk.monitors()),
                // Default of the API server.
                pool: some(disk.pool()).unwrap_or_else(|| "rbd".into()),
                image: disk.image().into(),
                read_only: disk.read_only(),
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
    use serde::Deserialize;
    use serde_json::{Value, json};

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
    fn an_in_tree_volume_follows_the_zone_label_of_its_driver() {
        const OLD: &str = "failure-domain.beta.kubernetes.io/zone";
        const DRIVER: &str = "topology.cinder.csi.openstack.org/zone";
        let term = json!({"matchExpressions": [{"key": OLD, "operator": "In", "values": ["a"]}]});
        let required = json!({"spec": {"cinder": {}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        let labeled = json!({"metadata": {"labels": {OLD: "a__c"}}, "spec": {"cinder": {}}});
        let fits = |volume: &Value, key: &str, zone: &str| {
            let holds = |one: &Requirement| match one.operator {
                Operator::In => *one.key == *key && one.values.contains(&zone.into()),
                operator => (*one.key == *key) == (operator == Operator::Exists),
            };
            let terms = read::<VolumeView>(&volume.to_string()).volume.affinity;
            terms.is_none_or(|terms| terms.iter().any(|term| term.expressions.iter().all(holds)))
        };
        for volume in [&required, &labeled] {
            assert!(fits(volume, DRIVER, "a") && fits(volume, OLD, "a") && !fits(volume, DRIVER, "b"), "{volume}");
        }
        assert!(!fits(&required, OLD, "b"));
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
