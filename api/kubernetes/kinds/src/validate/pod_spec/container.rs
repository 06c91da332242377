//! Containers of a pod.

use std::collections::{BTreeSet, HashMap, HashSet};

use kelson_tree::Value;

use super::{environment, mounts, security};
use crate::features::{Gate, enabled};
use crate::validate::check::{
    PROTOCOLS, absent, among, at_least, at_most, named, non_negative, one_of, port_number, port_or_name, present,
    problems, supported, unique,
};
use crate::validate::error::Errors;
use crate::validate::path::Path;
use crate::validate::read::{child, int, list, text};
use crate::validate::{format, resources};
use crate::versions::since;

/// What the containers of a pod have around them.
pub(super) struct Surroundings<'a> {
    /// The spec of the pod.
    pub spec: &'a Value,
    /// The volumes that can be mounted, by name.
    pub volumes: HashMap<&'a str, &'a Value>,
    /// The names in `spec.resourceClaims`.
    pub claims: BTreeSet<&'a str>,
    /// `spec.terminationGracePeriodSeconds`.
    pub grace_seconds: i64,
    /// Whether this is a pod, or a template of one.
    pub is_pod: bool,
}

const PROBES: [&str; 3] = ["livenessProbe", "readinessProbe", "startupProbe"];

/// `spec.containers`.
pub(super) fn containers(containers: &[Value], around: &Surroundings<'_>, path: &Path<'_>, errors: &mut Errors) {
    if containers.is_empty() {
        errors.required(path, "");
    }
    let mut names = HashSet::new();
    for (container, path) in path.items(containers) {
        common(container, around, &path, errors);
        unique(text(container, "name"), &mut names, &path.field("name"), errors);
        running(container, around, &path, errors);
        restart_rules(container, false, &path, errors);
    }
    host_ports(containers, path, errors);
}

/// `spec.initContainers`.
pub(super) fn init_containers(
    inits: &[Value],
    regular: &[Value],
    around: &Surroundings<'_>,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let mut names: HashSet<&str> = regular.iter().map(|container| text(container, "name")).collect();
    for (container, one_path) in path.items(inits) {
        common(container, around, &one_path, errors);
        restart_rules(container, true, &one_path, errors);
        host_ports(std::slice::from_ref(container), path, errors);
        unique(text(container, "name"), &mut names, &one_path.field("name"), errors);
        if text(container, "restartPolicy") == "Always" {
            running(container, around, &one_path, errors);
            continue;
        }
        let detail = "may not be set for init containers without restartPolicy=Always";
        absent(container, &["lifecycle"], detail, &one_path, errors);
        absent(container, &PROBES, detail, &one_path, errors);
        for (at, policy) in list(container, "resizePolicy").iter().enumerate() {
            if policy["restartPolicy"] == "RestartContainer" && since(36) {
                let detail = "must not be set to 'RestartContainer' for non-sidecar initContainers";
                let policies = one_path.field("resizePolicy");
                errors.invalid(&policies.index(at).field("restartPolicy"), "RestartContainer", detail);
            }
        }
    }
}

/// `spec.ephemeralContainers`.
pub(super) fn ephemeral_containers(around: &Surroundings<'_>, path: &Path<'_>, errors: &mut Errors) {
    const UNSET: &str = "cannot be set for an Ephemeral Container";
    let ephemeral = list(around.spec, "ephemeralContainers");
    if ephemeral.is_empty() {
        return;
    }
    let others = ["containers", "initContainers"].into_iter().flat_map(|name| list(around.spec, name));
    let others: HashSet<&str> = others.map(|container| text(container, "name")).collect();
    let mut names = others.clone();
    for (container, path) in path.items(ephemeral) {
        common(container, around, &path, errors);
        let name = text(container, "name");
        let target = text(container, "targetContainerName");
        unique(name, &mut names, &path.field("name"), errors);
        if !target.is_empty() && !others.contains(target) {
            errors.not_found(&path.field("targetContainerName"), target);
        }
        let fields = ["lifecycle", "ports", "resizePolicy", "restartPolicy", "restartPolicyRules"];
        absent(container, &fields, UNSET, &path, errors);
        absent(container, &PROBES, UNSET, &path, errors);
        if child(container, "resources").as_object().is_some_and(|resources| !resources.is_empty()) {
            errors.forbidden(&path.field("resources"), UNSET);
        }
        for (at, mount) in list(container, "volumeMounts").iter().enumerate() {
            for name in ["subPath", "subPathExpr"].into_iter().filter(|name| !text(mount, name).is_empty()) {
                errors.forbidden(&path.field("volumeMounts").index(at).field(name), UNSET);
            }
        }
    }
}

fn common(container: &Value, around: &Surroundings<'_>, path: &Path<'_>, errors: &mut Errors) {
    named(container, "name", format::dns_label, path, errors);
    let image = text(container, "image");
    if image.is_empty() {
        errors.required(&path.field("image"), "");
    } else if around.is_pod && image.trim() != image {
        errors.invalid(&path.field("image"), image, "must not have leading or trailing whitespace");
    }
    let policies = ["File", "FallbackToLogsOnError"];
    one_of(container, "terminationMessagePolicy", &policies, path, errors);
    ports(list(container, "ports"), &path.field("ports"), errors);
    environment::variables(container, &around.volumes, path, errors);
    environment::sources(container, path, errors);
    mounts::mounts(container, &around.volumes, path, errors);
    mounts::devices(container, &around.volumes, path, errors);
    one_of(container, "imagePullPolicy", &["Always", "IfNotPresent", "Never"], path, errors);
    resources::requirements(child(container, "resources"), &around.claims, &path.field("resources"), errors);
    resize_policies(list(container, "resizePolicy"), around.spec, &path.field("resizePolicy"), errors);
    security::container(container, around.spec, path, errors);
}

fn resize_policies(policies: &[Value], spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut names = HashSet::new();
    for (at, policy) in policies.iter().enumerate() {
        let name = text(policy, "resourceName");
        let restart = text(policy, "restartPolicy");
        unique(name, &mut names, &path.index(at), errors);
        for (value, values) in [(name, ["cpu", "memory"]), (restart, ["NotRequired", "RestartContainer"])] {
            if value.is_empty() {
                errors.required(path, "");
            } else if !values.contains(&value) {
                errors.not_supported(path, value, &values);
            }
        }
        if spec["restartPolicy"] == "Never" && restart != "NotRequired" {
            errors.invalid(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'");
        }
    }
}

/// `restartPolicy` of a container, and the exit codes that override it.
fn restart_rules(container: &Value, is_init: bool, path: &Path<'_>, errors: &mut Errors) {
    if container.get("restartPolicy").is_some() && !since(34) {
        if is_init {
            return supported(container, "restartPolicy", &["Always"], path, errors);
        }
        return errors.forbidden(&path.field("restartPolicy"), "may not be set for non-init containers");
    }
    let rules = list(container, "restartPolicyRules");
    let restarts_all = !rules.is_empty() && enabled(Gate::RestartAllContainersOnContainerExits);
    if is_init && !rules.is_empty() && !restarts_all && container["restartPolicy"] == "Always" {
        let detail = "restartPolicyRules are not allowed for init containers with restart policy Always";
        return errors.forbidden(&path.field("restartPolicyRules"), detail);
    }
    if !rules.is_empty() && container.get("restartPolicy").is_none() {
        errors.required(&path.field("restartPolicy"), "must specify restartPolicy when restart rules are used");
        if is_init {
            return;
        }
    }
    supported(container, "restartPolicy", &["Always", "Never", "OnFailure"], path, errors);
    at_most(container, "restartPolicyRules", 20, path, errors);
    for (rule, path) in path.field("restartPolicyRules").items(rules) {
        let actions: &[&str] = if restarts_all { &["Restart", "RestartAllContainers"] } else { &["Restart"] };
        among(rule, "action", actions, &path, errors);
        let codes = child(rule, "exitCodes");
        let path = path.field("exitCodes");
        if codes.is_null() {
            errors.required(&path, "must be specified");
        } else if !["In", "NotIn"].contains(&text(codes, "operator")) {
            errors.not_supported(&path.field("operator"), text(codes, "operator"), &["In", "NotIn"]);
        }
        at_most(codes, "values", 255, &path, errors);
    }
}

fn ports(ports: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut names = HashSet::new();
    for (port, path) in path.items(ports) {
        let name = text(port, "name");
        if !name.is_empty() {
            let found = format::port_name(name);
            if !found.is_empty() {
                problems(found, name, &path.field("name"), errors);
            } else if !names.insert(name) {
                errors.duplicate(&path.field("name"), name);
            }
        }
        match int(port, "containerPort").unwrap_or_default() {
            0 => errors.required(&path.field("containerPort"), ""),
            number => port_number(number, &path.field("containerPort"), errors),
        }
        if let Some(number) = int(port, "hostPort").filter(|number| *number != 0) {
            port_number(number, &path.field("hostPort"), errors);
        }
        one_of(port, "protocol", &PROTOCOLS, &path, errors);
    }
}

/// A port of the host can be taken once.
fn host_ports(containers: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut taken = HashSet::new();
    for (container, container_path) in path.items(containers) {
        for (port, path) in container_path.field("ports").items(list(container, "ports")) {
            let Some(number) = int(port, "hostPort").filter(|number| *number != 0) else { continue };
            let name = format!("{}/{}/{number}", text(port, "protocol"), text(port, "hostIP"));
            if taken.contains(&name) {
                errors.duplicate(&path.field("hostPort"), name);
            } else {
                taken.insert(name);
            }
        }
    }
}

/// What only containers that stay up have: hooks and probes.
fn running(container: &Value, around: &Surroundings<'_>, path: &Path<'_>, errors: &mut Errors) {
    let lifecycle = child(container, "lifecycle");
    let lifecycle_path = path.field("lifecycle");
    for name in ["postStart", "preStop"] {
        if let Some(hook) = lifecycle.get(name) {
            handler(hook, around, &lifecycle_path.field(name), errors);
        }
    }
    for name in PROBES {
        let Some(probe) = container.get(name) else { continue };
        let path = path.field(name);
        handler(probe, around, &path, errors);
        let counts = ["initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold", "failureThreshold"];
        non_negative(probe, &counts, &path, errors);
        let grace = int(probe, "terminationGracePeriodSeconds");
        at_least(probe, "terminationGracePeriodSeconds", 1, "must be greater than 0", &path, errors);
        if name == "readinessProbe" {
            if let Some(seconds) = grace {
                let detail = "must not be set for readinessProbes";
                errors.invalid(&path.field("terminationGracePeriodSeconds"), seconds, detail);
            }
        } else if let Some(threshold) = int(probe, "successThreshold").filter(|threshold| *threshold != 1) {
            errors.invalid(&path.field("successThreshold"), threshold, "must be 1");
        }
    }
}

/// The one action of a probe or hook.
fn handler(parent: &Value, around: &Surroundings<'_>, path: &Path<'_>, errors: &mut Errors) {
    let mut found = false;
    for name in ["exec", "httpGet", "tcpSocket", "grpc", "sleep"] {
        let Some(action) = parent.get(name) else { continue };
        let path = path.field(name);
        if found {
            errors.forbidden(&path, "may not specify more than 1 handler type");
            continue;
        }
        found = true;
        match name {
            "exec" if list(action, "command").is_empty() => errors.required(&path.field("command"), ""),
            "httpGet" => {
                present(action, "path", &path, errors);
                port_or_name(action.get("port"), &path.field("port"), errors);
                among(action, "scheme", &["HTTP", "HTTPS"], &path, errors);
                for header in list(action, "httpHeaders") {
                    let name = text(header, "name");
                    problems(format::http_header(name), name, &path.field("httpHeaders"), errors);
                }
            }
            "tcpSocket" | "grpc" => port_or_name(action.get("port"), &path.field("port"), errors),
            "sleep" => {
                let seconds = int(action, "seconds").unwrap_or_default();
                if seconds < 0 || seconds > around.grace_seconds {
                    let detail = format!(
                        "must be non-negative and less than terminationGracePeriodSeconds ({})",
                        around.grace_seconds
                    );
                    errors.invalid(&path, seconds, detail);
                }
            }
            _ => {}
        }
    }
    if !found {
        errors.required(path, "must specify a handler type");
    }
}
