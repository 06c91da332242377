//! The conditions of a status.

use std::collections::HashSet;

use kelson_tree::Value;

use super::check::{at_least, max_bytes, one_of, present, supported, unique};
use super::error::Errors;
use super::meta::label_name;
use super::path::Path;
use super::read::{list, text};
use crate::versions::since;

pub(crate) const STATUSES: [&str; 3] = ["False", "True", "Unknown"];

/// Longest reason and message, in bytes.
const MAX_REASON: usize = 1 << 10;
const MAX_MESSAGE: usize = 32 << 10;

const REASON_RULE: &str = "a condition reason must start with alphabetic character, optionally followed by a string of \
    alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or \
    'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is \
    '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";

/// `conditions` of the standard type. `path` is that of the parent.
pub(crate) fn validate(parent: &Value, path: &Path<'_>, errors: &mut Errors) {
    each_once(parent, path, since(37), errors, |condition, path, errors| {
        match text(condition, "type") {
            "" if since(37) => errors.required(&path.field("type"), "is required"),
            kind => label_name(kind, &path.field("type"), errors),
        }
        let choice = if since(37) { one_of } else { supported };
        choice(condition, "status", &STATUSES, path, errors);
        at_least(condition, "observedGeneration", 0, "must be greater than or equal to zero", path, errors);
        present(condition, "lastTransitionTime", path, errors);
        present(condition, "reason", path, errors);
        let reason = text(condition, "reason");
        if !reason.is_empty() && !is_reason(reason) {
            errors.invalid(&path.field("reason"), reason, REASON_RULE);
        }
        max_bytes(condition, "reason", MAX_REASON, path, errors);
        max_bytes(condition, "message", MAX_MESSAGE, path, errors);
    });
}

/// The status of an object whose conditions only need different types.
pub(crate) fn distinct_types(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    each_once(status, path, false, errors, |condition, path, errors| {
        present(condition, "type", path, errors);
    });
}

/// `names_item`: whether the error about a repeated type has the path of the condition, and not that of its type.
fn each_once(
    parent: &Value,
    path: &Path<'_>,
    names_item: bool,
    errors: &mut Errors,
    check: fn(&Value, &Path<'_>, &mut Errors),
) {
    let mut seen = HashSet::new();
    for (condition, path) in path.field("conditions").items(list(parent, "conditions")) {
        unique(text(condition, "type"), &mut seen, &if names_item { path } else { path.field("type") }, errors);
        check(condition, &path, errors);
    }
}

fn is_reason(reason: &str) -> bool {
    reason.starts_with(|first: char| first.is_ascii_alphabetic())
        && !reason.ends_with([',', ':'])
        && reason.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_,:".contains(&byte))
}
