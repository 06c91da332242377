//! `kelson check --record`: runs a test, and turns its writes into steps.

mod interceptor;
mod steps;

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

pub(super) use self::interceptor::WriteRecorder;
pub(super) use self::steps::Recording;
use super::errand::{POLL_INTERVAL, RunningOperator};
use crate::run::family;

/// The user of the test. It has all rights.
const TEST: &str = "kelson-test";

/// `words` are the test's program and arguments, and `namespace` is that of the scenario.
pub(super) async fn run(operator: &mut RunningOperator<'_>, words: &[String], namespace: &str) -> Result<Recording> {
    let cluster = operator.cluster;
    let (program, arguments) = words.split_first().context("name the test's command after --")?;
    let mut command = Command::new(program);
    // Standard output is for the report.
    command.args(arguments).stdin(Stdio::null()).stdout(std::io::stderr());
    cluster.direct(&mut command, TEST, namespace)?;

    let mut child = family::spawn(&mut command)?;
    let status = loop {
        match tokio::time::timeout(POLL_INTERVAL, child.wait()).await {
            Ok(status) => break status?,
            Err(_) => operator.ensure_ready().await?,
        }
    };
    ensure!(status.success(), "the test has failed ({status}), so nothing is recorded; it must pass without faults");

    let recording = steps::convert(cluster.recorder.finish()?, namespace);
    ensure!(!recording.steps.is_empty(), "the test has made no write that can be repeated; it must use $KUBECONFIG");
    Ok(recording)
}
