//! The section `networking`, and kube-proxy's configuration.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result, ensure};
use kelson_node::ProgramOverrides;
use serde_json::{Map, Value};

use super::cluster_file::TranslatedFile;
use super::document::Document;
use super::node::NEEDS_REAL_NODES;
use super::refusals::Refusals;
use crate::kind::config::Networking;
use crate::kind::config::kubeadm::KUBE_PROXY;

pub const IP_FAMILY: &str = "networking.ipFamily";
pub const IPV4_FIRST: &str = "the first family of a cluster is IPv4: use `dual`, with the IPv4 subnets first";

/// `file` has the subnets already.
pub fn translate(
    networking: &Networking,
    is_real: bool,
    file: &mut TranslatedFile,
    refusals: &mut Refusals,
) -> Result<()> {
    if networking.is_dual() && is_real {
        ensure!(file.ipv6.len() == 2, "with the ipFamily dual, podSubnet and serviceSubnet each need an IPv6 range");
    } else if !std::mem::take(&mut file.ipv6).is_empty()
        || networking.ip_family.as_deref().is_some_and(|family| family != "ipv4")
    {
        refusals.add(IP_FAMILY, if is_real { IPV4_FIRST } else { NEEDS_REAL_NODES });
    }

    match networking.api_server_address.as_deref().map(str::parse).transpose().context("invalid apiServerAddress")? {
        None | Some(IpAddr::V4(Ipv4Addr::LOCALHOST)) => {}
        Some(IpAddr::V4(address)) => file.api_server_address = Some(address),
        Some(IpAddr::V6(_)) => refusals.add("networking.apiServerAddress", "choose an IPv4 address"),
    }

    if networking.disable_default_cni {
        file.kind_cluster.disable_default_cni = true;
        file.network_policy = false;
    }
    match &networking.dns_search {
        Some(_) if !is_real => refusals.add("networking.dnsSearch", NEEDS_REAL_NODES),
        domains => file.kind_cluster.dns_search.clone_from(domains),
    }
    Ok(())
}

pub fn translate_proxy(
    mut document: Document,
    is_real: bool,
    file: &mut TranslatedFile,
    refusals: &mut Refusals,
) -> Result<()> {
    let mode: Option<String> = document.take("/mode")?;
    match mode.as_deref() {
        None | Some("") => {}
        Some("none") => {
            file.kind_cluster.disable_kube_proxy = true;
            if document.0.as_object().is_some_and(|fields| !fields.values().all(Value::is_null)) {
                refusals.warn(KUBE_PROXY, "the mode is none, so there is no kube-proxy");
            }
            return Ok(());
        }
        Some(_) if !is_real => refusals.add("networking.kubeProxyMode", NEEDS_REAL_NODES),
        Some("iptables" | "nftables") => file.kube_proxy_mode = mode,
        Some(_) => refusals.add("networking.kubeProxyMode", "the modes are iptables, nftables and none"),
    }
    if !is_real {
        refusals.add_remaining(KUBE_PROXY, &document.0, NEEDS_REAL_NODES);
        return Ok(());
    }

    let fields: Map<String, Value> = serde_json::from_value(document.0)?;
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
        match ProgramOverrides::check_proxy_setting(&name) {
            Ok(()) => drop(file.kube_proxy_config.insert(name, value)),
            Err(reason) => refusals.add(&format!("{KUBE_PROXY}.{name}"), reason),
        }
    }

    if file.kind_cluster.disable_default_cni {
        // The user's plugin has no known bridge, and may give pods addresses outside of the range of their Node.
        let ranges: Vec<&str> = file.pod_cidr.iter().chain(file.ipv6.get("podCidr")).map(String::as_str).collect();
        file.kube_proxy_config.entry("clusterCIDR").or_insert_with(|| ranges.join(",").into());
        file.kube_proxy_config.entry("detectLocalMode").or_insert_with(|| "ClusterCIDR".into());
    }
    Ok(())
}
