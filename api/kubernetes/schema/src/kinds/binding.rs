//! Binding: ties a pod to a node. Its metadata names the pod.

use serde_json::Value;

use crate::strategy::Strategy;
use crate::validate::check::{maybe, present};
use crate::validate::read::{child, text};
use crate::validate::{Errors, Path, format, meta};
use crate::versions::since;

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
    if since(37) && ["", "Node"].contains(&kind) {
        maybe(target, "name", format::dns_subdomain, &path, errors);
    }
    // The pod gets these labels and annotations. 1.35.12 has this fix, and 1.36.3 has not.
    if matches!(crate::versions::current(), 35 | 37..) {
        meta::annotations(child(object, "metadata"), &Path::ROOT.field("metadata.annotations"), errors);
        meta::labels(object["metadata"].get("labels"), &Path::ROOT.field("metadata.labels"), errors);
    }
}
