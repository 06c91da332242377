//! Deleted key vaults. Each keeps its name and its secrets until it is recovered or purged, or its retention ends.

use std::time::{Duration, UNIX_EPOCH};

use kelson_common::failpoint;
use kelson_objects::{Object, json_object};
use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::clock::now;
use super::{Region, step_failed};
use crate::error::{ArmError, ArmResult};
use crate::resource::ResourceId;
use crate::resource::documents::{Properties, Resource, VaultProperties};
use crate::vault::{VAULTS, Vault};

/// Prefix of their keys among the region's resources. The name in lower case follows.
const DELETED: &str = "/deletedvaults/";

/// The record of a deleted vault. Its times are seconds since 1970.
#[json_object]
pub(super) struct DeletedVault {
    vault: Resource,
    since: u64,
    until: u64,
    /// Some of its secrets may be gone, so it cannot be recovered.
    purging: bool,
}

impl DeletedVault {
    /// The key that the vault had among the region's resources.
    pub(super) fn key(&self) -> String {
        self.vault().id().unwrap_or_default().to_lowercase()
    }

    /// `time` is in milliseconds since 1970.
    fn is_expired(&self, time: u64) -> bool {
        self.until() <= time / 1000
    }

    fn properties(&self) -> &VaultProperties {
        VaultProperties::of_resource(self.vault().json())
    }
}

fn record_key(name: &str) -> String {
    format!("{DELETED}{}", name.to_lowercase())
}

impl Region {
    /// Keeps a copy of a resource that is about to be deleted, if it is a vault.
    pub(super) async fn retain_vault(&self, key: &str) -> ArmResult<()> {
        let is_vault = |found: &Resource| found.r#type().to_lowercase() == VAULTS.to_lowercase();
        let Some(resource) = self.resources.get(key).filter(|found| is_vault(Resource::of(found))) else {
            return Ok(());
        };

        let record_key = record_key(Resource::of(&resource).name().unwrap_or_default());
        let since = self.clock.latest() / 1000;
        let vault = Vault { key: key.into(), resource };
        let record = json!({"vault": *vault.resource, "since": since, "until": vault.end_of_retention(since)});
        failpoint::check("vault-deletion/retain").map_err(step_failed)?;
        self.resources.put(&record_key, record).await?;
        failpoint::check("vault-deletion/remove").map_err(step_failed)
    }

    /// The record of a deleted vault. One that is left beside its vault, after a crash or a recovery, does not count.
    pub(super) fn deleted_vault(&self, name: &str) -> Option<DeletedVault> {
        let found = self.resources.get(&record_key(name))?;
        let found = DeletedVault::of(&found);
        // The wall clock alone frees the name only of a vault that could be purged anyway.
        let time = if found.properties().enable_purge_protection() { self.clock.earliest() } else { now() };
        (!found.is_expired(time) && self.resources.get(&found.key()).is_none()).then(|| found.clone())
    }

    /// The documents of the deleted vaults.
    pub(crate) fn deleted_vaults(&self) -> Vec<Value> {
        let time = |seconds: u64| timestamp::format(UNIX_EPOCH + Duration::from_secs(seconds));
        let records = self.resources.list(DELETED).into_iter();
        let documents = records.filter_map(|(key, _)| self.deleted_vault(&key[DELETED.len()..])).map(|record| {
            let vault = record.vault();
            let subscription = &self.identity().subscription;
            let location = vault.location().unwrap_or_default().to_lowercase();
            let place =
                format!("locations/{location}/deletedVaults/{}", vault.name().unwrap_or_default().to_lowercase());
            json!({
                "id": format!("/subscriptions/{subscription}/providers/Microsoft.KeyVault/{place}"),
                "name": vault.name(), "type": "Microsoft.KeyVault/deletedVaults",
                "properties": {
                    "vaultId": vault.id(), "location": vault.location(), "tags": vault.tags(),
                    "deletionDate": time(record.since()), "scheduledPurgeDate": time(record.until()),
                    "purgeProtectionEnabled": record.properties().stored_purge_protection(),
                },
            })
        });
        documents.collect()
    }

    /// Deletes a deleted vault for good, unless it is protected.
    pub(crate) async fn purge_vault(&self, name: &str) -> ArmResult<()> {
        let Some(record) = self.deleted_vault(name) else { return Ok(()) };
        if record.properties().enable_purge_protection() {
            return Err(ArmError::new(405, "MethodNotAllowed", format!("The vault '{name}' has purge protection.")));
        }
        self.forget_vault(&record).await
    }

    async fn forget_vault(&self, record: &DeletedVault) -> ArmResult<()> {
        let key = record.key();
        let record_key = record_key(record.vault().name().unwrap_or_default());
        failpoint::check("vault-purge/mark").map_err(step_failed)?;
        self.resources.update(&record_key, |record| DeletedVault::of_mut(record).set_purging(true)).await?;

        if self.resources.get(&key).is_none() {
            failpoint::check("vault-purge/delete-secrets").map_err(step_failed)?;
            self.delete_secrets(&format!("{key}/")).await?;
        }
        failpoint::check("vault-purge/forget").map_err(step_failed)?;
        self.resources.delete(&record_key).await
    }

    /// Comes before each write of a vault. Replaces the `body` that asks for a recovery with the deleted vault.
    ///
    /// # Errors
    /// If a deleted vault has the name of a new one, or if there is none to recover.
    pub(crate) async fn prepare_vault(&self, id: &ResourceId, body: &mut Value) -> ArmResult<()> {
        let earliest = self.clock.earliest();
        let mut expired = self.resources.list(DELETED);
        expired.retain(|(_, record)| DeletedVault::of(record).is_expired(earliest));
        for (_, record) in expired {
            self.forget_vault(DeletedVault::of(&record)).await?;
        }
        let key = id.text.to_lowercase();
        if self.resources.get(&key).is_some() {
            return Ok(());
        }

        let is_recovery = VaultProperties::of_resource(body).create_mode().to_lowercase() == "recover";
        match (self.deleted_vault(id.name()), is_recovery) {
            (Some(record), _) if record.purging() => Err(ArmError::conflict(
                "ConflictError",
                "The purge of a vault with this name has begun. Purge it again.",
            )),
            (Some(record), true) if record.key() == key => {
                *body = record.vault().json().clone();
                Ok(())
            }
            (_, true) => Err(ArmError::new(404, "DeletedVaultNotFound", "The group had no vault of this name.")),
            (Some(_), false) => {
                let message = "A vault with the same name exists in deleted state. Recover or purge it.";
                Err(ArmError::conflict("ConflictError", message))
            }
            (None, false) => {
                if let Some(expired) = self.resources.get(&record_key(id.name())) {
                    self.forget_vault(DeletedVault::of(&expired)).await?;
                }
                // A secret that was set during a purge must not appear in a later vault.
                self.delete_secrets(&format!("{key}/")).await
            }
        }
    }
}
