//! The IPv6 ranges of a cluster whose `networkProfile.ipFamilies` names both families.

use kelson_clusters::test_cluster::Ipv6Ranges;
use kelson_objects::Object;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Cluster;
use super::documents::ManagedClusterProperties;
use crate::error::{ArmError, ArmResult};

pub(super) const FAMILIES: &str = "networkProfile.ipFamilies";
/// Key in the envelope of a record. Earlier releases stored IPv6 ranges in the document, where they have no effect.
pub(super) const IPV6_RANGES: &str = "kelsonIpv6";
/// The lists that have the IPv6 range of pods and of Services, and the defaults that AKS documents.
const LISTS: [(&str, &str); 2] = [("podCidrs", "fd12:3456:789a::/64"), ("serviceCidrs", "fd12:3456:789a:1::/108")];
const SHORTEST_SERVICE_PREFIX: u8 = 108;

pub(super) fn is_ipv6(range: &Value) -> bool {
    range.as_str().is_some_and(|text| text.contains(':'))
}

fn invalid(why: impl std::fmt::Display) -> ArmError {
    ArmError::parameter(FAMILIES, format!("The dual-stack network is invalid: {why}."))
}

fn unchangeable() -> ArmError {
    let message = "Changing or removing the IPv6 ranges of a cluster is not allowed.";
    ArmError { target: FAMILIES.into(), ..ArmError::bad("PropertyChangeNotAllowed", message) }
}

impl Cluster {
    pub(crate) fn ipv6_ranges(&self) -> Option<Ipv6Ranges> {
        Ipv6Ranges::deserialize(self.envelope.get(IPV6_RANGES)?).ok()
    }

    pub(super) fn ip_families(&self) -> Vec<&str> {
        self.network().json()["ipFamilies"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// The IPv6 entries of each of the [`LISTS`].
    fn listed_ipv6(&self) -> [Vec<&Value>; 2] {
        let entries = |list: &str| self.network().json()[list].as_array().into_iter().flatten();
        LISTS.map(|(list, _)| entries(list).filter(|range| is_ipv6(range)).collect())
    }

    /// The IPv6 ranges that the cluster has after a request. It can gain them, and then keeps them.
    pub(super) fn requested_ipv6(&self, before: Option<&Cluster>) -> ArmResult<Option<Ipv6Ranges>> {
        let old = before.and_then(Cluster::ipv6_ranges);
        let listed = self.listed_ipv6();
        if before.is_some_and(|before| before.ip_families() == self.ip_families() && before.listed_ipv6() == listed) {
            return Ok(old);
        }
        match self.ip_families()[..] {
            ["IPv4", "IPv6"] => {}
            _ if old.is_some() => return Err(unchangeable()),
            ["IPv4"] if listed.iter().all(Vec::is_empty) => return Ok(None),
            _ => return Err(invalid("ipFamilies must be IPv4 and IPv6, in this order")),
        }
        if self.has_flat_network() {
            return Err(invalid("the networkPlugin azure needs the mode overlay for it"));
        }
        if listed.iter().any(|ranges| ranges.len() > 1) {
            return Err(invalid("podCidrs and serviceCidrs take one range of each family"));
        }

        let defaults = old.map_or_else(|| LISTS.map(|(_, default)| default.into()), list_entries);
        let [pods, services] = [0, 1].map(|at| listed[at].first().copied().unwrap_or(&defaults[at]));
        let ranges = Ipv6Ranges::deserialize(json!({"podCidr": pods, "serviceCidr": services})).map_err(invalid)?;
        if ranges.services.prefix_len() < SHORTEST_SERVICE_PREFIX {
            return Err(invalid(format!("the IPv6 range of Services can be at most a /{SHORTEST_SERVICE_PREFIX}")));
        }
        if old.is_some_and(|old| old != ranges) { Err(unchangeable()) } else { Ok(Some(ranges)) }
    }

    /// Needs the IPv4 ranges, which come first in the lists.
    pub(super) fn set_ipv6(&mut self, ranges: Ipv6Ranges) {
        self.envelope.insert(IPV6_RANGES.into(), json!(ranges));
        let ipv4 = [self.pod_cidr(), self.service_cidr()].map(String::from);
        for (((list, _), ipv4), ipv6) in LISTS.into_iter().zip(ipv4).zip(list_entries(ranges)) {
            self.properties.network_profile_mut().json_mut()[list] = json!([ipv4, ipv6]);
        }
    }
}

fn list_entries(ranges: Ipv6Ranges) -> [Value; 2] {
    [ranges.pods, ranges.services].map(|range| range.to_string().into())
}
