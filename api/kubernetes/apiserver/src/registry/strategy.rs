//! The strategy of a resource: normal form, defaults, rules and columns of its objects.
//!
//! Handlers do not know whether a resource is built in or custom; this module does.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use kelson_kinds::defaults;
use kelson_kinds::features::drop_disabled_fields;
use kelson_kinds::schema::{self, Type};
use kelson_kinds::table::{self, Include};
use kelson_kinds::validate;
use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::GroupVersion;

use super::{ObjectType, Resource, Subresource};
use crate::custom;
use crate::object::metadata_text;
use crate::patch::PatchKind;
use crate::request::negotiation::{self, Encoding};
use crate::status::{ApiResult, Cause, StatusError};
use kelson_kinds::patch::{self, JsonPatchError, PatchError};

/// The schema of a built-in kind.
fn kind(group: &str, version: &str, name: &str) -> ApiResult<&'static Type> {
    schema::kind(group, version, name).ok_or_else(|| StatusError::internal(format!("no schema for {name}")))
}

/// A request body as a tree, and a message for each field that occurs twice. JSON shares its equal parts with a model.
///
/// # Errors
/// 400 for malformed text, 415 for an unknown media type.
pub fn parse(headers: &HeaderMap, body: &Bytes, model: &Value) -> ApiResult<(Value, Vec<String>)> {
    match negotiation::encoding(headers)? {
        // Its numbered fields cannot be misspelt.
        Encoding::Protobuf => Ok((negotiation::decode(headers, body)?, Vec::new())),
        Encoding::Json => validate::parse_strict_beside(body, model).map_err(negotiation::malformed),
        Encoding::Yaml => validate::parse_strict_yaml(body).map_err(negotiation::malformed_yaml),
    }
}

/// Brings a decoded object into its normal form. Returns a message for each field that was dropped.
///
/// # Errors
/// 400 for a value of the wrong type.
pub fn normalize(resource: &Resource, value: &mut Value) -> ApiResult<Vec<String>> {
    match &resource.object {
        ObjectType::BuiltIn(ty) => decode_as(ty, value),
        ObjectType::Custom(object) => custom::decode(value, object.schema())
            .map_err(|error| StatusError::bad_request(cannot_be_handled(resource, &error.to_string()))),
    }
}

/// [`normalize`] for kinds that are no resource (`Binding`, `Eviction`, `Scale`, `DeleteOptions`).
///
/// # Errors
/// 400 for a value of the wrong type.
pub fn normalize_kind(group: &str, version: &str, name: &str, value: &mut Value) -> ApiResult<Vec<String>> {
    decode_as(kind(group, version, name)?, value)
}

fn decode_as(ty: &'static Type, value: &mut Value) -> ApiResult<Vec<String>> {
    validate::decode(value, ty).map_err(|error| StatusError::bad_request(validate::cannot_be_handled(ty, &error)))
}

/// The message for a body that cannot be decoded.
pub fn cannot_be_handled(resource: &Resource, why: &str) -> String {
    let Resource { kind, version, .. } = resource;
    format!("{kind} in version {version:?} cannot be handled as a {kind}: {why}")
}

/// Brings messages about the fields of a request body into the order of kube-apiserver, without those that it lacks.
pub fn sort_findings(resource: &Resource, headers: &HeaderMap, body: &Bytes, findings: &mut Vec<String>) {
    let is_builtin = matches!(resource.object, ObjectType::BuiltIn(_));
    if is_builtin && matches!(negotiation::encoding(headers), Ok(Encoding::Json)) {
        validate::remove_unknown_duplicates(findings);
        validate::sort_findings(body, findings);
    }
}

/// Brings a new object, which has its defaults, into its stored form and checks it.
///
/// # Errors
/// 422 if it breaks the rules of its kind, 403 if its definition is being deleted.
pub fn create(resource: &Resource, value: &mut Value) -> ApiResult<()> {
    if resource.is_terminating {
        let why = "create not allowed while custom resource definition is terminating";
        return Err(StatusError::forbidden(resource, metadata_text(value, "name"), why));
    }
    prepare_create(resource, value);
    let errors = match &resource.object {
        ObjectType::BuiltIn(ty) => {
            let errors = validate::create(value, ty);
            defaults::remove_empty(value, &Value::Null, ty);
            errors
        }
        ObjectType::Custom(object) => {
            let mut errors = validate::custom_metadata(value, None, resource.namespaced);
            object.check(value, None, &mut errors);
            custom::normalize_numbers(value);
            errors.0
        }
    };
    reject_invalid(resource, value, &errors)
}

/// Adds the defaults of its kind to a stored object.
pub fn add_defaults(resource: &Resource, value: &mut Value) {
    match &resource.object {
        ObjectType::BuiltIn(ty) => defaults::apply(value, ty),
        ObjectType::Custom(object) => object.add_defaults(value),
    }
}

/// Brings a new object into its stored form without checking it: for what the gateway itself writes.
pub fn complete(resource: &Resource, value: &mut Value) {
    add_defaults(resource, value);
    prepare_create(resource, value);
}

/// Sets and removes what is not the client's to write.
fn prepare_create(resource: &Resource, value: &mut Value) {
    match &resource.object {
        ObjectType::BuiltIn(ty) => {
            drop_disabled_fields(&resource.kind, value, None);
            defaults::prepare_create(value, ty);
        }
        ObjectType::Custom(object) => {
            if let (true, Value::Object(map)) = (object.has_status, value) {
                map.remove("status");
            }
        }
    }
}

/// A refusal with one cause for each broken rule, if any is broken.
pub(crate) fn reject_invalid(resource: &Resource, value: &Value, errors: &[validate::FieldError]) -> ApiResult<()> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid(resource, metadata_text(value, "name"), errors.iter().map(Cause::of).collect()))
}

/// Prepares and checks a changed, normalized object. A custom resource gets no defaults here. Returns warnings about
/// rules that unchanged values break.
///
/// # Errors
/// 422 if it, or the change, breaks the rules of its kind.
pub fn update(
    resource: &Resource,
    subresource: Option<Subresource>,
    old: &Value,
    new: &mut Value,
) -> ApiResult<Vec<String>> {
    let mut warnings = Vec::new();
    let errors = match &resource.object {
        ObjectType::BuiltIn(ty) => {
            // The status of a Service has its defaults by the type in the request, and gets none by the stored type.
            if subresource != Some(Subresource::Status) || !resource.is("", "services") {
                defaults::apply(new, ty);
            }
            drop_disabled_fields(&resource.kind, new, Some(old));
            let errors = if let Some(written) = subresource {
                defaults::prepare_subresource(new, old, ty, written);
                validate::subresource(new, old, ty, written)
            } else {
                defaults::prepare_update(new, old, ty);
                validate::update(new, old, ty)
            };
            defaults::remove_empty(new, old, ty);
            errors
        }
        ObjectType::Custom(object) => {
            let keeps_status = object.has_status && subresource != Some(Subresource::Status);
            if let (true, Value::Object(map)) = (keeps_status, &mut *new) {
                match old.get("status") {
                    Some(status) => drop(map.insert("status".into(), status.clone())),
                    None => drop(map.remove("status")),
                }
            }
            let mut errors = validate::custom_metadata(new, Some(old), resource.namespaced);
            warnings = match subresource {
                Some(Subresource::Status) => object.check_status(new, old, &mut errors),
                _ => object.check(new, Some(old), &mut errors),
            };
            custom::normalize_numbers(new);
            errors.0
        }
    };
    reject_invalid(resource, new, &errors).map(|()| warnings)
}

/// Checks a written status.
///
/// # Errors
/// 422 if it is impossible.
pub fn check_status(resource: &Resource, old: &Value, new: &Value) -> ApiResult<()> {
    match &resource.object {
        ObjectType::BuiltIn(ty) => reject_invalid(resource, new, &validate::status(new, old, ty)),
        ObjectType::Custom(_) => Ok(()),
    }
}

/// Warnings about a new object that [`create`] would hide.
pub(crate) fn input_warnings(resource: &Resource, value: &Value) -> Vec<String> {
    match &resource.object {
        ObjectType::BuiltIn(ty) => validate::input_warnings(value, ty),
        ObjectType::Custom(_) => Vec::new(),
    }
}

/// Warnings about a new or changed object that is accepted.
pub fn warnings(resource: &Resource, value: &Value, old: Option<&Value>) -> Vec<String> {
    match &resource.object {
        ObjectType::BuiltIn(ty) => validate::warnings(value, old, ty),
        ObjectType::Custom(_) => custom::finalizer_warnings(value, old),
    }
}

/// Applies a patch to an object of a kind, which stays of that kind and version.
///
/// # Errors
/// 400 for a malformed patch, 422 for one that does not fit the object or makes something else of it.
pub fn patched(of: (&str, &str, &str), how: PatchKind, mut object: Value, patch: Value) -> ApiResult<Value> {
    set_type(of, &mut object);
    let patched = match how {
        PatchKind::Json => match patch::apply_json(object, patch) {
            // kube-apiserver hides the reason. A limit that only Kelson has is named.
            Err(limit @ (JsonPatchError::TooDeep | JsonPatchError::TooMuchWork)) => {
                let status = StatusError::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", PatchError::UNPROCESSABLE);
                return Err(status.with_cause("", limit.to_string(), "patch"));
            }
            result => result.map_err(PatchError::from),
        },
        PatchKind::Merge => patch::merge(object, patch),
        PatchKind::Strategic => patch::strategic(object, patch, kind(of.0, of.1, of.2)?),
        PatchKind::Apply => return Err(StatusError::unsupported_media("this subresource cannot be applied")),
    };
    let mut patched = patched.map_err(|error| {
        let code = StatusCode::from_u16(error.code()).unwrap_or(StatusCode::BAD_REQUEST);
        match error {
            PatchError::BadRequest(message) => StatusError::bad_request(message),
            PatchError::TooLarge(message) => StatusError::new(code, "RequestEntityTooLarge", message),
            PatchError::Unmergeable(message) => StatusError::new(code, "", message),
            PatchError::Unprocessable(_) => StatusError::new(code, "Invalid", PatchError::UNPROCESSABLE),
        }
    })?;
    // kube-apiserver decodes the result of a JSON or merge patch by the kind that it names, and that of a strategic
    // merge patch by the resource.
    if how != PatchKind::Strategic {
        check_type(of, &patched)?;
    }
    set_type(of, &mut patched);
    Ok(patched)
}

fn set_type((group, version, kind): (&str, &str, &str), object: &mut Value) {
    if let Some(map) = object.as_object_mut() {
        let api_version = if group.is_empty() { version.to_string() } else { format!("{group}/{version}") };
        map.insert("apiVersion".into(), api_version.into());
        map.insert("kind".into(), kind.into());
    }
}

/// Refuses an object that names another kind. Beta versions of the same kind are still understood.
fn check_type((group, version, kind): (&str, &str, &str), object: &Value) -> ApiResult<()> {
    let text = |field| object.get(field).and_then(Value::as_str).unwrap_or_default();
    let named_kind = text("kind");
    let named = text("apiVersion");
    let GroupVersion { group: named_group, version: named_version } = GroupVersion::parse(named);
    let is_known = named_version.strip_prefix(version).is_some_and(|rest| rest.is_empty() || rest.starts_with("beta"));
    if (named_kind.is_empty() || named_kind == kind) && (named.is_empty() || named_group == group && is_known) {
        return Ok(());
    }
    let detail = format!("{named_kind:?} in version {named:?} cannot be handled as a {kind}");
    let cause = Cause::invalid("patch", &detail);
    Err(StatusError::invalid_kind("", "", "", vec![cause]))
}

/// The column definitions of a resource's tables.
pub fn columns(resource: &Resource) -> &serde_json::Value {
    match &resource.object {
        ObjectType::BuiltIn(_) => table::columns(&resource.group, &resource.plural),
        ObjectType::Custom(object) => &object.columns.definitions,
    }
}

/// Appends one table row, without the object.
///
/// # Errors
/// 500 if the text is no object.
pub fn append_row(resource: &Resource, text: &[u8], to: &mut Vec<u8>) -> ApiResult<()> {
    let now = clock::now();
    let written = match &resource.object {
        ObjectType::BuiltIn(_) => resource.strategy.table.write_row(text, now, Include::None, to),
        ObjectType::Custom(object) => {
            let cells: Vec<Value> = object.columns.cells_of_text(text, now).iter().map(Value::from).collect();
            table::write_cells(&cells, text, Include::None, to)
        }
    };
    written.map_err(StatusError::internal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::builtin;

    #[test]
    fn every_resource_has_a_schema() {
        for entry in builtin() {
            let resource = &entry.resource;
            let list = if resource.unstored { &resource.kind } else { &resource.list_kind };
            assert!(kind(&resource.group, &resource.version, list).is_ok(), "{list}");
            // Options of streams are query parameters.
            let exchanged = resource.subresources.iter().filter(|subresource| !subresource.is_stream());
            for (group, version, name) in exchanged.filter_map(|subresource| subresource.kind(&resource.kind)) {
                assert!(kind(group, version, name).is_ok(), "{name}");
            }
        }
    }
}
