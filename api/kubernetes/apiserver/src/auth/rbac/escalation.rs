//! Writes of roles and bindings: users can only grant what they have, unless they hold the verb `escalate` or `bind`.

use std::collections::BTreeSet;

use kelson_tree::Value;

use super::binding::{MissingRole, StoredBinding, StoredRole};
use super::cover::{join, missing_bounded};
use super::rule::{ALL, PolicyRule, quoted};
use super::tables::GROUP;
use crate::auth::user::MASTERS;
use crate::auth::{Decision, ResourceAttributes, field_permissions};
use crate::object::{list_at, metadata_text};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

const TOO_MANY: &str = "the rules have too many combinations to be compared with the rights of the user: split the \
                        role, or grant the verb escalate or bind";

/// Checks the new state of an object. `old`: the state before, if it existed.
///
/// # Errors
/// 403 if the user would grant more than they have, 404 if a binding names a role that does not exist. 422 for
/// fields of other kinds that need a permission of their own.
pub async fn check(request: &ApiRequest<'_>, old: Option<&Value>, new: &Value) -> ApiResult<()> {
    field_permissions::check(request, old, new).await?;
    let resource = request.resource();
    if resource.group != GROUP || request.user.is_in(MASTERS) || old.is_some_and(|old| changes_only_owners(old, new)) {
        return Ok(());
    }
    let is_binding = matches!(resource.plural.as_str(), "clusterrolebindings" | "rolebindings");
    let rules = if is_binding { granted(request, new).await? } else { written(request, new)? };
    let Some(rules) = rules else { return Ok(()) };
    let name = metadata_text(new, "name");
    confirm(request, &rules).await.map_err(|why| StatusError::forbidden(resource, name, &why))?;
    let aggregates = |role: &Value| !list_at(role, "/aggregationRule/clusterRoleSelectors").is_empty();
    // Such a role can gather any rule.
    if !is_binding && (aggregates(new) || old.is_some_and(aggregates)) && confirm(request, &everything()).await.is_err()
    {
        let why = "must have cluster-admin privileges to use the aggregationRule";
        return Err(StatusError::forbidden(resource, name, why));
    }
    Ok(())
}

fn everything() -> [PolicyRule; 2] {
    let all = || vec![ALL.to_string()];
    [
        PolicyRule { verbs: all(), api_groups: all(), resources: all(), ..PolicyRule::default() },
        PolicyRule { verbs: all(), non_resource_urls: all(), ..PolicyRule::default() },
    ]
}

/// Whether a write only concerns what the garbage collector works with.
pub fn changes_only_owners(old: &Value, new: &Value) -> bool {
    let strip = |object: &Value| {
        let mut object = object.clone();
        if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
            for field in ["ownerReferences", "finalizers", "managedFields", "resourceVersion"] {
                metadata.remove(field);
            }
        }
        object
    };
    strip(old) == strip(new)
}

/// The rules of a role, unless the user may write any.
fn written(request: &ApiRequest<'_>, role: &Value) -> ApiResult<Option<Vec<PolicyRule>>> {
    let asked = ResourceAttributes { version: ALL, subresource: "", ..request.target.attributes() };
    if request.authorize("escalate", asked) == Decision::Allow {
        return Ok(None);
    }
    let role = kelson_tree::from_value::<StoredRole>(role.clone());
    Ok(Some(role.map_err(|error| StatusError::bad_request(format!("the rules cannot be read: {error}")))?.rules))
}

/// The rules of the role that a binding grants, unless the user may bind it.
async fn granted(request: &ApiRequest<'_>, binding: &Value) -> ApiResult<Option<Vec<PolicyRule>>> {
    let role = kelson_tree::from_value::<StoredBinding>(binding.clone()).unwrap_or_default().role_ref;
    let namespace = request.target.namespace.as_str();
    let (plural, role_namespace) = if role.kind == "Role" { ("roles", namespace) } else { ("clusterroles", "") };
    let asked = ResourceAttributes {
        group: &role.api_group,
        version: ALL,
        resource: plural,
        namespace,
        name: &role.name,
        ..ResourceAttributes::default()
    };
    if request.authorize("bind", asked) == Decision::Allow {
        return Ok(None);
    }
    let catalog = request.cluster.catalog.load_full();
    let served = catalog.find(GROUP, "v1", plural);
    let served = served.ok_or_else(|| StatusError::internal(MissingRole(&role)))?;
    let text = request.cluster.read(served, role_namespace, &role.name).await?;
    // The message names the resource of the request, not that of the role, as in kube-apiserver.
    let text = text.ok_or_else(|| StatusError::not_found(request.resource(), &role.name))?;
    let role: StoredRole = serde_json::from_slice(&text).map_err(StatusError::internal)?;
    Ok(Some(role.rules))
}

/// Confirms that the user has all of these rights.
///
/// # Errors
/// The rights that are missing, in words.
async fn confirm(request: &ApiRequest<'_>, rules: &[PolicyRule]) -> Result<(), String> {
    let namespace = request.target.namespace.as_str();
    let lacking = || {
        let (owned, problems) = request.access.rbac.rules(request.user, namespace);
        let parts = missing_bounded(&owned.iter().collect::<Vec<_>>(), rules).ok_or(TOO_MANY)?;
        Ok::<_, String>((parts, problems))
    };
    if lacking().is_ok_and(|(parts, _)| parts.is_empty()) {
        return Ok(());
    }
    // A right that the user has just been given may not be in the index yet.
    request.access.rbac.catch_up(&*request.cluster.store).await;
    let (parts, problems) = lacking()?;
    if parts.is_empty() {
        return Ok(());
    }
    let parts: BTreeSet<String> = join(parts).iter().map(ToString::to_string).collect();
    let parts: Vec<String> = parts.into_iter().collect();
    let mut why = format!(
        "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        request.user.name,
        quoted(&request.user.groups),
        parts.join("\n")
    );
    if !problems.is_empty() {
        let plural = &request.resource().plural;
        let problems =
            problems.replace("clusterrole.rbac", "role.rbac").replace("role.rbac", &format!("{plural}.rbac"));
        why.push_str(&format!("; resolution errors: [{problems}]"));
    }
    Err(why)
}
