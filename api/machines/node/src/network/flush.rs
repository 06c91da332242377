//! Notices when a firewall flushes the NAT table, and restores the rules of host ports. The portmap plugin writes them
//! only when a pod starts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::Notify;

use super::addresses::IpFamily;
use super::nat::{CANARY, in_table, listed_rules};
use crate::files::{NETWORK, NodeLayout};
use crate::programs::NodePrograms;

const INTERVAL: Duration = Duration::from_secs(2);
/// Has a jump for each pod with a host port.
const HOST_PORTS: &str = "CNI-HOSTPORT-DNAT";

/// Restores host ports after each flush, and then notifies `flushed`.
pub async fn watch(programs: NodePrograms, families: Vec<IpFamily>, layout: NodeLayout, flushed: Arc<Notify>) {
    let mut tables: Vec<NatTable> = families.into_iter().map(|family| NatTable::new(family, &layout)).collect();
    loop {
        for table in &mut tables {
            let repaired = table.repair(&programs).await;
            match &repaired {
                Ok(true) => flushed.notify_one(),
                Err(error) if !table.is_failing => tracing::warn!("cannot save or restore host ports: {error:#}"),
                _ => {}
            }
            table.is_failing = repaired.is_err();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

struct NatTable {
    program: &'static str,
    /// Where the host-local plugin records the sandbox of each address.
    allocations: PathBuf,
    /// The listing of [`HOST_PORTS`] when `saved` was read.
    jumps: String,
    /// The plugins' part of the table's listing.
    saved: String,
    is_failing: bool,
}

impl NatTable {
    fn new(family: IpFamily, layout: &NodeLayout) -> NatTable {
        NatTable {
            program: family.choose("iptables", "ip6tables"),
            allocations: layout.folder.join("addresses").join(NETWORK),
            jumps: String::new(),
            saved: String::new(),
            is_failing: false,
        }
    }

    /// Saves the rules, or restores them if the canary is missing. Returns whether it was.
    async fn repair(&mut self, programs: &NodePrograms) -> Result<bool> {
        let program = self.program;
        // The chain does not exist before the first host port.
        let jumps = in_table(programs, program, &["--list-rules", HOST_PORTS]).await.unwrap_or_default();
        let mut changed = None;
        if jumps != self.jumps {
            changed = Some(in_table(programs, program, &["--list-rules"]).await?);
        }
        // Checked last, so that a flushed table is never saved.
        if in_table(programs, program, &["--check", CANARY, "-j", "RETURN"]).await.is_ok() {
            if let Some(listing) = changed {
                self.saved = listing.split_inclusive('\n').filter(|line| line.contains("CNI-")).collect();
                self.jumps = jumps;
            }
            return Ok(false);
        }

        let present = in_table(programs, program, &["--list-rules"]).await?;
        let calls = restoration(&self.saved, &present, &sandboxes(&self.allocations));
        for call in calls {
            let arguments: Vec<&str> = call.iter().map(String::as_str).collect();
            in_table(programs, program, &arguments).await?;
        }
        Ok(true)
    }
}

/// The IDs of the sandboxes that have an address.
fn sandboxes(allocations: &Path) -> Vec<String> {
    let files = allocations.read_dir().into_iter().flatten().flatten();
    files.filter_map(|file| std::fs::read_to_string(file.path()).ok()?.lines().next().map(String::from)).collect()
}

/// The arguments of each call of `iptables` that brings back the host ports of `sandboxes`, and finally the canary.
fn restoration(saved: &str, present: &str, sandboxes: &[String]) -> Vec<Vec<String>> {
    let comments: Vec<String> = sandboxes.iter().map(|id| format!("dnat name: \"{NETWORK}\" id: \"{id}\"")).collect();
    let jumps = listed_rules(saved).filter(|rule| rule.iter().any(|word| comments.contains(word)));
    let pod_chains: BTreeSet<String> = jumps.filter_map(|mut rule| rule.pop()).collect();
    let is_wanted = |chain: &str| pod_chains.contains(chain) || chain.starts_with("CNI-HOSTPORT-") || chain == CANARY;

    let saved = format!("{saved}\n-N {CANARY}\n-A {CANARY} -j RETURN\n");
    let present: BTreeSet<&str> = present.lines().collect();
    let mut calls = Vec::new();
    for mut call in saved.lines().filter(|line| !present.contains(line)).filter_map(shlex::split) {
        let is_of_other_pod = call.iter().any(|word| word.starts_with("CNI-DN-") && !pod_chains.contains(word));
        if is_of_other_pod || !call.iter().any(|word| is_wanted(word)) {
            continue;
        }
        // The plugin also puts this jump first.
        if call.iter().any(|word| word == "POSTROUTING") {
            call[0] = "-I".into();
        }
        calls.push(call);
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVED: &str = r#"-N CNI-DN-1
-N CNI-DN-2
-N CNI-HOSTPORT-DNAT
-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT
-A CNI-DN-1 -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.112.0.2:80
-A CNI-DN-2 -p tcp -m tcp --dport 81 -j DNAT --to-destination 10.112.0.3:80
-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \"kelson\" id: \"running\"" -j CNI-DN-1
-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \"kelson\" id: \"deleted\"" -j CNI-DN-2
"#;

    #[test]
    fn only_the_missing_rules_of_running_pods_are_restored() {
        let calls = restoration(SAVED, "-N CNI-HOSTPORT-DNAT\n", &["running".into()]);
        let ends: Vec<&str> = calls.iter().map(|call| call.last().unwrap().as_str()).collect();
        assert_eq!(ends, ["CNI-DN-1", HOST_PORTS, "10.112.0.2:80", "CNI-DN-1", CANARY, "RETURN"]);
    }
}
