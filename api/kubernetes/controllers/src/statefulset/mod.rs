//! StatefulSet controller: pods with a stable name, network identity and storage.

mod claims;
mod history;
mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::{List, core};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Delta, Gvr, ObjectMeta};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use crate::context::{ControllerContext, join, pod_controller_key};
use crate::control::{self, REVISION_LABEL, or_null};
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::expectation::Expectations;
use crate::ownership;
use crate::revision::{self, NewRevision};
use crate::slow_start::slow_start;
use crate::view::{
    Canonical, ControllerRevision, Pod, StatefulSet, StatefulSetStatus, Template, VolumeClaim, now_seconds,
};
use history::UpdateRevision;
use plan::{Batch, NewPod, Plan, RevisionNames};

/// Minimum time between two runs for one StatefulSet.
const INTERVAL: Duration = Duration::from_millis(50);
/// Label with the name of the pod, so that a Service can select a single one.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

/// Longest part of the name of a revision that comes from its StatefulSet.
const MAX_REVISION_PREFIX: usize = 223;

/// Templates of a StatefulSet and the names of their revisions.
struct Revisions {
    /// Those beyond the limit of the history.
    surplus: Vec<Arc<ControllerRevision>>,
    names: RevisionNames,
    /// Template before the current update.
    current: Value,
}

/// Template of a StatefulSet and uid of a revision.
type EqualTemplates = (Canonical, Arc<str>);

/// A write for a pod, with the reasons of its Events.
#[derive(Clone, Copy)]
struct Verb {
    name: &'static str,
    success: &'static str,
    failure: &'static str,
}

const UPDATE: Verb = Verb { name: "Update", success: "SuccessfulUpdate", failure: "FailedUpdate" };
const DELETE: Verb = Verb { name: "Delete", success: "SuccessfulDelete", failure: "FailedDelete" };

/// The StatefulSet controller.
pub(crate) struct StatefulSets {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    expectations: Expectations,
    /// By uid of the StatefulSet: the revision whose template differs from the current one only by defaults.
    equal_templates: Mutex<FxHashMap<Arc<str>, EqualTemplates>>,
}

impl StatefulSets {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<StatefulSets> {
        let this = Arc::new(StatefulSets {
            context: context.clone(),
            queue: WorkQueue::new(INTERVAL),
            events: Events::new(&context.client, "statefulset-controller"),
            expectations: Expectations::default(),
            equal_templates: Mutex::default(),
        });
        this.on_change(&context.stateful_sets, |this, delta| {
            let meta = &delta.latest().metadata;
            let key: Key = meta.key().into();
            if delta.new.is_none() {
                this.expectations.forget(&key);
                this.equal_templates.lock().remove(&meta.uid);
            }
            this.queue.add(key);
        });
        this.on_change(&context.pods, Self::pod_changed);
        this.on_change(&context.revisions, |this, delta| {
            let Some(orphan) = delta.new.as_ref().filter(|new| new.metadata.controller().is_none()) else { return };
            if let Some((set, _)) = orphan.metadata.name.rsplit_once('-') {
                this.queue.add(join(&orphan.metadata.namespace, set));
            }
        });
        this
    }

    fn pod_changed(&self, delta: &Delta<Pod>) {
        let pod = delta.latest();
        let before = delta.old.as_ref().and_then(|old| old.controller());
        if let Some(before) =
            before.filter(|before| before.kind == Gvr::STATEFUL_SETS.kind && pod.controller() != Some(before))
        {
            self.queue.add(join(&pod.metadata.namespace, &before.name));
        }
        if let Some(key) = pod_controller_key(pod, Gvr::STATEFUL_SETS.kind) {
            self.expectations.observe(&key, delta);
            self.queue.add(key);
        } else if let Some((set, _)) = pod.metadata.name.rsplit_once('-').filter(|_| pod.controller().is_none()) {
            // The pod may be adopted, or its name has become free.
            self.queue_each(self.context.stateful_sets.get(&join(&pod.metadata.namespace, set)));
        }
    }

    /// Returns the pods of a StatefulSet. Orphans with one of its names are adopted.
    async fn claimed(&self, set: &StatefulSet) -> Result<Vec<Arc<Pod>>, Error> {
        let mut candidates = self.context.pods_by_owner.candidates(&set.metadata);
        candidates.orphans.retain(|pod| set.ordinal(&pod.metadata.name).is_some());
        let mut claims = ownership::compare(&set.metadata, &set.spec.selector, candidates);
        let strangers = claims.kept.extract_if(.., |pod| set.ordinal(&pod.metadata.name).is_none());
        claims.released.extend(strangers.filter(|pod| pod.deleted == 0 && !set.metadata.is_terminating()));
        ownership::apply(self.context.api(&Gvr::PODS), &Gvr::STATEFUL_SETS, &set.metadata, claims).await
    }

    /// Records the outcome of a write for a pod, and returns it. A conflict is not worth an Event.
    fn report(&self, set: &StatefulSet, verb: Verb, pod: &str, outcome: Result<(), Error>) -> Result<(), Error> {
        let meta = &set.metadata;
        let step = format!("{} Pod {pod} in StatefulSet {}", verb.name, meta.name);
        match &outcome {
            Ok(()) => self.events.normal(&Gvr::STATEFUL_SETS, meta, verb.success, &format!("{step} successful")),
            Err(error) if error.is_stale() => {}
            Err(error) => {
                self.events.warning(&Gvr::STATEFUL_SETS, meta, verb.failure, &format!("{step} failed error: {error}"));
            }
        }
        outcome
    }

    /// Restores the labels with the name and ordinal of pods, which adopted ones can lack.
    async fn restore_identities(&self, set: &StatefulSet, pods: &[Arc<Pod>]) -> Result<(), Error> {
        for pod in pods.iter().filter(|pod| pod.is_active()) {
            let meta = &pod.metadata;
            if pod.labels.get(POD_NAME).is_none_or(|name| **name != *meta.name) {
                let index = set.ordinal(&meta.name).map(|ordinal| ordinal.to_string());
                let patch = json!({"metadata": {"uid": meta.uid, "labels": {POD_NAME: meta.name, POD_INDEX: index}}});
                let updated = self.context.api(&Gvr::PODS).patch(meta, &patch).await;
                self.report(set, UPDATE, &meta.name, updated)?;
            }
        }
        Ok(())
    }

    /// Updates the revision history. Returns `None` if another run is needed first.
    async fn revisions(&self, set: &StatefulSet, pods: &[Arc<Pod>]) -> Result<Option<Revisions>, Error> {
        let client = &self.context.client;
        let revisions =
            ownership::revisions(&self.context, &Gvr::STATEFUL_SETS, &set.metadata, &set.spec.selector).await?;
        let update = match history::update_revision(set, &revisions) {
            UpdateRevision::Existing(revision, number) => {
                let meta = &revision.metadata;
                if let Some(number) = number {
                    revision::renumber(client, meta, number).await?;
                }
                meta.name.to_string()
            }
            UpdateRevision::New(number) => match revisions.last() {
                Some(newest) if self.adds_only_defaults(set, newest).await? => newest.metadata.name.to_string(),
                _ => match self.create_revision(set, number).await {
                    Ok(Some(name)) => name,
                    Ok(None) => return Ok(None),
                    Err(error) => {
                        // As in Kubernetes, only pods keep a revision in use then. A deleted set may be orphaning both.
                        if error.is_refusal() && !set.metadata.is_terminating() {
                            let surplus = history::surplus(set, &revisions, pods, &[]);
                            revision::delete_all(client, &surplus).await?;
                        }
                        return Err(error);
                    }
                },
            },
        };
        let current = revisions.iter().find(|revision| *revision.metadata.name == *set.status.current_revision);
        let names = RevisionNames {
            current: current.map_or_else(|| update.clone(), |revision| revision.metadata.name.to_string()),
            update,
        };
        let surplus = history::surplus(set, &revisions, pods, &[names.current.as_str(), names.update.as_str()]);
        let current = current.map_or_else(|| set.spec.template.value(), |revision| revision.template_value());
        Ok(Some(Revisions { names, current, surplus }))
    }

    /// Whether the current template is that of a revision, with defaults that a later release added.
    async fn adds_only_defaults(&self, set: &StatefulSet, revision: &ControllerRevision) -> Result<bool, Error> {
        let meta = &set.metadata;
        let key: EqualTemplates = (set.spec.template.canonical(), revision.metadata.uid.clone());
        if self.equal_templates.lock().get(&meta.uid) == Some(&key) {
            return Ok(true);
        }
        if !Template::from(&revision.template_value()).may_equal(&set.spec.template) {
            return Ok(false);
        }
        // Only an edit changes the generation. This needs no dry run, which Kubernetes' default roles forbid.
        let is_unedited = meta.generation == Some(set.status.observed_generation)
            && *set.status.update_revision == *revision.metadata.name;
        let is_equal = is_unedited || {
            let then = revision::dry_run_rollback(self.context.manager_api(&Gvr::STATEFUL_SETS), set, revision).await?;
            then.is_some_and(|then| then.spec.template.canonical() == set.spec.template.canonical())
        };
        if is_equal {
            self.equal_templates.lock().insert(meta.uid.clone(), key);
        }
        Ok(is_equal)
    }

    /// Creates the revision of the current template and returns its name. `None` if the name is used for another
    /// template; the next run uses another name.
    async fn create_revision(&self, set: &StatefulSet, number: i64) -> Result<Option<String>, Error> {
        let meta = &set.metadata;
        let template = &set.spec.template;
        let collisions = set.status.collision_count;
        let minor = self.context.features.minor;
        let hash = template.revision_hash(collisions, minor);
        let name = format!("{}-{hash}", meta.name.get(..MAX_REVISION_PREFIX).unwrap_or(&meta.name));
        let hash_label = ("controller.kubernetes.io/hash", hash.as_str());
        let new = NewRevision { name: &name, number, template, hash_label, collisions, minor };
        let exists = revision::create(self.context.api(&Gvr::STATEFUL_SETS), meta, new).await?;
        Ok(exists.then_some(name))
    }

    /// Creates the missing volume claims of a pod, and returns them.
    async fn ensure_claims(&self, set: &StatefulSet, ordinal: i64) -> Result<Vec<ObjectMeta>, Error> {
        let meta = &set.metadata;
        let mut created = Vec::new();
        for (_, claim) in claims::claims(set, ordinal) {
            let name = claim.metadata().name().to_string();
            if let Some(found) = self.context.volume_claims.get(&join(&meta.namespace, &name)) {
                if found.metadata.is_terminating() {
                    return Err(Error::Invalid(format!("pvc {name} is being deleted")));
                }
                continue;
            }
            match self.context.client.create::<VolumeClaim>(&Gvr::VOLUME_CLAIMS, &meta.namespace, &claim).await {
                Err(error) if !error.is_already_exists() => {
                    let message = format!(
                        "Create Claim {name} for Pod {0}-{ordinal} in StatefulSet {0} failed error: {error}",
                        meta.name
                    );
                    self.events.warning(&Gvr::STATEFUL_SETS, meta, "FailedCreate", &message);
                    return Err(error.into());
                }
                Err(_) => {}
                Ok(claim) => {
                    created.push(claim.metadata);
                    let message =
                        format!("Create Claim {name} Pod {0}-{ordinal} in StatefulSet {0} success", meta.name);
                    self.events.normal(&Gvr::STATEFUL_SETS, meta, "SuccessfulCreate", &message);
                }
            }
        }
        Ok(created)
    }

    /// Gives new claims their owner. As in Kubernetes that is an update, which admission can refuse. A later run then
    /// tries again, and goes no further until it succeeds.
    async fn own_claims(&self, set: &StatefulSet, ordinal: i64, created: Vec<ObjectMeta>) {
        let pod = ObjectMeta { name: format!("{}-{ordinal}", set.metadata.name).into(), ..ObjectMeta::default() };
        for claim in created {
            let Some(owners) = claims::new_owners(&claim, &set.metadata, &pod, claims::owner(set, None)) else {
                continue;
            };
            // The binder may have changed it already.
            let patch = json!({"metadata": {"uid": claim.uid, "ownerReferences": owners}});
            let patched = self.context.api(&Gvr::VOLUME_CLAIMS).patch(&claim, &patch).await;
            if patched.is_err() {
                let _ = self.report(set, UPDATE, &pod.name, patched);
                self.queue.add_after(set.metadata.key().into(), Duration::from_secs(1));
            }
        }
    }

    /// Fails unless the API server has the same spec, and the StatefulSet is not being deleted. An owner reference that
    /// follows from an outdated one would have the garbage collector delete a claim that the user wants to keep.
    async fn confirm_current(&self, set: &StatefulSet) -> Result<(), Error> {
        let meta = &set.metadata;
        let live = self.context.api(&Gvr::STATEFUL_SETS).get_live::<StatefulSet>(&meta.namespace, &meta.name).await?;
        match live.map(|live| live.metadata) {
            Some(live) if live.uid == meta.uid && live.generation == meta.generation && !live.is_terminating() => {
                Ok(())
            }
            _ => Err(Error::Pending(format!("the cache does not have the latest StatefulSet {} yet", meta.key()))),
        }
    }

    /// Updates the owners of the volume claims of existing pods, as the retention policy requires.
    async fn update_claim_owners(&self, set: &StatefulSet, pods: &[Arc<Pod>], plan: &Plan) -> Result<(), Error> {
        for pod in pods {
            let Some(ordinal) = set.ordinal(&pod.metadata.name) else { continue };
            let outcome = self.update_claims_of(set, &pod.metadata, ordinal, plan.reaches(set, ordinal)).await;
            // As in Kubernetes, a pod that is scaled down gets no Event for its claims.
            if !set.wants(ordinal) || matches!(outcome, Ok(false)) {
                outcome?;
            } else {
                self.report(set, UPDATE, &pod.metadata.name, outcome.map(drop))?;
            }
        }
        Ok(())
    }

    /// Updates the owners of the volume claims of one pod. Returns whether there was a change.
    async fn update_claims_of(
        &self,
        set: &StatefulSet,
        pod: &ObjectMeta,
        ordinal: i64,
        is_reached: bool,
    ) -> Result<bool, Error> {
        let meta = &set.metadata;
        let condemned = (!set.wants(ordinal)).then_some(pod);
        let mut is_updated = false;
        for (_, claim) in claims::claims(set, ordinal) {
            let name = claim.metadata().name();
            let Some(found) = self.context.volume_claims.get(&join(&meta.namespace, name)) else { continue };
            let owner = claims::owner(set, condemned);
            if !is_reached && claims::can_wait(&found.metadata, owner.as_ref()) {
                continue;
            }
            let Some(owners) = claims::new_owners(&found.metadata, meta, pod, owner) else { continue };
            self.confirm_current(set).await?;
            let found = &found.metadata;
            let patch = json!({"metadata": {
                "uid": found.uid, "resourceVersion": found.resource_version, "ownerReferences": owners,
            }});
            self.context.api(&Gvr::VOLUME_CLAIMS).patch(found, &patch).await?;
            is_updated = true;
        }
        if is_updated {
            self.warn_of_controllers(set, &pod.name, ordinal);
        }
        Ok(is_updated)
    }

    /// Records an Event for each claim of a pod that the retention policy cannot delete.
    fn warn_of_controllers(&self, set: &StatefulSet, pod: &str, ordinal: i64) {
        for (_, claim) in claims::claims(set, ordinal) {
            let name = claim.metadata().name();
            let found = self.context.volume_claims.get(&join(&set.metadata.namespace, name));
            if found.is_some_and(|found| claims::has_conflicting_controller(set, &found.metadata, pod)) {
                let message = format!(
                    "PersistentVolumeClaim {name} has another controller among its owners, so the retention policy is \
                     ignored for this claim"
                );
                self.events.warning(&Gvr::STATEFUL_SETS, &set.metadata, "ConflictingController", &message);
            }
        }
    }

    async fn create(&self, set: &StatefulSet, revisions: &Revisions, new: NewPod) -> Result<(), Error> {
        let meta = &set.metadata;
        let name = format!("{}-{}", set.metadata.name, new.ordinal);
        for (_, claim) in claims::claims(set, new.ordinal) {
            let key = join(&meta.namespace, claim.metadata().name());
            if self.context.volume_claims.get(&key).is_some_and(|claim| claims::is_doomed(set, &claim.metadata, &name))
            {
                return Err(Error::Pending(format!("the claim {key} is not deleted yet")));
            }
        }
        match self.create_pod(set, revisions, new).await {
            Err(Error::Api(error)) if error.is_already_exists() => return Err(Error::Pending(error.to_string())),
            Err(Error::Api(error)) if error.is_namespace_terminating() => return Err(error.into()),
            Err(error) => {
                let message = format!("Create Pod {name} in StatefulSet {} failed error: {error}", meta.name);
                self.events.warning(&Gvr::STATEFUL_SETS, meta, "FailedCreate", &message);
                // The claims follow the retention policy even without their pod.
                let missing = ObjectMeta { name: name.as_str().into(), ..ObjectMeta::default() };
                self.update_claims_of(set, &missing, new.ordinal, true).await?;
                return Err(error);
            }
            Ok(()) => {}
        }
        self.warn_of_controllers(set, &name, new.ordinal);
        let message = format!("Create Pod {name} in StatefulSet {} successful", meta.name);
        self.events.normal(&Gvr::STATEFUL_SETS, meta, "SuccessfulCreate", &message);
        Ok(())
    }

    async fn create_pod(&self, set: &StatefulSet, revisions: &Revisions, new: NewPod) -> Result<(), Error> {
        let meta = &set.metadata;
        let claims = self.ensure_claims(set, new.ordinal).await?;
        let update = set.spec.template.value();
        let (template, revision) = match new.is_updated {
            true => (&update, &revisions.names.update),
            false => (&revisions.current, &revisions.names.current),
        };
        let body = pod_body(set, template, new.ordinal, revision);
        let created = self.context.create_pod(&meta.namespace, &body).await;
        self.own_claims(set, new.ordinal, claims).await;
        Ok(created.map(drop)?)
    }

    async fn carry_out(&self, key: &Key, set: &StatefulSet, revisions: &Revisions, plan: &Plan) -> Result<(), Error> {
        for ordinal in &plan.pending {
            self.own_claims(set, *ordinal, self.ensure_claims(set, *ordinal).await?).await;
        }
        if plan.create.is_empty() && plan.delete.is_empty() {
            return Ok(());
        }
        self.expectations.expect(key, plan.create.len(), plan.delete.iter().map(|pod| pod.metadata.uid.clone()));
        let mut created = 0;
        let mut outcome: Result<(), Error> = Ok(());
        let mut deleted: Result<(), Error> = Ok(());
        for Batch { create, delete } in plan::batches(set, plan) {
            if outcome.is_err() || deleted.is_err() {
                delete.iter().for_each(|pod| self.expectations.deleted(key, &pod.metadata.uid));
                continue;
            }
            let (count, result) =
                slow_start(create.len(), create.len(), async |at| self.create(set, revisions, create[at]).await).await;
            (created, outcome) = (created + count, result);
            let (_, result) = slow_start(delete.len(), 1, async |at| {
                let pod = &delete[at].metadata;
                let deleted = self.context.api(&Gvr::PODS).delete(pod).await;
                self.report(set, DELETE, &pod.name, deleted)
            })
            .await;
            deleted = result;
        }
        self.expectations.created(key, plan.create.len() - created);
        if deleted.is_err() {
            self.expectations.forget(key);
        }
        match outcome {
            Err(Error::Api(error)) if error.is_namespace_terminating() => deleted,
            outcome => outcome.and(deleted),
        }
    }

    async fn write_status(&self, set: &StatefulSet, status: &StatefulSetStatus) -> Result<(), Error> {
        if *status == set.status {
            return Ok(());
        }
        let status = json!({
            "observedGeneration": or_null(status.observed_generation),
            "replicas": status.replicas,
            "readyReplicas": or_null(status.ready_replicas),
            "availableReplicas": status.available_replicas,
            "currentReplicas": or_null(status.current_replicas),
            "updatedReplicas": or_null(status.updated_replicas),
            "currentRevision": status.current_revision,
            "updateRevision": status.update_revision,
            "collisionCount": status.collision_count.unwrap_or(0),
        });
        self.context.api(&Gvr::STATEFUL_SETS).set_status(&set.metadata, status).await
    }
}

queued!(StatefulSets, "statefulset");

impl Controller for StatefulSets {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(set) = self.context.stateful_sets.get(key) else { return Ok(None) };
        let may_write = self.expectations.satisfied(key) && !set.metadata.is_terminating();
        let pods = self.claimed(&set).await?;
        let Some(revisions) = self.revisions(&set, &pods).await? else { return Ok(None) };
        let plan = plan::plan(&set, &pods, &revisions.names, self.context.features, now_seconds());
        let mut carried = Ok(());
        if may_write {
            let writes = async {
                self.restore_identities(&set, &pods).await?;
                self.update_claim_owners(&set, &pods, &plan).await?;
                self.carry_out(key, &set, &revisions, &plan).await
            };
            carried = writes.await;
        }
        let written = self.write_status(&set, &plan.status).await;
        if written.as_ref().is_err_and(Error::is_not_found) {
            return Ok(None);
        }
        let pruned = revision::delete_all(&self.context.client, &revisions.surplus).await;
        written.and(carried).and(pruned)?;
        Ok(plan.recheck)
    }
}

/// Returns the pod with an ordinal. Its volumes include the volume claims.
fn pod_body(set: &StatefulSet, template: &Value, ordinal: i64, revision: &str) -> Value {
    let name = format!("{}-{ordinal}", set.metadata.name);
    let mut pod = core::Pod::from(control::pod_of(template, &Gvr::STATEFUL_SETS, &set.metadata));
    pod.metadata_mut().set_name(&name);
    let labels = pod.metadata_mut().labels_mut();
    labels.insert(POD_NAME, name.as_str());
    labels.insert(POD_INDEX, ordinal.to_string());
    labels.insert(REVISION_LABEL, revision);

    let spec = pod.spec_mut();
    spec.set_hostname(name);
    if !set.spec.service_name.is_empty() {
        spec.set_subdomain(&set.spec.service_name);
    }

    let claims = claims::claims(set, ordinal);
    let mut volumes = List::<core::Volume>::default();
    for (volume, claim) in &claims {
        volumes.push(json!({"name": volume, "persistentVolumeClaim": {"claimName": claim.metadata().name()}}));
    }
    for volume in spec.volumes().iter().filter(|volume| claims.iter().all(|(name, _)| name != volume.name())) {
        volumes.push(volume.clone());
    }
    if !claims.is_empty() {
        *spec.volumes_mut() = volumes;
    }
    pod.into()
}
