//! What admission keeps between requests.

mod derived;
pub mod limit_ranges;
pub mod manifests;
mod open_charges;
pub mod priority_classes;
mod quota_locks;

use std::sync::Arc;

use kelson_generic::admission::AdmissionConfig;
use kelson_generic::webhook::HttpClient;
use kelson_schema::features::Gate;

use super::chain::{Chain, Table};
use super::dynamic::CompiledHooks;
use super::metrics::AdmissionMetrics;
use super::pod_security::policy::Policy;
use super::{Plugin, PluginSet};
use crate::cluster::ClusterState;
use derived::Derived;
use limit_ranges::LimitRanges;
use manifests::StaticManifests;
use open_charges::OpenCharges;
use priority_classes::PriorityClasses;
use quota_locks::QuotaLocks;

pub use derived::Computed;

/// The plugins that run, and what they have computed from cached objects.
pub struct AdmissionState {
    pub(super) plugins: PluginSet,
    pub(super) chain: Chain,
    pub(super) settings: AdmissionConfig,
    /// The Pod Security of a namespace without labels.
    pub(super) default_policy: Policy,
    pub(super) priority_classes: Derived<PriorityClasses>,
    pub(super) limit_ranges: Derived<LimitRanges>,
    pub(super) quota_locks: QuotaLocks,
    pub(crate) open_charges: OpenCharges,
    pub(super) hooks: Derived<CompiledHooks>,
    pub manifests: Arc<StaticManifests>,
    pub metrics: AdmissionMetrics,
}

impl AdmissionState {
    /// # Errors
    /// The mistakes in the settings of the plugins.
    pub fn new(plugins: PluginSet, table: Table, cluster: &ClusterState) -> Result<AdmissionState, String> {
        let runs = |name: &str| Plugin::parse(name).is_some_and(|plugin| plugins.has(plugin));
        let http: Arc<dyn HttpClient> = cluster.outbound.clone();
        let file = cluster.config.admission.as_ref();
        let (settings, folders) = if cluster.config.features.is_on(Gate::ManifestBasedAdmissionControlConfig) {
            AdmissionConfig::load_with_manifests(file, &runs, &http)?
        } else {
            (AdmissionConfig::load(file, &runs, &http)?, [].into())
        };
        Ok(AdmissionState {
            plugins,
            chain: Chain::new(table, plugins),
            default_policy: Policy::of_defaults(&settings.pod_security.defaults)?,
            settings,
            priority_classes: Derived::default(),
            limit_ranges: Derived::default(),
            quota_locks: QuotaLocks::default(),
            open_charges: OpenCharges::default(),
            hooks: Derived::default(),
            metrics: AdmissionMetrics::default(),
            manifests: Arc::new(StaticManifests::load(folders)?),
        })
    }
}
