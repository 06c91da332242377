//! The file of `--admission-control-config-file`, and the plugins that consist of little but their configuration.

mod event_rate;
mod image_policy;
mod settings;
#[cfg(test)]
mod tests;
mod webhook_credentials;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use kelson_objects::Object;
use serde::Deserialize;
use serde_json::Value;

use crate::config_file::{self, ConfigDocument, ConfigFile};
use crate::webhook::HttpClient;
pub use event_rate::{EventOrigin, EventRateLimit};
pub use image_policy::{ImagePolicy, ImageVerdict};
pub use settings::{LimitedResource, PodSecurityConfig, ScopeRequirement, TolerationConfig};
pub use webhook_credentials::WebhookCredentials;

const VERSIONS: [&str; 2] = ["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"];
/// The plugins that have settings.
const PLUGINS: [&str; 10] = [
    "EventRateLimit",
    "ImagePolicyWebhook",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "PodNodeSelector",
    "PodSecurity",
    "PodTolerationRestriction",
    "ResourceQuota",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
];

/// The settings of the admission plugins that run.
#[derive(Default)]
pub struct AdmissionConfig {
    pub pod_security: PodSecurityConfig,
    /// PodNodeSelector: by namespace the labels that pods may select, and `clusterDefaultNodeSelector`.
    pub node_selectors: BTreeMap<String, String>,
    pub tolerations: TolerationConfig,
    /// ResourceQuota: what may be used only under a quota.
    pub limited_resources: Vec<LimitedResource>,
    pub event_rate: Option<EventRateLimit>,
    pub image_policy: Option<ImagePolicy>,
    pub mutating_credentials: WebhookCredentials,
    pub validating_credentials: WebhookCredentials,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AdmissionFile {
    plugins: Vec<PluginEntry>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PluginEntry {
    name: String,
    path: String,
    configuration: Value,
}

impl AdmissionConfig {
    /// Reads the settings of the plugins for whose names `runs` holds, and the files that they name.
    ///
    /// # Errors
    /// A mistake in a file, or a plugin that needs settings has none.
    pub fn load(
        file: Option<&ConfigFile>,
        runs: &dyn Fn(&str) -> bool,
        http: &Arc<dyn HttpClient>,
    ) -> Result<AdmissionConfig, String> {
        let (config, folders) = AdmissionConfig::load_with_manifests(file, runs, http)?;
        match folders.keys().next() {
            None => Ok(config),
            Some(name) => Err(format!(
                "couldn't init admission plugin {name:?}: staticManifestsDir needs the feature gate \
                 ManifestBasedAdmissionControlConfig"
            )),
        }
    }

    /// [`AdmissionConfig::load`] that accepts `staticManifestsDir`, and returns these folders by their plugins.
    ///
    /// # Errors
    /// As above.
    pub fn load_with_manifests(
        file: Option<&ConfigFile>,
        runs: &dyn Fn(&str) -> bool,
        http: &Arc<dyn HttpClient>,
    ) -> Result<(AdmissionConfig, BTreeMap<&'static str, PathBuf>), String> {
        let mut folders = BTreeMap::new();
        let entries = file.map(entries).transpose().map_err(|why| format!("failed to read plugin config: {why}"))?;
        let mut config = AdmissionConfig::default();
        for name in PLUGINS.into_iter().filter(|name| runs(name)) {
            let document = match (entries.iter().flatten().find(|entry| entry.name == name), file) {
                (Some(entry), Some(file)) => entry.document(file),
                _ => Ok(Value::Null),
            };
            let added = document.and_then(|document| {
                let folder = ConfigDocument::of(&document).static_manifests_dir();
                folders.extend((!folder.is_empty()).then(|| (name, folder.into())));
                config.add(name, document, http)
            });
            added.map_err(|why| format!("couldn't init admission plugin {name:?}: {why}"))?;
        }
        Ok((config, folders))
    }

    fn add(&mut self, plugin: &str, document: Value, http: &Arc<dyn HttpClient>) -> Result<(), String> {
        match plugin {
            "EventRateLimit" | "ImagePolicyWebhook" if document.is_null() => {
                return Err("no config specified: name it in --admission-control-config-file".into());
            }
            _ if document.is_null() => {}
            "MutatingAdmissionPolicy" | "ValidatingAdmissionPolicy" => settings::check_policy(&document)?,
            "EventRateLimit" => self.event_rate = Some(EventRateLimit::new(document)?),
            "ImagePolicyWebhook" => self.image_policy = Some(ImagePolicy::new(&document, http.clone())?),
            "MutatingAdmissionWebhook" => self.mutating_credentials = WebhookCredentials::new(document)?,
            "ValidatingAdmissionWebhook" => self.validating_credentials = WebhookCredentials::new(document)?,
            "PodNodeSelector" => self.node_selectors = settings::node_selectors(&document)?,
            "PodSecurity" => self.pod_security = PodSecurityConfig::new(document)?,
            "PodTolerationRestriction" => self.tolerations = TolerationConfig::new(document)?,
            "ResourceQuota" => self.limited_resources = LimitedResource::all(document)?,
            _ => {}
        }
        Ok(())
    }
}

fn entries(file: &ConfigFile) -> Result<Vec<PluginEntry>, String> {
    let document = config_file::parse(&file.text)?;
    // Before it had a kind, the file was the configuration of these two plugins.
    let fields = ConfigDocument::of(&document);
    let old =
        [("ImagePolicyWebhook", fields.image_policy()), ("PodNodeSelector", fields.pod_node_selector_plugin_config())];
    let old = old.into_iter().filter(|(_, settings)| fields.kind().is_null() && !settings.is_null());
    let entry = |name: &str| PluginEntry { name: name.into(), path: String::new(), configuration: document.clone() };
    let old: Vec<_> = old.map(|(name, _)| entry(name)).collect();
    if !old.is_empty() {
        return Ok(old);
    }
    Ok(config_file::decode_value::<AdmissionFile>(document, "AdmissionConfiguration", &VERSIONS)?.plugins)
}

impl PluginEntry {
    /// Null if there is none.
    fn document(&self, file: &ConfigFile) -> Result<Value, String> {
        if !self.configuration.is_null() || self.path.is_empty() {
            return Ok(self.configuration.clone());
        }
        let path = file.resolve(&self.path);
        let text = std::fs::read_to_string(&path).map_err(|error| format!("open {}: {error}", path.display()))?;
        if text.trim().is_empty() { Ok(Value::Null) } else { config_file::parse(&text) }
    }
}
