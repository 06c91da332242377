//! Custom resources: the schema of a CustomResourceDefinition, compiled to decode, default, validate and print objects.

pub use kelson_common::json_value::go_type;
use kelson_kinds::custom;
pub use kelson_kinds::custom::{Columns, CustomType, JsonPath, Kind, ListType, ScalePaths, Schema};
use kelson_tree::change_plain;
use serde_json::{Map, Value};

use crate::validate::DecodeError;

/// Removes fields that the schema does not have, and null values that it does not allow. Returns a message for each
/// removed field.
///
/// # Errors
/// If metadata, or the type of an embedded object, has a value of the wrong type.
pub fn decode(object: &mut Value, schema: &Schema) -> Result<Vec<String>, DecodeError> {
    change_plain(object, |object| custom::decode(object, schema))
}

/// Replaces `3.0` by `3`, which is how Go writes it. Its clients cannot read the former into an integer field.
pub fn normalize_numbers(value: &mut Value) {
    change_plain(value, |value| custom::normalize_numbers(value));
}

/// Checks the `labels` or `annotations` that a conversion webhook has changed.
///
/// # Errors
/// What is wrong with them.
pub fn check_converted_entries(field: &str, entries: &Map<String, Value>) -> Result<(), String> {
    custom::check_converted_entries(field, &entries.into())
}

/// Warnings about the new finalizers of a custom resource that lack a domain or a path.
pub fn finalizer_warnings(object: &Value, old: Option<&Value>) -> Vec<String> {
    custom::finalizer_warnings(&object.into(), crate::tree(old).as_ref())
}

/// The strings of a list.
pub fn strings(list: Option<&Value>) -> Vec<String> {
    custom::strings(crate::tree(list).as_ref())
}

/// The status of a CustomResourceDefinition.
pub mod status {
    use kelson_kinds::custom::status;
    pub use kelson_kinds::custom::status::{UsedNames, join_messages};
    use kelson_tree::change_plain;
    use serde_json::Value;

    use crate::validate::read::{list, text};

    /// Whether a definition has all names that it asks for.
    pub fn has_its_names(definition: &Value) -> bool {
        status::has_its_names(&definition.into())
    }

    /// Whether a definition has this condition with the status `True`.
    pub fn is_true(definition: &Value, kind: &str) -> bool {
        status::is_true(&definition.into(), kind)
    }

    /// Accepts each name that is free, and establishes a definition that has all of them. It stays established.
    pub fn accept_names(definition: &mut Value, used: &UsedNames) {
        change_plain(definition, |definition| status::accept_names(definition, used));
    }

    /// Sets the condition about the approval, in the groups that need one.
    pub fn report_approval(definition: &mut Value) {
        change_plain(definition, |definition| status::report_approval(definition));
    }

    /// Sets or removes the condition about schemas that are not structural. New definitions are refused for that, unless
    /// they keep `preserveUnknownFields` from the removed version `v1beta1`.
    pub fn report_structure(definition: &mut Value) {
        change_plain(definition, |definition| status::report_structure(definition));
    }

    /// Sets a condition of a definition. Its transition time changes with its status.
    pub fn set_condition(definition: &mut Value, kind: &str, is_true: bool, reason: &str, message: &str) {
        change_plain(definition, |definition| status::set_condition(definition, kind, is_true, reason, message));
    }

    /// The condition of this type.
    pub fn condition<'a>(definition: &'a Value, kind: &str) -> Option<&'a Value> {
        list(&definition["status"], "conditions").iter().find(|condition| condition["type"] == kind)
    }

    /// The annotation that approves a definition in a group of Kubernetes; empty if it is absent.
    pub fn approval_annotation(definition: &Value) -> &str {
        text(&definition["metadata"]["annotations"], "api-approved.kubernetes.io")
    }
}
