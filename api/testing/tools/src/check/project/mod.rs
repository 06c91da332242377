//! A project in the layout of kubebuilder or the Operator SDK: its manifests, its manager and its samples.

mod installation;
mod manager;
mod samples;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::json;

use self::installation::Installation;
pub(super) use self::manager::build_manager;
pub(super) use self::samples::Sample;
use super::draft::{Draft, relative};
use super::kustomize::CONFIG;

pub(super) struct Project {
    root: PathBuf,
    installation: Installation,
}

impl Project {
    /// Reads the project in the current folder. Temporary files go below `scratch`.
    pub async fn read(scratch: &Path) -> Result<Project> {
        let root = std::env::current_dir()?;
        ensure!(
            root.join(CONFIG).is_dir(),
            "this folder has no {CONFIG}/; go to the root of a kubebuilder project, or name a --scenario"
        );
        Ok(Project { installation: Installation::find(&root.join(CONFIG), scratch).await?, root })
    }

    /// One sample for each kind that has one, and remarks on the rest.
    pub fn samples(&self) -> Result<(Vec<Sample>, Vec<String>)> {
        samples::find(&self.root, &self.installation)
    }

    /// A scenario in `folder` without steps, which installs the project and the namespaces of some samples.
    pub fn draft(&self, folder: &Path, samples: &[Sample]) -> Draft {
        let Installation { folders, manager, .. } = &self.installation;
        let mut draft = Draft::default();
        let mut operator = json!({"pod": format!("deployment/{}", manager.name), "namespace": manager.namespace});
        if let Some(fields) = operator.as_object_mut() {
            fields.insert("container".into(), manager.container.as_str().into());
            // Since 1.35, client-go otherwise makes no reads that may be stale.
            fields.insert("env".into(), json!({"KUBE_FEATURE_WatchListClient": "false"}));
        }
        draft.set("operator", operator);

        draft.set("simulation", json!({"probeDelays": false}));
        if self.installation.allows_exec() {
            draft.set("simulation", json!({"probeDelays": false, "exec": [{"command": "*"}]}));
            let remark = "The operator may run commands in pods. All succeed without output; see simulation.exec.";
            draft.remarks.push(remark.into());
        }

        let namespace = self.installation.watched_namespace();
        draft.set("namespace", namespace);
        let mut namespaces = BTreeSet::from_iter(samples.iter().map(|sample| sample.namespace.as_str()));
        namespaces.extend([namespace, &manager.namespace]);
        namespaces.retain(|name| *name != "default" && !self.installation.has_namespace(name));

        let create = |name| json!({"apply": {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}});
        let install = folders.iter().map(|path| json!({"apply": relative(path, folder)}));
        draft.set("setup", Vec::from_iter(namespaces.into_iter().map(create).chain(install)));
        draft
    }
}
