//! The ClusterConfiguration that kubeadm keeps in its cluster.

use anyhow::{Context, Result};
use kelson_common::yaml;
use kelson_objects::json_view;
use serde_json::Value;

/// All fields are empty for a cluster without kubeadm.
#[json_view]
pub struct KubeadmConfig {
    pub kubernetes_version: String,
    pub networking: Networking,
    pub api_server: ComponentConfig,
    pub controller_manager: ComponentConfig,
    pub scheduler: ComponentConfig,
}

#[json_view]
pub struct Networking {
    pub dns_domain: String,
    pub pod_subnet: String,
    pub service_subnet: String,
}

#[json_view]
pub struct ComponentConfig {
    /// A map in `v1beta3`, and a list in `v1beta4`.
    extra_args: Value,
}

impl KubeadmConfig {
    pub fn parse(text: Option<&str>) -> Result<KubeadmConfig> {
        let Some(text) = text else { return Ok(KubeadmConfig::default()) };
        let read = || anyhow::Ok(serde_json::from_value(yaml::to_json(text.as_bytes())?.value)?);
        read().context(
            "kubeadm's configuration is malformed (`--discard /registry/configmaps/kube-system/kubeadm-config`)",
        )
    }

    /// The version without the suffix of a distribution.
    pub fn release(&self) -> &str {
        self.kubernetes_version.split(['-', '+']).next().unwrap_or_default()
    }
}

impl ComponentConfig {
    /// Names and values of the flags that the administrator has added.
    pub fn flags(&self) -> Vec<(&str, &str)> {
        match &self.extra_args {
            Value::Object(flags) => flags.iter().filter_map(|(name, value)| Some((&**name, value.as_str()?))).collect(),
            Value::Array(flags) => {
                flags.iter().filter_map(|flag| flag.get("name")?.as_str().zip(flag.get("value")?.as_str())).collect()
            }
            _ => Vec::new(),
        }
    }
}
