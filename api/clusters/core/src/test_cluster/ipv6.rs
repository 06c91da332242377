//! The IPv6 ranges of a dual-stack cluster.

use std::net::{Ipv4Addr, Ipv6Addr};

use kelson_common::cidr::{self, IpNet, Ipv6Net};
use serde::{Deserialize, Serialize};

/// They overlap neither each other nor [`Ipv6Ranges::NODES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "RangeTexts", into = "RangeTexts")]
#[non_exhaustive]
pub struct Ipv6Ranges {
    pub pods: Ipv6Net,
    pub services: Ipv6Net,
}

/// [`Ipv6Ranges`] in the cluster file. The defaults are those of kind.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RangeTexts {
    pod_cidr: Option<String>,
    service_cidr: Option<String>,
}

impl Ipv6Ranges {
    /// The subnet of the real nodes.
    pub const NODES: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0xfd00, 0x10, 0x224, 0, 0, 0, 0, 0), 64);

    /// The IPv6 address of a node ends with its IPv4 address.
    pub fn node_address(ipv4: Ipv4Addr) -> Ipv6Addr {
        Ipv6Addr::from_bits(Self::NODES.addr().to_bits() | u128::from(ipv4.to_bits()))
    }
}

impl TryFrom<RangeTexts> for Ipv6Ranges {
    type Error = String;

    fn try_from(texts: RangeTexts) -> Result<Ipv6Ranges, String> {
        let parse = |text: &str, shortest: u8, longest: u8| match cidr::parse(text) {
            Some(IpNet::V6(range)) if (shortest..=longest).contains(&range.prefix_len()) => Ok(range.trunc()),
            _ => Err(format!("{text:?} must be an IPv6 range with a prefix of {shortest} to {longest} bits")),
        };
        // Each node gets 64 bits, and the controller divides a range into at most 2^16 parts.
        let pods = parse(texts.pod_cidr.as_deref().unwrap_or("fd00:10:244::/56"), 48, 64)?;
        let services = parse(texts.service_cidr.as_deref().unwrap_or("fd00:10:96::/112"), 64, 124)?;

        for (one, other) in [(pods, services), (pods, Self::NODES), (services, Self::NODES)] {
            if one.contains(&other) || other.contains(&one) {
                return Err(format!("{one} overlaps {other}: choose another range"));
            }
        }
        Ok(Ipv6Ranges { pods, services })
    }
}

impl From<Ipv6Ranges> for RangeTexts {
    fn from(ranges: Ipv6Ranges) -> RangeTexts {
        RangeTexts { pod_cidr: Some(ranges.pods.to_string()), service_cidr: Some(ranges.services.to_string()) }
    }
}
