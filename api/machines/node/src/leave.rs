//! Removes a node from its machine.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use kelson_common::tasks::Tasks;

use crate::daemon::Daemon;
use crate::files::NodeLayout;
use crate::programs::NodePrograms;
use crate::runtime::{ContainerRuntime, external};
use crate::{mounts, network, policy};

/// What a node creates in its folder beside the volumes. `config` is the last, so that `leave` can be repeated.
const OWN_ENTRIES: [&str; 8] =
    ["addresses", "containerd", "coredns.tar", "kubelet", "log", "pause.tar", "run", "config"];

/// Refuses a folder in which another program has data under a name that [`leave`] would delete.
pub(crate) fn check_unused(layout: &NodeLayout) -> Result<()> {
    let has_data = |path: &PathBuf| path.read_dir().map_or(path.exists(), |mut entries| entries.next().is_some());
    match OWN_ENTRIES.map(|name| layout.folder.join(name)).into_iter().find(has_data) {
        Some(path) if !layout.config("certificates").exists() => {
            bail!("{} does not belong to a node: choose another --data-dir", path.display())
        }
        _ => Ok(()),
    }
}

/// Ends all containers that an earlier `kelson node join` left in a folder, removes their links, rules and mounts, and
/// deletes its files. The data of local volumes stays, if there is any.
///
/// # Errors
/// The node still runs, or containers or mounts remain. The folder then stays.
pub async fn leave(programs: &NodePrograms, folder: &Path) -> Result<()> {
    let layout = NodeLayout { folder: folder.to_path_buf() };
    ensure!(layout.has_node(), "{} is not the folder of a node", folder.display());
    let _held = layout.lock()?;
    match external::choose(&layout, None)? {
        Some(endpoint) => external::detach(&endpoint).await?,
        None => end_containers(programs, &layout).await?,
    }
    remove_traces(programs, folder).await?;
    delete(&layout).with_context(|| format!("cannot delete {}", folder.display()))
}

async fn end_containers(programs: &NodePrograms, layout: &NodeLayout) -> Result<()> {
    let runtime = ContainerRuntime::new(programs, layout);
    let mut tasks = Tasks::default();
    tasks.start("containerd", Daemon::containerd(programs, layout).run(tasks.token()));
    let ended = async {
        runtime.started().await?;
        runtime.end_containers().await
    };
    let ended = ended.await;
    tasks.stop().await?;
    ended
}

/// Ends the containers of a node whose containerd runs. Its files stay.
pub(crate) async fn clean(programs: &NodePrograms, layout: &NodeLayout) -> Result<()> {
    let runtime = ContainerRuntime::new(programs, layout);
    if runtime.answers().await {
        runtime.end_containers().await?;
    }
    remove_traces(programs, &layout.folder).await
}

async fn remove_traces(programs: &NodePrograms, folder: &Path) -> Result<()> {
    network::remove(programs).await;
    if let Err(error) = policy::remove(programs).await {
        tracing::warn!("the rules of NetworkPolicies may remain: {error:#}");
    }
    mounts::unmount_entries(folder, &OWN_ENTRIES)
}

/// Deletes only what a node creates: `--data-dir` may be a folder with other data, or the root of a file system.
fn delete(layout: &NodeLayout) -> std::io::Result<()> {
    for path in OWN_ENTRIES.map(|name| layout.folder.join(name)) {
        match if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) } {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    // Both calls fail for a folder that is not empty.
    let _ = std::fs::remove_dir(layout.volumes());
    if std::fs::remove_dir(&layout.folder).is_err() {
        tracing::warn!("{} stays, with the data of local volumes and any other files", layout.folder.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_volumes_outlives_its_node() {
        let root = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: root.path().join("node") };
        layout.create().unwrap();
        layout.write("ca.crt", "").unwrap();
        let data = layout.volumes().join("pvc-1");
        std::fs::create_dir_all(&data).unwrap();
        delete(&layout).unwrap();
        assert!(data.exists() && std::fs::read_dir(&layout.folder).unwrap().count() == 1);
        std::fs::remove_dir(data).unwrap();
        delete(&layout).unwrap();
        assert!(!layout.folder.exists());
    }

    #[test]
    fn a_folder_with_foreign_data_under_a_name_of_the_node_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: root.path().into() };
        std::fs::create_dir(root.path().join("log")).unwrap();
        check_unused(&layout).unwrap();
        std::fs::write(root.path().join("log/syslog"), "").unwrap();
        assert!(check_unused(&layout).unwrap_err().to_string().contains("another --data-dir"));
        layout.create().unwrap();
        check_unused(&layout).unwrap();
    }

    #[test]
    fn other_files_in_the_folder_of_a_node_stay() {
        let root = tempfile::tempdir().unwrap();
        let layout = NodeLayout { folder: root.path().into() };
        layout.create().unwrap();
        std::fs::create_dir(root.path().join("photos")).unwrap();
        delete(&layout).unwrap();
        assert!(root.path().join("photos").exists() && std::fs::read_dir(root.path()).unwrap().count() == 1);
    }
}
