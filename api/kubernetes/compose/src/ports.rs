//! Ports: published ones, those on the node, and those that other services use.

use kelson_objects::core::{Container, ContainerPort};
use serde_json::json;

use crate::converter::Converter;
use crate::error::Result;
use crate::field::Field;
use crate::schema::{Network, Service, ServicePort};

/// Most ports of one range.
const MAX_RANGE: u16 = 1000;

/// One port of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Port {
    pub target: u16,
    /// Where it is reached from outside; `None` if it is not, or at a free port.
    pub published: Option<u16>,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: String,
    pub kind: PortKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortKind {
    /// At a public address of the cluster.
    Ingress,
    /// On the node of the container.
    Host,
    /// Inside the cluster only.
    Internal,
}

impl Port {
    /// `tcp-80`: unique within a service.
    pub fn name(&self) -> String {
        format!("{}-{}", self.protocol.to_ascii_lowercase(), self.published.unwrap_or(self.target))
    }
}

impl Converter<'_> {
    /// All ports that a service declares.
    pub fn ports(&self, service: &Service) -> Result<Vec<Port>> {
        let mut default_address = "";
        for network in service.network_names()? {
            let options = Network(self.top.networks().member(&network)).driver_opts();
            default_address = options.member("com.docker.network.bridge.host_binding_ipv4").text_or(default_address)?;
        }
        let mut ports = Vec::new();
        for item in service.ports().items()? {
            let (address, found) = if item.has_entries() { long(&ServicePort(item.clone()))? } else { short(&item)? };
            let address = if address.is_empty() { default_address } else { address };
            if ["", "0.0.0.0", "::", "[::]"].contains(&address) {
                ports.extend(found);
                continue;
            }
            let text = format!("not published: a Service cannot be limited to {address}; use kubectl port-forward");
            self.note_at(&item, text);
            ports.extend(found.into_iter().map(|port| Port { published: None, kind: PortKind::Internal, ..port }));
        }
        for item in service.expose().items_or_one()? {
            let (range, protocol) = with_protocol(&item, item.text()?)?;
            for target in parse_range(&item, range)? {
                ports.push(Port { target, published: None, protocol: protocol.clone(), kind: PortKind::Internal });
            }
        }
        Ok(ports)
    }
}

/// `[ADDRESS:][PUBLISHED:]TARGET[/PROTOCOL]`, each a port or a range. Returns the address, too.
fn short<'n>(item: &Field<'n>) -> Result<(&'n str, Vec<Port>)> {
    let (text, protocol) = with_protocol(item, item.text()?)?;
    let (rest, target) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, published) = rest.rsplit_once(':').unwrap_or(("", rest));
    let targets = parse_range(item, target)?;
    let port = |target, published| Port { target, published, protocol: protocol.clone(), kind: PortKind::Ingress };
    if published.is_empty() {
        return Ok((address, targets.into_iter().map(|target| port(target, None)).collect()));
    }
    let published = parse_range(item, published)?;
    let ports = match (published.len(), targets.len()) {
        (from, to) if from == to => {
            published.into_iter().zip(targets).map(|(published, target)| port(target, Some(published))).collect()
        }
        // Any port of the range would do.
        (_, 1) => vec![port(targets[0], published.first().copied())],
        (from, to) => return Err(item.error(format!("{from} published ports do not fit {to} ports of the container"))),
    };
    Ok((address, ports))
}

fn long<'n>(item: &ServicePort<'n>) -> Result<(&'n str, Vec<Port>)> {
    item.check_keys(ServicePort::KEYS)?;
    let target = item.target().optional_number()?.ok_or_else(|| item.error("needs a target"))?;
    let published = item.published().optional_number()?.filter(|port| *port != 0);
    let protocol = item.protocol().text_or("tcp")?;
    let kind = match item.mode().text_or("ingress")? {
        "ingress" => PortKind::Ingress,
        "host" => PortKind::Host,
        other => return Err(item.error(format!("the mode {other:?} is neither ingress nor host"))),
    };
    let address = item.host_ip().text_or("")?;
    Ok((address, vec![Port { target, published, protocol: known_protocol(item, protocol)?, kind }]))
}

fn with_protocol<'t>(item: &Field, text: &'t str) -> Result<(&'t str, String)> {
    let (ports, protocol) = text.trim().split_once('/').unwrap_or((text.trim(), "tcp"));
    Ok((ports, known_protocol(item, protocol)?))
}

fn known_protocol(item: &Field, protocol: &str) -> Result<String> {
    let upper = protocol.to_ascii_uppercase();
    let is_known = ["TCP", "UDP", "SCTP"].contains(&upper.as_str());
    if is_known { Ok(upper) } else { Err(item.error(format!("{protocol:?} is neither tcp, udp nor sctp"))) }
}

/// `80` or `5000-5002`.
fn parse_range(item: &Field, text: &str) -> Result<Vec<u16>> {
    let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port != 0);
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (port(first), port(last)) {
        (Some(first), Some(last)) if first <= last && last - first < MAX_RANGE => Ok((first..=last).collect()),
        _ => Err(item.error(format!("{text:?} is neither a port nor a range of up to {MAX_RANGE} ports"))),
    }
}

/// Adds the `ports` of a container.
pub fn add_ports(container: &mut Container, ports: &[Port]) {
    for port in ports {
        let mut new = ContainerPort::from(json!({"containerPort": port.target, "protocol": port.protocol}));
        new.set_host_port((port.kind == PortKind::Host).then_some(port.published.unwrap_or(port.target)));
        if !container.ports().as_slice().contains(&new) {
            container.ports_mut().push(new);
        }
    }
}
