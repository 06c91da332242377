//! The real docker.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

pub const ABOUT: &str = "Kelson's docker has exec, cp, inspect, ps and network for the running real nodes of `kelson \
                         kind`. It passes all other commands to the next docker on the PATH.";
/// The names of this program, and of the script that `kelson tools` writes.
const OWN_NAMES: [&str; 2] = ["kelson", "docker-kelson"];

/// What has become of a command.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// With the exit status.
    Done(u8),
    /// It concerns nothing of Kelson.
    ForEngine,
}

/// The first `docker` on the `PATH` that is not Kelson.
pub fn find() -> Result<PathBuf> {
    let own = std::env::current_exe().context("this program's path")?;
    let is_real = |file: &Path| {
        let is_program = file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0);
        is_program && file != own && !OWN_NAMES.iter().any(|name| file.ends_with(name))
    };

    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut files = std::env::split_paths(&path).map(|folder| folder.join("docker"));
    let found = files.find(|file| file.canonicalize().is_ok_and(|target| is_real(&target)));
    found.with_context(|| format!("the PATH has no docker for this command: install it. {ABOUT}"))
}

/// Runs it with the last `count` arguments of this process, byte for byte. It returns only the reason for a failure.
pub fn replace_process(count: usize) -> anyhow::Error {
    let arguments = std::env::args_os();
    let skipped = arguments.len().saturating_sub(count);
    match find() {
        Ok(file) => {
            let error = Command::new(&file).args(arguments.skip(skipped)).exec();
            anyhow::Error::from(error).context(format!("cannot start {}", file.display()))
        }
        Err(error) => error,
    }
}

/// Its standard output.
pub fn output(arguments: &[&str]) -> Result<String> {
    let file = find()?;
    let output = Command::new(&file).args(arguments).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot start {}", file.display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Its document of a `container` or a `network`, or of whatever has that name.
pub fn inspect(kind: Option<&str>, name: &str) -> Result<Value> {
    let arguments: Vec<&str> = kind.into_iter().chain(["inspect", "--", name]).collect();
    let documents: Vec<Value> = serde_json::from_str(&output(&arguments)?).context("the output of docker inspect")?;
    documents.into_iter().next().with_context(|| format!("No such object: {name}"))
}
