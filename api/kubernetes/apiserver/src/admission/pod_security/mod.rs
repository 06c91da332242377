//! PodSecurity: the Pod Security Standards that a namespace sets by labels ("Pod Security Admission").

mod checks;
pub(super) mod metrics;
pub(super) mod policy;

use std::collections::BTreeMap;

use kelson_tree::Value;
use rustc_hash::FxHashSet;

use super::chain::Resources;
use super::{AdmissionState, Attributes, Operation, Plugin};
use crate::cluster::ClusterState;
use crate::json_scan;
use crate::object::metadata_text;
use crate::registry::Resource;
use crate::status::{ApiResult, Cause, StatusError};
use checks::Violation;
use policy::{Level, Policy, Standard};

/// Pods that a change of a namespace's labels checks at most.
const MAX_PODS: usize = 3000;
/// Pods among which these are chosen.
const MAX_SCANNED: usize = 10 * MAX_PODS;
const PREFIX: &[u8] = b"pod-security.kubernetes.io/";
const EXEMPT: &str = "pod-security.kubernetes.io/exempt";
const ENFORCE_POLICY: &str = "pod-security.kubernetes.io/enforce-policy";

/// Which standards apply to a request.
enum Applied {
    /// None, because of its `namespace` or its `user`.
    Exempt(&'static str),
    /// Each mode allows everything.
    Privileged,
    /// The policy of the namespace, and the mistakes in its labels.
    Policy(Policy, Vec<Cause>),
}

fn applied(attributes: &Attributes<'_>) -> Applied {
    let request = attributes.request;
    if is_exempt_namespace(attributes) {
        return Applied::Exempt("namespace");
    }
    if request.admission.settings.pod_security.exemptions.usernames.contains(&request.user.name) {
        return Applied::Exempt("user");
    }

    let defaults = request.admission.default_policy;
    let (policy, errors) = match memchr::memmem::find(attributes.namespace_text(), PREFIX) {
        Some(_) => Policy::parse(&attributes.namespace_labels(), defaults),
        None => (defaults, Vec::new()),
    };
    if errors.is_empty() && policy.is_privileged() { Applied::Privileged } else { Applied::Policy(policy, errors) }
}

/// The policy to evaluate. If there is none, the audit event gets the reason.
fn policy(attributes: &Attributes<'_>) -> Option<(Policy, Vec<Cause>)> {
    let request = attributes.request;
    match applied(attributes) {
        Applied::Policy(policy, errors) => return Some((policy, errors)),
        Applied::Exempt(reason) => {
            request.notes.annotate(EXEMPT, reason);
            metrics::count_exemption(attributes);
        }
        Applied::Privileged if request.cluster.is_audited() && attributes.resource().is("", "pods") => {
            request.notes.annotate(ENFORCE_POLICY, "privileged:latest");
        }
        Applied::Privileged => {}
    }
    None
}

fn is_exempt_namespace(attributes: &Attributes<'_>) -> bool {
    let exempt = &attributes.request.admission.settings.pod_security.exemptions.namespaces;
    exempt.iter().any(|name| *name == attributes.namespace)
}

fn has_exempt_runtime_class(attributes: &Attributes<'_>, pod: &Value) -> bool {
    let exempt = &attributes.request.admission.settings.pod_security.exemptions.runtime_classes;
    exempt.iter().any(|name| pod["spec"]["runtimeClassName"] == *name)
}

/// Warns that the labels of an exempt namespace have no effect.
fn warn_of_exemption(attributes: &Attributes<'_>, policy: &Policy, labels: &Value) {
    let is_labelled = |mode: &str| {
        ["", "-version"].iter().any(|end| !labels[format!("pod-security.kubernetes.io/{mode}{end}")].is_null())
    };
    let modes = [("enforce", policy.enforce), ("audit", policy.audit), ("warn", policy.warn)].into_iter();
    let ignored = modes.filter(|(mode, standard)| standard.level != Level::Privileged && is_labelled(mode));
    let ignored = ignored.map(|(mode, standard)| format!("{mode}={standard}")).collect::<Vec<_>>().join(", ");
    if !policy.is_privileged() && *policy != attributes.request.admission.default_policy {
        let name = &attributes.name;
        attributes.request.notes.warn(format!(
            "namespace {name:?} is exempt from Pod Security, and the policy ({ignored}) will be ignored"
        ));
    }
}

/// Checks a pod.
///
/// # Errors
/// 403 if it violates the enforced standard.
pub fn check_pod(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let Some((policy, errors)) = policy(attributes) else { return Ok(()) };
    if attributes.operation == Operation::Update && !changes_images(pod, attributes.old) {
        return Ok(());
    }
    evaluate(attributes, &policy, &errors, pod, pod, true)
}

/// Warns of pods that a workload is going to create and that the standard refuses.
///
/// # Errors
/// None: the pods themselves are refused.
pub fn check_workload(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let Some((policy, errors)) = policy(attributes) else { return Ok(()) };
    if errors.is_empty() && policy.warn.level == Level::Privileged && policy.audit.level == Level::Privileged {
        return Ok(());
    }
    match object.pointer(template_pointer(attributes.resource())) {
        Some(template) => evaluate(attributes, &policy, &errors, template, object, false),
        None => Ok(()),
    }
}

/// The resources whose objects have a pod template.
pub(super) const WORKLOADS: Resources = &[
    ("", "podtemplates"),
    ("", "replicationcontrollers"),
    ("apps", "daemonsets"),
    ("apps", "deployments"),
    ("apps", "replicasets"),
    ("apps", "statefulsets"),
    ("batch", "cronjobs"),
    ("batch", "jobs"),
];

/// JSON pointer of a pod in itself, or of the pod template in one of the [`WORKLOADS`].
pub(super) fn template_pointer(resource: &Resource) -> &'static str {
    match resource.plural.as_str() {
        "pods" => "",
        "podtemplates" => "/template",
        "cronjobs" => "/spec/jobTemplate/spec/template",
        _ => "/spec/template",
    }
}

/// Why the namespace of a pod or workload would refuse its pods, unless their user is exempt.
pub fn enforced_violations(
    state: &AdmissionState,
    cluster: &ClusterState,
    resource: &Resource,
    object: &Value,
) -> Vec<String> {
    let has_pods = resource.is("", "pods") || WORKLOADS.iter().any(|(group, plural)| resource.is(group, plural));
    let is_checked = has_pods && state.plugins.has(Plugin::PodSecurity);
    let Some(pod) = object.pointer(template_pointer(resource)).filter(|_| is_checked) else { return Vec::new() };
    let namespace = metadata_text(object, "namespace");
    let exempt = &state.settings.pod_security.exemptions;
    if exempt.namespaces.iter().any(|name| name == namespace)
        || exempt.runtime_classes.iter().any(|name| pod["spec"]["runtimeClassName"] == *name)
    {
        return Vec::new();
    }

    let namespace = cluster.core.namespaces.storage.object("", namespace).unwrap_or_default();
    let standard = Policy::parse(&namespace["metadata"]["labels"], state.default_policy).0.enforce;
    let violations = checks::evaluate(standard, pod).into_iter();
    violations.map(|violation| format!("violates PodSecurity \"{standard}\": {}", violation.reason)).collect()
}

/// The violations of a standard in the form of messages; `None` if there are none.
fn details(standard: Standard, pod: &Value) -> Option<String> {
    let violations = checks::evaluate(standard, pod);
    let listed = violations.iter().map(|Violation { reason, detail }| format!("{reason} ({detail})"));
    (!violations.is_empty()).then(|| listed.collect::<Vec<_>>().join(", "))
}

fn evaluate(
    attributes: &Attributes<'_>,
    policy: &Policy,
    errors: &[Cause],
    pod: &Value,
    object: &Value,
    enforces: bool,
) -> ApiResult<()> {
    let notes = attributes.request.notes;
    if has_exempt_runtime_class(attributes, pod) {
        notes.annotate(EXEMPT, "runtimeClass");
        metrics::count_exemption(attributes);
        return Ok(());
    }
    let annotate = |key: &str, value: String| notes.annotate(format!("pod-security.kubernetes.io/{key}"), value);
    if !errors.is_empty() {
        let errors = errors.iter().map(|cause| format!("{}: {}", cause.field, cause.message));
        annotate("error", format!("Failed to parse policy: {}", errors.collect::<Vec<_>>().join(", ")));
    }
    if let Some(found) = details(policy.audit, pod) {
        metrics::count_evaluation(attributes, "audit", policy.audit, false);
        annotate("audit-violations", format!("would violate PodSecurity \"{}\": {found}", policy.audit));
    }
    if enforces {
        notes.annotate(ENFORCE_POLICY, policy.enforce.to_string());
        let found = details(policy.enforce, pod);
        metrics::count_evaluation(attributes, "enforce", policy.enforce, found.is_none());
        if let Some(found) = found {
            return Err(attributes.forbidden(object, format!("violates PodSecurity \"{}\": {found}", policy.enforce)));
        }
    }
    if let Some(found) = details(policy.warn, pod) {
        metrics::count_evaluation(attributes, "warn", policy.warn, false);
        notes.warn(format!("would violate PodSecurity \"{}\": {found}", policy.warn));
    }
    Ok(())
}

/// Whether an update adds containers or changes their images: the rest of what is checked cannot change.
fn changes_images(pod: &Value, old: Option<&Value>) -> bool {
    let images = |pod: Option<&Value>| -> Vec<(String, String)> {
        let spec = pod.and_then(|pod| pod.get("spec"));
        let lists = ["containers", "initContainers", "ephemeralContainers"].into_iter();
        let containers = lists.filter_map(|list| spec?.get(list)?.as_array()).flatten();
        let text = |container: &Value, field: &str| container[field].as_str().unwrap_or_default().to_string();
        containers.map(|container| (text(container, "name"), text(container, "image"))).collect()
    };
    images(Some(pod)) != images(old)
}

/// Checks the labels of a namespace, and warns of its pods that a stricter standard would refuse.
///
/// # Errors
/// 422 for labels that are no policy.
pub fn check_namespace(attributes: &Attributes<'_>, namespace: &Value) -> ApiResult<()> {
    let parse = |namespace: &Value| {
        Policy::parse(&namespace["metadata"]["labels"], attributes.request.admission.default_policy)
    };
    let (policy, errors) = parse(namespace);
    let old = attributes.old.map(parse);
    if !errors.is_empty() && old.as_ref().is_none_or(|(_, before)| *before != errors) {
        return Err(StatusError::invalid(attributes.resource(), &attributes.name, errors));
    }
    let new = policy.enforce;
    let old = old.map(|(old, _)| old.enforce);
    if old.is_some_and(|old| new.level == Level::Privileged || new.version == old.version && new.level <= old.level) {
        return Ok(());
    }
    if is_exempt_namespace(attributes) {
        warn_of_exemption(attributes, &policy, &namespace["metadata"]["labels"]);
    } else if old.is_some() {
        attributes.request.notes.warn_all(existing_pods(attributes, new));
    }
    Ok(())
}

fn existing_pods(attributes: &Attributes<'_>, standard: Standard) -> Vec<String> {
    let namespace = &*attributes.name;
    let entries = attributes.request.cluster.core.pods.storage.entries(namespace);
    let total = entries.len();
    // One pod of each controller first: the others are alike.
    let mut controllers = FxHashSet::default();
    let (first, others): (Vec<_>, Vec<_>) = entries.iter().take(MAX_SCANNED).partition(|entry| {
        let text = entry.object_bytes();
        let owners = json_scan::path(&text, &["metadata", "ownerReferences"]);
        let owners: Vec<Value> = owners.and_then(|at| serde_json::from_slice(&text[at]).ok()).unwrap_or_default();
        let controller = owners.iter().find(|owner| owner["controller"] == true);
        controller.is_none_or(|owner| controllers.insert(owner["uid"].to_string()))
    });
    let mut found: BTreeMap<String, (String, usize)> = BTreeMap::new();
    for entry in first.into_iter().chain(others).take(MAX_PODS) {
        let pod = &entry.parse().unwrap_or_default();
        let reasons: Vec<_> = checks::evaluate(standard, pod).into_iter().map(|violation| violation.reason).collect();
        if !reasons.is_empty() && !has_exempt_runtime_class(attributes, pod) {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            let (first, count) = found.entry(reasons.join(", ")).or_insert_with(|| (name.to_string(), 0));
            if name < first.as_str() {
                *first = name.to_string();
            }
            *count += 1;
        }
    }
    let mut warnings = Vec::new();
    if total > MAX_PODS {
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {MAX_PODS} of {total} existing pods"
        ));
    }
    if !found.is_empty() {
        warnings.push(format!(
            "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
        ));
    }
    let mut listed: Vec<String> = found
        .into_iter()
        .map(|(reasons, (name, count))| match count {
            1 => format!("{name}: {reasons}"),
            2 => format!("{name} (and 1 other pod): {reasons}"),
            _ => format!("{name} (and {} other pods): {reasons}", count - 1),
        })
        .collect();
    listed.sort();
    warnings.append(&mut listed);
    warnings
}
