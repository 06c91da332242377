//! How a service is reached: by its name inside the stack, and from outside.

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::Field;
use crate::files::is_external;
use crate::names::{SERVICE_LABEL, dns_label};
use crate::ports::{Port, PortKind};

const NETWORK_KEYS: &[&str] = &[
    "driver",
    "driver_opts",
    "attachable",
    "external",
    "name",
    "internal",
    "ipam",
    "labels",
    "enable_ipv4",
    "enable_ipv6",
];

/// The networks of a service; `default` if it names none.
pub fn network_names(service: &Field) -> Result<Vec<String>, ComposeError> {
    let names: Vec<String> = match service.get("networks") {
        None => Vec::new(),
        Some(networks) if networks.node.entries().is_empty() => {
            networks.items()?.iter().map(|item| item.text().map(str::to_owned)).collect::<Result<_, _>>()?
        }
        Some(networks) => networks.entries()?.into_iter().map(|(name, _)| name.to_owned()).collect(),
    };
    Ok(if names.is_empty() { vec!["default".into()] } else { names })
}

impl Converter<'_> {
    /// The Services of a service. The first has its name and no address of its own, so that the name leads to the pods
    /// and every port works, declared or not. Published ports have a second one.
    pub fn services(&self, name: &str, service: &Field, ports: &[Port]) -> Result<Vec<Json>, ComposeError> {
        let selector = json!({SERVICE_LABEL: name});
        let mut known: Vec<Json> = Vec::new();
        for port in ports {
            let inner = Port { published: None, ..port.clone() };
            let json = json!({"name": inner.name(), "port": port.target, "protocol": port.protocol});
            if !known.contains(&json) {
                known.push(json);
            }
        }
        let headless = |called: &str| {
            let mut spec = json!({"clusterIP": "None", "selector": selector});
            if !known.is_empty() {
                spec["ports"] = known.clone().into();
            }
            json!({"apiVersion": "v1", "kind": "Service", "metadata": self.metadata(called, Some(name)), "spec": spec})
        };
        let mut services = vec![headless(name)];
        for alias in self.aliases(service)? {
            if alias != name {
                services.push(headless(&alias));
            }
        }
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
        Ok(services)
    }

    /// Further names of a service in its networks.
    fn aliases(&self, service: &Field) -> Result<Vec<String>, ComposeError> {
        let mut names = Vec::new();
        let Some(networks) = service.get("networks").filter(|networks| !networks.node.entries().is_empty()) else {
            return Ok(names);
        };
        for (_, network) in networks.entries()? {
            for alias in network.get("aliases").map_or(Ok(Vec::new()), |aliases| aliases.items())? {
                names.push(dns_label(alias.text()?));
            }
            if let Some(address) = network.get("ipv4_address").or_else(|| network.get("ipv6_address")) {
                self.note_at(&address, "pods get their addresses from the cluster");
            }
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Checks a service's networks. Returns a policy if all of them are cut off from the outside.
    pub fn policy(&self, name: &str, service: &Field) -> Result<Option<Json>, ComposeError> {
        let Some(networks) = service.get("networks") else { return Ok(None) };
        let names = network_names(service)?;
        let mut internal = 0;
        for network in &names {
            let Some(declared) = self.declared("networks", network) else {
                if network == "default" {
                    continue;
                }
                return Err(networks.error(format!("{network} is not declared below networks")));
            };
            declared.check_keys(NETWORK_KEYS)?;
            if is_external(&declared)? {
                self.note_at(
                    &declared,
                    "services of other stacks are reached as SERVICE.STACK, without a common network",
                );
            }
            internal += usize::from(declared.is_on("internal")?);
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
        let metadata = self.metadata(name, Some(name));
        Ok(Some(
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}),
        ))
    }
}
