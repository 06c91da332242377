//! The checks of the Pod Security Standards, as of each version of Kubernetes.

use std::collections::BTreeSet;

use kelson_kinds::versions;
use kelson_tree::Value;

use super::policy::{Level, Standard};

/// What a pod violates: in short, and with the fields.
pub struct Violation {
    pub reason: String,
    pub detail: String,
}

type Check = fn(&Pod<'_>) -> Option<Violation>;

/// A pod, or the template of one, under a version of the standards.
struct Pod<'a> {
    metadata: &'a Value,
    spec: &'a Value,
    version: u32,
}

/// Checks of the level `baseline`, by name.
const BASELINE: [Check; 12] = [
    app_armor,
    added_capabilities,
    host_namespaces,
    host_paths,
    host_ports,
    probe_hosts,
    privileged,
    proc_mount,
    selinux,
    seccomp_values,
    sysctls,
    host_process,
];

/// Everything that a pod violates.
pub fn evaluate(standard: Standard, pod: &Value) -> Vec<Violation> {
    let version = standard.version.min(versions::current());
    let pod = Pod { metadata: &pod["metadata"], spec: &pod["spec"], version };
    let mut checks: Vec<Check> = match standard.level {
        Level::Privileged => return Vec::new(),
        Level::Baseline | Level::Restricted => BASELINE.to_vec(),
    };
    if standard.level == Level::Restricted {
        // From its version on, a stricter check replaces the one of the lower level.
        let mut add = |since: u32, check: Check, replaces: Option<usize>| {
            if version >= since {
                if let Some(at) = replaces {
                    checks[at] = |_| None;
                }
                checks.push(check);
            }
        };
        add(8, privilege_escalation, None);
        add(22, dropped_capabilities, Some(1));
        add(35, plain_proc_mount, Some(7));
        add(0, volume_types, Some(3));
        add(0, non_root, None);
        add(23, user_zero, None);
        add(19, seccomp_required, Some(9));
    }
    checks.iter().filter_map(|check| check(&pod)).collect()
}

impl<'a> Pod<'a> {
    fn containers(&self) -> impl Iterator<Item = &'a Value> {
        let spec = self.spec;
        let lists = ["initContainers", "containers", "ephemeralContainers"].into_iter();
        lists.filter_map(move |list| spec[list].as_array()).flatten()
    }

    /// The names of the containers for which `is_bad` holds.
    fn bad(&self, mut is_bad: impl FnMut(&Value) -> bool) -> Vec<String> {
        let found = self.containers().filter(|container| is_bad(container));
        found.map(|container| text(&container["name"]).to_string()).collect()
    }

    fn is_windows(&self) -> bool {
        self.version >= 25 && self.spec["os"]["name"] == "windows"
    }

    /// Whether root in the pod is another user on the node.
    fn has_user_namespace(&self) -> bool {
        self.version >= 35 && self.spec["hostUsers"] == false
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn quoted<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| format!("\"{}\"", item.as_ref())).collect::<Vec<_>>().join(", ")
}

fn plural(word: &str, count: usize) -> String {
    if count == 1 { word.to_string() } else { format!("{word}s") }
}

/// `container "a"` or `containers "a", "b"`.
fn named(names: &[String]) -> String {
    format!("{} {}", plural("container", names.len()), quoted(names))
}

/// `pod and containers "a", "b"`: where a bad value is set.
fn setters(pod: bool, containers: &[String]) -> Option<String> {
    let containers = (!containers.is_empty()).then(|| named(containers));
    let parts: Vec<String> = pod.then(|| "pod".to_string()).into_iter().chain(containers).collect();
    (!parts.is_empty()).then(|| parts.join(" and "))
}

fn violation(reason: impl Into<String>, detail: impl Into<String>) -> Option<Violation> {
    Some(Violation { reason: reason.into(), detail: detail.into() })
}

fn app_armor(pod: &Pod<'_>) -> Option<Violation> {
    let (setters, values) = unconfined(pod, "appArmorProfile");
    let mut setters = Vec::from_iter(setters);
    let annotations = pod.metadata["annotations"].as_object().into_iter().flatten();
    let mut forbidden: Vec<String> = annotations
        .filter(|(key, _)| key.starts_with("container.apparmor.security.beta.kubernetes.io/"))
        .map(|(key, value)| (key, text(value)))
        .filter(|(_, value)| !value.is_empty() && *value != "runtime/default" && !value.starts_with("localhost/"))
        .map(|(key, value)| format!("{key}={value:?}"))
        .collect();
    forbidden.sort();
    if !forbidden.is_empty() {
        setters.push(plural("annotation", forbidden.len()));
    }
    if setters.is_empty() {
        return None;
    }
    let values: Vec<String> = values.into_iter().chain(forbidden).collect();
    let detail = format!("{} must not set AppArmor profile type to {}", setters.join(" and "), quoted(&values));
    violation(plural("forbidden AppArmor profile", values.len()), detail)
}

const DEFAULT_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The containers that add capabilities other than `allowed`, and these capabilities.
fn capabilities(pod: &Pod<'_>, allowed: &[&str]) -> (Vec<String>, BTreeSet<String>) {
    let mut found = BTreeSet::new();
    let containers = pod.bad(|container| {
        let added = container["securityContext"]["capabilities"]["add"].as_array().into_iter().flatten().map(text);
        let before: Vec<_> = added.filter(|name| !allowed.contains(name)).map(String::from).collect();
        let is_bad = !before.is_empty();
        found.extend(before);
        is_bad
    });
    (containers, found)
}

fn added_capabilities(pod: &Pod<'_>) -> Option<Violation> {
    let (containers, found) = capabilities(pod, &DEFAULT_CAPABILITIES);
    let detail =
        || format!("{} must not include {} in securityContext.capabilities.add", named(&containers), quoted(&found));
    if containers.is_empty() { None } else { violation("non-default capabilities", detail()) }
}

fn dropped_capabilities(pod: &Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    let missing = pod.bad(|container| {
        let dropped = container["securityContext"]["capabilities"]["drop"].as_array();
        !dropped.is_some_and(|list| list.iter().any(|name| name == "ALL"))
    });
    let (adding, found) = capabilities(pod, &["NET_BIND_SERVICE"]);
    let mut details = Vec::new();
    if !missing.is_empty() {
        details.push(format!("{} must set securityContext.capabilities.drop=[\"ALL\"]", named(&missing)));
    }
    if !adding.is_empty() {
        let found = quoted(&found);
        details.push(format!("{} must not include {found} in securityContext.capabilities.add", named(&adding)));
    }
    if details.is_empty() { None } else { violation("unrestricted capabilities", details.join("; ")) }
}

fn host_namespaces(pod: &Pod<'_>) -> Option<Violation> {
    let fields = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod.spec[*field] == true);
    let fields: Vec<_> = fields.map(|field| format!("{field}=true")).collect();
    if fields.is_empty() { None } else { violation("host namespaces", fields.join(", ")) }
}

fn volumes<'a>(pod: &Pod<'a>) -> impl Iterator<Item = &'a Value> {
    pod.spec["volumes"].as_array().into_iter().flatten()
}

fn host_paths(pod: &Pod<'_>) -> Option<Violation> {
    let found: Vec<_> = volumes(pod).filter(|volume| !volume["hostPath"].is_null()).collect();
    let names = found.iter().map(|volume| text(&volume["name"]));
    let detail = format!("{} {}", plural("volume", found.len()), quoted(names));
    if found.is_empty() { None } else { violation("hostPath volumes", detail) }
}

fn host_ports(pod: &Pod<'_>) -> Option<Violation> {
    let mut found = BTreeSet::new();
    let containers = pod.bad(|container| {
        let ports = container["ports"].as_array().into_iter().flatten();
        let ports: Vec<_> = ports.filter_map(|port| port["hostPort"].as_i64()).filter(|port| *port != 0).collect();
        found.extend(ports.iter().map(ToString::to_string));
        !ports.is_empty()
    });
    if containers.is_empty() {
        return None;
    }
    let uses = if containers.len() == 1 { "uses" } else { "use" };
    let ports = found.iter().cloned().collect::<Vec<_>>().join(", ");
    violation("hostPort", format!("{} {uses} {} {ports}", named(&containers), plural("hostPort", found.len())))
}

fn probe_hosts(pod: &Pod<'_>) -> Option<Violation> {
    if pod.version < 34 {
        return None;
    }
    let mut containers = BTreeSet::new();
    let mut found = BTreeSet::new();
    for container in pod.containers() {
        let lifecycle = &container["lifecycle"];
        let handlers = [
            &container["livenessProbe"],
            &container["readinessProbe"],
            &container["startupProbe"],
            &lifecycle["postStart"],
            &lifecycle["preStop"],
        ];
        let hosts = handlers.iter().flat_map(|handler| [&handler["httpGet"]["host"], &handler["tcpSocket"]["host"]]);
        for host in hosts.map(text).filter(|host| !host.is_empty()) {
            containers.insert(text(&container["name"]).to_string());
            found.insert(host.to_string());
        }
    }
    if containers.is_empty() {
        return None;
    }
    let containers: Vec<_> = containers.into_iter().collect();
    let uses = if containers.len() == 1 { "uses" } else { "use" };
    let hosts = plural("probe or lifecycle host", found.len());
    violation("probe or lifecycle host", format!("{} {uses} {hosts} {}", named(&containers), quoted(&found)))
}

fn privileged(pod: &Pod<'_>) -> Option<Violation> {
    let containers = pod.bad(|container| container["securityContext"]["privileged"] == true);
    let detail = || format!("{} must not set securityContext.privileged=true", named(&containers));
    if containers.is_empty() { None } else { violation("privileged", detail()) }
}

fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    if pod.has_user_namespace() { None } else { plain_proc_mount(pod) }
}

fn plain_proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    let mut found = BTreeSet::new();
    let containers = pod.bad(|container| {
        let kind = container["securityContext"]["procMount"].as_str().filter(|kind| *kind != "Default");
        found.extend(kind.map(String::from));
        kind.is_some()
    });
    let detail = || format!("{} must not set securityContext.procMount to {}", named(&containers), quoted(&found));
    if containers.is_empty() { None } else { violation("procMount", detail()) }
}

fn selinux(pod: &Pod<'_>) -> Option<Violation> {
    let mut types = BTreeSet::new();
    let mut has_user = false;
    let mut has_role = false;
    let mut is_bad = |owner: &Value| {
        let options = &owner["securityContext"]["seLinuxOptions"];
        let kind = text(&options["type"]);
        let is_known = matches!(kind, "" | "container_t" | "container_init_t" | "container_kvm_t")
            || pod.version >= 31 && kind == "container_engine_t";
        if !is_known {
            types.insert(kind.to_string());
        }
        let user = !text(&options["user"]).is_empty();
        let role = !text(&options["role"]).is_empty();
        has_user |= user;
        has_role |= role;
        !is_known || user || role
    };
    let on_pod = is_bad(pod.spec);
    let setters = setters(on_pod, &pod.bad(is_bad))?;
    let mut found = Vec::new();
    if !types.is_empty() {
        found.push(format!("{} {}", plural("type", types.len()), quoted(&types)));
    }
    if has_user {
        found.push("user may not be set".into());
    }
    if has_role {
        found.push("role may not be set".into());
    }
    let detail = format!("{setters} set forbidden securityContext.seLinuxOptions: {}", found.join("; "));
    violation("seLinuxOptions", detail)
}

/// Where a profile of AppArmor or seccomp other than the allowed ones is set, and its types.
fn unconfined(pod: &Pod<'_>, field: &str) -> (Option<String>, BTreeSet<String>) {
    let mut found = BTreeSet::new();
    let mut is_bad = |owner: &Value| {
        let profile = &owner["securityContext"][field];
        let kind = text(&profile["type"]);
        let is_bad = profile.is_object() && !matches!(kind, "RuntimeDefault" | "Localhost");
        if is_bad {
            found.insert(kind.to_string());
        }
        is_bad
    };
    let on_pod = is_bad(pod.spec);
    let setters = setters(on_pod, &pod.bad(is_bad));
    (setters, found)
}

fn bad_seccomp(pod: &Pod<'_>) -> Option<Violation> {
    let (setters, found) = unconfined(pod, "seccompProfile");
    let detail = format!("{} must not set securityContext.seccompProfile.type to {}", setters?, quoted(&found));
    violation("seccompProfile", detail)
}

fn seccomp_values(pod: &Pod<'_>) -> Option<Violation> {
    if pod.version >= 19 {
        return bad_seccomp(pod);
    }
    const PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";
    let keys = pod.containers().map(|container| format!("{PREFIX}{}", text(&container["name"])));
    let mut found = BTreeSet::new();
    for key in keys.chain(["seccomp.security.alpha.kubernetes.io/pod".to_string()]) {
        if let Some(value) = pod.metadata["annotations"][&key].as_str() {
            let is_allowed = matches!(value, "runtime/default" | "docker/default") || value.starts_with("localhost/");
            if !is_allowed {
                found.insert(format!("{key}={value:?}"));
            }
        }
    }
    let listed = found.iter().cloned().collect::<Vec<_>>().join(", ");
    let detail = format!("forbidden {} {listed}", plural("annotation", found.len()));
    if found.is_empty() { None } else { violation("seccompProfile", detail) }
}

fn seccomp_required(pod: &Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    if let Some(found) = bad_seccomp(pod) {
        return Some(found);
    }
    let has_profile = |owner: &Value| owner["securityContext"]["seccompProfile"].is_object();
    if has_profile(pod.spec) {
        return None;
    }
    let containers = pod.bad(|container| !has_profile(container));
    let detail = || {
        let names = named(&containers);
        format!("pod or {names} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\"")
    };
    if containers.is_empty() { None } else { violation("seccompProfile", detail()) }
}

fn sysctls(pod: &Pod<'_>) -> Option<Violation> {
    let is_safe = |name: &str| match name {
        "kernel.shm_rmid_forced"
        | "net.ipv4.ip_local_port_range"
        | "net.ipv4.tcp_syncookies"
        | "net.ipv4.ping_group_range"
        | "net.ipv4.ip_unprivileged_port_start" => true,
        "net.ipv4.ip_local_reserved_ports" => pod.version >= 27,
        "net.ipv4.tcp_keepalive_time"
        | "net.ipv4.tcp_fin_timeout"
        | "net.ipv4.tcp_keepalive_intvl"
        | "net.ipv4.tcp_keepalive_probes" => pod.version >= 29,
        "net.ipv4.tcp_rmem" | "net.ipv4.tcp_wmem" => pod.version >= 32,
        "net.ipv4.tcp_slow_start_after_idle" | "net.ipv4.tcp_notsent_lowat" => pod.version >= 37,
        _ => false,
    };
    let set = pod.spec["securityContext"]["sysctls"].as_array().into_iter().flatten();
    let unsafe_names: Vec<_> = set.map(|sysctl| text(&sysctl["name"])).filter(|name| !is_safe(name)).collect();
    if unsafe_names.is_empty() { None } else { violation("forbidden sysctls", unsafe_names.join(", ")) }
}

fn host_process(pod: &Pod<'_>) -> Option<Violation> {
    let is_bad = |owner: &Value| owner["securityContext"]["windowsOptions"]["hostProcess"] == true;
    let setters = setters(is_bad(pod.spec), &pod.bad(is_bad))?;
    violation("hostProcess", format!("{setters} must not set securityContext.windowsOptions.hostProcess=true"))
}

fn privilege_escalation(pod: &Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    let containers = pod.bad(|container| container["securityContext"]["allowPrivilegeEscalation"] != false);
    let detail = || format!("{} must set securityContext.allowPrivilegeEscalation=false", named(&containers));
    if containers.is_empty() { None } else { violation("allowPrivilegeEscalation != false", detail()) }
}

const VOLUME_TYPES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

fn volume_types(pod: &Pod<'_>) -> Option<Violation> {
    let mut names = Vec::new();
    let mut types = BTreeSet::new();
    for volume in volumes(pod) {
        let set = volume.as_object().into_iter().flatten().filter(|(name, value)| *name != "name" && !value.is_null());
        // Of several sources a restricted one counts.
        let kind = set.map(|(name, _)| name.as_str()).min_by_key(|kind| VOLUME_TYPES.contains(kind));
        let kind = kind.unwrap_or("unknown");
        if !VOLUME_TYPES.contains(&kind) {
            names.push(text(&volume["name"]));
            types.insert(kind);
        }
    }
    if names.is_empty() {
        return None;
    }
    let uses = if names.len() == 1 { "uses" } else { "use" };
    let kinds = plural("restricted volume type", types.len());
    let detail = format!("{} {} {uses} {kinds} {}", plural("volume", names.len()), quoted(&names), quoted(&types));
    violation("restricted volume types", detail)
}

fn non_root(pod: &Pod<'_>) -> Option<Violation> {
    const REASON: &str = "runAsNonRoot != true";
    if pod.has_user_namespace() {
        return None;
    }
    let value = |owner: &Value| owner["securityContext"]["runAsNonRoot"].as_bool();
    let of_pod = value(pod.spec);
    let explicit = pod.bad(|container| value(container) == Some(false));
    if let Some(setters) = setters(of_pod == Some(false), &explicit) {
        return violation(REASON, format!("{setters} must not set securityContext.runAsNonRoot=false"));
    }
    let implicit = pod.bad(|container| value(container).or(of_pod).is_none());
    let detail = || format!("pod or {} must set securityContext.runAsNonRoot=true", named(&implicit));
    if implicit.is_empty() { None } else { violation(REASON, detail()) }
}

fn user_zero(pod: &Pod<'_>) -> Option<Violation> {
    if pod.has_user_namespace() {
        return None;
    }
    let is_bad = |owner: &Value| owner["securityContext"]["runAsUser"] == 0;
    let setters = setters(is_bad(pod.spec), &pod.bad(is_bad))?;
    violation("runAsUser=0", format!("{setters} must not set runAsUser=0"))
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    fn found(level: Level, version: u32, spec: Value) -> Vec<String> {
        let violations = evaluate(Standard { level, version }, &json!({"metadata": {}, "spec": spec}));
        violations.into_iter().map(|violation| format!("{} ({})", violation.reason, violation.detail)).collect()
    }

    #[test]
    fn a_plain_pod_is_baseline_and_not_restricted() {
        let spec = json!({"containers": [{"name": "a"}, {"name": "b"}]});
        assert_eq!(found(Level::Baseline, u32::MAX, spec.clone()), Vec::<String>::new());
        assert_eq!(
            found(Level::Restricted, u32::MAX, spec),
            [
                "allowPrivilegeEscalation != false (containers \"a\", \"b\" must set \
                 securityContext.allowPrivilegeEscalation=false)",
                "unrestricted capabilities (containers \"a\", \"b\" must set \
                 securityContext.capabilities.drop=[\"ALL\"])",
                "runAsNonRoot != true (pod or containers \"a\", \"b\" must set securityContext.runAsNonRoot=true)",
                "seccompProfile (pod or containers \"a\", \"b\" must set securityContext.seccompProfile.type to \
                 \"RuntimeDefault\" or \"Localhost\")",
            ]
        );
    }

    #[test]
    fn a_careful_pod_is_restricted() {
        let context = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        let spec = json!({
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "volumes": [{"name": "v", "emptyDir": {}}],
            "containers": [{"name": "c", "securityContext": context}],
        });
        assert_eq!(found(Level::Restricted, u32::MAX, spec), Vec::<String>::new());
    }

    #[test]
    fn dangerous_fields_are_named() {
        let context = json!({"privileged": true, "capabilities": {"add": ["SYS_ADMIN", "CHOWN"]}, "procMount": "Unmasked",
            "seLinuxOptions": {"user": "u", "type": "spc_t"}, "appArmorProfile": {"type": "Unconfined"}});
        let spec = json!({
            "hostNetwork": true, "hostPID": true,
            "securityContext": {"sysctls": [{"name": "kernel.msgmax"}, {"name": "net.ipv4.tcp_rmem"}],
                "windowsOptions": {"hostProcess": true}, "seccompProfile": {"type": "Unconfined"}},
            "volumes": [{"name": "v", "hostPath": {"path": "/"}}],
            "containers": [{"name": "c", "securityContext": context, "ports": [{"containerPort": 1, "hostPort": 80}],
                "livenessProbe": {"httpGet": {"host": "1.2.3.4"}}}],
        });
        assert_eq!(
            found(Level::Baseline, 34, spec.clone()),
            [
                "forbidden AppArmor profile (container \"c\" must not set AppArmor profile type to \"Unconfined\")",
                "non-default capabilities (container \"c\" must not include \"SYS_ADMIN\" in \
                 securityContext.capabilities.add)",
                "host namespaces (hostNetwork=true, hostPID=true)",
                "hostPath volumes (volume \"v\")",
                "hostPort (container \"c\" uses hostPort 80)",
                "probe or lifecycle host (container \"c\" uses probe or lifecycle host \"1.2.3.4\")",
                "privileged (container \"c\" must not set securityContext.privileged=true)",
                "procMount (container \"c\" must not set securityContext.procMount to \"Unmasked\")",
                "seLinuxOptions (container \"c\" set forbidden securityContext.seLinuxOptions: type \"spc_t\"; user may \
                 not be set)",
                "seccompProfile (pod must not set securityContext.seccompProfile.type to \"Unconfined\")",
                "forbidden sysctls (kernel.msgmax)",
                "hostProcess (pod must not set securityContext.windowsOptions.hostProcess=true)",
            ]
        );
        let restricted = found(Level::Restricted, 34, spec);
        let volumes = "restricted volume types (volume \"v\" uses restricted volume type \"hostPath\")";
        assert!(restricted.iter().any(|text| text == volumes), "{restricted:?}");
        assert!(!restricted.iter().any(|text| text.starts_with("hostPath volumes")));
    }

    #[test]
    fn user_namespaces_relax_what_concerns_root() {
        let spec =
            json!({"hostUsers": false, "containers": [{"name": "c", "securityContext": {"procMount": "Unmasked"}}]});
        assert_eq!(found(Level::Baseline, 35, spec.clone()), Vec::<String>::new());
        assert_eq!(found(Level::Baseline, 34, spec.clone()).len(), 1);
        assert!(found(Level::Restricted, 35, spec).iter().any(|text| text.starts_with("procMount")));
    }
}
