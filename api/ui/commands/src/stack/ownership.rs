//! Decides what belongs to a stack. Nothing else is changed or deleted.

use anyhow::Result;
use kelson_compose::{MANAGED_LABEL, STACK_LABEL};
use kelson_objects::documents::{ApiGroupList, ApiResourceList, PartialObjectMetadata, PartialObjectMetadataList};
use kelson_wire::kube::{Client, GroupVersion};
use kelson_wire::url::format_url;

/// Kinds whose dependents the garbage collector deletes after the objects of a stack.
const OWNER_KINDS: [&str; 7] = ["Deployment", "ReplicaSet", "DaemonSet", "Job", "Pod", "Service", "Endpoints"];

/// Whether the stack created an object. Controllers copy labels to their own objects, but those have an owner.
pub(super) fn is_owned(object: &PartialObjectMetadata, stack: &str) -> bool {
    let labels = object.metadata().labels();
    labels.get(STACK_LABEL) == Some(stack)
        && labels.get(MANAGED_LABEL.0) == Some(MANAGED_LABEL.1)
        && object.metadata().owner_references().is_empty()
}

/// An object of any kind that would be lost with the namespace of a removed stack, as `kind/name`.
pub(super) async fn remaining_object(client: &Client, stack: &str) -> Result<Option<String>> {
    let groups: ApiGroupList = client.get_path("/apis", &[]).await?;
    let versions = groups.groups().iter().flat_map(|group| group.versions());
    let mut roots = vec!["/api/v1".to_owned()];
    roots.extend(versions.map(|version| GroupVersion::parse(version.group_version()).path()));
    for root in roots {
        let served: ApiResourceList = client.get_path(&root, &[]).await?;
        for resource in served.resources() {
            let is_stored = resource.verbs().contains("list") && resource.verbs().contains("delete");
            let is_event = resource.kind() == "Event" && ["/api/v1", "/apis/events.k8s.io/v1"].contains(&root.as_str());
            if !resource.namespaced() || !is_stored || is_event {
                continue;
            }
            let path = format_url!(root, "/namespaces/{}/{}", stack, resource.name());
            let list: PartialObjectMetadataList = client.get_path(&path, &[]).await?;
            if let Some(object) = list.items().iter().find(|object| !is_disposable(resource.kind(), object, stack)) {
                return Ok(Some(format!("{}/{}", resource.kind().to_lowercase(), object.metadata().name())));
            }
        }
    }
    Ok(None)
}

/// Whether every namespace has the object, or it is about to be deleted anyway.
fn is_disposable(kind: &str, object: &PartialObjectMetadata, stack: &str) -> bool {
    let metadata = object.metadata();
    let owners = metadata.owner_references();
    match (kind, metadata.name()) {
        ("ServiceAccount", "default") | ("ConfigMap", "kube-root-ca.crt") => true,
        ("Endpoints", _) => is_owned(object, stack),
        _ if metadata.deletion_timestamp().is_some() => true,
        // An owner that stays is in this namespace too, and keeps it.
        _ => !owners.is_empty() && owners.iter().all(|owner| OWNER_KINDS.contains(&owner.kind())),
    }
}
