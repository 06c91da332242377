//! `kelson check-run`: the process of the setup or of one run. It reads a job from its folder, and writes the result
//! there. When its input closes, it ends with all that it has started.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use anyhow::{Context, Result};
use kelson_bugfinder::check::{self, Fork, RunOutcome, RunRequest};
use kelson_bugfinder::scenario::Scenario;
use kelson_common::tasks::Tasks;
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};
use serde::{Deserialize, Serialize};

use super::cluster::{ADMIN, Cluster};
use super::errand::Errand;
use super::operator::OperatorProcess;
use super::{home, network, pod, state};
use crate::run::family::Family;

pub(super) const JOB_FILE: &str = "job.json";
pub(super) const RESULT_FILE: &str = "result.json";
/// Bounds the wait for killed processes to 5 s.
const KILL_ROUNDS: usize = 250;
const KILL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Job {
    /// The text of the scenario, and its folder.
    pub scenario: String,
    pub folder: PathBuf,
    pub operator: Vec<String>,
    /// Whether the run gets namespaces of its own.
    pub is_isolated: bool,
    /// Whether the user has asked for the machine's network.
    pub host_network: bool,
    /// The setup has neither a request nor an errand.
    pub request: Option<RunRequest>,
    pub errand: Option<Errand>,
}

impl Job {
    /// A recorded test has the machine's network, as it has without Kelson.
    fn has_private_network(&self) -> bool {
        self.is_isolated && !matches!(self.errand, Some(Errand::Record(_)))
    }
}

/// Without a folder, only tries whether network namespaces work. The caller must have no other thread.
pub fn main(folder: Option<&Path>) -> Result<ExitCode> {
    let Some(folder) = folder else { return Ok(network::isolate().map(|()| ExitCode::SUCCESS)?) };
    let job: Job = serde_json::from_slice(&fs::read(folder.join(JOB_FILE))?)?;
    if job.has_private_network() {
        network::isolate().context("cannot create a network namespace; use --host-network")?;
    } else if job.is_isolated {
        home::cover_kubeconfigs(folder)?;
    }
    // The name in `ps` would be "exe".
    let _ = fs::write("/proc/self/comm", "kelson");
    // Orphans stay descendants of this process.
    set_child_subreaper(Some(getpid()))?;
    let family = Family::new(folder);
    let watched = family.clone();
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        exit(&watched, 1)
    });

    // The main thread drives the run, and sees whether the other one has work.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let mut tasks = Tasks::default();
    let result = runtime.block_on(Box::pin(work(&job, folder, &mut tasks))).map_err(|error| format!("{error:#}"));

    fs::write(folder.join(RESULT_FILE), serde_json::to_vec(&result)?).context("cannot write the result; set TMPDIR")?;
    exit(&family, 0)
}

/// The cluster is in memory, and needs no shutdown.
fn exit(family: &Family, code: i32) -> ! {
    for _ in 0..KILL_ROUNDS {
        family.kill();
        std::thread::sleep(KILL_INTERVAL);
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        let has_children = wait(WaitOptions::NOHANG).is_ok();
        if !has_children {
            break;
        }
    }
    std::process::exit(code)
}

async fn work(job: &Job, folder: &Path, tasks: &mut Tasks) -> Result<RunOutcome> {
    let mut scenario = Scenario::parse(&job.scenario, &job.folder)?;
    let state_file = folder.with_file_name("state");
    let is_setup = job.request.is_none() && job.errand.is_none();
    let cluster = Cluster::start(&scenario, folder, (!is_setup).then_some(&*state_file), tasks).await?;
    for (name, value) in cluster.start_http_proxy(&scenario, tasks).await? {
        scenario.operator.env.entry(name).or_insert(value);
    }

    let keeps_credentials = job.has_private_network() || job.host_network;
    let new_operator = || OperatorProcess::new(&cluster, &scenario, &job.operator, keeps_credentials);
    let run = async {
        if let Some(request) = &job.request {
            let mut operator = new_operator().await?;
            return check::execute(&cluster, &mut operator, &scenario, request).await;
        }
        if let Some(errand) = &job.errand {
            let mut operator = new_operator().await?;
            return errand.carry_out(&cluster, &mut operator, &scenario).await.map(|()| RunOutcome::default());
        }
        if !scenario.simulation.is_null() {
            pod::store_simulation(cluster.admin(), &scenario.simulation).await?;
        }
        check::set_up(&cluster, &scenario).await?;
        if scenario.operator.pod.is_some() {
            pod::refuse_simulated_calls(cluster.admin()).await?;
        }
        // Both make the certificates that all runs share.
        new_operator().await?;
        cluster.write_kubeconfig(ADMIN, &scenario.namespace)?;
        state::save(&*cluster.store(), &state_file).await.map(|()| RunOutcome::default())
    };
    tokio::select! {
        outcome = run => outcome,
        failure = tasks.failed() => Err(failure.into()),
    }
}
