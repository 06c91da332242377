//! Garbage collector: background, foreground and orphaning deletion of dependents, for all resources.

mod graph;
mod monitors;
mod versions;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_wire::clock;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::OwnerReference;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, FailureCause, GroupVersion, Gvr, Keyed, ListParams, ObjectMeta, PatchKind};
use kelson_wire::url::field_equals;
use parking_lot::{Mutex, RwLock};
use rustc_hash::{FxHashMap, FxHashSet};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::context::ControllerContext;
use crate::control::{FOREGROUND, ORPHAN};
use crate::controller::{Controller, queued};
use crate::discovery::names_kind;
use crate::error::Error;
use crate::events::Events;
use crate::view::{Owners, PartialObject};
use graph::{GcAction, Graph, Object};
use monitors::{Monitors, WatchedResources};
use versions::ServedVersions;

/// Attempts of a guarded write before the queue's backoff applies.
const ATTEMPTS: usize = 3;
/// Time in which an owner that nothing blocks usually loses its foreground finalizer.
const RELEASE_TIME: Duration = Duration::from_millis(100);
/// Objects per page of a list request.
const PAGE: usize = 500;
/// Number of deleted CustomResourceDefinitions that are remembered.
const MAX_DELETED_DEFINITIONS: usize = 1000;

/// The garbage collector.
pub(crate) struct GarbageCollector {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    /// Without this, it only reports deletions to the other controllers.
    collects: bool,
    graph: Mutex<Graph>,
    /// Resources in which owners are looked up, by group and kind.
    kinds: RwLock<FxHashMap<(&'static str, &'static str), &'static Gvr>>,
    versions: RwLock<ServedVersions>,
    /// Names of the latest deleted CustomResourceDefinitions. Their objects do not exist.
    deleted_definitions: Mutex<VecDeque<Arc<str>>>,
    watched: WatchedResources,
}

/// Result of reading an owner from the API.
enum Found<'a> {
    Present,
    /// With the namespace of the request, which is empty for a cluster-scoped owner.
    Absent(&'a str),
    /// A cluster-scoped object cannot have a namespaced owner.
    Invalid,
}

/// Resources that the shared informers watch already.
const SHARED: [Gvr; 16] = [
    Gvr::CUSTOM_RESOURCE_DEFINITIONS,
    Gvr::API_SERVICES,
    Gvr::PODS,
    Gvr::REPLICA_SETS,
    Gvr::DEPLOYMENTS,
    Gvr::DAEMON_SETS,
    Gvr::CONTROLLER_REVISIONS,
    Gvr::JOBS,
    Gvr::NODES,
    Gvr::LEASES,
    Gvr::NAMESPACES,
    Gvr::SERVICE_ACCOUNTS,
    Gvr::CONFIG_MAPS,
    Gvr::SERVICES,
    Gvr::ENDPOINTS,
    Gvr::ENDPOINT_SLICES,
];

impl GarbageCollector {
    /// Creates the garbage collector and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>, collects: bool) -> Arc<GarbageCollector> {
        let this = Arc::new(GarbageCollector {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "garbage-collector-controller"),
            collects,
            graph: Mutex::default(),
            kinds: RwLock::default(),
            versions: RwLock::default(),
            deleted_definitions: Mutex::default(),
            watched: WatchedResources::default(),
        });
        this.on_change(&context.definitions, |this, delta| {
            let name = &delta.latest().metadata.name;
            let mut deleted = this.deleted_definitions.lock();
            deleted.retain(|each| each != name);
            if delta.new.is_none() {
                deleted.truncate(MAX_DELETED_DEFINITIONS - 1);
                deleted.push_front(name.clone());
            }
        });
        this.on_change(&context.pods, |this, delta| {
            let pod = delta.latest();
            this.changed(&Gvr::PODS, &pod.metadata, &pod.owners, delta.new.is_none());
        });
        this.listen(&context.definitions, &Gvr::CUSTOM_RESOURCE_DEFINITIONS);
        this.listen(&context.api_services, &Gvr::API_SERVICES);
        this.listen(&context.replica_sets, &Gvr::REPLICA_SETS);
        this.listen(&context.deployments, &Gvr::DEPLOYMENTS);
        this.listen(&context.daemon_sets, &Gvr::DAEMON_SETS);
        this.listen(&context.revisions, &Gvr::CONTROLLER_REVISIONS);
        this.listen(&context.jobs, &Gvr::JOBS);
        this.listen(&context.nodes, &Gvr::NODES);
        this.listen(&context.leases, &Gvr::LEASES);
        this.listen(&context.namespaces, &Gvr::NAMESPACES);
        this.listen(&context.service_accounts, &Gvr::SERVICE_ACCOUNTS);
        this.listen(&context.config_maps, &Gvr::CONFIG_MAPS);
        this.listen(&context.services, &Gvr::SERVICES);
        this.listen(&context.endpoints, &Gvr::ENDPOINTS);
        this.listen(&context.slices, &Gvr::ENDPOINT_SLICES);
        this
    }

    fn listen<T: Keyed>(self: &Arc<Self>, informer: &Informer<T>, gvr: &'static Gvr) {
        self.on_change(informer, move |this, delta| {
            let meta = delta.latest().meta();
            this.changed(gvr, meta, &owners_of(meta), delta.new.is_none());
        });
    }

    fn changed(&self, gvr: &'static Gvr, meta: &ObjectMeta, owners: &Arc<Owners>, gone: bool) {
        if self.collects {
            let mut graph = self.graph.lock();
            let work = if gone { graph.remove(&meta.uid) } else { graph.update(gvr, meta, owners) };
            drop(graph);
            work.into_iter().for_each(|uid| self.queue.add(uid));
        }
        if gone {
            self.context.removed(gvr, meta);
        }
    }

    /// Watches all other resources that discovery finds, until this is dropped. Cancels `ready` when the graph is
    /// complete for the first time.
    pub(crate) async fn watch_rest(self: Arc<Self>, ready: CancellationToken) {
        Monitors::new(self).run(ready).await;
    }

    /// Removes the objects of a resource that is not watched any more.
    fn forget(&self, gvr: &Gvr) {
        let work = self.graph.lock().forget(gvr);
        work.into_iter().for_each(|uid| self.queue.add(uid));
    }

    /// Checks the dependents of owners that are not in the graph, without their backoff.
    fn retry_unknown_owners(&self) {
        let work = self.graph.lock().with_unknown_owners();
        work.into_iter().for_each(|uid| self.queue.add(uid));
    }

    async fn act(&self, uid: &str) -> Result<(), Error> {
        let mut present = FxHashSet::default();
        let mut unobserved = Vec::new();
        let mut attempts = 0;
        loop {
            let (action, object) = {
                let graph = self.graph.lock();
                let Some(object) = graph.get(uid) else { return Ok(()) };
                (graph.decide(uid, &present), object.clone())
            };
            if matches!(action, GcAction::RemoveOwners(_) | GcAction::Delete { .. })
                && let Some(owner) = object.owners.0.iter().find(|owner| self.versions.read().lacks(owner))
            {
                return Err(unknown_owner(&object, owner));
            }
            match action {
                GcAction::Keep => return self.check_observed(&unobserved),
                GcAction::LookUp(owners) => {
                    for owner in owners {
                        self.warn_of_namespace(uid, &object, &owner);
                        match self.look_up(&object, &owner).await? {
                            Found::Present => {
                                present.insert(graph::target(&object.namespace, &owner));
                                unobserved.push(owner);
                            }
                            Found::Absent(namespace) => self.graph.lock().mark_absent(graph::target(namespace, &owner)),
                            // As in kube-controller-manager: an invalid reference prevents the collection, whatever the
                            // other references are.
                            Found::Invalid => return Ok(()),
                        }
                    }
                }
                GcAction::RemoveOwners(owners) => return self.disown(uid, &object, &owners).await,
                GcAction::Delete { policy, unblock } => {
                    if unblock {
                        self.unblock(uid, &object).await?;
                    }
                    attempts += 1;
                    match self.delete(uid, &object, policy).await {
                        // The graph has the present state now.
                        Err(error) if error.is_stale() && attempts < ATTEMPTS => {}
                        deleted => return deleted,
                    }
                }
                GcAction::DeleteDependents(dependents) => {
                    dependents.into_iter().for_each(|dependent| self.queue.add(dependent));
                    return Ok(());
                }
                // Dependents that are not listed yet would lose their owner, and be deleted against the policy.
                GcAction::RemoveFinalizer | GcAction::Orphan if let Some(resource) = self.context.unsynced() => {
                    return Err(Error::Invalid(format!("the dependents are unknown until {resource} can be listed")));
                }
                GcAction::RemoveFinalizer => return self.remove_finalizer(uid, &object, FOREGROUND).await,
                GcAction::Orphan => return self.orphan(uid, &object).await,
            }
        }
    }

    /// Fails, so that the dependent is checked again with backoff, until the watches have delivered these owners. An
    /// owner that is deleted before the first list of its resource causes no event.
    fn check_observed(&self, owners: &[OwnerReference]) -> Result<(), Error> {
        let graph = self.graph.lock();
        let Some(owner) = owners.iter().find(|owner| graph.get(&owner.uid).is_none()) else { return Ok(()) };
        Err(Error::Pending(format!("the owner {} {:?} is not observed yet", owner.kind, owner.name)))
    }

    /// Records an event if an owner is in another namespace than its dependent, which makes the reference invalid.
    fn warn_of_namespace(&self, uid: &str, object: &Object, owner: &OwnerReference) {
        let is_elsewhere = |found: &Object| found.gvr.namespaced && found.namespace != object.namespace;
        if !self.graph.lock().get(&owner.uid).is_some_and(is_elsewhere) {
            return;
        }
        let namespace = object.namespace.clone();
        let name = object.name.clone();
        let message = format!(
            "ownerRef [{}/{}, namespace: {namespace}, name: {}, uid: {}] does not exist in namespace {namespace:?}",
            owner.api_version, owner.kind, owner.name, owner.uid
        );
        let about = ObjectMeta { namespace, name, uid: uid.into(), ..ObjectMeta::default() };
        self.events.warning(object.gvr, &about, "OwnerRefInvalidNamespace", &message);
    }

    /// Reads an owner from the API. The uid must match, because another object may have the same name by now.
    async fn look_up<'a>(&self, object: &'a Object, owner: &OwnerReference) -> Result<Found<'a>, Error> {
        let group = GroupVersion::parse(&owner.api_version).group;
        let is_named = |gvr: &&Gvr| gvr.group == group && names_kind(&owner.kind, gvr);
        let found = self.kinds.read().values().copied().filter(is_named).min_by_key(|gvr| gvr.kind != owner.kind);
        let gvr = found.ok_or_else(|| unknown_owner(object, owner))?;
        if gvr.namespaced && object.namespace.is_empty() {
            tracing::debug!(object = %object.name, owner = owner.name, "cluster-scoped object with a namespaced owner");
            return Ok(Found::Invalid);
        }
        let namespace = if gvr.namespaced { &*object.namespace } else { "" };
        let is_present = match self.context.client.get::<PartialObject>(gvr, namespace, &owner.name).await {
            Ok(found) => *found.metadata.uid == *owner.uid,
            Err(error) if error.is_not_found() => {
                // For the most common owners, a 404 that names the owner saves the list.
                let is_certain =
                    SHARED.contains(gvr) && error.failure_cause() == Some(FailureCause::NotFound(&owner.name));
                !is_certain && self.is_listed(gvr, namespace, owner).await?
            }
            Err(error) => return Err(error.into()),
        };
        Ok(if is_present { Found::Present } else { Found::Absent(namespace) })
    }

    /// Looks for an owner whose read ended with 404. A version or an API that is not served gives 404, too, while a
    /// list only succeeds if it is served.
    async fn is_listed(&self, gvr: &Gvr, namespace: &str, owner: &OwnerReference) -> Result<bool, Error> {
        let definition = format!("{}.{}", gvr.resource, gvr.group);
        let is_undefined = || self.deleted_definitions.lock().iter().any(|deleted| **deleted == *definition);
        let params = ListParams { field_selector: field_equals("metadata.name", &owner.name), ..ListParams::default() };
        match self.context.client.list::<PartialObject>(gvr, namespace, &params).await {
            Ok(list) => Ok(list.items.iter().any(|found| *found.metadata.uid == *owner.uid)),
            Err(error) if error.is_not_found() && is_undefined() => Ok(false),
            // The resource is served, without such lists.
            Err(ApiError::Status { code: 400 | 405, .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes the object in exactly the state that was examined, guarded by uid and resource version.
    async fn delete(&self, uid: &str, object: &Object, policy: &str) -> Result<(), Error> {
        let options = json!({
            "propagationPolicy": policy,
            "preconditions": {"uid": uid, "resourceVersion": object.revision.to_string()},
        });
        match self.context.client.delete(object.gvr, &object.namespace, &object.name, &options).await {
            Err(error) if error.is_not_found() => Ok(()),
            Err(error @ ApiError::Status { code: 409, .. }) => {
                // The graph is outdated: read the object and decide again.
                match self.read(uid, object).await? {
                    Some(_) => Err(error.into()),
                    None => Ok(()),
                }
            }
            outcome => Ok(outcome?),
        }
    }

    /// Reads an object and updates the graph. Returns `None` if the object was deleted.
    async fn read(&self, uid: &str, object: &Object) -> Result<Option<ObjectMeta>, Error> {
        let found = self.context.api(object.gvr).get_live::<PartialObject>(&object.namespace, &object.name).await?;
        let Some(meta) = found.map(|found| found.metadata).filter(|meta| *meta.uid == *uid) else { return Ok(None) };
        let work = self.graph.lock().refresh(object.gvr, &meta, &owners_of(&meta));
        work.into_iter().for_each(|uid| self.queue.add(uid));
        Ok(Some(meta))
    }

    /// Reads, changes and writes metadata, guarded by the resource version.
    async fn edit(
        &self,
        uid: &str,
        object: &Object,
        change: impl Fn(&ObjectMeta) -> Option<serde_json::Value>,
    ) -> Result<(), Error> {
        let mut attempt = 0;
        let mut gvr = object.gvr;
        loop {
            attempt += 1;
            let Some(meta) = self.read(uid, object).await? else { return Ok(()) };
            let Some(mut metadata) = change(&meta).map(kelson_objects::meta::ObjectMeta::from) else { return Ok(()) };
            metadata.set_uid(uid.to_string());
            metadata.set_resource_version(&*meta.resource_version);
            let patch = json!({"metadata": metadata});
            let Object { namespace, name, .. } = object;
            match self.context.client.patch::<IgnoredAny>(gvr, namespace, name, "", PatchKind::Merge, &patch).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_not_found() && gvr == object.gvr => return Ok(()),
                Err(error) if error.is_conflict() && attempt < ATTEMPTS => {}
                // While a conversion webhook is simulated, a write in another version can be refused.
                Err(error @ ApiError::Status { code: 400, .. }) if attempt == 1 => {
                    gvr = self.storage_version(gvr).await.ok_or(error)?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns a custom resource in its storage version, or in the preferred one if that is not served.
    async fn storage_version(&self, gvr: &Gvr) -> Option<&'static Gvr> {
        let name = format!("{}.{}", gvr.resource, gvr.group);
        let served = self.context.discovery.cached().await;
        let definition: CustomResourceDefinition =
            self.context.client.get(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, "", &name).await.ok()?;
        let version = definition.spec().versions().iter().find(|version| version.storage())?;
        let resource = served.find(&format!("{}/{}", gvr.group, version.name()), gvr.kind).ok()?;
        Some(resource.gvr)
    }

    async fn disown(&self, uid: &str, object: &Object, owners: &[String]) -> Result<(), Error> {
        self.edit(uid, object, |meta| {
            let kept: Vec<_> = meta.owner_references.iter().filter(|owner| !owners.contains(&owner.uid)).collect();
            (kept.len() < meta.owner_references.len()).then(|| json!({"ownerReferences": kept}))
        })
        .await
    }

    async fn unblock(&self, uid: &str, object: &Object) -> Result<(), Error> {
        self.edit(uid, object, |meta| {
            let mut owners = meta.owner_references.clone();
            owners.iter_mut().for_each(|owner| owner.block_owner_deletion = Some(false));
            (owners != meta.owner_references).then(|| json!({"ownerReferences": owners}))
        })
        .await
    }

    async fn remove_finalizer(&self, uid: &str, object: &Object, finalizer: &str) -> Result<(), Error> {
        self.edit(uid, object, |meta| {
            let kept: Vec<_> = meta.finalizers.iter().filter(|each| *each != finalizer).collect();
            (kept.len() < meta.finalizers.len()).then(|| json!({"finalizers": kept}))
        })
        .await
    }

    /// Whether a list of the owner's namespace shows that it has no dependents in a resource. That list can succeed
    /// while a conversion webhook is down, because only the objects that it returns are converted.
    async fn has_no_dependents_in(&self, gvr: &Gvr, namespace: &str, uid: &str) -> bool {
        let mut params = ListParams { limit: PAGE, ..ListParams::default() };
        loop {
            let Ok(page) = self.context.client.list::<PartialObject>(gvr, namespace, &params).await else {
                return false;
            };
            if page.items.iter().any(|item| item.metadata.owner_references.iter().any(|owner| owner.uid == uid)) {
                return false;
            }
            if page.metadata.continue_token.is_empty() {
                return true;
            }
            params.continue_token = page.metadata.continue_token;
        }
    }

    async fn orphan(&self, uid: &str, object: &Object) -> Result<(), Error> {
        for gvr in self.watched.unlisted(object.gvr) {
            if self.has_no_dependents_in(gvr, &object.namespace, uid).await {
                continue;
            }
            let resource = format!("{}.{}", gvr.resource, gvr.group);
            let resource = resource.trim_end_matches('.');
            let message =
                format!("cannot orphan dependents until {resource} can be listed; check `kubectl get {resource} -A`");
            let Object { namespace, name, .. } = object.clone();
            let about = ObjectMeta { namespace, name, uid: uid.into(), ..ObjectMeta::default() };
            self.events.warning(object.gvr, &about, "OrphaningDelayed", &message);
            return Err(Error::Pending(message));
        }
        // A list may have completed since the decision.
        let dependents = self.graph.lock().dependents_of(uid);
        let owner = [uid.to_string()];
        let mut disowned = Ok(());
        for dependent in &dependents {
            let found = self.graph.lock().get(dependent).cloned();
            if let Some(found) = found {
                // A protected dependent does not hold up the others.
                disowned = disowned.and(self.disown(dependent, &found, &owner).await);
            }
        }
        disowned?;
        self.remove_finalizer(uid, object, ORPHAN).await
    }
}

queued!(GarbageCollector, "garbage collector");

impl Controller for GarbageCollector {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let is_first = self.graph.lock().is_unexamined(key);
        let outcome = self.act(key).await;
        if is_first {
            let work = self.graph.lock().mark_examined(key);
            work.into_iter().for_each(|uid| self.queue.add(uid));
        }
        if outcome.is_err() && self.graph.lock().is_not_awaited(key) {
            // In Kubernetes the owner nearly always stops waiting before the retry, which then keeps the object if
            // another finalizer holds that owner.
            clock::sleep_until("garbage collector", clock::Instant::now() + RELEASE_TIME).await;
        }
        outcome.map(|()| None)
    }
}

/// The failure for an owner whose kind or version is not served. The object is checked again with backoff.
fn unknown_owner(object: &Object, owner: &OwnerReference) -> Error {
    Error::Invalid(format!(
        "no matches for kind {:?} in version {:?}: owner of {}/{}",
        owner.kind, owner.api_version, object.namespace, object.name
    ))
}

fn owners_of(meta: &ObjectMeta) -> Arc<Owners> {
    static NONE: std::sync::LazyLock<Arc<Owners>> = std::sync::LazyLock::new(Arc::default);
    if meta.owner_references.is_empty() { NONE.clone() } else { Arc::new(Owners(meta.owner_references.clone())) }
}
