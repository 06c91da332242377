//! Names of webhook configurations, policies and bindings that are reserved for those which a server reads from files.

use kelson_tree::Value;

use super::error::Errors;
use super::path::Path;
use super::read::{child, text};
use super::warnings::Warnings;
use crate::features::{Gate, enabled};
use crate::versions::since;

const RESERVED: &str = "names ending with \".static.k8s.io\" are reserved for static manifest-based configurations and \
                        cannot be managed via the API";

fn reserved_name(object: &Value) -> Option<&str> {
    Some(text(child(object, "metadata"), "name")).filter(|name| name.ends_with(".static.k8s.io") && since(36))
}

/// Refuses a new object with such a name.
pub(crate) fn validate(object: &Value, errors: &mut Errors) {
    if let Some(name) = reserved_name(object).filter(|_| enabled(Gate::ManifestBasedAdmissionControlConfig)) {
        errors.invalid(&Path::ROOT.field("metadata.name"), name, RESERVED);
    }
}

pub(crate) fn warn(object: &Value, warnings: &mut Warnings) {
    if reserved_name(object).is_some() {
        warnings.add(&Path::ROOT.field("metadata.name"), RESERVED);
    }
}
