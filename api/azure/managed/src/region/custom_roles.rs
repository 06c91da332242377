//! Custom role definitions. A role belongs to the subscription, whatever scope its request has. A change needs the
//! right on each scope where the role can be assigned, and on each where its id is assigned already.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_objects::{List, Object};
use serde_json::Value;

use super::Region;
use super::authorization::role_of;
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::rbac::{self, ASSIGNMENT, Action, DEFINITION};
use crate::resource::ResourceId;
use crate::resource::documents::{Properties, Resource, RoleAssignmentProperties, RoleDefinitionProperties};
use crate::resource::references::LinkedAction;

fn is_within(scopes: &BTreeSet<String>, inner: &str) -> bool {
    scopes.iter().any(|scope| rbac::contains(scope, inner))
}

impl Region {
    fn custom_role(&self, name: &str) -> Option<Arc<Value>> {
        let mut roles = self.resources_of(DEFINITION).into_iter().map(|(_, role)| role);
        roles.find(|role| Resource::of(role).name().unwrap_or_default().to_lowercase() == name.to_lowercase())
    }

    /// Where the role with this GUID is stored, or would be. Earlier releases used the path of the request.
    pub(crate) fn custom_role_id(&self, name: &str) -> ResourceId {
        let stored = self.custom_role(name).and_then(|role| Resource::of(&role).id().map(String::from));
        let subscription = &self.identity().subscription;
        let id = stored.unwrap_or_else(|| format!("/subscriptions/{subscription}/providers/{DEFINITION}/{name}"));
        ResourceId::parse(&id).unwrap_or_default()
    }

    /// In lower case. The subscription stands for all that is above it, and a role without a list has its own scope.
    fn assignable_scopes(&self, role: &Value) -> BTreeSet<String> {
        // An earlier release stored any value. One that is no text stands for the subscription.
        let listed = List::<Value>::of(RoleDefinitionProperties::of_resource(role).assignable_scopes().json()).iter();
        let mut scopes: Vec<String> = listed.map(|scope| scope.as_str().unwrap_or_default().to_lowercase()).collect();
        if scopes.is_empty() {
            let id = Resource::of(role).id().unwrap_or_default().to_lowercase();
            scopes.extend(ResourceId::parse(&id).map(|id| id.scope));
        }

        let normalize = |scope: &String| match ResourceId::parse(scope).filter(|id| id.subscription.is_some()) {
            Some(id) => id.text,
            None => format!("/subscriptions/{}", self.identity().subscription),
        };
        scopes.iter().map(normalize).collect()
    }

    /// The scopes, in lower case, of the assignments that name this GUID.
    fn assigned_scopes(&self, name: &str) -> BTreeSet<String> {
        let name = name.to_lowercase();
        let all = self.resources_of(ASSIGNMENT);
        let own =
            all.iter().map(|(_, one)| RoleAssignmentProperties::of_resource(one)).filter(|one| role_of(one) == name);
        own.map(|assignment| assignment.scope().unwrap_or_default().to_lowercase()).collect()
    }

    /// The roles that can be assigned at `scope`, which is in lower case, or where the caller may read roles.
    pub(crate) fn visible_roles(&self, caller: &Caller, scope: &str) -> Vec<Value> {
        let grants = self.grants(&self.principals_of(&caller.object));
        let read = Action::Management("microsoft.authorization/roledefinitions/read");
        let is_visible = |own: &String| caller.is_owner || rbac::contains(own, scope) || grants.allows(read, own);

        let mut roles = self.roles();
        roles.retain(|role| self.assignable_scopes(role).iter().any(is_visible));
        roles
    }

    fn authorize_role(&self, caller: &Caller, id: &ResourceId, verb: &str, scopes: BTreeSet<String>) -> ArmResult<()> {
        let actions = scopes.into_iter().map(|scope| LinkedAction { action: format!("{DEFINITION}/{verb}"), scope });
        self.authorize_linked(caller, &id.text, actions)
    }

    /// Checks the replacement of `before` with `role`, which has its `assignableScopes`.
    ///
    /// # Errors
    /// `LinkedAuthorizationFailed`, or 409 if an assignment would be left outside of the scopes.
    pub(crate) fn check_role_change(
        &self,
        caller: &Caller,
        id: &ResourceId,
        role: &Value,
        before: Option<&Value>,
    ) -> ArmResult<()> {
        let wanted = self.assignable_scopes(role);
        let earlier = before.map(|before| self.assignable_scopes(before)).unwrap_or_default();
        let assigned = self.assigned_scopes(id.name());
        self.authorize_role(caller, id, "write", wanted.iter().chain(&earlier).chain(&assigned).cloned().collect())?;

        let outside = assigned.iter().find(|scope| is_within(&earlier, scope) && !is_within(&wanted, scope));
        let Some(scope) = outside else { return Ok(()) };
        let message = format!("The role is assigned at '{scope}'. Delete that assignment first.");
        Err(ArmError::conflict("RoleScopeBeingRemovedContainsAssignments", message))
    }

    /// Deletes a role, and returns it if it existed.
    ///
    /// # Errors
    /// `LinkedAuthorizationFailed`, or 409 while it is assigned.
    pub(crate) async fn delete_role(&self, caller: &Caller, id: &ResourceId) -> ArmResult<Option<Value>> {
        let key = id.text.to_lowercase();
        let deleted = self.resources.change(&key, |record| {
            let Some(role) = record.take() else { return Ok(None) };
            self.authorize_role(caller, id, "delete", self.assignable_scopes(&role))?;

            if !self.assigned_scopes(id.name()).is_empty() {
                let message = "There are existing role assignments referencing the role. Delete them first.";
                return Err(ArmError::conflict("RoleDefinitionHasAssignments", message));
            }
            Ok(Some(role))
        });
        deleted.await
    }

    /// Refuses a new assignment of a custom role outside of its scopes, where the role's authors have no rights.
    pub(crate) fn check_assignable(&self, id: &ResourceId, resource: &Value, before: Option<&Value>) -> ArmResult<()> {
        if before.is_some() || !id.is(ASSIGNMENT) {
            return Ok(());
        }

        let role = self.custom_role(&role_of(RoleAssignmentProperties::of_resource(resource)));
        if role.is_none_or(|role| is_within(&self.assignable_scopes(&role), &id.scope.to_lowercase())) {
            return Ok(());
        }

        let message = format!("The role cannot be assigned at '{}'. Add the scope to its assignableScopes.", id.scope);
        Err(ArmError::bad("RoleAssignmentScopeNotAssignableToRoleDefinition", message))
    }

    /// Refuses a role with the GUID or the name of another one, whose assignments would get its permissions.
    pub(super) fn check_role(&self, resource: &Value, before: Option<&Value>) -> ArmResult<()> {
        if !Resource::of(resource).is(DEFINITION) {
            return Ok(());
        }

        let name_of =
            |role: &Value| RoleDefinitionProperties::of_resource(role).role_name().unwrap_or_default().to_lowercase();
        let name = name_of(resource);
        let has_new_name = before.is_none_or(|before| name_of(before) != name);
        let collides = |other: &Value| {
            (before.is_none() && rbac::has_id(other, &Resource::of(resource).name().unwrap_or_default().to_lowercase()))
                || (has_new_name && name_of(other) == name)
        };
        if self.roles().iter().any(collides) {
            let message = "A role with this id or this name exists already. Choose another one.";
            return Err(ArmError::conflict("RoleDefinitionWithSameNameExists", message));
        }
        Ok(())
    }
}
