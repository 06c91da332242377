//! Private clusters and API server VNet integration: their settings, and their host names.
//!
//! Both give the API server an address in the cluster's virtual network. A private cluster has no other one.

use serde_json::{Map, Value};

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::guid::guid;

const PROFILE: &str = "apiServerAccessProfile";
const PRIVATE: &str = "enablePrivateCluster";
const PUBLIC_NAME: &str = "enablePrivateClusterPublicFQDN";
const INTEGRATION: &str = "enableVnetIntegration";
const ZONE: &str = "privateDNSZone";
const SUBNET: &str = "subnetId";
/// Domain of the zones that the region names. No name in it is resolved.
const DOMAIN: &str = "azmk8s.kelson.local";

/// The DNS zone with the private name of an API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrivateZone<'a> {
    /// There is none: clients use the public name.
    None,
    /// One in the node resource group.
    System,
    /// Id of a zone of the user.
    Custom(&'a str),
}

/// An error about one setting of the profile.
pub(crate) fn invalid_access(name: &str, why: &str) -> ArmError {
    let target = format!("{PROFILE}.{name}");
    ArmError::parameter(&target, format!("The value of parameter {target} is invalid: {why}."))
}

fn unchangeable(name: &str, why: &str) -> ArmError {
    let target = format!("{PROFILE}.{name}");
    let message = format!("Changing property '{target}' is not allowed: {why}.");
    ArmError { target, ..ArmError::bad("PropertyChangeNotAllowed", message) }
}

impl Cluster {
    fn text(&self, path: &[&str]) -> Option<&str> {
        self.property(path).as_str().filter(|text| !text.is_empty())
    }

    /// Whether its API server is only in its virtual network.
    pub(crate) fn is_private(&self) -> bool {
        *self.property(&[PROFILE, PRIVATE]) == true
    }

    pub(crate) fn has_vnet_integration(&self) -> bool {
        *self.property(&[PROFILE, INTEGRATION]) == true
    }

    /// Whether clients outside of its virtual network may connect.
    pub(crate) fn has_public_access(&self) -> bool {
        !self.is_private() && *self.property(&["publicNetworkAccess"]) != "Disabled"
    }

    pub(crate) fn has_public_name(&self) -> bool {
        !self.is_private() || *self.property(&[PROFILE, PUBLIC_NAME]) != false
    }

    /// Id of the user's subnet for the nodes of its first pool.
    pub(crate) fn node_subnet(&self) -> Option<&str> {
        let of_pool = self.live_pools().next().and_then(|record| record.pool.rest.get("vnetSubnetID")?.as_str());
        of_pool.filter(|id| !id.is_empty()).or_else(|| self.text(&["hostedSystemProfile", "nodeSubnetID"]))
    }

    /// Id of the subnet that the user has delegated to the API server.
    pub(crate) fn delegated_subnet(&self) -> Option<&str> {
        self.text(&[PROFILE, SUBNET]).filter(|_| self.has_vnet_integration())
    }

    pub(crate) fn private_zone(&self) -> PrivateZone<'_> {
        match self.text(&[PROFILE, ZONE]).unwrap_or("system") {
            zone if !self.is_private() || zone.eq_ignore_ascii_case("none") => PrivateZone::None,
            zone if zone.eq_ignore_ascii_case("system") => PrivateZone::System,
            id => PrivateZone::Custom(id),
        }
    }

    /// Name of the zone that has, or would have, the private name.
    pub(crate) fn private_zone_name(&self) -> String {
        if let PrivateZone::Custom(id) = self.private_zone() {
            return id.rsplit('/').next().unwrap_or_default().to_lowercase();
        }
        let kind = if self.has_vnet_integration() { "private" } else { "privatelink" };
        format!("{}.{kind}.{}.{DOMAIN}", guid(&format!("{}/zone", self.uid)), self.location)
    }

    /// The first label of the private name.
    pub(crate) fn private_label(&self) -> String {
        let prefix = self.text(&["dnsPrefix"]).unwrap_or(&self.name);
        let label = self.text(&["fqdnSubdomain"]).map_or_else(|| format!("{prefix}-{}", self.uid), String::from);
        label.to_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
    }

    /// The private name of a private cluster.
    pub(crate) fn private_name(&self) -> Option<String> {
        self.is_private().then(|| format!("{}.{}", self.private_label(), self.private_zone_name()))
    }

    /// Puts the names of a private cluster into the properties of its document.
    pub(super) fn show_private_names(&self, properties: &mut Map<String, Value>) {
        let Some(name) = self.private_name() else { return };
        if !self.has_public_name() {
            properties.remove("fqdn");
        }
        properties.extend(["privateFQDN", "azurePortalFQDN"].map(|key| (key.to_owned(), name.as_str().into())));
    }

    /// Checks the settings that a request has changed, and adds the defaults of a private cluster.
    pub(super) fn take_private_access(&mut self, before: Option<&Cluster>) -> ArmResult<()> {
        if let Some(before) = before {
            self.check_private_change(before)?;
        }
        let becomes_private = self.is_private() && !before.is_some_and(Cluster::is_private);
        let is_new = |path: &[&str]| before.is_none_or(|before| before.property(path) != self.property(path));
        let is_set = |name: &str| is_new(&[PROFILE, name]) && self.text(&[PROFILE, name]).is_some();
        if is_set(SUBNET) && !self.has_vnet_integration() {
            return Err(invalid_access(SUBNET, &format!("it needs {INTEGRATION}")));
        }
        if !self.is_private() {
            let has_zone = self.text(&[PROFILE, ZONE]).is_some_and(|zone| !zone.eq_ignore_ascii_case("none"));
            return match is_set(ZONE) && has_zone {
                true => Err(invalid_access(ZONE, "a public cluster has no private DNS zone")),
                false => Ok(()),
            };
        }
        let has_ranges = !self.configured_ranges().is_open();
        if has_ranges && is_new(&[PROFILE, "authorizedIPRanges"]) {
            return Err(invalid_access("authorizedIPRanges", "a private cluster has no public address"));
        }
        if becomes_private && *self.property(&["networkProfile", "loadBalancerSku"]) == "basic" {
            return Err(invalid_access(PRIVATE, "a private cluster needs the load balancer SKU standard"));
        }
        let has_new_names = becomes_private || is_new(&[PROFILE, ZONE]) || is_new(&[PROFILE, PUBLIC_NAME]);
        if has_new_names && self.private_zone() == PrivateZone::None && !self.has_public_name() {
            return Err(invalid_access(PUBLIC_NAME, "a cluster without a private DNS zone needs its public name"));
        }
        let has_custom_zone = matches!(self.private_zone(), PrivateZone::Custom(_));
        if becomes_private && self.text(&["fqdnSubdomain"]).is_some() && !has_custom_zone {
            return Err(ArmError::parameter("fqdnSubdomain", "The fqdnSubdomain needs a custom private DNS zone."));
        }
        if self.text(&[PROFILE, ZONE]).is_none() {
            self.properties[PROFILE][ZONE] = "system".into();
        }
        self.properties[PROFILE][PUBLIC_NAME] = self.has_public_name().into();
        Ok(())
    }

    fn check_private_change(&self, before: &Cluster) -> ArmResult<()> {
        // Earlier releases stored the settings without giving an address. Such a cluster may switch them off.
        let is_in_effect = before.extensions.private_address.is_some();
        if is_in_effect && before.has_vnet_integration() && !self.has_vnet_integration() {
            return Err(unchangeable(INTEGRATION, "it cannot be switched off"));
        }
        if self.has_vnet_integration() && !before.has_vnet_integration() && self.delegated_subnet().is_none() {
            return Err(invalid_access(SUBNET, "an existing cluster needs it for VNet integration"));
        }
        let is_switched = self.is_private() != before.is_private() && (is_in_effect || self.is_private());
        if is_switched && !self.has_vnet_integration() {
            return Err(unchangeable(PRIVATE, &format!("it needs {INTEGRATION}")));
        }
        let is_kept = match (before.private_zone(), self.private_zone()) {
            (PrivateZone::Custom(old), PrivateZone::Custom(new)) => old.eq_ignore_ascii_case(new),
            (old, new) => old == new || new == PrivateZone::None,
        };
        if is_in_effect && before.is_private() && !is_kept {
            return Err(unchangeable(ZONE, "it can only become none"));
        }
        Ok(())
    }
}
