//! The nodes and connected containers that a command line can name.

use anyhow::{Context, Result, ensure};
use kelson_programs::flags::tool::{ToolArguments, ToolFlag};
use kelson_vm::{KindNetwork, MemberRecord, MemberRole, NetworkMember};

/// The name of the network.
pub const NETWORK: &str = "kind";
/// Digits of the identifiers that lists show. A shorter word is not taken for one.
pub const SHORT_ID: usize = 12;

pub struct Nodes(pub KindNetwork);

fn is_named(record: &MemberRecord, word: &str) -> bool {
    record.name == word.trim_start_matches('/') || (word.len() >= SHORT_ID && record.id().starts_with(word))
}

impl Nodes {
    pub fn all(&self) -> impl Iterator<Item = &NetworkMember> {
        self.0.members.iter().filter(|member| matches!(member.record.role, MemberRole::Node { .. }))
    }

    /// The node with this name or identifier.
    pub fn find(&self, word: &str) -> Result<Option<&NetworkMember>> {
        let found: Vec<&NetworkMember> = self.all().filter(|node| is_named(&node.record, word)).collect();
        ensure!(found.len() <= 1, "several clusters have a node {word}: use its ID from `docker ps`");
        Ok(found.first().copied())
    }

    /// The container of Docker with this name or identifier, if it is in the network.
    pub fn container(&self, word: &str) -> Option<&NetworkMember> {
        let mut members = self.0.members.iter();
        members
            .find(|member| matches!(member.record.role, MemberRole::Container { .. }) && is_named(&member.record, word))
    }

    /// The further interfaces of a node.
    pub fn interfaces(&self, node: &NetworkMember) -> Vec<&MemberRecord> {
        let records = self.0.members.iter().filter(|member| member.slot == node.slot).map(|member| &member.record);
        records.filter(|record| matches!(record.role, MemberRole::Interface { .. })).collect()
    }

    /// The first node that an argument names, also in the form `NODE:PATH`.
    pub fn first_named(&self, arguments: &[String]) -> Option<&str> {
        let mut words = arguments.iter().filter_map(|argument| argument.split(':').next());
        let node = words.find_map(|word| self.all().find(|node| is_named(&node.record, word)))?;
        Some(&node.record.name)
    }

    /// Reads a command line. It is `None` if it has other flags, and names neither a node nor the network.
    pub fn parse(&self, flags: &[ToolFlag], arguments: &[String]) -> Result<Option<ToolArguments>> {
        let parsed = ToolArguments::parse(flags, arguments);
        if self.first_named(arguments).is_none() && !arguments.iter().any(|argument| argument == NETWORK) {
            return Ok(parsed.ok());
        }

        let names: Vec<String> = flags.iter().map(|flag| format!("--{}", flag.name)).collect();
        let names = if names.is_empty() { "no flags".into() } else { names.join(", ") };
        parsed.map(Some).with_context(|| format!("for Kelson's nodes and network this command has {names}"))
    }

    /// A cluster `kind` with two nodes.
    #[cfg(test)]
    pub fn example() -> Nodes {
        let node = |slot: u16, name: &str| {
            let role = MemberRole::Node { cluster: "kind".into(), is_control_plane: slot == 2, process: Some(0) };
            let record = MemberRecord { owner: "1".into(), name: name.into(), role };
            NetworkMember { link: String::new(), slot, is_connected: true, record }
        };
        let members = vec![node(2, "kind-control-plane"), node(3, "kind-worker")];
        Nodes(KindNetwork { subnet: "172.18.0.0/16".parse().unwrap(), has_ipv6: true, members })
    }
}
