//! The metrics of PodSecurity. Namespaces that allow everything have no evaluations.

use kelson_generic::metrics::{Metric, Registry};
use kelson_kinds::features::FeatureGates;

use super::policy::{LATEST, Level, Standard};
use crate::admission::{Attributes, Operation};

static EVALUATIONS: Metric = Metric::counter(
    "pod_security_evaluations_total",
    &["decision", "mode", "policy_level", "policy_version", "request_operation", "resource", "subresource"],
    "Evaluations of a standard. The modes audit and warn count only violations.",
);
static EXEMPTIONS: Metric = Metric::counter(
    "pod_security_exemptions_total",
    &["request_operation", "resource", "subresource"],
    "Requests that are exempt by their namespace, user or runtime class.",
);

/// Makes the series of pods exist from the start, as in kube-apiserver.
pub fn initialize(registry: &Registry) {
    for operation in ["create", "update"] {
        registry.add(&EVALUATIONS, &["allow", "enforce", "privileged", "latest", operation, "pod", ""], 0.0);
        registry.add(&EXEMPTIONS, &[operation, "pod", ""], 0.0);
    }
}

fn request_labels(attributes: &Attributes<'_>) -> [&'static str; 3] {
    let operation = if attributes.operation == Operation::Create { "create" } else { "update" };
    let resource = if attributes.resource().is("", "pods") { "pod" } else { "controller" };
    [operation, resource, attributes.resource_names().1]
}

pub(super) fn count_exemption(attributes: &Attributes<'_>) {
    attributes.request.cluster.registry.increment(&EXEMPTIONS, &request_labels(attributes));
}

pub(super) fn count_evaluation(attributes: &Attributes<'_>, mode: &str, standard: Standard, is_allowed: bool) {
    let version = match standard.version {
        version if version == LATEST || standard.level == Level::Privileged => "latest".into(),
        version if version > FeatureGates::current().emulated_minor() => "future".into(),
        version => format!("v1.{version}"),
    };
    let decision = if is_allowed { "allow" } else { "deny" };
    let level = standard.level.to_string();
    let [operation, resource, subresource] = request_labels(attributes);
    let labels = [decision, mode, &level, &version, operation, resource, subresource];
    attributes.request.cluster.registry.increment(&EVALUATIONS, &labels);
}
