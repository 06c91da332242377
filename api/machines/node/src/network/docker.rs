//! Docker makes iptables drop all forwarded packets but those of its own containers. These rules accept those of pods.
//!
//! They are appended, so an administrator's rules come first. NetworkPolicies have their own table, and still apply.

use anyhow::Result;

use crate::files::BRIDGE;
use crate::programs::NodePrograms;

/// Adds the rules if `is_wanted` and Docker has written the chain, and otherwise removes them.
///
/// # Errors
/// A rule cannot be changed.
pub async fn accept_pods(programs: &NodePrograms, is_wanted: bool) -> Result<()> {
    for program in ["iptables", "ip6tables"] {
        // The machine may lack IPv6.
        let Ok(listing) = programs.run(program, &["--wait", "--list-rules", "FORWARD"], "").await else { continue };
        let is_needed = is_wanted && listing.contains("-j DOCKER");
        for direction in ["-i", "-o"] {
            let rule = ["FORWARD", direction, BRIDGE, "-m", "comment", "--comment", "kelson-pods", "-j", "ACCEPT"];
            if listing.contains(&rule.join(" ")) != is_needed {
                let verb = if is_needed { "--append" } else { "--delete" };
                programs.run(program, &[&["--wait", verb], &rule[..]].concat(), "").await?;
            }
        }
    }
    Ok(())
}
