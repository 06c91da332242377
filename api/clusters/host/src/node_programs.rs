//! The programs for the real nodes of a new test cluster, and the version that follows from them.
//!
//! Programs in folders that the user names are always used. Those of the package and of `PATH` are used if they fit.
//! The others are downloaded.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use kelson_clusters::cluster::version::Version;
use kelson_clusters::test_cluster::{ProxyMode, TestProfile};
use kelson_node::NodePrograms;
use kelson_vm::VmImage;

use crate::downloads::{self, Component};

/// Variable with further folders of programs, separated as in `PATH`.
const PROGRAM_DIR: &str = "KELSON_PROGRAM_DIR";

fn folders_of(variable: &str) -> Vec<PathBuf> {
    let value = std::env::var_os(variable).unwrap_or_default();
    std::env::split_paths(&value).filter_map(|folder| std::path::absolute(folder).ok()).collect()
}

/// Folders of programs, in the order of their precedence.
struct ProgramSearch {
    named: Vec<PathBuf>,
    downloaded: Vec<PathBuf>,
    /// That of the package, and `PATH`. The region may have been started with another environment.
    installed: Vec<PathBuf>,
}

impl ProgramSearch {
    fn new(profile: &TestProfile) -> Result<ProgramSearch> {
        let named = [profile.program_dirs.clone(), folders_of(PROGRAM_DIR)].concat();
        for folder in &named {
            ensure!(folder.is_dir(), "the folder of programs {} does not exist", folder.display());
        }
        let installed = NodePrograms::packaged_folder().into_iter().chain(folders_of("PATH")).collect();
        Ok(ProgramSearch { named, downloaded: Vec::new(), installed })
    }

    fn folders(&self) -> Vec<PathBuf> {
        [&self.named[..], &self.downloaded[..], &self.installed[..]].concat()
    }

    /// The folders with their subfolders for a version, as a node searches them.
    fn folders_for(&self, version: Version) -> Vec<PathBuf> {
        let image = VmImage { program_folders: self.folders(), archives: Vec::new() };
        image.for_version(&version.to_string()).program_folders
    }

    fn kubelet_folder(&self, version: Version) -> Option<PathBuf> {
        self.folders_for(version).into_iter().find(|folder| folder.join("kubelet").is_file())
    }

    /// The version of the kubelet that a cluster gets without a download.
    fn usable_kubelet(&self, asked: &str) -> Result<Option<Version>> {
        let Some(folder) = self.kubelet_folder(Version::resolve_for_tests(asked)?) else { return Ok(None) };
        let found = kubelet_version(&folder.join("kubelet"));

        // A subfolder for the version is the user's choice, too.
        if self.named.contains(&folder) || !self.installed.contains(&folder) {
            return found.map(Some);
        }
        let fits = |found: &Version| found.satisfies(asked) && Version::resolve_for_tests(&found.to_string()).is_ok();
        Ok(found.ok().filter(fits))
    }

    /// Downloads the components that have a missing program, and Kubernetes if `needs_kubelet`.
    fn download(&mut self, version: Version, needs_kubelet: bool) -> Result<()> {
        let missing = NodePrograms::missing(&self.folders_for(version));
        let components = Component::of_node(version);
        for (program, source) in &missing {
            if !components.iter().any(|component| component.programs().contains(program)) {
                bail!("real nodes need the program {program}: install the {source}");
            }
        }

        for component in components {
            let is_kubernetes = component == Component::Kubernetes(version);
            let has_gap = missing.iter().any(|(program, _)| component.programs().contains(program));
            if has_gap || (is_kubernetes && needs_kubelet) {
                let folder = downloads::provide(component).with_context(|| {
                    let other = self.kubelet_folder(version).filter(|_| is_kubernetes && needs_kubelet);
                    let hint = |folder: PathBuf| format!(" ({PROGRAM_DIR}={} uses another one)", folder.display());
                    format!("the nodes need {component}{}", other.map(hint).unwrap_or_default())
                })?;
                self.downloaded.push(folder);
            }
        }
        Ok(())
    }
}

/// Whether the machine has a kubelet that gives its version to a cluster without one.
pub fn has_kubelet(profile: &TestProfile) -> Result<bool> {
    Ok(ProgramSearch::new(profile)?.usable_kubelet("")?.is_some())
}

/// Completes the folders of a profile, and returns the version of the cluster: `asked`, or else that of the kubelet.
/// It needs no root.
pub fn choose(profile: &mut TestProfile, asked: &str) -> Result<Version> {
    let mut search = ProgramSearch::new(profile)?;
    let kubelet = search.usable_kubelet(asked)?;
    let mut version = Version::resolve_for_tests(asked)?;
    match kubelet {
        Some(kubelet) if asked.is_empty() => {
            let same = Version::resolve_for_tests(&kubelet.to_string());
            version = same.context("the cluster would get the kubelet's version; set --kubernetes-version")?;
        }
        Some(kubelet) if kubelet.1 != version.1 => {
            let minor = version.1;
            eprintln!(
                "warning: the control plane is {version}, and the kubelet is {kubelet}. Put kubelet and kube-proxy of \
                 1.{minor} into the subfolder 1.{minor} of a --program-dir or of ${PROGRAM_DIR}. Without such folders \
                 they are downloaded"
            );
        }
        _ => {}
    }

    search.download(version, kubelet.is_none())?;
    let programs = NodePrograms::find(&search.folders_for(version))?;
    if kubelet.is_none() {
        let file = programs.path("kubelet");
        let found = kubelet_version(&file)?;
        ensure!(found == version, "{} is {found}: repair the mirror, and delete that folder", file.display());
    }
    let lacks_nft = profile.kube_proxy_mode == Some(ProxyMode::Nftables) && !programs.path("nft").is_absolute();
    ensure!(!lacks_nft, "the kubeProxyMode nftables needs the program nft of the package nftables");

    profile.program_dirs = search.folders();
    Ok(version)
}

fn kubelet_version(kubelet: &Path) -> Result<Version> {
    let output = Command::new(kubelet).arg("--version").output();
    let output = output.with_context(|| format!("cannot start {}", kubelet.display()))?;

    // Such as `Kubernetes v1.34.3+vendor`.
    let printed = String::from_utf8_lossy(&output.stdout);
    let number = printed.trim().trim_start_matches("Kubernetes v").split(['+', '-']).next();
    number.and_then(Version::parse).with_context(|| format!("`{} --version` prints no version", kubelet.display()))
}
