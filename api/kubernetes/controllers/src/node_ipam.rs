//! Node IP address management: gives each node a range of pod addresses (`--allocate-node-cidrs`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use kelson_common::cidr::{IpNet, parse_sloppy};
use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde_json::json;

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;

/// Maximum difference of the two prefixes for IPv4, which bounds the memory of a range to 2 MiB.
const MAX_IPV4_BITS: u8 = 24;
/// The same for IPv6, as in Kubernetes.
const MAX_IPV6_BITS: u8 = 16;
/// Time after which a node without a range is tried again.
const RETRY: Duration = Duration::from_secs(10);

/// Ranges of equal size within a larger one.
#[derive(Debug)]
struct CidrPool {
    network: IpNet,
    node_prefix: u8,
    /// One bit for each range.
    used: Vec<u64>,
    next: usize,
}

impl CidrPool {
    fn new(cidr: &str, node_prefixes: (u8, u8)) -> Result<CidrPool, Error> {
        let invalid = |reason: &str| Error::Invalid(format!("cluster CIDR {cidr:?}: {reason}"));
        let network = parse_sloppy(cidr).ok_or_else(|| invalid("not an address range"))?;
        let node_prefix = if network.addr().is_ipv4() { node_prefixes.0 } else { node_prefixes.1 };
        let bits = node_prefix.checked_sub(network.prefix_len()).filter(|_| node_prefix <= network.max_prefix_len());
        let bits = bits.ok_or_else(|| invalid("the node CIDR mask size must be between its prefix and an address"))?;
        let max_bits = if network.addr().is_ipv4() { MAX_IPV4_BITS } else { MAX_IPV6_BITS };
        if bits > max_bits {
            return Err(invalid(&format!(
                "the node CIDR mask size is more than {max_bits} bits longer than its prefix"
            )));
        }
        Ok(CidrPool { network, node_prefix, used: vec![0; (1usize << bits).div_ceil(64)], next: 0 })
    }

    fn count(&self) -> usize {
        1 << (self.node_prefix - self.network.prefix_len())
    }

    fn shift(&self) -> u32 {
        u32::from(self.network.max_prefix_len() - self.node_prefix)
    }

    /// Returns the ranges that an address range has a part in.
    fn indexes(&self, cidr: &str) -> std::ops::Range<usize> {
        let Some(other) = parse_sloppy(cidr) else { return 0..0 };
        if other.prefix_len() <= self.network.prefix_len() && other.contains(&self.network.network()) {
            return 0..self.count();
        }
        if !self.network.contains(&other.network()) {
            return 0..0;
        }
        let offset = (first_address(other) - first_address(self.network)).checked_shr(self.shift()).unwrap_or(0);
        let first = usize::try_from(offset).unwrap_or(0);
        first..first + (1 << self.node_prefix.saturating_sub(other.prefix_len()))
    }

    fn set(&mut self, cidr: &str, is_used: bool) {
        for index in self.indexes(cidr) {
            if is_used {
                self.used[index / 64] |= 1 << (index % 64);
            } else {
                self.used[index / 64] &= !(1 << (index % 64));
            }
        }
    }

    /// Reserves a free range. Released ranges are used again as late as possible.
    fn take(&mut self) -> Option<String> {
        let count = self.count();
        let is_free = |index: &usize| self.used[index / 64] & (1 << (index % 64)) == 0;
        let index = (self.next..count).chain(0..self.next).find(is_free)?;
        self.next = (index + 1) % count;
        self.used[index / 64] |= 1 << (index % 64);
        let bits = first_address(self.network) + ((index as u128) << self.shift());
        let address = match self.network {
            IpNet::V4(_) => IpAddr::V4(Ipv4Addr::from_bits(u32::try_from(bits).ok()?)),
            IpNet::V6(_) => IpAddr::V6(Ipv6Addr::from_bits(bits)),
        };
        Some(format!("{address}/{}", self.node_prefix))
    }
}

/// Returns the first address of a range as a number.
fn first_address(range: IpNet) -> u128 {
    match range {
        IpNet::V4(range) => range.network().to_bits().into(),
        IpNet::V6(range) => range.network().to_bits(),
    }
}

#[derive(Debug)]
struct Ranges {
    pools: Vec<CidrPool>,
    /// Ranges by node name, also those that are not written yet.
    nodes: FxHashMap<Arc<str>, Vec<String>>,
}

impl Ranges {
    fn occupy(&mut self, node: &Arc<str>, cidrs: &[String]) {
        if self.nodes.get(node).is_some_and(|known| known == cidrs) {
            return;
        }
        self.release(node);
        self.pools.iter_mut().for_each(|pool| cidrs.iter().for_each(|cidr| pool.set(cidr, true)));
        self.nodes.insert(node.clone(), cidrs.to_vec());
    }

    fn release(&mut self, node: &str) {
        for cidr in self.nodes.remove(node).unwrap_or_default() {
            self.pools.iter_mut().for_each(|pool| pool.set(&cidr, false));
        }
    }

    /// Reserves a range of each pool for a node.
    fn allocate(&mut self, node: &Arc<str>) -> Option<Vec<String>> {
        if let Some(known) = self.nodes.get(node) {
            return Some(known.clone());
        }
        let mut taken = Vec::new();
        for at in 0..self.pools.len() {
            match self.pools[at].take() {
                Some(cidr) => taken.push(cidr),
                None => {
                    taken.iter().for_each(|cidr| self.pools.iter_mut().for_each(|pool| pool.set(cidr, false)));
                    return None;
                }
            }
        }
        self.nodes.insert(node.clone(), taken.clone());
        Some(taken)
    }
}

/// The controller. Its keys are node names.
pub(crate) struct NodeIpam {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    ranges: Mutex<Ranges>,
}

impl NodeIpam {
    /// Creates the controller and registers it with the shared informers. `None` if it is not enabled.
    ///
    /// # Errors
    /// Returns an error if an address range is invalid.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Result<Option<Arc<NodeIpam>>, Error> {
        let config = &context.config;
        if !config.allocate_node_cidrs {
            return Ok(None);
        }
        let pools: Result<Vec<CidrPool>, Error> =
            config.cluster_cidrs.iter().map(|cidr| CidrPool::new(cidr, config.node_cidr_mask_sizes)).collect();
        let pools = pools?;
        if pools.is_empty() {
            return Err(Error::Invalid("node CIDRs cannot be allocated without a cluster CIDR".into()));
        }
        let mut ranges = Ranges { pools, nodes: FxHashMap::default() };
        for services in config.service_cidr.iter().flat_map(|ranges| ranges.split(',')) {
            ranges.pools.iter_mut().for_each(|pool| pool.set(services, true));
        }
        let this = Arc::new(NodeIpam {
            context: context.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&context.client, "cidrAllocator"),
            ranges: Mutex::new(ranges),
        });
        this.on_change(&context.nodes, |this, delta| {
            let name = &delta.latest().metadata.name;
            match &delta.new {
                None => this.ranges.lock().release(name),
                Some(node) if !node.spec.pod_cidrs.is_empty() => this.ranges.lock().occupy(name, &node.spec.pod_cidrs),
                Some(_) => this.queue.add(name.clone()),
            }
        });
        Ok(Some(this))
    }
}

queued!(NodeIpam, "node IPAM");

impl Controller for NodeIpam {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(node) = self.context.nodes.get(key) else { return Ok(None) };
        if !node.spec.pod_cidrs.is_empty() || node.metadata.is_terminating() {
            return Ok(None);
        }
        let meta = &node.metadata;
        let Some(cidrs) = self.ranges.lock().allocate(&meta.name) else {
            let message = format!("Node {} status is now: CIDRNotAvailable", meta.name);
            self.events.normal(&Gvr::NODES, meta, "CIDRNotAvailable", &message);
            return Ok(Some(RETRY));
        };
        let patch = json!({"metadata": {"uid": meta.uid}, "spec": {"podCIDR": cidrs.first(), "podCIDRs": cidrs}});
        match self.context.api(&Gvr::NODES).patch(meta, &patch).await {
            Err(error) if error.is_not_found() => {
                self.ranges.lock().release(key);
                Ok(None)
            }
            Err(error) if !error.is_stale() => {
                let message = format!("Node {} status is now: CIDRAssignmentFailed", meta.name);
                self.events.normal(&Gvr::NODES, meta, "CIDRAssignmentFailed", &message);
                Err(error)
            }
            outcome => outcome.map(|()| None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(cidrs: &[&str]) -> Ranges {
        let pools = cidrs.iter().map(|cidr| CidrPool::new(cidr, (24, 64)).unwrap()).collect();
        Ranges { pools, nodes: FxHashMap::default() }
    }

    #[test]
    fn each_node_gets_its_own_range_of_each_family() {
        let mut ranges = ranges(&["10.244.0.0/22", "fd00::/62"]);
        let names: Vec<Arc<str>> = (0..5).map(|number| format!("n{number}").into()).collect();
        assert_eq!(ranges.allocate(&names[0]).unwrap(), ["10.244.0.0/24", "fd00::/64"]);
        assert_eq!(ranges.allocate(&names[0]).unwrap(), ["10.244.0.0/24", "fd00::/64"], "as before");
        ranges.occupy(&names[1], &["10.244.1.0/24".into(), "fd00:0:0:1::/64".into()]);
        assert_eq!(ranges.allocate(&names[2]).unwrap(), ["10.244.2.0/24", "fd00:0:0:2::/64"]);
        assert!(ranges.allocate(&names[3]).is_some());
        assert_eq!(ranges.allocate(&names[4]), None);
        ranges.release("n1");
        assert_eq!(ranges.allocate(&names[4]).unwrap()[0], "10.244.1.0/24");
    }

    #[test]
    fn ranges_in_use_are_left_out() {
        let mut pool = CidrPool::new("10.0.0.0/16", (24, 64)).unwrap();
        pool.set("10.0.0.0/23", true);
        pool.set("10.0.2.128/25", true);
        pool.set("192.168.0.0/16", true);
        assert_eq!(pool.take().unwrap(), "10.0.3.0/24");
        pool.set("10.0.0.0/8", true);
        assert_eq!(pool.take(), None);
    }

    #[test]
    fn host_bits_and_leading_zeros_are_ignored() {
        let mut pool = CidrPool::new("010.0.7.7/16", (24, 64)).unwrap();
        pool.set("10.0.0.9/24", true);
        assert_eq!(pool.take().unwrap(), "10.0.1.0/24");
    }

    #[test]
    fn invalid_ranges_are_refused() {
        for cidr in ["10.0.0.0", "10.0.0.0/25", "fd00::/40"] {
            assert!(CidrPool::new(cidr, (24, 64)).is_err(), "{cidr}");
        }
    }

    #[test]
    fn only_ipv6_is_limited_to_65536_nodes() {
        assert_eq!(CidrPool::new("10.0.0.0/8", (26, 64)).unwrap().count(), 1 << 18);
        assert!(CidrPool::new("fd00::/47", (24, 64)).is_err());
    }
}
