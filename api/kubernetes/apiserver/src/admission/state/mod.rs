//! What admission keeps between requests. Nothing here knows a request.

mod derived;
pub mod limit_ranges;
pub mod priority_classes;
mod quota_locks;

use std::sync::Arc;

use kelson_generic::admission::AdmissionConfig;
use kelson_generic::webhook::HttpClient;

use super::dynamic::CompiledHooks;
use super::pod_security::policy::Policy;
use super::{Plugin, PluginSet};
use crate::cluster::ClusterState;
use derived::Derived;
use limit_ranges::LimitRanges;
use priority_classes::PriorityClasses;
use quota_locks::QuotaLocks;

pub use derived::Computed;

/// The plugins that run, and what they have computed from cached objects.
pub struct AdmissionState {
    pub plugins: PluginSet,
    pub(super) settings: AdmissionConfig,
    /// The Pod Security of a namespace without labels.
    pub(super) default_policy: Policy,
    pub(super) priority_classes: Derived<PriorityClasses>,
    pub(super) limit_ranges: Derived<LimitRanges>,
    pub(super) quota_locks: QuotaLocks,
    pub(super) hooks: Derived<CompiledHooks>,
}

impl AdmissionState {
    /// # Errors
    /// The mistakes in the settings of the plugins.
    pub fn new(plugins: PluginSet, cluster: &ClusterState) -> Result<AdmissionState, String> {
        let runs = |name: &str| Plugin::parse(name).is_some_and(|plugin| plugins.has(plugin));
        let http: Arc<dyn HttpClient> = cluster.outbound.clone();
        let settings = AdmissionConfig::load(cluster.config.admission.as_ref(), &runs, &http)?;
        Ok(AdmissionState {
            plugins,
            default_policy: Policy::of_defaults(&settings.pod_security.defaults)?,
            settings,
            priority_classes: Derived::default(),
            limit_ranges: Derived::default(),
            quota_locks: QuotaLocks::default(),
            hooks: Derived::default(),
        })
    }

    /// Whether the settings make the admission of a pod depend on more than the pod and cached objects.
    pub(super) fn admits_each_pod(&self) -> bool {
        let settings = &self.settings;
        settings.image_policy.is_some()
            || !settings.limited_resources.is_empty()
            || !settings.pod_security.exemptions.usernames.is_empty()
    }
}
