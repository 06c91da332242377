//! Address ranges of a cluster and of its clients.

use std::net::{IpAddr, Ipv4Addr};

use kelson_common::cidr::Ipv4Net;

use crate::ipv4_range;

/// First address of an IPv4 range, and its prefix length.
pub type Range = (Ipv4Addr, u8);

/// Reads a range such as `10.0.0.0/16`; its first address may have more bits.
pub fn range(text: &str) -> Option<Range> {
    subnet(text).map(|subnet| (subnet.addr(), subnet.prefix_len()))
}

/// The same as a network.
pub fn subnet(text: &str) -> Option<Ipv4Net> {
    ipv4_range::parse(text).filter(|range| range.prefix_len() > 0).map(|range| range.trunc())
}

/// The addresses from which clients may reach a cluster's API server. The default allows all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizedRanges(Option<Vec<Ipv4Net>>);

impl AuthorizedRanges {
    /// `None` allows all addresses, and an empty list none.
    pub fn new(ranges: Option<Vec<Ipv4Net>>) -> AuthorizedRanges {
        AuthorizedRanges(ranges)
    }

    /// What [`AuthorizedRanges::new`] was given.
    pub fn list(&self) -> Option<&[Ipv4Net]> {
        self.0.as_deref()
    }

    /// Whether every address is allowed, because no range is set.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Whether a client at this address is served.
    pub fn allows(&self, address: IpAddr) -> bool {
        let Some(ranges) = &self.0 else { return true };
        let IpAddr::V4(address) = address.to_canonical() else { return false };
        ranges.iter().any(|range| range.contains(&address))
    }
}
