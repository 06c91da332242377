//! Key vaults: the access to their secrets, and the records of these. No path of Resource Manager reads the records.

use std::sync::Arc;

use kelson_objects::Object;
use serde_json::Value;

use super::Region;
use super::clock::now;
use crate::error::{ArmError, ArmResult};
use crate::rbac::Action;
use crate::resource::documents::{AccessPolicyEntry, Resource};
use crate::vault::{MAX_SECRETS, Permission, Secret, VAULTS, Vault, no_secret};

impl Region {
    /// The vault with this name, in any resource group.
    pub(crate) fn vault(&self, name: &str) -> ArmResult<Vault> {
        let wanted = name.to_lowercase();
        let found =
            self.resources_of(VAULTS).into_iter().find(|(key, _)| key.rsplit('/').next() == Some(wanted.as_str()));
        let missing = || ArmError::new(404, "VaultNotFound", format!("The key vault '{name}' was not found."));
        found.map(|(key, resource)| Vault { key, resource }).ok_or_else(missing)
    }

    /// Refuses a new vault with the name of another one: the name alone is its address.
    pub(super) fn check_vault_name(&self, resource: &Value, before: Option<&Value>) -> ArmResult<()> {
        let resource = Resource::of(resource);
        let name = resource.name().unwrap_or_default();
        if before.is_none() && resource.is(VAULTS) && self.vault(name).is_ok() {
            return Err(ArmError::conflict("VaultAlreadyExists", format!("The vault name '{name}' is in use.")));
        }
        Ok(())
    }

    /// Checks that the principal with this object id may act on a secret, or on all of them for an empty name. Owners
    /// of the subscription have no such right by themselves.
    pub(crate) fn authorize_secret(
        &self,
        vault: &Vault,
        object: &str,
        permission: Permission,
        name: &str,
    ) -> ArmResult<()> {
        let forbidden = |message: String| Err(ArmError::new(403, "Forbidden", message));
        if vault.is_closed() {
            let vault = Resource::of(&vault.resource).name().unwrap_or_default();
            return forbidden(format!(
                "The network rules of the vault allow no client, and their exceptions have no effect in this region. \
                 Open it with `az keyvault update --name {vault} --default-action Allow --public-network-access Enabled`."
            ));
        }
        let principals = self.principals_of(object);
        let scope = if name.is_empty() { vault.key.clone() } else { vault.secret_key(name) };
        let action = permission.action();
        let settings = vault.properties();
        let (is_allowed, means) = if settings.enable_rbac_authorization() {
            (self.is_assigned(&principals, Action::Data(&action.to_lowercase()), &scope), "role assignment")
        } else {
            // A policy with an application is for that application on behalf of the principal, which no token here is.
            let is_own = |policy: &&AccessPolicyEntry| {
                policy.application_id().is_empty()
                    && policy.object_id().is_some_and(|id| principals.contains(&id.to_lowercase()))
            };
            let policies = settings.access_policies().iter();
            (policies.filter(is_own).any(|policy| permission.is_in(policy.json())), "access policy")
        };
        if is_allowed {
            return Ok(());
        }
        forbidden(format!(
            "Caller is not authorized to perform action on resource. No {means} allows the object id '{object}' the \
             action '{action}' on '{scope}'."
        ))
    }

    /// The secrets of a vault, with the deleted ones that can still be recovered.
    pub(crate) fn secrets(&self, vault: &Vault) -> Vec<Arc<Secret>> {
        let all = self.vault_secrets.list(&vault.secret_key("")).into_iter().map(|(_, secret)| secret);
        all.filter(|secret| !self.is_expired(vault, secret)).collect()
    }

    /// A secret that is deleted, or one that is not.
    pub(crate) fn secret(&self, vault: &Vault, name: &str, is_deleted: bool) -> ArmResult<Arc<Secret>> {
        let found = self.vault_secrets.get(&vault.secret_key(name));
        found.filter(|secret| self.is_in_state(vault, secret, is_deleted)).ok_or_else(|| no_secret(name))
    }

    /// Changes such a secret, or removes it where `change` returns false. Returns it.
    pub(crate) async fn change_secret(
        &self,
        vault: &Vault,
        name: &str,
        is_deleted: bool,
        change: impl FnOnce(&mut Secret) -> ArmResult<bool>,
    ) -> ArmResult<Secret> {
        let key = vault.secret_key(name);
        let changed = self.vault_secrets.change(&key, |record| {
            let found = record.take().filter(|secret| self.is_in_state(vault, secret, is_deleted));
            let mut secret = found.ok_or_else(|| no_secret(name))?;
            *record = change(&mut secret)?.then(|| secret.clone());
            Ok(secret)
        });
        changed.await
    }

    /// Adds a version to a secret, which may be new. Returns the secret.
    pub(crate) async fn set_secret(&self, vault: &Vault, name: &str, body: &Value) -> ArmResult<Secret> {
        let folder = vault.secret_key("");
        let earliest = self.clock.earliest();
        for (key, _) in self.vault_secrets.list(&folder).into_iter().filter(|(_, one)| is_purged(vault, one, earliest))
        {
            let purge = |record: &mut Option<Secret>| Ok(record.take_if(|secret| is_purged(vault, secret, earliest)));
            self.vault_secrets.change(&key, purge).await?;
        }
        let key = vault.secret_key(name);
        let changed = self.vault_secrets.change(&key, |record| {
            if self.resources.get(&vault.key).is_none() {
                return Err(ArmError::new(404, "VaultNotFound", "The key vault was deleted."));
            }
            let mut secret = match record.take().filter(|secret| !self.is_expired(vault, secret)) {
                Some(secret) if secret.deleted.is_some() => {
                    let message = format!("Secret {name} is in a deleted but recoverable state. Recover or purge it.");
                    return Err(ArmError::conflict("Conflict", message));
                }
                Some(secret) => secret,
                None if self.vault_secrets.list(&folder).len() >= MAX_SECRETS => {
                    return Err(ArmError::conflict("Conflict", format!("A vault has at most {MAX_SECRETS} secrets.")));
                }
                None => Secret::new(name)?,
            };
            secret.add_version(body, now() / 1000)?;
            Ok(record.insert(secret).clone())
        });
        changed.await
    }

    /// Deletes the secrets of the vaults whose keys begin with `prefix`.
    pub(super) async fn delete_secrets(&self, prefix: &str) -> ArmResult<()> {
        for (key, _) in self.vault_secrets.list(prefix) {
            self.vault_secrets.delete(&key).await?;
        }
        Ok(())
    }

    /// Whether a deleted secret is hidden, and its name is free. The wall clock alone decides that only for a secret
    /// that could be purged anyway.
    fn is_expired(&self, vault: &Vault, secret: &Secret) -> bool {
        let is_protected = vault.properties().enable_purge_protection();
        is_purged(vault, secret, if is_protected { self.clock.earliest() } else { now() })
    }

    fn is_in_state(&self, vault: &Vault, secret: &Secret, is_deleted: bool) -> bool {
        secret.deleted.is_some() == is_deleted && !self.is_expired(vault, secret)
    }
}

/// `time` is in milliseconds since 1970.
fn is_purged(vault: &Vault, secret: &Secret, time: u64) -> bool {
    vault.purge_time(secret).is_some_and(|end| end <= time / 1000)
}
