//! Rules for the metadata of custom resources that built-in kinds do not have.

use std::collections::BTreeSet;

use kelson_tree::{Map, Value, json};

use crate::kinds::custom_resource_definition::status::join_messages;
use crate::validate::error::quote;
use crate::validate::read::{child, list};
use crate::validate::{Errors, Path, meta};

/// Checks the `labels` or `annotations` that a conversion webhook has changed.
///
/// # Errors
/// What is wrong with them.
pub fn check_converted_entries(field: &str, entries: &Map) -> Result<(), String> {
    let metadata = json!({field: entries});
    let mut errors = Errors::default();
    meta::labels(metadata.get("labels"), &Path::ROOT.field("metadata.labels"), &mut errors);
    // The path is in the singular in kube-apiserver.
    meta::annotations(&metadata, &Path::ROOT.field("metadata.annotation"), &mut errors);
    if errors.0.is_empty() { Ok(()) } else { Err(join_messages(errors.0.iter().map(ToString::to_string).collect())) }
}

/// Warnings about the new finalizers of a custom resource that lack a domain or a path.
pub fn finalizer_warnings(object: &Value, old: Option<&Value>) -> Vec<String> {
    fn finalizers(object: &Value) -> BTreeSet<&str> {
        list(child(object, "metadata"), "finalizers").iter().filter_map(Value::as_str).collect()
    }
    let new = finalizers(object);
    let old = old.map(finalizers).unwrap_or_default();
    let is_odd = |name: &&&str| !name.contains('/') && !["orphan", "foregroundDeletion", "kubernetes"].contains(name);
    let warning = |name: &&str| {
        let path = if name.contains('.') { " including a path (/)" } else { "" };
        format!(
            "metadata.finalizers: {}: prefer a domain-qualified finalizer name{path} to avoid accidental conflicts with \
             other finalizer writers",
            quote(name)
        )
    };
    new.difference(&old).filter(is_odd).map(warning).collect()
}
