//! Calls to the node's containerd through `ctr`: images, and the end of all containers.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::time::Instant;

use crate::files::NodeLayout;
use crate::programs::NodePrograms;

/// Time between two calls that wait for a state of containerd.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest start of containerd.
const START: Duration = Duration::from_secs(60);
/// Longest time until all containers have ended.
const END: Duration = Duration::from_secs(30);

/// Keeps the kubelet from deleting an image that no pod uses: a registry may not have it.
const PINNED: &str = "io.cri-containerd.pinned=pinned";
/// Label of an image with the archive that it came from.
const ARCHIVE: &str = "kelson.dev/archive";

/// The containerd of a node.
pub struct ContainerRuntime {
    ctr: PathBuf,
    socket: String,
}

impl ContainerRuntime {
    pub fn new(programs: &NodePrograms, layout: &NodeLayout) -> ContainerRuntime {
        ContainerRuntime { ctr: programs.path("ctr"), socket: layout.socket() }
    }

    /// Runs `ctr` in the namespace of Kubernetes, and returns its output.
    pub async fn call(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.ctr);
        command.args(["--address", &self.socket, "--namespace", "k8s.io"]).args(arguments);
        command.env_clear().envs(crate::environment::inherited()).stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await.with_context(|| format!("cannot start {}", self.ctr.display()))?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "ctr {}: {}", arguments.join(" "), printed.trim());
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Waits until containerd answers.
    ///
    /// # Errors
    /// It does not within a minute.
    pub async fn started(&self) -> Result<()> {
        let deadline = Instant::now() + START;
        loop {
            match self.call(&["version"]).await {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() > deadline => return Err(error).context("containerd does not start"),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Whether containerd runs.
    pub async fn answers(&self) -> bool {
        self.call(&["version"]).await.is_ok()
    }

    /// Imports the images of an archive.
    ///
    /// # Errors
    /// The file is no archive of images.
    pub async fn import(&self, archive: &Path) -> Result<()> {
        let file = archive.display().to_string();
        self.call(&["images", "import", "--label", PINNED, &file]).await.map(drop)
    }

    /// [`Self::import`] that returns the names of the images. It finds them by a label with the value `id`.
    pub async fn import_as(&self, archive: &Path, id: &str) -> Result<Vec<String>> {
        let file = archive.display().to_string();
        self.call(&["images", "import", "--label", PINNED, "--label", &format!("{ARCHIVE}={id}"), &file]).await?;

        let names = self.call(&["images", "list", "--quiet", &format!("labels.\"{ARCHIVE}\"=={id}")]).await?;
        Ok(names.lines().filter(|name| !name.starts_with("sha256:")).map(String::from).collect())
    }

    /// Whether an image of this name is present.
    ///
    /// # Errors
    /// containerd does not answer.
    pub async fn has_image(&self, name: &str) -> Result<bool> {
        Ok(self.call(&["images", "list", "--quiet"]).await?.lines().any(|line| line == name))
    }

    /// Kills all containers and waits for their end.
    ///
    /// # Errors
    /// Some still run after 30 s.
    pub async fn end_containers(&self) -> Result<()> {
        let deadline = Instant::now() + END;
        loop {
            let tasks = self.call(&["tasks", "list"]).await?;
            let running: Vec<&str> = running(&tasks).collect();
            if running.is_empty() {
                return Ok(());
            }
            ensure!(Instant::now() <= deadline, "{} containers still run", running.len());
            for task in running {
                // It may have ended since.
                let _ = self.call(&["tasks", "kill", "--signal", "SIGKILL", task]).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// IDs in a table with the columns task, process and status.
fn running(tasks: &str) -> impl Iterator<Item = &str> {
    let lines = tasks.lines().skip(1).filter(|line| !line.trim_end().ends_with("STOPPED"));
    lines.filter_map(|line| line.split_whitespace().next())
}

#[cfg(test)]
mod tests {
    #[test]
    fn stopped_tasks_are_left_alone() {
        let tasks = "TASK    PID    STATUS    \na1      17     RUNNING\nb2      18     STOPPED\n";
        assert_eq!(super::running(tasks).collect::<Vec<_>>(), ["a1"]);
    }
}
