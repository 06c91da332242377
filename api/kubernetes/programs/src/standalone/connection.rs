//! The connection to the API server and the leader election, from flags.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use kelson_controllers::Election;
use kelson_generic::egress::ProxyVariables;
use kelson_scheduler::configuration::LeaderElection;
use kelson_wire::kube::{Client, Kubeconfig, RestConfig};

use crate::flags::values::FlagValues;
use crate::scheduler::{candidate, check_election};

/// Reads a kubeconfig, whose server `--master` replaces. Without both, the process must be in a pod.
pub fn kubeconfig(values: &FlagValues, file: &str) -> Result<RestConfig> {
    let master = values.text("master");
    let mut context = match (file, master.as_str()) {
        ("", "") => Kubeconfig::in_cluster().context("neither --kubeconfig nor --master was specified")?.into(),
        ("", _) => Kubeconfig::default().into(),
        (file, _) => RestConfig::load(Path::new(file))?,
    };
    if !master.is_empty() {
        context.config.server = if master.contains("://") { master } else { format!("https://{master}") };
    }
    if context.proxy.is_none() {
        context.proxy = ProxyVariables::from_environment().proxy_for_url(&context.config.server).cloned();
    }
    Ok(context)
}

/// Returns the candidate for the election, `None` without one. Flags that were given have priority over `file`.
pub fn election(values: &FlagValues, client: &Client, file: Option<&LeaderElection>) -> Result<Option<Election>> {
    let from_file = |flag: &str| file.filter(|_| !values.is_set(flag));
    let duration = |flag: &str, field: fn(&LeaderElection) -> std::time::Duration| {
        from_file(flag).map_or_else(|| values.duration(flag), field)
    };
    let name = "leader-elect-resource-name";
    let lead = LeaderElection {
        elect: from_file("leader-elect").map_or_else(|| values.switch("leader-elect"), |file| file.elect),
        lease_duration: duration("leader-elect-lease-duration", |file| file.lease_duration),
        renew_deadline: duration("leader-elect-renew-deadline", |file| file.renew_deadline),
        retry_period: duration("leader-elect-retry-period", |file| file.retry_period),
        name: from_file(name).map_or_else(|| values.text(name), |file| file.name.clone()),
    };
    if lead.elect {
        check_election(&lead)?;
        ensure!(!lead.retry_period.is_zero(), "--leader-elect-retry-period must be greater than zero");
        ensure!(values.text("leader-elect-resource-lock") == "leases", "--leader-elect-resource-lock must be leases");
    }
    let namespace = values.text("leader-elect-resource-namespace");
    Ok(candidate(client, &lead).map(|election| election.in_namespace(&namespace)))
}
