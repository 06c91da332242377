//! Which built-in resources are served: `--runtime-config`, the emulated version and feature gates decide.

use std::collections::BTreeMap;

use kelson_common::strconv::parse_bool;
use kelson_kinds::features::FeatureGates;

use super::builtin::builtin;
use super::resource::Resource;

/// The settings of `--runtime-config`. Without any, all stable APIs are served.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeConfig {
    /// By `api/all`, `api/STAGE`, `GROUP/VERSION` or `GROUP/VERSION/RESOURCE`. The core group has no name.
    settings: BTreeMap<String, bool>,
}

impl RuntimeConfig {
    /// Reads the pairs of the flag. An empty value enables.
    ///
    /// # Errors
    /// The message of kube-apiserver for the first malformed pair.
    pub fn parse(pairs: &BTreeMap<String, String>) -> Result<RuntimeConfig, String> {
        let mut settings = BTreeMap::new();
        for (key, value) in pairs {
            let is_on = if value.is_empty() { Some(true) } else { parse_bool(value) };
            let is_on = is_on.ok_or_else(|| format!("--runtime-config: invalid value {key}={value}"))?;
            // As upstream, every key for the core group stands for all of it.
            let is_core = key.strip_prefix("api/").unwrap_or(key).split('/').next() == Some("v1");
            let key = if is_core { "/v1" } else { key.as_str() };
            match key.split('/').collect::<Vec<_>>()[..] {
                [_, _, plural] if plural != plural.to_lowercase() => {
                    let rule = "group/version/resource and resource is always lowercase plural";
                    return Err(format!("invalid key {key}: {rule}, not {plural:?}"));
                }
                [_, _] | [_, _, _] => *settings.entry(key.to_owned()).or_insert(true) &= is_on,
                _ => return Err(format!("runtime-config invalid key {key}")),
            }
        }
        if settings.len() == 1 && settings.get("api/all") == Some(&false) {
            return Err("invalid runtime-config with only api/all=false".into());
        }
        Ok(RuntimeConfig { settings })
    }

    /// The keys that enable a version which is not implemented, such as one in alpha.
    pub fn unavailable(&self) -> impl Iterator<Item = &str> {
        let is_implemented = |key: &str| builtin().iter().any(|entry| keys(&entry.resource).iter().any(|of| of == key));
        let enabled = self.settings.iter().filter(|(_, is_on)| **is_on).map(|(key, _)| key.as_str());
        enabled.filter(move |key| !is_implemented(key))
    }

    /// Whether clients are served a built-in resource.
    pub(crate) fn serves(&self, resource: &Resource, gates: &FeatureGates) -> bool {
        let setting = keys(resource).iter().find_map(|key| self.settings.get(key).copied());
        resource.strategy.is_available(gates) && setting.unwrap_or(resource.strategy.beta.is_none())
    }
}

/// The keys that name a resource, the most specific one first.
fn keys(resource: &Resource) -> [String; 4] {
    let Resource { group, version, plural, .. } = resource;
    let stage = if resource.strategy.beta.is_some() { "api/beta" } else { "api/ga" };
    [format!("{group}/{version}/{plural}"), format!("{group}/{version}"), stage.into(), "api/all".into()]
}
