//! Role definitions, and lists of role assignments. Single assignments are resources of `generic`.

use http::Method;
use kelson_objects::Object;
use serde_json::{Value, json};

use super::request::{Reply, Request};
use super::{generic, groups, query};
use crate::error::{ArmError, ArmResult};
use crate::rbac::{self, ASSIGNMENT, DEFINITION};
use crate::region::Region;
use crate::resource::ResourceId;
use crate::resource::documents::{Properties, RoleAssignmentProperties, RoleDefinitionProperties};

/// Responds if the request is one of these.
pub async fn route(region: &Region, request: &Request) -> Option<ArmResult<Reply>> {
    let id = ResourceId::parse(&request.path())?;
    let scope = id.scope.to_lowercase();
    if id.is(ASSIGNMENT) && !id.is_resource() && request.method == Method::GET {
        return Some(Ok(Reply::list(assignments(region, &scope))));
    }
    if !id.is(DEFINITION) {
        return None;
    }

    Some(match (&request.method, id.is_resource()) {
        (&Method::GET, false) => Ok(Reply::list(definitions(region, request, &scope))),
        (&Method::GET | &Method::HEAD, true) => {
            let mut roles = region.visible_roles(&request.caller, &scope).into_iter();
            let found = roles.find(|role| rbac::has_id(role, id.name())).ok_or_else(|| missing(&id));
            found.map(|role| if request.method == Method::GET { Reply::ok(role) } else { Reply::empty(204) })
        }
        (&Method::PUT | &Method::PATCH, true) if id.subscription.is_some() => put(region, request, &id).await,
        (&Method::DELETE, true) if id.subscription.is_some() => delete(region, request, &id).await,
        _ => return None,
    })
}

fn missing(id: &ResourceId) -> ArmError {
    let message = format!("The specified role definition with ID '{}' does not exist.", id.name());
    ArmError::new(404, "RoleDefinitionDoesNotExist", message)
}

async fn put(region: &Region, request: &Request, id: &ResourceId) -> ArmResult<Reply> {
    if let Some(group) = &id.group {
        groups::existing(region, &group.to_lowercase())?;
    }
    let body = request.resource()?;
    let stored_id = region.custom_role_id(id.name());
    region.check_locks(&stored_id.text, false)?;

    let stored = region.put_resource(&stored_id, |before| {
        let mut role = match request.method {
            Method::PATCH => before.cloned().ok_or_else(|| missing(id))?,
            _ => json!({}),
        };
        generic::merge(&mut role, &body);
        complete_scopes(&mut role, before, &id.scope)?;
        region.check_role_change(&request.caller, &stored_id, &role, before)?;
        Ok(role)
    });
    let (_, role) = stored.await?;

    // Azure's clients take only 201 for a `PUT`, also when it replaces a role.
    Ok(Reply::json(if request.method == Method::PUT { 201 } else { 200 }, role))
}

/// A role without `assignableScopes` keeps those that it had, or gets the scope of its request.
fn complete_scopes(role: &mut Value, before: Option<&Value>, requested: &str) -> ArmResult<()> {
    let invalid = || ArmError::parameter("assignableScopes", "A role needs properties with a list of scopes.");
    let properties = Value::of_resource_mut(role).as_object_mut().ok_or_else(invalid)?;
    let scopes = properties.entry("assignableScopes").or_insert_with(|| json!([]));
    let listed = scopes.as_array().filter(|all| all.iter().all(Value::is_string)).ok_or_else(invalid)?;

    let earlier = before.map(|before| RoleDefinitionProperties::of_resource(before).assignable_scopes());
    let mut added =
        listed.iter().filter_map(Value::as_str).filter(|scope| !earlier.is_some_and(|all| all.contains(scope)));
    if let Some(scope) = added.find(|scope| !is_scope(scope)) {
        let message = format!("{scope:?} is not a scope. Use the id of a subscription, a group or a resource.");
        return Err(ArmError::parameter("assignableScopes", message));
    }

    if listed.is_empty() {
        let earlier = earlier.filter(|earlier| !earlier.is_empty());
        *scopes = earlier.map_or_else(|| json!([requested]), |earlier| earlier.json().clone());
    }
    Ok(())
}

/// Any other text would count as the whole subscription, as the scopes above it do.
fn is_scope(text: &str) -> bool {
    let is_known = |id: ResourceId| id.subscription.is_some() || id.is("Microsoft.Management/managementGroups");
    text == "/" || ResourceId::parse(text).is_some_and(is_known)
}

async fn delete(region: &Region, request: &Request, id: &ResourceId) -> ArmResult<Reply> {
    let stored_id = region.custom_role_id(id.name());
    region.check_locks(&stored_id.text, true)?;

    let deleted = region.delete_role(&request.caller, &stored_id).await?;
    Ok(deleted.map_or_else(|| Reply::empty(204), Reply::ok))
}

/// Clients look the id of a role up by its name before they assign it.
fn definitions(region: &Region, request: &Request, scope: &str) -> Vec<Value> {
    let mut roles = region.visible_roles(&request.caller, scope);
    let Some(name) = query::only_value(request, "rolename") else { return roles };
    let is_name = |own: &str| own.eq_ignore_ascii_case(&name);
    roles.retain(|role| RoleDefinitionProperties::of_resource(role).role_name().is_some_and(is_name));
    let unknown = || vec![rbac::role_without_permissions(&region.identity().subscription, &name)];
    if roles.is_empty() { unknown() } else { roles }
}

/// Those at, above and below the scope.
fn assignments(region: &Region, scope: &str) -> Vec<Value> {
    let all = region.resources_of(ASSIGNMENT).into_iter().filter(|(_, assignment)| {
        let own = RoleAssignmentProperties::of_resource(assignment).scope().unwrap_or_default().to_lowercase();
        rbac::contains(&own, scope) || rbac::contains(scope, &own)
    });
    all.map(|(_, assignment)| Value::clone(&assignment)).collect()
}
