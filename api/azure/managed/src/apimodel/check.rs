//! Rules of aks-engine about the control plane, users, zones and component flags.

use std::collections::BTreeMap;

use kelson_common::duration::GoDuration;

use super::description::ControlPlane;
use super::error::{ModelError, Result};
use super::field::Field;
use super::network::Network;
use super::pool::Pool;
use crate::catalogue::Os;

/// Flags that aks-engine sets itself, whatever the model says.
const FIXED: &[(&str, &[(&str, &str)])] = &[
    ("kubelet", &[("--authorization-mode", "Webhook"), ("--cluster-dns", ""), ("--pod-manifest-path", "")]),
    (
        "apiServer",
        &[
            ("--secure-port", "443"),
            ("--service-cluster-ip-range", ""),
            ("--etcd-servers", ""),
            ("--audit-log-path", ""),
        ],
    ),
    ("controllerManager", &[("--cluster-cidr", ""), ("--leader-elect", "true"), ("--kubeconfig", "")]),
    ("scheduler", &[("--leader-elect", "true"), ("--kubeconfig", "")]),
];

/// Defaults that other rules depend on, or that a simulation shows.
const DEFAULTS: &[(&str, &str, &str)] = &[
    ("kubelet", "--node-status-update-frequency", "10s"),
    ("controllerManager", "--node-monitor-grace-period", "40s"),
    ("controllerManager", "--pod-eviction-timeout", "5m0s"),
    ("controllerManager", "--route-reconciliation-period", "10s"),
];

/// Keys of the model and the components that they configure.
const COMPONENTS: &[(&str, &str)] = &[
    ("kubeletConfig", "kubelet"),
    ("apiServerConfig", "apiServer"),
    ("controllerManagerConfig", "controllerManager"),
    ("schedulerConfig", "scheduler"),
    ("cloudControllerManagerConfig", "cloudControllerManager"),
];

/// The prefix of the model, or that of the command line where the model has none.
pub fn dns_prefix(profile: &Field, from_command: Option<&str>) -> Result<String> {
    let written = profile.get("dnsPrefix");
    let prefix = match (&written, from_command) {
        (Some(field), Some(_)) => return Err(field.error("is set already; leave out --dns-prefix")),
        (Some(field), None) => field.text()?,
        (None, Some(prefix)) => prefix,
        (None, None) => return Err(profile.error("dnsPrefix is missing; set it, or give --dns-prefix")),
    };
    let is_inner = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    let is_right = (3..=45).contains(&prefix.len())
        && prefix.chars().all(is_inner)
        && prefix.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && !prefix.ends_with('-');
    let rule = "a DNS prefix has 3 to 45 letters, digits and dashes, begins with a letter and does not end with a dash";
    if is_right { Ok(prefix.into()) } else { Err(profile.error(format!("{prefix:?}: {rule}"))) }
}

pub fn control_plane(profile: &Field) -> Result<ControlPlane> {
    let count = profile.required("count")?;
    if ![1, 3, 5].contains(&count.number()?) {
        return Err(count.error("must be 1, 3 or 5"));
    }
    let vm_size = profile.required("vmSize")?.text()?.to_owned();
    Ok(ControlPlane { count: count.number()?, vm_size, zones: super::pool::zones(profile)? })
}

/// A Linux user always, a Windows one with a Windows pool. Keys and passwords are checked and not kept.
pub fn users(properties: &Field, pools: &[Pool]) -> Result<()> {
    if let Some(linux) = properties.get("linuxProfile") {
        linux.required("adminUsername")?;
    }
    if !pools.iter().any(|pool| pool.os == Os::Windows) {
        return Ok(());
    }
    let windows = properties.get("windowsProfile");
    let windows = windows.ok_or_else(|| properties.error("windowsProfile is missing, and there is a Windows pool"))?;
    windows.required("adminUsername")?;
    let password = windows.required("adminPassword")?;
    let text = password.text()?;
    let kinds: [fn(char) -> bool; 4] = [
        |letter| letter.is_ascii_lowercase(),
        |letter| letter.is_ascii_uppercase(),
        |letter| letter.is_ascii_digit(),
        |letter| !letter.is_ascii_alphanumeric(),
    ];
    let found = kinds.iter().filter(|is_kind| text.chars().any(**is_kind)).count();
    if found < 3 || text.len() < 8 {
        let rule = "needs 8 characters and 3 of these: lower case, upper case, digits, others";
        return Err(password.error(rule));
    }
    Ok(())
}

/// Zones need scale sets and a Standard load balancer; a part of the cluster without zones is worth a note.
pub fn zones(control_plane: &ControlPlane, pools: &[Pool], network: &Network, notes: &mut Vec<String>) -> Result<()> {
    let fail = |name: &str, why: &str| Err(ModelError { path: format!("agentPoolProfiles {name}"), why: why.into() });
    for pool in pools.iter().filter(|pool| !pool.zones.is_empty()) {
        if pool.is_availability_set {
            return fail(&pool.name, "zones need availabilityProfile VirtualMachineScaleSets");
        }
        if network.load_balancer_sku != "Standard" {
            return fail(&pool.name, "zones need loadBalancerSku Standard");
        }
    }
    let with_zones = pools.iter().filter(|pool| !pool.zones.is_empty()).count();
    let is_whole = with_zones == pools.len() && !control_plane.zones.is_empty();
    if (with_zones > 0 || !control_plane.zones.is_empty()) && !is_whole {
        let part = if control_plane.zones.is_empty() { "the control plane has" } else { "some pools have" };
        notes.push(format!("availabilityZones: {part} no zones, so the loss of a zone may still stop the cluster"));
    }
    Ok(())
}

/// The flags of all components: those of the model, fixed ones, and defaults.
pub fn flags(
    config: Option<&Field>,
    notes: &mut Vec<String>,
) -> Result<BTreeMap<&'static str, BTreeMap<String, String>>> {
    let mut all: BTreeMap<&'static str, BTreeMap<String, String>> = BTreeMap::new();
    for (key, component) in COMPONENTS {
        let Some(field) = config.and_then(|config| config.get(key)) else { continue };
        let mut flags = field.texts()?;
        if let Some(name) = flags.keys().find(|name| !name.starts_with("--")) {
            return Err(field.error(format!("{name} is not a flag: it begins with two dashes")));
        }
        let fixed = FIXED.iter().find(|(name, _)| name == component).map_or(&[][..], |(_, flags)| flags);
        for (name, value) in fixed {
            if let Some(asked) = flags.remove(*name).filter(|asked| asked != value) {
                let fixed = if value.is_empty() { "set by the cluster".to_owned() } else { format!("always {value}") };
                notes.push(format!("{}: {name} is {fixed}, not {asked}", field.path));
                if !value.is_empty() {
                    flags.insert((*name).into(), (*value).into());
                }
            }
        }
        all.insert(component, flags);
    }
    for (component, flag, value) in DEFAULTS {
        all.entry(component).or_default().entry((*flag).into()).or_insert_with(|| (*value).into());
    }
    let seconds = |component: &str, flag: &str| {
        let text = all.get(component).and_then(|flags| flags.get(flag)).map_or("", String::as_str);
        let why = format!("{flag} {text:?} is not a duration such as 40s or 5m0s");
        let duration = GoDuration::parse(text).ok().and_then(GoDuration::non_negative);
        duration.map(|duration| duration.as_secs_f64()).ok_or(ModelError { path: format!("{component}Config"), why })
    };
    let status = seconds("kubelet", "--node-status-update-frequency")?;
    let grace = seconds("controllerManager", "--node-monitor-grace-period")?;
    seconds("controllerManager", "--pod-eviction-timeout")?;
    seconds("controllerManager", "--route-reconciliation-period")?;
    if grace < 4.0 * status {
        let why = "--node-monitor-grace-period must be at least 4 times the kubelet's --node-status-update-frequency";
        return Err(ModelError { path: "controllerManagerConfig".into(), why: why.into() });
    }
    Ok(all)
}

/// Whether a flag has the value that it has without a model, or one that is fixed.
pub fn is_default(component: &str, flag: &str, value: &str) -> bool {
    let fixed = FIXED.iter().filter(|(name, _)| *name == component).flat_map(|(_, flags)| *flags);
    fixed.into_iter().any(|(name, _)| *name == flag) || DEFAULTS.contains(&(component, flag, value))
}
