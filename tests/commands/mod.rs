//! The commands as a new user meets them: named clusters, envtest with controllers, tutorials and packages.

mod action;
mod chaos;
mod check;
mod cluster_file;
mod clusters;
mod dev;
mod docker;
mod envtest;
mod forward_proxy;
mod full_store;
mod guards;
mod help;
mod image;
mod kind;
mod kind_contents;
mod plain_nodes;
mod remote_region;
mod run;
mod self_managed;
mod setup;
mod tutorials;
pub mod uninstall;
mod upgrade_check;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::KELSON;

/// Variable with the folder of `make package`. The tests then use the program of its archive.
const PACKAGE: &str = "KELSON_TEST_PACKAGE";

/// A user with an empty home directory. A region in the background ends with it.
struct User {
    folder: TempDir,
}

/// The file of `make package` for this machine with this ending, if the variable names their folder.
fn package(ending: &str) -> Option<PathBuf> {
    let folder = std::env::var_os(PACKAGE).filter(|folder| !folder.is_empty())?;
    let mut files = std::fs::read_dir(folder).expect("the folder of the packages").flatten().map(|entry| entry.path());
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let ending = format!("{architecture}{ending}");
    Some(files.find(|file| file.to_string_lossy().ends_with(&ending)).expect("a package"))
}

impl User {
    fn new() -> User {
        let user = User { folder: tempfile::tempdir().expect("a temporary folder") };
        for name in ["home", "installed/bin"] {
            std::fs::create_dir_all(user.path(name)).expect("a folder");
        }
        match package(".tar.gz") {
            Some(archive) => {
                let mut tar = Command::new("tar");
                succeeds(tar.args(["--strip-components=1", "-xzf"]).arg(archive).current_dir(user.path("installed")));
            }
            None => user.install("kelson", Path::new(KELSON)),
        }
        user
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Puts a program on the user's `PATH`.
    fn install(&self, name: &str, program: &Path) {
        std::os::unix::fs::symlink(program, self.path("installed/bin").join(name)).expect("a link");
    }

    /// A command with no variable of the test's environment, so that it finds no cluster of the machine.
    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.env_clear().env("HOME", self.path("home")).env("TMPDIR", self.path("home"));
        command.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.path("installed/bin").display()));
        // No test downloads from the makers.
        command.env("KELSON_PROGRAM_MIRROR", self.path("mirror"));
        command.current_dir(self.folder.path());
        command
    }

    /// `kelson` with the words of `line`.
    fn kelson(&self, line: &str) -> Command {
        let mut command = self.command(self.path("installed/bin/kelson"));
        command.args(line.split(' '));
        command
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&succeeds(&mut self.kelson(line))).expect("JSON")
    }

    /// Runs a command that must fail, and returns its error.
    #[track_caller]
    fn refusal(&self, line: &str) -> String {
        let output = self.kelson(line).output().expect("kelson starts");
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// The files in the home directory, and the command lines of the processes that have it as theirs.
    fn traces(&self) -> Vec<String> {
        let files = succeeds(self.command("find").args(["home", "!", "-type", "d"]));
        let variable = format!("HOME={}\0", self.path("home").display());
        let processes = std::fs::read_dir("/proc").expect("/proc").flatten().filter_map(|process| {
            let read = |name: &str| std::fs::read_to_string(process.path().join(name)).unwrap_or_default();
            read("environ").contains(&variable).then(|| read("cmdline"))
        });
        files.lines().map(String::from).chain(processes).collect()
    }
}

impl Drop for User {
    fn drop(&mut self) {
        // It fails if no region runs.
        let _ = self.kelson("cloud --stop").output();
    }
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
fn succeeds(command: &mut Command) -> String {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}
