//! Deletes an object whose manifest is gone, unless that would delete data that no manifest can bring back.

use anyhow::{Context, Result, bail};
use kelson_common::failpoint;
use kelson_common::shell_words::quote;
use kelson_objects::documents::{ApiResourceList, GroupVersion, PartialObjectMetadataList};
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{List, Object, json_object};
use kelson_wire::kube;
use kelson_wire::url::format_url;

use crate::apply::{AnyObject, Applier};
use crate::owners;

/// Annotation that decides for an object without a manifest: `false` keeps it, and `true` deletes it with its data.
const PRUNE: &str = "kelson.dev/prune";
const CLAIMS: &str = "persistentvolumeclaims";
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
/// What the cluster creates in a namespace without an owner: whole resources, and single objects.
const DERIVED: [&str; 3] = ["endpoints", "events", "leases"];
const DEFAULTS: [(&str, &str); 2] = [("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default")];
/// Objects in one response, each of up to 1.5 MiB.
const PAGE: usize = 32;

#[json_object]
struct GroupList {
    groups: List<Group>,
}

#[json_object]
struct Group {
    name: String,
    versions: List<GroupVersion>,
}

/// `RESOURCE.GROUP` of an object's key, as kubectl takes it.
fn resource_of(key: &str) -> String {
    let mut parts = key.split('/');
    let group = parts.next().unwrap_or_default();
    let plural = parts.next().unwrap_or_default();
    if group.is_empty() { plural.into() } else { format!("{plural}.{group}") }
}

/// Whether the object of a key contains others, which must be pruned before it.
pub fn is_container(key: &str) -> bool {
    ["namespaces", DEFINITIONS].contains(&resource_of(key).as_str())
}

/// Deletes the object at `path`. `doubt` is a reason to think that its manifest was not removed on purpose.
///
/// # Errors
/// A request fails, or the object stays until an administrator decides.
pub async fn prune(applier: &Applier, key: &str, path: &str, doubt: Option<String>) -> Result<()> {
    let Some(object) = applier.get(path).await? else { return Ok(()) };
    let metadata = AnyObject::of(&object).metadata();
    let choice = metadata.annotations().get(PRUNE);
    if choice == Some("false") || is_terminating(metadata) {
        return Ok(());
    }

    let resource = resource_of(key);
    let target = match metadata.namespace() {
        "" => format!("{resource} {}", quote(metadata.name())),
        namespace => format!("{resource} {} -n {namespace}", quote(metadata.name())),
    };
    let new_owner = owners::new_owner(&object).filter(|_| choice != Some("true"));
    let obstacle = match doubt.or_else(|| new_owner.map(|manager| format!("{manager} manages it now"))) {
        None if choice != Some("true") => match find_data(applier, &resource, metadata).await {
            Ok(data) => data.map(|data| format!("{data} would be deleted with it")),
            Err(error) => Some(format!("its content is unknown ({error:#})")),
        },
        doubt => doubt,
    };
    if let Some(obstacle) = obstacle {
        bail!(
            "{target} has no manifest, and stays because {obstacle}: bring the manifest back, run \
             `kubectl delete {target}`, or keep it with `kubectl annotate --overwrite {target} {PRUNE}=false`"
        );
    }

    failpoint::check("prune-manifests/delete")?;
    applier.delete(path, metadata.uid()).await.with_context(|| format!("cannot delete {target}"))?;
    tracing::warn!("{target} is deleted, because its manifest is removed or its add-on is disabled");
    Ok(())
}

fn is_terminating(metadata: &ObjectMeta) -> bool {
    metadata.deletion_timestamp().is_some()
}

/// Names some data that depends on an object.
async fn find_data(applier: &Applier, resource: &str, metadata: &ObjectMeta) -> Result<Option<String>> {
    match resource {
        CLAIMS | "persistentvolumes" => Ok(Some("a volume".into())),
        "namespaces" => find_in_namespace(applier, metadata.name()).await,
        DEFINITIONS => find_custom_resource(applier, metadata.name()).await,
        _ => find_dependent(applier, metadata).await,
    }
}

/// A claim that the garbage collector would delete with `owner`, or an object that can have claims.
async fn find_dependent(applier: &Applier, owner: &ObjectMeta) -> Result<Option<String>> {
    let mut resources = vec![("/api/v1", CLAIMS), ("/apis/apps/v1", "statefulsets")];
    let mut scope = String::new();
    match owner.namespace() {
        "" => resources.extend([("/api/v1", "namespaces"), ("/api/v1", "persistentvolumes")]),
        namespace => scope = format_url!("/namespaces/{}", namespace),
    }

    let is_owned = |object: &ObjectMeta| object.owner_references().iter().any(|one| one.uid() == owner.uid());
    for (base, plural) in resources {
        if let Some(found) = find(applier, &format!("{base}{scope}"), plural, &is_owned).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

async fn find_in_namespace(applier: &Applier, namespace: &str) -> Result<Option<String>> {
    let mut bases = vec!["/api/v1".to_owned()];
    bases.extend(group_paths(applier, None).await?);

    for base in bases {
        let served = ApiResourceList::from(applier.get(&base).await?.unwrap_or_default());
        for resource in served.resources().iter() {
            let plural = resource.name();
            let has_verb = |verb: &str| resource.verbs().iter().any(|one| one == verb);
            if !resource.namespaced() || !has_verb("list") || !has_verb("delete") || DERIVED.contains(&plural) {
                continue;
            }

            let is_data = |object: &ObjectMeta| {
                plural == CLAIMS
                    || (object.owner_references().is_empty() && !DEFAULTS.contains(&(plural, object.name())))
            };
            if let Some(found) =
                find(applier, &format_url!(base, "/namespaces/{}", namespace), plural, &is_data).await?
            {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

async fn find_custom_resource(applier: &Applier, definition: &str) -> Result<Option<String>> {
    let (plural, group) = definition.split_once('.').unwrap_or_default();
    for base in group_paths(applier, Some(group)).await? {
        if let Some(found) = find(applier, &base, plural, &|_| true).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The paths of all versions of one group, or of all groups.
async fn group_paths(applier: &Applier, only: Option<&str>) -> Result<Vec<String>> {
    let served = GroupList::from(applier.get("/apis").await?.unwrap_or_default());
    let groups = served.groups().iter().filter(|group| only.is_none_or(|name| name == group.name()));
    let versions = groups.flat_map(|group| group.versions().iter());
    Ok(versions.map(|version| kube::GroupVersion::parse(version.group_version()).path()).collect())
}

/// `PLURAL/NAME` of the first object below `scope` that `is_data`, and is not being deleted.
async fn find(
    applier: &Applier,
    scope: &str,
    plural: &str,
    is_data: &(dyn Fn(&ObjectMeta) -> bool + Sync),
) -> Result<Option<String>> {
    let mut token = String::new();
    loop {
        let page = applier.get(&format_url!(scope, "/{}?limit={}&continue={}", plural, PAGE, token)).await?;
        let page = PartialObjectMetadataList::from(page.unwrap_or_default());
        let found = page.items().iter().map(|item| item.metadata()).find(|one| !is_terminating(one) && is_data(one));
        token = page.metadata().r#continue().into();
        if found.is_some() || token.is_empty() {
            return Ok(found.map(|object| format!("{plural}/{}", object.name())));
        }
    }
}
