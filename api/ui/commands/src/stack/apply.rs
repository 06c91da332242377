//! Creates, updates and removes the objects of a stack.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use kelson_compose::{MANAGED_LABEL, STACK_LABEL};
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams, PatchKind};
use serde_json::{Map, Value as Json, json};
use tokio::time::{Instant, sleep};

/// What a stack consists of, in the order in which it is removed.
pub const KINDS: &[Gvr] = &[
    Gvr { group: "networking.k8s.io", version: "v1", resource: "ingresses", kind: "Ingress", namespaced: true },
    Gvr::NETWORK_POLICIES,
    Gvr::DEPLOYMENTS,
    Gvr::DAEMON_SETS,
    Gvr::JOBS,
    Gvr::SERVICES,
    Gvr::VOLUME_CLAIMS,
    Gvr::CONFIG_MAPS,
    Gvr::SECRETS,
];

/// What was last applied, under the name that `kubectl apply` uses, too.
const APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Longest wait for the end of an object that is replaced.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// Selects the objects of a stack.
pub fn of_stack(stack: &str) -> ListParams {
    let label_selector = format!("{STACK_LABEL}={stack},{}={}", MANAGED_LABEL.0, MANAGED_LABEL.1);
    ListParams { label_selector, ..ListParams::default() }
}

/// Brings all objects into the cluster. Kinds that it does not serve are left out with a message.
pub async fn stack(client: &Client, name: &str, objects: &[Json], prune: bool) -> Result<()> {
    let objects = PartialObjectMetadata::of_slice(objects);
    for object in objects {
        let kind = object.kind();
        let called = object.metadata().name();
        if kind == "Namespace" {
            match client.create::<Json>(&Gvr::NAMESPACES, "", object).await {
                Err(error) if !error.is_already_exists() => return Err(error).context(format!("namespace {name}")),
                _ => continue,
            }
        }
        let gvr = KINDS.iter().find(|gvr| gvr.kind == kind).with_context(|| format!("unknown kind {kind}"))?;
        match apply(client, gvr, name, object.json()).await {
            Ok(done) => println!("{}/{called} {done}", kind.to_lowercase()),
            Err(error) if is_unserved(client, gvr, name, &error).await => {
                eprintln!("{}/{called} left out: the cluster has no {}", kind.to_lowercase(), gvr.resource);
            }
            Err(error) => return Err(error).with_context(|| format!("{kind} {called}")),
        }
    }
    if prune {
        remove_objects(client, name, |gvr, called| {
            let is_described =
                objects.iter().any(|object| object.kind() == gvr.kind && object.metadata().name() == called);
            // As in Docker, a file that lacks a volume does not delete its data.
            let is_volume = gvr.kind == "PersistentVolumeClaim";
            if is_volume && !is_described {
                println!(
                    "persistentvolumeclaim/{called} kept; `kubectl delete pvc {called} -n {name}` deletes its data"
                );
            }
            !is_described && !is_volume
        })
        .await?;
    }
    Ok(())
}

/// Whether an object was refused because the cluster does not have its kind.
async fn is_unserved(client: &Client, gvr: &Gvr, namespace: &str, error: &ApiError) -> bool {
    error.is_not_found()
        && client.list::<Json>(gvr, namespace, &ListParams::default()).await.is_err_and(|error| error.is_not_found())
}

/// Creates an object, or changes what differs from the last time. Returns what was done.
async fn apply(client: &Client, gvr: &Gvr, namespace: &str, object: &Json) -> Result<&'static str, ApiError> {
    let object = PartialObjectMetadata::of(object);
    let name = object.metadata().name();
    let mut applied = object.clone();
    applied.metadata_mut().annotations_mut().insert(APPLIED, object.json().to_string());
    match client.create::<Json>(gvr, namespace, &applied).await {
        Ok(_) => return Ok("created"),
        Err(error) if !error.is_already_exists() => return Err(error),
        Err(_) => {}
    }
    let current: PartialObjectMetadata = client.get(gvr, namespace, name).await?;
    let last = current.metadata().annotations().get(APPLIED).unwrap_or_default();
    let last: Json = serde_json::from_str(last).unwrap_or_default();
    if last == *object.json() {
        return Ok("unchanged");
    }
    if gvr.kind == "Job" {
        // A job that has begun cannot be changed: it runs anew.
        delete(client, gvr, namespace, name).await?;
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

async fn delete(client: &Client, gvr: &Gvr, namespace: &str, name: &str) -> Result<(), ApiError> {
    match client.delete(gvr, namespace, name, &json!({"propagationPolicy": "Background"})).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Removes the objects of a stack that `goes` chooses. Returns how many there were.
async fn remove_objects(client: &Client, stack: &str, goes: impl Fn(&Gvr, &str) -> bool) -> Result<usize> {
    let mut count = 0;
    for gvr in KINDS {
        let listed = match client.list::<PartialObjectMetadata>(gvr, stack, &of_stack(stack)).await {
            Err(error) if error.is_not_found() => continue,
            listed => listed.with_context(|| gvr.resource)?,
        };
        let names = listed.items.iter().map(|object| object.metadata().name());
        for name in names.filter(|name| goes(gvr, name)) {
            delete(client, gvr, stack, name).await.with_context(|| format!("{} {name}", gvr.kind))?;
            println!("{}/{name} deleted", gvr.kind.to_lowercase());
            count += 1;
        }
    }
    Ok(count)
}

/// Removes a stack. Its namespace goes, too, if it was made for the stack.
pub async fn remove(client: &Client, stack: &str) -> Result<()> {
    let namespace = match client.get::<PartialObjectMetadata>(&Gvr::NAMESPACES, "", stack).await {
        Err(error) if error.is_not_found() => bail!("there is no stack {stack}"),
        namespace => namespace?,
    };
    let is_own = namespace.metadata().labels().get(MANAGED_LABEL.0) == Some(MANAGED_LABEL.1);
    if remove_objects(client, stack, |_, _| true).await? == 0 && !is_own {
        bail!("the namespace {stack} has no stack");
    }
    if is_own {
        delete(client, &Gvr::NAMESPACES, "", stack).await?;
        println!("namespace/{stack} deleted");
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
