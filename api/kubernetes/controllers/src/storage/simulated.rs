//! Simulated CSI driver: provisions, attaches, resizes and deletes volumes that exist only as API objects.
//!
//! It stands for the controller part of a real driver (provisioner, attacher and resizer). Its storage class is the
//! default one. Volumes belong to the zone of the node for which they were created, as cloud disks do.
//!
//! Where a CSINode describes the disk driver of a cloud, volumes have that driver's name, topology and limits.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::storage::CSINode;
use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::{Value, json};

use super::binder::{PROVISIONED_BY, PROVISIONER, SELECTED_NODE};
use super::cloud_disks::{self, DiskDriver};
use super::expansion::wants_more;
use super::informers::{StorageInformers, is_claim};
use crate::config::Config;
use crate::control::{self, guard};
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{AnyObject, Node, StorageClass, Volume, VolumeAttachment, VolumeClaim};

/// Name of the driver.
const DRIVER: &str = "disk.sim.kelson.dev";
/// Name of the default storage class.
const CLASS: &str = "standard";
/// Finalizer of volumes that the driver has created.
const FINALIZER: &str = "external-provisioner.volume.kubernetes.io/finalizer";
const ZONE: &str = "topology.kubernetes.io/zone";
/// Key of the run that creates the driver's objects.
const INSTALL: &str = "install ";
/// Prefix of the keys of attachments. Other keys are those of claims and volumes.
const ATTACHMENT_KEY: &str = "attachment ";

/// The simulated driver.
pub(super) struct SimulatedDriver {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
    events: Events,
}

/// Returns whether the driver creates a volume for a claim now. `aliases`: other provisioners whose claims it serves.
fn is_wanted(claim: &VolumeClaim, class: Option<&StorageClass>, aliases: &[String]) -> bool {
    let annotations = &claim.metadata.annotations;
    claim.spec.volume_name.is_empty()
        && !claim.metadata.is_terminating()
        && annotations.get(PROVISIONER).is_some_and(|name| name == DRIVER || aliases.iter().any(|alias| alias == name))
        && class.is_some_and(|class| !class.waits_for_consumer() || annotations.contains_key(SELECTED_NODE))
}

/// Whether the simulated driver attaches the volumes of a driver.
pub(super) fn stands_in_for(config: &Config, driver: &str) -> bool {
    config.simulated_storage && (driver == DRIVER || config.simulated_provisioners.iter().any(|alias| alias == driver))
}

fn in_zone(zone: &str) -> Value {
    json!({"key": ZONE, "operator": "In", "values": [zone]})
}

/// Returns the volume for a claim. `topology`: the requirement for the nodes that reach it.
fn volume_body(claim: &VolumeClaim, class: &StorageClass, driver: &str, topology: Option<Value>) -> Value {
    let meta = &claim.metadata;
    let spec = &claim.spec;
    let name = format!("pvc-{}", meta.uid);
    let attributes = (driver != DRIVER).then_some(&class.parameters);
    let affinity =
        topology.map(|expression| json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}}));
    json!({
        "apiVersion": "v1", "kind": Gvr::VOLUMES.kind,
        "metadata": {"name": name, "annotations": {PROVISIONED_BY: DRIVER}, "finalizers": [FINALIZER]},
        "spec": {
            "capacity": {"storage": spec.resources.requests.get("storage")},
            "accessModes": spec.access_modes,
            "volumeMode": spec.volume_mode,
            "volumeAttributesClassName": spec.volume_attributes_class_name,
            "persistentVolumeReclaimPolicy": match class.reclaim_policy.as_str() {
                "" => "Delete",
                policy => policy,
            },
            "storageClassName": class.metadata.name,
            "mountOptions": Some(&class.mount_options).filter(|options| !options.is_empty()),
            "nodeAffinity": affinity,
            "claimRef": {
                "apiVersion": "v1", "kind": Gvr::VOLUME_CLAIMS.kind, "namespace": meta.namespace, "name": meta.name,
                "uid": meta.uid, "resourceVersion": meta.resource_version,
            },
            "csi": {"driver": driver, "volumeHandle": name, "fsType": "ext4", "volumeAttributes": attributes},
        },
    })
}

impl SimulatedDriver {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<SimulatedDriver> {
        let this = Arc::new(SimulatedDriver {
            storage: storage.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, DRIVER),
        });
        // At the start the classes may be unknown yet. The run looks at them.
        this.queue_if(&storage.claims, |claim| claim.spec.volume_name.is_empty() || wants_more(claim));
        this.queue_if(&storage.volumes, is_own);
        this.on_change(&storage.attachments, |this, delta| {
            let attachment = delta.latest();
            let attacher = &attachment.spec.attacher;
            if !stands_in_for(&this.storage.context.config, attacher) {
                return;
            }
            if delta.new.is_none() {
                this.queue.add(attachment.spec.source.persistent_volume_name.as_str().into());
                // Another disk may wait for its place.
                let others = this.storage.attachments_by_node.get(attachment.spec.node_name.as_str());
                for other in others.iter().filter(|other| other.spec.attacher == *attacher && !other.status.attached) {
                    this.queue.add(format!("{ATTACHMENT_KEY}{}", other.metadata.name).into());
                }
            } else if !attachment.status.attached {
                this.queue.add(format!("{ATTACHMENT_KEY}{}", attachment.metadata.name).into());
            }
        });
        this
    }

    /// Creates the CSIDriver and the storage class, if they are absent.
    pub(super) fn install(&self) {
        self.queue.add(INSTALL.into());
    }

    async fn create_if_absent(&self, gvr: &Gvr, object: Value) -> Result<(), Error> {
        let mut object = AnyObject::from(object);
        object.set_api_version(gvr.api_version());
        object.set_kind(gvr.kind);
        match self.storage.context.api(gvr).create("", &object).await {
            // An API server without storage resources needs no driver.
            Err(error) if !error.is_already_exists() && !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }

    async fn create_objects(&self) -> Result<(), Error> {
        let driver = json!({
            "metadata": {"name": DRIVER},
            "spec": {"attachRequired": true, "podInfoOnMount": false, "volumeLifecycleModes": ["Persistent"]},
        });
        self.create_if_absent(&Gvr::CSI_DRIVERS, driver).await?;
        let is_default = self.storage.default_class().is_none().to_string();
        let class = json!({
            "metadata": {"name": CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": is_default}},
            "provisioner": DRIVER, "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": true,
        });
        self.create_if_absent(&Gvr::STORAGE_CLASSES, class).await
    }

    async fn disk_driver(&self, name: &str, node: &str) -> Result<Option<DiskDriver>, Error> {
        if name == DRIVER {
            return Ok(None);
        }
        let found: Option<CSINode> = self.storage.context.api(&Gvr::CSI_NODES).get_live("", node).await?;
        Ok(found.and_then(|found| DiskDriver::of(&found, name)))
    }

    /// The topology of a new disk of a cloud. `None` if a node that may need it lacks the driver.
    async fn disk_topology(&self, class: &StorageClass, selected: Option<&Arc<Node>>) -> Result<Option<Value>, Error> {
        let nodes = selected.map_or_else(|| self.storage.context.nodes.all(), |node| vec![node.clone()]);
        let Some(first) = nodes.first() else { return Ok(None) };
        let driver = self.disk_driver(&class.provisioner, &first.metadata.name).await?;
        let driver =
            driver.filter(|driver| nodes.iter().all(|node| node.metadata.labels.contains_key(&driver.topology_key)));

        let is_zone_redundant = cloud_disks::sku(&class.parameters).is_some_and(|sku| sku.ends_with("_ZRS"));
        Ok(driver.map(|driver| driver.topology(selected.filter(|_| !is_zone_redundant).map(Arc::as_ref))))
    }

    async fn provision(&self, claim: &VolumeClaim) -> Result<(), Error> {
        let Some(class) = self.storage.classes.get(claim.class()) else { return Ok(()) };
        let meta = &claim.metadata;
        let message = format!("External provisioner is provisioning volume for claim \"{}\"", meta.key());
        self.events.normal(&Gvr::VOLUME_CLAIMS, meta, "Provisioning", &message);
        let node = meta.annotations.get(SELECTED_NODE).and_then(|node| self.storage.context.nodes.get(node));
        let zone = node.as_ref().and_then(|node| node.metadata.labels.get(ZONE)).map(String::as_str);
        let body = match self.disk_topology(&class, node.as_ref()).await? {
            Some(topology) => volume_body(claim, &class, &class.provisioner, Some(topology)),
            None => volume_body(claim, &class, DRIVER, zone.map(in_zone)),
        };
        match self.storage.context.api(&Gvr::VOLUMES).create("", &body).await {
            Err(error) if !error.is_already_exists() => {
                let message = format!("failed to provision volume with StorageClass {:?}: {error}", claim.class());
                self.events.warning(&Gvr::VOLUME_CLAIMS, meta, "ProvisioningFailed", &message);
                return Err(error.into());
            }
            _ => {}
        }
        let message = format!("Successfully provisioned volume pvc-{}", meta.uid);
        self.events.normal(&Gvr::VOLUME_CLAIMS, meta, "ProvisioningSucceeded", &message);
        Ok(())
    }

    /// Gives a volume and its claim the requested size.
    async fn resize(&self, claim: &VolumeClaim) -> Result<(), Error> {
        let Some(volume) = self.storage.volumes.get(&claim.spec.volume_name).filter(|volume| is_own(volume)) else {
            return Ok(());
        };
        let size = claim.spec.resources.requests.get("storage");
        if volume.capacity() < claim.requested() {
            let patch = json!({"metadata": guard(&volume.metadata), "spec": {"capacity": {"storage": size}}});
            self.storage.context.api(&Gvr::VOLUMES).patch(&volume.metadata, &patch).await?;
        }
        let status = json!({"capacity": {"storage": size}});
        self.storage.context.api(&Gvr::VOLUME_CLAIMS).set_status_if_unchanged(&claim.metadata, status).await?;
        let message = "MountVolume.NodeExpandVolume succeeded for volume";
        let message = format!("{message} {:?}", volume.metadata.name);
        self.events.normal(&Gvr::VOLUME_CLAIMS, &claim.metadata, "FileSystemResizeSuccessful", &message);
        Ok(())
    }

    /// Deletes a volume that its claim has released, when it is attached to no node.
    async fn reclaim(&self, volume: &Volume) -> Result<(), Error> {
        let meta = &volume.metadata;
        let spec = &volume.spec;
        if !self.storage.attachments_by_volume.get(&*meta.name).is_empty() {
            // The deletion of the attachment queues the volume again.
            return Ok(());
        }
        let is_released = volume.status.phase == "Released" && spec.persistent_volume_reclaim_policy == "Delete";
        if is_released && !meta.is_terminating() {
            return self.storage.context.api(&Gvr::VOLUMES).delete_if_unchanged(meta).await;
        }
        let is_free = volume.status.phase != "Bound" && meta.is_terminating();
        if is_free && control::has_finalizer(meta, FINALIZER) {
            self.storage.context.api(&Gvr::VOLUMES).remove_finalizer(meta, FINALIZER).await?;
        }
        Ok(())
    }

    /// Why the node cannot take a disk now.
    fn refusal(&self, attachment: &VolumeAttachment, driver: &DiskDriver) -> Option<String> {
        let node = attachment.spec.node_name.as_str();
        let unsupported = |one: &VolumeAttachment| {
            let volume = self.storage.volumes.get(&one.spec.source.persistent_volume_name)?;
            driver.unsupported(&volume).map(String::from)
        };
        if let Some(sku) = unsupported(attachment) {
            let skus = &driver.skus;
            return Some(format!(
                "node {node} takes no disks of the type {sku}, only {skus}; use another class or pool"
            ));
        }

        // Attachments are made side by side, so the earlier ones count before they are complete.
        let others = self.storage.attachments_by_node.get(node);
        let ahead = others.iter().filter(|other| {
            let is_earlier = other.metadata.revision() < attachment.metadata.revision() && unsupported(other).is_none();
            let is_other = other.metadata.name != attachment.metadata.name;
            is_other && other.spec.attacher == attachment.spec.attacher && (other.status.attached || is_earlier)
        });
        let most = driver.max_disks;
        (ahead.count() >= most).then(|| format!("node {node} takes at most {most} data disks; use a larger VM size"))
    }

    async fn attach(&self, name: &str) -> Result<(), Error> {
        let Some(attachment) = self.storage.attachments.get(name) else { return Ok(()) };
        if attachment.status.attached || attachment.metadata.is_terminating() {
            return Ok(());
        }
        let driver = self.disk_driver(&attachment.spec.attacher, &attachment.spec.node_name).await?;
        let reported = attachment.status.attach_error.as_ref();
        let status = match driver.and_then(|driver| self.refusal(&attachment, &driver)) {
            Some(message) if reported.is_some_and(|error| error.message == message) => return Ok(()),
            Some(message) => json!({"attachError": {"message": message}}),
            None => json!({"attached": true, "attachError": null}),
        };
        self.storage.context.api(&Gvr::VOLUME_ATTACHMENTS).set_status(&attachment.metadata, status).await
    }
}

fn is_own(volume: &Volume) -> bool {
    let provisioner = volume.metadata.annotations.get(PROVISIONED_BY);
    volume.spec.csi.as_ref().zip(provisioner).is_some_and(|(csi, by)| csi.driver == DRIVER || by == DRIVER)
}

queued!(SimulatedDriver, "simulated CSI driver");

impl Controller for SimulatedDriver {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if **key == *INSTALL {
            self.create_objects().await?;
        } else if let Some(name) = key.strip_prefix(ATTACHMENT_KEY) {
            self.attach(name).await?;
        } else if is_claim(key) {
            let Some(claim) = self.storage.claims.get(key) else { return Ok(None) };
            let aliases = &self.storage.context.config.simulated_provisioners;
            if is_wanted(&claim, self.storage.classes.get(claim.class()).as_deref(), aliases) {
                self.provision(&claim).await?;
            } else if wants_more(&claim) {
                self.resize(&claim).await?;
            }
        } else if let Some(volume) = self.storage.volumes.get(key).filter(|volume| is_own(volume)) {
            self.reclaim(&volume).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::super::matching::tests::claim;
    use super::*;

    fn class(mode: &str) -> StorageClass {
        let text = json!({"metadata": {"name": CLASS}, "provisioner": DRIVER, "volumeBindingMode": mode});
        serde_json::from_str(&text.to_string()).unwrap()
    }

    #[test]
    fn volumes_are_created_when_the_binder_and_the_scheduler_ask() {
        let mut wanted = claim(json!({"storageClassName": CLASS}));
        assert!(!is_wanted(&wanted, Some(&class("Immediate")), &[]));
        wanted.metadata.annotations.insert(PROVISIONER.into(), "other".into());
        assert!(!is_wanted(&wanted, Some(&class("Immediate")), &[]));
        assert!(is_wanted(&wanted, Some(&class("Immediate")), &["other".into()]));
        wanted.metadata.annotations.insert(PROVISIONER.into(), DRIVER.into());
        assert!(is_wanted(&wanted, Some(&class("Immediate")), &[]));
        assert!(!is_wanted(&wanted, Some(&class("WaitForFirstConsumer")), &[]));
        wanted.metadata.annotations.insert(SELECTED_NODE.into(), "n".into());
        assert!(is_wanted(&wanted, Some(&class("WaitForFirstConsumer")), &[]));
        wanted.spec.volume_name = "pv".into();
        assert!(!is_wanted(&wanted, Some(&class("Immediate")), &[]));
    }

    #[test]
    fn a_volume_has_the_properties_of_claim_class_and_zone() {
        let body = volume_body(&claim(json!({})), &class("Immediate"), DRIVER, Some(in_zone("z1")));
        assert_eq!(
            (&body["metadata"]["name"], &body["spec"]["capacity"]["storage"]),
            (&json!("pvc-cu"), &json!("1Gi"))
        );
        assert_eq!(body["spec"]["persistentVolumeReclaimPolicy"], "Delete");
        let term = &body["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"][0];
        assert_eq!(term["matchExpressions"][0]["values"], json!(["z1"]));
        assert_eq!(volume_body(&claim(json!({})), &class(""), DRIVER, None)["spec"]["nodeAffinity"], Value::Null);
    }
}
