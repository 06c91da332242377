//! Network settings with their defaults and rules.

use std::net::Ipv4Addr;

use kelson_common::cidr::Ipv4Net;

use super::error::ModelError;
use super::field::Field;
use super::profiles::KubernetesConfig;
use crate::ipv4_range;

#[derive(Clone, Debug, PartialEq)]
pub struct Network {
    /// `azure`, `kubenet`, `cilium` or `antrea`.
    pub plugin: String,
    /// `calico`, `azure`, `cilium`, `antrea`, or empty for none.
    pub policy: String,
    pub pod_cidr: String,
    pub service_cidr: String,
    pub dns_service_ip: String,
    pub load_balancer_sku: String,
    /// Pods on a node, where a pool does not say.
    pub max_pods: u32,
    pub proxy_mode: String,
    pub container_runtime: String,
}

/// Policies that fit a plugin.
const POLICIES: &[(&str, &[&str])] = &[
    ("azure", &["", "azure", "calico", "cilium"]),
    ("kubenet", &["", "calico"]),
    ("cilium", &["", "cilium"]),
    ("antrea", &["", "antrea"]),
];

/// One of the known values, in aks-engine's spelling.
fn choice(field: &Field, default: &str, known: &[&str]) -> Result<String, ModelError> {
    let text = field.text_or(default)?;
    let found = known.iter().find(|known| known.eq_ignore_ascii_case(text));
    let names = || known.iter().filter(|name| !name.is_empty()).copied().collect::<Vec<_>>().join(", ");
    found.map(|found| (*found).to_owned()).ok_or_else(|| field.error(format!("{text:?} is none of {}", names())))
}

pub fn read(config: &KubernetesConfig) -> Result<Network, ModelError> {
    let policy = choice(&config.network_policy(), "", &["", "none", "azure", "calico", "cilium", "antrea"])?;
    let policy = if policy == "none" { String::new() } else { policy };
    // A policy that is a plugin, too, chooses it.
    let default = if ["cilium", "antrea"].contains(&policy.as_str()) { &policy } else { "azure" };
    let plugin = choice(&config.network_plugin(), default, &["azure", "kubenet", "cilium", "antrea"])?;
    let fitting = POLICIES.iter().find(|(name, _)| *name == plugin).map_or(&[][..], |(_, policies)| policies);
    if !fitting.contains(&policy.as_str()) {
        return Err(config.network_policy().error(format!("{policy} does not work with the network plugin {plugin}")));
    }

    let is_azure = plugin == "azure";
    if let Some(field) = config.cluster_subnet().present()
        && subnet(&field)?.prefix_len() > 23
        && !is_azure
    {
        return Err(field.error("leaves fewer than 9 bits for the addresses of nodes and pods"));
    }
    let default = if is_azure { "10.240.0.0/12" } else { "10.244.0.0/16" };
    let pod_cidr = config.cluster_subnet().text_or(default)?.to_owned();
    let (service_cidr, dns_service_ip) = services(config.service_cidr().present(), config.dns_service_ip().present())?;

    let max_pods = config.max_pods().number_or(if is_azure { 30 } else { 110 })?;
    let max_pods = config.kubelet().max_pods().number_or(max_pods)?;
    if max_pods < 5 {
        return Err(config.error(format!("{max_pods} pods on a node are too few: at least 5")));
    }

    let load_balancer_sku = choice(&config.load_balancer_sku(), "Standard", &["Standard", "Basic"])?;
    if load_balancer_sku == "Standard" && !config.exclude_master().flag_or(true)? {
        return Err(config.exclude_master().error("must be true with a Standard load balancer"));
    }
    if let Some(aggregated) = config.enable_aggregated_apis().present()
        && !config.enable_rbac().flag_or(true)?
        && aggregated.flag_or(false)?
    {
        return Err(aggregated.error("needs enableRbac"));
    }

    Ok(Network {
        plugin,
        policy,
        pod_cidr,
        service_cidr,
        dns_service_ip,
        load_balancer_sku,
        max_pods,
        proxy_mode: choice(&config.kube_proxy_mode(), "iptables", &["iptables", "ipvs"])?,
        container_runtime: choice(&config.container_runtime(), "docker", &["docker", "containerd"])?,
    })
}

/// Both or none; the DNS address is inside of the range, and neither its first nor its last.
fn services(range: Option<Field>, dns: Option<Field>) -> Result<(String, String), ModelError> {
    let (range, dns) = match (range, dns) {
        (None, None) => return Ok(("10.0.0.0/16".into(), "10.0.0.10".into())),
        (Some(range), Some(dns)) => (range, dns),
        (Some(one), None) => return Err(one.error("needs dnsServiceIP beside it")),
        (None, Some(one)) => return Err(one.error("needs serviceCidr beside it")),
    };
    let subnet = subnet(&range)?;
    let address: Ipv4Addr = dns.text()?.parse().map_err(|_| dns.error("is no IPv4 address"))?;
    // The first address of the range is that of the API server.
    if !(subnet.network().to_bits() + 2..subnet.broadcast().to_bits()).contains(&address.to_bits()) {
        return Err(dns.error(format!("{address} is not inside of {}, or is its first or last address", range.text()?)));
    }
    Ok((range.text()?.into(), address.to_string()))
}

/// An IPv4 range with room for hosts.
fn subnet(field: &Field) -> Result<Ipv4Net, ModelError> {
    let text = field.text()?;
    let range = ipv4_range::parse(text).filter(|range| (1..=30).contains(&range.prefix_len()));
    range.ok_or_else(|| field.error(format!("{text:?} is no IPv4 range such as 10.0.0.0/16")))
}
