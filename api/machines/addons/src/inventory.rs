//! Keeps a set of manifests in the cluster: applies what has changed, and deletes what has left the set.
//!
//! A ConfigMap in `kube-system` lists the objects of each set with the hash of their manifests. An object is written
//! only if it is missing or its manifest has changed, so the edits of an administrator last until then. It is deleted
//! only if no other set lists it: each server has a folder of its own.
//!
//! An empty file or a missing folder is no order to delete. So the list also has the origin of each manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use kelson_common::failpoint;
use kelson_kubectl::manifest::Manifest;
use kelson_objects::Object;
use kelson_objects::core::{ConfigMap, ConfigMapList};
use kelson_wire::kube::Transport;
use kelson_wire::url::format_url;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::apply::{AnyObject, Applier};
use crate::failures::Failures;
use crate::partial_files::FileEnd;
use crate::prune;
use crate::redact::without_values_of;

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// Label of the ConfigMaps.
const LABEL: &str = "kelson.dev/inventory";
/// Failures in one message.
const MAX_SHOWN: usize = 10;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    path: String,
    /// Of the applied manifest. `None` while the object waits for its deletion.
    hash: Option<String>,
    /// Name of the manifest's file. Earlier releases have not recorded it.
    #[serde(default)]
    file: String,
    /// Whether the manifest has vanished together with its folder.
    #[serde(default, rename = "isOrphan", skip_serializing_if = "std::ops::Not::not")]
    is_orphan: bool,
    /// Length of the manifest's file, if that was YAML and ended with a newline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    length: Option<u64>,
}

/// By the key of the object.
type Entries = BTreeMap<String, Entry>;

fn entries(config_map: &ConfigMap) -> Entries {
    serde_json::from_str(config_map.data().get("objects").unwrap_or_default()).unwrap_or_default()
}

/// Where a set of manifests was read. Those of add-ons have the default.
#[derive(Default)]
pub struct Origin {
    /// Differs for another folder at the same path, such as the mount point of an absent disk.
    pub folder_id: String,
    /// Names of the files without objects.
    pub empty_files: Vec<String>,
    /// By the names of the other YAML files.
    pub file_ends: BTreeMap<String, FileEnd>,
}

impl Origin {
    /// Fails if a file has become shorter and lost its final newline, as after an interrupted copy or on a full disk.
    fn ensure_complete(&self, before: &Entries) -> Result<()> {
        for entry in before.values() {
            let Some((end, length)) = self.file_ends.get(&entry.file).zip(entry.length) else { continue };
            ensure!(
                end.has_newline || end.length + 1 >= length,
                "{} looks truncated: write it again, or end it with a newline if it is complete",
                entry.file
            );
        }
        Ok(())
    }

    /// Why the absence of a manifest may be an accident.
    fn doubt(&self, entry: &Entry) -> Option<String> {
        if entry.is_orphan {
            return Some("its folder was missing or replaced".into());
        }
        let empty = self.empty_files.iter().find(|file| entry.file.is_empty() || entry.file == **file);
        empty.map(|file| format!("{file} is empty"))
    }
}

/// Delays deletions, so that a file can be renamed or written again.
#[derive(Default)]
pub struct GracePeriod {
    length: Duration,
    /// Since when each manifest is absent, by the key of its object.
    absent: BTreeMap<String, Instant>,
    /// When the next delayed deletion is due.
    pub next_end: Option<Instant>,
}

impl GracePeriod {
    pub fn new(length: Duration) -> GracePeriod {
        GracePeriod { length, ..GracePeriod::default() }
    }

    /// Takes all keys that are absent now, and returns those that have been so for long enough.
    fn expired(&mut self, mut keys: BTreeSet<String>) -> BTreeSet<String> {
        let now = Instant::now();
        self.absent.retain(|key, _| keys.contains(key));
        keys.retain(|key| *self.absent.entry(key.clone()).or_insert(now) + self.length <= now);
        self.next_end = self.absent.values().map(|since| *since + self.length).filter(|end| *end > now).min();
        keys
    }
}

pub fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into()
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
    pub async fn keep(&self, manifests: &[Manifest], mut failures: Failures) {
        loop {
            let pause = failures.pause_after(self.sync(manifests).await);
            tokio::time::sleep(pause).await;
        }
    }

    /// Makes `manifests` the set.
    ///
    /// # Errors
    /// The objects that are refused: the others are applied, and nothing is deleted. Or those that are not pruned.
    pub async fn sync(&self, manifests: &[Manifest]) -> Result<()> {
        self.sync_from(manifests, &Origin::default(), &mut GracePeriod::default()).await
    }

    /// [`Inventory::sync`] for manifests from files.
    pub async fn sync_from(&self, manifests: &[Manifest], origin: &Origin, grace: &mut GracePeriod) -> Result<()> {
        let mut applier = Applier::new(self.transport.clone());
        let stored =
            ConfigMap::from(applier.get(&format_url!(CONFIG_MAPS, "/{}", self.name)).await?.unwrap_or_default());
        let before = entries(&stored);
        origin.ensure_complete(&before)?;
        let (mut wanted, refusals) = apply_all(&mut applier, manifests, &before).await;
        for entry in wanted.values_mut() {
            entry.length = origin.file_ends.get(&entry.file).filter(|end| end.has_newline).map(|end| end.length);
        }

        let mut listed = before.clone();
        let is_other_folder = stored.data().get("folder").unwrap_or_default() != origin.folder_id;
        // A copy or a new checkout of the folder has some of the same objects.
        if is_other_folder && !wanted.keys().any(|key| before.contains_key(key)) {
            listed.values_mut().for_each(|entry| entry.is_orphan = true);
        }
        listed.retain(|key, _| !wanted.contains_key(key));

        let removed = listed.iter().filter(|(_, entry)| refusals.is_empty() && origin.doubt(entry).is_none());
        let expired = grace.expired(removed.map(|(key, _)| key.clone()).collect());
        listed.iter_mut().filter(|(key, _)| expired.contains(*key)).for_each(|(_, entry)| entry.hash = None);
        let mut unwanted = listed.clone();
        unwanted.retain(|key, entry| expired.contains(key) || origin.doubt(entry).is_some());
        listed.extend(wanted);

        // First, so that of two servers that drop an object at once, at least one sees that both have.
        if listed != before || (is_other_folder && !listed.is_empty()) {
            failpoint::check("prune-manifests/mark")?;
            self.store(&applier, &listed, origin).await?;
        }
        ensure_none(&refusals)?;
        if unwanted.is_empty() { Ok(()) } else { self.prune(&applier, unwanted, listed, origin).await }
    }

    /// Deletes the objects unless another set has them, and takes them from the list. One that stays delays no other.
    async fn prune(&self, applier: &Applier, unwanted: Entries, mut listed: Entries, origin: &Origin) -> Result<()> {
        let sets = applier.get(&format!("{CONFIG_MAPS}?labelSelector={LABEL}")).await?.unwrap_or_default();
        let others = ConfigMapList::of(&sets).items().iter().filter(|set| set.metadata().name() != self.name);
        let applied = others.flat_map(entries).filter(|(_, entry)| entry.hash.is_some() && !entry.is_orphan);
        let kept: BTreeSet<String> = applied.map(|(key, _)| key).collect();

        let mut ordered = Vec::from_iter(unwanted);
        ordered.sort_by_key(|(key, _)| prune::is_container(key));
        let mut failures = Vec::new();
        for (key, entry) in &ordered {
            let pruned = match kept.contains(key) {
                true => Ok(()),
                false => prune::prune(applier, key, &entry.path, origin.doubt(entry)).await,
            };
            match pruned {
                Ok(()) => drop(listed.remove(key)),
                Err(error) => failures.push(format!("{error:#}")),
            }
        }

        if failures.len() < ordered.len() {
            failpoint::check("prune-manifests/forget")?;
            self.store(applier, &listed, origin).await?;
        }
        ensure_none(&failures)
    }

    async fn store(&self, applier: &Applier, entries: &Entries, origin: &Origin) -> Result<()> {
        let object = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": self.name, "labels": {LABEL: "true"}},
            "data": {"objects": serde_json::to_string(entries)?, "folder": origin.folder_id},
        });
        applier.apply(&format_url!(CONFIG_MAPS, "/{}", self.name), &object).await.context("the list of applied objects")
    }
}

fn ensure_none(failures: &[String]) -> Result<()> {
    ensure!(failures.is_empty(), "{}", failures[..failures.len().min(MAX_SHOWN)].join("; "));
    Ok(())
}

/// Returns the objects that are applied, and why the others are not.
async fn apply_all(applier: &mut Applier, manifests: &[Manifest], before: &Entries) -> (Entries, Vec<String>) {
    let mut ordered: Vec<&Manifest> = manifests.iter().collect();
    ordered.sort_by_key(|one| {
        !matches!(AnyObject::of(&one.object).kind(), Some("Namespace" | "CustomResourceDefinition"))
    });

    let mut wanted = Entries::new();
    let mut refusals = Vec::new();
    for manifest in ordered {
        if let Err(error) = apply(applier, manifest, before, &mut wanted).await {
            let kind = AnyObject::of(&manifest.object).kind().unwrap_or_default();
            let name = AnyObject::of(&manifest.object).metadata().name();
            refusals.push(format!("{}: {kind} {name}: {error:#}", manifest.file.display()));
        }
    }
    (wanted, refusals)
}

async fn apply(applier: &mut Applier, manifest: &Manifest, before: &Entries, wanted: &mut Entries) -> Result<()> {
    let Manifest { file, object } = manifest;
    let location = applier.locate(AnyObject::of(object)).await?;
    ensure!(!wanted.contains_key(&location.key), "an earlier manifest has the same object");

    let hash = Some(hash(&object.to_string()));
    let entry = Entry { path: location.path, hash, file: file_name(file), is_orphan: false, length: None };
    let is_unchanged = before.get(&location.key).is_some_and(|old| old.path == entry.path && old.hash == entry.hash);
    if !is_unchanged || applier.get(&entry.path).await?.is_none() {
        let applied = applier.apply(&entry.path, object).await;
        applied.map_err(|error| anyhow!(without_values_of(object, &format!("{error:#}"))))?;
    }
    wanted.insert(location.key, entry);
    Ok(())
}
