//! Reads of role definitions, and lists of role assignments. Writes are those of `generic`.

use http::Method;
use serde_json::Value;

use super::query;
use super::request::{Reply, Request};
use crate::error::{ArmError, ArmResult};
use crate::rbac::{self, ASSIGNMENT, DEFINITION};
use crate::region::Region;
use crate::resource::ResourceId;

/// Responds if the request is one of these.
pub fn read(region: &Region, request: &Request) -> Option<ArmResult<Reply>> {
    let id = ResourceId::parse(&request.path()).filter(|_| request.method == Method::GET)?;
    match (id.is(DEFINITION), id.is(ASSIGNMENT), id.is_resource()) {
        (true, _, true) => {
            let found = region.roles().into_iter().find(|role| rbac::has_id(role, id.name()));
            let message = format!("The specified role definition with ID '{}' does not exist.", id.name());
            Some(found.map(Reply::ok).ok_or_else(|| ArmError::new(404, "RoleDefinitionDoesNotExist", message)))
        }
        (true, _, false) => Some(Ok(Reply::list(definitions(region, request)))),
        (_, true, false) => Some(Ok(Reply::list(assignments(region, &id.scope.to_lowercase())))),
        _ => None,
    }
}

/// Clients look the id of a role up by its name before they assign it.
fn definitions(region: &Region, request: &Request) -> Vec<Value> {
    let mut roles = region.roles();
    let Some(name) = query::only_value(request, "rolename") else { return roles };
    roles.retain(|role| role["properties"]["roleName"].as_str().is_some_and(|own| own.eq_ignore_ascii_case(&name)));
    let unknown = || vec![rbac::role_without_permissions(&region.identity().subscription, &name)];
    if roles.is_empty() { unknown() } else { roles }
}

/// Those at, above and below the scope.
fn assignments(region: &Region, scope: &str) -> Vec<Value> {
    let all = region.resources_of(ASSIGNMENT).into_iter().filter(|(_, assignment)| {
        let own = assignment["properties"]["scope"].as_str().unwrap_or_default().to_lowercase();
        rbac::contains(&own, scope) || rbac::contains(scope, &own)
    });
    all.map(|(_, assignment)| Value::clone(&assignment)).collect()
}
