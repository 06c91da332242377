//! The work of a run that makes a scenario. It has the operator, and no faults.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use kelson_bugfinder::check::{Fork, Operator};
use kelson_bugfinder::scenario::Scenario;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::project::Sample;
use super::{derive, record};

/// The file with the result, in the folder of the check.
const RESULT_FILE: &str = "errand.json";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Exits after which the operator is not started again.
const MAX_EXITS: usize = 6;
/// Lines of its output in an error.
const LOG_LINES: usize = 15;

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Errand {
    /// Finds the samples, and the changes of these, that the API server accepts.
    TrySamples(Vec<Sample>),
    /// Runs a command, and records its writes.
    Record(Vec<String>),
}

impl Errand {
    pub async fn carry_out(&self, cluster: &Cluster, operator: &mut dyn Operator, scenario: &Scenario) -> Result<()> {
        cluster.injector().observe(operator.clients());
        let mut operator = RunningOperator { cluster, operator, is_started: false, exits: 0 };
        operator.ensure_ready().await?;

        let result = match self {
            Errand::TrySamples(samples) => serde_json::to_vec(&derive::try_samples(&mut operator, samples).await?),
            Errand::Record(words) => serde_json::to_vec(&record::run(&mut operator, words, &scenario.namespace).await?),
        };
        fs::write(cluster.folder.with_file_name(RESULT_FILE), result?).context("cannot write the result; set TMPDIR")
    }
}

/// The result of the last errand in the folder of a check.
pub(super) fn result<T: DeserializeOwned>(folder: &Path) -> Result<T> {
    Ok(serde_json::from_slice(&fs::read(folder.join(RESULT_FILE))?)?)
}

/// An operator that is started again after an exit.
pub(super) struct RunningOperator<'a> {
    pub cluster: &'a Cluster,
    operator: &'a mut dyn Operator,
    is_started: bool,
    exits: usize,
}

impl RunningOperator<'_> {
    /// Starts the operator unless it runs, and then waits until it has made a request and is ready.
    pub async fn ensure_ready(&mut self) -> Result<()> {
        let began = Instant::now();
        let mut requests_at_start = None;
        loop {
            if let Some(status) = self.operator.exit_status() {
                self.operator.kill().await;
                self.is_started = false;
                self.exits += 1;
                if self.exits >= MAX_EXITS {
                    return self.fail(&format!("the operator keeps exiting ({status})"));
                }
            }
            let requests = self.cluster.injector().activity().requests;
            if !std::mem::replace(&mut self.is_started, true) {
                requests_at_start = Some(requests);
                self.operator.start()?;
            }

            let Some(before) = requests_at_start else { return Ok(()) };
            if requests > before && self.operator.is_ready().await {
                return Ok(());
            }
            if began.elapsed() > START_TIMEOUT {
                return self.fail("the operator does not call the API server of $KUBECONFIG, or is not ready");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn fail(&self, why: &str) -> Result<()> {
        let log = self.operator.log();
        let lines = Vec::from_iter(log.lines());
        bail!("{why}; the end of its output:\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
    }
}
