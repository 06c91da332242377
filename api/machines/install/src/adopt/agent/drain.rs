//! Shortens the end of Kubernetes' API server.
//!
//! After closing its port it waits for its watches, until the kubelet kills it 30 s later. Only then does its successor
//! start. kubeadm's kubelet uses no other API server, and its Node counts as lost after 50 s without a heartbeat.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use rustix::process::{Pid, Signal, kill_process};

use crate::remote::cluster::retry;

/// Time for the requests that were running when the port closed.
pub const DRAIN_TIME: Duration = Duration::from_secs(5);

/// Gives a stopping program `limit` to end. Then it gets a second SIGTERM, at which Kubernetes' programs exit at once.
pub async fn finish(command: &[String], limit: Duration) {
    let has_ended = async || {
        ensure!(processes(command).is_empty(), "it still runs");
        Ok(())
    };
    if retry(limit, has_ended).await.is_err() {
        for process in processes(command) {
            // Without the signal, the kubelet ends it later.
            let _ = kill_process(process, Signal::TERM);
        }
    }
}

/// The processes in the machine's own network that have exactly this command line.
fn processes(command: &[String]) -> Vec<Pid> {
    let line = format!("{}\0", command.join("\0"));
    let matching = |entry: fs::DirEntry| {
        let process = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let is_same = fs::read(entry.path().join("cmdline")).ok()? == line.as_bytes()
            && fs::read_link(entry.path().join("ns/net")).ok()? == fs::read_link("/proc/self/ns/net").ok()?;
        is_same.then_some(process)
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(matching).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use anyhow::Context;
    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    async fn only_the_process_with_the_whole_command_gets_the_signal() {
        let seconds = format!("60.{}", rand::random::<u32>());
        let mut stopping = Command::new("sleep").arg(&seconds).kill_on_drop(true).spawn().unwrap();
        let mut other = Command::new("sleep").args([&seconds, "1"]).kill_on_drop(true).spawn().unwrap();

        let command = ["sleep".to_owned(), seconds];
        let has_started = async || processes(&command).pop().context("no process");
        retry(Duration::from_secs(30), has_started).await.unwrap();

        finish(&command, Duration::ZERO).await;
        assert_eq!(stopping.wait().await.unwrap().signal(), Some(Signal::TERM.as_raw()));
        assert!(other.try_wait().unwrap().is_none());
    }
}
