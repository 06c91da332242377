//! Translates kind's configuration into Kelson's cluster file.
//!
//! Invariant: each setting changes the cluster file, asks for what a cluster has anyway, or is refused by name. For
//! patches this holds by construction: known fields are taken out of the patched document, and the rest is refused.

mod cluster_file;
mod containerd;
mod control_plane;
mod document;
mod node;
mod patching;
mod refusals;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use anyhow::{Context, Result};

pub use self::cluster_file::TranslatedFile;
use self::control_plane::ControlPlane;
use self::document::Document;
use self::node::{NEEDS_REAL_NODES, NodeTranslation};
use self::patching::KubeadmDocuments;
pub use self::refusals::{Refusals, SKIP_VARIABLE};
use super::config::kubeadm::{CLUSTER, INIT, JOIN, KUBE_PROXY, KUBELET, KubeadmVersion};
use super::config::{CONTROL_PLANE, KindConfig, Networking, check_name};
use crate::envtest::version::Version;

/// Returns the cluster file without the refused settings. An error is a mistake in the configuration.
pub fn translate(name: &str, config: &KindConfig, is_real: bool, refusals: &mut Refusals) -> Result<TranslatedFile> {
    check_name(name)?;
    let mut control_planes = (0..config.nodes.len()).filter(|node| config.nodes[*node].role() == CONTROL_PLANE);
    let first = control_planes.next().context("must have at least one control-plane node")?;
    // Real nodes have the version of their kubelet by default.
    let version = version(config, refusals).or_else(|| (!is_real).then(Version::newest));
    let documents = KubeadmDocuments::new(config, KubeadmVersion::of(version.unwrap_or_else(Version::newest).minor))?;
    documents.refuse_ineffective(first, refusals)?;
    check_networking(&config.networking, refusals);

    let mut file = TranslatedFile {
        kubernetes_version: version.map(|version| version.to_string()),
        tier: control_planes.next().map(|_| "standard"),
        feature_gates: config.feature_gates.clone(),
        api_server_port: Some(config.networking.api_server_port).filter(|port| *port > 0),
        kube_proxy_mode: proxy_mode(documents.get(KUBE_PROXY, first)?, is_real, refusals)?,
        registry_mirrors: containerd::translate(config, refusals)?,
        ..TranslatedFile::default()
    };
    if !is_real && !std::mem::take(&mut file.registry_mirrors).is_empty() {
        refusals.add("containerd.registry.mirrors", NEEDS_REAL_NODES);
    }
    let mounts = &config.nodes[first].extra_mounts;
    ControlPlane { document: documents.get(CLUSTER, first)?, mounts, file: &mut file, refusals }.translate()?;

    for (index, node) in config.nodes.iter().enumerate() {
        let number = config.nodes[..=index].iter().filter(|other| other.role() == node.role()).count();
        let pool = if number == 1 { node.role().into() } else { format!("{}{number}", node.role()) };
        let registration = documents.get(if index == first { INIT } else { JOIN }, index)?;
        let kubelet = documents.get(KUBELET, first)?;
        let is_alone = config.nodes.len() == 1;
        let translation = NodeTranslation { node, registration, kubelet, is_alone, is_real, refusals };
        file.pools.push(translation.translate(name, pool).with_context(|| format!("node {index}"))?);
    }
    Ok(file)
}

/// The version in the tags of the nodes' images.
fn version(config: &KindConfig, refusals: &mut Refusals) -> Option<Version> {
    let mut versions = BTreeSet::new();
    for image in config.nodes.iter().filter_map(|node| node.image.as_deref()) {
        let tagged = image.split_once('@').map_or(image, |(tagged, _)| tagged);
        let (repository, tag) = tagged.rsplit_once(':').unwrap_or((tagged, ""));
        let version = Version::parse(tag.trim_start_matches('v')).filter(|version| version.is_served());
        if !repository.ends_with("kindest/node") {
            refusals
                .add("image", format!("nodes do not boot from {tagged}: use kindest/node, and extraMounts for files"));
        } else if version.is_none() {
            refusals.add("image", format!("{tagged} needs the tag of a version from {}", Version::served_range()));
        }
        versions.extend(version);
    }
    if versions.len() > 1 {
        refusals.add("image", "all nodes have one version: choose it with --image");
    }
    versions.pop_last()
}

fn check_networking(networking: &Networking, refusals: &mut Refusals) {
    if networking.ip_family.as_deref().is_some_and(|family| family != "ipv4") {
        refusals.add("networking.ipFamily", "clusters have only IPv4");
    }
    if networking.api_server_address.as_deref().is_some_and(|address| address != "127.0.0.1") {
        refusals.add("networking.apiServerAddress", "the API server listens on 127.0.0.1: forward its apiServerPort");
    }
    if networking.disable_default_cni {
        refusals.add("networking.disableDefaultCNI", "nodes always have Kelson's pod network: install no other");
    }
    if networking.dns_search.is_some() {
        refusals.add("networking.dnsSearch", "nodes have the machine's resolv.conf: use dnsConfig in the pods");
    }
}

fn proxy_mode(mut document: Document, is_real: bool, refusals: &mut Refusals) -> Result<Option<String>> {
    let mode: Option<String> = document.take("/mode")?;
    refusals.add_remaining(KUBE_PROXY, &document.0, "only the mode of kube-proxy can be configured");
    match mode.as_deref() {
        None | Some("") => {}
        Some(_) if !is_real => refusals.add("networking.kubeProxyMode", NEEDS_REAL_NODES),
        Some("iptables" | "nftables") => return Ok(mode),
        Some(_) => refusals.add("networking.kubeProxyMode", "the modes are iptables and nftables"),
    }
    Ok(None)
}
