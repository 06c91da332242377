//! Deleted key vaults. Each keeps its name and its secrets until it is recovered or purged, or its retention ends.

use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::Region;
use super::clock::now;
use crate::error::{ArmError, ArmResult};
use crate::resource::ResourceId;
use crate::vault::{VAULTS, Vault};

/// Prefix of their keys among the region's resources. The name in lower case follows.
const DELETED: &str = "/deletedvaults/";

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_lowercase()
}

/// `time` is in milliseconds since 1970.
fn is_expired(record: &Value, time: u64) -> bool {
    record["until"].as_u64().is_none_or(|until| until <= time / 1000)
}

fn is_protected(record: &Value) -> bool {
    record["vault"]["properties"]["enablePurgeProtection"] == true
}

impl Region {
    /// Keeps a copy of a resource that is about to be deleted, if it is a vault.
    pub(super) async fn retain_vault(&self, key: &str) -> ArmResult<()> {
        let found = self.resources.get(key).filter(|found| text(&found["type"]).eq_ignore_ascii_case(VAULTS));
        let Some(resource) = found else { return Ok(()) };
        let name = text(&resource["name"]);
        let since = self.clock.latest() / 1000;
        let vault = Vault { key: key.into(), resource };
        let record = json!({"vault": *vault.resource, "since": since, "until": vault.end_of_retention(since)});
        self.resources.put(&format!("{DELETED}{name}"), record).await
    }

    /// The record of a deleted vault. One that is left beside its vault, after a crash or a recovery, does not count.
    pub(super) fn deleted_vault(&self, name: &str) -> Option<std::sync::Arc<Value>> {
        let found = self.resources.get(&format!("{DELETED}{}", name.to_lowercase()))?;
        // The wall clock alone frees the name only of a vault that could be purged anyway.
        let time = if is_protected(&found) { self.clock.earliest() } else { now() };
        (!is_expired(&found, time) && self.resources.get(&text(&found["vault"]["id"])).is_none()).then_some(found)
    }

    /// The documents of the deleted vaults.
    pub(crate) fn deleted_vaults(&self) -> Vec<Value> {
        let time = |seconds: &Value| timestamp::format(UNIX_EPOCH + Duration::from_secs(seconds.as_u64().unwrap_or(0)));
        let records = self.resources.list(DELETED).into_iter();
        let documents = records.filter_map(|(key, _)| self.deleted_vault(&key[DELETED.len()..])).map(|record| {
            let vault = &record["vault"];
            let subscription = &self.identity().subscription;
            let place = format!("locations/{}/deletedVaults/{}", text(&vault["location"]), text(&vault["name"]));
            json!({
                "id": format!("/subscriptions/{subscription}/providers/Microsoft.KeyVault/{place}"),
                "name": vault["name"], "type": "Microsoft.KeyVault/deletedVaults",
                "properties": {
                    "vaultId": vault["id"], "location": vault["location"], "tags": vault["tags"],
                    "deletionDate": time(&record["since"]), "scheduledPurgeDate": time(&record["until"]),
                    "purgeProtectionEnabled": vault["properties"]["enablePurgeProtection"],
                },
            })
        });
        documents.collect()
    }

    /// Deletes a deleted vault for good, unless it is protected.
    pub(crate) async fn purge_vault(&self, name: &str) -> ArmResult<()> {
        let Some(record) = self.deleted_vault(name) else { return Ok(()) };
        if is_protected(&record) {
            return Err(ArmError::new(405, "MethodNotAllowed", format!("The vault '{name}' has purge protection.")));
        }
        self.forget_vault(&record).await
    }

    async fn forget_vault(&self, record: &Value) -> ArmResult<()> {
        let key = text(&record["vault"]["id"]);
        if self.resources.get(&key).is_none() {
            self.delete_secrets(&format!("{key}/")).await?;
        }
        self.resources.delete(&format!("{DELETED}{}", text(&record["vault"]["name"]))).await
    }

    /// Comes before each write of a vault. Replaces the `body` that asks for a recovery with the deleted vault.
    ///
    /// # Errors
    /// If a deleted vault has the name of a new one, or if there is none to recover.
    pub(crate) async fn prepare_vault(&self, id: &ResourceId, body: &mut Value) -> ArmResult<()> {
        let earliest = self.clock.earliest();
        for (_, record) in self.resources.list(DELETED).into_iter().filter(|(_, one)| is_expired(one, earliest)) {
            self.forget_vault(&record).await?;
        }
        let key = id.text.to_lowercase();
        if self.resources.get(&key).is_some() {
            return Ok(());
        }
        match (self.deleted_vault(id.name()), text(&body["properties"]["createMode"]) == "recover") {
            (Some(record), true) if text(&record["vault"]["id"]) == key => {
                *body = record["vault"].clone();
                Ok(())
            }
            (_, true) => Err(ArmError::new(404, "DeletedVaultNotFound", "The group had no vault of this name.")),
            (Some(_), false) => {
                let message = "A vault with the same name exists in deleted state. Recover or purge it.";
                Err(ArmError::conflict("ConflictError", message))
            }
            (None, false) => {
                if let Some(expired) = self.resources.get(&format!("{DELETED}{}", id.name().to_lowercase())) {
                    self.forget_vault(&expired).await?;
                }
                // A secret that was set during a purge must not appear in a later vault.
                self.delete_secrets(&format!("{key}/")).await
            }
        }
    }
}
