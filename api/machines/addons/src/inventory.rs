//! Keeps a set of manifests in the cluster: applies what has changed, and deletes what has left the set.
//!
//! A ConfigMap in `kube-system` lists the objects of each set with the hash of their manifests. An object is written
//! only if it is missing or its manifest has changed, so the edits of an administrator last until then. It is deleted
//! only if no other set lists it: each server has a folder of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_client::manifest::Manifest;
use kelson_objects::Object;
use kelson_objects::core::{ConfigMap, ConfigMapList};
use kelson_wire::kube::Transport;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::apply::{AnyObject, Applier};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// Label of the ConfigMaps.
const LABEL: &str = "kelson.dev/inventory";
/// Annotation that keeps an object when its manifest is gone, if it is `false`.
const PRUNE: &str = "kelson.dev/prune";
/// Time after which deleted objects are created again.
const RESYNC: Duration = Duration::from_secs(300);
/// First and longest pause after a failure.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LONGEST_RETRY: Duration = Duration::from_secs(60);
/// Failures in one message.
const MAX_SHOWN: usize = 10;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    path: String,
    /// Of the applied manifest. `None` while the object waits for its deletion.
    hash: Option<String>,
}

/// By the key of the object.
type Entries = BTreeMap<String, Entry>;

fn entries(config_map: &ConfigMap) -> Entries {
    serde_json::from_str(config_map.data().get("objects").unwrap_or_default()).unwrap_or_default()
}

/// The first 128 bits of a SHA-256, in hexadecimal digits.
pub fn hash(text: &str) -> String {
    Sha256::digest(text)[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// One set of manifests.
pub struct Inventory {
    transport: Arc<dyn Transport>,
    /// Of the ConfigMap.
    name: String,
}

impl Inventory {
    pub fn new(transport: Arc<dyn Transport>, name: &str) -> Inventory {
        Inventory { transport, name: name.into() }
    }

    /// Repeats [`Inventory::sync`] until this is dropped.
    pub async fn keep(&self, manifests: &[Manifest]) {
        let mut failures = Failures::default();
        loop {
            let pause = failures.pause_after(self.sync(manifests).await);
            tokio::time::sleep(pause).await;
        }
    }

    /// Makes `manifests` the set.
    ///
    /// # Errors
    /// The objects that are refused. The others are applied, and nothing is deleted.
    pub async fn sync(&self, manifests: &[Manifest]) -> Result<()> {
        let mut applier = Applier::new(self.transport.clone());
        let stored = applier.get(&format!("{CONFIG_MAPS}/{}", self.name)).await?;
        let before = stored.as_ref().map(ConfigMap::of).map(entries).unwrap_or_default();

        let mut wanted = Entries::new();
        let mut failures = Vec::new();
        let mut ordered: Vec<&Manifest> = manifests.iter().collect();
        ordered.sort_by_key(|one| {
            !matches!(AnyObject::of(&one.object).kind(), Some("Namespace" | "CustomResourceDefinition"))
        });
        for Manifest { file, object } in ordered {
            if let Err(error) = apply(&mut applier, object, &before, &mut wanted).await {
                let kind = AnyObject::of(object).kind().unwrap_or_default();
                let name = AnyObject::of(object).metadata().name();
                failures.push(format!("{}: {kind} {name}: {error:#}", file.display()));
            }
        }

        let mut listed = before.clone();
        if failures.is_empty() {
            listed.values_mut().for_each(|entry| entry.hash = None);
        }
        listed.extend(wanted.clone());
        // First, so that of two servers that drop an object at once, at least one sees that both have.
        if listed != before {
            self.store(&applier, &listed).await?;
        }
        ensure!(failures.is_empty(), "{}", failures[..failures.len().min(MAX_SHOWN)].join("; "));
        if listed != wanted {
            prune(&applier, &listed).await?;
            self.store(&applier, &wanted).await?;
        }
        Ok(())
    }

    async fn store(&self, applier: &Applier, entries: &Entries) -> Result<()> {
        let object = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": self.name, "labels": {LABEL: "true"}},
            "data": {"objects": serde_json::to_string(entries)?},
        });
        applier.apply(&format!("{CONFIG_MAPS}/{}", self.name), &object).await.context("the list of applied objects")
    }
}

async fn apply(applier: &mut Applier, object: &Value, before: &Entries, wanted: &mut Entries) -> Result<()> {
    let location = applier.locate(AnyObject::of(object)).await?;
    ensure!(!wanted.contains_key(&location.key), "an earlier manifest has the same object");
    let entry = Entry { path: location.path, hash: Some(hash(&object.to_string())) };
    if before.get(&location.key) != Some(&entry) || applier.get(&entry.path).await?.is_none() {
        applier.apply(&entry.path, object).await?;
    }
    wanted.insert(location.key, entry);
    Ok(())
}

/// Deletes the objects that wait for it, unless a set still has them.
async fn prune(applier: &Applier, listed: &Entries) -> Result<()> {
    let sets = applier.get(&format!("{CONFIG_MAPS}?labelSelector={LABEL}")).await?.unwrap_or_default();
    let all = ConfigMapList::of(&sets).items().iter().flat_map(entries);
    let kept: BTreeSet<String> = all.filter(|(_, entry)| entry.hash.is_some()).map(|(key, _)| key).collect();

    let is_prunable = |object: Value| AnyObject::of(&object).metadata().annotations().get(PRUNE) != Some("false");
    for (key, entry) in listed {
        if entry.hash.is_none() && !kept.contains(key) && applier.get(&entry.path).await?.is_some_and(is_prunable) {
            applier.delete(&entry.path).await.with_context(|| format!("cannot delete {}", entry.path))?;
            tracing::info!("{} is deleted, because its manifest is gone", entry.path);
        }
    }
    Ok(())
}

/// The failures of consecutive runs.
#[derive(Default)]
pub struct Failures {
    pause: Duration,
    reported: String,
}

impl Failures {
    /// The time until the next run. Logs a failure once, from its second time on: the objects of a new definition or
    /// namespace are often refused at first.
    pub fn pause_after(&mut self, result: Result<()>) -> Duration {
        let Err(error) = result else {
            *self = Failures::default();
            return RESYNC;
        };
        let text = format!("{error:#}");
        if !self.pause.is_zero() && text != self.reported {
            tracing::warn!("manifests are not applied: {text}");
            self.reported = text;
        }
        self.pause = (2 * self.pause).clamp(FIRST_RETRY, LONGEST_RETRY);
        self.pause
    }
}
