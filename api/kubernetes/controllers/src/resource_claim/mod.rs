//! ResourceClaims of pods and PodGroups (dynamic resource allocation): creates them from templates, and releases the
//! devices of consumers that have ended.

mod groups;

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::resource::ResourceClaimTemplate;
use kelson_objects::{Object, core};
use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ObjectMeta};
use rustc_hash::FxHashSet;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::context::{ControllerContext, controller_key, join};
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::view::{Consumer, Pod, ResourceClaim};
use groups::{GroupClaim, Groups, PodGroup};

const FIELD_MANAGER: &str = "ResourceClaimController";
/// Annotation of a claim with its name in the pod.
const POD_CLAIM: &str = "resource.kubernetes.io/pod-claim-name";
/// Finalizer of allocated claims.
const FINALIZER: &str = "resource.kubernetes.io/delete-protection";
/// Prefixes of the keys of claims and of PodGroups. Other keys are those of pods.
const CLAIM_KEY: &str = "claim ";
const GROUP_KEY: &str = "group ";
/// Maximum length of the prefix of a generated name.
const MAX_PREFIX: usize = 57;

/// Maximum number of consumers of a claim.
const MAX_CONSUMERS: usize = 256;

/// Step for a claim.
#[derive(Debug, PartialEq)]
enum Step {
    Keep,
    /// Only these objects still use the claim.
    Release(Vec<Consumer>),
    RemoveFinalizer,
    /// The pod for which the claim was created has ended.
    Delete,
}

/// Returns the next step. `is_alive`: whether a pod or group with this name and uid exists and has not ended.
fn plan(claim: &ResourceClaim, is_alive: impl Fn(&str, &str) -> bool) -> Step {
    let uses = |consumer: &&Consumer| {
        let is_pod = consumer.api_group.is_empty() && consumer.resource == "pods";
        !(is_pod || consumer.is_group()) || is_alive(&consumer.name, &consumer.uid)
    };
    let left: Vec<Consumer> = claim.status.reserved_for.iter().filter(uses).cloned().collect();
    if left.len() < claim.status.reserved_for.len() {
        return Step::Release(left);
    }
    if !left.is_empty() {
        return Step::Keep;
    }
    let meta = &claim.metadata;
    let is_protected = control::has_finalizer(meta, FINALIZER);
    // The scheduler adds the finalizer just before the allocation, so one without the other is no leftover.
    if is_protected && meta.is_terminating() {
        return if claim.status.allocation.is_some() { Step::Release(Vec::new()) } else { Step::RemoveFinalizer };
    }
    match meta.controller().filter(|owner| owner.api_version == "v1" && owner.kind == "Pod") {
        Some(owner) if !meta.is_terminating() && !is_alive(&owner.name, &owner.uid) => Step::Delete,
        _ => Step::Keep,
    }
}

/// Whether a pod will not run any more.
fn is_done(pod: &Pod) -> bool {
    pod.is_finished() || pod.deleted != 0 && pod.node.is_empty()
}

/// Returns the pods of a claim that need a reservation. Some may have been bound without the scheduler.
fn bound_pods(claim: &ResourceClaim, mut pods: Vec<Arc<Pod>>) -> Vec<Arc<Pod>> {
    let is_usable = claim.status.allocation.is_some() && !claim.metadata.is_terminating();
    pods.retain(|pod| is_usable && pod.is_active() && !pod.node.is_empty());
    pods
}

/// Returns the consumers of a claim with further ones. `None` if none is new.
fn with_consumers(claim: &ResourceClaim, further: Vec<Consumer>) -> Option<Vec<Consumer>> {
    let mut consumers = claim.status.reserved_for.clone();
    for new in further {
        if consumers.len() < MAX_CONSUMERS && consumers.iter().all(|consumer| consumer.uid != new.uid) {
            consumers.push(new);
        }
    }
    (consumers.len() > claim.status.reserved_for.len()).then_some(consumers)
}

/// Returns the claim that a template describes, for a pod or a group.
fn claim_body(gvr: &Gvr, owner: &ObjectMeta, name: &str, template: &Value) -> Value {
    let mut prefix = format!("{}-{name}-", owner.name);
    if prefix.len() > MAX_PREFIX {
        let share = |text: &str| text[..text.len() * MAX_PREFIX / prefix.len()].to_string();
        prefix = format!("{}-{}", share(&owner.name), share(name));
    }
    let template = ResourceClaimTemplate::of(template).spec();
    let mut annotations = template.metadata().annotations().clone();
    annotations.insert(POD_CLAIM, name);
    let mut reference = kelson_objects::meta::OwnerReference::from(control::controller_ref(gvr, owner));
    reference.set_block_owner_deletion(None::<bool>);
    json!({
        "apiVersion": Gvr::RESOURCE_CLAIMS.api_version(), "kind": Gvr::RESOURCE_CLAIMS.kind,
        "metadata": {
            "generateName": prefix, "namespace": owner.namespace, "labels": template.metadata().labels(),
            "annotations": annotations, "ownerReferences": [reference],
        },
        "spec": template.spec(),
    })
}

/// The controller. Its keys are those of pods, of claims after [`CLAIM_KEY`], and of groups after [`GROUP_KEY`].
pub(crate) struct ResourceClaims {
    context: Arc<ControllerContext>,
    claims: Arc<Informer<ResourceClaim>>,
    /// Claims by the uid of the pod or group for which they were created.
    by_owner: Arc<Index<Arc<str>, ResourceClaim>>,
    /// Claims by the uid of each pod or group that uses them.
    by_consumer: Arc<Index<Arc<str>, ResourceClaim>>,
    /// Pods by the key of each claim that they name.
    pods_by_claim: Arc<Index<Key, Pod>>,
    groups: Groups,
    queue: WorkQueue,
    events: Events,
}

impl ResourceClaims {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<ResourceClaims> {
        let claims = context.watch::<ResourceClaim>(Gvr::RESOURCE_CLAIMS);
        let this = Arc::new(ResourceClaims {
            context: context.clone(),
            by_owner: claims.index(|claim| claim.metadata.controller().map(|owner| Arc::from(owner.uid.as_str()))),
            by_consumer: claims.index_many(|claim| {
                claim.status.reserved_for.iter().map(|consumer| Arc::from(consumer.uid.as_str())).collect()
            }),
            pods_by_claim: context.pods.index_many(claim_keys),
            groups: Groups::new(context),
            claims,
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "resource_claim"),
        });
        this.on_change(&context.pods, |this, delta| {
            let pod = delta.latest();
            if !pod.has_resource_claims {
                return;
            }
            if !pod.node.is_empty() {
                claim_keys(pod).iter().for_each(|key| this.queue.add(format!("{CLAIM_KEY}{key}").into()));
            }
            if delta.new.is_none() || is_done(pod) {
                let uid = &pod.metadata.uid;
                for claim in this.by_owner.get(uid).into_iter().chain(this.by_consumer.get(uid)) {
                    this.queue.add(claim_key(&claim.metadata));
                }
            } else if delta.old.is_none() && pod.has_claim_templates {
                this.queue.add(pod.metadata.key().into());
            }
        });
        this.on_change(&this.claims, |this, delta| {
            let meta = &delta.latest().metadata;
            if delta.new.is_some() {
                this.queue.add(claim_key(meta));
            } else if let Some(pod) = controller_key(meta, Gvr::PODS.kind) {
                // A deleted claim of a running pod is created again.
                this.queue.add(pod);
            }
            if let Some(group) = controller_key(meta, Gvr::POD_GROUPS.kind) {
                if delta.new.is_none() {
                    this.queue.add(format!("{GROUP_KEY}{group}").into());
                } else if delta.old.is_none() {
                    this.queue_members(&group);
                }
            }
        });
        this.on_change(&this.groups.informer, |this, delta| {
            let new_uid = delta.new.as_ref().map(|group| &group.metadata.uid);
            if delta.old.as_ref().map(|group| &group.metadata.uid) == new_uid {
                return;
            }
            for claim in delta.old.iter().flat_map(|group| this.by_consumer.get(&group.metadata.uid)) {
                this.queue.add(claim_key(&claim.metadata));
            }
            if let Some(group) = &delta.new {
                let key = group.metadata.key();
                this.queue.add(format!("{GROUP_KEY}{key}").into());
                this.queue_members(&key);
            }
        });
        this
    }

    /// Queues the work that has waited for a group or for one of its claims.
    fn queue_members(&self, group: &str) {
        for pod in self.groups.members.get(group) {
            if pod.has_claim_templates {
                self.queue.add(pod.metadata.key().into());
            }
            if !pod.node.is_empty() {
                claim_keys(&pod).iter().for_each(|key| self.queue.add(format!("{CLAIM_KEY}{key}").into()));
            }
        }
    }

    /// Returns the uids of the pods of a claim that have ended. The API is asked for those that the cache lacks,
    /// because the scheduler can be ahead of it.
    async fn ended_pods(&self, claim: &ResourceClaim) -> Result<FxHashSet<String>, Error> {
        let namespace = &claim.metadata.namespace;
        let consumers = claim.status.reserved_for.iter().filter(|consumer| consumer.resource == "pods");
        let mut pods: Vec<(&str, &str)> = consumers.map(|consumer| (&*consumer.name, &*consumer.uid)).collect();
        pods.extend(
            claim.metadata.controller().filter(|owner| owner.kind == "Pod").map(|owner| (&*owner.name, &*owner.uid)),
        );
        let mut ended = FxHashSet::default();
        for (name, uid) in pods {
            let pod = match self.context.pods.get(&join(namespace, name)).filter(|pod| *pod.metadata.uid == *uid) {
                None => self.context.api(&Gvr::PODS).get_live::<Pod>(namespace, name).await?.map(Arc::new),
                cached => cached,
            };
            if pod.is_none_or(|pod| *pod.metadata.uid != *uid || is_done(&pod)) {
                ended.insert(uid.to_string());
            }
        }
        Ok(ended)
    }

    /// Creates the claims of a pod that do not exist yet, and writes their names to its status.
    async fn sync_pod(&self, pod: &Pod) -> Result<(), Error> {
        let meta = &pod.metadata;
        let group = match self.groups.key_of(pod).map(|key| self.groups.informer.get(&key)) {
            // Only the group shows which claims are the pod's own. Its creation queues the pod.
            Some(None) => return Ok(()),
            found => found.flatten(),
        };
        let full = self.context.api(&Gvr::PODS).get_live::<core::Pod>(&meta.namespace, &meta.name).await?;
        let Some(full) = full else { return Ok(()) };
        let mut statuses = full.status().resource_claim_statuses().clone();
        let mut is_new = false;
        for entry in full.spec().resource_claims() {
            let name = entry.name();
            let Some(template) = entry.resource_claim_template_name() else { continue };
            if let Some(status) = statuses.iter().find(|status| status.name() == name) {
                // An entry without a name says that the pod needs no claim.
                let Some(claim) = status.resource_claim_name() else { continue };
                let claims = self.context.api(&Gvr::RESOURCE_CLAIMS);
                if claims.get_live::<IgnoredAny>(&meta.namespace, claim).await?.is_some() {
                    continue;
                }
            }
            let claim = match group.as_ref().filter(|group| group.has_entry(name, None, Some(template))) {
                Some(group) => self.existing_claim(&group.metadata, name),
                None => Some(self.provide_claim(&Gvr::PODS, meta, name, template).await?),
            };
            // The creation of the group's claim queues the pod.
            let Some(claim) = claim else { continue };
            statuses.retain(|status| status.name() != name);
            statuses.push(json!({"name": name, "resourceClaimName": claim}));
            is_new = true;
        }
        if is_new {
            // Changes of the pod do not matter, and after a conflict the cache may still lack the new claims.
            let any_version = ObjectMeta { resource_version: "".into(), ..meta.clone() };
            let fields = json!({"status": {"resourceClaimStatuses": statuses}});
            self.context.api(&Gvr::PODS).apply(&any_version, "status", FIELD_MANAGER, fields).await?;
        }
        Ok(())
    }

    /// Like [`ResourceClaims::sync_pod`], for a PodGroup.
    async fn sync_group(&self, meta: &ObjectMeta) -> Result<(), Error> {
        let live = self.context.api(&Gvr::POD_GROUPS).get_live::<PodGroup>(&meta.namespace, &meta.name).await?;
        let Some(group) = live.filter(|group| !group.metadata.is_terminating()) else { return Ok(()) };
        let meta = &group.metadata;
        let mut statuses = group.status.resource_claim_statuses.clone();
        let mut is_new = false;
        for entry in &group.spec.resource_claims {
            let Some(template) = &entry.resource_claim_template_name else { continue };
            if let Some(status) = statuses.iter().find(|status| status.name == entry.name) {
                let Some(claim) = &status.resource_claim_name else { continue };
                let claims = self.context.api(&Gvr::RESOURCE_CLAIMS);
                if claims.get_live::<IgnoredAny>(&meta.namespace, claim).await?.is_some() {
                    continue;
                }
            }
            let resource_claim_name = Some(self.provide_claim(&Gvr::POD_GROUPS, meta, &entry.name, template).await?);
            statuses.retain(|status| status.name != entry.name);
            statuses.push(GroupClaim { name: entry.name.clone(), resource_claim_name, ..GroupClaim::default() });
            is_new = true;
        }
        if is_new {
            let any_version = ObjectMeta { resource_version: "".into(), ..meta.clone() };
            let fields = json!({"status": {"resourceClaimStatuses": statuses}});
            self.context.api(&Gvr::POD_GROUPS).apply(&any_version, "status", FIELD_MANAGER, fields).await?;
        }
        Ok(())
    }

    /// Returns the name of the claim that was created for an entry of a pod or group.
    fn existing_claim(&self, owner: &ObjectMeta, name: &str) -> Option<String> {
        let is_it = |claim: &Arc<ResourceClaim>| {
            claim.metadata.annotations.get(POD_CLAIM).is_some_and(|known| known == name)
                && !claim.metadata.is_terminating()
        };
        self.by_owner.get(&owner.uid).into_iter().find(is_it).map(|claim| claim.metadata.name.to_string())
    }

    /// Returns the name of the claim for an entry of a pod or group. An earlier run may have created it already.
    async fn provide_claim(&self, gvr: &Gvr, owner: &ObjectMeta, name: &str, template: &str) -> Result<String, Error> {
        if let Some(claim) = self.existing_claim(owner, name) {
            return Ok(claim);
        }
        self.create_claim(gvr, owner, name, template).await.inspect_err(|error| {
            let message = format!("{}ResourceClaim {name}: {error}", gvr.kind);
            self.events.warning(gvr, owner, "FailedResourceClaimCreation", &message);
        })
    }

    async fn create_claim(&self, gvr: &Gvr, owner: &ObjectMeta, name: &str, template: &str) -> Result<String, Error> {
        let found: Value = self
            .context
            .manager
            .get(&Gvr::RESOURCE_CLAIM_TEMPLATES, &owner.namespace, template)
            .await
            .map_err(|error| Error::Invalid(format!("resource claim template {template:?}: {error}")))?;
        let body = claim_body(gvr, owner, name, &found);
        Ok(self.context.client.create_named(&Gvr::RESOURCE_CLAIMS, &owner.namespace, &body).await?)
    }

    /// Reserves a claim for the pods that were bound without the scheduler, or for their groups.
    async fn reserve_for_bound_pods(&self, claim: &ResourceClaim) -> Result<(), Error> {
        let pods = bound_pods(claim, self.pods_by_claim.get(&*claim.metadata.key()));
        let mut further = Vec::new();
        for pod in &pods {
            further.extend(self.groups.consumer(claim, pod).await?);
        }
        match with_consumers(claim, further) {
            Some(consumers) => self.set_consumers(claim, consumers).await,
            None => Ok(()),
        }
    }

    async fn sync_claim(&self, claim: &ResourceClaim) -> Result<(), Error> {
        let meta = &claim.metadata;
        let mut ended = self.ended_pods(claim).await?;
        for consumer in &claim.status.reserved_for {
            if self.groups.is_gone(&meta.namespace, consumer).await? {
                ended.insert(consumer.uid.clone());
            }
        }
        match plan(claim, |_, uid| !ended.contains(uid)) {
            Step::Keep => self.reserve_for_bound_pods(claim).await,
            Step::Delete => self.context.api(&Gvr::RESOURCE_CLAIMS).delete_if_unchanged(meta).await,
            Step::RemoveFinalizer => self.context.api(&Gvr::RESOURCE_CLAIMS).remove_finalizer(meta, FINALIZER).await,
            Step::Release(left) => self.set_consumers(claim, left).await,
        }
    }

    /// Writes the consumers of a claim. Without any, the devices that the scheduler has allocated are free for others.
    async fn set_consumers(&self, claim: &ResourceClaim, consumers: Vec<Consumer>) -> Result<(), Error> {
        let meta = &claim.metadata;
        let frees = consumers.is_empty() && control::has_finalizer(meta, FINALIZER);
        let status =
            if frees { json!({"reservedFor": null, "allocation": null}) } else { json!({"reservedFor": consumers}) };
        let patch = json!({"metadata": control::guard(meta), "status": status});
        let written: ResourceClaim = self.context.api(&Gvr::RESOURCE_CLAIMS).patch_part(meta, "status", &patch).await?;
        if frees {
            self.context.api(&Gvr::RESOURCE_CLAIMS).remove_finalizer(&written.metadata, FINALIZER).await?;
        }
        Ok(())
    }
}

/// Returns the keys of the claims that a pod names.
fn claim_keys(pod: &Pod) -> Vec<Key> {
    pod.resource_claims.iter().map(|name| join(&pod.metadata.namespace, name)).collect()
}

fn claim_key(meta: &ObjectMeta) -> Key {
    format!("{CLAIM_KEY}{}", meta.key()).into()
}

queued!(ResourceClaims, "resource claim");

impl Controller for ResourceClaims {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if let Some(name) = key.strip_prefix(CLAIM_KEY) {
            if let Some(claim) = self.claims.get(name) {
                self.sync_claim(&claim).await?;
            }
        } else if let Some(name) = key.strip_prefix(GROUP_KEY) {
            if let Some(group) = self.groups.informer.get(name).filter(|group| !group.spec.resource_claims.is_empty()) {
                self.sync_group(&group.metadata).await?;
            }
        } else if let Some(pod) = self.context.pods.get(key).filter(|pod| pod.is_active()) {
            self.sync_pod(&pod).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(status: Value, finalizers: &[&str]) -> ResourceClaim {
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": "pu", "controller": true});
        let metadata = json!({"name": "c", "finalizers": finalizers, "ownerReferences": [owner]});
        serde_json::from_str(&json!({"metadata": metadata, "status": status}).to_string()).unwrap()
    }

    #[test]
    fn the_claim_of_a_custom_resource_named_pod_stays() {
        let mut foreign = claim(json!({}), &[]);
        foreign.metadata.owner_references[0].api_version = "example.com/v1".into();
        assert_eq!(plan(&foreign, |_, _| false), Step::Keep);
    }

    #[test]
    fn devices_are_released_when_their_pods_have_ended() {
        let consumer = |name: &str| json!({"resource": "pods", "name": name, "uid": "pu"});
        let used = claim(json!({"allocation": {}, "reservedFor": [consumer("web"), consumer("gone")]}), &[FINALIZER]);
        let step = plan(&used, |name, _| name == "web");
        assert!(matches!(&step, Step::Release(left) if left.len() == 1), "{step:?}");
        assert_eq!(plan(&used, |_, _| false), Step::Release(Vec::new()));
        let mut unallocated = claim(json!({}), &[FINALIZER]);
        assert_eq!(plan(&unallocated, |_, _| true), Step::Keep, "the scheduler is about to allocate it");
        unallocated.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".into());
        assert_eq!(plan(&unallocated, |_, _| true), Step::RemoveFinalizer);
        assert_eq!(plan(&claim(json!({}), &[]), |_, _| false), Step::Delete);
        assert_eq!(plan(&claim(json!({"allocation": {}}), &[FINALIZER]), |_, _| true), Step::Keep);
    }

    #[test]
    fn an_allocated_claim_is_reserved_for_pods_that_were_bound_without_the_scheduler() {
        let pod = |node: &str| Arc::new(Pod { node: Arc::new(node.into()), ..Pod::default() });
        let allocated = claim(json!({"allocation": {}}), &[]);
        assert_eq!(bound_pods(&allocated, vec![pod("n"), pod("")]).len(), 1);
        assert!(bound_pods(&claim(json!({}), &[]), vec![pod("n")]).is_empty());
        assert_eq!(with_consumers(&allocated, vec![Consumer::default(); 2]), Some(vec![Consumer::default()]));
        assert_eq!(with_consumers(&allocated, Vec::new()), None);
    }

    #[test]
    fn a_claim_has_the_content_of_its_template() {
        let pod = ObjectMeta { name: "web".into(), namespace: "n".into(), uid: "pu".into(), ..ObjectMeta::default() };
        let template = json!({"spec": {"metadata": {"labels": {"a": "b"}}, "spec": {"devices": {}}}});
        let body = claim_body(&Gvr::PODS, &pod, "gpu", &template);
        assert_eq!((&body["metadata"]["generateName"], &body["spec"]), (&json!("web-gpu-"), &json!({"devices": {}})));
        assert_eq!(body["metadata"]["annotations"][POD_CLAIM], "gpu");
        let long = ObjectMeta { name: "x".repeat(60).into(), ..pod };
        let prefix =
            claim_body(&Gvr::PODS, &long, "gpu", &template)["metadata"]["generateName"].as_str().unwrap().len();
        assert!(prefix <= MAX_PREFIX + 1, "{prefix}");
    }
}
