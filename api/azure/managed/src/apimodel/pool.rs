//! Pools of worker nodes.

use std::collections::BTreeMap;

use super::error::ModelError;
use super::network::Network;
use super::profiles::{Extension, NodeProfile, Properties};
use crate::catalogue::Os;

/// Names of images that aks-engine no longer takes, and what it names instead.
const OLD_DISTROS: &[(&str, &str)] =
    &[("aks", "aks-ubuntu-16.04"), ("aks-1804", "aks-ubuntu-18.04"), ("aks-docker-engine", "aks-ubuntu-16.04")];
const DISTROS: &[&str] = &[
    "ubuntu",
    "ubuntu-18.04",
    "ubuntu-20.04",
    "ubuntu-18.04-gen2",
    "ubuntu-20.04-gen2",
    "aks-ubuntu-16.04",
    "aks-ubuntu-18.04",
    "aks-ubuntu-20.04",
    "flatcar",
    "acc-16.04",
];

#[derive(Clone, Debug, PartialEq)]
pub struct Pool {
    pub name: String,
    pub count: u32,
    pub vm_size: String,
    pub os: Os,
    /// 0 for the default of the size.
    pub os_disk_gib: u32,
    pub is_availability_set: bool,
    pub is_spot: bool,
    pub is_ephemeral: bool,
    pub zones: Vec<String>,
    pub labels: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
    pub max_pods: u32,
    /// Names of extension scripts, which are not run.
    pub extensions: Vec<String>,
}

pub fn read(properties: &Properties, network: &Network, notes: &mut Vec<String>) -> Result<Vec<Pool>, ModelError> {
    let profiles = properties.agent_pools().required()?;
    let mut pools: Vec<Pool> = Vec::new();
    for profile in profiles.items()?.into_iter().map(NodeProfile) {
        let pool = read_pool(&profile, network, notes)?;
        if pools.iter().any(|other| other.name == pool.name) {
            return Err(profile.error(format!("the name {} is there twice", pool.name)));
        }
        if pools.first().is_some_and(|first| first.is_availability_set != pool.is_availability_set) {
            return Err(profile.error("all pools need the same availabilityProfile"));
        }
        pools.push(pool);
    }
    let has_windows = pools.iter().any(|pool| pool.os == Os::Windows);
    if has_windows && !["", "calico"].contains(&network.policy.as_str()) {
        let policy = properties.orchestrator().config().network_policy();
        return Err(policy.error(format!("{} does not work with Windows pools", network.policy)));
    }
    if pools.is_empty() { Err(profiles.error("is empty: a cluster needs a pool")) } else { Ok(pools) }
}

fn read_pool(profile: &NodeProfile, network: &Network, notes: &mut Vec<String>) -> Result<Pool, ModelError> {
    let name = profile.name().required()?;
    let text = name.text()?;
    let is_inner = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    if text.len() > 12 || !text.chars().all(is_inner) || !text.starts_with(|first: char| first.is_ascii_lowercase()) {
        return Err(name.error(format!("{text:?}: at most 12 lower-case letters and digits, a letter first")));
    }
    let count = profile.count().required()?;
    if !(1..=1000).contains(&count.number()?) {
        return Err(count.error("must be 1 to 1000"));
    }

    let os = Os::parse(profile.os_type().text_or("Linux")?);
    let os = os.ok_or_else(|| profile.error("osType is neither Linux nor Windows"))?;
    let os_disk_gib = profile.os_disk_size().number_or(0)?;
    if os_disk_gib > 2048 {
        return Err(profile.os_disk_size().error("must be 0 to 2048"));
    }
    check_distro(profile, notes)?;

    let availability = profile.availability().text_or("VirtualMachineScaleSets")?;
    let is_availability_set = availability.eq_ignore_ascii_case("AvailabilitySet");
    if !is_availability_set && !availability.eq_ignore_ascii_case("VirtualMachineScaleSets") {
        return Err(profile.error(format!(
            "availabilityProfile {availability:?} is neither AvailabilitySet nor VirtualMachineScaleSets"
        )));
    }
    let extensions = extensions(profile)?;
    if !extensions.is_empty() && !is_availability_set {
        return Err(profile.error("extensions need availabilityProfile AvailabilitySet"));
    }
    for extension in &extensions {
        notes.push(format!("{}.extensions: the script {extension} is not run", profile.path));
    }

    let max_pods = profile.config().kubelet().max_pods().number_or(network.max_pods)?;
    Ok(Pool {
        name: text.into(),
        count: count.number()?,
        vm_size: profile.vm_size().required()?.text()?.into(),
        os,
        os_disk_gib,
        is_availability_set,
        is_spot: matches!(profile.priority().text_or("")?.to_ascii_lowercase().as_str(), "spot" | "low"),
        is_ephemeral: profile.storage().text_or("")?.eq_ignore_ascii_case("Ephemeral"),
        zones: zones(profile)?,
        labels: profile.labels().texts()?,
        tags: profile.tags().texts()?,
        max_pods,
        extensions,
    })
}

fn check_distro(profile: &NodeProfile, notes: &mut Vec<String>) -> Result<(), ModelError> {
    let Some(distro) = profile.distro().present() else { return Ok(()) };
    let text = distro.text()?;
    if let Some((_, new)) = OLD_DISTROS.iter().find(|(old, _)| *old == text) {
        return Err(distro.error(format!("{text} is no longer an image; write {new}")));
    }
    if !DISTROS.contains(&text) {
        return Err(distro.error(format!("{text:?} is none of {}", DISTROS.join(", "))));
    }
    notes.push(format!("{}: nodes here have one image for each system", distro.path));
    Ok(())
}

/// Scripts of a pool by name, those before the installation included.
fn extensions(profile: &NodeProfile) -> Result<Vec<String>, ModelError> {
    let all = profile.extensions().items()?.into_iter().chain(profile.pre_provision_extension().present());
    all.map(|extension| Ok(Extension(extension).name().required()?.text()?.to_owned())).collect()
}

/// `availabilityZones`, written as texts or numbers.
pub fn zones(profile: &NodeProfile) -> Result<Vec<String>, ModelError> {
    profile.zones().items()?.iter().map(|zone| zone.number().map(|zone| zone.to_string())).collect()
}
