//! IP families, lists with one item of each, and the addresses of this machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use anyhow::{Result, ensure};
use kelson_common::cidr::{self, IpNet};

/// Header of a node's claim of its name. It says that the node can run in a cluster with IPv6.
pub const IPV6_HEADER: &str = "kelson-supports-ipv6";
/// The flags in `/proc/net/if_inet6` of an address that will not last: temporary, duplicate, deprecated or tentative.
const UNSTABLE: u32 = 0x01 | 0x08 | 0x20 | 0x40;
/// Beginning of the names of the pod network's links.
pub(crate) const OWN_LINKS: &str = "kelson";

/// IPv4 or IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum IpFamily {
    V4,
    V6,
}

impl IpFamily {
    pub const BOTH: [IpFamily; 2] = [IpFamily::V4, IpFamily::V6];

    pub fn of(address: IpAddr) -> IpFamily {
        if address.is_ipv4() { IpFamily::V4 } else { IpFamily::V6 }
    }

    pub fn of_range(range: &IpNet) -> IpFamily {
        IpFamily::of(range.addr())
    }

    /// The first of `addresses` in this family.
    pub fn find(self, addresses: impl IntoIterator<Item = IpAddr>) -> Option<IpAddr> {
        addresses.into_iter().find(|address| IpFamily::of(*address) == self)
    }

    /// `0.0.0.0` or `::`.
    pub fn unspecified(self) -> IpAddr {
        self.choose(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into())
    }

    /// The value for this family.
    pub fn choose<T>(self, ipv4: T, ipv6: T) -> T {
        if self == IpFamily::V4 { ipv4 } else { ipv6 }
    }

    /// The name of its header in nftables.
    pub(crate) fn keyword(self) -> &'static str {
        self.choose("ip", "ip6")
    }
}

impl std::fmt::Display for IpFamily {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.choose("IPv4", "IPv6"))
    }
}

/// The ranges in a list with commas, as servers store and publish it. The first has the cluster's primary family.
pub fn ranges(list: &str) -> Vec<IpNet> {
    list.split(',').filter_map(cidr::parse).collect()
}

/// The address with this number in a range that is large enough.
pub fn nth_address(range: &IpNet, number: u32) -> IpAddr {
    match range.network() {
        IpAddr::V4(first) => Ipv4Addr::from(first.to_bits() | number).into(),
        IpAddr::V6(first) => Ipv6Addr::from(first.to_bits() | u128::from(number)).into(),
    }
}

/// Checks the values of `--node-ip`.
///
/// # Errors
/// Two have the same family, or one cannot identify a machine.
pub fn check_node_addresses(named: &[IpAddr]) -> Result<()> {
    for (at, address) in named.iter().enumerate() {
        let family = IpFamily::of(*address);
        ensure!(family.find(named[..at].iter().copied()).is_none(), "--node-ip has two {family} addresses: remove one");

        let is_unfit = matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some());
        ensure!(
            !is_unfit && !address.is_unspecified() && !address.is_multicast(),
            "--node-ip {address} cannot be reached by other nodes: choose one of `ip address show scope global`"
        );
    }
    Ok(())
}

/// The source address of the default route, if the machine has one in this family.
pub fn default_source(family: IpFamily) -> Option<IpAddr> {
    // Addresses for documentation have no route of their own. Connecting a UDP socket sends nothing.
    let elsewhere: IpAddr = family.choose([198, 51, 100, 254].into(), [0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1].into());
    let socket = UdpSocket::bind((family.unspecified(), 0)).ok()?;
    socket.connect((elsewhere, 9)).ok()?;

    match socket.local_addr().ok()?.ip() {
        IpAddr::V6(source) => stable(source, &std::fs::read_to_string("/proc/net/if_inet6").ok()?).map(IpAddr::V6),
        source => Some(source).filter(|source| !source.is_loopback() && !source.is_unspecified()),
    }
}

/// A line of `/proc/net/if_inet6`.
struct Assigned<'a> {
    address: Ipv6Addr,
    is_stable: bool,
    link: &'a str,
}

impl Assigned<'_> {
    fn parse(line: &str) -> Option<Assigned<'_>> {
        let [address, _, _, scope, flags, link] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let is_stable = scope == "00" && u32::from_str_radix(flags, 16).ok()? & UNSTABLE == 0;
        Some(Assigned { address: u128::from_str_radix(address, 16).ok()?.into(), is_stable, link })
    }
}

/// The lasting address on the link of `source` that is nearest to it. With privacy extensions the kernel prefers an
/// address that it replaces daily, and without a global address it takes one of the pod network.
fn stable(source: Ipv6Addr, listing: &str) -> Option<Ipv6Addr> {
    let assigned = || listing.lines().filter_map(Assigned::parse).filter(|one| !one.link.starts_with(OWN_LINKS));
    let link = assigned().find(|one| one.address == source)?.link;
    let candidates = assigned().filter(|one| one.link == link && one.is_stable).map(|one| one.address);
    // The random half of a temporary address must not decide.
    candidates.min_by_key(|address| (*address != source, (address.to_bits() ^ source.to_bits()) >> 64, *address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_or_pod_address_is_not_that_of_the_node() {
        let listing = "20010db8000100000000000000001234 02 40 00 01 eth0\n\
                       20010db8000100000000000000000001 02 40 00 20 eth0\n\
                       20010db8000000000000000000000005 02 40 00 80 eth0\n\
                       20010db8000100000000000000000007 02 40 00 00 eth0\n\
                       fe800000000000000000000000000001 03 40 20 80 eth1\n\
                       fd000000000000000000000000000001 04 40 00 80 kelson0\n";
        let chosen = |source: &str| stable(source.parse().unwrap(), listing).map(|address| address.to_string());
        assert_eq!(chosen("2001:db8:1::1234").unwrap(), "2001:db8:1::7");
        assert_eq!(chosen("2001:db8::5").unwrap(), "2001:db8::5");
        assert_eq!([chosen("fe80::1"), chosen("fd00::1")], [None, None]);
    }

    #[test]
    fn a_node_has_one_routable_address_of_each_family() {
        let check = |list: &str| check_node_addresses(&Vec::from_iter(list.split(',').map(|ip| ip.parse().unwrap())));
        check("2001:db8::1,192.0.2.1").unwrap();
        for wrong in ["192.0.2.1,192.0.2.2", "fd00::1,192.0.2.1,fd00::2", "fe80::1", "::", "::ffff:192.0.2.1"] {
            assert!(check(wrong).is_err(), "{wrong}");
        }
    }
}
