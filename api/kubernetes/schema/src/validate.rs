//! Checking objects: strict decoding, and the rules of kinds in Kubernetes' own words.

use kelson_kinds::validate;
pub use kelson_kinds::validate::{
    DecodeError, Errors, FieldError, Findings, MAX_STRICT_ERRORS, Path, Reason, Segment, cannot_be_handled, format,
    invalid_message, invalid_status, is_valid_flat_event, join_findings, remove_unknown_duplicates, sort_findings,
    strict_message,
};
use kelson_tree::change_plain;
use serde_json::Value;

use crate::Subresource;
use crate::schema::{Shape, Type};

/// Normalises an object in place and returns a message (`unknown field "spec.x"`) for each field that it had to drop,
/// at most `MAX_STRICT_ERRORS`. Whether these are errors, warnings or nothing is the request's `fieldValidation`.
///
/// # Errors
/// If a value has the wrong type; the object is then partly normalized and of no further use.
pub fn decode(object: &mut Value, ty: &'static Type) -> Result<Vec<String>, DecodeError> {
    change_plain(object, |object| validate::decode(object, ty))
}

/// The fields of an object that its kind does not have, without changing it.
pub fn unknown_fields(object: &Value, ty: &'static Type) -> Vec<String> {
    validate::unknown_fields(&object.into(), ty)
}

/// The JSON that Go writes for an unset value of this shape.
pub fn zero_value(shape: &Shape) -> Value {
    validate::zero_value(shape).into()
}

/// `super::decode()` for an object that a client writes. `old` is the stored object, or null.
///
/// # Errors
/// Also for a time that Go cannot parse, unless `old` has one, and for a value that kube-apiserver cannot convert.
pub fn decode_written(object: &mut Value, old: &Value, ty: &'static Type) -> Result<Findings, DecodeError> {
    change_plain(object, |object| validate::decode_written(object, &old.into(), ty))
}

/// Checks an object that is to be created. It is decoded and defaulted, and has its name, namespace and uid.
pub fn create(object: &Value, ty: &'static Type) -> Vec<FieldError> {
    validate::create(&object.into(), ty)
}

/// Checks an object that is to replace `old`: its own rules, and what may not change.
///
/// Unchanged parts are not validated again, and an error may stay if only an earlier release or version can have
/// stored it.
pub fn update(object: &Value, old: &Value, ty: &'static Type) -> Vec<FieldError> {
    validate::update(&object.into(), &old.into(), ty)
}

/// `update` for an object that was written through a subresource. A status also needs `status`.
pub fn subresource(object: &Value, old: &Value, ty: &'static Type, written: Subresource) -> Vec<FieldError> {
    validate::subresource(&object.into(), &old.into(), ty, written)
}

/// Checks an object whose status was written.
pub fn status(object: &Value, old: &Value, ty: &Type) -> Vec<FieldError> {
    validate::status(&object.into(), &old.into(), ty)
}

/// Warnings about an accepted object; `old` is the object that it replaces.
pub fn warnings(object: &Value, old: Option<&Value>, ty: &Type) -> Vec<String> {
    validate::warnings(&object.into(), crate::tree(old).as_ref(), ty)
}

/// Warnings about a new object that its preparation would hide.
pub fn input_warnings(object: &Value, ty: &Type) -> Vec<String> {
    validate::input_warnings(&object.into(), ty)
}

/// Warnings about an accepted write through a subresource.
pub fn subresource_warnings(object: &Value, old: &Value, ty: &Type, written: Subresource) -> Vec<String> {
    validate::subresource_warnings(&object.into(), &old.into(), ty, written)
}

/// Whether the annotations in the metadata of an object have valid keys and an allowed size.
pub fn has_valid_annotations(metadata: &Value) -> bool {
    validate::has_valid_annotations(&metadata.into())
}

/// Checks the metadata of a custom resource; `old` is the object that it replaces.
pub fn custom_metadata(object: &Value, old: Option<&Value>, namespaced: bool) -> Errors {
    validate::custom_metadata(&object.into(), crate::tree(old).as_ref(), namespaced)
}

/// Parses JSON. The second part of the result has one message (`duplicate field "spec.x"`) for each field that is there
/// more than once; the last of them counts.
///
/// # Errors
/// If the text is not one JSON value.
pub fn parse_strict(json: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    validate::parse_strict(json).map(|(value, duplicates)| (value.into(), duplicates))
}

/// Parses the first YAML document of a text in the same way. The messages are those of go-yaml, which name lines in
/// place of paths.
///
/// # Errors
/// If the document is malformed, or JSON cannot express it. The message is that of Kubernetes.
pub fn parse_strict_yaml(text: &[u8]) -> Result<(Value, Vec<String>), serde_yaml_ng::Error> {
    validate::parse_strict_yaml(text).map(|(value, duplicates)| (value.into(), duplicates))
}

/// Adds the stricter rules of `events.k8s.io/v1` to the `errors` of an event that was written in that version. Both
/// objects have the stored form.
pub fn events_v1(event: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    validate::events_v1(&event.into(), crate::tree(old).as_ref(), errors);
}

/// Checks the `requirements` of the label or field selector of a review, at the path `field`. An unknown operator is
/// allowed: it may be that of a later version, and the authorizer leaves it out.
pub fn selector_requirements(selector: &Value, is_of_labels: bool, field: &str) -> Vec<FieldError> {
    validate::selector_requirements(&selector.into(), is_of_labels, field)
}

/// Whether labels satisfy a selector; `None` if the selector has an operator that does not exist. An absent selector
/// matches nothing, an empty one everything.
pub fn selector_matches(selector: &Value, labels: &Value) -> Option<bool> {
    validate::selector_matches(&selector.into(), &labels.into())
}

/// Reading decoded values: an absent field reads as its zero value, as it does in Go.
pub mod read {
    use serde_json::Value;

    /// A string field; empty if absent.
    pub fn text<'a>(value: &'a Value, name: &str) -> &'a str {
        value[name].as_str().unwrap_or_default()
    }

    /// A list field; empty if absent.
    pub fn list<'a>(value: &'a Value, name: &str) -> &'a [Value] {
        value[name].as_array().map_or(&[], Vec::as_slice)
    }
}
