//! The specification of a pod, in a pod or in a template.

use std::collections::{BTreeSet, HashSet};

use kelson_tree::Value;

use super::container::{self, Surroundings};
use super::{operating_system, profiles, security, volume};
use crate::schema;
use crate::validate::check::{
    between, formatted, if_set, ip, maybe, maybe_one_of, named, one_of, problems, required, unique,
};
use crate::validate::decode::decode;
use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{boolean, child, int, list, text};
use crate::validate::{format, meta, resources, scheduling};

/// Annotation of pods that a kubelet runs from a file.
pub(crate) const MIRROR: &str = "kubernetes.io/config.mirror";

const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";

const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// The rules of the spec of a pod, new or changed.
pub(crate) fn spec_of_pod(pod: &Value, errors: &mut Errors) {
    let spec = child(pod, "spec");
    let path = Path::ROOT.field("spec");
    pod_spec(spec, Some(child(pod, "metadata")), &path, errors);
    volume::tokens_have_account(spec, &path, errors);
}

/// The annotations of a pod or template that have a meaning; `path` is that of the annotations.
pub(crate) fn annotations(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let metadata = child(pod, "metadata");
    let spec = child(pod, "spec");
    let Some(annotations) = metadata.get("annotations") else { return };
    if let Some(value) = annotations.get(MIRROR).filter(|_| text(spec, "nodeName").is_empty()) {
        errors.invalid(&path.entry(MIRROR), value.clone(), "must set spec.nodeName if mirror pod annotation is set");
    }
    if let Some(cost) = annotations[DELETION_COST].as_str()
        && (cost.parse::<i32>().is_err() || cost != "0" && cost.starts_with(['0', '+']))
    {
        errors.invalid(&path.entry(DELETION_COST), cost, "must be a 32bit integer");
    }
    tolerations_annotation(text(annotations, TOLERATIONS), path, errors);
    profiles::annotations(metadata, spec, path, errors);
}

/// The form of tolerations from before they had a field. It has no effect.
fn tolerations_annotation(json: &str, path: &Path<'_>, errors: &mut Errors) {
    let Some(ty) = schema::structure("core", "Toleration").filter(|_| !json.is_empty()) else { return };
    let parsed = serde_json::from_str::<Option<Vec<Value>>>(json).map_err(|error| error.to_string());
    let decoded = parsed.map(Option::unwrap_or_default).and_then(|mut tolerations| {
        tolerations.iter_mut().try_for_each(|one| decode(one, ty).map(drop).map_err(|error| error.0))?;
        Ok(tolerations)
    });
    match decoded {
        Ok(tolerations) => scheduling::tolerations(&tolerations, &path.field(TOLERATIONS), errors),
        Err(why) => errors.invalid(path, TOLERATIONS, why),
    }
}

/// The rules of the labels and annotations of a pod template.
pub(crate) fn template_metadata(template: &Value, path: &Path<'_>, errors: &mut Errors) {
    let metadata = child(template, "metadata");
    meta::labels(metadata.get("labels"), &path.field("labels"), errors);
    meta::annotations(metadata, &path.field("annotations"), errors);
    annotations(template, &path.field("annotations"), errors);
}

/// The rules of a pod template.
pub(crate) fn template(template: &Value, path: &Path<'_>, errors: &mut Errors) {
    template_metadata(template, path, errors);
    let metadata = child(template, "metadata");
    let spec = child(template, "spec");
    let spec_path = path.field("spec");
    pod_spec(spec, None, &spec_path, errors);
    profiles::agree(metadata, spec, &spec_path, errors);
    if !list(spec, "ephemeralContainers").is_empty() {
        let detail = "ephemeral containers not allowed in pod template";
        errors.forbidden(&spec_path.field("ephemeralContainers"), detail);
    }
}

/// The rules of a specification. `metadata` is that of the pod, and `None` for a template.
fn pod_spec(spec: &Value, metadata: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let grace = int(spec, "terminationGracePeriodSeconds");
    required(spec, "terminationGracePeriodSeconds", "", path, errors);
    let name = metadata.map(|metadata| text(metadata, "name"));
    let around = Surroundings {
        spec,
        volumes: volume::volumes(list(spec, "volumes"), name, &path.field("volumes"), errors),
        claims: resource_claims(spec, metadata, &path.field("resourceClaims"), errors),
        grace_seconds: grace.unwrap_or_default(),
        is_pod: metadata.is_some(),
    };
    let containers = list(spec, "containers");
    let inits = list(spec, "initContainers");
    container::containers(containers, &around, &path.field("containers"), errors);
    container::init_containers(inits, containers, &around, &path.field("initContainers"), errors);
    container::ephemeral_containers(&around, &path.field("ephemeralContainers"), errors);
    resources::pod_level(spec, &around.claims, path, errors);
    host_network(spec, around.is_pod, path, errors);
    one_of(spec, "restartPolicy", &["Always", "OnFailure", "Never"], path, errors);
    one_of(spec, "dnsPolicy", &["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"], path, errors);
    dns_config(spec, path, errors);
    scheduling::node_selector(spec, path, errors);
    security::pod(spec, path, errors);
    scheduling::affinity(child(spec, "affinity"), &path.field("affinity"), errors);
    scheduling::tolerations(list(spec, "tolerations"), &path.field("tolerations"), errors);
    let constraints = list(spec, "topologySpreadConstraints");
    scheduling::topology_spread(constraints, &path.field("topologySpreadConstraints"), errors);
    gates(spec, path, errors);
    for name in ["serviceAccountName", "nodeName", "priorityClassName"] {
        maybe(spec, name, format::dns_subdomain, path, errors);
    }
    if_set(spec, "runtimeClassName", format::dns_subdomain, path, errors);
    host_names(spec, path, errors);
    between(spec, "activeDeadlineSeconds", 1..=i64::from(i32::MAX), path, errors);
    operating_system::pod(spec, path, errors);
    maybe_one_of(spec, "preemptionPolicy", &["PreemptLowerPriority", "Never"], path, errors);
    resources::overhead(child(spec, "overhead"), &path.field("overhead"), errors);
    if let Some(group) = spec.get("schedulingGroup") {
        let path = path.field("schedulingGroup");
        if group.get("podGroupName").is_none() {
            errors.invalid(&path.field("podGroupName"), Value::Null, "must specify one of: `podGroupName`");
        }
        if_set(group, "podGroupName", format::dns_subdomain, &path, errors);
    }
}

/// Checks `spec.resourceClaims` and returns their names.
fn resource_claims<'a>(
    spec: &'a Value,
    metadata: Option<&Value>,
    path: &Path<'_>,
    errors: &mut Errors,
) -> BTreeSet<&'a str> {
    const FIELDS: [&str; 3] = ["name", "resourceClaimName", "resourceClaimTemplateName"];
    let mut names = BTreeSet::new();
    for (claim, path) in path.items(list(spec, "resourceClaims")) {
        let name = text(claim, "name");
        if metadata.is_some_and(|metadata| metadata["annotations"].get(MIRROR).is_some()) {
            errors.forbidden(&Path::ROOT.entry(""), "static pods do not support resource claims");
            names.insert(name);
            continue;
        }
        if name.is_empty() || names.insert(name) {
            named(claim, "name", format::dns_label, &path, errors);
        } else {
            errors.duplicate(&path.field("name"), name);
        }
        let detail = match FIELDS[1..].iter().filter(|name| claim.get(**name).is_some()).count() {
            0 => Some("must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"),
            1 => None,
            _ => Some("at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"),
        };
        if let Some(detail) = detail {
            errors.invalid_structure(&path, claim, &FIELDS, detail);
        }
        for name in &FIELDS[1..] {
            if_set(claim, name, format::dns_subdomain, &path, errors);
        }
    }
    names
}

/// The names of the pod itself, and those that are added to its `/etc/hosts`.
fn host_names(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    /// Longest host name of the kernel, in bytes.
    const MAX_HOST_NAME: usize = 64;
    for name in ["hostname", "subdomain"] {
        maybe(spec, name, format::dns_label, path, errors);
    }
    if let Some(name) = spec["hostnameOverride"].as_str() {
        let path = path.field("hostnameOverride");
        for other in ["setHostnameAsFQDN", "hostNetwork"].into_iter().filter(|other| boolean(spec, other)) {
            errors.forbidden(&path, format!("may not be specified when {other} is true"));
        }
        if name.len() > MAX_HOST_NAME {
            errors.too_long(&path, MAX_HOST_NAME);
        }
        problems(format::dns_subdomain(name), name, &path, errors);
    }
    for (alias, path) in path.field("hostAliases").items(list(spec, "hostAliases")) {
        ip(text(alias, "ip"), &path.field("ip"), errors);
        let names_path = path.field("hostnames");
        for (at, name) in list(alias, "hostnames").iter().filter_map(Value::as_str).enumerate() {
            problems(format::dns_subdomain(name), name, &names_path.index(at), errors);
        }
    }
}

fn host_network(spec: &Value, is_pod: bool, path: &Path<'_>, errors: &mut Errors) {
    if !boolean(spec, "hostNetwork") {
        return;
    }
    for (container, container_path) in path.field("containers").items(list(spec, "containers")) {
        for (port, path) in container_path.field("ports").items(list(container, "ports")) {
            let host = int(port, "hostPort").unwrap_or_default();
            if (is_pod || host != 0) && Some(host) != int(port, "containerPort") {
                let detail = "must match `containerPort` when `hostNetwork` is true";
                errors.invalid(&path.field("hostPort"), host, detail);
            }
        }
    }
}

fn dns_config(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    /// The most name servers that resolvers take.
    const NAMESERVERS: usize = 3;
    let config = child(spec, "dnsConfig");
    let path = path.field("dnsConfig");
    let servers = list(config, "nameservers");
    if text(spec, "dnsPolicy") == "None" {
        if config.is_null() {
            return errors.required(&path, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        if servers.is_empty() {
            let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return errors.required(&path.field("nameservers"), detail);
        }
    }
    let servers_path = path.field("nameservers");
    if servers.len() > NAMESERVERS {
        errors.invalid(&servers_path, servers.to_vec(), format!("must not have more than {NAMESERVERS} nameservers"));
    }
    for (at, server) in servers.iter().filter_map(Value::as_str).enumerate() {
        ip(server, &servers_path.index(at), errors);
    }
    search_domains(list(config, "searches"), &path.field("searches"), errors);
    for (at, option) in list(config, "options").iter().enumerate() {
        if text(option, "name").is_empty() {
            errors.required(&path.field("options").index(at), "must not be empty");
        }
    }
}

fn search_domains(domains: &[Value], path: &Path<'_>, errors: &mut Errors) {
    /// The most domains that resolvers take, and the most bytes of their line.
    const DOMAINS: usize = 32;
    const BYTES: usize = 2048;
    if domains.len() > DOMAINS {
        errors.invalid(path, domains.to_vec(), format!("must not have more than {DOMAINS} search paths"));
    }
    let names = || domains.iter().filter_map(Value::as_str);
    if names().map(|name| name.len() + 1).sum::<usize>() > BYTES + 1 {
        let detail = format!("must not have more than {BYTES} characters (including spaces) in the search list");
        errors.invalid(path, domains.to_vec(), detail);
    }
    for (at, name) in names().enumerate().filter(|(_, name)| *name != ".") {
        let name = name.strip_suffix('.').unwrap_or(name);
        problems(format::search_domain(name), name, &path.index(at), errors);
    }
}

fn gates(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (gate, path) in path.field("readinessGates").items(list(spec, "readinessGates")) {
        formatted(gate, "conditionType", format::qualified_name, &path, errors);
    }
    let mut seen = HashSet::new();
    for (gate, path) in path.field("schedulingGates").items(list(spec, "schedulingGates")) {
        let name = text(gate, "name");
        problems(format::qualified_name(name), name, &path, errors);
        unique(name, &mut seen, &path, errors);
    }
}
