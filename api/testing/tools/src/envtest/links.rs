//! Links to this program and to kubectl.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// Makes a link, in place of an earlier one. Running suites see either the old link or the new one.
pub fn link(at: &Path, target: &Path) -> Result<()> {
    match fs::read_link(at) {
        Ok(found) if found == target => return Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
            bail!("{} is in the way: it is not a link", at.display())
        }
        _ => {}
    }
    let folder = at.parent().unwrap_or(Path::new("."));
    let unfinished = tempfile::Builder::new().make_in(folder, |path| symlink(target, path));
    unfinished.and_then(|link| Ok(link.persist(at)?)).with_context(|| at.display().to_string())
}

/// Gives a directory the three programs that envtest starts. Without `kubectl` it takes the one on the `PATH`.
pub fn link_assets(directory: &Path, kubectl: Option<&Path>) -> Result<()> {
    fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    let own = std::env::current_exe().context("this program's path")?;
    link(&directory.join("etcd"), &own)?;
    link(&directory.join("kube-apiserver"), &own)?;
    match kubectl.map(PathBuf::from).or_else(|| find("kubectl")) {
        Some(kubectl) => link(&directory.join("kubectl"), &kubectl.canonicalize().context("--kubectl")?)?,
        None => eprintln!("no kubectl is on the PATH: install it for suites that call it"),
    }
    Ok(())
}

fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_replaced_and_files_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let kubectl = folder.path().join("real");
        fs::write(&kubectl, "").unwrap();
        let assets = folder.path().join("assets");
        link_assets(&assets, Some(&kubectl)).unwrap();
        link_assets(&assets, Some(&kubectl)).unwrap();
        assert_eq!(fs::read_link(assets.join("kubectl")).unwrap(), kubectl.canonicalize().unwrap());
        fs::remove_file(assets.join("etcd")).unwrap();
        fs::write(assets.join("etcd"), "mine").unwrap();
        assert!(
            link_assets(&assets, Some(&kubectl)).unwrap_err().to_string().ends_with("is in the way: it is not a link")
        );
    }
}
