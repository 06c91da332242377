//! The Kubernetes version of the cluster, and the features that the components have in it.

use std::sync::Arc;

use anyhow::Result;
use kelson_kube::{FeatureGates, KubernetesVersion, VersionError};
use kelson_scheduler::configuration::Extensions;
use kelson_wire::store::Store;

use crate::records::RETRY_INTERVAL;

/// The features of each component.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct ComponentFeatures {
    pub api_server: FeatureGates,
    pub controllers: kelson_controllers::Features,
    pub scheduler: kelson_scheduler::Features,
}

impl ComponentFeatures {
    /// The same gates for all.
    pub fn new(gates: FeatureGates) -> ComponentFeatures {
        let is_on = |name: &str| kelson_kube::Gate::named(name).is_some_and(|gate| gates.is_on(gate));
        ComponentFeatures {
            api_server: gates,
            controllers: kelson_controllers::Features::new(gates.emulated_minor(), is_on),
            scheduler: kelson_scheduler::Features::new(gates.emulated_minor(), is_on),
        }
    }
}

/// What this server's flags yield in a minor version.
pub(crate) type FeaturesOfMinor = Arc<dyn Fn(u32) -> Result<ComponentFeatures> + Send + Sync>;

/// What the administrator decides about the version. The cluster's own is known only when the store is open.
pub struct VersionOptions {
    wanted: Option<KubernetesVersion>,
    pub(crate) features: FeaturesOfMinor,
    pub(crate) scheduler_extensions: Extensions,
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
        Ok(VersionOptions { wanted, features: Arc::new(features), scheduler_extensions: Extensions::default() })
    }

    /// Adds the optional plugins and extenders of the scheduler.
    #[must_use]
    pub fn with_scheduler_extensions(self, scheduler_extensions: Extensions) -> VersionOptions {
        VersionOptions { scheduler_extensions, ..self }
    }

    /// Reads the cluster's version, after a move to the wanted one.
    pub(crate) async fn resolve(&self, store: &dyn Store) -> Result<(KubernetesVersion, ComponentFeatures)> {
        let version = loop {
            match KubernetesVersion::of_cluster(store, self.wanted).await {
                Err(error @ VersionError::Store(_)) => {
                    tracing::warn!("waiting for the store; if it is full, omit --kubernetes-version: {error}")
                }
                // Another server has moved the cluster on. This one must still start, as after a crash.
                Err(VersionError::Downgrade(present)) => break present,
                found => break found?,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        if let Some(wanted) = self.wanted.filter(|wanted| *wanted != version) {
            tracing::warn!("the cluster keeps Kubernetes {version}, although --kubernetes-version is {wanted}");
        }
        Ok((version, (self.features)(version.minor)?))
    }
}
