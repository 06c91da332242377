//! Network settings with their defaults and rules.

use std::net::Ipv4Addr;

use kelson_common::cidr::Ipv4Net;

use super::error::{ModelError, Result};
use super::field::Field;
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

pub fn read(config: Option<&Field>) -> Result<Network> {
    let get = |key: &str| config.and_then(|config| config.get(key));
    // One of the known values, in aks-engine's spelling.
    let choice = |key: &str, default: &str, known: &[&str]| -> Result<String> {
        let Some(field) = get(key) else { return Ok(default.into()) };
        let text = field.text()?;
        let found = known.iter().find(|known| known.eq_ignore_ascii_case(text));
        let names = || known.iter().filter(|name| !name.is_empty()).copied().collect::<Vec<_>>().join(", ");
        found.map(|found| (*found).to_owned()).ok_or_else(|| field.error(format!("{text:?} is none of {}", names())))
    };
    let policy = choice("networkPolicy", "", &["", "none", "azure", "calico", "cilium", "antrea"])?;
    let policy = if policy == "none" { String::new() } else { policy };
    // A policy that is a plugin, too, chooses it.
    let default = if ["cilium", "antrea"].contains(&policy.as_str()) { &policy } else { "azure" };
    let plugin = choice("networkPlugin", default, &["azure", "kubenet", "cilium", "antrea"])?;
    let fitting = POLICIES.iter().find(|(name, _)| *name == plugin).map_or(&[][..], |(_, policies)| policies);
    if let Some(field) = get("networkPolicy").filter(|_| !fitting.contains(&policy.as_str())) {
        return Err(field.error(format!("{policy} does not work with the network plugin {plugin}")));
    }
    let is_azure = plugin == "azure";
    let pod_cidr = get("clusterSubnet");
    if let Some(field) = &pod_cidr
        && subnet(field)?.prefix_len() > 23
        && !is_azure
    {
        return Err(field.error("leaves fewer than 9 bits for the addresses of nodes and pods"));
    }
    let default = if is_azure { "10.240.0.0/12" } else { "10.244.0.0/16" };
    let pod_cidr = pod_cidr.map_or(Ok(default), |field| field.text())?.to_owned();
    let (service_cidr, dns_service_ip) = services(get("serviceCidr"), get("dnsServiceIP"))?;
    let max_pods = get("maxPods").map(|field| field.number()).transpose()?;
    let flag = get("kubeletConfig").and_then(|flags| flags.get("--max-pods"));
    let max_pods = flag.map(|flag| flag.number()).transpose()?.or(max_pods).unwrap_or(if is_azure { 30 } else { 110 });
    if max_pods < 5 {
        let path = "properties.orchestratorProfile.kubernetesConfig".into();
        return Err(ModelError { path, why: format!("{max_pods} pods on a node are too few: at least 5") });
    }
    let load_balancer_sku = choice("loadBalancerSku", "Standard", &["Standard", "Basic"])?;
    if let Some(field) = get("excludeMasterFromStandardLB").filter(|_| load_balancer_sku == "Standard")
        && !field.flag()?
    {
        return Err(field.error("must be true with a Standard load balancer"));
    }
    if let (Some(rbac), Some(aggregated)) = (get("enableRbac"), get("enableAggregatedAPIs"))
        && !rbac.flag()?
        && aggregated.flag()?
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
        proxy_mode: choice("kubeProxyMode", "iptables", &["iptables", "ipvs"])?,
        container_runtime: choice("containerRuntime", "docker", &["docker", "containerd"])?,
    })
}

/// Both or none; the DNS address is inside of the range, and neither its first nor its last.
fn services(range: Option<Field>, dns: Option<Field>) -> Result<(String, String)> {
    let (range, dns) = match (range, dns) {
        (None, None) => return Ok(("10.0.0.0/16".into(), "10.0.0.10".into())),
        (Some(range), Some(dns)) => (range, dns),
        (Some(one), None) => return Err(one.error("needs dnsServiceIP beside it")),
        (None, Some(one)) => return Err(one.error("needs serviceCidr beside it")),
    };
    let subnet = subnet(&range)?;
    let address: Ipv4Addr = dns.text()?.parse().map_err(|_| dns.error("is not an IPv4 address"))?;
    // The first address of the range is that of the API server.
    if !(subnet.network().to_bits() + 2..subnet.broadcast().to_bits()).contains(&address.to_bits()) {
        return Err(dns.error(format!("{address} is not inside of {}, or is its first or last address", range.text()?)));
    }
    Ok((range.text()?.into(), address.to_string()))
}

/// An IPv4 range with room for hosts.
fn subnet(field: &Field) -> Result<Ipv4Net> {
    let text = field.text()?;
    let range = ipv4_range::parse(text).filter(|range| (1..=30).contains(&range.prefix_len()));
    range.ok_or_else(|| field.error(format!("{text:?} is not an IPv4 range such as 10.0.0.0/16")))
}
