//! Translates kind's configuration into Kelson's cluster file.
//!
//! Invariant: each setting changes the cluster file, asks for what a cluster has anyway, or is named in a refusal or a
//! warning. For patches this holds by construction: known fields are taken out, and the rest is refused.

mod cluster_file;
mod containerd;
mod control_plane;
mod document;
mod image;
mod networking;
mod node;
mod patching;
mod refusals;
#[cfg(test)]
mod tests;

use anyhow::{Context, Result};
use kelson_programs::envtest::version::Version;

pub use self::cluster_file::TranslatedFile;
use self::control_plane::ControlPlane;
use self::node::{NEEDS_REAL_NODES, NodeTranslation};
use self::patching::KubeadmDocuments;
pub use self::refusals::{Refusals, SKIP_VARIABLE};
use super::config::kubeadm::{CLUSTER, INIT, JOIN, KUBE_PROXY, KUBELET, KubeadmVersion};
use super::config::{CONTROL_PLANE, KindConfig, check_name};

/// Returns the cluster file without the refused settings. An error is a mistake in the configuration.
pub fn translate(name: &str, config: &KindConfig, is_real: bool, refusals: &mut Refusals) -> Result<TranslatedFile> {
    check_name(name)?;
    let mut control_planes = (0..config.nodes.len()).filter(|node| config.nodes[*node].role() == CONTROL_PLANE);
    let first = control_planes.next().context("must have at least one control-plane node")?;
    // Real nodes have the version of their kubelet by default.
    let version = image::version(config, refusals).or_else(|| (!is_real).then(Version::newest));
    let documents = KubeadmDocuments::new(config, KubeadmVersion::of(version.unwrap_or_else(Version::newest).minor))?;
    documents.warn_of_ineffective(first, refusals)?;

    let mut file = TranslatedFile {
        kubernetes_version: version.map(|version| version.to_string()),
        tier: control_planes.next().map(|_| "standard"),
        feature_gates: config.feature_gates.clone(),
        api_server_port: Some(config.networking.api_server_port).filter(|port| *port > 0),
        // As with kind's pod network and its provisioner of volumes.
        network_policy: is_real,
        world_writable_volumes: is_real,
        registry_mirrors: containerd::translate(config, refusals)?,
        ..TranslatedFile::default()
    };
    if !is_real && !std::mem::take(&mut file.registry_mirrors).is_empty() {
        refusals.add("containerd.registry.mirrors", NEEDS_REAL_NODES);
    }
    let mounts = &config.nodes[first].extra_mounts;
    ControlPlane { document: documents.get(CLUSTER, first)?, mounts, file: &mut file, refusals }.translate()?;
    networking::translate(&config.networking, is_real, &mut file, refusals)?;
    networking::translate_proxy(documents.get(KUBE_PROXY, first)?, is_real, &mut file, refusals)?;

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
