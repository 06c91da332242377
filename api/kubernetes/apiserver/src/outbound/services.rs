//! Resolves Services to ready endpoints through the watch caches.

use std::sync::Arc;

use kelson_tree::Value;
use rand::seq::SliceRandom;

use super::Address;
use super::kubelet::{KubeletClient, kubelet_address};
use crate::object::{list_at, text_at};
use crate::registry::Storage;

/// Label of an EndpointSlice with the name of its Service.
const SERVICE_LABEL: &str = "/metadata/labels/kubernetes.io~1service-name";

/// Start of the provider ID of simulated nodes.
const SIMULATED_PROVIDER: &str = "azure:///subscriptions/simulated/";
/// Annotation of the simulated nodes that have another provider ID.
const SIMULATED_ANNOTATION: &str = "kelson.dev/simulated";

/// Services and their endpoints.
#[derive(Clone)]
pub(crate) struct ServiceResolver {
    pub services: Arc<Storage>,
    pub slices: Arc<Storage>,
    pub nodes: Arc<Storage>,
    pub pods: Arc<Storage>,
    /// Credentials for kubelets, if pods are reached through them.
    pub kubelets: Option<KubeletClient>,
    pub kubelet_address_types: Arc<[String]>,
}

/// The ready endpoints of a slice, each with the port of this name.
fn ready<'a>(slice: &'a Value, port_name: &str) -> Vec<(&'a Value, u16)> {
    let named = list_at(slice, "/ports").iter().find(|port| text_at(port, "/name") == port_name);
    let port = named.and_then(|port| u16::try_from(port["port"].as_u64()?).ok());
    let is_ready = |endpoint: &&Value| endpoint.pointer("/conditions/ready") != Some(&Value::Bool(false));
    list_at(slice, "/endpoints").iter().filter(is_ready).filter_map(|endpoint| Some((endpoint, port?))).collect()
}

impl ServiceResolver {
    /// Chooses a ready endpoint by chance. `port` is a port of the Service, not of the endpoint.
    pub fn resolve(&self, namespace: &str, name: &str, port: u16) -> Result<Address, String> {
        let service = self.service(namespace, name)?;
        match text_at(&service, "/spec/type") {
            "" | "ClusterIP" | "NodePort" | "LoadBalancer" => {}
            "ExternalName" => return Ok(Address::Host(text_at(&service, "/spec/externalName").to_string(), port)),
            other => return Err(format!("unsupported service type {other:?}")),
        }
        let address = |endpoint: &Value, port| {
            let node = text_at(endpoint, "/nodeName");
            let target = &endpoint["targetRef"];
            let pod = (target["kind"] == "Pod").then(|| (text_at(target, "/namespace"), text_at(target, "/name")));
            let forwarded = pod.and_then(|(namespace, name)| self.through_kubelet(node, namespace, name, port));
            forwarded.or_else(|| Some(Address::Host(endpoint.pointer("/addresses/0")?.as_str()?.to_string(), port)))
        };

        // A simulated replica cannot answer, so real ones come first.
        let real = |endpoint: &Value, port| if self.looks_simulated(endpoint) { None } else { address(endpoint, port) };
        let chosen = self.choose(&service, (namespace, name), port, real);
        chosen.or_else(|_| self.choose(&service, (namespace, name), port, address))
    }

    /// [`Self::resolve`] for requests of users: only pods of the Service's namespace count, at an address that they
    /// have. The right to write EndpointSlices gives no access to other servers.
    pub fn resolve_pod(&self, namespace: &str, name: &str, port: u16) -> Result<Address, String> {
        self.choose(&self.service(namespace, name)?, (namespace, name), port, |endpoint, port| {
            let ip = text_at(endpoint, "/addresses/0");
            let pod_name = text_at(endpoint, "/targetRef/name");
            if ip.is_empty() || text_at(endpoint, "/targetRef/namespace") != namespace {
                return None;
            }
            let pod = self.pods.object(namespace, pod_name)?;
            if text_at(&pod, "/status/podIP") != ip && list_at(&pod, "/status/podIPs").iter().all(|own| own["ip"] != ip)
            {
                return None;
            }
            let forwarded = self.through_kubelet(text_at(&pod, "/spec/nodeName"), namespace, pod_name, port);
            forwarded.or_else(|| Some(Address::Host(ip.to_string(), port)))
        })
    }

    fn service(&self, namespace: &str, name: &str) -> Result<Value, String> {
        self.services.object(namespace, name).ok_or_else(|| format!("service {name:?} not found"))
    }

    /// Chooses by chance among the ready endpoints for which `address`, given endpoint and its port, has a result.
    fn choose(
        &self,
        service: &Value,
        (namespace, name): (&str, &str),
        port: u16,
        address: impl Fn(&Value, u16) -> Option<Address>,
    ) -> Result<Address, String> {
        let declared = list_at(service, "/spec/ports").iter().find(|entry| entry["port"] == port);
        let declared = declared.ok_or_else(|| format!("no service port {port} found for service {name:?}"))?;
        let port_name = text_at(declared, "/name");
        let of_service = self.slices_of(namespace, name);
        let mut endpoints: Vec<_> = of_service.iter().flat_map(|slice| ready(slice, port_name)).collect();
        endpoints.shuffle(&mut rand::rng());
        let chosen = endpoints.into_iter().find_map(|(endpoint, port)| address(endpoint, port));
        chosen.ok_or_else(|| format!("no endpoints available for service {name:?}"))
    }

    /// The EndpointSlices of a Service.
    pub(super) fn slices_of(&self, namespace: &str, name: &str) -> Vec<Value> {
        let slices = self.slices.entries(namespace);
        let likely = slices.iter().filter(|entry| memchr::memmem::find(&entry.labels(), name.as_bytes()).is_some());
        likely.filter_map(|entry| entry.parse()).filter(|slice| text_at(slice, SERVICE_LABEL) == name).collect()
    }

    /// Whether a Node claims to be simulated, or is one for KWOK. It is good for a warning, and for no decision.
    pub fn has_simulated_node(&self) -> bool {
        let marks = [SIMULATED_PROVIDER, SIMULATED_ANNOTATION, "\"kwok.x-k8s.io/node\":\"fake\""]
            .map(memchr::memmem::Finder::new);
        self.nodes.entries("").iter().any(|node| {
            let text = node.object_bytes();
            marks.iter().any(|mark| mark.find(&text).is_some())
        })
    }

    /// A Node that claims to be simulated. Only its kubelet can confirm that.
    pub(super) fn simulated_node(&self, name: &str) -> Option<Value> {
        self.nodes.object("", name).filter(|node| {
            text_at(node, "/spec/providerID").starts_with(SIMULATED_PROVIDER)
                || node["metadata"]["annotations"][SIMULATED_ANNOTATION] == "true"
        })
    }

    /// Whether an endpoint is on such a Node.
    pub(super) fn looks_simulated(&self, endpoint: &Value) -> bool {
        self.kubelets.is_some() && self.simulated_node(text_at(endpoint, "/nodeName")).is_some()
    }

    /// The address of a port of a pod, if pods are reached through kubelets.
    pub fn through_kubelet(&self, node: &str, namespace: &str, name: &str, port: u16) -> Option<Address> {
        let kubelets = self.kubelets.as_ref()?;
        let (host, kubelet_port) = kubelet_address(&self.nodes.object("", node)?, &self.kubelet_address_types)?;
        let kubelet = Box::new(kubelets.server(node, host, kubelet_port));
        Some(Address::Pod { kubelet, namespace: namespace.into(), name: name.into(), port })
    }
}
