//! The rights that a write needs beyond its own path: those of the caller on what the resource names, and those of a
//! cluster's identity on what the region uses for it.

use kelson_objects::Object;
use serde_json::{Value, json};

use super::Region;
use crate::cluster::Cluster;
use crate::cluster::documents::{Envelope, ManagedClusterProperties};
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::rbac::Action;
use crate::resource::documents::{IDENTITIES, Properties, UserAssignedIdentityProperties, VaultProperties};
use crate::resource::references::{LinkedAction, linked_actions};
use crate::resource::{Reference, ResourceId};
use crate::template::field;
use crate::vault::VAULTS;

impl Region {
    /// Checks the actions that a request for `source` needs on other scopes.
    ///
    /// # Errors
    /// 403 `LinkedAuthorizationFailed`, whether or not the scope exists.
    pub(super) fn authorize_linked(
        &self,
        caller: &Caller,
        source: &str,
        actions: impl IntoIterator<Item = LinkedAction>,
    ) -> ArmResult<()> {
        if caller.is_owner {
            return Ok(());
        }

        let grants = self.grants(&self.principals_of(&caller.object));
        let is_allowed =
            |linked: &LinkedAction| grants.allows(Action::Management(&linked.action.to_lowercase()), &linked.scope);
        let Some(LinkedAction { action, scope }) = actions.into_iter().find(|linked| !is_allowed(linked)) else {
            return Ok(());
        };

        let message = format!(
            "The client with object id '{}' has permission to perform the request on scope '{source}'; however, it \
             does not have permission to perform action(s) '{action}' on the linked scope(s) '{scope}' or the linked \
             scope(s) are invalid. Assign it a role with this action there.",
            caller.object
        );
        Err(ArmError::new(403, "LinkedAuthorizationFailed", message))
    }

    /// Checks the caller's rights for the replacement of `before` with `resource`, which is no cluster.
    ///
    /// # Errors
    /// `LinkedAuthorizationFailed`, or `InsufficientPermissions` for the permission model of a vault.
    pub(crate) fn authorize_resource(
        &self,
        caller: &Caller,
        id: &ResourceId,
        resource: &Value,
        before: Option<&Value>,
    ) -> ArmResult<()> {
        let is_vault = id.is(VAULTS);
        let key = id.text.to_lowercase();

        // A recovery brings the secrets back, and so does a write that races with the deletion.
        let deleted = if is_vault && before.is_none() { self.deleted_vault(id.name()) } else { None };
        let deleted = deleted.as_ref().filter(|record| record.key() == key).map(|record| record.vault().json());
        let before = before.or(deleted);

        let has_rbac = |vault: &Value| VaultProperties::of_resource(vault).enable_rbac_authorization();
        if is_vault && before.is_some_and(|before| has_rbac(resource) != has_rbac(before)) {
            self.authorize_permission_model(caller, id)?;
        }
        self.authorize_linked(caller, &id.text, linked_actions(id, resource, before.unwrap_or(&Value::Null)))
    }

    /// A writer of a vault can give itself an access policy, so the model changes only with the right to assign roles.
    fn authorize_permission_model(&self, caller: &Caller, id: &ResourceId) -> ArmResult<()> {
        let action = "Microsoft.Authorization/roleAssignments/write";
        self.authorize(caller, &action.to_lowercase(), &id.text.to_lowercase()).map_err(|_| {
            let message = format!(
                "Caller is not allowed to change permission model. Send enableRbacAuthorization as it is stored, or \
                 get the action '{action}' on '{}'.",
                id.text
            );
            ArmError::bad("InsufficientPermissions", message)
        })
    }

    /// Checks the caller's rights for the replacement of `before` with `cluster`. `body` is the request, which may have
    /// the secret of a service principal.
    ///
    /// # Errors
    /// `LinkedAuthorizationFailed`, or `BadRequest` for a wrong secret.
    pub(crate) fn authorize_cluster(
        &self,
        caller: &Caller,
        cluster: &Cluster,
        before: Option<&Cluster>,
        body: &Value,
    ) -> ArmResult<()> {
        if caller.is_owner {
            return Ok(());
        }

        let secret = field(field(field(body, "properties"), "servicePrincipalProfile"), "secret");
        let had_principal = before.is_some_and(|before| self.has_owner_principal(before));
        let has_secret = secret.as_str().is_some_and(|secret| self.login.is_secret(secret));
        if self.has_owner_principal(cluster) && !had_principal && !has_secret {
            let message = "The credentials in ServicePrincipalProfile were invalid. Send the secret of the service \
                           principal, or use a managed identity.";
            return Err(ArmError::bad("BadRequest", message));
        }

        // The document of a cluster also names what the region keeps for it, which needs no right.
        let mut own = cluster.properties.clone();
        own.insert("agentPoolProfiles".into(), cluster.user_pools().map(|record| json!(record.pool)).collect());
        let mut settings = Value::Object(cluster.envelope.clone());
        *Value::of_resource_mut(&mut settings) = own.into();

        let id = ResourceId::parse(&cluster.id()).unwrap_or_default();
        let before = before.map(Cluster::document).unwrap_or_default();
        self.authorize_linked(caller, &id.text, linked_actions(&id, &settings, &before))
    }

    /// Whether a cluster acts as the region's service principal, which owns the subscription.
    fn has_owner_principal(&self, cluster: &Cluster) -> bool {
        cluster.properties.service_principal_profile().client_id() == self.identity().client_id
    }

    /// A user-assigned identity. Other types can have any `principalId` in their properties.
    pub(super) fn user_assigned_identity(&self, id: &str) -> Option<UserAssignedIdentityProperties> {
        let found = self.resolve(&Reference::to(IDENTITIES, id)?)?;
        Some(UserAssignedIdentityProperties::of_resource(&found).clone())
    }

    /// Whether the identity of a cluster may take an action on `target`. It may do everything in its node resource
    /// group.
    pub(crate) fn allows_cluster(&self, cluster: &Cluster, action: &str, target: &Reference) -> bool {
        let scope = target.key();
        if cluster.is_in_node_group(scope) || self.has_owner_principal(cluster) {
            return true;
        }

        let assigned = cluster.envelope.identity().user_assigned_identities().keys();
        let objects = assigned.filter_map(|id| self.user_assigned_identity(id)?.principal_id().map(String::from));
        let objects = objects.chain(cluster.principal());
        let principals: Vec<String> = objects.flat_map(|object| self.principals_of(&object)).collect();

        self.is_assigned(&principals, Action::Management(&action.to_lowercase()), scope)
    }
}
