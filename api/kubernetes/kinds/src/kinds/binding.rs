//! Binding: ties a pod to a node. Its metadata names the pod.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::validate::check::{maybe, present};
use crate::validate::read::{child, text};
use crate::validate::{Errors, Path, format, meta};

pub(crate) const STRATEGY: Strategy =
    Strategy { checks_metadata: false, allows_any_finalizer: true, validate, ..Strategy::new("v1", "Binding") };

/// The rules of a Binding.
fn validate(object: &Value, errors: &mut Errors) {
    let target = child(object, "target");
    let path = Path::ROOT.field("target");
    let kind = text(target, "kind");
    if !["", "Node"].contains(&kind) {
        errors.not_supported(&path.field("kind"), kind, &["Node", "<empty>"]);
    }
    present(target, "name", &path, errors);
    // The pod gets this name, and these labels and annotations. They are checked in every version.
    if ["", "Node"].contains(&kind) {
        maybe(target, "name", format::dns_subdomain, &path, errors);
    }
    meta::annotations(child(object, "metadata"), &Path::ROOT.field("metadata.annotations"), errors);
    meta::labels(object["metadata"].get("labels"), &Path::ROOT.field("metadata.labels"), errors);
}
