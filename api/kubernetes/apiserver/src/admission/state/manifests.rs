//! Webhooks and policies from the folders that `staticManifestsDir` names. The API neither shows nor changes them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use kelson_generic::metrics::{Metric, Registry, hash_label};
use kelson_kinds::features::{FeatureGates, Gate};
use kelson_kinds::validate::parse_strict_yaml;
use kelson_kinds::validate::read::{list, text};
use kelson_tree::Value;

use crate::object::metadata_text;
use crate::registry::{builtin, strategy};

const API_VERSION: &str = "admissionregistration.k8s.io/v1";
/// The end of all names. The API refuses it for new objects.
const SUFFIX: &str = ".static.k8s.io";
/// Time between two reads of a folder. Contents are compared, which also notices an exchanged link.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A folder that stays invalid is reported again after this time, so that an alert on the failures keeps firing.
const RETRY_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 60 });

static RELOADS: Metric = Metric::counter(
    "apiserver_manifest_admission_config_controller_automatic_reloads_total",
    &["apiserver_id_hash", "plugin", "status"],
    "Attempts to apply the manifests of an admission plugin, including that at the start.",
);
static LAST_RELOAD: Metric = Metric::gauge(
    "apiserver_manifest_admission_config_controller_automatic_reload_last_timestamp_seconds",
    &["apiserver_id_hash", "plugin", "status"],
    "Time of the last attempt to apply the manifests of an admission plugin.",
);
static LAST_CONFIG: Metric = Metric::gauge(
    "apiserver_manifest_admission_config_controller_last_config_info",
    &["apiserver_id_hash", "hash", "plugin"],
    "Hash of the manifests that are in effect.",
);

/// The text of each manifest of a folder.
type Files = BTreeMap<PathBuf, String>;

/// The manifests of all plugins.
pub struct StaticManifests {
    folders: Vec<ManifestFolder>,
    changes: AtomicU64,
}

struct ManifestFolder {
    plugin: &'static str,
    path: PathBuf,
    /// The contents at the start.
    first: Files,
    /// In the order of their names.
    objects: ArcSwap<Vec<Value>>,
}

impl StaticManifests {
    /// # Errors
    /// The first mistake in a folder.
    pub fn load(paths: BTreeMap<&'static str, PathBuf>) -> Result<StaticManifests, String> {
        let mut folders = Vec::new();
        for (plugin, path) in paths {
            let failed = |why| format!("couldn't init admission plugin {plugin:?}: staticManifestsDir: {why}");
            let first = read(&path).map_err(failed)?;
            let objects = ArcSwap::from_pointee(parse(plugin, &first).map_err(failed)?);
            folders.push(ManifestFolder { plugin, path, first, objects });
        }
        Ok(StaticManifests { folders, changes: AtomicU64::new(0) })
    }

    pub fn is_unused(&self) -> bool {
        self.folders.is_empty()
    }

    /// A number that grows with each reload.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The objects of all folders. Those of one folder are of one moment.
    pub fn objects(&self) -> Vec<Value> {
        self.folders.iter().flat_map(|folder| folder.objects.load().to_vec()).collect()
    }

    /// Applies changes for ever. A folder with a mistake keeps its earlier objects.
    pub async fn follow(self: Arc<Self>, registry: Arc<Registry>) {
        for folder in &self.folders {
            record_load(&registry, folder.plugin, Some(&folder.first));
        }

        let mut tried: Vec<_> = self.folders.iter().map(|folder| Ok(folder.first.clone())).collect();
        let mut failures: Vec<Option<Instant>> = vec![None; self.folders.len()];
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for ((folder, tried), failed_at) in self.folders.iter().zip(&mut tried).zip(&mut failures) {
                let path = folder.path.clone();
                let files = tokio::task::spawn_blocking(move || read(&path)).await.ok();
                let is_retry = failed_at.is_some_and(|time| time.elapsed() >= RETRY_INTERVAL);
                let Some(files) = files.filter(|files| is_retry || files != tried) else { continue };
                tried.clone_from(&files);

                let plugin = folder.plugin;
                match files.and_then(|files| Ok((parse(plugin, &files)?, files))) {
                    Ok((objects, files)) => {
                        folder.objects.store(Arc::new(objects));
                        self.changes.fetch_add(1, Ordering::Release);
                        tracing::info!(plugin, "Loaded the changed manifests");
                        record_load(&registry, plugin, Some(&files));
                        *failed_at = None;
                    }
                    Err(error) => {
                        tracing::error!(plugin, error, "Keeping the earlier manifests");
                        record_load(&registry, plugin, None);
                        *failed_at = Some(Instant::now());
                    }
                }
            }
        }
    }
}

/// `applied` is `None` after a failure.
fn record_load(registry: &Registry, plugin: &str, applied: Option<&Files>) {
    let server = registry.server_hash();
    if let Some(files) = applied {
        // The hash is that of kube-apiserver, so that the servers of one cluster can be compared.
        let text: String = files.values().filter(|text| !text.is_empty()).flat_map(|text| [text, "\0"]).collect();
        let hash = if text.is_empty() { text } else { hash_label(text.as_bytes()) };
        registry.remove(&LAST_CONFIG, plugin);
        registry.set(&LAST_CONFIG, &[server, &hash, plugin], 1.0);
    }

    let labels = [server, plugin, if applied.is_some() { "success" } else { "failure" }];
    registry.set_now(&LAST_RELOAD, &labels);
    registry.increment(&RELOADS, &labels);
}

fn read(folder: &Path) -> Result<Files, String> {
    if folder.is_relative() {
        return Err(format!("{} must be an absolute path", folder.display()));
    }

    let failed = |path: &Path, error: std::io::Error| format!("cannot read {}: {error}", path.display());
    let mut files = Files::new();
    for entry in std::fs::read_dir(folder).map_err(|error| failed(folder, error))? {
        let path = entry.map_err(|error| failed(folder, error))?.path();
        let extension = path.extension().unwrap_or_default();
        if ["json", "yaml", "yml"].iter().any(|known| extension.eq_ignore_ascii_case(known)) && !path.is_dir() {
            let content = std::fs::read_to_string(&path).map_err(|error| failed(&path, error))?;
            files.insert(path, content);
        }
    }
    Ok(files)
}

fn parse(plugin: &str, files: &Files) -> Result<Vec<Value>, String> {
    let kinds = match plugin.strip_suffix("AdmissionWebhook") {
        Some(phase) => vec![format!("{phase}WebhookConfiguration")],
        None if plugin.ends_with("AdmissionPolicy") => vec![plugin.into(), format!("{plugin}Binding")],
        None => return Err("only the plugins for webhooks and policies have manifests".into()),
    };

    let mut objects = BTreeMap::new();
    for (path, content) in files {
        let failed = |why: String| format!("{}: {why}", path.display());
        for mut object in documents(content).map_err(failed)? {
            complete(&kinds, &mut object).map_err(failed)?;
            let key = (metadata_text(&object, "name").to_owned(), text(&object, "kind").to_owned());
            if let Some(earlier) = objects.insert(key, object) {
                return Err(failed(format!("duplicate name {:?}", metadata_text(&earlier, "name"))));
            }
        }
    }

    let policies: BTreeSet<&str> = objects.keys().filter(|(_, kind)| kind == plugin).map(|(name, _)| &**name).collect();
    let mut bound = objects.values().filter_map(|object| object["spec"]["policyName"].as_str());
    match bound.find(|name| !policies.contains(name)) {
        Some(name) => Err(format!("a binding names the policy {name:?}, which the folder lacks")),
        None => Ok(objects.into_values().collect()),
    }
}

/// The objects of a file, with the items of lists in their place.
fn documents(content: &str) -> Result<Vec<Value>, String> {
    let lines: Vec<&str> = content.lines().collect();
    let mut objects = Vec::new();
    for lines in lines.chunk_by(|_, next| !next.starts_with("---")) {
        let document = lines.join("\n") + "\n";
        let (value, duplicates) = parse_strict_yaml(document.as_bytes()).map_err(|error| error.to_string())?;
        check_strict(&duplicates)?;

        let Some(kind) = text(&value, "kind").strip_suffix("List") else {
            objects.extend(Some(value).filter(|value| !value.is_null()));
            continue;
        };
        for item in value["items"].as_array().ok_or("a list needs items")? {
            let mut item = item.as_object().ok_or("an item of a list is not an object")?.clone();
            item.entry("kind").or_insert(kind.into());
            item.entry("apiVersion").or_insert(text(&value, "apiVersion").into());
            objects.push(item.into());
        }
    }
    Ok(objects)
}

fn check_strict(findings: &[String]) -> Result<(), String> {
    if findings.is_empty() { Ok(()) } else { Err(format!("strict decoding error: {}", findings.join(", "))) }
}

/// Adds the defaults of an object and checks it. It may not depend on objects of the cluster.
fn complete(kinds: &[String], object: &mut Value) -> Result<(), String> {
    let mut allowed = builtin().iter().map(|entry| &entry.resource).filter(|one| kinds.contains(&one.kind));
    let resource = allowed.find(|one| one.kind == text(object, "kind") && one.api_version() == API_VERSION);
    let resource = resource.filter(|_| text(object, "apiVersion") == API_VERSION);
    let resource = resource.ok_or_else(|| format!("expected a {} of {API_VERSION}", kinds.join(" or ")))?;

    check_strict(&strategy::normalize(resource, object).map_err(|error| error.message().to_owned())?)?;
    strategy::add_defaults(resource, object);
    // The gate makes the rules refuse the suffix.
    let gates = FeatureGates::current().with_gate(Gate::ManifestBasedAdmissionControlConfig, false);
    gates.sync_scope(|| strategy::create(resource, object)).map_err(|error| error.message().to_owned())?;

    let name = metadata_text(object, "name");
    if !name.ends_with(SUFFIX) {
        return Err(format!("{name:?} must have a name ending with {SUFFIX:?}"));
    }
    if list(object, "webhooks").iter().any(|webhook| !webhook["clientConfig"]["service"].is_null()) {
        return Err(format!("{name:?}: a static manifest cannot have clientConfig.service: use clientConfig.url"));
    }
    match ["paramKind", "paramRef"].into_iter().find(|field| !object["spec"][field].is_null()) {
        Some(field) => Err(format!("{name:?}: a static manifest cannot have spec.{field}")),
        None => Ok(()),
    }
}
