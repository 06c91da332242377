//! `kelson envtest`: a directory with the three programs that envtest starts, as links.

mod components;
mod selection;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;

pub use components::Components;
use selection::{Selection, VARIABLE};

/// Options of `kelson envtest`.
#[derive(Args)]
pub struct Envtest {
    /// The directory; it is created. Links in it are replaced.
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// The kubectl to link [default: the one on the PATH].
    #[arg(long, value_name = "FILE")]
    pub kubectl: Option<PathBuf>,
    /// Check this value of KELSON_ENVTEST, and print its export, too. It lists what runs beside the API server: all,
    /// controllers, names of controllers, scheduler, nodes or nodes=N. A minus before a name leaves it out.
    #[arg(long, value_name = "LIST", allow_hyphen_values = true)]
    pub with: Option<String>,
}

/// Creates the links, and prints the setting for the tests.
///
/// # Errors
/// If a file that is no link is in the way.
pub fn run(options: &Envtest) -> Result<()> {
    options.with.as_deref().map(Selection::parse).transpose().context("--with")?;
    let directory = &options.directory;
    fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    let own = std::env::current_exe().context("this program's path")?;
    link(&directory.join("etcd"), &own)?;
    link(&directory.join("kube-apiserver"), &own)?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let kubectl = options.kubectl.clone().or_else(|| find(std::env::split_paths(&path), "kubectl"));
    match kubectl {
        Some(kubectl) => link(&directory.join("kubectl"), &kubectl.canonicalize().context("--kubectl")?)?,
        None => eprintln!("no kubectl is on the PATH: suites that call it need --kubectl"),
    }
    print_export("KUBEBUILDER_ASSETS", &directory.canonicalize()?.display().to_string());
    if let Some(list) = &options.with {
        print_export(VARIABLE, list);
    }
    Ok(())
}

/// Prints a line for `eval`.
fn print_export(name: &str, value: &str) {
    println!("export {name}={}", kelson_common::shell_words::quote(value));
}

fn find(directories: impl Iterator<Item = PathBuf>, name: &str) -> Option<PathBuf> {
    directories.map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// Makes a link, in place of an earlier one.
fn link(at: &Path, target: &Path) -> Result<()> {
    match fs::symlink_metadata(at) {
        Ok(found) if found.is_symlink() => fs::remove_file(at)?,
        Ok(_) => bail!("{} is in the way: it is no link", at.display()),
        Err(_) => {}
    }
    symlink(target, at).with_context(|| at.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_replaced_and_files_are_not() {
        let folder = tempfile::tempdir().unwrap();
        let kubectl = folder.path().join("real");
        fs::write(&kubectl, "").unwrap();
        let options = Envtest { directory: folder.path().join("assets"), kubectl: Some(kubectl.clone()), with: None };
        run(&options).unwrap();
        run(&options).unwrap();
        assert_eq!(fs::read_link(options.directory.join("kubectl")).unwrap(), kubectl.canonicalize().unwrap());
        fs::remove_file(options.directory.join("etcd")).unwrap();
        fs::write(options.directory.join("etcd"), "mine").unwrap();
        assert!(run(&options).unwrap_err().to_string().ends_with("is in the way: it is no link"));
    }
}
