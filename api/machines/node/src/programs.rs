//! The programs that a node with real containers needs.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::AsyncWriteExt;

use crate::files::NodeLayout;
use crate::runtime::cri::RuntimeEndpoint;
use crate::runtime::external;

/// Where Kubernetes' own programs are published.
const KUBERNETES: &str = "https://kubernetes.io/releases/download/#binaries";
/// Where containerd is published.
const CONTAINERD: &str = "https://containerd.io/downloads/, 2.0 or newer";
/// Oldest supported major version of containerd.
const OLDEST_CONTAINERD: u32 = 2;

/// Programs with the place to get them.
const PROGRAMS: [(&str, &str); 9] = [
    ("kubelet", KUBERNETES),
    ("kube-proxy", KUBERNETES),
    ("containerd", CONTAINERD),
    ("containerd-shim-runc-v2", CONTAINERD),
    ("ctr", CONTAINERD),
    ("runc", "package runc"),
    ("iptables", "package iptables"),
    ("ip", "package iproute2"),
    ("umount", "package mount"),
];
/// Plugins of the Container Network Interface.
pub const NETWORK_PLUGINS: [&str; 3] = ["bridge", "host-local", "portmap"];
const NETWORK_PACKAGE: &str = "package containernetworking-plugins, or https://github.com/containernetworking/plugins";
/// Usual folders of these plugins.
const NETWORK_FOLDERS: [&str; 3] = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];

/// Where the packages have their programs, from the folder of Kelson's own.
const PACKAGED: &str = "../lib/kelson/bin";
/// Folders that the `PATH` of a service can lack.
const SYSTEM_FOLDERS: [&str; 2] = ["/usr/sbin", "/sbin"];
/// Longest run of a program that changes the network.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Folders with all needed programs.
#[derive(Clone, Debug)]
pub struct NodePrograms {
    /// Searched in this order.
    folders: Vec<PathBuf>,
    /// Folder of the network plugins.
    pub(crate) network: PathBuf,
    /// The runtime that takes the place of containerd and runc.
    pub(crate) endpoint: Option<RuntimeEndpoint>,
}

impl NodePrograms {
    /// Looks in the given folders, then in that of the packages, then in those of `PATH`.
    ///
    /// # Errors
    /// Names each missing program, and where to get it.
    pub fn find(given: &[PathBuf]) -> Result<NodePrograms> {
        NodePrograms::search(given, None)
    }

    /// [`NodePrograms::find`] for the node in `folder`, whose runtime is at `endpoint` or that of its last start.
    ///
    /// # Errors
    /// A program is missing, or the node has used another runtime.
    pub fn for_node(given: &[PathBuf], folder: &Path, endpoint: Option<RuntimeEndpoint>) -> Result<NodePrograms> {
        NodePrograms::search(given, external::choose(&NodeLayout { folder: folder.into() }, endpoint)?)
    }

    /// The programs that [`NodePrograms::find`] lacks, each with the place to get it.
    pub fn missing(given: &[PathBuf]) -> Vec<(&'static str, String)> {
        NodePrograms::inspect(given, None).1
    }

    fn search(given: &[PathBuf], endpoint: Option<RuntimeEndpoint>) -> Result<NodePrograms> {
        let (programs, missing) = NodePrograms::inspect(given, endpoint);
        ensure!(missing.is_empty(), "{}", explain(&missing));
        Ok(programs)
    }

    fn inspect(given: &[PathBuf], endpoint: Option<RuntimeEndpoint>) -> (NodePrograms, Vec<(&'static str, String)>) {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let given: Vec<PathBuf> = given.iter().cloned().chain(NodePrograms::packaged_folder()).collect();
        let system = std::env::split_paths(&path).chain(SYSTEM_FOLDERS.map(PathBuf::from));
        let folders: Vec<PathBuf> = given.iter().cloned().chain(system).collect();
        let usual = NETWORK_FOLDERS.iter().map(PathBuf::from);
        let network_folders: Vec<PathBuf> = given.iter().cloned().chain(usual).collect();
        let mut missing: Vec<(&str, String)> = Vec::new();
        for (name, source) in PROGRAMS {
            match locate(&folders, name) {
                _ if endpoint.is_some() && (source == CONTAINERD || name == "runc") => {}
                None => missing.push((name, source.into())),
                Some(file) if name == "containerd" => {
                    let output = Command::new(&file).arg("--version").output().map(|output| output.stdout);
                    let printed = String::from_utf8_lossy(&output.unwrap_or_default()).into_owned();
                    if let Some(old) = version(&printed).filter(|version| major(version) < OLDEST_CONTAINERD) {
                        missing.push((name, format!("{source} (found {old})")));
                    }
                }
                Some(_) => {}
            }
        }
        let has_all = |folder: &&PathBuf| NETWORK_PLUGINS.iter().all(|name| folder.join(name).is_file());
        let network = network_folders.iter().find(has_all);
        if network.is_none() {
            missing.extend(NETWORK_PLUGINS.map(|name| (name, NETWORK_PACKAGE.into())));
        }
        (NodePrograms { folders, network: network.cloned().unwrap_or_default(), endpoint }, missing)
    }

    /// The folder in which the packages have installed programs beside this one.
    pub fn packaged_folder() -> Option<PathBuf> {
        std::env::current_exe().ok()?.parent()?.join(PACKAGED).canonicalize().ok()
    }

    #[cfg(test)]
    pub(crate) fn none() -> NodePrograms {
        NodePrograms { folders: Vec::new(), network: PathBuf::new(), endpoint: None }
    }

    /// Path of a program.
    pub fn path(&self, name: &str) -> PathBuf {
        // A network plugin has the name of iproute2's `bridge`.
        let is_usable = |folder: &&PathBuf| name != "bridge" || !folder.join("host-local").exists();
        locate(self.folders.iter().filter(is_usable), name).unwrap_or_else(|| name.into())
    }

    /// Runs a program to its end, and returns its output.
    ///
    /// # Errors
    /// It cannot be started, or fails.
    pub(crate) async fn run(&self, name: &str, arguments: &[&str], input: &str) -> Result<String> {
        let mut command = tokio::process::Command::new(self.path(name));
        command.args(arguments).kill_on_drop(true);
        command.env_clear().envs(crate::environment::inherited()).env("PATH", self.search_path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("cannot start {name}"))?;
        let stdin = child.stdin.take();
        let write = async {
            if let Some(mut stdin) = stdin {
                // The exit code says why it has not read it.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
        };
        let ended = tokio::time::timeout(TIMEOUT, async { tokio::join!(write, child.wait_with_output()).1 }).await;
        let output = ended.with_context(|| format!("{name} does not end"))??;
        let printed: String = String::from_utf8_lossy(&output.stderr).trim().chars().take(1000).collect();
        ensure!(output.status.success(), "{name} {}: {printed}", arguments.join(" "));
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Replaces a table of nftables in one transaction. Without chains it is removed.
    ///
    /// # Errors
    /// `nft` fails, or is needed and missing.
    pub(crate) async fn replace_table(&self, name: &str, chains: &str) -> Result<()> {
        // Only a table that exists can be deleted.
        let mut script = format!("table inet {name}\ndelete table inet {name}\n");
        if !chains.is_empty() {
            script += &format!("table inet {name} {{\n{chains}}}\n");
        } else if locate(&self.folders, "nft").is_none() {
            return Ok(());
        }
        self.run("nft", &["-f", "-"], &script).await.map(drop)
    }

    /// Whether a table of [`NodePrograms::replace_table`] is known to be missing.
    pub(crate) async fn lacks_table(&self, name: &str) -> bool {
        let tables = self.run("nft", &["list", "tables", "inet"], "").await;
        tables.is_ok_and(|tables| !tables.split_whitespace().any(|word| word == name))
    }

    /// `PATH` for processes that start some of these programs themselves.
    pub(crate) fn search_path(&self) -> std::ffi::OsString {
        // A folder whose name cannot be in PATH did not come from there, and its programs have been given by path.
        let usable = self.folders.iter().filter(|folder| !folder.to_string_lossy().contains(':'));
        std::env::join_paths(usable).unwrap_or_default()
    }
}

fn locate<'a>(folders: impl IntoIterator<Item = &'a PathBuf>, name: &str) -> Option<PathBuf> {
    folders.into_iter().map(|folder| folder.join(name)).find(|file| file.is_file())
}

/// The version in what `containerd --version` prints: name, module, version and commit.
fn version(printed: &str) -> Option<&str> {
    printed.split_whitespace().nth(2)
}

/// Major version of `v2.4.3` or `1.6.20~ds1`. Unknown texts count as new.
fn major(version: &str) -> u32 {
    let digits: String = version.trim_start_matches('v').chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or(u32::MAX)
}

fn explain(missing: &[(&str, String)]) -> String {
    let width = missing.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines: String = missing.iter().map(|(name, source)| format!("\n  {name:width$}  {source}")).collect();
    format!(
        "a node with real containers needs programs that are neither in PATH nor in --program-dir. \
         `kelson node download --to DIR` gets all but iptables, ip and umount:{lines}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_old_programs_are_named_with_their_source() {
        let old = version("containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1").unwrap();
        assert_eq!((old, major(old), major("v2.4.3"), major("unknown")), ("1.6.20~ds1", 1, 2, u32::MAX));
        let text = explain(&[("kubelet", KUBERNETES.into()), ("runc", "package runc".into())]);
        assert!(
            text.ends_with("\n  kubelet  https://kubernetes.io/releases/download/#binaries\n  runc     package runc")
        );
    }

    #[test]
    fn the_first_folder_wins() {
        let first = tempfile::tempdir().unwrap();
        let second = tempfile::tempdir().unwrap();
        let folders = [first.path().to_path_buf(), second.path().to_path_buf()];
        std::fs::write(second.path().join("runc"), "").unwrap();
        assert_eq!(locate(&folders, "runc"), Some(second.path().join("runc")));
        std::fs::write(first.path().join("runc"), "").unwrap();
        assert_eq!(locate(&folders, "runc"), Some(first.path().join("runc")));
    }
}
