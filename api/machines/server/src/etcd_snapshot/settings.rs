//! The settings of an imported cluster. They cannot change later, so a flag must agree with the objects.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use kelson_common::cidr::IpNet;
use kelson_common::file::unless_absent;
use kelson_kube::KubernetesVersion;
use kelson_node::addresses;
use kelson_node::dns::{ClusterDomain, DEFAULT_DOMAIN};
use kelson_programs::standalone::controllers_config;

use super::facts::ClusterFacts;
use super::kubeadm::KubeadmConfig;
use super::options::ImportOptions;
use crate::keys::ClusterSettings;
use crate::ranges::{ClusterRanges, list};

/// Takes the settings that no flag names from the `settings.env` beside an exported snapshot.
pub fn add_exported(options: &mut ImportOptions) -> Result<()> {
    if !options.snapshot.ends_with("snapshot.db") {
        return Ok(());
    }
    let path = options.snapshot.with_file_name("settings.env");
    let unreadable = || format!("cannot read {}", path.display());
    let text = unless_absent(std::fs::read_to_string(&path)).with_context(unreadable)?.unwrap_or_default();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        match name {
            "KUBERNETES_VERSION" if options.version.is_none() => {
                options.version = Some(value.parse::<KubernetesVersion>().with_context(unreadable)?);
            }
            "CLUSTER_DOMAIN" if options.cluster_domain.is_none() => {
                options.cluster_domain = Some(value.parse::<ClusterDomain>().with_context(unreadable)?);
            }
            "CLUSTER_CIDR" if options.pod_ranges.is_empty() => options.pod_ranges = addresses::ranges(value),
            "SERVICE_CIDR" if options.service_ranges.is_empty() => options.service_ranges = addresses::ranges(value),
            _ => {}
        }
    }
    Ok(())
}

pub fn version(options: &ImportOptions, kubeadm: &KubeadmConfig) -> Result<KubernetesVersion> {
    let release = kubeadm.release();
    let Some(named) = options.version else {
        ensure!(
            !release.is_empty(),
            "the snapshot does not record the cluster's settings: add --kubernetes-version, --cluster-cidr and \
             --cluster-domain. An export of Kelson has them in settings.env"
        );
        return release.parse().context("upgrade the cluster, or name the next version with --kubernetes-version");
    };
    let minor = release.split('.').nth(1).and_then(|minor| minor.parse::<u32>().ok());
    ensure!(
        minor.is_none_or(|minor| minor <= named.minor),
        "the cluster has Kubernetes {release}, and cannot go back to {named}: omit --kubernetes-version"
    );
    Ok(named)
}

pub fn domain(options: &ImportOptions, facts: &ClusterFacts, kubeadm: &KubeadmConfig) -> Result<ClusterDomain> {
    let served = || {
        let domain = facts.dns_domain.as_deref().unwrap_or(DEFAULT_DOMAIN);
        domain.parse::<ClusterDomain>().context("cannot use the domain of CoreDNS (add --cluster-domain)")
    };
    let recorded = match kubeadm.networking.dns_domain.as_str() {
        "" => return options.cluster_domain.clone().map_or_else(served, Ok),
        recorded => recorded.parse::<ClusterDomain>().context("kubeadm's dnsDomain")?,
    };
    ensure!(
        options.cluster_domain.as_ref().is_none_or(|named| *named == recorded),
        "the cluster has the domain {}: omit --cluster-domain",
        recorded.as_str()
    );
    Ok(recorded)
}

fn first_present(choices: &[&[IpNet]]) -> Vec<IpNet> {
    let ranges = choices.iter().copied().find(|ranges| !ranges.is_empty());
    ranges.unwrap_or_default().iter().map(IpNet::trunc).collect()
}

/// The ranges and the disabled parts.
pub fn of_cluster(options: &ImportOptions, facts: &ClusterFacts, kubeadm: &KubeadmConfig) -> Result<ClusterSettings> {
    let networking = &kubeadm.networking;
    let named = &options.service_ranges;
    let services = first_present(&[&facts.service_ranges, named, &addresses::ranges(&networking.service_subnet)]);
    ensure!(!services.is_empty(), "the snapshot does not have the range of Services: add --service-cidr");
    ensure!(named.is_empty() || *named == services, "the Services are in {}: omit --service-cidr", list(&services));

    let pods = first_present(&[&options.pod_ranges, &addresses::ranges(&networking.pod_subnet)]);
    let controllers = controllers_config(&options.controller_flags).context("--kube-controller-manager-arg")?;
    // The server's address is known only at its start.
    let ranges =
        ClusterRanges { pods, services }.completed(Ipv4Addr::UNSPECIFIED.into(), controllers.node_cidr_mask_sizes)?;
    for of_node in &facts.node_ranges {
        ensure!(
            ranges.pods.iter().any(|range| range.contains(of_node)),
            "a Node has the pods {of_node}, outside of {}: name the cluster's range with --cluster-cidr",
            list(&ranges.pods)
        );
    }

    let mut disabled = BTreeSet::from_iter(options.disabled.iter().cloned());
    disabled.extend(facts.competing_parts().map(String::from));
    let settings = ranges.settings(&Vec::from_iter(disabled));
    ensure!(
        facts.api_address.is_none_or(|address| address == settings.service_address(1)),
        "the Service kubernetes does not have the first address of {}: correct --service-cidr",
        settings.service_cidr
    );
    Ok(settings)
}

/// Checks that the server will accept the issuers and audiences of the earlier tokens.
pub fn check_token_flags(options: &ImportOptions, kubeadm: &KubeadmConfig, settings: &ClusterSettings) -> Result<()> {
    let default_issuer = format!("https://{}", settings.api_name());
    let is_about_tokens = |(name, _): &(&str, &str)| ["service-account-issuer", "api-audiences"].contains(name);
    for (name, value) in kubeadm.api_server.flags().into_iter().filter(is_about_tokens) {
        let flag = format!("{name}={value}");
        ensure!(
            value == default_issuer || options.api_flags.iter().any(|given| given.trim_start_matches('-') == flag),
            "the cluster's tokens need {flag}: add it to kube-apiserver-arg in the server's configuration file"
        );
    }
    Ok(())
}

/// A line for each component with flags of the administrator. Their values can be secret.
pub fn flag_warnings(kubeadm: &KubeadmConfig) -> Vec<String> {
    let mut warnings = Vec::new();
    for (program, component) in [
        ("kube-apiserver", &kubeadm.api_server),
        ("kube-controller-manager", &kubeadm.controller_manager),
        ("kube-scheduler", &kubeadm.scheduler),
    ] {
        let mut names: Vec<&str> = component.flags().into_iter().map(|(name, _)| name).collect();
        names.retain(|name| !name.starts_with("encryption-provider-"));
        if !names.is_empty() {
            let names = names.join(", ");
            warnings.push(format!("flags are not imported: give --{program}-arg those that you need of {names}"));
        }
    }
    warnings
}
