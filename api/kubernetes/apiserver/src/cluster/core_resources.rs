//! The built-in resources that the gateway reads, found once at its start.

use std::sync::Arc;

use crate::registry::{Catalog, Served};

/// Built-in resources that the gateway itself uses.
pub(crate) struct CoreResources {
    /// Webhook configurations, admission policies and their bindings, as far as they are served.
    pub admission: Vec<Arc<Served>>,
    pub definitions: Arc<Served>,
    pub disruption_budgets: Arc<Served>,
    pub endpoint_slices: Arc<Served>,
    pub endpoints: Arc<Served>,
    pub ingress_classes: Arc<Served>,
    pub ip_addresses: Arc<Served>,
    pub limit_ranges: Arc<Served>,
    pub namespaces: Arc<Served>,
    pub nodes: Arc<Served>,
    pub pods: Arc<Served>,
    pub priority_classes: Arc<Served>,
    pub resource_quotas: Arc<Served>,
    pub runtime_classes: Arc<Served>,
    pub secrets: Arc<Served>,
    pub service_accounts: Arc<Served>,
    pub service_cidrs: Arc<Served>,
    pub services: Arc<Served>,
    pub storage_classes: Arc<Served>,
}

impl CoreResources {
    /// `None` if one of them is not in the catalog.
    pub fn of(catalog: &Catalog) -> Option<CoreResources> {
        let core = |plural| catalog.find("", "v1", plural).cloned();
        let admission =
            catalog.all().filter(|served| served.resource.api_version() == "admissionregistration.k8s.io/v1");
        Some(CoreResources {
            admission: admission.cloned().collect(),
            definitions: catalog.find("apiextensions.k8s.io", "v1", "customresourcedefinitions").cloned()?,
            disruption_budgets: catalog.find("policy", "v1", "poddisruptionbudgets").cloned()?,
            endpoint_slices: catalog.find("discovery.k8s.io", "v1", "endpointslices").cloned()?,
            endpoints: core("endpoints")?,
            ingress_classes: catalog.find("networking.k8s.io", "v1", "ingressclasses").cloned()?,
            ip_addresses: catalog.find("networking.k8s.io", "v1", "ipaddresses").cloned()?,
            limit_ranges: core("limitranges")?,
            namespaces: core("namespaces")?,
            nodes: core("nodes")?,
            pods: core("pods")?,
            priority_classes: catalog.find("scheduling.k8s.io", "v1", "priorityclasses").cloned()?,
            resource_quotas: core("resourcequotas")?,
            runtime_classes: catalog.find("node.k8s.io", "v1", "runtimeclasses").cloned()?,
            secrets: core("secrets")?,
            service_accounts: core("serviceaccounts")?,
            service_cidrs: catalog.find("networking.k8s.io", "v1", "servicecidrs").cloned()?,
            services: core("services")?,
            storage_classes: catalog.find("storage.k8s.io", "v1", "storageclasses").cloned()?,
        })
    }
}
