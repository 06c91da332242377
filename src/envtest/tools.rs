//! `kelson tools`: a directory with `kind` and `setup-envtest`, and the variables that make a Makefile use them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use kelson_common::shell_words::quote_path;

use super::links::link;

/// The value of `ENVTEST_VERSION`. kubebuilder's Makefile replaces `$(ENVTEST)` with a download, unless that is an
/// absolute link to the regular file `$(ENVTEST)-$(ENVTEST_VERSION)`.
const ENVTEST_VERSION: &str = "kelson";
/// Keeps the user's kubeconfig and programs. The clusters are root's, as those of `sudo kelson cluster create`.
const SUDO: &str = "sudo -E env PATH=\"$PATH:/usr/sbin:/sbin\" HOME=\"$HOME\" XDG_DATA_HOME=\"$(echo ~root)/.local/share\" \
                    KELSON_KIND_OWNER=\"$(id -u):$(id -g)\" ";

/// Options of `kelson tools`.
#[derive(Args)]
pub struct Tools {
    /// The directory; it is created. Links in it are replaced.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Run `kind` through sudo, because real nodes need root. Kubeconfigs and exported logs stay yours.
    #[arg(long)]
    sudo: bool,
}

impl Tools {
    /// Creates the programs, and prints the settings for `eval`.
    pub fn run(&self) -> Result<()> {
        std::fs::create_dir_all(&self.directory).with_context(|| self.directory.display().to_string())?;
        let directory = self.directory.canonicalize()?;
        ensure!(std::env::join_paths([&directory]).is_ok(), "a directory on the PATH has no colon: choose another one");
        let own = std::env::current_exe().context("this program's path")?;
        let own = quote_path(&own);
        let sudo = if self.sudo { SUDO } else { "" };
        install(&directory, "kind", &format!("{sudo}{own}"))?;
        let tool = install(&directory, "setup-envtest", &own)?;

        println!("export PATH={}:\"$PATH\"", quote_path(&directory));
        println!("export ENVTEST={} ENVTEST_VERSION={ENVTEST_VERSION}", quote_path(&tool));
        Ok(())
    }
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
