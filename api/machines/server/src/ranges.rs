//! The address ranges of a cluster: of one IP family, or of both with the primary one first.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use kelson_common::cidr::{IpNet, Ipv4Net, Ipv6Net};
use kelson_node::addresses::{self, IpFamily};

use crate::keys::ClusterSettings;

const IPV4_PODS: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(10, 112, 0, 0), 12));
const IPV4_SERVICES: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 12));
/// Has room for 4,096 nodes, like the range of IPv4.
const IPV6_PODS: IpNet = IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfd00, 0x10, 0x112, 0, 0, 0, 0, 0), 52));
const IPV6_SERVICES: IpNet = IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfd00, 0x10, 0x96, 0, 0, 0, 0, 0), 112));

/// The ranges that flags name. An empty list stands for the default.
#[derive(Debug)]
pub struct ClusterRanges {
    pub pods: Vec<IpNet>,
    pub services: Vec<IpNet>,
}

/// The form in which ranges are stored.
pub fn list(ranges: &[IpNet]) -> String {
    Vec::from_iter(ranges.iter().map(IpNet::to_string)).join(",")
}

fn families(ranges: &[IpNet]) -> Vec<IpFamily> {
    ranges.iter().map(IpFamily::of_range).collect()
}

impl ClusterRanges {
    pub fn settings(&self, disabled: &[String]) -> ClusterSettings {
        let disabled = disabled.to_vec();
        ClusterSettings {
            cluster_cidr: list(&self.pods),
            service_cidr: list(&self.services),
            disabled,
            cluster_domain: None,
        }
    }

    /// The ranges of a new cluster. Defaults have the families of the other list, or else that of `advertise`.
    /// `node_prefixes` are the prefix lengths of a node's ranges in IPv4 and IPv6.
    pub fn completed(mut self, advertise: IpAddr, node_prefixes: (u8, u8)) -> Result<ClusterRanges> {
        let named = [&self.pods, &self.services].into_iter().find(|ranges| !ranges.is_empty());
        let wanted = named.map_or(vec![IpFamily::of(advertise)], |ranges| families(ranges));
        if self.pods.is_empty() {
            self.pods = wanted.iter().map(|family| family.choose(IPV4_PODS, IPV6_PODS)).collect();
        }
        if self.services.is_empty() {
            self.services = wanted.iter().map(|family| family.choose(IPV4_SERVICES, IPV6_SERVICES)).collect();
        }

        ensure!(
            wanted.len() == 1 || wanted.len() == 2 && wanted[0] != wanted[1],
            "--cluster-cidr and --service-cidr each take one range, or one of IPv4 and one of IPv6"
        );
        ensure!(
            families(&self.services) == wanted,
            "--cluster-cidr and --service-cidr must have the same IP families in the same order"
        );
        for (pods, services) in self.pods.iter().zip(&self.services) {
            check_sizes(pods, services, node_prefixes)?;
            ensure!(
                !pods.contains(services) && !services.contains(pods),
                "the ranges of pods ({pods}) and Services ({services}) overlap: change --cluster-cidr or --service-cidr"
            );
        }
        self.check_outside(advertise)?;
        Ok(self)
    }

    /// Checks that no range has this address of the machine.
    pub fn check_outside(&self, address: IpAddr) -> Result<()> {
        for (ranges, flag) in [(&self.pods, "--cluster-cidr"), (&self.services, "--service-cidr")] {
            for range in ranges {
                ensure!(!range.contains(&address), "this machine's address {address} is in {range}: change {flag}");
            }
        }
        Ok(())
    }
}

/// The upper bounds are those of the allocators, which would refuse the ranges only after they are stored for good.
fn check_sizes(pods: &IpNet, services: &IpNet, node_prefixes: (u8, u8)) -> Result<()> {
    let family = IpFamily::of_range(pods);
    let node_prefix = family.choose(node_prefixes.0, node_prefixes.1);
    ensure!(pods.prefix_len() <= node_prefix, "--cluster-cidr must have room for a node: use /{node_prefix} or less");
    let shortest = node_prefix.saturating_sub(family.choose(24, 16));
    ensure!(pods.prefix_len() >= shortest, "--cluster-cidr {pods} is too large: use /{shortest} or more");

    let longest = services.max_prefix_len() - 4;
    ensure!(services.prefix_len() <= longest, "--service-cidr must have 16 addresses: use /{longest} or less");
    ensure!(
        services.prefix_len() >= family.choose(0, 64),
        "--service-cidr {services} is too large: use /64 or more, such as /112"
    );
    Ok(())
}

impl ClusterSettings {
    /// The ranges of Service addresses; at least one.
    pub fn services(&self) -> Vec<IpNet> {
        Some(addresses::ranges(&self.service_cidr)).filter(|ranges| !ranges.is_empty()).unwrap_or(vec![IPV4_SERVICES])
    }

    /// The primary family first; at least one.
    pub fn families(&self) -> Vec<IpFamily> {
        families(&self.services())
    }

    pub fn has_ipv6(&self) -> bool {
        self.families().contains(&IpFamily::V6)
    }

    /// An address of the primary range: 1 is the API server's, 10 that of DNS.
    pub fn service_address(&self, number: u32) -> IpAddr {
        addresses::nth_address(&self.services()[0], number)
    }

    /// The address of this machine in the second family of a dual-stack cluster.
    pub fn second_address(&self) -> Option<IpAddr> {
        addresses::default_source(*self.families().get(1)?)
    }

    /// A server's address is an endpoint of the Service `kubernetes`, which has the primary family. Clusters without
    /// IPv6 have always accepted any address.
    pub fn check_advertised(&self, address: IpAddr) -> Result<()> {
        let primary = self.families()[0];
        ensure!(
            !self.has_ipv6() || IpFamily::of(address) == primary,
            "the cluster's primary family is {primary}: give this machine a default route in it, or set \
             --advertise-address to an {primary} address in place of {address}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founded(pods: &str, services: &str, advertise: &str) -> Result<String> {
        let advertise = advertise.parse()?;
        let named = ClusterRanges { pods: addresses::ranges(pods), services: addresses::ranges(services) };
        let settings = named.completed(advertise, (24, 64))?.settings(&[]);
        settings.check_advertised(advertise)?;
        Ok(format!("{} {} {}", settings.cluster_cidr, settings.service_cidr, settings.service_address(10)))
    }

    #[test]
    fn defaults_follow_the_named_families() {
        assert_eq!(founded("", "", "192.0.2.1").unwrap(), "10.112.0.0/12 10.96.0.0/12 10.96.0.10");
        assert_eq!(founded("", "", "2001:db8::1").unwrap(), "fd00:10:112::/52 fd00:10:96::/112 fd00:10:96::a");
        assert_eq!(
            founded("", "fd01::/108,10.7.0.0/16", "2001:db8::1").unwrap(),
            "fd00:10:112::/52,10.112.0.0/12 fd01::/108,10.7.0.0/16 fd01::a"
        );
    }

    #[test]
    fn ranges_that_cannot_work_are_refused_before_they_are_stored() {
        for (pods, services, expected) in [
            ("fd01::/56,fd02::/56", "", "one of IPv4 and one of IPv6"),
            ("fd01::/56,10.1.0.0/16", "10.2.0.0/16,fd02::/112", "same order"),
            ("fd01::/56", "fd02::/112,10.2.0.0/16", "same IP families"),
            ("fd01::/56", "fd01::/112", "overlap"),
            ("fd01::/65", "", "/64 or less"),
            ("fd01::/47", "", "/48 or more"),
            ("", "fd02::/125", "/124 or less"),
            ("", "fd02::/63", "/64 or more"),
            ("2001:db8::/56", "", "this machine's address"),
            ("10.1.0.0/16,fd01::/56", "", "primary family is IPv4"),
        ] {
            let error = founded(pods, services, "2001:db8::1").unwrap_err().to_string();
            assert!(error.contains(expected), "{pods} {services}: {error}");
        }
    }
}
