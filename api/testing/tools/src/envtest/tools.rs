//! `kelson tools`: a directory with `kind`, `docker` and `setup-envtest`, and the variables for a Makefile.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_common::shell_words::quote_path;

use super::links::link;
use crate::kind::SUDO_VARIABLE;

/// The value of `ENVTEST_VERSION`. kubebuilder's Makefile replaces `$(ENVTEST)` with a download, unless that is an
/// absolute link to the regular file `$(ENVTEST)-$(ENVTEST_VERSION)`.
const ENVTEST_VERSION: &str = "kelson";

/// Creates the programs, and returns the settings for `eval`. With `uses_sudo`, all clusters of `kind` are root's.
pub fn create(directory: &Path, uses_sudo: bool) -> Result<String> {
    std::fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    let directory = directory.canonicalize()?;
    ensure!(std::env::join_paths([&directory]).is_ok(), "a directory on the PATH has no colon: choose another one");
    // The wrapper passes commands on to the real Docker, which package managers often install as a link.
    let is_wrapper = |target: PathBuf| target.ends_with(format!("docker-{ENVTEST_VERSION}"));
    let docker = directory.join("docker");
    ensure!(
        docker.canonicalize().ok().is_none_or(is_wrapper),
        "{} is another program: choose another directory",
        docker.display()
    );
    let own = quote_path(&std::env::current_exe().context("this program's path")?);
    let sudo = if uses_sudo { format!("env {SUDO_VARIABLE}=true ") } else { String::new() };
    install(&directory, "kind", &format!("{sudo}{own}"))?;
    // It passes most commands on to the user's Docker, so it never runs as root.
    install(&directory, "docker", &own)?;
    let tool = quote_path(&install(&directory, "setup-envtest", &own)?);

    let directory = quote_path(&directory);
    Ok(format!("export PATH={directory}:\"$PATH\"\nexport ENVTEST={tool} ENVTEST_VERSION={ENVTEST_VERSION}"))
}

/// Writes a script that runs the subcommand `name` of `program`, and returns the link to it.
fn install(directory: &Path, name: &str, program: &str) -> Result<PathBuf> {
    let script = directory.join(format!("{name}-{ENVTEST_VERSION}"));
    let text = format!("#!/bin/sh\nexec {program} {name} \"$@\"\n");
    kelson_common::file::replace(&script, text, 0o755).with_context(|| script.display().to_string())?;
    let tool = directory.join(name);
    link(&tool, &script)?;
    Ok(tool)
}
