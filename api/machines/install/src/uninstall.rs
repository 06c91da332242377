//! `kelson uninstall`: removes the server or node of this machine. After a failure it can be repeated.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_common::failpoint;
use kelson_node::{delete_unmounted, is_mount_or_link};
use kelson_process::output;
use kelson_server::{DataDir, RecordedIdentity};

use crate::installation::{Installation, NODE_FILE, SERVER_FILE, is_locked};

/// The settings of the units, and the records of installations over SSH.
const SETTINGS: [&str; 7] = [
    SERVER_FILE,
    NODE_FILE,
    "/etc/kelson/server.env",
    "/etc/kelson/token",
    "/etc/kelson/join-token",
    "/etc/kelson/kubelet.yaml",
    "/var/lib/kelson-install",
];

/// Prints what it will delete, and does so unless `confirm` fails.
pub async fn uninstall(found: Installation, keep_volumes: bool, confirm: fn() -> Result<()>) -> Result<()> {
    let has_data = !found.servers.is_empty() || !found.nodes.is_empty();
    ensure!(has_data || found.is_whole_machine, "--data-dir has neither a server nor a node");
    let volumes = found.nodes.iter().map(|node| node.join("volumes")).filter(|path| !is_mount_or_link(path));
    let volumes: Vec<PathBuf> = volumes.filter(|path| !keep_volumes && path.exists()).collect();
    let mut settings = SETTINGS.map(PathBuf::from).to_vec();
    settings.retain(|path| found.is_whole_machine && path.exists());
    if !has_data && settings.is_empty() {
        println!("this machine has no server or node");
        return Ok(());
    }

    found.servers.iter().try_for_each(DataDir::check_writable)?;
    for server in found.servers.iter().filter(|server| !is_locked(server.path())) {
        server.check_dispensable().await?;
    }
    for node in &found.nodes {
        kelson_node::check_uninstall(&found.programs(node), node).await?;
    }
    print_plan(&found, &volumes, &settings);
    confirm()?;
    for server in found.servers.iter().filter(|server| is_locked(server.path())) {
        let remedy = "the server cannot leave its cluster, and nothing is deleted; to delete it anyway, stop it first";
        if server.leave_cluster().await.context(remedy)? {
            println!("the server has left its cluster");
        }
    }
    println!("stopping the services");
    found.stop(&["disable", "--now"]).await?;

    for node in &found.nodes {
        println!("removing containers, mounts, links and rules");
        kelson_node::uninstall(found.programs(node), node, keep_volumes).await?;
    }
    for server in &found.servers {
        server.delete_server(found.has_remote_backups)?;
        // A mount point stays, and so does a folder with other files.
        let _ = std::fs::remove_dir(server.path());
    }
    failpoint::check("uninstall/delete-settings")?;
    settings.iter().try_for_each(|path| delete_unmounted(path))?;
    if found.is_whole_machine {
        let _ = std::fs::remove_dir("/var/lib/kelson");
    }

    for entry in found.folders.iter().flat_map(std::fs::read_dir).flatten().flatten() {
        let verb = if is_empty_folder(&entry.path()) { "left the empty folder" } else { "kept" };
        println!("{verb} {}", entry.path().display());
    }
    if found.servers.is_empty() && has_data {
        println!("delete this machine's Node with `kubectl delete node NAME`");
    }
    println!("uninstalled; `apt purge kelson kelson-node` removes the programs");
    Ok(())
}

fn is_empty_folder(path: &Path) -> bool {
    path.read_dir().is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() == "lost+found"))
}

fn print_plan(found: &Installation, volumes: &[PathBuf], settings: &[PathBuf]) {
    let mut table = output::table(["TO DELETE", "CONTENT"]);
    let mut add = |path: &Path, content: &str| {
        table.add_row([path.display().to_string(), content.into()]);
    };
    found.servers.iter().for_each(|server| add(server.path(), "the cluster's objects, keys and local backups"));
    for server in found.servers.iter().filter(|server| !found.has_remote_backups && !server.has_external_backups()) {
        add(&server.token(), "the token, without which no copy of a backup can be restored");
    }
    found.nodes.iter().for_each(|node| add(node, "all containers, with their images, files and logs"));
    volumes.iter().for_each(|path| add(path, "the data of local volumes"));
    settings.iter().for_each(|path| add(path, "settings"));
    println!("{table}");

    let is_stopped = |server: &&DataDir| !is_locked(server.path());
    for name in found.servers.iter().filter(is_stopped).filter_map(|server| RecordedIdentity::of(server).name) {
        println!("a stopped server stays a member: if there are others, run `kelson server remove {name}` on one");
        println!("one of two must run to leave: otherwise the other has no quorum until `kelson server reset`");
    }
}
