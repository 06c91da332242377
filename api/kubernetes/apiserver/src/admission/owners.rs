//! OwnerReferencesPermissionEnforcement: an owner reference lets the garbage collector delete an object and can delay
//! the deletion of its owner. The user needs these rights, too.

use std::collections::HashSet;

use kelson_objects::tree::Object;
use kelson_objects::tree::PartialObjectMetadata;
use kelson_objects::tree::meta::OwnerReference;
use kelson_tree::Value;
use kelson_wire::kube::GroupVersion;

use super::Attributes;
use crate::auth::{Decision, ResourceAttributes};
use crate::registry::Subresource;
use crate::request::ApiRequest;
use crate::status::ApiResult;

fn owners(object: &Value) -> &[OwnerReference] {
    PartialObjectMetadata::of(object).metadata().owner_references().as_slice()
}

/// Checks the owner references of a new or changed object.
///
/// # Errors
/// 403 if the user lacks a right.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let new = owners(object);
    let old = attributes.old.map(owners).unwrap_or_default();
    if new == old {
        return Ok(());
    }
    if attributes.old.is_some() {
        let itself = ResourceAttributes {
            subresource: attributes.subresource.map_or("", Subresource::name),
            namespace: &attributes.namespace,
            name: &attributes.name,
            ..attributes.request.target.attributes()
        };
        if let Decision::Deny(reason) = attributes.request.authorize("delete", itself) {
            let why = format!("cannot set an ownerRef on a resource you can't delete: {reason}, <nil>");
            return Err(attributes.forbidden(object, why));
        }
    }
    let blocks = |owner: &&OwnerReference| owner.block_owner_deletion() == Some(true);
    let blocked: HashSet<&str> = old.iter().filter(blocks).map(OwnerReference::uid).collect();
    let mut added = new.iter().filter(blocks).filter(|owner| !blocked.contains(owner.uid())).peekable();
    let anything = finalizers(("*", "*", "*"), "", "*");
    if added.peek().is_none() || attributes.request.authorize("update", anything) == Decision::Allow {
        return Ok(());
    }
    added.try_for_each(|owner| check_blocking(attributes, owner)).map_err(|why| attributes.forbidden(object, why))
}

/// Checks that the user may set the finalizers of an owner.
fn check_blocking(attributes: &Attributes<'_>, owner: &OwnerReference) -> Result<(), String> {
    let api_version = owner.api_version();
    let kind = owner.kind();
    let GroupVersion { group, version } = GroupVersion::parse(api_version);
    let resources = resources_of(attributes.request, group, version, kind);
    if resources.is_empty() {
        return Err(format!(
            "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion {api_version} \
             Kind {kind}: no matches for kind {kind:?} in version {api_version:?}"
        ));
    }
    for (plural, is_namespaced) in resources {
        let namespace = if is_namespaced { &*attributes.namespace } else { "" };
        let asked = finalizers((group, version, &plural), namespace, owner.name());
        if let Decision::Deny(reason) = attributes.request.authorize("update", asked) {
            return Err(format!(
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on: \
                 {reason}, <nil>"
            ));
        }
    }
    Ok(())
}

/// The built-in, custom and aggregated resources of a kind: their plural names, and whether they are namespaced.
fn resources_of(request: &ApiRequest<'_>, group: &str, version: &str, kind: &str) -> Vec<(String, bool)> {
    let catalog = request.cluster.catalog.load();
    let apis = request.aggregator.apis();
    let own = catalog.group(group).filter(|api| api.version == version).flat_map(|api| &api.resources);
    let own = own.map(|served| &served.resource).filter(|resource| resource.kind == kind);
    let aggregated = apis.iter().filter(|api| api.group == group && api.version == version);
    let aggregated = aggregated.filter_map(|api| api.resources.as_deref()).flatten();
    let aggregated = aggregated.filter(|resource| resource.response_kind.kind == kind);
    own.map(|resource| (resource.plural.clone(), resource.namespaced))
        .chain(aggregated.map(|resource| (resource.resource.clone(), resource.scope == "Namespaced")))
        .collect()
}

fn finalizers<'a>(
    (group, version, resource): (&'a str, &'a str, &'a str),
    namespace: &'a str,
    name: &'a str,
) -> ResourceAttributes<'a> {
    let subresource = "finalizers";
    ResourceAttributes { group, version, resource, subresource, namespace, name, ..ResourceAttributes::default() }
}
