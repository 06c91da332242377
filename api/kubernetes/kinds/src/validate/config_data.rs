//! What ConfigMaps and Secrets share.

use kelson_tree::Value;

use super::error::Errors;
use super::path::Path;
use super::read::boolean;

/// The most data that a config map or secret may hold, in bytes.
pub(crate) const DATA_MAX: usize = 1 << 20;

/// How many bytes a base64 text stands for.
pub(crate) fn decoded_length(text: &str) -> usize {
    (text.len() / 4 * 3).saturating_sub(text.bytes().rev().take_while(|byte| *byte == b'=').count())
}

/// What a config map or secret keeps once it says that it is immutable.
pub(crate) fn keeps_data(object: &Value, old: &Value, errors: &mut Errors) {
    if !boolean(old, "immutable") {
        return;
    }
    let detail = "field is immutable when `immutable` is set";
    if !boolean(object, "immutable") {
        errors.forbidden(&Path::ROOT.field("immutable"), detail);
    }
    for name in ["data", "binaryData"] {
        if object.get(name) != old.get(name) {
            errors.forbidden(&Path::ROOT.field(name), detail);
        }
    }
}
