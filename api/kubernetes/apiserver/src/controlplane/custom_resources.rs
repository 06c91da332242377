//! Follows the CustomResourceDefinitions: gives them their names and conditions, and serves their resources.

use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelson_kinds::custom::status::{self, UsedNames};
use kelson_tree::Value;
use kelson_wire::panics;
use kelson_wire::store::Written;

use super::definition_cleanup::{self, has_cleanup_finalizer};
use super::progress::Step;
use super::served_definition::ServedDefinition;
use crate::cache::Entry;
use crate::object::{metadata_mut, metadata_text};
use crate::registry::Catalog;
use crate::server::{ServerState, recovery};
use crate::status::ApiResult;
use crate::{field_manager, json_scan};

/// How long the first list of a new resource is waited for before it is served.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the objects of deleted definitions are looked for, and failed writes of a status are repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// What is known of one definition.
#[derive(Default)]
struct Definition {
    /// The last state whose status needed no change.
    settled: Option<Arc<Entry>>,
    /// Whether it waits for a name of another definition.
    lacks_names: bool,
    /// Whether it waits for the deletion of its objects.
    is_deleted: bool,
    /// The uid and the annotation for which the approval was reported. Clients may change that condition afterwards.
    approval: Option<(String, String)>,
    /// `None` while it is not established.
    served: Option<ServedDefinition>,
}

/// The definitions of a gateway.
#[derive(Default)]
pub struct Definitions {
    known: BTreeMap<Bytes, Definition>,
    /// Whether a status is still to be written or read back.
    is_unsettled: bool,
}

/// A definition is named `PLURAL.GROUP`.
fn group(entry: &Entry) -> &str {
    entry.name().split_once('.').map_or("", |(_, group)| group)
}

/// The accepted names in the group of a definition.
fn used_names(entries: &[Arc<Entry>], of: &Entry) -> UsedNames {
    let mut used = UsedNames::default();
    for entry in entries.iter().filter(|entry| group(entry) == group(of)) {
        let text = entry.object_bytes();
        let names = json_scan::path(&text, &["status", "acceptedNames"]);
        used.insert(&names.and_then(|range| serde_json::from_slice(&text[range]).ok()).unwrap_or_default());
    }
    used
}

impl Definitions {
    /// Brings statuses and the catalog up to date, and announces the revision that they reflect.
    pub async fn refresh(&mut self, gateway: &ServerState) {
        let (revision, mut has_changed) = self.synchronize(gateway).await;
        // A definition is served from the state that has its status.
        let cache = &gateway.cluster.core.definitions.storage.cache;
        if self.is_unsettled && cache.wait_current(&*gateway.cluster.store).await.is_ok() {
            has_changed |= self.synchronize(gateway).await.1;
        }
        if has_changed {
            let custom = || self.known.values().filter_map(|definition| definition.served.as_ref());
            let ready = join_all(custom().map(|served| served.storage.cache.wait_ready()));
            if tokio::time::timeout(LIST_TIMEOUT, ready).await.is_err() {
                tracing::warn!("the objects of a custom resource are not listed yet");
            }
            let all = gateway.cluster.builtin.iter().chain(custom().flat_map(|served| &served.versions));
            gateway.cluster.catalog.store(Arc::new(Catalog::new(all.cloned())));
        }
        gateway.cluster.definitions.send_replace(revision);
    }

    /// One pass over the cached definitions. Returns their revision, and whether any has changed.
    async fn synchronize(&mut self, gateway: &ServerState) -> (i64, bool) {
        let storage = &gateway.cluster.core.definitions.storage;
        let snapshot = storage.cache.snapshot(storage.resource.prefix("").as_bytes(), b"", 0);
        let is_settled = |known: &Definition, entry: &Entry| {
            known.settled.as_ref().is_some_and(|settled| settled.revision == entry.revision)
        };
        self.is_unsettled = false;
        if snapshot.entries.len() == self.known.len()
            && snapshot.entries.iter().all(|entry| self.known.get(&entry.key).is_some_and(|one| is_settled(one, entry)))
        {
            return (snapshot.revision, false);
        }
        let mut before = std::mem::take(&mut self.known);
        let mut names: HashMap<&str, UsedNames> = HashMap::new();
        for entry in &snapshot.entries {
            let mut known = before.remove(&entry.key).unwrap_or_default();
            // Only what changed is parsed: operators install a hundred definitions one after the other.
            if !is_settled(&known, entry) || known.lacks_names {
                let used = names.entry(group(entry)).or_insert_with(|| used_names(&snapshot.entries, entry));
                let settled = gateway.offload.run(true, pin!(known.synchronize(gateway, entry, used))).await;
                self.is_unsettled |= !settled.unwrap_or_else(|error| {
                    let name = entry.name();
                    let message = error.message();
                    tracing::warn!(name, message, "the status of a definition could not be written");
                    false
                });
            }
            self.known.insert(entry.key.clone(), known);
        }
        (snapshot.revision, true)
    }

    /// Deletes the objects of deleted definitions, and the definitions once they have none.
    async fn clean_up(&self, gateway: &ServerState) {
        for definition in self.known.values().filter(|definition| definition.is_deleted) {
            let Some(entry) = &definition.settled else { continue };
            if let Err(error) = definition_cleanup::run(gateway, entry, definition.served.as_ref()).await {
                let name = entry.name();
                tracing::warn!(name, message = error.message(), "the objects of a definition could not be deleted");
            }
        }
    }
}

impl Definition {
    /// Writes the status that a definition should have, or serves it if it has that status. Returns whether it had.
    async fn synchronize(
        &mut self,
        gateway: &ServerState,
        entry: &Arc<Entry>,
        used: &mut UsedNames,
    ) -> ApiResult<bool> {
        let Ok(mut definition @ Value::Object(_)) = kelson_tree::parse(&entry.object()) else {
            *self = Definition { settled: Some(entry.clone()), ..Definition::default() };
            return Ok(true);
        };
        let before = definition["status"].clone();
        let approval = (metadata_text(&definition, "uid").into(), status::approval_annotation(&definition).into());
        if self.approval.as_ref() != Some(&approval) {
            status::report_approval(&mut definition);
        }
        update_status(&mut definition, used);
        if definition["status"] != before {
            self.settled = None;
            // The names count as used even if the outcome of the write is unknown.
            used.insert(&definition["status"]["acceptedNames"]);
            let written = write(gateway, entry, &before, &mut definition).await;
            match written {
                Ok(Written::Done { .. }) => self.approval = Some(approval),
                Ok(Written::Conflict { .. }) => {}
                // A store that takes no writes must not keep an established definition from being served.
                Err(_) => {
                    definition["status"] = before;
                    self.serve(gateway, entry, &definition);
                }
            }
            return written.map(|_| false);
        }
        self.serve(gateway, entry, &definition);
        *self = Definition {
            settled: Some(entry.clone()),
            lacks_names: !status::has_its_names(&definition),
            is_deleted: has_cleanup_finalizer(&definition),
            approval: Some(approval),
            served: self.served.take(),
        };
        Ok(true)
    }

    /// A panic affects this definition only.
    fn serve(&mut self, gateway: &ServerState, entry: &Entry, definition: &Value) {
        let old = self.served.take();
        let serve = || ServedDefinition::new(gateway, definition, &entry.object(), old);
        self.served = panics::catch(recovery::COMPONENT, serve).unwrap_or_else(|_| {
            let name = entry.name();
            tracing::error!(name, "a definition is not served after a fault in Kelson; please report it");
            None
        });
    }
}

/// Replaces the definition of `entry`, which had the status `before`.
async fn write(gateway: &ServerState, entry: &Entry, before: &Value, definition: &mut Value) -> ApiResult<Written> {
    metadata_mut(definition)?.remove("resourceVersion");
    // The spec is most of a definition, and does not change.
    let spec = definition.as_object_mut().and_then(|fields| fields.remove_entry("spec"));
    let mut old = definition.clone();
    old["status"] = before.clone();
    field_manager::record_own_status(&gateway.cluster.core.definitions.resource, &old, definition);
    if let Some(fields) = definition.as_object_mut() {
        fields.extend(spec);
    }
    let bytes = definition.to_bytes();
    Ok(gateway.cluster.store.put(entry.key.clone(), bytes.into(), entry.revision, 0).await?)
}

/// Sets the accepted names and the conditions, except that of the approval.
fn update_status(definition: &mut Value, used: &UsedNames) {
    status::accept_names(definition, used);
    // Validation has checked the structure of all other definitions.
    if definition["spec"]["preserveUnknownFields"] == true
        || status::condition(definition, "NonStructuralSchema").is_some()
    {
        status::report_structure(definition);
    }
    if has_cleanup_finalizer(definition) {
        let message = "CustomResource deletion is in progress";
        status::set_condition(definition, "Terminating", true, "InstanceDeletionInProgress", message);
    }
}

/// Follows the definitions for as long as the gateway lives.
pub async fn run(gateway: Weak<ServerState>, mut definitions: Definitions) {
    let Some(mut changes) = gateway.upgrade().map(|gateway| gateway.cluster.core.definitions.storage.cache.revisions())
    else {
        return;
    };
    loop {
        // A definition may have been written before the receiver was there.
        let Some(gateway) = gateway.upgrade() else { return };
        gateway.progress.finish(Step::DefinitionController);
        definitions.refresh(&gateway).await;
        definitions.clean_up(&gateway).await;
        drop(gateway);
        let is_busy = definitions.is_unsettled || definitions.known.values().any(|definition| definition.is_deleted);
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if is_busy => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;
    use kelson_wire::model::ModelStore;

    use super::*;
    use crate::kinds::custom_resource_definition::CLEANUP;
    use crate::{Config, Gateway};

    #[tokio::test]
    async fn the_end_of_a_definition_spares_a_new_one_of_the_same_name() {
        let gateway = Gateway::start(Arc::new(ModelStore::new()), Config::without_controllers()).await.unwrap();
        let state = &*gateway.0;
        let resource = &gateway.0.cluster.core.definitions.resource;
        let key = Bytes::from(resource.key("", "things.example.com"));
        let new = json!({"metadata": {"uid": "new", "finalizers": [CLEANUP]}, "spec": {}}).to_string();
        state.cluster.store.put(key.clone(), new.into(), 0, 0).await.unwrap();
        let new = state.cluster.store.get(key.clone()).await.unwrap().object.unwrap();
        let old = json!({"uid": "old", "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": [CLEANUP]});
        let old = kelson_wire::store::Object { value: json!({"metadata": old}).to_string().into(), ..new.clone() };
        definition_cleanup::run(state, &Entry::new(resource, &old).unwrap(), None).await.unwrap();
        assert_eq!(state.cluster.store.get(key.clone()).await.unwrap().object.unwrap().value, new.value);
    }
}
