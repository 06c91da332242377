//! How a service is reached: by its name inside the stack, and from outside.

use std::collections::BTreeSet;

use kelson_objects::core::{ServicePort, ServiceSpec};
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::Result;
use crate::files::is_external;
use crate::names::{SERVICE_LABEL, dns_label};
use crate::ports::{Port, PortKind};
use crate::schema::{Network, Service};

impl Converter<'_> {
    /// The Services of a service. The first has its name and no address of its own, so that the name leads to the pods
    /// and every port works, declared or not. Published ports have a second one.
    pub fn services(&self, name: &str, ports: &[Port]) -> Vec<Json> {
        let selector = json!({SERVICE_LABEL: name});
        let mut spec = ServiceSpec::from(json!({"clusterIP": "None", "selector": selector}));
        for port in ports {
            let inner = Port { published: None, ..port.clone() };
            let new = ServicePort::from(json!({"name": inner.name(), "port": port.target, "protocol": port.protocol}));
            if !spec.ports().as_slice().contains(&new) {
                spec.ports_mut().push(new);
            }
        }
        let headless = |called: &str| {
            let metadata = self.metadata(called, Some(name));
            json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
        };
        let mut services = vec![headless(name)];
        let hosts = self.hosts.iter().filter(|(_, service)| *service == name);
        let aliases: BTreeSet<String> = hosts.map(|(host, _)| dns_label(host)).collect();
        services.extend(aliases.iter().filter(|alias| *alias != name).map(|alias| headless(alias)));

        let mut published: Vec<Json> = Vec::new();
        for port in ports.iter().filter(|port| port.kind == PortKind::Ingress) {
            // Without a published port, the Service's node port is the free public one.
            let outer = port.published.unwrap_or(port.target);
            let json =
                json!({"name": port.name(), "port": outer, "targetPort": port.target, "protocol": port.protocol});
            if !published.contains(&json) {
                published.push(json);
            }
        }
        if !published.is_empty() {
            let metadata = self.metadata(&dns_label(&format!("{name}-published")), Some(name));
            let spec = json!({"type": "LoadBalancer", "selector": selector, "ports": published});
            services.push(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
        }
        services
    }

    /// Checks a service's networks. Returns a policy if all of them are cut off from the outside.
    pub fn policy(&self, name: &str, service: &Service) -> Result<Option<Json>> {
        if service.network_mode().present().is_some() && service.networks().node.is_null() {
            return Ok(None);
        }
        let networks = service.networks();
        let names = service.network_names()?;
        let mut internal = 0;
        for network in &names {
            let Some(declared) = self.top.networks().entry(network).map(Network) else {
                if network == "default" {
                    continue;
                }
                return Err(networks.error(format!("{network} is not declared below networks")));
            };
            declared.check_keys(Network::KEYS)?;
            for (option, value) in declared.driver_opts().entries()? {
                let is_off = value.present().is_some() && value.is_on() == Ok(false);
                match option.trim_start_matches("com.docker.network.bridge.") {
                    "encrypted" if !is_off => return Err(value.unenforceable("encryption")),
                    "enable_icc" | "enable_ip_masquerade" if is_off => return Err(value.unenforceable("the option")),
                    "host_binding_ipv4" => {}
                    _ => self.note_at(&value, "has no equivalent"),
                }
            }
            if is_external(&declared.external())? {
                let text = "services of other stacks are reached as SERVICE.STACK, without a common network";
                self.note_at(&declared, text);
            }
            internal += usize::from(declared.internal().is_on()?);
        }
        if internal == 0 || internal < names.len() {
            return Ok(None);
        }

        let dns = json!({"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53, "protocol": "TCP"}]});
        let spec = json!({
            "podSelector": {"matchLabels": {SERVICE_LABEL: name}},
            "policyTypes": ["Egress"],
            "egress": [{"to": [{"podSelector": {}}]}, dns],
        });
        Ok(Some(self.network_policy(name, name, spec)))
    }

    /// A NetworkPolicy that belongs to a service.
    pub fn network_policy(&self, name: &str, service: &str, spec: Json) -> Json {
        self.note(0, "networks isolate services only in a cluster that enforces NetworkPolicies");
        let metadata = self.metadata(name, Some(service));
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
    }
}
