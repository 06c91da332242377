//! From the options and the body of a write to an object in the requested version, and from there to the stored one.

use std::hash::BuildHasher;
use std::sync::atomic::Ordering;

use http::Method;
use kelson_kinds::validate;
use kelson_kinds::validate::{Errors, Path};
use kelson_tree::{Value, json};
use rustc_hash::FxBuildHasher;

use crate::object::metadata_text;
use crate::registry::{ObjectType, Resource, Served, strategy};
use crate::request::{ApiRequest, negotiation};
use crate::status::{ApiResult, Cause, FailureClass, StatusError};
use crate::{admission, field_manager, kinds};

/// Reads an object of the resource's kind from the body and normalizes it. What is odd about it becomes a warning.
///
/// # Errors
/// 400 for text that is malformed or of another kind, or under strict validation has unknown or duplicate fields.
pub(crate) fn decode(request: &ApiRequest<'_>) -> ApiResult<Value> {
    decode_over(request, &Value::Null)
}

/// [`decode`] for the replacement of a stored object.
///
/// # Errors
/// As above.
pub(super) fn decode_over(request: &ApiRequest<'_>, old: &Value) -> ApiResult<Value> {
    let (value, warnings) = read(request, old)?;
    check_names(request, &value)?;
    request.notes.warn_all(warnings);
    Ok(value)
}

/// The normalized object in the body, whatever its name is, and the warnings about its fields.
pub(super) fn read(request: &ApiRequest<'_>, old: &Value) -> ApiResult<(Value, Vec<String>)> {
    let validation = FieldValidation::of(request);
    let (mut value, mut warnings) = if validation == FieldValidation::Ignore {
        (negotiation::decode(&request.parts.headers, request.body)?, Vec::new())
    } else {
        parse(request)?
    };
    let served = &request.target.served;
    check_kind(&served.resource, &mut value)?;
    field_manager::mark_reset(&served.resource, &mut value);
    warnings.extend(normalize_written(request, &mut value, old)?);
    if validation == FieldValidation::Ignore {
        return Ok((value, Vec::new()));
    }

    strategy::sort_findings(&served.resource, &request.parts.headers, request.body, &mut warnings);
    if validation == FieldValidation::Strict && !warnings.is_empty() {
        let why = format!("strict decoding error: {}", validate::join_findings(&warnings));
        return Err(StatusError::bad_request(strategy::cannot_be_handled(&served.resource, &why)));
    }
    Ok((value, warnings))
}

/// Parses the body beside what it resembles: the object that it replaces, or the last pod from the same body.
fn parse(request: &ApiRequest<'_>) -> ApiResult<(Value, Vec<String>)> {
    let ApiRequest { cluster, target, body, .. } = request;
    let parse = |model: Option<&Value>| strategy::parse(&request.parts.headers, body, model.unwrap_or_default());
    if request.parts.method == Method::PUT {
        return parse(request.cache().get(&target.key()).and_then(|entry| entry.tree()).as_ref());
    }
    if !target.resource().is("", "pods") {
        return parse(None);
    }

    let name = FxBuildHasher.hash_one(body);
    let parsed = parse(cluster.trees.model(name).as_ref())?;
    // Only controllers repeat a body. Any other would be copied for nothing when it is changed.
    if parsed.0["metadata"].get("ownerReferences").is_some() {
        cluster.trees.set_model(name, &parsed.0, body.len());
    }
    Ok(parsed)
}

/// [`strategy::normalize`] for an object of the requested version that the client has written or patched. `old` is the
/// stored one in that version, or null.
///
/// # Errors
/// 400 for a value that cannot be decoded.
pub(super) fn normalize_written(request: &ApiRequest<'_>, value: &mut Value, old: &Value) -> ApiResult<Vec<String>> {
    let resource = &request.target.served.resource;
    let ObjectType::BuiltIn(ty) = resource.object else { return strategy::normalize(resource, value) };
    kinds::note_empty_data(request, value);
    admission::note_empty_resources(request, value);
    let findings = validate::decode_written(value, old, ty).map_err(|error| {
        let refusal = StatusError::bad_request(validate::cannot_be_handled(ty, &error));
        if error.is_empty_time() { refusal.with_class(FailureClass::EmptyTime) } else { refusal }
    })?;
    request.notes.has_empty_collection.store(findings.has_empty_collection, Ordering::Relaxed);
    Ok(findings.unknown)
}

/// Gives an object of the requested version its defaults. Those of a built-in kind include what its stored version
/// adds, such as the metric of an autoscaler.
///
/// # Errors
/// Those of [`to_storage`].
pub(crate) fn add_defaults(served: &Served, value: &mut Value) -> ApiResult<()> {
    if !has_defaults_of_storage(served) {
        strategy::add_defaults(&served.resource, value);
        return Ok(());
    }
    to_storage(served, value)?;
    strategy::add_defaults(&served.storage.resource, value);
    served.to_served(value)?;
    strategy::normalize(&served.resource, value).map(drop)
}

/// Whether [`add_defaults`] converts an object there and back.
pub(super) fn has_defaults_of_storage(served: &Served) -> bool {
    // Events are frequent, and their versions differ only in the names of fields.
    served.resource.codec.is_none() && !served.is_stored() && !served.storage.resource.strategy.expires
}

/// Refuses a write that would lose fields of the new object or of the `stored` text, because no webhook converts them.
pub(super) fn check_skipped_conversion(request: &ApiRequest<'_>, stored: Option<&[u8]>, new: &Value) -> ApiResult<()> {
    let resource = &request.target.served.resource;
    let is_skipped = request.notes.skips_conversion.load(Ordering::Relaxed);
    let Some(codec) = resource.codec.as_ref().filter(|_| is_skipped) else { return Ok(()) };
    // A field that a default restores is not lost.
    let loses_fields = |object: &Value, from: &str, to: &str| {
        let Some((own, other)) = codec.object_type(from).zip(codec.object_type(to)) else { return false };
        let mut complete = object.clone();
        own.prune_unknown(&mut complete);
        own.add_defaults(&mut complete);
        let mut converted = complete.clone();
        other.prune_unknown(&mut converted);
        own.add_defaults(&mut converted);
        converted != complete
    };
    let old: Value = stored.and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default();
    let old_version = old.get("apiVersion").and_then(Value::as_str).unwrap_or_default();
    let version = resource.api_version();
    let is_lossy = loses_fields(&old, old_version, &version) || loses_fields(new, &version, &codec.storage_version);
    // The finalizers of a deleted object must be removable in any version.
    if is_lossy && metadata_text(&old, "deletionTimestamp").is_empty() {
        return Err(StatusError::bad_request(format!(
            "this write would lose fields, because the conversion webhook is simulated: use {}, or start the webhook \
             with `kelson run`",
            codec.storage_version
        )));
    }
    Ok(())
}

/// Converts an object of the requested version to the stored one.
///
/// # Errors
/// 400 if the result is no valid object.
pub(crate) fn to_storage(served: &Served, value: &mut Value) -> ApiResult<()> {
    if !served.is_stored() {
        strategy::add_defaults(&served.resource, value);
        served.to_storage(value)?;
        // A custom resource stays in its version, and keeps the nulls for which an apply is refused.
        if served.resource.codec.is_none() {
            strategy::normalize(&served.storage.resource, value)?;
        }
    }
    Ok(())
}

/// The values of `fieldValidation`.
const VALIDATIONS: [&str; 4] = ["", "Ignore", "Strict", "Warn"];

/// Checks `fieldManager`, `force`, `dryRun` and `fieldValidation`.
///
/// # Errors
/// 422 with all problems.
pub(crate) fn check_options(request: &ApiRequest<'_>) -> ApiResult<()> {
    let query = &request.query;
    let method = &request.parts.method;
    let mut errors = Errors::default();
    let manager = query.get("fieldManager");
    let manager_path = Path::ROOT.field("fieldManager");
    if field_manager::is_apply(request) {
        if manager.is_empty() {
            errors.required(&manager_path, "is required for apply patch");
        }
    } else if method == Method::PATCH && query.has("force") {
        errors.forbidden(&Path::ROOT.field("force"), "may not be specified for non-apply patch");
    }
    field_manager::check_manager_name(manager, &manager_path, &mut errors);
    if query.all("dryRun").any(|value| value != "All") {
        errors.not_supported(&Path::ROOT.field("dryRun"), query.all("dryRun").collect::<Vec<_>>(), &["All"]);
    }
    let validation = query.get("fieldValidation");
    if !VALIDATIONS.contains(&validation) {
        errors.not_supported(&Path::ROOT.field("fieldValidation"), validation, &VALIDATIONS);
    }
    let kind = match *method {
        Method::PATCH => "PatchOptions",
        Method::PUT => "UpdateOptions",
        _ => "CreateOptions",
    };
    StatusError::of_options(kind, &errors)
}

/// What becomes of unknown and duplicate fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldValidation {
    Ignore,
    Warn,
    Strict,
}

impl FieldValidation {
    /// Reads `fieldValidation`, which [`check_options`] has accepted.
    pub fn of(request: &ApiRequest<'_>) -> FieldValidation {
        match request.query.get("fieldValidation") {
            "Ignore" => FieldValidation::Ignore,
            "Strict" => FieldValidation::Strict,
            _ => FieldValidation::Warn,
        }
    }
}

/// Fills in `apiVersion` and `kind`, or refuses other ones.
fn check_kind(resource: &Resource, value: &mut Value) -> ApiResult<()> {
    let Value::Object(map) = value else {
        return Err(StatusError::bad_request("couldn't get version/kind; json parse error: the body is not an object"));
    };
    let wanted = resource.api_version();
    let version = map.get("apiVersion").and_then(Value::as_str).unwrap_or("");
    let kind = map.get("kind").and_then(Value::as_str).unwrap_or("");
    // Only a built-in kind is known without its name.
    let is_custom = resource.codec.is_some();
    if is_custom && kind.is_empty() {
        let why = format!("Object 'Kind' is missing in '{}'", Value::from(map.clone()));
        return Err(StatusError::bad_request(strategy::cannot_be_handled(resource, &why)));
    }
    // The empty name of the core group may be written out.
    let is_core = resource.group.is_empty() && version.strip_prefix('/') == Some(&wanted);
    if (is_custom || !version.is_empty()) && version != wanted && !is_core {
        return Err(StatusError::bad_request(format!(
            "the API version in the data ({version}) does not match the expected API version ({wanted})"
        )));
    }
    if is_custom && kind != resource.kind {
        let cause = Cause::invalid("kind", &format!("{kind:?}: must be {}", resource.kind));
        let name = map.get("metadata").and_then(|metadata| metadata["name"].as_str()).unwrap_or_default();
        return Err(StatusError::invalid_kind(&resource.group, kind, name, vec![cause]));
    }
    if !kind.is_empty() && kind != resource.kind {
        return Err(StatusError::bad_request(format!(
            "{kind} in version \"{}\" cannot be handled as a {}",
            resource.version, resource.kind
        )));
    }
    map.insert("apiVersion".into(), wanted.into());
    map.insert("kind".into(), resource.kind.as_str().into());
    match map.get("metadata") {
        Some(Value::Object(_)) => Ok(()),
        None | Some(Value::Null) => {
            map.insert("metadata".into(), json!({}));
            Ok(())
        }
        Some(_) => Err(StatusError::bad_request(format!(
            "{} in version \"{}\" cannot be handled as a {}: json: cannot unmarshal into Go struct field \
             {}.metadata of type v1.ObjectMeta",
            resource.kind, resource.version, resource.kind, resource.kind
        ))),
    }
}

/// The names in the object must be those in the path.
///
/// # Errors
/// 400 if they differ.
pub(crate) fn check_names(request: &ApiRequest<'_>, value: &Value) -> ApiResult<()> {
    let target = &request.target;
    check_namespace(request, metadata_text(value, "namespace"))?;
    let name = metadata_text(value, "name");
    if !target.name.is_empty() && !name.is_empty() && name != target.name {
        return Err(StatusError::bad_request(format!(
            "the name of the object ({name}) does not match the name on the URL ({})",
            target.name
        )));
    }
    Ok(())
}

/// Refuses an object that names another namespace than the path.
pub(super) fn check_namespace(request: &ApiRequest<'_>, namespace: &str) -> ApiResult<()> {
    if request.resource().namespaced && !namespace.is_empty() && namespace != request.target.namespace {
        return Err(StatusError::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    Ok(())
}
