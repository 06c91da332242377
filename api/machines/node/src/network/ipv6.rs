//! The IPv6 half of a dual-stack pod network. Its nodes are in one network segment.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::sync::Arc;

use anyhow::Result;
use kelson_common::cidr::Ipv6Net;

use super::nat::{self, Exemption};
use crate::objects::NodeView;
use crate::programs::NodePrograms;

#[derive(Debug, PartialEq, Eq)]
pub struct Ipv6Plan {
    /// The address range of this node's pods.
    pub range: Ipv6Net,
    /// The other ranges, each with the address of its node.
    routes: BTreeMap<Ipv6Net, Ipv6Addr>,
}

impl Ipv6Plan {
    /// `None` unless the own Node has an address and a range of this family.
    pub fn new(nodes: &[Arc<NodeView>], own: &NodeView) -> Option<Ipv6Plan> {
        let (range, _) = own.ipv6_route()?;
        let routes = nodes.iter().filter_map(|node| node.ipv6_route()).filter(|(other, _)| *other != range);
        Some(Ipv6Plan { range, routes: routes.collect() })
    }

    /// Sets routes and exemptions from NAT, and removes the routes that only `before` has.
    pub async fn apply(&self, programs: &NodePrograms, before: Option<&Ipv6Plan>) -> Result<()> {
        let exemption = |other: &Ipv6Net| Exemption { source: self.range.to_string(), destination: other.to_string() };
        let exemptions = self.routes.keys().map(exemption).collect();
        nat::exempt(programs, "ip6tables", &exemptions).await?;

        let mut commands = String::new();
        for (range, node) in before.iter().flat_map(|before| &before.routes) {
            if !self.routes.contains_key(range) {
                commands += &format!("route flush exact {range} via {node}\n");
            }
        }
        commands.extend(self.routes.iter().map(|(range, node)| format!("route replace {range} via {node}\n")));
        programs.run("ip", &["-6", "-force", "-batch", "-"], &commands).await.map(drop)
    }
}
