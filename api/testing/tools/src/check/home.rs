//! Keeps commands and recorded tests away from the user's own clusters. Many open `~/.kube/config` by its path.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use anyhow::{Context, Result};

use crate::run::mounts;

/// The home directory of commands. That of the setup is in the folder of the check, and each run has its own.
const HOME: &str = "user-home";
const KUBE: &str = ".kube";
/// The file in the folder of a run that takes the place of the user's kubeconfigs.
const COVER: &str = "cover.kubeconfig";

/// Returns a home directory with this kubeconfig, and with links to everything else in the user's, such as the caches
/// of Go and Helm. A run also finds what the setup has added.
pub(super) fn prepare(folder: &Path, is_setup: bool, kubeconfig: &Path) -> io::Result<PathBuf> {
    let of_setup = folder.with_file_name(HOME);
    let home = if is_setup { of_setup.clone() } else { folder.join(HOME) };
    if !home.exists() {
        let source = if of_setup.exists() { Some(of_setup) } else { env::home_dir() };
        fs::create_dir_all(home.join(KUBE))?;
        let entries = source.and_then(|source| fs::read_dir(source).ok()).into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.file_name() != KUBE) {
            symlink(std::path::absolute(entry.path())?, home.join(entry.file_name()))?;
        }
    }
    fs::copy(kubeconfig, home.join(KUBE).join("config"))?;
    fs::copy(kubeconfig, folder.join(COVER))?;
    Ok(home)
}

/// Shows this process and its children the kubeconfig of [`prepare`] at the absolute paths of the user's own. The
/// process must have one thread.
pub(super) fn cover_kubeconfigs(folder: &Path) -> Result<()> {
    let mut files = Vec::from_iter(env::split_paths(&env::var_os("KUBECONFIG").unwrap_or_default()));
    files.extend(env::home_dir().map(|home| home.join(KUBE).join("config")));
    files.retain(|file| file.is_file());
    if files.is_empty() {
        return Ok(());
    }
    let cover = folder.join(COVER);
    fs::write(&cover, "")
        .and_then(|()| mounts::enter_namespaces())
        .and_then(|()| files.iter().try_for_each(|file| mounts::bind(&cover, file)))
        .context("cannot hide your kubeconfig from the test; allow mounts in user namespaces, or use --host-network")
}
