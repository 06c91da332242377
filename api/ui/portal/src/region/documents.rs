//! Documents of the Resource Manager API, as far as the pages show them.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::prices::NodeKind;
use crate::status::StatusLevel;
use crate::urls::{cluster_url, managed_url};

/// `{"value": [...]}`.
#[derive(Deserialize)]
pub struct List<T> {
    pub value: Vec<T>,
}

/// A managed cluster.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub id: String,
    pub name: String,
    pub location: String,
    pub sku: Sku,
    pub tags: Option<BTreeMap<String, String>>,
    pub properties: Properties,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Sku {
    pub tier: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Properties {
    pub provisioning_state: String,
    pub power_state: Power,
    pub current_kubernetes_version: String,
    pub kubernetes_version: String,
    pub agent_pool_profiles: Vec<Pool>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Power {
    pub code: String,
}

/// A node pool.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pool {
    pub name: String,
    pub count: u32,
    pub enable_auto_scaling: bool,
    pub min_count: Option<u32>,
    pub max_count: Option<u32>,
    pub vm_size: String,
    pub os_type: String,
    pub scale_set_priority: String,
    pub orchestrator_version: String,
    pub current_orchestrator_version: String,
    pub provisioning_state: String,
    pub upgrade_settings: UpgradeSettings,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UpgradeSettings {
    pub max_surge: String,
}

impl Cluster {
    pub fn group(&self) -> &str {
        self.id.split('/').nth(4).unwrap_or_default()
    }

    pub fn is_stopped(&self) -> bool {
        self.properties.power_state.code == "Stopped"
    }

    /// State in one word, with its level.
    pub fn state(&self) -> (StatusLevel, &str) {
        let state = self.properties.provisioning_state.as_str();
        match state {
            "Succeeded" if self.is_stopped() => (StatusLevel::Risk, "Stopped"),
            other => state_of(other, "Running"),
        }
    }

    pub fn pools(&self) -> &[Pool] {
        &self.properties.agent_pool_profiles
    }

    pub fn nodes(&self) -> usize {
        if self.is_stopped() { 0 } else { self.pools().iter().map(|pool| pool.count as usize).sum() }
    }

    /// Address of its own pages.
    pub fn url(&self) -> String {
        format!("{}/", cluster_url(self.group(), &self.name))
    }

    /// Address of the page with its pools.
    pub fn managed_url(&self) -> String {
        managed_url(self.group(), &self.name)
    }
}

/// A provisioning state with its level. `fine` is the word for a success.
fn state_of<'a>(state: &'a str, fine: &'a str) -> (StatusLevel, &'a str) {
    match state {
        "Succeeded" => (StatusLevel::Fine, fine),
        "Failed" => (StatusLevel::Trouble, state),
        "Canceled" => (StatusLevel::Risk, "Paused"),
        _ => (StatusLevel::Progress, state),
    }
}

impl Pool {
    pub fn state(&self) -> (StatusLevel, &str) {
        state_of(&self.provisioning_state, "Ready")
    }

    pub fn is_spot(&self) -> bool {
        self.scale_set_priority == "Spot"
    }

    /// What its nodes cost depends on.
    pub fn kind<'a>(&'a self, location: &'a str) -> NodeKind<'a> {
        NodeKind {
            size: &self.vm_size,
            location,
            is_windows: self.os_type.eq_ignore_ascii_case("windows"),
            is_spot: self.is_spot(),
        }
    }
}

/// Use of one line of an invoice.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct InvoiceLine {
    pub resource_group: String,
    pub cluster: String,
    pub pool: String,
    pub tags: BTreeMap<String, String>,
    pub meter: String,
    pub seconds: u64,
    pub reserved_seconds: u64,
    pub cents: i64,
    pub is_priced: bool,
}

/// What a month costs.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Invoice {
    pub lines: Vec<InvoiceLine>,
}
