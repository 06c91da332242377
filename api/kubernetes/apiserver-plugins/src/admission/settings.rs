//! The settings of plugins that run without any, too.

use std::collections::BTreeMap;

use kelson_objects::Object;
use kelson_schema::validate::format::{dns_label, dns_subdomain};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::config_file::{ConfigDocument, decode_value};

/// PodSecurity.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PodSecurityConfig {
    /// Values for the labels that a namespace lacks, by their names without the prefix: `enforce`, `warn-version`.
    pub defaults: BTreeMap<String, String>,
    pub exemptions: Exemptions,
}

/// What is not checked.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Exemptions {
    pub usernames: Vec<String>,
    pub namespaces: Vec<String>,
    pub runtime_classes: Vec<String>,
}

impl PodSecurityConfig {
    pub(super) fn new(document: Value) -> Result<PodSecurityConfig, String> {
        let versions = ["v1", "v1beta1", "v1alpha1"].map(|one| format!("pod-security.admission.config.k8s.io/{one}"));
        let mut config: Self =
            decode_value(document, "PodSecurityConfiguration", &versions.each_ref().map(String::as_str))?;
        config.defaults.retain(|_, value| !value.is_empty());
        let is_mode =
            |name: &&String| ["enforce", "audit", "warn"].contains(&name.strip_suffix("-version").unwrap_or(name));
        if let Some(unknown) = config.defaults.keys().find(|name| !is_mode(name)) {
            return Err(format!("strict decoding error: unknown field \"defaults.{unknown}\""));
        }
        let Exemptions { usernames, namespaces, runtime_classes } = &config.exemptions;
        let wrong = (usernames.iter().filter(|name| name.is_empty()))
            .chain(namespaces.iter().filter(|name| !dns_label(name).is_empty()))
            .chain(runtime_classes.iter().filter(|name| !dns_subdomain(name).is_empty()))
            .next();
        match wrong {
            Some(name) => Err(format!("exemptions: Invalid value: {name:?}: it is not a name")),
            None => Ok(config),
        }
    }
}

/// PodTolerationRestriction: the tolerations for namespaces without annotations.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TolerationConfig {
    pub default: Vec<Map<String, Value>>,
    pub whitelist: Vec<Map<String, Value>>,
}

impl TolerationConfig {
    pub(super) fn new(document: Value) -> Result<TolerationConfig, String> {
        decode_value(document, "Configuration", &["podtolerationrestriction.admission.k8s.io/v1alpha1"])
    }
}

/// ResourceQuota: a resource, and what its objects may use only where a quota limits it.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct LimitedResource {
    pub api_group: String,
    pub resource: String,
    /// Parts of the names of usages, such as `.storageclass.storage.k8s.io/requests.storage`.
    pub match_contains: Vec<String>,
    pub match_scopes: Vec<ScopeRequirement>,
}

/// An entry of the `scopeSelector` of a quota.
#[derive(Default, Deserialize, serde::Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ScopeRequirement {
    pub scope_name: String,
    pub operator: String,
    pub values: Vec<String>,
}

impl LimitedResource {
    pub(super) fn all(document: Value) -> Result<Vec<LimitedResource>, String> {
        #[derive(Default, Deserialize)]
        #[serde(default, deny_unknown_fields, rename_all = "camelCase")]
        struct QuotaConfig {
            limited_resources: Vec<LimitedResource>,
        }
        let old = ["resourcequota.admission.k8s.io/v1beta1", "resourcequota.admission.k8s.io/v1alpha1"];
        let config: QuotaConfig = match ConfigDocument::of(&document).kind() == "Configuration" {
            true => decode_value(document, "Configuration", &old)?,
            false => decode_value(document, "ResourceQuotaConfiguration", &["apiserver.config.k8s.io/v1"])?,
        };
        match config.limited_resources.iter().position(|limited| limited.resource.is_empty()) {
            Some(at) => Err(format!("limitedResources[{at}].resource: Required value")),
            None => Ok(config.limited_resources),
        }
    }
}

pub(super) fn node_selectors(document: &Value) -> Result<BTreeMap<String, String>, String> {
    let selectors = ConfigDocument::of(document).pod_node_selector_plugin_config();
    let selectors = Option::deserialize(selectors).map_err(|error| error.to_string())?;
    selectors.ok_or_else(|| "podNodeSelectorPluginConfig: Required value".into())
}

/// Refuses unknown fields in the settings of the plugins for policies: a misspelt folder would enforce nothing.
pub(super) fn check_policy(document: &Value) -> Result<(), String> {
    let is_known = |name: &str| ["apiVersion", "kind", "staticManifestsDir"].contains(&name);
    match document.as_object().into_iter().flatten().find(|(name, value)| !is_known(name) || !value.is_string()) {
        Some((name, _)) => Err(format!("strict decoding error: unknown or mistyped field {name:?}")),
        None => Ok(()),
    }
}
