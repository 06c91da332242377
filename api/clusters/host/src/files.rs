//! The files in the folder of a cluster that several processes use: kubeconfigs and logs.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use kelson_clusters::logs::collector::{Content, rotated};
use kelson_common::file::replace_private;
use kelson_wire::kube::timestamp;

/// Kubeconfigs in a cluster's folder that lead to its internal port: the administrator's, and that of the nodes.
pub(crate) const INTERNAL_KUBECONFIG: &str = "pki/internal-admin.kubeconfig";
pub(crate) const NODES_KUBECONFIG: &str = "pki/internal-nodesim.kubeconfig";

/// What a control plane logs: queries ask for more than warnings. openraft warns of each ordinary election.
pub const LOG_FILTER: &str = "warn,kelson=info,openraft=error";

/// Folder of the log store in that of its cluster.
pub const LOG_STORE: &str = "logs";
/// Files in a cluster's folder that its log store is filled from. The collector depends on their order.
pub const PROCESS_LOG: &str = "control-plane.log";
pub(crate) const CONTAINER_LOG: &str = "containers.log";
pub const REGION_LOG: &str = "region.log";
/// Audit logs of the members of the control plane.
pub(crate) const AUDIT_LOGS: [&str; 3] = ["audit.log", "audit-1.log", "audit-2.log"];
const FILES: [(&str, Content); 9] = [
    (PROCESS_LOG, Content::Process("kube-apiserver")),
    ("nodes.log", Content::Process("kubelet")),
    ("control-plane-1.log", Content::Process("kube-apiserver")),
    ("control-plane-2.log", Content::Process("kube-apiserver")),
    (CONTAINER_LOG, Content::Containers),
    (REGION_LOG, Content::Process("cloud-controller-manager")),
    (AUDIT_LOGS[0], Content::Audit),
    (AUDIT_LOGS[1], Content::Audit),
    (AUDIT_LOGS[2], Content::Audit),
];
/// Size from which a log file makes room for a new one, in bytes.
const MAX_LOG: u64 = 16 << 20;

/// The files that fill the log store of the cluster in this folder.
pub(crate) fn log_files(folder: &Path) -> Vec<(PathBuf, Content)> {
    FILES.map(|(name, content)| (folder.join(name), content)).to_vec()
}

/// A line of [`REGION_LOG`]. It is one line, whatever the text is.
pub fn region_line(component: &str, text: &str) -> String {
    format!("{}  INFO {component}: {}\n", timestamp::format_micro(SystemTime::now()), text.replace('\n', " "))
}

/// Opens a log file to append to. A full one makes room for a new one, and stays until that is full, too.
///
/// # Errors
/// If it cannot be written.
pub fn open_log(log: &Path) -> Result<File> {
    let named = || format!("cannot write {}", log.display());
    if std::fs::metadata(log).is_ok_and(|log| log.len() > MAX_LOG) {
        std::fs::rename(log, rotated(log)).with_context(named)?;
    }
    OpenOptions::new().create(true).append(true).open(log).with_context(named)
}

/// Writes a file that only its owner can read, atomically.
pub fn secret_file(path: &Path, text: &str) -> Result<()> {
    replace_private(path, text).with_context(|| format!("cannot write {}", path.display()))
}
