//! Binds claims to volumes, requests new volumes from provisioners, and releases volumes of deleted claims.
//!
//! Volumes of a class with the binding mode `WaitForFirstConsumer` are chosen by the scheduler, which also writes the
//! node for new ones.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::Object;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, Keyed, ObjectMeta};
use serde_json::{Value, json};

use super::informers::{StorageInformers, is_claim};
use super::matching;
use super::migration::{self, MIGRATED_TO};
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::{Events, Notice};
use crate::view::{AnyObject, Migration, StorageClass, Volume, VolumeClaim};

/// Interval of the checks of a volume whose claim is not in the cache. Kubernetes checks all volumes this often.
const RESYNC_PERIOD: Duration = Duration::from_secs(15);

/// Annotation of bound claims.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Annotation of claims and volumes whose reference to each other was not written by a user.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// Annotation of volumes with the provisioner that created them.
pub(super) const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Annotation of claims with the node for which the scheduler wants a volume.
pub(super) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Annotation of claims with the provisioner that creates their volume.
pub(super) const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const PROVISIONER_BETA: &str = "volume.beta.kubernetes.io/storage-provisioner";

/// Step for a claim.
#[derive(Debug)]
enum ClaimStep {
    Bind(Arc<Volume>),
    /// The claim has no class: give it the default one.
    SetClass(String),
    /// Ask this provisioner for a volume.
    Provision(String),
    Pending(Option<Notice>),
    /// The volume of a bound claim does not exist any more, or belongs to another claim.
    Lost(Notice),
}

/// What a claim can be bound to.
struct Surroundings<'a> {
    volumes: &'a [Arc<Volume>],
    class: Option<&'a StorageClass>,
    default_class: Option<&'a StorageClass>,
    /// Pods that use the claim and have no node.
    waiting_pods: Vec<String>,
}

fn claim_step(claim: &VolumeClaim, around: &Surroundings<'_>) -> ClaimStep {
    let name = claim.spec.volume_name.as_str();
    let annotations = &claim.metadata.annotations;
    let named = around.volumes.iter().find(|volume| *volume.metadata.name == *name);
    if annotations.contains_key(BIND_COMPLETED) {
        let lost = |reason, message: &str| ClaimStep::Lost(Notice::warning(reason, message));
        return match named {
            _ if name.is_empty() => {
                lost("ClaimLost", "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!")
            }
            None => lost("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"),
            Some(volume) if volume.spec.claim_ref.as_ref().is_none_or(|one| *one.uid == *claim.metadata.uid) => {
                ClaimStep::Bind(volume.clone())
            }
            Some(_) => lost("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"),
        };
    }
    if name.is_empty() {
        return unbound_step(claim, around);
    }
    match named {
        None => ClaimStep::Pending(None),
        Some(volume) if volume.is_for(&claim.metadata) => ClaimStep::Bind(volume.clone()),
        Some(volume) if volume.spec.claim_ref.is_some() => {
            let message = format!("volume {name:?} already bound to a different claim.");
            ClaimStep::Pending(Some(Notice::warning("FailedBinding", message)))
        }
        Some(volume) => match matching::check(claim, volume) {
            Ok(()) => ClaimStep::Bind(volume.clone()),
            Err(difference) => {
                let message = format!("Cannot bind to requested volume {name:?}: {difference}");
                ClaimStep::Pending(Some(Notice::warning("VolumeMismatch", message)))
            }
        },
    }
}

/// Returns the step for a claim that names no volume.
fn unbound_step(claim: &VolumeClaim, around: &Surroundings<'_>) -> ClaimStep {
    let waits = around.class.is_some_and(StorageClass::waits_for_consumer);
    if let Some(volume) = matching::find(claim, around.volumes, waits) {
        return ClaimStep::Bind(volume);
    }
    if let Some(class) = around.default_class.filter(|_| !claim.has_class()) {
        return ClaimStep::SetClass(class.metadata.name.to_string());
    }
    if waits && !claim.metadata.annotations.contains_key(SELECTED_NODE) {
        return ClaimStep::Pending(Some(match around.waiting_pods.as_slice() {
            [] => Notice::normal("WaitForFirstConsumer", "waiting for first consumer to be created before binding"),
            [pod] => Notice::normal("WaitForPodScheduled", format!("waiting for pod {pod} to be scheduled")),
            pods => {
                Notice::normal("WaitForPodScheduled", format!("waiting for pods {} to be scheduled", pods.join(",")))
            }
        }));
    }
    if claim.class().is_empty() {
        let message = "no persistent volumes available for this claim and no storage class is set";
        return ClaimStep::Pending(Some(Notice::normal("FailedBinding", message)));
    }
    match around.class {
        None => {
            let message = format!("storageclass.storage.k8s.io {:?} not found", claim.class());
            ClaimStep::Pending(Some(Notice::warning("ProvisioningFailed", message)))
        }
        Some(class) if let Some(driver) = Migration::driver_of(&class.provisioner) => {
            ClaimStep::Provision(driver.to_string())
        }
        Some(class) if class.provisioner.starts_with("kubernetes.io/") => {
            let message = format!("no volume plugin matched name: {}", class.provisioner);
            ClaimStep::Pending(Some(Notice::warning("ProvisioningFailed", message)))
        }
        Some(class) => ClaimStep::Provision(class.provisioner.clone()),
    }
}

/// Step for a volume.
#[derive(Debug, PartialEq)]
enum VolumeStep {
    Phase(&'static str),
    /// The claim does not exist any more. Apply the reclaim policy.
    Release,
    /// The claim is bound to another volume. Remove the reference, or only its uid if a user wrote it.
    Unbind {
        keep_name: bool,
    },
    /// The claim must be bound first.
    SyncClaim,
    Mismatch,
}

fn volume_step(volume: &Volume, claim: Option<&VolumeClaim>) -> VolumeStep {
    let Some(reference) = &volume.spec.claim_ref else { return VolumeStep::Phase("Available") };
    if reference.uid.is_empty() {
        return VolumeStep::Phase("Available");
    }
    let Some(claim) = claim.filter(|claim| *claim.metadata.uid == *reference.uid) else { return VolumeStep::Release };
    let annotations = &volume.metadata.annotations;
    if claim.spec.volume_name.is_empty() {
        return if matching::has_same_mode(claim, volume) { VolumeStep::SyncClaim } else { VolumeStep::Mismatch };
    }
    if *claim.spec.volume_name == *volume.metadata.name {
        return VolumeStep::Phase("Bound");
    }
    let is_deleted = volume.spec.persistent_volume_reclaim_policy == "Delete";
    if is_deleted && annotations.contains_key(PROVISIONED_BY) {
        return VolumeStep::Release;
    }
    VolumeStep::Unbind { keep_name: !annotations.contains_key(BOUND_BY_CONTROLLER) }
}

/// Returns the path of a volume that Kubernetes' own plugin for `hostPath` would have to delete.
fn host_path_to_delete(volume: &Volume) -> Option<&str> {
    let annotation = |name: &str| volume.metadata.annotations.get(name).map_or("", String::as_str);
    let is_own =
        matches!(annotation(PROVISIONED_BY), "" | "kubernetes.io/host-path") && annotation(MIGRATED_TO).is_empty();
    let source = volume.spec.host_path.as_ref().filter(|_| is_own)?;
    (volume.spec.persistent_volume_reclaim_policy == "Delete").then_some(&source.path)
}

/// Returns the phase and event of a released volume that no external provisioner deletes.
fn reclaim_failure(volume: &Volume) -> Option<Notice> {
    if let Some(path) = host_path_to_delete(volume) {
        let is_temporary = path.split_once("/tmp/").is_some_and(|(_, rest)| !rest.is_empty());
        let message = format!("host_path deleter only supports /tmp/.+ but received provided {path}");
        return (!is_temporary).then(|| Notice::warning("VolumeFailedDelete", message));
    }
    let provisioner = volume.metadata.annotations.get(PROVISIONED_BY);
    let is_external = volume.spec.csi.is_some() || provisioner.is_some_and(|name| !name.starts_with("kubernetes.io/"));
    match volume.spec.persistent_volume_reclaim_policy.as_str() {
        // The CSI driver that has taken over the volume reclaims it.
        _ if volume.metadata.annotations.get(MIGRATED_TO).is_some_and(|driver| !driver.is_empty()) => None,
        "Retain" => None,
        "Delete" if is_external => None,
        "Delete" => {
            let name = &volume.metadata.name;
            let message =
                format!("error getting deleter volume plugin for volume {name:?}: no deletable volume plugin matched");
            Some(Notice::warning("VolumeFailedDelete", message))
        }
        "Recycle" => Some(Notice::warning("VolumeFailedRecycle", "No recycler plugin found for the volume!")),
        _ => {
            Some(Notice::warning("VolumeUnknownReclaimPolicy", "Volume has unrecognized PersistentVolumeReclaimPolicy"))
        }
    }
}

/// The binder. Its keys are those of claims and volumes.
pub(crate) struct VolumeBinder {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
    events: Events,
}

impl VolumeBinder {
    pub(crate) fn new(storage: &Arc<StorageInformers>) -> Arc<VolumeBinder> {
        let this = Arc::new(VolumeBinder {
            storage: storage.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, "persistentvolume-controller"),
        });
        this.on_change(&storage.claims, |this, delta| {
            let key = Key::from(delta.latest().metadata.key());
            this.queue.add(key.clone());
            // A claim can be deleted, or take another volume, before it names the one that refers to it.
            this.queue_each(this.storage.volumes_by_claim.get(&*key));
            for claim in [&delta.old, &delta.new].into_iter().flatten() {
                if !claim.spec.volume_name.is_empty() {
                    this.queue.add(claim.spec.volume_name.as_str().into());
                }
            }
        });
        this.on_change(&storage.volumes, |this, delta| {
            let volume = delta.latest();
            this.queue.add(volume.metadata.name.clone());
            // A claim whose volume has lost the reference binds it again, before another one can take it.
            if let Some(earlier) = delta.old.as_ref().and_then(|old| old.claim_key()) {
                this.queue.add(earlier.into());
            }
            if let Some(claim) = volume.claim_key() {
                this.queue.add(claim.into());
            } else if volume.status.phase == "Available" {
                this.sync_unbound();
            }
        });
        this.on_change(&storage.classes, |this, _| this.sync_unbound());
        this
    }

    /// Queues all claims without a volume.
    fn sync_unbound(&self) {
        self.queue_each(self.storage.unbound_claims.get(&()));
    }

    /// Patches an object that must not have changed since it was read. Returns the new version.
    async fn patch<T: Keyed>(&self, gvr: &Gvr, meta: &ObjectMeta, part: &str, mut patch: Value) -> Result<T, Error> {
        let metadata = AnyObject::of_mut(&mut patch).metadata_mut();
        metadata.set_uid(&*meta.uid);
        metadata.set_resource_version(&*meta.resource_version);
        self.storage.context.api(gvr).patch_part(meta, part, &patch).await
    }

    /// Applies [`migration::handover`], and returns the current object.
    async fn hand_over<T: Keyed>(&self, gvr: &Gvr, object: Arc<T>, provisioner_keys: &[&str]) -> Result<Arc<T>, Error> {
        let Some(patch) = migration::handover(object.meta(), provisioner_keys) else { return Ok(object) };
        self.patch::<T>(gvr, object.meta(), "", patch).await.map(Arc::new)
    }

    async fn set_phase(&self, volume: &Volume, phase: &str, message: &str) -> Result<(), Error> {
        if volume.status.phase != phase {
            let message = Some(message).filter(|message| !message.is_empty());
            let patch = json!({"status": {"phase": phase, "message": message}});
            self.patch::<Volume>(&Gvr::VOLUMES, &volume.metadata, "status", patch).await?;
        }
        Ok(())
    }

    /// Completes the references of volume and claim to each other. Each write is skipped if it was done before.
    async fn bind(&self, volume: &Volume, claim: &VolumeClaim) -> Result<(), Error> {
        let is_complete = volume.spec.claim_ref.as_ref().is_some_and(|one| *one.uid == *claim.metadata.uid);
        let written;
        let volume = if is_complete {
            volume
        } else {
            let meta = &claim.metadata;
            let mut patch = json!({"spec": {"claimRef": {
                "apiVersion": "v1", "kind": Gvr::VOLUME_CLAIMS.kind, "namespace": meta.namespace, "name": meta.name,
                "uid": meta.uid, "resourceVersion": meta.resource_version,
            }}});
            if volume.spec.claim_ref.is_none() {
                AnyObject::of_mut(&mut patch).metadata_mut().annotations_mut().insert(BOUND_BY_CONTROLLER, "yes");
            }
            written = self.patch::<Volume>(&Gvr::VOLUMES, &volume.metadata, "", patch).await?;
            &written
        };
        self.set_phase(volume, "Bound", "").await?;
        let is_bound = *claim.spec.volume_name == *volume.metadata.name;
        let written;
        let claim = if is_bound && claim.metadata.annotations.contains_key(BIND_COMPLETED) {
            claim
        } else {
            let mut annotations = json!({BIND_COMPLETED: "yes"});
            if !is_bound {
                annotations[BOUND_BY_CONTROLLER] = json!("yes");
            }
            let patch = json!({
                "metadata": {"annotations": annotations}, "spec": {"volumeName": volume.metadata.name},
            });
            written = self.patch::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, &claim.metadata, "", patch).await?;
            &written
        };
        if claim.status.phase != "Bound" || claim.status.access_modes != volume.spec.access_modes {
            let spec = &volume.spec;
            let status = match claim.status.phase.as_str() {
                // Later changes of the capacity are reported by the component that resizes the volume.
                "Bound" => json!({"phase": "Bound", "accessModes": spec.access_modes}),
                _ => json!({
                    "phase": "Bound", "accessModes": spec.access_modes, "capacity": spec.capacity,
                    "currentVolumeAttributesClassName": spec.volume_attributes_class_name,
                }),
            };
            self.patch::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, &claim.metadata, "status", json!({"status": status}))
                .await?;
        }
        Ok(())
    }

    async fn set_claim_phase(&self, claim: &VolumeClaim, phase: &str) -> Result<(), Error> {
        if claim.status.phase != phase {
            let status = json!({"phase": phase, "accessModes": null, "capacity": null});
            self.patch::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, &claim.metadata, "status", json!({"status": status}))
                .await?;
        }
        Ok(())
    }

    async fn provision(&self, claim: &VolumeClaim, provisioner: &str) -> Result<(), Error> {
        let annotations = &claim.metadata.annotations;
        let provisions = self.storage.context.config.dynamic_provisioning;
        if !provisions || annotations.get(PROVISIONER).is_some_and(|known| known == provisioner) {
            return self.set_claim_phase(claim, "Pending").await;
        }
        let patch = json!({"metadata": {"annotations": {PROVISIONER: provisioner, PROVISIONER_BETA: provisioner}}});
        let written = self.patch::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, &claim.metadata, "", patch).await;
        if let Some(error) = written.as_ref().err().filter(|error| !error.is_stale()) {
            let message = format!("Error saving claim: {error}");
            self.events.warning(&Gvr::VOLUME_CLAIMS, &claim.metadata, "ProvisioningFailed", &message);
        }
        let written = written?;
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the \
             system administrator. If volume creation is delayed, please verify that the provisioner is running and \
             correctly registered."
        );
        self.events.record(&Gvr::VOLUME_CLAIMS, &written.metadata, &Notice::normal("ExternalProvisioning", message));
        Ok(())
    }

    async fn sync_claim(&self, claim: &VolumeClaim) -> Result<(), Error> {
        let storage = &self.storage;
        let class = storage.classes.get(claim.class());
        let default_class = if claim.has_class() { None } else { storage.default_class() };
        let is_bound = claim.metadata.annotations.contains_key(BIND_COMPLETED) || !claim.spec.volume_name.is_empty();
        let volumes = if is_bound {
            storage.volumes.get(&claim.spec.volume_name).into_iter().collect()
        } else {
            storage.volumes.all()
        };
        let mut waiting_pods = Vec::new();
        if !is_bound && class.as_ref().is_some_and(|class| class.waits_for_consumer()) {
            let pods = storage.pods_by_claim.get(&*claim.metadata.key());
            let waiting = pods.iter().filter(|pod| pod.node.is_empty() && pod.is_active());
            waiting_pods.extend(waiting.map(|pod| pod.metadata.name.to_string()));
            waiting_pods.sort_unstable();
        }
        let around = Surroundings {
            volumes: &volumes,
            class: class.as_deref(),
            default_class: default_class.as_deref(),
            waiting_pods,
        };
        let meta = &claim.metadata;
        let mut step = claim_step(claim, &around);
        if matches!(step, ClaimStep::Lost(_)) && claim.status.phase != "Lost" && !claim.spec.volume_name.is_empty() {
            // The cache can have the bound claim before it has the write that bound the volume.
            let live = storage.context.api(&Gvr::VOLUMES).get_live("", &claim.spec.volume_name).await?.map(Arc::new);
            step = claim_step(claim, &Surroundings { volumes: live.as_slice(), ..around });
        }
        match step {
            ClaimStep::Bind(volume) => self.bind(&volume, claim).await,
            ClaimStep::SetClass(class) => {
                let patch = json!({"spec": {"storageClassName": class}});
                self.patch::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, meta, "", patch).await.map(|_| ())
            }
            ClaimStep::Provision(provisioner) => self.provision(claim, &provisioner).await,
            ClaimStep::Pending(notice) => {
                if let Some(notice) = notice {
                    self.events.record(&Gvr::VOLUME_CLAIMS, meta, &notice);
                }
                self.set_claim_phase(claim, "Pending").await
            }
            ClaimStep::Lost(notice) => {
                if claim.status.phase != "Lost" {
                    self.set_claim_phase(claim, "Lost").await?;
                    self.events.record(&Gvr::VOLUME_CLAIMS, meta, &notice);
                }
                Ok(())
            }
        }
    }

    /// Returns the claim of a volume, if the cache has it with the uid that the volume names.
    fn cached_claim_of(&self, volume: &Volume) -> Option<Arc<VolumeClaim>> {
        let reference = volume.spec.claim_ref.as_ref()?;
        self.storage.claims.get(&volume.claim_key()?).filter(|claim| *claim.metadata.uid == *reference.uid)
    }

    /// Returns the claim of a volume. The API is asked if the cache does not have it.
    async fn claim_of(&self, volume: &Volume) -> Result<Option<Arc<VolumeClaim>>, Error> {
        let Some(reference) = volume.spec.claim_ref.as_ref().filter(|one| !one.uid.is_empty()) else {
            return Ok(None);
        };
        if let Some(claim) = self.cached_claim_of(volume) {
            return Ok(Some(claim));
        }
        if matches!(volume.status.phase.as_str(), "Released" | "Failed") {
            return Ok(None);
        }
        let claim =
            self.storage.context.api(&Gvr::VOLUME_CLAIMS).get_live(&reference.namespace, &reference.name).await?;
        Ok(claim.map(Arc::new))
    }

    async fn sync_volume(&self, volume: &Volume, claim: Option<&VolumeClaim>) -> Result<(), Error> {
        let meta = &volume.metadata;
        match volume_step(volume, claim) {
            VolumeStep::Phase(phase) => self.set_phase(volume, phase, "").await,
            VolumeStep::SyncClaim => {
                self.queue.add(volume.claim_key().unwrap_or_default().into());
                Ok(())
            }
            VolumeStep::Mismatch => {
                let claim = volume.spec.claim_ref.as_ref().map_or("", |one| one.name.as_str());
                let message = format!(
                    "Cannot bind PersistentVolume to requested PersistentVolumeClaim {claim:?} due to incompatible \
                     volumeMode."
                );
                self.events.record(&Gvr::VOLUMES, meta, &Notice::warning("VolumeMismatch", message));
                Ok(())
            }
            VolumeStep::Unbind { keep_name } => {
                let patch = if keep_name {
                    json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}})
                } else {
                    json!({"metadata": {"annotations": {BOUND_BY_CONTROLLER: null}}, "spec": {"claimRef": null}})
                };
                let volume = self.patch::<Volume>(&Gvr::VOLUMES, meta, "", patch).await?;
                self.set_phase(&volume, "Available", "").await
            }
            VolumeStep::Release => match reclaim_failure(volume) {
                _ if volume.status.phase == "Failed" => Ok(()),
                // Only the object goes: the path names a folder of a node, not of this machine.
                None if volume.status.phase == "Released" && host_path_to_delete(volume).is_some() => {
                    // The policy or the claim can have changed since.
                    self.storage.context.api(&Gvr::VOLUMES).delete_if_unchanged(meta).await
                }
                None => self.set_phase(volume, "Released", "").await,
                Some(notice) => {
                    self.set_phase(volume, "Failed", &notice.message).await?;
                    self.events.record(&Gvr::VOLUMES, meta, &notice);
                    Ok(())
                }
            },
        }
    }
}

queued!(VolumeBinder, "persistent volume");

impl Controller for VolumeBinder {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if is_claim(key) {
            if let Some(claim) = self.storage.claims.get(key) {
                let claim = self.hand_over(&Gvr::VOLUME_CLAIMS, claim, &[PROVISIONER, PROVISIONER_BETA]).await?;
                self.sync_claim(&claim).await?;
            }
        } else if let Some(volume) = self.storage.volumes.get(key) {
            let volume = self.hand_over(&Gvr::VOLUMES, volume, &[PROVISIONED_BY]).await?;
            let claim = self.claim_of(&volume).await?;
            self.sync_volume(&volume, claim.as_deref()).await?;
            // A claim that is created and deleted between two lists of the cache causes no event.
            if claim.is_some() && self.cached_claim_of(&volume).is_none() {
                return Ok(Some(RESYNC_PERIOD));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::super::matching::tests::{claim, volume};
    use super::*;

    fn class(name: &str, provisioner: &str, mode: &str) -> StorageClass {
        let text = json!({"metadata": {"name": name}, "provisioner": provisioner, "volumeBindingMode": mode});
        serde_json::from_str(&text.to_string()).unwrap()
    }

    fn step(claim: &VolumeClaim, volumes: &[Arc<Volume>], class: Option<&StorageClass>) -> ClaimStep {
        claim_step(claim, &Surroundings { volumes, class, default_class: None, waiting_pods: Vec::new() })
    }

    fn notice(step: ClaimStep) -> (&'static str, String) {
        match step {
            ClaimStep::Pending(Some(notice)) | ClaimStep::Lost(notice) => (notice.reason, notice.message),
            other => panic!("{other:?}"),
        }
    }

    fn annotated(mut claim: VolumeClaim, name: &str) -> VolumeClaim {
        claim.metadata.annotations.insert(name.into(), "yes".into());
        claim
    }

    #[test]
    fn claims_are_bound_or_provisioned() {
        let free = [volume("pv", "1Gi", json!({}))];
        assert!(matches!(step(&claim(json!({})), &free, None), ClaimStep::Bind(_)));
        let fast = claim(json!({"storageClassName": "fast"}));
        let now = class("fast", "example.com/disk", "Immediate");
        assert!(matches!(step(&fast, &free, Some(&now)), ClaimStep::Provision(name) if name == "example.com/disk"));
        let late = class("fast", "example.com/disk", "WaitForFirstConsumer");
        assert_eq!(notice(step(&fast, &free, Some(&late))).0, "WaitForFirstConsumer");
        let selected = annotated(fast.clone(), SELECTED_NODE);
        assert!(matches!(step(&selected, &free, Some(&late)), ClaimStep::Provision(_)));
        let message = "storageclass.storage.k8s.io \"fast\" not found".to_string();
        assert_eq!(notice(step(&fast, &free, None)), ("ProvisioningFailed", message));
        let none = class("fast", "kubernetes.io/no-provisioner", "Immediate");
        assert_eq!(notice(step(&fast, &free, Some(&none))).0, "ProvisioningFailed");
        assert_eq!(notice(step(&claim(json!({"storageClassName": ""})), &[], None)).0, "FailedBinding");
    }

    #[test]
    fn the_default_class_is_for_claims_without_one() {
        let standard = class("standard", "example.com/disk", "Immediate");
        let assigned = |claim: &VolumeClaim| {
            let default_class = Some(&standard);
            let around = Surroundings { volumes: &[], class: None, default_class, waiting_pods: Vec::new() };
            matches!(claim_step(claim, &around), ClaimStep::SetClass(name) if name == "standard")
        };
        assert!(assigned(&claim(json!({}))));
        assert!(!assigned(&claim(json!({"storageClassName": ""}))));
    }

    #[test]
    fn a_named_volume_is_used_if_it_is_free_and_fits() {
        let named = claim(json!({"volumeName": "pv"}));
        assert!(matches!(step(&named, &[], None), ClaimStep::Pending(None)));
        assert!(matches!(step(&named, &[volume("pv", "1Gi", json!({}))], None), ClaimStep::Bind(_)));
        assert_eq!(notice(step(&named, &[volume("pv", "1Mi", json!({}))], None)).0, "VolumeMismatch");
        let taken = volume("pv", "1Gi", json!({"claimRef": {"name": "other", "namespace": "n", "uid": "o"}}));
        assert_eq!(notice(step(&named, &[taken], None)).0, "FailedBinding");
    }

    #[test]
    fn a_bound_claim_can_lose_its_volume() {
        let bound = annotated(claim(json!({"volumeName": "pv"})), BIND_COMPLETED);
        let reference = |uid: &str| json!({"claimRef": {"name": "data", "namespace": "n", "uid": uid}});
        assert!(matches!(step(&bound, &[volume("pv", "1Gi", reference("cu"))], None), ClaimStep::Bind(_)));
        assert_eq!(notice(step(&bound, &[], None)).0, "ClaimLost");
        assert_eq!(notice(step(&bound, &[volume("pv", "1Gi", reference("x"))], None)).0, "ClaimMisbound");
    }

    #[test]
    fn volumes_follow_their_claim() {
        let reference = json!({"claimRef": {"name": "data", "namespace": "n", "uid": "cu"}});
        let bound = volume("pv", "1Gi", reference);
        assert_eq!(volume_step(&volume("pv", "1Gi", json!({})), None), VolumeStep::Phase("Available"));
        assert_eq!(volume_step(&bound, None), VolumeStep::Release);
        assert_eq!(volume_step(&bound, Some(&claim(json!({})))), VolumeStep::SyncClaim);
        assert_eq!(volume_step(&bound, Some(&claim(json!({"volumeName": "pv"})))), VolumeStep::Phase("Bound"));
        let elsewhere = claim(json!({"volumeName": "other"}));
        assert_eq!(volume_step(&bound, Some(&elsewhere)), VolumeStep::Unbind { keep_name: true });
        let mut newer = claim(json!({"volumeName": "pv"}));
        newer.metadata.uid = "newer".into();
        assert_eq!(volume_step(&bound, Some(&newer)), VolumeStep::Release);
    }

    #[test]
    fn the_reclaim_policy_needs_somebody_to_carry_it_out() {
        let reason = |spec: Value| reclaim_failure(&volume("pv", "1Gi", spec)).map_or("", |notice| notice.reason);
        assert_eq!(reason(json!({"persistentVolumeReclaimPolicy": "Retain"})), "");
        let csi = json!({"driver": "d", "volumeHandle": "h"});
        assert_eq!(reason(json!({"persistentVolumeReclaimPolicy": "Delete", "csi": csi})), "");
        assert_eq!(reason(json!({"persistentVolumeReclaimPolicy": "Delete"})), "VolumeFailedDelete");
        assert_eq!(reason(json!({"persistentVolumeReclaimPolicy": "Recycle"})), "VolumeFailedRecycle");
    }
}
