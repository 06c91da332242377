//! Bodies of another kind than their resource: `Binding`, `Eviction`, `Scale`, `TokenRequest` and `DeleteOptions`.

use bytes::Bytes;
use http::HeaderMap;
use kelson_kinds::schema::{self, Type};
use kelson_kinds::{defaults, validate};
use kelson_tree::Value;

use super::decode::{self, FieldValidation};
use crate::cluster::system_fields;
use crate::object::metadata_text;
use crate::registry::strategy;
use crate::request::{ApiRequest, negotiation};
use crate::status::{ApiResult, StatusError};

/// The start of an `Eviction` in protobuf, up to its message: the magic number, the version and the kind.
const EVICTION_V1: &[u8] = b"k8s\0\x0a\x15\x0a\x09policy/v1\x12\x08Eviction";
const EVICTION_V1BETA1: &[u8] = b"k8s\0\x0a\x1a\x0a\x0epolicy/v1beta1\x12\x08Eviction";

/// The kind that the subresource of a request exchanges.
#[derive(Clone, Copy)]
struct ExchangedKind {
    ty: &'static Type,
    group: &'static str,
    version: &'static str,
}

impl ExchangedKind {
    fn of(request: &ApiRequest<'_>) -> Option<ExchangedKind> {
        let (group, version, name) = request.target.subresource?.kind(&request.resource().kind)?;
        Some(ExchangedKind { ty: schema::kind(group, version, name)?, group, version })
    }

    fn api_version(self) -> String {
        if self.group.is_empty() { self.version.into() } else { format!("{}/{}", self.group, self.version) }
    }

    /// Refuses an object that names another kind or version.
    fn check(self, object: &Value) -> ApiResult<()> {
        let name = self.ty.name;
        let kind = object["kind"].as_str().filter(|kind| !kind.is_empty()).unwrap_or(name);
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let is_known = api_version.is_empty()
            || api_version.trim_start_matches('/') == self.api_version()
            || (name, api_version) == ("Eviction", "policy/v1beta1");
        if kind == name && is_known {
            return Ok(());
        }

        let version = api_version.rsplit('/').next().filter(|version| !version.is_empty()).unwrap_or(self.version);
        let mut message = format!("{kind} in version {version:?} cannot be handled as a {name}");
        if kind == name {
            message += &format!(": no kind {kind:?} is registered for version {api_version:?}");
        }
        Err(StatusError::bad_request(message))
    }

    /// The object in the body with its defaults, in the version that it names, and the warnings about its fields.
    fn read(self, request: &ApiRequest<'_>) -> ApiResult<(Value, Vec<String>)> {
        let headers = &request.parts.headers;
        let (mut object, mut findings) = parse(headers, request.body)?;
        self.check(&object)?;

        let decoded = validate::decode_written(&mut object, &Value::Null, self.ty);
        let decoded =
            decoded.map_err(|error| StatusError::bad_request(validate::cannot_be_handled(self.ty, &error)))?;
        findings.extend(decoded.unknown);
        strategy::sort_findings(request.resource(), headers, request.body, &mut findings);
        match FieldValidation::of(request) {
            FieldValidation::Ignore => findings.clear(),
            FieldValidation::Strict if !findings.is_empty() => {
                return Err(StatusError::bad_request(validate::strict_message(self.ty, &findings)));
            }
            FieldValidation::Warn | FieldValidation::Strict => {}
        }

        defaults::apply(&mut object, self.ty);
        object["kind"] = self.ty.name.into();
        if object.get("apiVersion").is_none() {
            object["apiVersion"] = self.api_version().into();
        }
        Ok((object, findings))
    }
}

/// [`strategy::parse`] that also reads an `Eviction` of `policy/v1beta1` in protobuf, which has the fields of `v1`.
fn parse(headers: &HeaderMap, body: &Bytes) -> ApiResult<(Value, Vec<String>)> {
    let Some(message) = body.strip_prefix(EVICTION_V1BETA1) else {
        return strategy::parse(headers, body, &Value::Null);
    };
    let current = Bytes::from([EVICTION_V1, message].concat());
    let (mut eviction, findings) = strategy::parse(headers, &current, &Value::Null)?;
    eviction["apiVersion"] = "policy/v1beta1".into();
    Ok((eviction, findings))
}

/// Checks the options of a request to a subresource, and reads its `Binding`, `Eviction`, `Scale` or `TokenRequest`.
/// The result has its defaults and the namespace of the path. What is odd about it becomes a warning.
///
/// # Errors
/// 422 for wrong options. 400 as for [`decode::decode`], which also means for another namespace.
pub(crate) fn decode_exchanged(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let kind = ExchangedKind::of(request).ok_or_else(|| StatusError::internal("the subresource has no kind"))?;
    decode::check_options(request)?;
    let (mut object, warnings) = kind.read(request)?;
    request.notes.warn_all(warnings);

    decode::check_namespace(request, metadata_text(&object, "namespace"))?;
    system_fields::set_namespace(request.resource(), &request.target.namespace, &mut object)?;
    object["apiVersion"] = kind.api_version().into();
    Ok(object)
}

/// The object of a create or an update as its handler reads it, with its defaults. `None` if the handler refuses the
/// request before that.
pub(crate) fn sent_object(request: &ApiRequest<'_>) -> Option<Value> {
    decode::check_options(request).ok()?;
    if let Some(kind) = ExchangedKind::of(request) {
        return kind.read(request).ok().map(|(object, _)| object);
    }

    let (mut object, _) = decode::read(request, &Value::Null).ok()?;
    decode::add_defaults(&request.target.served, &mut object).ok()?;
    Some(object)
}

/// The `DeleteOptions` in the body of a deletion, in their normal form. `None` if there are none.
pub(crate) fn sent_delete_options(request: &ApiRequest<'_>) -> Option<Value> {
    let mut options = negotiation::decode(&request.parts.headers, request.body).ok()?;
    strategy::normalize_kind("", "v1", "DeleteOptions", &mut options).ok()?;

    let members = options.as_object_mut()?;
    members.entry("apiVersion").or_insert_with(|| "meta.k8s.io/v1".into());
    members.entry("kind").or_insert_with(|| "DeleteOptions".into());
    Some(options).filter(|options| options["kind"] == "DeleteOptions")
}
