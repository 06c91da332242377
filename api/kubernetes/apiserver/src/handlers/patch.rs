//! Patching an object, or its status.

use http::StatusCode;
use kelson_kinds::validate;
use kelson_kinds::versions;
use kelson_tree::{Value, json};
use serde::de::IgnoredAny;

use super::decode::{FieldValidation, check_options, normalize_written};
use super::guaranteed_update::guaranteed_update;
use super::prepare_update::{check_name, decoder_message, set_version};
use super::update::{record, served_view};
use super::{apply, encode};
use crate::field_manager;
use crate::patch::PatchKind;
use crate::registry::{ObjectType, strategy};
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, Cause, StatusError};
use kelson_kinds::patch::go_text;

/// The members of an operation of a JSON patch; all but the last are strings.
const OPERATION_FIELDS: [&str; 4] = ["op", "path", "from", "value"];

/// A parsed patch other than a configuration to apply.
pub(crate) struct ParsedPatch {
    document: Value,
    /// Its duplicate and unknown fields.
    findings: Vec<String>,
}

/// `PATCH` of an object or of its status.
pub async fn patch(request: &ApiRequest<'_>) -> Answer {
    let kind = patch_kind(request)?;
    if kind == PatchKind::Apply {
        return Box::pin(apply::apply(request)).await;
    }
    // An absent object is reported before a malformed patch; since 1.37 only if that is JSON.
    let mut parsed = ParsedPatch::parse(request, kind);
    if parsed.is_err() && versions::since(37) && serde_json::from_slice::<IgnoredAny>(request.body).is_err() {
        return Err(StatusError::bad_request("invalid JSON patch"));
    }
    let resource = &request.target.served.resource;
    // The first attempt consumes the document. Further attempts and refusals are rare, and parse it again.
    let mut first = parsed.as_mut().ok().map(|parsed| parsed.document.take());
    let document = || ParsedPatch::parse(request, kind).map(|parsed| parsed.document);
    let outcome = guaranteed_update(request, request.target.subresource, &mut |current| {
        let ParsedPatch { findings, .. } = parsed.as_ref().map_err(Clone::clone)?;
        let live = served_view(request, current)?;
        let patched = |document: Value| {
            let mut value = live.clone().into_owned();
            set_version(&mut value, current)?;
            if kind == PatchKind::Json {
                field_manager::add_nulls(resource, &mut value);
            }
            strategy::patched((&resource.group, &resource.version, &resource.kind), kind, value, document)
        };
        let mut value = patched(first.take().map_or_else(document, Ok)?)?;
        if !value.is_object() {
            return Err(invalid_patch(kind, &document()?, &value, "the patched object is not an object"));
        }
        field_manager::mark_reset(resource, &mut value);
        let decoded = normalize_written(request, &mut value, &live);
        if let Err(why) = report_fields(request, findings, decoded) {
            return Err(invalid_patch(kind, &document()?, &patched(document()?)?, &why));
        }
        check_name(request, &value)?;
        record(request, current, &live, &mut value)?;
        Ok(value)
    })
    .await?;
    encode::written(request, StatusCode::OK, &outcome).await
}

/// Warns of the `findings` in a patch and of the unknown fields that decoding has dropped from its result.
///
/// # Errors
/// Why the result cannot be decoded, which under strict validation is also each such field.
fn report_fields(request: &ApiRequest<'_>, findings: &[String], decoded: ApiResult<Vec<String>>) -> Result<(), String> {
    let unknown = decoded.map_err(|error| decoder_message(&error).to_owned())?;
    let findings = [findings, &unknown].concat();
    match FieldValidation::of(request) {
        FieldValidation::Strict if !findings.is_empty() => {
            return Err(format!("strict decoding error: {}", findings.join(", ")));
        }
        FieldValidation::Warn => request.notes.warn_all(findings),
        _ => {}
    }
    Ok(())
}

/// The kind of patch of a request whose options are valid.
///
/// # Errors
/// 415 for a media type that the resource does not accept, 422 for wrong options.
pub(crate) fn patch_kind(request: &ApiRequest<'_>) -> ApiResult<PatchKind> {
    let has_merge_keys = matches!(request.target.served.resource.object, ObjectType::BuiltIn(_));
    let kind = PatchKind::of(&request.parts.headers, has_merge_keys)?;
    check_options(request)?;
    Ok(kind)
}

impl ParsedPatch {
    /// A patched `Scale` in its normal form. What is odd about it or the patch becomes a warning.
    ///
    /// # Errors
    /// Those of [`strategy::patched`], and 422 for a result that cannot be decoded.
    pub fn apply_to_scale(&self, request: &ApiRequest<'_>, kind: PatchKind, live: &Value) -> ApiResult<Value> {
        let patched = strategy::patched(("autoscaling", "v1", "Scale"), kind, live.clone(), self.document.clone())?;
        let mut scale = patched.clone();
        let decoded = strategy::normalize_kind("autoscaling", "v1", "Scale", &mut scale);
        report_fields(request, &self.findings, decoded)
            .map_err(|why| invalid_patch(kind, &self.document, &patched, &why))?;
        Ok(scale)
    }

    /// # Errors
    /// 400 if the body is no patch of this kind.
    pub fn parse(request: &ApiRequest<'_>, kind: PatchKind) -> ApiResult<ParsedPatch> {
        let is_strict = FieldValidation::of(request) != FieldValidation::Ignore;
        let prefix = if is_strict && kind != PatchKind::Strategic { "error decoding patch: " } else { "" };
        let malformed = |why: &dyn std::fmt::Display| StatusError::bad_request(format!("{prefix}{why}"));
        let (document, mut findings) = validate::parse_strict(request.body).map_err(|error| malformed(&error))?;
        let mismatch = |value: &Value, target: &str| {
            malformed(&format_args!("json: cannot unmarshal {} into Go {target}", json_type(value)))
        };
        let document = match (kind, document) {
            (PatchKind::Json, Value::Null) => json!([]),
            (PatchKind::Strategic, Value::Null) => json!({}),
            (PatchKind::Json, Value::Array(operations)) if is_strict => {
                for (index, operation) in operations.iter().enumerate() {
                    for (name, value) in operation.as_object().into_iter().flatten() {
                        if !OPERATION_FIELDS.contains(&name.as_str()) && findings.len() < validate::MAX_STRICT_ERRORS {
                            findings.push(format!("unknown field {:?}", format!("[{index}].{name}")));
                        } else if OPERATION_FIELDS[..3].contains(&name.as_str())
                            && !value.is_string()
                            && !value.is_null()
                        {
                            return Err(mismatch(value, &format!("struct field jsonPatchOp.{name} of type string")));
                        }
                    }
                }
                findings.sort_by_key(|finding| operation_index(finding));
                findings.iter_mut().for_each(|finding| finding.insert_str(0, "json patch "));
                Value::Array(operations)
            }
            (PatchKind::Json, other) if is_strict => {
                return Err(mismatch(&other, "value of type []handlers.jsonPatchOp"));
            }
            (PatchKind::Merge | PatchKind::Strategic, other) if is_strict && !other.is_object() && !other.is_null() => {
                return Err(mismatch(&other, "value of type map[string]interface {}"));
            }
            (_, document) => document,
        };
        Ok(ParsedPatch { document, findings })
    }
}

/// The position of the operation that a finding such as `unknown field "[2].x"` is about.
fn operation_index(finding: &str) -> Option<usize> {
    finding.split(['[', ']']).nth(1)?.parse().ok()
}

/// The name of a value's type in the messages of Go's decoder.
fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// The refusal of a patch whose result cannot be decoded.
fn invalid_patch(kind: PatchKind, patch: &Value, patched: &Value, why: &str) -> StatusError {
    let shown = if kind == PatchKind::Strategic { go_text(patch) } else { patched.to_string() };
    let cause = Cause::invalid("patch", &format!("{shown:?}: {why}"));
    StatusError::invalid_kind("", "", "", vec![cause])
}
