//! Creates, updates and removes the objects of a stack.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kelson_compose::{MANAGED_LABEL, SERVICE_LABEL, STACK_LABEL};
use kelson_objects::Object;
use kelson_objects::batch::Job;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams, PatchKind};
use kelson_wire::url::label_equals;
use serde_json::{Map, Value as Json, json};
use tokio::time::{Instant, sleep};

use super::ownership::{is_owned, remaining_object};

/// What a stack consists of, in the order in which it is removed.
pub const KINDS: &[Gvr] = &[
    Gvr { group: "networking.k8s.io", version: "v1", resource: "ingresses", kind: "Ingress", namespaced: true },
    Gvr::DEPLOYMENTS,
    Gvr::DAEMON_SETS,
    Gvr::JOBS,
    Gvr::SERVICES,
    Gvr::NETWORK_POLICIES,
    Gvr::VOLUME_CLAIMS,
    Gvr::CONFIG_MAPS,
    Gvr::SECRETS,
];

/// What was last applied, under the name that `kubectl apply` uses, too.
const APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const FILE_FIELDS: [&str; 2] = ["data", "binaryData"];
/// Longest wait for the end of an object that is replaced.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Selects the objects of a stack.
pub fn of_stack(stack: &str) -> ListParams {
    let label_selector = [label_equals(STACK_LABEL, stack), label_equals(MANAGED_LABEL.0, MANAGED_LABEL.1)].join(",");
    ListParams { label_selector, ..ListParams::default() }
}

pub(super) fn resource_of(kind: &str) -> Result<&'static Gvr> {
    KINDS.iter().chain([&Gvr::NAMESPACES]).find(|gvr| gvr.kind == kind).with_context(|| format!("unknown kind {kind}"))
}

fn has_files(gvr: &Gvr) -> bool {
    [Gvr::CONFIG_MAPS, Gvr::SECRETS].contains(gvr)
}

pub(super) async fn find(
    client: &Client,
    gvr: &Gvr,
    namespace: &str,
    name: &str,
) -> Result<Option<PartialObjectMetadata>> {
    match client.get(gvr, namespace, name).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => found.map(Some).with_context(|| format!("{} {name}", gvr.kind)),
    }
}

/// Gives up the objects, by kind and name, that the stack once created and now declares external.
pub async fn release(client: &Client, stack: &str, external: &[(&str, String)]) -> Result<()> {
    for (kind, name) in external {
        let gvr = resource_of(kind)?;
        let shown = format!("{}/{name}", kind.to_lowercase());
        match find(client, gvr, stack, name).await? {
            Some(object) if is_owned(&object, stack) => {
                let patch = json!({"metadata": {"labels": {MANAGED_LABEL.0: null}}});
                client.patch::<Json>(gvr, stack, name, "", PatchKind::Merge, &patch).await?;
                println!("{shown} is now external");
            }
            Some(_) => {}
            None => {
                eprintln!("the external {shown} does not exist; pods wait until you create it in the namespace {stack}")
            }
        }
    }
    Ok(())
}

/// Refuses to take over an object of the same name, and waits for one that is being deleted.
async fn check_name(client: &Client, stack: &str, object: &PartialObjectMetadata) -> Result<()> {
    let gvr = resource_of(object.kind())?;
    let name = object.metadata().name();
    let shown = format!("{}/{name}", gvr.kind.to_lowercase());
    let deadline = Instant::now() + PATIENCE;
    while let Some(found) = find(client, gvr, object.metadata().namespace(), name).await? {
        if found.metadata().deletion_timestamp().is_none() {
            ensure!(
                !gvr.namespaced || is_owned(&found, stack),
                "{shown} already exists and does not belong to the stack {stack}; use another name, or declare a \
                 volume, config or secret as external"
            );
            break;
        }
        ensure!(Instant::now() < deadline, "{shown} is still being deleted; try again when it is gone");
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Brings all objects into the cluster, and removes those that their services no longer have. With `prune`, other
/// services and files are removed too. A cluster without Ingresses gets none, with a message.
pub async fn stack(client: &Client, name: &str, objects: &[Json], prune: bool) -> Result<()> {
    let objects = PartialObjectMetadata::of_slice(objects);
    for object in objects {
        check_name(client, name, object).await?;
    }
    for object in objects {
        let kind = object.kind();
        let called = object.metadata().name();
        if kind == "Namespace" {
            match client.create::<Json>(&Gvr::NAMESPACES, "", object).await {
                Err(error) if !error.is_already_exists() => return Err(error).context(format!("namespace {name}")),
                _ => continue,
            }
        }
        let gvr = resource_of(kind)?;
        match apply(client, gvr, name, object.json()).await {
            Ok(done) => println!("{}/{called} {done}", kind.to_lowercase()),
            Err(error) if kind == "Ingress" && is_unserved(client, gvr, name, &error).await => {
                eprintln!("{}/{called} left out: the cluster has no {}", kind.to_lowercase(), gvr.resource);
            }
            Err(error) => return Err(error).with_context(|| format!("{kind} {called}")),
        }
    }

    let services: Vec<&str> = objects.iter().filter_map(|one| one.metadata().labels().get(SERVICE_LABEL)).collect();
    for (gvr, found) in owned_objects(client, name).await? {
        let called = found.metadata().name();
        if objects.iter().any(|object| object.kind() == gvr.kind && object.metadata().name() == called) {
            continue;
        }
        // A port or route that a service has lost must close. Its old pods may still need their files.
        let service = found.metadata().labels().get(SERVICE_LABEL);
        let is_outdated = service.is_some_and(|service| services.contains(&service)) && !has_files(gvr);
        if *gvr == Gvr::VOLUME_CLAIMS {
            println!("persistentvolumeclaim/{called} kept; `kubectl delete pvc {called} -n {name}` deletes its data");
        } else if prune || is_outdated {
            delete_and_report(client, gvr, &found).await?;
        }
    }
    Ok(())
}

/// Whether an object was refused because the cluster does not have its kind.
async fn is_unserved(client: &Client, gvr: &Gvr, namespace: &str, error: &ApiError) -> bool {
    error.is_not_found()
        && client.list::<Json>(gvr, namespace, &ListParams::default()).await.is_err_and(|error| error.is_not_found())
}

/// Annotations are limited to 256 KiB, so only the names of files are recorded.
fn without_contents(mut object: Json) -> Json {
    for key in FILE_FIELDS {
        if let Some(files) = object.get_mut(key).and_then(Json::as_object_mut) {
            files.values_mut().for_each(|content| *content = "".into());
        }
    }
    object
}

/// What was last applied to an object, without the contents of files; null if that is unknown.
pub(super) fn last_applied(object: &PartialObjectMetadata) -> Json {
    let text = object.metadata().annotations().get(APPLIED).unwrap_or_default();
    without_contents(serde_json::from_str(text).unwrap_or_default())
}

pub(super) fn has_same_files(one: &Json, other: &Json) -> bool {
    FILE_FIELDS.iter().all(|key| one.get(key) == other.get(key))
}

/// Creates an object, or changes what differs from the last time. Returns what was done.
async fn apply(client: &Client, gvr: &Gvr, namespace: &str, object: &Json) -> Result<&'static str, ApiError> {
    let object = PartialObjectMetadata::of(object);
    let name = object.metadata().name();
    let mut applied = object.clone();
    let record = without_contents(object.json().clone());
    applied.metadata_mut().annotations_mut().insert(APPLIED, record.to_string());
    match client.create::<Json>(gvr, namespace, &applied).await {
        Ok(_) => return Ok("created"),
        Err(error) if !error.is_already_exists() => return Err(error),
        Err(_) => {}
    }
    let current: PartialObjectMetadata = client.get(gvr, namespace, name).await?;
    let last = last_applied(&current);
    if last == record && has_same_files(current.json(), object.json()) {
        return Ok("unchanged");
    }
    if gvr.kind == "Job" {
        // Its pod affinity names the other services that share its volumes, and is no reason to rerun it.
        if without_pod_affinity(last) == without_pod_affinity(record) {
            return Ok("unchanged");
        }
        // A job that has begun cannot be changed: it runs anew.
        delete(client, gvr, &current).await?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            match client.create::<Json>(gvr, namespace, &applied).await {
                Err(error) if error.is_already_exists() && Instant::now() < deadline => sleep(PAUSE).await,
                created => return created.map(|_| "replaced"),
            }
        }
    }
    let patch = difference(&last, applied.json());
    client.patch::<Json>(gvr, namespace, name, "", PatchKind::Merge, &patch).await.map(|_| "configured")
}

fn without_pod_affinity(mut job: Json) -> Json {
    *Job::of_mut(&mut job).spec_mut().template_mut().spec_mut().affinity_mut().pod_affinity_mut() = Json::Null.into();
    job
}

/// A merge patch (RFC 7386) to `new`, which removes what was in `last` and is no longer there.
fn difference(last: &Json, new: &Json) -> Json {
    let (Some(last), Some(new)) = (last.as_object(), new.as_object()) else { return new.clone() };
    let mut patch: Map<String, Json> =
        last.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Json::Null)).collect();
    for (key, value) in new {
        patch.insert(key.clone(), difference(last.get(key).unwrap_or(&Json::Null), value));
    }
    patch.into()
}

/// Deletes this object, and no later one of the same name.
async fn delete(client: &Client, gvr: &Gvr, object: &PartialObjectMetadata) -> Result<(), ApiError> {
    let metadata = object.metadata();
    let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": metadata.uid()}});
    match client.delete(gvr, metadata.namespace(), metadata.name(), &options).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

async fn delete_and_report(client: &Client, gvr: &Gvr, object: &PartialObjectMetadata) -> Result<()> {
    let shown = format!("{}/{}", gvr.kind.to_lowercase(), object.metadata().name());
    delete(client, gvr, object).await.with_context(|| format!("cannot delete {shown}"))?;
    println!("{shown} deleted");
    Ok(())
}

/// The objects of a stack, in the order of [`KINDS`].
async fn owned_objects(client: &Client, stack: &str) -> Result<Vec<(&'static Gvr, PartialObjectMetadata)>> {
    let mut objects = Vec::new();
    for gvr in KINDS {
        let listed = match client.list::<PartialObjectMetadata>(gvr, stack, &of_stack(stack)).await {
            Err(error) if error.is_not_found() => continue,
            listed => listed.with_context(|| gvr.resource)?,
        };
        objects.extend(listed.items.into_iter().filter(|object| is_owned(object, stack)).map(|object| (gvr, object)));
    }
    Ok(objects)
}

/// Removes a stack, but not its volumes.
pub async fn remove(client: &Client, stack: &str) -> Result<()> {
    remove_with(client, stack, false).await
}

/// Removes a stack. Its namespace is deleted too if the stack created it and nothing else is in it.
pub async fn remove_with(client: &Client, stack: &str, deletes_volumes: bool) -> Result<()> {
    let Some(namespace) = find(client, &Gvr::NAMESPACES, "", stack).await? else { bail!("there is no stack {stack}") };
    let objects = owned_objects(client, stack).await?;
    let owns_namespace = is_owned(&namespace, stack);
    ensure!(owns_namespace || !objects.is_empty(), "the namespace {stack} has no stack");
    for (gvr, object) in objects {
        if *gvr == Gvr::VOLUME_CLAIMS && !deletes_volumes {
            let name = object.metadata().name();
            println!("persistentvolumeclaim/{name} kept; `kelson stack rm --volumes {stack}` deletes its data");
        } else {
            delete_and_report(client, gvr, &object).await?;
        }
    }
    if owns_namespace {
        match remaining_object(client, stack).await {
            Ok(None) => delete_and_report(client, &Gvr::NAMESPACES, &namespace).await?,
            Ok(Some(object)) => println!("namespace/{stack} kept, because it contains {object}"),
            Err(error) => println!("namespace/{stack} kept, because its contents cannot be listed: {error:#}"),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_removes_what_is_gone_and_keeps_what_others_set() {
        let last = json!({"spec": {"replicas": 1, "strategy": {"type": "x"}, "list": [1, 2]}});
        let new = json!({"spec": {"replicas": 2, "list": [1]}, "more": true});
        let patch = json!({"spec": {"replicas": 2, "strategy": null, "list": [1]}, "more": true});
        assert_eq!(difference(&last, &new), patch);
    }
}
