//! What the configuration of a node depends on: its name, its address, and abilities of the system.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::network::addresses::{IpFamily, check_node_addresses};

/// Bit of CAP_SYS_RESOURCE in a set of capabilities.
const SYS_RESOURCE: u32 = 24;

/// The machine as a node.
#[derive(Clone, Debug)]
pub struct NodeMachine {
    pub name: String,
    /// Address at which the API server and other nodes reach this machine.
    pub address: IpAddr,
    pub(crate) further: FurtherAddresses,
    /// Whether systemd manages the control groups.
    pub(crate) has_systemd: bool,
    /// Whether processes can get a lower `oom_score_adj` than their parent has.
    pub(crate) can_lower_oom_score: bool,
}

/// The addresses of a node beside its primary one.
#[derive(Clone, Debug, Default)]
pub(crate) struct FurtherAddresses {
    /// That of a dual-stack node in the other family.
    pub second: Option<IpAddr>,
    /// The values of `--node-ip`. Unlike detected addresses, they must suit the cluster.
    pub named: Vec<IpAddr>,
    /// The value of `--external-ip`.
    pub external: Option<IpAddr>,
}

impl NodeMachine {
    /// Describes this machine. `name` replaces its host name.
    ///
    /// # Errors
    /// The process is not root, the name cannot be that of a Node, or `address` is a loopback address.
    pub fn new(name: Option<&str>, address: IpAddr) -> Result<NodeMachine> {
        ensure!(rustix::process::geteuid().is_root(), "only root can run containers");
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let name = name.unwrap_or(host.trim()).to_lowercase();
        ensure!(is_node_name(&name), "{name:?} cannot be the name of a node: choose another one with --name");
        ensure!(!address.is_loopback(), "{address} cannot be reached by pods: name another address with --node-ip");
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let has_systemd = Path::new("/run/systemd/system").exists();
        let can_lower_oom_score = has_capability(&status, SYS_RESOURCE);
        Ok(NodeMachine { name, address, further: FurtherAddresses::default(), has_systemd, can_lower_oom_score })
    }

    /// Adds the addresses that the user has named: at most one own address of each family, and a public one.
    ///
    /// # Errors
    /// Other nodes cannot reach one of `named`, or two have the same family.
    pub fn with_addresses(self, named: &[IpAddr], external: Option<IpAddr>) -> Result<NodeMachine> {
        check_node_addresses(named)?;
        ensure!(!named.iter().any(IpAddr::is_loopback), "pods cannot reach a loopback address: change --node-ip");
        let address = IpFamily::of(self.address).find(named.iter().copied()).unwrap_or(self.address);
        let second = named.iter().copied().find(|other| *other != address);
        Ok(NodeMachine { address, further: FurtherAddresses { second, named: named.to_vec(), external }, ..self })
    }

    /// One address of each family of the node, the primary one first.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(self.address).chain(self.further.second)
    }

    pub(crate) fn families(&self) -> Vec<IpFamily> {
        self.addresses().map(IpFamily::of).collect()
    }

    /// The manager of control groups, as the kubelet calls it.
    pub(crate) fn cgroup_driver(&self) -> &'static str {
        if self.has_systemd { "systemd" } else { "cgroupfs" }
    }
}

/// Whether a name is a valid DNS subdomain of RFC 1123, as Kubernetes requires.
pub fn is_node_name(name: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let is_label = |label: &str| {
        label.starts_with(is_plain) && label.ends_with(is_plain) && label.chars().all(|c| is_plain(c) || c == '-')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Reads the effective capabilities from `/proc/self/status`.
fn has_capability(status: &str, bit: u32) -> bool {
    let set = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    set.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).is_some_and(|set| (set >> bit) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_capabilities() {
        assert!(is_node_name("worker-1.example.org") && is_node_name("7"));
        for name in ["", "-a", "a-", "a..b", "a_b", "UPPER"] {
            assert!(!is_node_name(name), "{name}");
        }
        assert!(has_capability("Name:\tx\nCapEff:\t000001ffffffffff\n", SYS_RESOURCE));
        assert!(!has_capability("CapEff:\t000001fffeffffff\n", SYS_RESOURCE));
    }
}
