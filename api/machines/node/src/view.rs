//! A node as another process on its machine sees it: its logs and its images.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::daemon::failure_file;
use crate::files::NodeLayout;
use crate::programs::NodePrograms;
use crate::runtime::ContainerRuntime;

impl NodeLayout {
    /// The folder with the logs of the node's programs, and with those of its containers in `pods`.
    pub fn logs(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// Whether a node in a new folder has imported its first images. The kubelet starts after that.
    pub fn has_started_kubelet(&self) -> bool {
        self.log("kubelet").exists()
    }

    /// The error of a program that has ended several times in a row since the folder was made.
    pub fn failure(&self) -> Option<String> {
        let reason = |program| std::fs::read_to_string(failure_file(&self.log(program))).ok();
        ["containerd", "kubelet", "kube-proxy"].into_iter().filter_map(reason).find(|reason| !reason.is_empty())
    }

    /// Imports an archive into the running node, and returns the names of its images. `id` is a word that no other
    /// archive of the node has.
    ///
    /// # Errors
    /// The file is no archive of images for this architecture, or containerd does not answer.
    pub async fn import_images(&self, programs: &NodePrograms, archive: &Path, id: &str) -> Result<Vec<String>> {
        ContainerRuntime::new(programs, self).import_as(archive, id).await
    }

    /// The table of the running node's images.
    ///
    /// # Errors
    /// containerd does not answer.
    pub async fn image_table(&self, programs: &NodePrograms) -> Result<String> {
        ContainerRuntime::new(programs, self).call(&["images", "list"]).await
    }
}
