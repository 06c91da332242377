//! `kelson scheduler`: the scheduler against any Kubernetes API server. Flags and configuration file are
//! kube-scheduler's.

mod explain;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use kelson_common::tasks::Tasks;
use kelson_controllers::Election;
use kelson_kube::FeatureGates;
use kelson_scheduler::configuration::{self, Configuration, LeaderElection};
use kelson_scheduler::{Config, Metrics};
use kelson_wire::kube::Client;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::client::ClientOptions;
use crate::components;
use crate::interval;
use crate::listen;
use crate::shutdown;
use crate::standalone::{scheduler_features, wait_for_gates};
use crate::status;

pub use explain::{Explain, run as explain};

/// `kelson scheduler`.
#[derive(Args)]
pub struct Scheduler {
    #[command(flatten)]
    client: ClientOptions,
    /// A KubeSchedulerConfiguration (kubescheduler.config.k8s.io/v1): profiles, plugin arguments, leader election.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where to serve /metrics, /healthz, /livez and /readyz over HTTP; nowhere without it.
    #[arg(long, value_name = "ADDR")]
    metrics_listen: Option<SocketAddr>,
    #[command(flatten)]
    election: Flags,
}

/// Leader election between several schedulers. Flags override the configuration file.
#[derive(Args)]
struct Flags {
    /// Schedule only while holding a lease, so that several processes may run [default: true].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    leader_elect: Option<bool>,
    /// How long a lease holds that is not renewed: others wait for so long before they take over [default: 15s].
    #[arg(long, value_name = "DURATION", value_parser = interval::parse_positive)]
    leader_elect_lease_duration: Option<Duration>,
    /// How long the leader tries to renew its lease before it stops; less than the lease duration [default: 10s].
    #[arg(long, value_name = "DURATION", value_parser = interval::parse_positive)]
    leader_elect_renew_deadline: Option<Duration>,
    /// Time between two attempts to take or renew the lease [default: 2s].
    #[arg(long, value_name = "DURATION", value_parser = interval::parse_positive)]
    leader_elect_retry_period: Option<Duration>,
    /// Name of the lease, in the namespace kube-system [default: kube-scheduler].
    #[arg(long, value_name = "NAME")]
    leader_elect_resource_name: Option<String>,
}

impl Flags {
    /// What the file says, where the flags say nothing else.
    fn over(self, file: LeaderElection) -> Result<LeaderElection> {
        let lead = LeaderElection {
            elect: self.leader_elect.unwrap_or(file.elect),
            lease_duration: self.leader_elect_lease_duration.unwrap_or(file.lease_duration),
            renew_deadline: self.leader_elect_renew_deadline.unwrap_or(file.renew_deadline),
            retry_period: self.leader_elect_retry_period.unwrap_or(file.retry_period),
            name: self.leader_elect_resource_name.unwrap_or(file.name),
        };
        check_election(&lead)?;
        Ok(lead)
    }
}

/// Checks that the durations of an election leave no time for two leaders.
pub fn check_election(lead: &LeaderElection) -> Result<()> {
    ensure!(
        lead.renew_deadline < lead.lease_duration,
        "--leader-elect-lease-duration must be greater than --leader-elect-renew-deadline"
    );
    // Upstream's JitterFactor.
    ensure!(
        lead.retry_period.mul_f64(1.2) < lead.renew_deadline,
        "--leader-elect-renew-deadline must be greater than 1.2 times --leader-elect-retry-period"
    );
    Ok(())
}

/// Returns the candidate for an election. `None` if there is no election.
pub fn candidate(client: &Client, lead: &LeaderElection) -> Option<Election> {
    let election = Election::new(client.clone(), &lead.name, &components::identity());
    lead.elect.then(|| election.with_durations(lead.lease_duration, lead.renew_deadline, lead.retry_period))
}

/// Starts the scheduler as one of `tasks`, and returns its metrics. With an election it works only while it leads.
/// Without `gates` it follows the version of the API server.
pub fn start(
    client: Client,
    file: Configuration,
    gates: Option<FeatureGates>,
    election: Option<Election>,
    tasks: &mut Tasks,
) -> status::Metrics {
    let metrics = Metrics::of(file.profiles.iter().map(|profile| &*profile.core.name));
    let counted = metrics.clone();
    let token = tasks.token();
    let settings = Config { profiles: file.profiles, waits: file.waits, ..Config::default() };
    tasks.start("scheduler", async move {
        let schedule = |token: CancellationToken| async move {
            let gates = if gates.is_some() { gates } else { token.run_until_cancelled(wait_for_gates(&client)).await };
            let Some(features) = gates.map(scheduler_features) else { return Ok(()) };
            kelson_scheduler::run_with(client, settings, features, counted, token).await;
            Ok(())
        };
        match election {
            Some(election) => election.lead(token, schedule).await,
            None => schedule(token).await,
        }
    });
    Arc::new(move || metrics.text())
}

/// Reads a configuration file; without one everything is kube-scheduler's default.
pub fn configuration(file: Option<&Path>) -> Result<Configuration> {
    let named = file.map_or_else(String::new, |file| format!("--config {}: ", file.display()));
    configuration::read(configuration_tree(file)?, interval::parse_positive).map_err(|why| anyhow!("{named}{why}"))
}

/// Returns a KubeSchedulerConfiguration as it is written; without a file, an empty one.
pub fn configuration_tree(file: Option<&Path>) -> Result<Value> {
    Ok(match file {
        None => json!({"apiVersion": configuration::VERSION, "kind": "KubeSchedulerConfiguration"}),
        Some(file) => {
            let named = || format!("--config {}", file.display());
            let converted =
                kelson_common::yaml::to_json(&std::fs::read(file).with_context(named)?).with_context(named)?;
            ensure!(converted.duplicates.is_empty(), "{}: {}", named(), converted.duplicates.join(", "));
            converted.value
        }
    })
}

/// Runs until a signal, or until the lease is lost.
pub async fn run(mut options: Scheduler) -> Result<()> {
    let file = configuration(options.config.as_deref())?;
    let lead = options.election.over(file.leader_election.clone())?;
    options.client.kubeconfig = options.client.kubeconfig.or(file.kubeconfig.as_ref().map(PathBuf::from));
    let stop = shutdown::token()?;
    let (client, _) = options.client.connect("kube-scheduler")?;
    let listener = options.metrics_listen.map(|address| listen::on(address, "--metrics-listen")).transpose()?;
    let mut tasks = Tasks::default();
    let election = candidate(&client, &lead);
    let metrics = start(client, file, None, election, &mut tasks);
    if let Some(listener) = listener {
        println!("metrics on http://{}/metrics", listener.local_addr()?);
        tasks.start("metrics", status::serve(listener, metrics, tasks.token()));
    }
    shutdown::until_stopped(stop, tasks).await
}
