//! The Kubernetes version of the cluster, and the features that the components have in it.

use std::sync::Arc;

use anyhow::{Result, ensure};
use kelson_kube::{FeatureGates, KubernetesVersion, VersionError};
use kelson_programs::standalone::{controller_features, scheduler_features};
use kelson_scheduler::configuration::Extensions;
use kelson_wire::kube::{Gvr, Https};
use kelson_wire::store::Store;
use serde::Deserialize;

use crate::founding::FoundingOptions;
use crate::monitoring::ports::MetricsPorts;
use crate::records::RETRY_INTERVAL;
use crate::{protocol, stored_objects};

/// Has the version that a server has taken at its start.
pub(crate) const SERVED_PATH: &str = "/version";

/// The features of each component.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct ComponentFeatures {
    pub api_server: FeatureGates,
    pub controllers: kelson_controllers::Features,
    pub scheduler: kelson_scheduler::Features,
    /// Whether each controller acts as its own service account.
    pub(crate) has_controller_accounts: bool,
}

impl ComponentFeatures {
    /// The same gates for all.
    pub fn new(gates: FeatureGates) -> ComponentFeatures {
        ComponentFeatures {
            api_server: gates,
            controllers: controller_features(gates),
            scheduler: scheduler_features(gates),
            has_controller_accounts: true,
        }
    }
}

/// What this server's flags yield in a minor version.
pub(crate) type FeaturesOfMinor = Arc<dyn Fn(u32) -> Result<ComponentFeatures> + Send + Sync>;

/// What the administrator decides about the version. The cluster's own is known only when the store is open.
pub struct VersionOptions {
    pub(crate) wanted: Option<KubernetesVersion>,
    pub(crate) features: FeaturesOfMinor,
    pub(crate) scheduler_extensions: Extensions,
    pub(crate) founding: FoundingOptions,
    pub(crate) metrics_ports: MetricsPorts,
    pub(crate) store_quota_bytes: i64,
}

impl VersionOptions {
    /// `wanted` is the version of a new cluster, or one to move to. `features` gets the cluster's minor version.
    ///
    /// # Errors
    /// If `features` fails for `wanted`.
    pub fn new(
        wanted: Option<KubernetesVersion>,
        features: impl Fn(u32) -> Result<ComponentFeatures> + Send + Sync + 'static,
    ) -> Result<VersionOptions> {
        wanted.map(|wanted| features(wanted.minor)).transpose()?;
        Ok(VersionOptions {
            wanted,
            features: Arc::new(features),
            scheduler_extensions: Extensions::default(),
            founding: FoundingOptions::default(),
            metrics_ports: MetricsPorts::default(),
            store_quota_bytes: kelson_process::store_quota::DEFAULT_BYTES,
        })
    }

    /// Adds the optional plugins and extenders of the scheduler.
    #[must_use]
    pub fn with_scheduler_extensions(self, scheduler_extensions: Extensions) -> VersionOptions {
        VersionOptions { scheduler_extensions, ..self }
    }

    /// Adds the settings of a new cluster.
    #[must_use]
    pub fn with_founding(self, founding: FoundingOptions) -> VersionOptions {
        VersionOptions { founding, ..self }
    }

    /// Adds the addresses of the ports for metrics.
    #[must_use]
    pub fn with_metrics_ports(self, metrics_ports: MetricsPorts) -> VersionOptions {
        VersionOptions { metrics_ports, ..self }
    }

    /// Sets the size in bytes from which the store refuses new data.
    #[must_use]
    pub fn with_store_quota(self, store_quota_bytes: i64) -> VersionOptions {
        VersionOptions { store_quota_bytes, ..self }
    }

    /// Chooses whether each controller acts as its own service account, which is the default.
    #[must_use]
    pub fn with_controller_accounts(self, has_controller_accounts: bool) -> VersionOptions {
        let of_minor = self.features.clone();
        let features = move |minor| of_minor(minor).map(|own| ComponentFeatures { has_controller_accounts, ..own });
        VersionOptions { features: Arc::new(features), ..self }
    }

    /// Reads the cluster's version. Only a new cluster gets the wanted one here.
    pub(crate) async fn recorded(&self, store: &dyn Store) -> Result<KubernetesVersion> {
        loop {
            match self.try_read(store).await {
                Err(error @ VersionError::Store(_)) => tracing::warn!("waiting for the store: {error}"),
                Err(VersionError::Downgrade(present)) => return Ok(present),
                found => return Ok(found?),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_read(&self, store: &dyn Store) -> Result<KubernetesVersion, VersionError> {
        let is_new = store.get(stored_objects::key(&Gvr::NAMESPACES, "", "default")).await?.object.is_none();
        KubernetesVersion::of_cluster(store, self.wanted.filter(|_| is_new)).await
    }

    /// Refuses a flag with which a server that joins would move the cluster.
    pub(crate) fn check_join(&self, present: KubernetesVersion) -> Result<()> {
        ensure!(
            self.wanted.is_none_or(|wanted| wanted.minor <= present.minor),
            "the cluster has Kubernetes {present}, and a join does not move it: use --kubernetes-version {present}"
        );
        Ok(())
    }
}

/// Refuses a move that goes back, or skips a minor version.
pub(crate) fn check_step(present: KubernetesVersion, wanted: KubernetesVersion) -> Result<(), VersionError> {
    match wanted.minor.checked_sub(present.minor) {
        None => Err(VersionError::Downgrade(present)),
        Some(0 | 1) => Ok(()),
        Some(_) => Err(VersionError::Skip(present)),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct VersionDocument {
    git_version: String,
}

/// The version at [`SERVED_PATH`] or [`protocol::KUBERNETES_PATH`] of a server.
pub(crate) async fn fetch_version(server: &Https, path: &str) -> Result<KubernetesVersion> {
    let document: VersionDocument = protocol::get(server, path).await?;
    let release = document.git_version.split('+').next().unwrap_or_default();
    Ok(release.parse().map_err(|_| VersionError::UnsupportedRecord(release.into()))?)
}
