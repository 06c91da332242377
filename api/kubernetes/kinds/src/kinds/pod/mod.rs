//! Pod: a group of containers that run together on one node.
//!
//! The rules of its spec, which the templates of other kinds share, are in `validate/pod_spec`.

mod defaults;
mod image;
mod prepare;
pub(crate) mod qos;
mod status;
mod subresources;
mod table;
mod update;

use kelson_tree::Value;

use crate::strategy::{Generation, Revalidation, SelectableField, Strategy};
use crate::validate::pod_spec::{annotations, profiles, spec_of_pod};
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, meta};

pub(crate) const STRATEGY: Strategy = Strategy {
    selectable_fields: &[
        SelectableField::new("spec.nodeName").indexed(),
        SelectableField::new("spec.restartPolicy"),
        SelectableField::new("spec.schedulerName"),
        SelectableField::new("spec.serviceAccountName"),
        SelectableField::new("spec.hostNetwork").or_value("false"),
        SelectableField::new("status.phase"),
        SelectableField::new("status.podIP"),
        SelectableField::new("status.nominatedNodeName"),
    ],
    generation: Generation::Spec,
    graceful: true,
    returns_deleted: true,
    defaults: &[
        ("Container", defaults::container),
        ("EphemeralContainer", defaults::container),
        ("Pod", defaults::pod),
        ("PodSpec", defaults::pod_spec),
        ("PodStatus", defaults::pod_status),
        ("PodTemplateSpec", defaults::template),
        ("Volume", defaults::volume),
    ],
    resets_status: false,
    prepare_create: prepare::create,
    prepare_update: prepare::update,
    prepare_status: prepare::status,
    validate,
    revalidation: Revalidation::Always,
    ratchets: false,
    validate_update,
    validate_status_update: status::validate,
    status_inputs: Some(status::SPEC_INPUTS),
    subresources: &[subresources::BINDING, subresources::EPHEMERAL_CONTAINERS, subresources::RESIZE],
    warn_input,
    warn_create,
    warn_status: status::warn,
    table: table::TABLE,
    ..Strategy::new("v1", "Pod")
};

/// The rules of a new pod beyond its metadata.
fn validate(pod: &Value, errors: &mut Errors) {
    let spec = child(pod, "spec");
    let path = Path::ROOT.field("spec");
    annotations(pod, &Path::ROOT.field("metadata.annotations"), errors);
    spec_of_pod(pod, errors);
    profiles::agree(child(pod, "metadata"), spec, &path, errors);
    if !list(spec, "ephemeralContainers").is_empty() {
        errors.forbidden(&path.field("ephemeralContainers"), "cannot be set on create");
    }
    if !text(spec, "nodeName").is_empty() && !list(spec, "schedulingGates").is_empty() {
        errors.forbidden(&path.field("nodeName"), "cannot be set until all schedulingGates have been cleared");
    }
}

fn validate_update(pod: &Value, old: &Value, errors: &mut Errors) {
    if pod["metadata"].get("generateName") != old["metadata"].get("generateName") {
        meta::generate_name(child(pod, "metadata"), format::dns_subdomain, &Path::ROOT.field("metadata"), errors);
    }
    update::annotations(pod, old, errors);
    update::spec(pod, old, errors);
}

/// The preparation turns AppArmor annotations into fields.
fn warn_input(pod: &Value, warnings: &mut Warnings) {
    if !profiles::is_windows(child(pod, "spec")) {
        profiles::warn_app_armor(pod, &Path::ROOT.field("metadata.annotations"), warnings);
    }
}

/// Only new pods get warnings: pods are changed by controllers, which read none.
fn warn_create(pod: &Value, warnings: &mut Warnings) {
    let why = "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label \
               is recommended";
    warnings.unless_label(pod, why);
    warnings.pod(pod, &Path::ROOT);
}
