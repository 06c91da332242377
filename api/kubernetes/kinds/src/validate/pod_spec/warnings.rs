//! Warnings about the specification of a pod.

use std::collections::{BTreeMap, BTreeSet};

use kelson_tree::{Fact, Value};

use super::visit::each_container;
use super::{overlaps, profiles};
use crate::marks::Marks;
use crate::schema::quantity::Amount;
use crate::validate::format;
use crate::validate::network::warn_ip;
use crate::validate::node_labels::{deprecation, warn_term};
use crate::validate::path::Path;
use crate::validate::read::{child, list, map, text};
use crate::validate::warnings::Warnings;

/// Volume types that no longer work.
const DEPRECATED_VOLUMES: [(&str, &str); 9] = [
    ("photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    ("gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
];

const DEPRECATED_ANNOTATIONS: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    ("security.alpha.kubernetes.io/sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
    ("security.alpha.kubernetes.io/unsafe-sysctls", "non-functional in v1.11+; use the \"sysctls\" field instead"),
];

/// The resources of containers that are counted in bytes.
const BYTES: [&str; 2] = ["memory", "ephemeral-storage"];

const NULL_SELECTOR: &str = "a null labelSelector results in matching no pod";

/// Most earlier ports with the same number that a port is compared with.
const MAX_COMPARED: usize = 32;

/// A port of a container, and where it is.
struct SeenPort<'a> {
    path: String,
    value: &'a Value,
}

impl Warnings {
    /// Warnings that a pod shares with a template at `path`.
    pub(crate) fn pod(&mut self, pod: &Value, path: &Path<'_>) {
        let spec = child(pod, "spec");
        let spec_path = path.field("spec");
        self.node_labels(spec, &spec_path);
        let annotations_path = path.field("metadata");
        let annotations_path = annotations_path.field("annotations");
        let annotations = child(child(pod, "metadata"), "annotations");
        for (key, detail) in DEPRECATED_ANNOTATIONS.iter().filter(|(key, _)| annotations.get(*key).is_some()) {
            self.add(&annotations_path.entry(key), detail);
        }
        self.volumes(list(spec, "volumes"), &spec_path.field("volumes"));
        self.duplicates(spec, "hostAliases", ("ip", "ip"), &spec_path);
        self.duplicates(spec, "imagePullSecrets", ("name", "name"), &spec_path);
        for (at, secret) in list(spec, "imagePullSecrets").iter().enumerate() {
            if text(secret, "name").is_empty() {
                self.add(&spec_path.field("imagePullSecrets").index(at).field("name"), "invalid empty name \"\"");
            }
        }
        self.fractions(child(spec, "overhead"), &BYTES, &spec_path.field("overhead"));
        profiles::warn_seccomp(pod, &annotations_path, self);
        let mut ports: BTreeMap<(i64, &str), Vec<SeenPort<'_>>> = BTreeMap::new();
        let mut names: BTreeMap<&str, String> = BTreeMap::new();
        each_container(spec, &spec_path, |container, path| {
            self.container(container, path);
            self.ports(container, path, &mut ports);
            self.port_names(container, path, &mut names);
        });
        if spec.get("terminationGracePeriodSeconds").and_then(Value::as_i64).is_some_and(|seconds| seconds < 0) {
            let detail = "must be >= 0; negative values are invalid and will be treated as 1";
            self.add(&spec_path.field("terminationGracePeriodSeconds"), detail);
        }
        self.affinity_selectors(child(spec, "affinity"), &spec_path.field("affinity"));
        self.addresses(spec, &spec_path);
    }

    /// Warnings about a template at `path`.
    pub(crate) fn template(&mut self, template: &Value, path: &Path<'_>) {
        self.pod(template, path);
        profiles::warn_app_armor(template, &path.field("metadata.annotations"), self);
    }

    /// Old labels in selectors of nodes.
    fn node_labels(&mut self, spec: &Value, path: &Path<'_>) {
        for (key, _) in map(spec, "nodeSelector").into_iter().flatten() {
            if let Some(detail) = deprecation(key) {
                self.add(&path.field("nodeSelector").entry(key), detail);
            }
        }
        let affinity = child(child(spec, "affinity"), "nodeAffinity");
        let affinity_path = path.field("affinity");
        let affinity_path = affinity_path.field("nodeAffinity");
        let required = affinity_path.field("requiredDuringSchedulingIgnoredDuringExecution");
        let terms = child(affinity, "requiredDuringSchedulingIgnoredDuringExecution");
        for (term, path) in required.field("nodeSelectorTerms").items(list(terms, "nodeSelectorTerms")) {
            warn_term(term, &path, self);
        }
        let preferred = affinity_path.field("preferredDuringSchedulingIgnoredDuringExecution");
        for (at, term) in list(affinity, "preferredDuringSchedulingIgnoredDuringExecution").iter().enumerate() {
            self.preference(child(term, "preference"), &preferred.index(at).field("preference"));
        }
        let constraints = path.field("topologySpreadConstraints");
        for (at, constraint) in list(spec, "topologySpreadConstraints").iter().enumerate() {
            let key = text(constraint, "topologyKey");
            if let Some(detail) = deprecation(key) {
                self.add(&constraints.index(at).field("topologyKey"), format!("{key} is {detail}"));
            }
            if constraint.get("labelSelector").is_none() {
                self.add(&constraints.index(at).field("labelSelector"), NULL_SELECTOR);
            }
        }
    }

    /// Values that no label can have are accepted in a preference.
    fn preference(&mut self, term: &Value, path: &Path<'_>) {
        warn_term(term, path, self);
        for (expression, path) in path.field("matchExpressions").items(list(term, "matchExpressions")) {
            for (position, value) in list(expression, "values").iter().filter_map(Value::as_str).enumerate() {
                for problem in format::label_value(value) {
                    let detail = format!("{value} is invalid, {problem}");
                    self.add(&path.field("values").index(position), detail);
                }
            }
        }
    }

    fn volumes(&mut self, volumes: &[Value], path: &Path<'_>) {
        for (volume, path) in path.items(volumes) {
            for (kind, detail) in DEPRECATED_VOLUMES.iter().filter(|(kind, _)| volume.get(*kind).is_some()) {
                self.add(&path.field(if *kind == "storageos" { "storageOS" } else { kind }), detail);
            }
            let claim = &volume["ephemeral"]["volumeClaimTemplate"]["spec"];
            self.claim_spec(claim, &path.field("ephemeral.volumeClaimTemplate.spec"));
        }
        volumes.iter().for_each(|volume| overlaps::warn(volume, self));
    }

    /// Warnings about the spec in the template of a claim.
    pub(crate) fn claim_spec(&mut self, spec: &Value, path: &Path<'_>) {
        for part in ["requests", "limits"] {
            self.fractions(&spec["resources"][part], &["storage"], &path.field("resources").field(part));
        }
    }

    fn addresses(&mut self, spec: &Value, path: &Path<'_>) {
        for (at, server) in list(&spec["dnsConfig"], "nameservers").iter().filter_map(Value::as_str).enumerate() {
            warn_ip(server, &path.field("dnsConfig.nameservers").index(at), self);
        }
        for (at, alias) in list(spec, "hostAliases").iter().enumerate() {
            warn_ip(text(alias, "ip"), &path.field("hostAliases").index(at).field("ip"), self);
        }
    }

    fn duplicates(&mut self, spec: &Value, field: &str, (key, called): (&str, &str), path: &Path<'_>) {
        let mut seen = BTreeSet::new();
        for (element, path) in path.field(field).items(list(spec, field)) {
            let value = text(element, key);
            if !seen.insert(value) {
                self.add(&path.field(key), format!("duplicate {called} {value:?}"));
            }
        }
    }

    /// Amounts that are no whole number of bytes.
    fn fractions(&mut self, resources: &Value, names: &[&str], path: &Path<'_>) {
        for name in names {
            let Some(value) = resources[name].as_str() else { continue };
            let amount = Amount::parse(value).ok();
            if amount.is_some_and(|amount| amount.millis() % 1000 != 0) {
                let detail = format!("fractional byte value {value:?} is invalid, must be an integer");
                self.add(&path.entry(name), detail);
            }
        }
    }

    fn container(&mut self, container: &Value, path: &Path<'_>) {
        let resources = child(container, "resources");
        let resources_path = path.field("resources");
        for field in ["limits", "requests"] {
            self.fractions(child(resources, field), &BYTES, &resources_path.field(field));
        }
        let mut seen = BTreeSet::new();
        child(container, "env").check_once(Marks::new(Fact::Quiet).of(0), || {
            let mut is_quiet = true;
            for (variable, path) in path.field("env").items(list(container, "env")) {
                let name = text(variable, "name");
                let value = text(variable, "value");
                // A value that refers to the earlier one extends it.
                let reference = format!("$({name})");
                let hides = variable.get("valueFrom").is_some() || value == reference || !value.contains(&reference);
                if !seen.insert(name) && hides {
                    let detail =
                        format!("hides previous definition of {name:?}, which may be dropped when using apply");
                    self.add(&path, detail);
                    is_quiet = false;
                }
            }
            is_quiet
        });
    }

    fn ports<'a>(
        &mut self,
        container: &'a Value,
        path: &Path<'_>,
        all: &mut BTreeMap<(i64, &'a str), Vec<SeenPort<'a>>>,
    ) {
        let number = |port: &Value, field: &str| port.get(field).and_then(Value::as_i64).unwrap_or(0);
        for (port, path) in path.field("ports").items(list(container, "ports")) {
            let others = all.entry((number(port, "containerPort"), text(port, "protocol"))).or_default();
            let ip = text(port, "hostIP");
            let host = number(port, "hostPort");
            if !ip.is_empty() && host == 0 {
                let name = text(port, "name");
                let inner = number(port, "containerPort");
                let protocol = text(port, "protocol");
                let shown = format!("{{Name:{name} HostPort:0 ContainerPort:{inner} Protocol:{protocol} HostIP:{ip}}}");
                self.add(&path, format!("hostIP set without hostPort: {shown}"));
            }
            for other in others.iter().take(MAX_COMPARED) {
                let other_ip = text(other.value, "hostIP");
                let other_host = number(other.value, "hostPort");
                let kind = if ip == other_ip && host == other_host {
                    "duplicate"
                } else if host == 0 || other_host == 0 {
                    "overlapping"
                } else if host == other_host && ip.is_empty() != other_ip.is_empty() {
                    "dangerously ambiguous"
                } else {
                    continue;
                };
                self.add(&path, format!("{kind} port definition with {}", other.path));
            }
            others.push(SeenPort { path: path.to_string(), value: port });
        }
    }

    fn port_names<'a>(&mut self, container: &'a Value, path: &Path<'_>, names: &mut BTreeMap<&'a str, String>) {
        for (port, path) in path.field("ports").items(list(container, "ports")) {
            let name = text(port, "name");
            if name.is_empty() {
                continue;
            }
            match names.get(name) {
                Some(other) => {
                    let detail = format!(
                        "duplicate port name {name:?} with {other}, services and probes that select ports by name will \
                         use {other}"
                    );
                    self.add(&path, detail);
                }
                None => drop(names.insert(name, path.to_string())),
            }
        }
    }

    fn affinity_selectors(&mut self, affinity: &Value, path: &Path<'_>) {
        for kind in ["podAffinity", "podAntiAffinity"] {
            let terms = child(affinity, kind);
            let kind_path = path.field(kind);
            let required = "requiredDuringSchedulingIgnoredDuringExecution";
            for (at, term) in list(terms, required).iter().enumerate() {
                if term.get("labelSelector").is_none() {
                    self.add(&kind_path.field(required).index(at).field("labelSelector"), NULL_SELECTOR);
                }
            }
            let preferred = "preferredDuringSchedulingIgnoredDuringExecution";
            for (at, term) in list(terms, preferred).iter().enumerate() {
                if child(term, "podAffinityTerm").get("labelSelector").is_none() {
                    let path = kind_path.field(preferred);
                    self.add(&path.index(at).field("podAffinityTerm").field("labelSelector"), NULL_SELECTOR);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use crate::schema;
    use crate::validate::warnings;

    #[test]
    fn odd_pods_are_accepted_with_warnings() {
        let pod = json!({"metadata": {"name": "a.b"}, "spec": {
            "nodeSelector": {"beta.kubernetes.io/os": "linux"},
            "containers": [{
                "name": "c", "env": [{"name": "M", "value": "1"}, {"name": "M", "value": "2"}, {"name": "M", "value": "$(M)3"}],
                "resources": {"requests": {"memory": "100m"}},
                "ports": [{"containerPort": 80, "protocol": "TCP"}, {"containerPort": 80, "protocol": "TCP"}],
            }],
        }});
        let ty = schema::kind("", "v1", "Pod").unwrap();
        let found = warnings(&pod, None, ty);
        assert_eq!(
            found[..1],
            [
                "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is \
              recommended: [must not contain dots]"
            ]
        );
        assert_eq!(
            found[1..],
            [
                "spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use \"kubernetes.io/os\" instead",
                "spec.containers[0].resources.requests[memory]: fractional byte value \"100m\" is invalid, must be an \
                 integer",
                "spec.containers[0].env[1]: hides previous definition of \"M\", which may be dropped when using apply",
                "spec.containers[0].ports[1]: duplicate port definition with spec.containers[0].ports[0]",
            ]
        );
        assert!(warnings(&pod, Some(&json!({})), ty).is_empty());
    }
}
