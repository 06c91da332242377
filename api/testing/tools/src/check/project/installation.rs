//! Finds the kustomizations that install an operator, and the operator's container among their objects.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use kelson_common::sort;
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::apps::Deployment;
use kelson_objects::core::Container;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::rbac::ClusterRole;
use serde_json::Value;

use crate::check::kustomize;

/// Folders of `config` with samples, and with the parts of a bundle for the Operator Lifecycle Manager.
const OTHER_FOLDERS: [&str; 3] = ["samples", "manifests", "scorecard"];
/// Most kustomizations that are built in the search.
const MAX_CANDIDATES: usize = 24;
const MANAGER: &str = "manager";
/// The variable with which the Operator SDK limits an operator to some namespaces.
const WATCH_NAMESPACE: &str = "WATCH_NAMESPACE";

pub(super) struct Installation {
    /// What the setup applies, in this order.
    pub folders: Vec<PathBuf>,
    pub manager: Manager,
    objects: Vec<Value>,
}

/// The operator's Deployment and container.
pub(super) struct Manager {
    pub namespace: String,
    pub name: String,
    pub container: String,
    /// The namespace to which its variables limit it.
    watched: Option<String>,
}

fn of_kind<'a, T: Object + 'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a T> {
    objects.iter().filter(move |object| PartialObjectMetadata::of(object).kind() == kind).map(T::of)
}

fn has_kind(objects: &[Value], kind: &str) -> bool {
    of_kind::<Value>(objects, kind).next().is_some()
}

impl Installation {
    /// Takes `default` if it has the Deployment and its rights, and otherwise the shallowest kustomization that has.
    pub async fn find(config: &Path, scratch: &Path) -> Result<Installation> {
        let usual = config.join("default");
        let mut files = kustomize::files_below(config)?;
        files.retain(|file| kustomize::is_kustomization(file));
        files.retain(|file| !OTHER_FOLDERS.iter().any(|name| file.starts_with(config.join(name))));
        let mut folders = Vec::from_iter(files.iter().filter_map(|file| file.parent()));
        sort::by_key(&mut folders, |folder| (*folder != usual, folder.components().count()));

        let mut first_error = None;
        for folder in folders.into_iter().take(MAX_CANDIDATES) {
            let objects = match kustomize::build(folder, scratch).await {
                Ok(manifests) => Vec::from_iter(manifests.into_iter().map(|manifest| manifest.object)),
                Err(error) if folder == usual => return Err(error),
                Err(error) => {
                    first_error.get_or_insert(error);
                    continue;
                }
            };
            let has_rights = has_kind(&objects, "ClusterRoleBinding") || has_kind(&objects, "RoleBinding");
            if let Some(manager) = Manager::find(&objects).filter(|_| has_rights) {
                let installation = Installation { folders: vec![folder.into()], manager, objects };
                return installation.with_definitions(&config.join("crd"), scratch).await;
            }
        }
        let advice =
            "no kustomization in config/ has the operator's Deployment with a role binding; write a --scenario";
        Err(first_error.map_or_else(|| anyhow!(advice), |error| error.context(advice)))
    }

    /// Some projects leave their definitions to `make install`.
    async fn with_definitions(mut self, folder: &Path, scratch: &Path) -> Result<Installation> {
        if self.definitions().next().is_none() && kustomize::has_kustomization(folder) {
            let manifests = kustomize::build(folder, scratch).await.context("the CustomResourceDefinitions")?;
            self.objects.extend(manifests.into_iter().map(|manifest| manifest.object));
            self.folders.insert(0, folder.into());
        }
        Ok(self)
    }

    pub fn definitions(&self) -> impl Iterator<Item = &CustomResourceDefinition> {
        of_kind(&self.objects, "CustomResourceDefinition")
    }

    pub fn has_namespace(&self, name: &str) -> bool {
        of_kind::<PartialObjectMetadata>(&self.objects, "Namespace").any(|object| object.metadata().name() == name)
    }

    /// A namespace in which the operator sees objects.
    pub fn watched_namespace(&self) -> &str {
        let usual = if has_kind(&self.objects, "ClusterRoleBinding") { "default" } else { &self.manager.namespace };
        self.manager.watched.as_deref().unwrap_or(usual)
    }

    /// Whether a role allows commands in pods.
    pub fn allows_exec(&self) -> bool {
        let roles = of_kind::<ClusterRole>(&self.objects, "ClusterRole").chain(of_kind(&self.objects, "Role"));
        roles.flat_map(|role| role.rules().iter()).any(|rule| rule.resources().contains("pods/exec"))
    }
}

impl Manager {
    /// The container that is called `manager` or runs a program of that name, or else the only one.
    fn find(objects: &[Value]) -> Option<Manager> {
        let mut all = Vec::new();
        for deployment in of_kind::<Deployment>(objects, "Deployment") {
            all.extend(deployment.spec().template().spec().containers().iter().map(|one| (deployment, one)));
        }
        all.retain(|(_, container)| container.name() != "kube-rbac-proxy");
        let is_manager = |container: &Container| {
            let program = container.command().first().unwrap_or_default();
            container.name() == MANAGER || Path::new(program).ends_with(MANAGER)
        };
        let only = all.first().filter(|_| all.len() == 1);
        let (deployment, container) = all.iter().find(|(_, container)| is_manager(container)).or(only)?;

        let namespace = Some(deployment.metadata().namespace()).filter(|name| !name.is_empty()).unwrap_or("default");
        let variable = container.env().iter().find(|variable| variable.name() == WATCH_NAMESPACE);
        let watched = variable.and_then(|variable| match variable.value_from().field_ref().field_path() {
            "metadata.namespace" => Some(namespace),
            _ => variable.value().split(',').next().filter(|name| !name.is_empty()),
        });
        Some(Manager {
            namespace: namespace.into(),
            name: deployment.metadata().name().into(),
            container: container.name().into(),
            watched: watched.map(String::from),
        })
    }
}
