//! The processes and control groups of a node's containers, found without containerd: it may no longer start.

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::mounts::MountTable;
use super::places::Places;
use super::tree::{delete_unmounted, entries, is_folder, name};
use crate::files::NodeLayout;

/// Longest times until killed processes have ended, and until they have left their control groups.
const END: Duration = Duration::from_secs(30);
const EXIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Where every containerd of a machine has the state of runc and the sockets of shims.
const SHARED_STATE: &str = "/run/containerd";
const SHARED_FOLDERS: [&str; 5] =
    [SHARED_STATE, "/run/nri", "/opt/containerd", "/usr/libexec/kubernetes", "/var/lib/cni"];
/// Beginnings of the names of programs that use these folders.
const OTHER_PROGRAMS: [&str; 4] = ["containerd", "crio", "k3s", "kubelet"];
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

/// The control groups of all pods, each before those in it.
fn pod_groups() -> Vec<PathBuf> {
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
    groups
}

/// Whether a pod of any node runs on this machine.
pub fn has_pod_processes() -> bool {
    let has_processes = |group: &PathBuf| {
        let listed = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
        listed.lines().any(|id| fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|command| !command.is_empty()))
    };
    pod_groups().iter().any(has_processes)
}

/// Removes the control groups of pods, which must have no processes.
pub async fn remove_control_groups() {
    let groups = pod_groups();
    if groups.iter().any(|group| name(group) == SLICE) {
        // systemd would make the groups again.
        let _ = tokio::process::Command::new("systemctl").args(["stop", SLICE]).output().await;
    }
    // A killed process leaves its group a moment after its command line is gone.
    let deadline = Instant::now() + EXIT;
    for group in groups.iter().rev() {
        while fs::remove_dir(group).is_err() && group.exists() {
            if Instant::now() > deadline {
                tracing::warn!("the control group {} stays until the next boot", group.display());
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Removes the empty folders and the sockets that every containerd and kubelet makes, unless another one runs.
pub fn remove_shared_folders() {
    let mut programs = entries(Path::new("/proc")).into_iter().flat_map(|process| process.join("exe").read_link());
    if !programs.any(|program| OTHER_PROGRAMS.iter().any(|other| name(&program).starts_with(other))) {
        let Ok(mounts) = MountTable::read() else { return };
        SHARED_FOLDERS.iter().for_each(|folder| remove_if_empty(Path::new(folder), &mounts));
    }
}

fn remove_if_empty(path: &Path, mounts: &MountTable) {
    // Whatever has content stays.
    if is_folder(path) && !mounts.has(path) {
        entries(path).iter().for_each(|entry| remove_if_empty(entry, mounts));
        let _ = fs::remove_dir(path);
    } else if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket()) {
        let _ = fs::remove_file(path);
    }
}
