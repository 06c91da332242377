//! StorageVersionMigrations: writes each object of a resource again without a change, so that the API server stores it
//! in the present version and with the present key.
//!
//! A migration gets the condition `Running`, then the resource version up to which objects are old, then its outcome.
//! Each step is a write of its status, so another process can continue. A resource has one migration at a time.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::meta::Condition;
use kelson_objects::{List, Object, json_object, json_view};
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{ApiError, ApplyOptions, Gvr, ListParams, ObjectMeta, PatchKind, timestamp};
use kelson_wire::{clock, keyed};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::PartialObject;

/// The name of the controller, and of its field manager.
pub(crate) const MIGRATOR: &str = "storage-version-migrator-controller";
/// Objects in one page of a list.
const PAGE: usize = 500;
/// Time for which a new migration waits for its resource to appear in discovery.
const DISCOVERY_PATIENCE: Duration = Duration::from_secs(60);
/// The condition of a CustomResourceDefinition whose objects are migrated.
const MIGRATING: &str = "StorageMigrating";

#[json_view]
struct Migration {
    metadata: ObjectMeta,
    spec: MigrationSpec,
    status: MigrationStatus,
}

#[json_object]
struct MigrationSpec {
    resource: GroupResource,
}

#[json_object]
struct GroupResource {
    group: String,
    resource: String,
}

#[json_object]
struct MigrationStatus {
    conditions: List<Condition>,
    resource_version: String,
}

keyed!(Migration);

impl Migration {
    /// `PLURAL.GROUP`, which is also the name of a definition.
    fn resource(&self) -> String {
        format!("{}.{}", self.spec.resource().resource(), self.spec.resource().group())
    }

    fn is(&self, kind: &str) -> bool {
        self.status.conditions().iter().find(|one| one.r#type() == kind).is_some_and(|one| one.status() == "True")
    }
}

fn condition(kind: &str, is_true: bool, reason: &str, message: &str) -> Condition {
    let status = if is_true { "True" } else { "False" };
    let now = timestamp::now();
    json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": now}).into()
}

/// Returns the status to apply to a definition. `has_succeeded` is `None` at the start of the migration. The other
/// stored versions are dropped only if the definition is still the one that the migration began with.
fn definition_status(definition: &Value, migration: &str, has_succeeded: Option<bool>) -> Value {
    let definition = CustomResourceDefinition::of(definition);
    let generation = definition.metadata().generation();
    let before = definition.status().conditions().iter().find(|one| one.r#type() == MIGRATING);
    let is_same = before.is_some_and(|one| one.observed_generation() == generation);
    let (reason, message) = match has_succeeded {
        None => ("MigrationRunning", format!("Migration {migration} is running")),
        Some(false) => ("MigrationFailed", "The migration has failed".into()),
        Some(true) if is_same => {
            ("MigrationSucceeded", "The migration has succeeded and the stored versions have been updated".into())
        }
        Some(true) => {
            let rest = "the stored versions have not been updated due to a generation mismatch";
            ("MigrationSucceeded", format!("The migration has succeeded but {rest}"))
        }
    };
    let mut migrating = condition(MIGRATING, has_succeeded.is_none(), reason, &message);
    // A mismatch must stay one if this step is repeated.
    if is_same || has_succeeded.is_none() {
        migrating.set_observed_generation(generation);
    }
    let versions = definition.spec().versions().iter();
    // An apply without the field would remove it, once this manager owns it.
    let stored: List<String> = match is_same && has_succeeded == Some(true) {
        true => versions.filter(|version| version.storage()).map(|version| version.name()).collect(),
        false => definition.status().stored_versions().clone(),
    };
    json!({"conditions": [migrating], "storedVersions": stored})
}

/// The controller. Its keys are those of [`Migration::resource`].
pub(crate) struct StorageMigrator {
    context: Arc<ControllerContext>,
    migrations: Arc<Informer<Migration>>,
    queue: WorkQueue,
}

impl StorageMigrator {
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<StorageMigrator> {
        let migrations = context.watch(context.features.served(Gvr::STORAGE_MIGRATIONS));
        let this =
            Arc::new(StorageMigrator { context: context.clone(), migrations, queue: WorkQueue::new(Duration::ZERO) });
        this.on_change(&this.migrations, |this, delta| this.queue.add(delta.latest().resource().into()));
        this
    }

    /// Writes a status in which these conditions replace those of their types.
    async fn write_status(
        &self,
        migration: &Migration,
        mut status: MigrationStatus,
        conditions: &[Condition],
    ) -> Result<(), Error> {
        for new in conditions {
            status.conditions_mut().retain(|old| old.r#type() != new.r#type());
            status.conditions_mut().push(new.clone());
        }
        let object = json!({"metadata": migration.metadata, "spec": migration.spec, "status": status});
        let gvr = self.context.features.served(Gvr::STORAGE_MIGRATIONS);
        self.context.api(&gvr).update(&migration.metadata, "status", &object).await
    }

    /// Records the state of a migration in the definition of its resource, if that is a custom one.
    async fn mark_definition(&self, migration: &Migration, has_succeeded: Option<bool>) -> Result<(), Error> {
        let client = &self.context.client;
        let name = migration.resource();
        let gvr = &Gvr::CUSTOM_RESOURCE_DEFINITIONS;
        let definition = self.context.api(gvr).get_live::<CustomResourceDefinition>("", &name).await?;
        let Some(definition) = definition else { return Ok(()) };
        let applied = json!({
            "apiVersion": gvr.api_version(), "kind": gvr.kind,
            "metadata": {"name": name, "resourceVersion": definition.metadata().resource_version()},
            "status": definition_status(definition.json(), &migration.metadata.name, has_succeeded),
        });
        let options = ApplyOptions { manager: MIGRATOR, force: true };
        Ok(client.apply(&gvr.path("", &name, "status"), options, &applied).await?)
    }

    /// Ends a migration. `failure` is the reason if it has failed.
    async fn finish(&self, migration: &Migration, failure: Option<String>) -> Result<(), Error> {
        self.mark_definition(migration, Some(failure.is_none())).await?;
        let outcome = match failure {
            None => condition("Succeeded", true, "StorageVersionMigrationSucceeded", "Migration completed"),
            Some(why) => condition("Failed", true, "StorageVersionMigrationFailed", &why),
        };
        let ended = condition("Running", false, "MigrationCompleted", "Migration completed");
        self.write_status(migration, migration.status.clone(), &[ended, outcome]).await
    }

    /// Takes the next step of a running migration.
    async fn advance(&self, migration: &Migration) -> Result<(), Error> {
        let discovered = self.context.discovery.fresh().await?;
        let name = migration.resource();
        let found = discovered.iter().find(|one| name.split_once('.') == Some((one.gvr.resource, one.gvr.group)));
        let Some(resource) = found else {
            let created = migration.metadata.creation_timestamp.as_deref().and_then(timestamp::parse);
            if created.is_some_and(|created| clock::since(created) < DISCOVERY_PATIENCE) {
                return Err(Error::Pending(format!("{name} is not served")));
            }
            return self.finish(migration, Some("resource does not exist in discovery".into())).await;
        };
        if !resource.can(&["update", "patch", "list"]) {
            let why = format!("resource {name:?} does not support discovery operations: [update patch list]");
            return self.finish(migration, Some(why)).await;
        }
        let Ok(newest) = migration.status.resource_version().parse() else {
            let one = ListParams { limit: 1, ..ListParams::default() };
            let list = self.context.client.list::<IgnoredAny>(resource.gvr, "", &one).await?;
            let mut status = migration.status.clone();
            status.set_resource_version(list.metadata.resource_version);
            return self.write_status(migration, status, &[]).await;
        };
        match self.rewrite_all(resource.gvr, newest).await {
            Ok(()) => self.finish(migration, None).await,
            // An expired list, an expired token and overload pass.
            Err(ApiError::Status { code: code @ 400..500, message, .. }) if ![401, 410, 429].contains(&code) => {
                self.finish(migration, Some(format!("migration encountered unhandled error: {message}"))).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the objects whose resource version is `newest` or older. One that has changed since needs no write.
    async fn rewrite_all(&self, gvr: &Gvr, newest: u64) -> Result<(), ApiError> {
        let client = &self.context.client;
        let mut params = ListParams { limit: PAGE, ..ListParams::default() };
        loop {
            let page = client.list::<PartialObject>(gvr, "", &params).await?;
            for PartialObject { metadata } in page.items {
                if metadata.resource_version.parse().is_ok_and(|version: u64| version > newest) {
                    continue;
                }
                let unchanged = json!({"metadata": {"resourceVersion": metadata.resource_version}});
                let path = gvr.path(&metadata.namespace, &metadata.name, "");
                match client.patch_as(&path, MIGRATOR, PatchKind::Merge, &unchanged).await {
                    Err(error) if !error.is_conflict() && !error.is_not_found() => return Err(error),
                    _ => {}
                }
            }
            if page.metadata.continue_token.is_empty() {
                return Ok(());
            }
            params.continue_token = page.metadata.continue_token;
        }
    }
}

queued!(StorageMigrator, "storage version migration");

impl Controller for StorageMigrator {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let mut open = self.migrations.all();
        open.retain(|one| one.resource() == **key && !one.is("Succeeded") && !one.is("Failed"));
        let order = |one: &&Arc<Migration>| {
            (!one.is("Running"), one.metadata.creation_timestamp.clone(), one.metadata.name.clone())
        };
        match open.iter().min_by_key(order) {
            None => {}
            Some(migration) if migration.is("Running") => self.advance(migration).await?,
            Some(migration) => {
                self.mark_definition(migration, None).await?;
                let running = condition("Running", true, "MigrationRunning", "The migration is running");
                self.write_status(migration, migration.status.clone(), &[running]).await?;
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_stored_versions_are_dropped_only_after_a_success_with_the_same_definition() {
        let mut definition = json!({
            "metadata": {"generation": 2}, "spec": {"versions": [{"name": "v1"}, {"name": "v2", "storage": true}]},
            "status": {"storedVersions": ["v1", "v2"]},
        });
        definition["status"] = definition_status(&definition, "m", None);
        let stored =
            |definition: &Value, outcome| definition_status(definition, "m", Some(outcome))["storedVersions"].take();
        assert_eq!([stored(&definition, true), stored(&definition, false)], [json!(["v2"]), json!(["v1", "v2"])]);
        definition["metadata"]["generation"] = 3.into();
        for _ in 0..2 {
            definition["status"] = definition_status(&definition, "m", Some(true));
            assert_eq!(definition["status"]["storedVersions"], json!(["v1", "v2"]));
        }
    }
}
