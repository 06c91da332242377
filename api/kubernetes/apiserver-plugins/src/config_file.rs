//! Configuration files in the formats of Kubernetes: strict decoding, and reloading while the server runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kelson_common::duration::GoDuration;
use kelson_common::yaml;
use kelson_objects::json_object;
use kelson_schema::validate::Errors;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::metrics::{Metric, Registry, hash_label};

/// Time between two reads of a followed file. Contents are compared, which also notices an exchanged link.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Polls until contents that failed for a passing reason are tried again.
const RETRY_POLLS: u32 = 60;
/// The API versions of the files for authentication, authorization and tracing.
pub(crate) const ACCESS_VERSIONS: [&str; 3] =
    ["apiserver.config.k8s.io/v1", "apiserver.config.k8s.io/v1beta1", "apiserver.config.k8s.io/v1alpha1"];

/// The fields of a configuration that are read before it is decoded strictly.
#[json_object]
pub(crate) struct ConfigDocument {
    kind: Value,
    static_manifests_dir: String,
    image_policy: Value,
    pod_node_selector_plugin_config: Value,
}

/// The contents of a configuration file, and where they come from.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConfigFile {
    /// YAML or JSON.
    pub text: String,
    /// Relative paths in the text are relative to the folder of this one.
    pub path: Option<PathBuf>,
    /// Whether changes of the file at `path` take effect while the server runs.
    pub is_followed: bool,
}

impl std::fmt::Debug for ConfigFile {
    /// Omits the text, which may have keys.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = formatter.debug_struct("ConfigFile");
        fields.field("path", &self.path).field("is_followed", &self.is_followed).finish_non_exhaustive()
    }
}

impl ConfigFile {
    /// Contents that no file has.
    pub fn from_text(text: impl Into<String>) -> ConfigFile {
        ConfigFile { text: text.into(), ..ConfigFile::default() }
    }

    /// # Errors
    /// If the file cannot be read.
    pub fn read(path: &Path, is_followed: bool) -> std::io::Result<ConfigFile> {
        Ok(ConfigFile { text: std::fs::read_to_string(path)?, path: Some(path.into()), is_followed })
    }

    /// A path that the text names.
    pub(crate) fn resolve(&self, path: &str) -> PathBuf {
        self.path.as_deref().and_then(Path::parent).unwrap_or(Path::new("")).join(path)
    }
}

/// Reads a document of one kind, in one of these API versions. `T` has the other fields.
pub(crate) fn decode<T: DeserializeOwned>(text: &str, kind: &str, versions: &[&str]) -> Result<T, String> {
    decode_value(parse(text)?, kind, versions)
}

/// The JSON form of a document, without its null fields.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let converted = yaml::to_json(text.as_bytes()).map_err(|error| error.to_string())?;
    if !converted.duplicates.is_empty() {
        return Err(format!("strict decoding error: {}", converted.duplicates.join(", ")));
    }
    if converted.value.is_null() {
        return Err("empty config data".into());
    }
    yaml::decode(text.as_bytes()).map_err(|error| error.to_string())
}

/// [`decode`] for a parsed document.
pub(crate) fn decode_value<T: DeserializeOwned>(mut value: Value, kind: &str, versions: &[&str]) -> Result<T, String> {
    let mut take = |name: &str| match value.as_object_mut().and_then(|fields| fields.remove(name)) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(format!("Object '{name}' is missing")),
    };
    let found = take("kind")?;
    let version = take("apiVersion")?;
    if found != kind || !versions.contains(&version.as_str()) {
        return Err(format!("no kind {found:?} is registered for version {version:?}: use {kind} of {}", versions[0]));
    }
    serde_json::from_value(value).map_err(|error| {
        let text = error.to_string();
        // A value of the wrong type may be a key.
        match text.split_once(", expected").filter(|_| text.starts_with("invalid type: string")) {
            Some((_, expected)) => format!("strict decoding error: invalid type: string, expected{expected}"),
            None => format!("strict decoding error: {text}"),
        }
    })
}

/// Reads a duration in Go's notation.
pub(crate) fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let parsed = GoDuration::parse(&text).map_err(serde::de::Error::custom)?;
    parsed.non_negative().map(Some).ok_or_else(|| serde::de::Error::custom(format!("{text} must be > 0s")))
}

/// Several messages as one, in the form of Kubernetes.
pub fn aggregate(messages: &[String]) -> String {
    match messages {
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    }
}

/// Fails with all mistakes that a validation found.
pub(crate) fn reject(errors: &Errors) -> Result<(), String> {
    let messages: Vec<String> = errors.0.iter().map(ToString::to_string).collect();
    if messages.is_empty() { Ok(()) } else { Err(aggregate(&messages)) }
}

/// Why new contents did not take effect. The earlier ones stay.
#[derive(Debug)]
pub enum ReloadError {
    /// The contents are wrong.
    Invalid(String),
    /// A server that they name does not answer.
    Unavailable(String),
}

impl std::fmt::Display for ReloadError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (ReloadError::Invalid(why) | ReloadError::Unavailable(why)) = self;
        formatter.write_str(why)
    }
}

/// The metrics of one kind of file.
pub struct ReloadMetrics {
    pub(crate) reloads: Metric,
    pub(crate) last_reload: Metric,
    pub(crate) last_config: Metric,
}

/// The [`ReloadMetrics`] whose names begin with a prefix.
macro_rules! reload_metrics {
    ($prefix:literal) => {
        $crate::config_file::ReloadMetrics {
            reloads: $crate::metrics::Metric::counter(
                concat!($prefix, "_automatic_reloads_total"),
                &["apiserver_id_hash", "status"],
                "Attempts to apply a changed configuration file.",
            ),
            last_reload: $crate::metrics::Metric::gauge(
                concat!($prefix, "_automatic_reload_last_timestamp_seconds"),
                &["apiserver_id_hash", "status"],
                "Time of the last attempt to apply a changed configuration file.",
            ),
            last_config: $crate::metrics::Metric::gauge(
                concat!($prefix, "_last_config_info"),
                &["apiserver_id_hash", "hash"],
                "Hash of the configuration file that is in effect.",
            ),
        }
    };
}
pub(crate) use reload_metrics;

/// A part of the server whose configuration can be replaced.
#[async_trait::async_trait]
pub trait Reload: Send + Sync {
    fn metrics(&self) -> &'static ReloadMetrics;

    /// Applies new contents, wholly or not at all.
    async fn reload(&self, text: &str) -> Result<(), ReloadError>;
}

/// Applies the changes of a file for ever. Returns at once if it is not followed.
pub async fn follow(file: ConfigFile, target: Arc<dyn Reload>, registry: Arc<Registry>) {
    let Some(path) = file.path.filter(|_| file.is_followed) else { return };
    let metrics = target.metrics();
    let server = registry.server_hash();
    registry.set(&metrics.last_config, &[server, &hash_label(file.text.as_bytes())], 1.0);
    let mut applied = file.text;
    // The last contents that were tried, and the polls until they are tried again.
    let mut tried = Ok(applied.clone());
    let mut retry_in = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let read = tokio::fs::read_to_string(&path).await.map_err(|error| error.to_string());
        retry_in = retry_in.map(|polls: u32| polls.saturating_sub(1));
        if read == tried && retry_in != Some(0) {
            continue;
        }
        (tried, retry_in) = (read, None);
        let outcome = match &tried {
            Ok(text) if *text == applied => continue,
            Ok(text) => target.reload(text).await.map(|()| applied.clone_from(text)),
            Err(why) => Err(ReloadError::Invalid(why.clone())),
        };
        match &outcome {
            Ok(()) => {
                tracing::info!(file = %path.display(), "Loaded the changed configuration");
                registry.remove(&metrics.last_config, server);
                registry.set(&metrics.last_config, &[server, &hash_label(applied.as_bytes())], 1.0);
            }
            Err(error) => {
                tracing::error!(file = %path.display(), %error, "Keeping the earlier configuration");
                retry_in = matches!(error, ReloadError::Unavailable(_)).then_some(RETRY_POLLS);
            }
        }
        let labels = [server, if outcome.is_ok() { "success" } else { "failure" }];
        registry.increment(&metrics.reloads, &labels);
        registry.set_now(&metrics.last_reload, &labels);
    }
}
