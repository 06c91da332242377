//! The safeguards of an Automatic cluster, as ValidatingAdmissionPolicies.
//!
//! The rules of `aks-baseline` are the baseline level of Kubernetes' Pod Security Standards.

use kelson_objects::admissionregistration::ValidatingAdmissionPolicySpec as PolicySpec;
use kelson_wire::kube::Gvr;
use serde_json::json;

use super::addons::{NAMESPACE, SystemObject, cluster_scoped, object};
use super::app_routing;
use super::automatic::HOSTED_POOL;

const GROUP: &str = "admissionregistration.k8s.io";
const POLICIES: Gvr = cluster_scoped(GROUP, "validatingadmissionpolicies", "ValidatingAdmissionPolicy");
const BINDINGS: Gvr = cluster_scoped(GROUP, "validatingadmissionpolicybindings", "ValidatingAdmissionPolicyBinding");

/// Whether a request is from a user or a workload, and not from the region or a component of the cluster.
const IS_CUSTOMER: &str = "!('system:masters' in request.userInfo.groups) \
    && !request.userInfo.username.startsWith('kelson:') \
    && !request.userInfo.username.startsWith('system:serviceaccount:kube-system:') \
    && (!request.userInfo.username.startsWith('system:') \
        || request.userInfo.username.startsWith('system:serviceaccount:'))";

/// Variables of the rules for pods: all containers, and the security contexts of the pod and of them.
const POD_VARIABLES: [(&str, &str); 2] = [
    (
        "containers",
        "object.spec.containers + object.spec.?initContainers.orValue([]) + object.spec.?ephemeralContainers.orValue([])",
    ),
    ("contexts", "(variables.containers + [object.spec]).filter(c, has(c.securityContext)).map(c, c.securityContext)"),
];

/// What must hold, and the message if it does not.
type Rule<'a> = (&'a str, &'a str);

const BASELINE: [Rule<'static>; 10] = [
    (
        "![object.spec.?hostNetwork, object.spec.?hostPID, object.spec.?hostIPC].exists(on, on.orValue(false))",
        "host namespaces are not allowed",
    ),
    (
        "!variables.contexts.exists(s, s.?privileged.orValue(false) || s.?windowsOptions.?hostProcess.orValue(false))",
        "privileged containers are not allowed",
    ),
    (
        "variables.contexts.all(s, s.?capabilities.?add.orValue([]).all(name, name in ['AUDIT_WRITE', 'CHOWN', \
         'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'MKNOD', 'NET_BIND_SERVICE', 'SETFCAP', 'SETGID', 'SETPCAP', \
         'SETUID', 'SYS_CHROOT']))",
        "only the default capabilities can be added",
    ),
    ("!object.spec.?volumes.orValue([]).exists(v, has(v.hostPath))", "hostPath volumes are not allowed"),
    (
        "variables.containers.all(c, c.?ports.orValue([]).all(p, p.?hostPort.orValue(0) == 0))",
        "host ports are not allowed",
    ),
    (
        "variables.containers.all(c, [c.?livenessProbe, c.?readinessProbe, c.?startupProbe, c.?lifecycle.?postStart, \
         c.?lifecycle.?preStop].all(h, h.?httpGet.?host.orValue('') == '' && h.?tcpSocket.?host.orValue('') == ''))",
        "probes and lifecycle hooks must not name a host",
    ),
    (
        "variables.contexts.all(s, s.?seccompProfile.?type.orValue('') != 'Unconfined' \
         && s.?appArmorProfile.?type.orValue('') != 'Unconfined') && object.metadata.?annotations.orValue({}).all(key, \
         !key.startsWith('container.apparmor.security.beta.kubernetes.io/') \
         || object.metadata.annotations[key] != 'unconfined')",
        "unconfined seccomp and AppArmor profiles are not allowed",
    ),
    (
        "variables.contexts.all(s, s.?seLinuxOptions.?user.orValue('') == '' \
         && s.?seLinuxOptions.?role.orValue('') == '' && s.?seLinuxOptions.?type.orValue('') in ['', 'container_t', \
         'container_init_t', 'container_kvm_t', 'container_engine_t'])",
        "custom SELinux users, roles and types are not allowed",
    ),
    (
        "!object.spec.?hostUsers.orValue(true) \
         || variables.contexts.all(s, s.?procMount.orValue('Default') == 'Default')",
        "only the default /proc mount is allowed",
    ),
    (
        "variables.contexts.all(s, s.?sysctls.orValue([]).all(one, one.name in ['kernel.shm_rmid_forced', \
         'net.ipv4.ip_local_port_range', 'net.ipv4.ip_unprivileged_port_start', 'net.ipv4.tcp_syncookies', \
         'net.ipv4.ping_group_range', 'net.ipv4.ip_local_reserved_ports', 'net.ipv4.tcp_keepalive_time', \
         'net.ipv4.tcp_fin_timeout', 'net.ipv4.tcp_keepalive_intvl', 'net.ipv4.tcp_keepalive_probes', \
         'net.ipv4.tcp_rmem', 'net.ipv4.tcp_wmem']))",
        "only safe sysctls are allowed",
    ),
];

const IMAGE_TAGS: Rule<'static> = (
    "variables.containers.all(c, c.image.contains('@') || (c.image.matches(':[^/]+$') && !c.image.endsWith(':latest')))",
    "images need a digest, or a tag other than latest",
);
const TOLERATIONS: Rule<'static> = (
    "!object.spec.?tolerations.orValue([]).exists(t, t.?key.orValue('') in ['', 'CriticalAddonsOnly'] \
     && t.?effect.orValue('') in ['', 'NoSchedule'])",
    "the taint CriticalAddonsOnly of the managed system nodes must not be tolerated",
);
const PROBES: Rule<'static> = (
    "object.spec.template.spec.containers.all(c, has(c.readinessProbe) || has(c.livenessProbe))",
    "containers should have a readiness or a liveness probe",
);

/// The requests that a policy looks at.
fn matching(group: &str, resources: &[&str], operations: &[&str]) -> PolicySpec {
    let rule = json!({"apiGroups": [group], "apiVersions": ["*"], "resources": resources, "operations": operations});
    json!({"matchConstraints": {"resourceRules": [rule]}}).into()
}

/// Limits a policy to the namespaces of the system (`In`), or to the others (`NotIn`).
fn in_namespaces(operator: &str, mut spec: PolicySpec) -> PolicySpec {
    let names = [NAMESPACE, app_routing::NAMESPACE];
    let term = json!({"key": "kubernetes.io/metadata.name", "operator": operator, "values": names});
    spec.match_constraints_mut().namespace_selector_mut().match_expressions_mut().push(term);
    spec
}

fn for_customers(mut spec: PolicySpec) -> PolicySpec {
    spec.match_conditions_mut().push(json!({"name": "customer", "expression": IS_CUSTOMER}));
    spec
}

/// A policy with its binding. `action` is `Deny` or `Warn`.
fn policy(name: &str, action: &str, mut spec: PolicySpec, rules: &[Rule<'_>]) -> [SystemObject; 2] {
    let validations = rules.iter().map(|(expression, message)| json!({"expression": expression, "message": message}));
    *spec.validations_mut() = validations.collect();
    let binding = json!({"spec": {"policyName": name, "validationActions": [action]}});
    [object(POLICIES, name, true, json!({"spec": spec})), object(BINDINGS, name, true, binding)]
}

pub(crate) fn objects() -> Vec<SystemObject> {
    let writes = ["CREATE", "UPDATE"];
    let mut pods = in_namespaces("NotIn", matching("", &["pods", "pods/ephemeralcontainers"], &writes));
    *pods.variables_mut() =
        POD_VARIABLES.iter().map(|(name, value)| json!({"name": name, "expression": value})).collect();
    let workloads = in_namespaces("NotIn", matching("apps", &["deployments", "statefulsets", "daemonsets"], &writes));
    let mut system = for_customers(in_namespaces("In", matching("*", &["*/*"], &["*"])));
    // Objects without a namespace match every selector of namespaces.
    system.match_constraints_mut().resource_rules_mut().iter_mut().for_each(|rule| rule.set_scope("Namespaced"));
    let nodes = for_customers(matching("", &["nodes", "nodes/*"], &["*"]));
    let is_other_node = format!("!request.name.startsWith('aks-{HOSTED_POOL}-')");
    let is_elsewhere = format!("!object.spec.?nodeName.orValue('').startsWith('aks-{HOSTED_POOL}-')");
    let placement = (is_elsewhere.as_str(), "pods cannot run on the managed system nodes");
    let network = matching("networking.k8s.io", &["networkpolicies"], &writes);
    let policies = [
        policy("aks-baseline", "Deny", pods.clone(), &BASELINE),
        policy("aks-safeguards", "Deny", pods, &[IMAGE_TAGS, TOLERATIONS, placement]),
        policy("aks-probes", "Warn", workloads, &[PROBES]),
        policy("aks-system-namespaces", "Deny", system, &[("false", "the service manages this namespace")]),
        policy("aks-system-nodes", "Deny", nodes, &[(&is_other_node, "the service manages this node")]),
        policy("aks-network-policies", "Warn", network, &[("false", "simulated nodes enforce no network policy")]),
    ];
    policies.into_iter().flatten().collect()
}
