//! The NAT rules of pods. The network plugins masquerade all packets that leave a node's address range, but Kubernetes
//! requires that pods see each other's addresses, so packets for other nodes' pods are exempted. The plugins remove
//! their rules when the kubelet deletes a pod, but not when its containers are killed.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::files::{BRIDGE, NETWORK};
use crate::programs::NodePrograms;

/// Comment of the rules that exempt packets from masquerading.
const EXEMPTION: &str = "kelson: pods of another node";
/// Comment of the rule that masquerades all other packets.
const MASQUERADE: &str = "kelson: packets that leave the cluster";
/// The mark with which kube-proxy requests masquerading. Such packets are not exempted.
const PROXY_MARK: &str = "0x4000/0x4000";
/// A chain with one rule, whose absence shows that the table was flushed.
pub const CANARY: &str = "KELSON-CANARY";
const NODE_CHAINS: [&str; 4] = ["KUBE-FIREWALL", "KUBE-IPTABLES-HINT", "KUBE-KUBELET-CANARY", CANARY];

/// Packets between two address ranges that keep their source address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exemption {
    pub source: String,
    /// `None` for all beyond the bridge. A pod that calls a host port of its own node needs the plugin's NAT.
    pub destination: Option<String>,
}

impl Exemption {
    /// The arguments of its rule, in the order in which `iptables` lists them.
    fn rule(&self) -> Vec<String> {
        let destination = self.destination.as_deref().map_or(vec!["!", "-o", BRIDGE], |range| vec!["-d", range]);
        let ranges = ["POSTROUTING", "-s", &self.source].into_iter().chain(destination);
        let rest = ["-m", "mark", "!", "--mark", PROXY_MARK, "-m", "comment", "--comment", EXEMPTION, "-j", "ACCEPT"];
        ranges.chain(rest).map(String::from).collect()
    }
}

/// Replaces all exemptions, including those of an earlier process. `program` is `iptables` or `ip6tables`.
///
/// # Errors
/// `iptables` fails.
pub async fn exempt(programs: &NodePrograms, program: &str, wanted: &BTreeSet<Exemption>) -> Result<()> {
    let listing = in_table(programs, program, &["--list-rules", "POSTROUTING"]).await?;
    for change in exemption_changes(&listing, wanted) {
        in_table(programs, program, &change.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// Masquerades the packets from `range` that leave the node and are not exempted; `None` removes the rule. The plugins
/// write their rules only once, so running pods would lose the outside when a firewall reloads.
///
/// # Errors
/// `iptables` fails.
pub async fn masquerade(programs: &NodePrograms, program: &str, range: Option<&str>) -> Result<()> {
    let listing = in_table(programs, program, &["--list-rules", "POSTROUTING"]).await?;
    let mut missing = range;
    for rule in listed_rules(&listing).filter(|rule| rule.iter().any(|word| word == MASQUERADE)) {
        if missing.take_if(|range| rule.iter().any(|word| word == *range)).is_none() {
            let arguments: Vec<&str> = ["--delete"].into_iter().chain(rule.iter().map(String::as_str)).collect();
            in_table(programs, program, &arguments).await?;
        }
    }

    let Some(range) = missing else { return Ok(()) };
    let packets = ["--append", "POSTROUTING", "-s", range, "!", "-d", range, "!", "-o", BRIDGE];
    // Random source ports keep simultaneous connections from getting the same one.
    let target = ["-m", "comment", "--comment", MASQUERADE, "-j", "MASQUERADE", "--random-fully"];
    in_table(programs, program, &[&packets[..], &target].concat()).await.map(drop)
}

/// The arguments of each call of `iptables` that leads from the listed exemptions to the wanted ones.
fn exemption_changes(listing: &str, wanted: &BTreeSet<Exemption>) -> Vec<Vec<String>> {
    let present: BTreeSet<_> = listed_rules(listing).filter(|rule| rule.iter().any(|word| word == EXEMPTION)).collect();
    let wanted: BTreeSet<_> = wanted.iter().map(Exemption::rule).collect();
    let call = |verb: &str, rule: &[String]| [&[verb.to_string()], rule].concat();
    let deletions = present.difference(&wanted).map(|rule| call("--delete", rule));
    // The plugins append their rules, so these come first.
    deletions.chain(wanted.difference(&present).map(|rule| call("--insert", rule))).collect()
}

/// Removes the rules of this node's pods. Those of other networks stay.
///
/// # Errors
/// `iptables` fails.
pub async fn remove(programs: &NodePrograms) -> Result<()> {
    remove_with(programs, "iptables").await?;
    // The machine may lack IPv6, or NAT for it.
    if in_table(programs, "ip6tables", &["--list-rules", "POSTROUTING"]).await.is_ok() {
        remove_with(programs, "ip6tables").await?;
    }
    for program in ["iptables", "ip6tables"] {
        for table in ["filter", "mangle", "nat"] {
            remove_shared_chains(programs, program, table).await?;
        }
    }
    Ok(())
}

/// Removes the rules of [`masquerade`] and [`exempt`].
///
/// # Errors
/// `iptables` fails.
pub async fn remove_range_rules(programs: &NodePrograms, program: &str) -> Result<()> {
    masquerade(programs, program, None).await?;
    exempt(programs, program, &BTreeSet::new()).await
}

async fn remove_with(programs: &NodePrograms, program: &str) -> Result<()> {
    remove_range_rules(programs, program).await?;
    let rules = in_table(programs, program, &["--list-rules"]).await?;
    let (own, chains) = own_rules(&rules);
    for rule in own {
        let arguments: Vec<&str> = ["--delete"].into_iter().chain(rule.iter().map(String::as_str)).collect();
        in_table(programs, program, &arguments).await?;
    }
    for chain in chains {
        in_table(programs, program, &["--flush", &chain]).await?;
        in_table(programs, program, &["--delete-chain", &chain]).await?;
    }
    Ok(())
}

/// Runs `iptables` or `ip6tables` on the NAT table.
pub async fn in_table(programs: &NodePrograms, program: &str, arguments: &[&str]) -> Result<String> {
    programs.run(program, &[&["--wait", "--table", "nat"], arguments].concat(), "").await
}

/// Removes the chains that the node leaves, and those of the plugin for host ports unless another network uses them.
async fn remove_shared_chains(programs: &NodePrograms, program: &str, table: &str) -> Result<()> {
    let options = ["--wait", "--table", table];
    // The machine may lack the table, or IPv6.
    let listing = programs.run(program, &[&options[..], &["--list-rules"]].concat(), "").await.unwrap_or_default();
    for change in shared_chain_removal(&listing) {
        let arguments: Vec<&str> = options.into_iter().chain(change.iter().map(String::as_str)).collect();
        programs.run(program, &arguments, "").await?;
    }
    Ok(())
}

/// The arguments of each call of `iptables` for that.
fn shared_chain_removal(listing: &str) -> Vec<Vec<String>> {
    let has_host_ports =
        listed_rules(listing).any(|rule| rule.first().is_some_and(|chain| chain == "CNI-HOSTPORT-DNAT"));
    let is_unused = |chain: &&str| NODE_CHAINS.contains(chain) || chain.starts_with("CNI-HOSTPORT-") && !has_host_ports;
    let chains: Vec<&str> = listing.lines().filter_map(|line| line.strip_prefix("-N ")).filter(is_unused).collect();
    let jumps =
        listed_rules(listing).filter(|rule| rule.last().is_some_and(|target| chains.contains(&target.as_str())));
    let jumps = jumps.map(|rule| [vec!["--delete".into()], rule].concat());
    let each = |verb: &'static str| chains.iter().map(move |chain| vec![verb.to_string(), chain.to_string()]);
    jumps.chain(each("--flush")).chain(each("--delete-chain")).collect()
}

/// The arguments of each rule in the output of `--list-rules`.
pub fn listed_rules(listing: &str) -> impl Iterator<Item = Vec<String>> {
    listing.lines().filter_map(|line| shlex::split(line.strip_prefix("-A ")?))
}

/// The rules that lead to the chain of a pod, as arguments, and these chains. Their comment names the network.
fn own_rules(listing: &str) -> (Vec<Vec<String>>, BTreeSet<String>) {
    let mark = format!("name: \"{NETWORK}\" id: ");
    let own = listed_rules(listing).filter(|rule| rule.iter().any(|word| word.contains(&mark)));
    let mut jumps = Vec::new();
    let mut chains = BTreeSet::new();
    for rule in own {
        match &rule[..] {
            [.., jump, chain] if jump == "-j" && chain.starts_with("CNI-") => {
                chains.insert(chain.clone());
                jumps.push(rule.clone());
            }
            // A firewall that flushes only the built-in chains leaves those of pods without a jump.
            [chain, .., target] if chain.starts_with("CNI-") && target == "MASQUERADE" => {
                chains.insert(chain.clone());
            }
            _ => {}
        }
    }
    (jumps, chains)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exemptions_that_differ_are_changed() {
        let rest = r#"-m mark ! --mark 0x4000/0x4000 -m comment --comment "kelson: pods of another node" -j ACCEPT"#;
        let listing = format!(
            "-P POSTROUTING ACCEPT\n\
             -A POSTROUTING -s 10.112.0.0/24 -d 10.112.1.0/24 {rest}\n\
             -A POSTROUTING -s 10.112.0.0/24 -d 10.112.2.0/24 {rest}\n\
             -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE\n"
        );
        let exemption = |range: &str| Exemption { source: "10.112.0.0/24".into(), destination: Some(range.into()) };
        let changes = exemption_changes(&listing, &["10.112.2.0/24", "10.112.3.0/24"].map(exemption).into());
        let changes: Vec<_> = changes.iter().map(|call| (call[0].as_str(), call[5].as_str())).collect();
        assert_eq!(changes, [("--delete", "10.112.1.0/24"), ("--insert", "10.112.3.0/24")]);
    }

    #[test]
    fn only_chains_of_the_own_network_are_removed() {
        let listing = r#"-N CNI-01
-A POSTROUTING -m comment --comment "CNI portfwd requiring masquerade" -j CNI-HOSTPORT-MASQ
-A POSTROUTING -s 10.112.0.2/32 -m comment --comment "name: \"kelson\" id: \"a1\"" -j CNI-01
-A POSTROUTING -s 10.88.0.2/32 -m comment --comment "name: \"podman\" id: \"b2\"" -j CNI-02
-A CNI-01 -d 10.112.0.0/24 -m comment --comment "name: \"kelson\" id: \"a1\"" -j ACCEPT
-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \"kelson\" id: \"a1\"" -m multiport --dports 80 -j CNI-DN-03
"#;
        let (rules, chains) = own_rules(listing);
        assert_eq!(Vec::from_iter(chains), ["CNI-01", "CNI-DN-03"]);
        assert_eq!(rules.len(), 2);
        assert_eq!(rules[0][..3], ["POSTROUTING", "-s", "10.112.0.2/32"]);
        assert_eq!(rules[0][6], r#"name: "kelson" id: "a1""#);
    }
}
