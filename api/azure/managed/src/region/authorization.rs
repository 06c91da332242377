//! Azure RBAC: what the role assignments of a region allow.

use std::sync::{Arc, OnceLock};

use kelson_objects::Object;
use serde_json::Value;

use super::{OperationKind, OperationStatus, Region, Target};
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::rbac::{self, ASSIGNMENT, Action, Condition};
use crate::resource::documents::{DirectoryObject, Properties, Resource, RoleAssignmentProperties};

/// Prefix of the keys of the directory's groups among the region's resources.
pub const GROUPS: &str = "/directory/groups/";

/// The last segment of the id of an assignment's role, in lower case.
pub(super) fn role_of(assignment: &RoleAssignmentProperties) -> String {
    assignment.role_definition_id().rsplit('/').next().unwrap_or_default().to_lowercase()
}

/// The role assignments of some principals, for several checks in a row.
pub(super) struct Grants<'a> {
    region: &'a Region,
    assignments: Vec<Arc<Value>>,
    /// Built with the first assignment that applies.
    roles: OnceLock<Vec<Value>>,
}

impl Grants<'_> {
    /// Whether one of the assignments allows an action on `scope`, which is in lower case.
    pub(super) fn allows(&self, action: Action<'_>, scope: &str) -> bool {
        let assignments = self.assignments.iter().map(|assignment| RoleAssignmentProperties::of_resource(assignment));
        let applying = assignments.filter(|assignment| {
            // An earlier release stored any condition. One that cannot be evaluated allows nothing.
            let condition = assignment.condition().as_str().unwrap_or_default();
            rbac::contains(&assignment.scope().unwrap_or_default().to_lowercase(), scope)
                && (condition.is_empty() || Condition::parse(condition).is_ok_and(|parsed| parsed.holds(action)))
        });

        applying.map(role_of).any(|id| {
            let roles = self.roles.get_or_init(|| self.region.roles());
            roles.iter().any(|role| rbac::has_id(role, &id) && rbac::allows(role, action))
        })
    }
}

impl Region {
    /// Ids of the groups that have this member.
    pub(crate) fn groups_of(&self, object: &str) -> Vec<String> {
        let all = self.resources.list(GROUPS);
        let groups = all.iter().map(|(_, group)| DirectoryObject::of(group));
        let own = groups.filter(|group| group.members().contains(object));
        own.map(|group| group.id().unwrap_or_default().to_lowercase()).collect()
    }

    /// The built-in and custom role definitions.
    pub(crate) fn roles(&self) -> Vec<Value> {
        let custom = self.resources_of(rbac::DEFINITION).into_iter().map(|(_, role)| Value::clone(&role));
        rbac::built_in_roles(&self.identity().subscription).chain(custom).collect()
    }

    /// An object id and the ids of its groups, in lower case.
    pub(super) fn principals_of(&self, object: &str) -> Vec<String> {
        let mut principals = self.groups_of(object);
        principals.push(object.to_lowercase());
        principals
    }

    pub(super) fn grants(&self, principals: &[String]) -> Grants<'_> {
        let all = self.resources_of(ASSIGNMENT).into_iter().map(|(_, assignment)| assignment);
        let own = all.filter(|assignment| {
            principals.contains(&RoleAssignmentProperties::of_resource(assignment).principal_id().to_lowercase())
        });
        Grants { region: self, assignments: own.collect(), roles: OnceLock::new() }
    }

    /// Whether a role assignment allows one of these principals an action on `scope`, which is in lower case.
    pub(crate) fn is_assigned(&self, principals: &[String], action: Action<'_>, scope: &str) -> bool {
        self.grants(principals).allows(action, scope)
    }

    /// Checks that a caller may take a management action on `scope`, which is in lower case.
    ///
    /// # Errors
    /// 403 `AuthorizationFailed`.
    pub(crate) fn authorize(&self, caller: &Caller, action: &str, scope: &str) -> ArmResult<()> {
        if caller.is_owner || self.is_assigned(&self.principals_of(&caller.object), Action::Management(action), scope) {
            return Ok(());
        }
        let message = format!(
            "The client with object id '{}' does not have authorization to perform action '{action}' over scope \
             '{scope}' or the scope is invalid.",
            caller.object
        );
        Err(ArmError::new(403, "AuthorizationFailed", message))
    }

    /// Checks that a caller may read the cluster or the pool of an operation, whose result is its document.
    ///
    /// A deletion removes the assignments on its target, so its random id is enough while there is no document to show.
    pub(crate) fn authorize_operation(&self, caller: &Caller, id: &str) -> ArmResult<()> {
        let Some(operation) = self.operations.get(id) else { return Ok(()) };
        let cluster = match &operation.target {
            Target::Cluster(key) => self.clusters.get(key),
            Target::Group(_) | Target::Operation(_) => None,
        };
        let is_deleting = operation.kind == OperationKind::Delete && operation.status == OperationStatus::InProgress;
        let Some(cluster) = cluster.filter(|_| !is_deleting) else { return Ok(()) };

        let scope = cluster.id().to_lowercase();
        let for_cluster = self.authorize(caller, "microsoft.containerservice/managedclusters/read", &scope);
        match &operation.pool {
            Some(pool) if for_cluster.is_err() => {
                let scope = format!("{scope}/agentpools/{}", pool.to_lowercase());
                self.authorize(caller, "microsoft.containerservice/managedclusters/agentpools/read", &scope)
            }
            _ => for_cluster,
        }
    }

    /// Refuses a role assignment that changes, that exists under another name, or whose name another scope has.
    pub(super) fn check_role_assignment(&self, resource: &Value, before: Option<&Value>) -> ArmResult<()> {
        if !Resource::of(resource).is(ASSIGNMENT) {
            return Ok(());
        }
        let name_of = |one: &Value| Resource::of(one).name().unwrap_or_default().to_lowercase();
        let meaning = |one: &Value| {
            let assignment = RoleAssignmentProperties::of_resource(one);
            (
                role_of(assignment),
                assignment.principal_id().to_lowercase(),
                assignment.scope().unwrap_or_default().to_lowercase(),
            )
        };
        let wanted = meaning(resource);
        let others = if before.is_none() { self.resources_of(ASSIGNMENT) } else { Vec::new() };

        let is_name_taken = others.iter().any(|(_, other)| name_of(other) == name_of(resource));
        if is_name_taken || before.is_some_and(|before| meaning(before) != wanted) {
            let message = "Tenant ID, application ID, principal ID, and scope are not allowed to be updated. Give the \
                           role assignment a new name.";
            return Err(ArmError::bad("RoleAssignmentUpdateNotPermitted", message));
        }

        if others.iter().any(|(_, other)| meaning(other) == wanted) {
            return Err(ArmError::conflict("RoleAssignmentExists", "The role assignment already exists."));
        }
        Ok(())
    }
}
