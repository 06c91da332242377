//! The processes and control groups of a node's containers, found without containerd: it may no longer start.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::places::Places;
use super::tree::{delete_unmounted, entries, is_folder, name};
use crate::files::NodeLayout;

const END: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Where every containerd of a machine has the state of runc and the sockets of shims.
const SHARED_STATE: &str = "/run/containerd";
const GROUPS: &str = "/sys/fs/cgroup";
const SLICE: &str = "kubepods.slice";
/// Characters of a container's ID.
const ID_LENGTH: usize = 64;

/// Kills the containers and the shims of the node's own containerd, which must not run.
///
/// # Errors
/// A process does not end.
pub async fn end_processes(layout: &NodeLayout) -> Result<()> {
    let places = Places::of(&layout.folder);
    let bundles = entries(&places.run.path().join("containerd/io.containerd.runtime.v2.task/k8s.io"));
    let ids: Vec<&str> = bundles.iter().map(|bundle| name(bundle)).filter(|id| id.len() == ID_LENGTH).collect();
    let flag = format!("\0-address\0{}\0", layout.socket());
    let is_own = |process: &PathBuf| {
        let read = |file: &str| String::from_utf8_lossy(&fs::read(process.join(file)).unwrap_or_default()).into_owned();
        // A process that has ended has no command line.
        let command = read("cmdline");
        let groups = read("cgroup");
        !command.is_empty() && (command.contains(&flag) || ids.iter().any(|id| groups.contains(id)))
    };

    let deadline = Instant::now() + END;
    loop {
        let processes = entries(Path::new("/proc")).into_iter().filter(is_own);
        let running: Vec<i32> = processes.filter_map(|process| name(&process).parse().ok()).collect();
        if running.is_empty() {
            break;
        }
        ensure!(Instant::now() < deadline, "the processes {running:?} of containers do not end: restart the machine");
        for process in running.into_iter().filter_map(Pid::from_raw) {
            // It may have ended since.
            let _ = kill_process(process, Signal::KILL);
        }
        sleep(POLL_INTERVAL).await;
    }
    ids.iter().try_for_each(|id| delete_unmounted(&Path::new(SHARED_STATE).join("runc/k8s.io").join(id)))
}

/// Removes the control groups of pods, unless one has a process: that is of another kubelet.
pub async fn remove_control_groups() {
    let hierarchies = entries(Path::new(GROUPS)).into_iter().filter(|path| is_folder(path));
    let is_unified = Path::new(GROUPS).join("cgroup.controllers").exists();
    let roots: Vec<PathBuf> = if is_unified { vec![GROUPS.into()] } else { hierarchies.collect() };
    let mut pending: Vec<PathBuf> = roots.iter().flat_map(|root| [root.join("kubepods"), root.join(SLICE)]).collect();
    let mut groups = Vec::new();
    while let Some(group) = pending.pop() {
        if is_folder(&group) {
            pending.extend(entries(&group));
            groups.push(group);
        }
    }
    if groups.iter().any(|group| fs::read(group.join("cgroup.procs")).is_ok_and(|listed| !listed.is_empty())) {
        return tracing::warn!("the control groups of pods have other processes, and stay");
    }

    if groups.iter().any(|group| name(group) == SLICE) {
        // systemd would make the groups again.
        let _ = tokio::process::Command::new("systemctl").args(["stop", SLICE]).output().await;
    }
    for group in groups.iter().rev().filter(|group| group.exists()) {
        if let Err(error) = fs::remove_dir(group) {
            tracing::warn!("the control group {} stays: {error}", group.display());
        }
    }
}
