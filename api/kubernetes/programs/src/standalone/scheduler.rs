//! `kube-scheduler`.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use kelson_common::tasks::Tasks;
use kelson_process::shutdown;
use kelson_scheduler::Settings;
use kelson_scheduler::configuration::Configuration;
use serde_json::{Value, json};

use super::connection::{election, kubeconfig};
use super::metrics::with_program_metrics;
use super::pages::Pages;
use super::serving::SecureServer;
use super::shared_flags::SHARED_FLAGS;
use crate::features::{self, is_scheduler_gate};
use crate::flags::table::FlagEffect::{Refused, Same};
use crate::flags::table::Section::{Authentication, Election, Generic, Kelson, Serving};
use crate::flags::table::{Flag, Program, flag};
use crate::flags::value::FlagKind::{Bool, Duration, Int, Text};
use crate::flags::values::FlagValues;
use crate::scheduler;

pub const PROGRAM: Program = Program {
    command: "kube-scheduler",
    title: "The Kubernetes scheduler, as served by Kelson.",
    is_kelson: false,
    tables: &[FLAGS, SHARED_FLAGS],
};

/// The flags that kube-controller-manager does not have, or has with another default.
#[rustfmt::skip]
const FLAGS: &[Flag] = &[
    flag(Kelson, "workers", Int, "0", Same, "Threads that evaluate pods; 0: one for each core, up to parallelism of the configuration."),
    flag(Generic, "config", Text, "", Same, "File with a KubeSchedulerConfiguration. Its kubeconfig has priority over the flag; its leader election has not."),
    flag(Generic, "pod-max-in-unschedulable-pods-duration", Duration, "5m0s", Same, "Time after which an unschedulable pod is tried again without a change of the cluster."),
    flag(Generic, "write-config-to", Text, "", Refused, "Writes the configuration to a file and ends."),
    flag(Election, "leader-elect-resource-name", Text, "kube-scheduler", Same, "Name of the lease."),
    flag(Serving, "secure-port", Int, "10259", Same, "Port for /healthz, /livez, /readyz and /metrics over HTTPS; 0: none."),
    flag(Authentication, "authentication-tolerate-lookup-failure", Bool, "true", Same, "Starts also if the CA of client certificates cannot be read from the cluster."),
];

/// Removes the private keys of extenders from a configuration.
fn without_keys(mut file: Value) -> Value {
    for extender in file.get_mut("extenders").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(tls) = extender.get_mut("tlsConfig").and_then(Value::as_object_mut) {
            tls.remove("keyData");
        }
    }
    file
}

/// The file of `--config`, and the settings of that file and the other flags.
pub fn configuration(values: &FlagValues) -> Result<(Configuration, Settings)> {
    let (file, mut settings) = scheduler::configuration(values.optional("config").as_deref().map(Path::new))?;
    settings.set_workers(values.number("workers")).map_err(anyhow::Error::msg)?;
    let longest = values.duration("pod-max-in-unschedulable-pods-duration").as_millis();
    settings.config.waits.max_unschedulable = u64::try_from(longest).unwrap_or(u64::MAX);
    Ok((file, settings))
}

/// Runs until a signal, or until the lease is lost.
pub async fn run(values: &FlagValues) -> Result<()> {
    let gates = features::from_flags(values, is_scheduler_gate)?;
    let (file, settings) = configuration(values)?;
    let tree = scheduler::configuration_tree(values.optional("config").as_deref().map(Path::new))?;
    let mut pages = Pages::new(values, gates, &json!({"componentconfig": without_keys(tree)}));
    let config = kubeconfig(values, &file.kubeconfig.clone().unwrap_or_else(|| values.text("kubeconfig")))?;
    let client = kelson_process::client::new(&config, PROGRAM.command)?;
    let election = election(values, &client, Some(&file.leader_election))?;
    let stop = shutdown::token()?;
    let server = SecureServer::open(values).await?;
    let mut tasks = Tasks::default();
    let is_candidate = election.is_some();
    let metrics = settings.new_metrics();
    scheduler::start(client.clone(), settings, metrics.clone(), std::future::ready(Ok(gates)), election, &mut tasks);
    if let Some(mut server) = server {
        server.pod_reader = Some(client);
        let state = metrics.clone();
        pages.readiness = Some(Arc::new(move || state.is_ready(is_candidate)));
        server.start(Arc::new(move || with_program_metrics(metrics.text())), pages, &mut tasks);
    }
    shutdown::until_stopped(stop, tasks).await
}
