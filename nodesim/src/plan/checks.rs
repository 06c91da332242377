//! Checks that a kubelet makes on the spec of a pod. The messages are the kubelet's, because users search for them.

use crate::view;
use crate::vm::class::NodeClass;

/// Sysctls that a kubelet allows without `allowedUnsafeSysctls`.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];
/// Further ones, each with the first minor version that allows it.
const LATER_SAFE_SYSCTLS: [(&str, u32); 2] =
    [("net.ipv4.tcp_notsent_lowat", 37), ("net.ipv4.tcp_slow_start_after_idle", 37)];
/// Longest host name of Linux, in bytes.
const MAX_FQDN: usize = 64;
/// Longest DNS label. A longer name of a pod is cut.
const MAX_LABEL: usize = 63;

/// Reason and message if a node of this class rejects the pod.
pub(crate) fn rejection(
    pod: &view::Pod,
    class: &NodeClass,
    allowed_sysctls: &[String],
) -> Option<(&'static str, String)> {
    let os = class.os.as_str();
    // The API server has refused the sysctls of namespaces that the pod shares with its node.
    let mut sysctls = pod.spec.security_context.sysctls.iter().map(|sysctl| dotted(&sysctl.name));
    if let Some(name) = sysctls.find(|name| !is_allowed(name, class.minor(), allowed_sysctls)) {
        return Some(("SysctlForbidden", format!("forbidden sysctl: {name:?} not allowlisted")));
    }
    if pod.metadata.labels.get("kubernetes.io/os").is_some_and(|label| label != os) {
        let message = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return Some(("PodOSSelectorNodeLabelDoesNotMatch", message.into()));
    }
    let has_other_os = pod.spec.os.as_ref().is_some_and(|wanted| wanted.name != os);
    has_other_os.then(|| ("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS".into()))
}

fn is_allowed(sysctl: &str, minor: u32, patterns: &[String]) -> bool {
    let matches =
        |pattern: String| pattern.strip_suffix('*').map_or(pattern == sysctl, |start| sysctl.starts_with(start));
    SAFE_SYSCTLS.contains(&sysctl)
        || LATER_SAFE_SYSCTLS.iter().any(|(name, since)| *name == sysctl && minor >= *since)
        || patterns.iter().map(|pattern| dotted(pattern)).any(matches)
}

/// A name whose first separator is a slash has the roles of dots and slashes exchanged.
fn dotted(sysctl: &str) -> String {
    if sysctl.matches(['.', '/']).next() != Some("/") {
        return sysctl.into();
    }
    sysctl.split('/').map(|part| part.replace('.', "/")).collect::<Vec<_>>().join(".")
}

/// Why the pod gets no sandbox.
pub(super) fn sandbox_error(pod: &view::Pod) -> Option<Box<str>> {
    let spec = &pod.spec;
    if !spec.set_hostname_as_fqdn || spec.subdomain.is_empty() || spec.host_network {
        return None;
    }

    let host = if spec.hostname.is_empty() { &*pod.metadata.name } else { spec.hostname.as_str() };
    let host = host.get(..MAX_LABEL).unwrap_or(host).trim_end_matches(['-', '.']);
    let name = format!("{host}.{}.{}.svc.cluster.local", spec.subdomain, pod.metadata.namespace);
    let length = name.len();
    let message = format!(
        "Failed to create pod sandbox: failed to construct FQDN from pod hostname and cluster domain, FQDN {name} is \
         too long ({MAX_FQDN} characters is the max, {length} characters requested)"
    );
    (length > MAX_FQDN).then(|| message.into())
}

/// What `runAsNonRoot` means for a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum NonRootCheck {
    Passes,
    /// `runAsUser` is 0.
    Fails,
    /// The user of the image decides.
    ByImage,
}

impl NonRootCheck {
    pub fn of(pod: &view::SecurityContext, container: &view::SecurityContext) -> NonRootCheck {
        match (container.run_as_non_root.or(pod.run_as_non_root), container.run_as_user.or(pod.run_as_user)) {
            (Some(true), Some(0)) => NonRootCheck::Fails,
            (Some(true), None) => NonRootCheck::ByImage,
            _ => NonRootCheck::Passes,
        }
    }

    /// Why the container must not start. `image_user` is `USER` of its image, if that is known.
    pub fn error<'a>(self, image_user: impl FnOnce() -> Option<&'a str>) -> Option<String> {
        let user = match self {
            NonRootCheck::Passes => return None,
            NonRootCheck::Fails => return Some("container's runAsUser breaks non-root policy".into()),
            NonRootCheck::ByImage => image_user()?.split(':').next()?,
        };
        let problem = match user.parse::<u32>() {
            Ok(1..) => return None,
            Err(_) if !user.is_empty() => format!("has non-numeric user ({user}), cannot verify user is non-root"),
            _ => "will run as root".into(),
        };
        Some(format!("container has runAsNonRoot and image {problem}"))
    }
}
