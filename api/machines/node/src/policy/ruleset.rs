//! Translates NetworkPolicies into the chains of nftables for one node.
//!
//! Each direction has base chains of its own, so a packet must be accepted by its sender's egress and by its receiver's
//! ingress. A packet goes from there to the chain of its pod, which tries the rules of all policies that select the pod
//! and then drops it. The text has only numbers and addresses: no name of a user's object becomes a part of it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

use kelson_common::cidr::{self, IpNet};
use kelson_wire::kube::meta::StringMap;

use super::view::{IpBlock, Namespace, Peer, Pod, Policy, PolicyPort, PortReference, Rule};
use crate::files::BRIDGE;
use crate::network::addresses::IpFamily;

/// IPv6's counterpart of ARP, which passes the same hooks as other packets. The hop limit keeps it on the bridge.
const NEIGHBOUR_DISCOVERY: &str = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255 accept";

/// The objects of a cluster, in any order.
#[derive(Default)]
pub struct Snapshot {
    pub policies: Vec<Arc<Policy>>,
    pub pods: Vec<Arc<Pod>>,
    pub namespaces: Vec<Arc<Namespace>>,
}

/// What differs between ingress and egress.
struct Direction {
    /// As in `policyTypes`.
    name: &'static str,
    rules: fn(&Policy) -> &[Rule],
    /// The fields of a packet with the bridge, the address of the selected pod, and that of its peer.
    link: &'static str,
    own: &'static str,
    peer: &'static str,
    /// Packets from the node to its pods pass none of these hooks, so probes always work.
    hooks: &'static [&'static str],
}

const DIRECTIONS: [Direction; 2] = [
    Direction {
        name: "Egress",
        rules: |policy| &policy.spec.egress,
        link: "iifname",
        own: "saddr",
        peer: "daddr",
        hooks: &["forward", "input"],
    },
    Direction {
        name: "Ingress",
        rules: |policy| &policy.spec.ingress,
        link: "oifname",
        own: "daddr",
        peer: "saddr",
        hooks: &["forward"],
    },
];

struct Compiler<'a> {
    /// The pods of the cluster, under each of their addresses.
    pods: BTreeMap<IpAddr, &'a Pod>,
    /// The pods of this node, also those without one.
    local: Vec<&'a Pod>,
    namespaces: HashMap<&'a str, &'a StringMap>,
    node: &'a str,
    text: String,
}

/// The chains of the table for `node`; empty if none of its pods is isolated.
pub fn chains(mut snapshot: Snapshot, node: &str) -> String {
    snapshot.policies.sort_by_key(|policy| policy.metadata.key());
    // Of two pods with one address, the later one in this order has it.
    snapshot.pods.sort_by_cached_key(|pod| {
        (!pod.metadata.is_terminating(), pod.metadata.creation_timestamp.clone(), pod.metadata.uid.clone())
    });
    let pods = || snapshot.pods.iter().map(|pod| &**pod).filter(|pod| pod.is_in_network());
    let mut compiler = Compiler {
        pods: pods().flat_map(|pod| pod.addresses().map(move |address| (address, pod))).collect(),
        local: pods().filter(|pod| pod.spec.node_name == node).collect(),
        namespaces: snapshot.namespaces.iter().map(|one| (&*one.metadata.name, &one.metadata.labels)).collect(),
        node,
        text: String::new(),
    };
    for direction in &DIRECTIONS {
        compiler.direction(direction, &snapshot.policies);
    }
    compiler.text
}

fn selects(policy: &Policy, pod: &Pod) -> bool {
    policy.metadata.namespace == pod.metadata.namespace && policy.spec.pod_selector.matches(&pod.metadata.labels)
}

/// `{ a, b }`; `None` without elements, which nftables does not accept.
fn set(elements: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let elements: Vec<String> = elements.into_iter().map(|element| element.to_string()).collect();
    (!elements.is_empty()).then(|| format!("{{ {} }}", elements.join(", ")))
}

/// For each family that has elements: `expression` on its header, and their set. An element is an address and a suffix.
fn by_family(expression: &str, elements: &[(IpAddr, String)]) -> Vec<String> {
    let condition = |family: IpFamily| {
        let own = elements.iter().filter(|(address, _)| IpFamily::of(*address) == family);
        let own = set(own.map(|(address, suffix)| format!("{address}{suffix}")))?;
        Some(format!("{} {expression} {own}", family.keyword()))
    };
    IpFamily::BOTH.into_iter().filter_map(condition).collect()
}

impl Compiler<'_> {
    fn chain(&mut self, name: &str, rules: impl IntoIterator<Item = String>) {
        self.text += &format!("chain {name} {{\n");
        self.text.extend(rules.into_iter().map(|rule| format!("  {rule}\n")));
        self.text += "}\n";
    }

    fn direction(&mut self, direction: &Direction, policies: &[Arc<Policy>]) {
        let Direction { name, link, own, peer, .. } = *direction;
        let applies = |policy: &&Arc<Policy>| {
            policy.spec.policy_types.iter().any(|kind| kind == name)
                && self.local.iter().any(|pod| selects(policy, pod))
        };
        let policies: Vec<&Arc<Policy>> = policies.iter().filter(applies).collect();
        if policies.is_empty() {
            return;
        }
        for (number, policy) in policies.iter().enumerate() {
            self.policy(direction, &format!("{name}_policy_{number}"), policy);
        }
        let mut pods = self.pods.clone();
        pods.retain(|_, pod| pod.spec.node_name == self.node);
        let mut verdicts = Vec::new();
        for (address, pod) in pods {
            let selecting = policies.iter().enumerate().filter(|(_, policy)| selects(policy, pod));
            let mut rules: Vec<String> = selecting.map(|(number, _)| format!("jump {name}_policy_{number}")).collect();
            if rules.is_empty() {
                verdicts.push((address, " : accept".into()));
                continue;
            }
            // A pod reaches itself, also through a Service.
            rules.extend([format!("{} {peer} {address} accept", IpFamily::of(address).keyword()), "drop".into()]);
            let chain = match address {
                IpAddr::V4(address) => format!("{name}_pod_{:08x}", address.to_bits()),
                IpAddr::V6(address) => format!("{name}_pod_{:032x}", address.to_bits()),
            };
            self.chain(&chain, rules);
            verdicts.push((address, format!(" : goto {chain}")));
        }
        let mut rules = vec!["ct state established,related accept".into()];
        rules.extend(self.pods.keys().any(IpAddr::is_ipv6).then(|| NEIGHBOUR_DISCOVERY.into()));
        rules.extend(by_family(&format!("{own} vmap"), &verdicts));
        // An unknown address may be that of an isolated pod whose status lacks it yet, or its link-local one.
        rules.push("drop".into());
        self.chain(name, rules);
        for hook in direction.hooks {
            let head = format!("type filter hook {hook} priority filter - 1;");
            self.chain(&format!("{name}_{hook}"), [head, format!("{link} \"{BRIDGE}\" goto {name}")]);
        }
    }

    fn policy(&mut self, direction: &Direction, name: &str, policy: &Policy) {
        let mut lines = Vec::new();
        for (number, rule) in (direction.rules)(policy).iter().enumerate() {
            let mut verdict = "accept".to_string();
            if !rule.ports.is_empty() {
                let chain = format!("{name}_ports_{number}");
                // A name is resolved at the destination of the packet.
                let is_destination = |pod: &Pod| match direction.name {
                    "Ingress" => pod.spec.node_name == self.node && selects(policy, pod),
                    _ => true,
                };
                let ports: Vec<_> = rule.ports.iter().flat_map(|port| self.port(port, is_destination)).collect();
                self.chain(&chain, ports.into_iter().map(|port| format!("{port} accept")));
                verdict = format!("jump {chain}");
            }
            if rule.peers.is_empty() {
                lines.push(verdict);
                continue;
            }
            let is_peer = |pod: &Pod| rule.peers.iter().any(|peer| self.is_peer(peer, policy, pod));
            let peers = self.pods.iter().filter(|(_, pod)| is_peer(pod)).map(|(address, _)| (*address, String::new()));
            let conditions = by_family(direction.peer, &Vec::from_iter(peers));
            lines.extend(conditions.iter().map(|condition| format!("{condition} {verdict}")));
            let blocks = rule.peers.iter().filter_map(|peer| block(direction.peer, peer.ip_block.as_ref()?));
            lines.extend(blocks.map(|block| format!("{block} {verdict}")));
        }
        self.chain(name, lines);
    }

    fn is_peer(&self, peer: &Peer, policy: &Policy, pod: &Pod) -> bool {
        let namespace = &*pod.metadata.namespace;
        let is_in_scope = match &peer.namespace_selector {
            Some(selector) => self.namespaces.get(namespace).is_some_and(|labels| selector.matches(labels)),
            None => peer.pod_selector.is_some() && namespace == &*policy.metadata.namespace,
        };
        is_in_scope && peer.pod_selector.as_ref().is_none_or(|selector| selector.matches(&pod.metadata.labels))
    }

    /// The conditions for a port, of which a packet must meet one.
    fn port(&self, port: &PolicyPort, is_destination: impl Fn(&Pod) -> bool) -> Vec<String> {
        let protocol = port.protocol.keyword();
        match &port.port {
            None => vec![format!("meta l4proto {protocol}")],
            Some(PortReference::Number(first)) => match port.end_port.filter(|last| last > first) {
                Some(last) => vec![format!("{protocol} dport {first}-{last}")],
                None => vec![format!("{protocol} dport {first}")],
            },
            Some(PortReference::Name(name)) => {
                let pods = self.pods.iter().filter(|(_, pod)| is_destination(pod));
                let pairs = pods.filter_map(|(ip, pod)| Some((*ip, format!(" . {}", pod.port(name, port.protocol)?))));
                by_family(&format!("daddr . {protocol} dport"), &Vec::from_iter(pairs))
            }
        }
    }
}

/// The condition for an `ipBlock`; `None` if a range cannot be read or has another family than the block.
fn block(field: &str, block: &IpBlock) -> Option<String> {
    let range = cidr::parse_sloppy(&block.cidr)?.trunc();
    let family = IpFamily::of_range(&range);
    let parse = |text: &String| Some(cidr::parse_sloppy(text)?.trunc()).filter(|one| IpFamily::of_range(one) == family);
    let excepted: Vec<IpNet> = block.except.iter().map(parse).collect::<Option<_>>()?;
    // The ranges of a set must not overlap.
    let excepted = set(BTreeSet::from_iter(IpNet::aggregate(&excepted)));
    let field = format!("{} {field}", family.keyword());
    let excepted = excepted.map(|set| format!(" {field} != {set}")).unwrap_or_default();
    Some(format!("{field} {range}{excepted}"))
}
