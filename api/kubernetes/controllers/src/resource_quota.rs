//! ResourceQuotas: counts what the objects of a namespace use. Admission charges new objects; this controller follows
//! deletions and other changes.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::{Map, Object, core, json_view};
use kelson_wire::kube::amount::Amount;
use kelson_wire::kube::extended_quota::{self, ExtendedResources};
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::quota::{self, Counted, ResourceList};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ListParams, ObjectKey, ObjectMeta};
use kelson_wire::{clock, keyed};
use rustc_hash::FxHashMap;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::context::{ByNamespace, ControllerContext};
use crate::controller::{self, Controller, Queued, queued, spawn_supervised};
use crate::discovery::ApiResources;
use crate::error::Error;
use crate::periodic;
use crate::view::Pod;

/// Minimum time between two runs for one quota, so that many deletions cause few counts.
const INTERVAL: Duration = Duration::from_millis(100);
/// Time between the charge for a new object and its creation. Objects are counted after it, so that none is missed.
/// Kelson's API server also delays the read of a quota until the creations that it has charged itself have ended.
const SETTLE: Duration = Duration::from_millis(50);

/// A ResourceQuota, in the part that selects the objects it counts.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct ResourceQuota {
    metadata: ObjectMeta,
    spec: Spec,
}

#[json_view]
#[derive(Clone, Debug, PartialEq)]
struct Spec {
    hard: StringMap,
}

keyed!(ResourceQuota);

impl ResourceQuota {
    fn counts(&self, gvr: &Gvr) -> bool {
        self.spec.hard.keys().any(|name| limits(name, gvr))
    }
}

fn amounts(quantities: &Map<String>) -> ResourceList {
    quota::resource_list(Some(quantities.json()))
}

/// Whether a name in `spec.hard` limits the objects of a resource. Any extended resource can be that of a DeviceClass.
fn limits(name: &str, gvr: &Gvr) -> bool {
    let counted = Counted::of(gvr.group, gvr.resource);
    counted.is_limited_by(gvr.group, gvr.resource, name)
        || counted == Counted::DeviceClaims && quota::is_extended_request(name)
}

/// Returns the usage before any object is counted. A name that limits no served resource gets no usage, so admission
/// refuses objects of a new resource until they are counted. If it has one, its objects are gone with their
/// definition, unless their group could not be discovered.
fn initial_usage(quota: &core::ResourceQuota, served: &ApiResources, counted: &[&Gvr]) -> ResourceList {
    let before = amounts(quota.status().used());
    let usage = |name: String| {
        let group = name.strip_prefix("count/").and_then(|resource| Some(resource.split_once('.')?.1));
        let amount = match before.get(&name) {
            _ if counted.iter().any(|gvr| limits(&name, gvr)) => Amount::count(0),
            Some(amount) if group.is_some_and(|group| served.has_failed(group)) => *amount,
            Some(_) => Amount::count(0),
            None => return None,
        };
        Some((name, amount))
    };
    amounts(quota.spec().hard()).into_keys().filter_map(usage).collect()
}

/// Sets the usage of a resource that could not be listed back to that in the status.
fn keep_usage(used: &mut ResourceList, quota: &core::ResourceQuota, gvr: &Gvr) {
    let mut before = amounts(quota.status().used());
    before.retain(|name, _| limits(name, gvr) && used.contains_key(name));
    used.retain(|name, _| !limits(name, gvr));
    used.extend(before);
}

/// Returns the usage of the limited resources, and adds that of further objects.
fn add_usage(used: &mut ResourceList, quota: &Value, gvr: &Gvr, objects: &[Value]) {
    let group = gvr.group;
    let plural = gvr.resource;
    for object in objects.iter().filter(|object| quota::is_in_scope(group, plural, object, quota)) {
        let mut own = quota::usage(group, plural, object);
        own.retain(|name, _| used.contains_key(name));
        quota::add(used, &own);
    }
}

/// Adds what claims use of the extended resources of DeviceClasses, as far as that is not counted for their pods.
fn add_extended_usage(used: &mut ResourceList, classes: &[Value], claims: &[Value], pods: &[Value]) {
    let resources = ExtendedResources::new(classes);
    let pods: FxHashMap<&str, &Value> = pods.iter().map(|pod| (core::Pod::of(pod).metadata().name(), pod)).collect();
    for claim in claims {
        let pod = extended_quota::owning_pod(claim).and_then(|owner| pods.get(owner.name()));
        let charged = pod.map(|pod| extended_quota::charged_to_pod(claim, pod, claims)).unwrap_or_default();
        let mut own = resources.usage(claim, &charged);
        own.retain(|name, _| used.contains_key(name));
        quota::add(used, &own);
    }
}

/// Returns the change of the status. `None` if it is correct.
fn status_patch(quota: &Value, used: &ResourceList) -> Option<Value> {
    let quota = core::ResourceQuota::of(quota);
    let hard = quota.spec().hard();
    let status = quota.status();
    if amounts(status.used()) == *used && amounts(status.hard()) == amounts(hard) {
        return None;
    }

    let mut patch = core::ResourceQuotaStatus::from(json!({"hard": hard, "used": {}}));
    // Resources that are not limited any more are removed.
    for name in status.hard().keys().filter(|name| !hard.contains_key(name)) {
        patch.hard_mut().insert(name, Value::Null);
    }
    for name in status.used().keys().filter(|name| !hard.contains_key(name)) {
        patch.used_mut().insert(name, Value::Null);
    }
    for (name, amount) in used {
        patch.used_mut().insert(name, amount.to_string());
    }
    Some(patch.into())
}

/// The quota controller.
pub(crate) struct ResourceQuotas {
    context: Arc<ControllerContext>,
    quotas: Arc<Informer<ResourceQuota>>,
    by_namespace: ByNamespace<ResourceQuota>,
    queue: WorkQueue,
}

impl ResourceQuotas {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<ResourceQuotas> {
        let quotas = context.watch::<ResourceQuota>(Gvr::RESOURCE_QUOTAS);
        let this = Arc::new(ResourceQuotas {
            context: context.clone(),
            by_namespace: quotas.index(|quota| Some(quota.metadata.namespace.clone())),
            quotas,
            queue: WorkQueue::new(INTERVAL),
        });
        this.on_change(&this.quotas, |this, delta| {
            let spec = |quota: &Arc<ResourceQuota>| quota.spec.clone();
            if delta.old.as_ref().map(spec) != delta.new.as_ref().map(spec) {
                this.queue.add(delta.latest().metadata.key().into());
            }
        });
        context.on_removal(&this, |that, gvr, meta| that.recount(gvr, &meta.namespace));
        this.on_change(&context.pods, |this, delta| {
            // A resize or a new deadline changes the generation. A pod that shrinks frees resources when that is done.
            let state = |pod: &Pod| {
                (pod.is_finished(), pod.metadata.generation, pod.metadata.generation > Some(1) && pod.is_changing)
            };
            if let (Some(old), Some(new)) = (&delta.old, &delta.new)
                && state(old) != state(new)
            {
                this.recount(&Gvr::PODS, &new.metadata.namespace);
            }
        });
        this.on_change(&context.services, |this, delta| {
            if delta.old.is_some() {
                this.recount(&Gvr::SERVICES, &delta.latest().metadata.namespace);
            }
        });
        this.on_change(&context.volume_claims, |this, delta| {
            // The size and the attributes classes, which select quotas, are in both spec and status.
            if let (Some(_), Some(new)) = (&delta.old, &delta.new) {
                this.recount(&Gvr::VOLUME_CLAIMS, &new.metadata.namespace);
            }
        });
        this
    }

    /// Starts the workers, and a task that queues all quotas when the served resources change.
    pub(crate) fn start(self: Arc<Self>, workers: usize, tasks: &mut JoinSet<()>, shutdown: &CancellationToken) {
        let changes = self.context.discovery.subscribe();
        controller::start(self.clone(), workers, tasks, shutdown);
        spawn_supervised(Self::NAME, tasks, shutdown, move || {
            let this = self.clone();
            let mut changes = changes.clone();
            async move {
                while changes.changed().await.is_ok() {
                    this.queue_each(this.quotas.all());
                }
            }
        });
    }

    /// Queues the quotas of a namespace that count a resource.
    fn recount(&self, gvr: &Gvr, namespace: &str) {
        for quota in self.by_namespace.get(namespace).into_iter().filter(|quota| quota.counts(gvr)) {
            let key = Key::from(quota.metadata.key());
            if *gvr == Gvr::PODS {
                self.context.quota_counts.request(key.clone(), clock::Instant::now());
            }
            self.queue.add(key);
        }
    }

    /// Writes the usage of a quota. Returns the time until the next count.
    async fn count(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(known) = self.quotas.get(key) else { return Ok(None) };
        let served = self.context.discovery.cached().await;
        let client = &self.context.client;
        let ObjectKey { namespace, name } = ObjectKey::parse(key);
        let quota =
            self.context.manager_api(&Gvr::RESOURCE_QUOTAS).get_live::<core::ResourceQuota>(namespace, name).await?;
        let Some(quota) = quota else { return Ok(None) };
        clock::sleep_until(Self::NAME, clock::Instant::now() + SETTLE).await;
        let listable = served.iter().filter(|resource| resource.gvr.namespaced && resource.can(&["list"]));
        let hard = amounts(quota.spec().hard());
        let is_limited = |gvr: &&Gvr| hard.keys().any(|name| limits(name, gvr));
        let counted: Vec<&Gvr> = listable.map(|resource| resource.gvr).filter(is_limited).collect();
        let mut used = initial_usage(&quota, &served, &counted);
        let mut failures = Vec::new();
        let mut pods = Vec::new();
        let mut claims = Vec::new();
        for gvr in counted {
            match client.list::<Value>(gvr, namespace, &ListParams::default()).await {
                Ok(list) => {
                    add_usage(&mut used, quota.json(), gvr, &list.items);
                    match Counted::of(gvr.group, gvr.resource) {
                        Counted::Pods => pods = list.items,
                        Counted::DeviceClaims => claims = list.items,
                        _ => {}
                    }
                }
                Err(error) => failures.push((*gvr, error)),
            }
        }
        let Gvr { group, resource, .. } = Gvr::RESOURCE_CLAIMS;
        claims.retain(|claim| quota::is_in_scope(group, resource, claim, quota.json()));
        let has_extended = hard.keys().any(|name| quota::is_extended_request(name));
        if self.context.features.extended_resources && has_extended && !claims.is_empty() {
            match client.list::<Value>(&Gvr::DEVICE_CLASSES, "", &ListParams::default()).await {
                Ok(classes) => add_extended_usage(&mut used, &classes.items, &claims, &pods),
                Err(error) => failures.push((Gvr::RESOURCE_CLAIMS, error)),
            }
        }
        // Pods and claims add to the same names, so this comes after all sums.
        for (gvr, _) in &failures {
            keep_usage(&mut used, &quota, gvr);
        }
        if let Some(status) = status_patch(quota.json(), &used) {
            // A charge in the meantime changes the version, and the quota is counted again.
            let metadata = quota.metadata();
            let patch = json!({
                "metadata": {"uid": metadata.uid(), "resourceVersion": metadata.resource_version()}, "status": status,
            });
            self.context.api(&Gvr::RESOURCE_QUOTAS).patch_status(&known.metadata, &patch).await?;
        } else if failures.is_empty() {
            // The replacement of a pod may have been charged since the read, on top of the pod that has ended.
            let quotas = self.context.manager_api(&Gvr::RESOURCE_QUOTAS);
            let latest = quotas.get_live::<core::ResourceQuota>(namespace, name).await?;
            if latest.is_some_and(|latest| latest.metadata().resource_version() != quota.metadata().resource_version())
            {
                return Ok(Some(INTERVAL));
            }
        }
        // Zero turns the counts without a change off.
        let resync = Some(self.context.config.resource_quota_sync_period).filter(|period| !period.is_zero());
        failures.pop().map_or(Ok(resync.map(periodic::delay)), |(_, error)| Err(error.into()))
    }
}

queued!(ResourceQuotas, "resource quota");

impl Controller for ResourceQuotas {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let begun = clock::Instant::now();
        let next = self.count(key).await?;
        self.context.quota_counts.finish(key, begun);
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(quota: &Value, gvr: &Gvr, objects: &[Value]) -> ResourceList {
        let names = quota::resource_list(quota["spec"].get("hard")).into_keys();
        let mut used = names.map(|name| (name, Amount::count(0))).collect();
        add_usage(&mut used, quota, gvr, objects);
        used
    }

    #[test]
    fn only_limited_resources_are_counted() {
        let quota = json!({"spec": {"hard": {"pods": "5", "requests.cpu": "2"}}, "status": {"used": {"old": "1"}}});
        let pod = json!({"spec": {"containers": [{"resources": {"requests": {"cpu": "300m", "memory": "1Gi"}}}]}});
        let used = used(&quota, &Gvr::PODS, &[pod.clone(), pod]);
        let patch = status_patch(&quota, &used).unwrap();
        assert_eq!(patch["used"], json!({"pods": "2", "requests.cpu": "600m", "old": null}));
        let current = json!({"spec": quota["spec"], "status": {"hard": quota["spec"]["hard"], "used": {
            "pods": "2", "requests.cpu": "0.6",
        }}});
        assert_eq!(status_patch(&current, &used), None);
    }

    #[test]
    fn a_quota_names_the_resources_that_it_counts() {
        let text = json!({"spec": {"hard": {"count/deployments.apps": "1", "services": "2"}}}).to_string();
        let quota: ResourceQuota = serde_json::from_str(&text).unwrap();
        assert!(quota.counts(&Gvr::DEPLOYMENTS) && quota.counts(&Gvr::SERVICES) && !quota.counts(&Gvr::PODS));
    }
}
