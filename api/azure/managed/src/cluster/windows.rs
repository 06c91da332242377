//! The `windowsProfile` of a cluster, with the Azure Hybrid Benefit: nodes with own licences cost as much as Linux.

use serde_json::{Map, Value, json};

use super::Cluster;
use crate::property::value_at;

const PROFILE: &str = "windowsProfile";
/// Key in the envelope of a record, which its document does not show: when the benefit was last switched.
pub(super) const LICENCE_SINCE: &str = "kelsonLicenceSince";

impl Cluster {
    pub(crate) fn has_hybrid_benefit(&self) -> bool {
        value_at(&self.properties, "windowsProfile.licenseType") == "Windows_Server"
    }

    /// In milliseconds since 1970; 0 if the benefit was never switched.
    pub(crate) fn licence_since(&self) -> u64 {
        self.envelope.get(LICENCE_SINCE).and_then(Value::as_u64).unwrap_or(0)
    }

    pub(super) fn take_windows_profile(&mut self, before: Option<&Cluster>, now: u64) {
        // A document that a client sends back has the default profile, which is no change.
        let had_none = before.is_some_and(|before| !before.properties.contains_key(PROFILE));
        if had_none && self.properties.get(PROFILE) == Some(&default_profile()) {
            self.properties.retain(|name, _| name != PROFILE);
        }
        if before.is_some_and(|before| before.has_hybrid_benefit() != self.has_hybrid_benefit()) {
            self.envelope.insert(LICENCE_SINCE.into(), now.into());
        }
    }

    /// AKS gives a profile to the clusters that can have Windows pools. The Azure CLI changes only one that exists.
    pub(super) fn show_windows_profile(&self, properties: &mut Map<String, Value>) {
        if self.network().network_plugin() != "kubenet" && !self.is_for_tests() {
            properties.entry(PROFILE).or_insert_with(default_profile);
        }
    }
}

fn default_profile() -> Value {
    json!({"adminUsername": "azureuser", "enableCSIProxy": true})
}
