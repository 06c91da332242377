//! The application routing add-on: its ingress class, and the Service whose address its Ingresses get.

use kelson_wire::kube::Gvr;
use serde_json::json;

use super::Cluster;
use super::addons::{SystemObject, cluster_scoped, namespaced, object};
use super::documents::{ManagedClusterProperties, WebAppRouting};

pub const CLASS: &str = "webapprouting.kubernetes.azure.com";
pub const NAMESPACE: &str = "app-routing-system";
pub const SERVICE: &str = "nginx";

const GROUP: &str = "networking.k8s.io";
pub const INGRESSES: Gvr = namespaced(GROUP, "ingresses", "Ingress");
const CLASSES: Gvr = cluster_scoped(GROUP, "ingressclasses", "IngressClass");

impl Cluster {
    /// The settings of the add-on, while that is on.
    pub(crate) fn app_routing(&self) -> Option<&WebAppRouting> {
        Some(self.properties.ingress_profile().web_app_routing()).filter(|settings| settings.enabled())
    }

    fn ingress_controller_type(&self) -> Option<&str> {
        Some(self.app_routing()?.nginx().default_ingress_controller_type())
    }

    /// Whether the add-on is on, with its default controller.
    pub(crate) fn has_ingress_class(&self) -> bool {
        self.ingress_controller_type().is_some_and(|kind| kind != "None")
    }
}

pub fn namespace() -> SystemObject {
    object(Gvr::NAMESPACES, NAMESPACE, false, json!({}))
}

/// What exists while [`Cluster::has_ingress_class`] holds.
pub fn objects(cluster: &Cluster) -> [SystemObject; 2] {
    let is_internal = cluster.ingress_controller_type() == Some("Internal");
    let annotations = json!({"service.beta.kubernetes.io/azure-load-balancer-internal": is_internal.to_string()});
    let ports = json!([{"name": "http", "port": 80}, {"name": "https", "port": 443}]);
    let service = json!({
        "metadata": {"namespace": NAMESPACE, "annotations": annotations},
        "spec": {"type": "LoadBalancer", "selector": {"app": SERVICE}, "ports": ports},
    });
    let service = object(Gvr::SERVICES, SERVICE, true, service);
    [object(CLASSES, CLASS, false, json!({"spec": {"controller": format!("{CLASS}/nginx")}})), service]
}
