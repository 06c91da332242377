//! The servers and nodes on this machine, and how to stop their processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_common::file::unless_absent;
use kelson_node::{NodeLayout, NodePrograms};
use kelson_server::{DataDir, config_file};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

/// The default configuration file of `kelson server`.
pub const SERVER_FILE: &str = "/etc/kelson/server.yaml";
pub const NODE_FILE: &str = "/etc/kelson/node.env";
const DATA_DIRS: [&str; 2] = ["/var/lib/kelson/server", "/var/lib/kelson/node"];
const UNITS: [&str; 2] = ["kelson-server.service", "kelson-node.service"];
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a stop or a removal applies to.
pub struct Installation {
    /// The data dirs, also those without a server or node.
    pub(crate) folders: Vec<PathBuf>,
    pub(crate) servers: Vec<DataDir>,
    /// The folders of nodes, also of those of servers.
    pub(crate) nodes: Vec<PathBuf>,
    /// Whether the units and the files in /etc/kelson are a part of it.
    pub(crate) is_whole_machine: bool,
    /// Whether these files set a location for backups.
    pub(crate) has_remote_backups: bool,
    program_dirs: Vec<PathBuf>,
}

impl Installation {
    /// Finds the server or node in `data_dir`, or else all of this machine.
    pub fn find(data_dir: Option<PathBuf>, mut program_dirs: Vec<PathBuf>) -> Result<Installation> {
        let own = kelson_common::shell_words::quote_path(&std::env::current_exe()?);
        ensure!(rustix::process::geteuid().is_root(), "only root can do this: use sudo {own}");
        let mut named = Vec::from_iter(data_dir.map(std::path::absolute).transpose()?);
        let is_whole_machine = named.is_empty();
        // `kelson server` reads its file with any --data-dir. One that cannot be read may have a location.
        let flags = configured_flags();
        let has_remote_backups = !flags.as_ref().is_ok_and(|flags| paths_of("--backup-location", flags).is_empty());
        if is_whole_machine {
            let flags = flags?;
            program_dirs.extend(paths_of("--program-dir", &flags));
            named.extend(paths_of("--data-dir", &flags));
            if let Some(node) = kelson_node::installed_node() {
                let server = node.parent().map(DataDir::new).filter(|dir| dir.has_server() && dir.node() == node);
                named.push(server.map_or(node, |server| server.path().into()));
            }
            named.extend(DATA_DIRS.map(PathBuf::from));
        }

        let mut seen = std::collections::BTreeSet::new();
        named.retain(|folder| folder.canonicalize().is_ok_and(|real| seen.insert(real)));
        let servers: Vec<DataDir> = named.iter().map(DataDir::new).filter(DataDir::has_server).collect();
        let nodes = named.iter().cloned().chain(servers.iter().map(DataDir::node));
        let nodes = nodes.filter(|folder| NodeLayout { folder: folder.clone() }.has_files()).collect();
        Ok(Installation { folders: named, servers, nodes, is_whole_machine, has_remote_backups, program_dirs })
    }

    pub(crate) fn programs(&self, node: &Path) -> Result<NodePrograms> {
        NodePrograms::for_node(&self.program_dirs, node, None)
    }

    /// Ends the nodes with their servers, and then their pods.
    pub async fn stop_nodes(&self) -> Result<()> {
        ensure!(self.is_whole_machine || !self.nodes.is_empty(), "--data-dir has no node");
        if self.nodes.is_empty() {
            println!("this machine has no node, and nothing is stopped");
        }
        for node in &self.nodes {
            let programs = self.programs(node)?;
            println!("stopping the node in {} and its pods", node.display());
            self.stop(&["stop"]).await?;
            kelson_node::stop(&programs, node).await?;
        }
        Ok(())
    }

    /// Ends the servers and nodes; containers run on. `verb` is that of `systemctl` for their units.
    pub(crate) async fn stop(&self, verb: &[&str]) -> Result<()> {
        let folders = self.servers.iter().map(DataDir::path).chain(self.nodes.iter().map(PathBuf::as_path));
        let folders: Vec<&Path> = folders.collect();
        for unit in UNITS.into_iter().filter(|_| Path::new("/run/systemd/system").exists()) {
            let state = systemctl(&["show", "--property=LoadState,MainPID", unit])?;
            let is_main = |process: Pid| state.lines().any(|line| line == format!("MainPID={}", process.as_raw_pid()));
            let is_meant =
                self.is_whole_machine || folders.iter().any(|folder| lock_holder(folder).is_some_and(is_main));
            if is_meant && state.contains("LoadState=loaded") {
                systemctl(&[verb, &[unit]].concat())?;
            }
        }

        for folder in folders {
            if let Some(process) = lock_holder(folder) {
                // It may have ended since.
                let _ = kill_process(process, Signal::TERM);
            }
            let deadline = Instant::now() + STOP_TIMEOUT;
            while is_locked(folder) {
                ensure!(Instant::now() < deadline, "a process still uses {}: stop its service", folder.display());
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

fn systemctl(arguments: &[&str]) -> Result<String> {
    let output = std::process::Command::new("systemctl").args(arguments).output().context("cannot start systemctl")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl {}: {}", arguments.join(" "), printed.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether a server or node runs in a data dir.
pub fn is_locked(folder: &Path) -> bool {
    fs::File::open(folder).is_ok_and(|folder| matches!(folder.try_lock(), Err(fs::TryLockError::WouldBlock)))
}

/// Its process, unless that is in a container.
fn lock_holder(folder: &Path) -> Option<Pid> {
    let folder = folder.canonicalize().ok().filter(|folder| is_locked(folder))?;
    // A process in another mount namespace can have another folder of this name.
    let identity = |path: &Path| rustix::fs::stat(path).ok().map(|found| (found.st_dev, found.st_ino));
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let id = Pid::from_raw(process.file_name().to_str()?.parse().ok()?)?;
        let is_lock = |file: fs::DirEntry| {
            let details = process.path().join("fdinfo").join(file.file_name());
            file.path().read_link().is_ok_and(|target| target == folder)
                && identity(&file.path()) == identity(&folder)
                && fs::read_to_string(details).is_ok_and(|details| details.contains("FLOCK"))
        };
        fs::read_dir(process.path().join("fd")).ok()?.flatten().any(is_lock).then_some(id)
    })
}

/// The arguments that the units get from their files.
fn configured_flags() -> Result<Vec<String>> {
    let settings = config_file::parse(&read_settings(SERVER_FILE)?);
    let settings = settings.with_context(|| format!("correct or delete {SERVER_FILE}"))?;
    let node = node_flags(&String::from_utf8_lossy(&read_settings(NODE_FILE)?));
    Ok(settings.into_iter().flat_map(|setting| setting.arguments).chain(node).collect())
}

/// A missing file is empty.
fn read_settings(path: &str) -> Result<Vec<u8>> {
    Ok(unless_absent(fs::read(path)).with_context(|| format!("cannot read {path}"))?.unwrap_or_default())
}

/// systemd removes quotes when it reads the file, and again when it splits the variable.
fn node_flags(variables: &str) -> Vec<String> {
    let value = variables.lines().rev().find_map(|line| line.trim().strip_prefix("KELSON_FLAGS=")).unwrap_or_default();
    let words = shlex::split(value).unwrap_or_default();
    if value.starts_with(['"', '\'']) { shlex::split(&words.join(" ")).unwrap_or_default() } else { words }
}

/// The values of a flag. A unit runs in the root folder.
fn paths_of(flag: &str, arguments: &[String]) -> Vec<PathBuf> {
    let joined = arguments.iter().filter_map(|argument| argument.strip_prefix(flag)?.strip_prefix('='));
    let separate = arguments.windows(2).filter(|pair| pair[0] == flag).map(|pair| pair[1].as_str());
    joined.chain(separate).map(|path| Path::new("/").join(path)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_dir_of_a_unit_is_found_in_each_spelling() {
        for value in ["--data-dir='/a b'", "\"--name x --data-dir '/a b'\"", "--data-dirs=/c --data-dir \"a b\""] {
            let flags = node_flags(&format!("KELSON_FLAGS={value}\n#KELSON_FLAGS=--data-dir=/old\n"));
            assert_eq!(paths_of("--data-dir", &flags), [Path::new("/a b")], "{value}");
        }
    }
}
