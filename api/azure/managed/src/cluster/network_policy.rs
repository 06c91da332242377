//! `networkProfile.networkPolicy`: whether the nodes of a cluster enforce NetworkPolicies.
//!
//! A VM boots with the setting and keeps it, so a change replaces the VMs as an upgrade does.

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::pool::real::MACHINE_TAG;

const TARGET: &str = "networkProfile.networkPolicy";

impl Cluster {
    /// `azure` or `calico`; empty if its nodes filter no traffic.
    pub(crate) fn network_policy(&self) -> &str {
        let engine = self.network().network_policy();
        if ["azure", "calico"].contains(&engine) { engine } else { "" }
    }

    /// Checks the setting if a request has changed it.
    pub(super) fn check_network_policy(&self, before: Option<&Cluster>) -> ArmResult<()> {
        let old = before.map_or("", Cluster::network_policy);
        let new = self.network_policy();
        if old == new {
            return Ok(());
        }
        let plugin = self.network().network_plugin();
        let real = before.into_iter().flat_map(Cluster::live_pools).filter(|record| record.is_real);
        let mut tags = real.flat_map(|record| record.pool.tags.keys());
        let why = match (new, plugin) {
            ("azure", "kubenet") | ("azure" | "calico", "none") => {
                format!("{new} does not work with the network plugin {plugin}")
            }
            _ if !old.is_empty() && !new.is_empty() => format!("set it to none before it changes from {old} to {new}"),
            // The region cannot start these again with other rules.
            _ if tags.any(|tag| tag.starts_with(MACHINE_TAG)) => {
                "it cannot change while other machines are in a pool; remove their tags first".into()
            }
            _ => return Ok(()),
        };
        Err(ArmError::parameter(TARGET, format!("The value of parameter {TARGET} is invalid: {why}.")))
    }
}
