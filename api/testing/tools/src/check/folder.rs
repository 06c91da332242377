//! The temporary folder of a check, which is removed even after SIGKILL.

use std::cell::Cell;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

/// Waits until all writers of its input have ended.
const CLEANER: &str = r#"trap '' HUP INT TERM; while read -r _; do :; done; exec rm -rf -- "$0""#;

pub(super) struct CheckFolder {
    path: PathBuf,
    cleaner: Child,
    runs: Cell<usize>,
}

impl CheckFolder {
    pub fn create() -> Result<CheckFolder> {
        let created =
            tempfile::Builder::new().prefix("kelson-check-").permissions(PermissionsExt::from_mode(0o700)).tempdir();
        let folder = created.context("cannot create a temporary folder; set TMPDIR")?;
        let mut command = Command::new("sh");
        command.args(["-c", CLEANER]).arg(folder.path()).stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0);

        let cleaner = command.spawn().context("cannot start sh")?;
        Ok(CheckFolder { path: folder.keep(), cleaner, runs: Cell::new(0) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A path for the folder of the next run.
    pub fn next_run(&self) -> PathBuf {
        self.path.join(self.runs.replace(self.runs.get() + 1).to_string())
    }

    /// The folder stays while a process has this descriptor.
    pub fn hold(&self) -> Result<OwnedFd> {
        Ok(self.cleaner.stdin.as_ref().context("the folder is gone")?.as_fd().try_clone_to_owned()?)
    }
}

impl Drop for CheckFolder {
    /// Closes the pipe, and waits for the other holders and the removal.
    fn drop(&mut self) {
        let _ = self.cleaner.wait();
    }
}
