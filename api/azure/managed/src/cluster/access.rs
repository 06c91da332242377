//! The parts of `apiServerAccessProfile` that a region enforces: authorized IP ranges, `disableRunCommand`, private
//! clusters and API server VNet integration.
//!
//! The last two give the API server an address in the cluster's virtual network. A private cluster has no other one.

use std::net::Ipv4Addr;

use kelson_common::cidr::Ipv4Net;
use serde_json::{Map, Value};

use super::documents::{ApiServerAccessProfile, ManagedClusterProperties};
use super::{AuthorizedRanges, Cluster};
use crate::error::{ArmError, ArmResult};
use crate::guid::guid;
use crate::ipv4_range;
use crate::resource::Reference;

/// Most ranges of a cluster, as in the public service.
const MAX_RANGES: usize = 200;
// Names of settings in messages.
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

fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// `192.0.2.0/24`, or one address.
fn parse_range(range: &Value) -> Option<Ipv4Net> {
    let text = range.as_str()?.trim();
    text.parse::<Ipv4Addr>().map(Ipv4Net::from).ok().or_else(|| ipv4_range::parse(text))
}

/// An error about one setting of the profile.
pub(crate) fn invalid_access(name: &str, why: &str) -> ArmError {
    let target = format!("apiServerAccessProfile.{name}");
    ArmError::parameter(&target, format!("The value of parameter {target} is invalid: {why}."))
}

fn unchangeable(name: &str, why: &str) -> ArmError {
    let target = format!("apiServerAccessProfile.{name}");
    let message = format!("Changing property '{target}' is not allowed: {why}.");
    ArmError { target, ..ArmError::bad("PropertyChangeNotAllowed", message) }
}

impl Cluster {
    fn access(&self) -> &ApiServerAccessProfile {
        self.properties.api_server_access_profile()
    }

    /// The clients outside of its virtual network that may connect: none without public access.
    pub fn authorized_ranges(&self) -> AuthorizedRanges {
        if self.has_public_access() { self.configured_ranges() } else { AuthorizedRanges::new(Some(Vec::new())) }
    }

    /// The clients that it serves while the region's machine is connected to its virtual network. That does not
    /// connect the other machines that reach its port.
    pub(crate) fn ranges_when_connected(&self) -> AuthorizedRanges {
        let configured = self.configured_ranges();
        if self.has_public_access() || self.address().is_local() {
            return configured;
        }
        let own = [Ipv4Addr::LOCALHOST].into_iter().chain(self.address().host.parse().ok());
        AuthorizedRanges::new(Some(own.filter(|ip| configured.allows((*ip).into())).map(Ipv4Net::from).collect()))
    }

    /// The ranges of its profile. A malformed one, which an earlier release may have stored, allows no address.
    pub(crate) fn configured_ranges(&self) -> AuthorizedRanges {
        AuthorizedRanges::new(match self.access().authorized_ip_ranges() {
            Value::Null => None,
            Value::Array(ranges) if ranges.is_empty() => None,
            Value::Array(ranges) => Some(ranges.iter().filter_map(parse_range).collect()),
            _ => Some(Vec::new()),
        })
    }

    /// Whether `runCommand` is allowed.
    pub fn allows_run_command(&self) -> bool {
        matches!(self.access().disable_run_command(), Value::Null | Value::Bool(false))
    }

    /// Checks the settings that a request has changed.
    pub(super) fn check_access(&self, before: Option<&Cluster>) -> ArmResult<()> {
        let ranges = self.access().authorized_ip_ranges();
        if ranges.is_null() || before.is_some_and(|before| before.access().authorized_ip_ranges() == ranges) {
            return Ok(());
        }

        let invalid = |why: String| Err(invalid_access("authorizedIPRanges", &why));
        let Some(ranges) = ranges.as_array().filter(|ranges| ranges.len() <= MAX_RANGES) else {
            return invalid(format!("it must be a list of at most {MAX_RANGES} ranges"));
        };
        let Some(range) = ranges.iter().find(|range| parse_range(range).is_none()) else { return Ok(()) };
        invalid(format!("{range} is not an IPv4 address or range such as 192.0.2.0/24"))
    }

    fn subdomain(&self) -> Option<&str> {
        self.properties.fqdn_subdomain().as_str().and_then(non_empty)
    }

    /// Whether its API server is only in its virtual network.
    pub(crate) fn is_private(&self) -> bool {
        self.access().enable_private_cluster()
    }

    pub(crate) fn has_vnet_integration(&self) -> bool {
        self.access().enable_vnet_integration()
    }

    /// Whether clients outside of its virtual network may connect.
    pub(crate) fn has_public_access(&self) -> bool {
        !self.is_private() && self.properties.public_network_access() != "Disabled"
    }

    pub(crate) fn has_public_name(&self) -> bool {
        !self.is_private() || *self.access().enable_private_cluster_public_fqdn() != false
    }

    /// Id of the user's subnet for the nodes of its first pool.
    pub(crate) fn node_subnet(&self) -> Option<&str> {
        let of_pool = self.live_pools().next().and_then(|record| non_empty(record.pool.subnet()));
        of_pool.or_else(|| non_empty(self.properties.hosted_system_profile().node_subnet_id()))
    }

    /// Id of the subnet that the user has delegated to the API server.
    pub(crate) fn delegated_subnet(&self) -> Option<&str> {
        non_empty(self.access().subnet_id()).filter(|_| self.has_vnet_integration())
    }

    pub(crate) fn private_zone(&self) -> PrivateZone<'_> {
        match non_empty(self.access().private_dns_zone()).unwrap_or("system") {
            zone if !self.is_private() || zone.eq_ignore_ascii_case("none") => PrivateZone::None,
            zone if zone.eq_ignore_ascii_case("system") => PrivateZone::System,
            id => PrivateZone::Custom(id),
        }
    }

    /// Name of the zone that has, or would have, the private name.
    pub(crate) fn private_zone_name(&self) -> String {
        if let PrivateZone::Custom(id) = self.private_zone() {
            return Reference::parse(id).map(|zone| zone.id().name().to_owned()).unwrap_or_default();
        }
        let kind = if self.has_vnet_integration() { "private" } else { "privatelink" };
        format!("{}.{kind}.{}.{DOMAIN}", guid(&format!("{}/zone", self.uid)), self.location)
    }

    /// The first label of the private name.
    pub(crate) fn private_label(&self) -> String {
        let prefix = self.properties.dns_prefix().as_str().and_then(non_empty).unwrap_or(&self.name);
        let label = self.subdomain().map_or_else(|| format!("{prefix}-{}", self.uid), String::from);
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
        let access = self.access();
        let earlier = before.map(Cluster::access);
        let zone = access.private_dns_zone();
        let is_new_zone = earlier.is_none_or(|earlier| earlier.private_dns_zone() != zone);
        let is_new_subnet = earlier.is_none_or(|earlier| earlier.subnet_id() != access.subnet_id());

        if is_new_subnet && !access.subnet_id().is_empty() && !self.has_vnet_integration() {
            return Err(invalid_access(SUBNET, &format!("it needs {INTEGRATION}")));
        }
        if !self.is_private() {
            let has_zone = !zone.is_empty() && !zone.eq_ignore_ascii_case("none");
            let why = "a public cluster has no private DNS zone";
            return if is_new_zone && has_zone { Err(invalid_access(ZONE, why)) } else { Ok(()) };
        }

        let has_ranges = !self.configured_ranges().is_open();
        if has_ranges && earlier.is_none_or(|earlier| earlier.authorized_ip_ranges() != access.authorized_ip_ranges()) {
            return Err(invalid_access("authorizedIPRanges", "a private cluster has no public address"));
        }
        if becomes_private && self.network().load_balancer_sku() == "basic" {
            return Err(invalid_access(PRIVATE, "a private cluster needs the load balancer SKU standard"));
        }

        let public_name = access.enable_private_cluster_public_fqdn();
        let is_new_name = earlier.is_none_or(|earlier| earlier.enable_private_cluster_public_fqdn() != public_name);
        let has_new_names = becomes_private || is_new_zone || is_new_name;
        if has_new_names && self.private_zone() == PrivateZone::None && !self.has_public_name() {
            return Err(invalid_access(PUBLIC_NAME, "a cluster without a private DNS zone needs its public name"));
        }
        let has_custom_zone = matches!(self.private_zone(), PrivateZone::Custom(_));
        if becomes_private && self.subdomain().is_some() && !has_custom_zone {
            return Err(ArmError::parameter("fqdnSubdomain", "The fqdnSubdomain needs a custom private DNS zone."));
        }

        let has_public_name = self.has_public_name();
        let access = self.properties.api_server_access_profile_mut();
        if access.private_dns_zone().is_empty() {
            access.set_private_dns_zone("system");
        }
        *access.enable_private_cluster_public_fqdn_mut() = has_public_name.into();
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
