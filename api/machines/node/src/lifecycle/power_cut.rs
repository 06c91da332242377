//! Removes the files that would keep a node from working after an unclean end of its machine.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::de::IgnoredAny;

use super::places::{Places, is_checkpoint};
use super::tree::{delete_unmounted, entries, name};
use crate::files::{BRIDGE, NETWORK, NodeLayout};

/// Where the runtime keeps what the network plugins have answered for each pod.
const NETWORK_RESULTS: &str = "/var/lib/cni/results";

/// The files in [`NETWORK_RESULTS`] that are of Kelson's network.
pub fn network_results() -> Vec<PathBuf> {
    let prefix = format!("{NETWORK}-");
    entries(Path::new(NETWORK_RESULTS)).into_iter().filter(|file| name(file).starts_with(&prefix)).collect()
}

/// Runs before the node's programs start.
///
/// # Errors
/// A file cannot be deleted.
pub fn recover(layout: &NodeLayout) -> Result<()> {
    let places = Places::of(&layout.folder);
    let kubelet = places.kubelet.path();
    let mut files = entries(kubelet);
    files.retain(|file| is_checkpoint(file));
    files.push(kubelet.join("device-plugins/kubelet_internal_checkpoint"));
    files.extend(network_results());
    for file in files.iter().filter(|file| is_torn(file)) {
        tracing::warn!("{} is incomplete, as after a power cut, and is deleted", file.display());
        delete_unmounted(file)?;
    }

    // No pod has an address without the bridge. The plugin frees only those of pods that the runtime still knows.
    if !has_bridge()? && !places.has_containers()? {
        let files = entries(&layout.folder.join("addresses").join(NETWORK));
        files.iter().filter(|file| name(file).parse::<IpAddr>().is_ok()).try_for_each(std::fs::remove_file)?;
    }
    Ok(())
}

/// Runs before containerd starts in `root`. It would resume an interrupted import with a file of the same name from
/// another archive, and fail each time.
pub(crate) fn discard_partial_imports(root: &Path) -> Result<()> {
    delete_unmounted(&root.join("io.containerd.content.v1.content/ingest"))
}

/// Whether a pod has had a network since the boot.
pub fn has_bridge() -> Result<bool> {
    let links = std::fs::read_to_string("/proc/self/net/dev")?;
    Ok(links.lines().any(|line| line.trim_start().split(':').next() == Some(BRIDGE)))
}

fn is_torn(file: &Path) -> bool {
    std::fs::read(file).is_ok_and(|text| serde_json::from_slice::<IgnoredAny>(&text).is_err())
}
