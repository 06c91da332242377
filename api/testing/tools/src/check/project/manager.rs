//! Builds the operator's program.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use tokio::process::Command;

/// The main package since kubebuilder 4, before it, and in the first layouts of both tools.
const PACKAGES: [&str; 3] = ["./cmd", ".", "./cmd/manager"];
/// Where `make build` puts the program.
const BUILT: &str = "bin/manager";

/// Builds the project in the current folder into `target`, and returns the program. An existing one may be older than
/// the source, and so serves only if none can be built.
pub(in crate::check) async fn build_manager(target: &Path) -> Result<PathBuf> {
    let Some(package) = PACKAGES.into_iter().find(|package| Path::new(package).join("main.go").is_file()) else {
        return existing("there is no main.go in cmd, in this folder or in cmd/manager");
    };
    let program = target.join("manager");
    let mut command = Command::new("go");
    command.args(["build", "-o"]).arg(&program).arg(package);
    command.stdin(Stdio::null()).stdout(std::io::stderr()).kill_on_drop(true);

    let mut child = match command.spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => return existing("go is not on the PATH"),
        child => child.context("cannot start go")?,
    };
    eprintln!("building the operator: go build {package}");
    ensure!(
        child.wait().await?.success(),
        "`go build {package}` failed; correct that, or name a program with --operator"
    );
    Ok(program)
}

fn existing(why: &str) -> Result<PathBuf> {
    if !Path::new(BUILT).is_file() {
        bail!("cannot build the operator: {why}; name its program with --operator");
    }
    eprintln!("using {BUILT} as it is, because {why}");
    Ok(std::path::absolute(BUILT)?)
}
