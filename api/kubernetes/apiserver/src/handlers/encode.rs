//! Objects on their way out, in the form that was asked for.

use std::sync::Arc;

use bytes::Bytes;
use http::{Response, StatusCode};
use kelson_kinds::features::FeatureGates;
use kelson_kinds::table::{self, Include};
use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::{Body, BriefResponse, full};

use super::node_view;
use super::nulls::Nulls;
use crate::cache::Entry;
use crate::cluster::{Encoded, WriteResult};
use crate::object::metadata_text;
use crate::registry::{Resource, Subresource, strategy};
use crate::request::ApiRequest;
use crate::request::negotiation::Form;
use crate::status::{Answer, ApiResult, StatusError, response_with};
use crate::{json_scan, kinds, protobuf};

/// A stored object as the response.
///
/// # Errors
/// 500 if the stored bytes are no object.
pub fn stored(request: &ApiRequest<'_>, status: StatusCode, value: &Bytes, revision: i64) -> Answer {
    let value = request.resource().decode_text(protobuf::stored_json(value).map_err(StatusError::internal)?);
    with_version(request, status, &value, revision)
}

/// The result of a write as the response, once it has taken effect. A removed object does not get the defaults of the
/// storage version.
///
/// # Errors
/// As above.
pub(super) async fn written(request: &ApiRequest<'_>, status: StatusCode, result: &WriteResult) -> Answer {
    let WriteResult { object: Encoded { tree, text }, revision, is_removed } = result;
    kinds::wait_applied(request, *revision).await;
    if let Some(response) = brief(request, status, tree, *revision) {
        return Ok(response);
    }
    match tree.locate(&["metadata"]) {
        _ if *is_removed => with_version(request, status, text, *revision),
        Some(metadata) if request.resource().codec.is_none() && tree["metadata"].get("resourceVersion").is_none() => {
            let spliced = json_scan::splice_at(b"", text, (&metadata, &(0..0)), *revision, b"");
            whole(
                request,
                status,
                spliced.ok_or_else(|| StatusError::internal("the object has no metadata"))?.text.into(),
            )
        }
        _ => stored(request, status, text, *revision),
    }
}

/// The identity of a written object as the response, if a client in this process reads no more. An audit event may
/// need the whole response.
pub(super) fn brief(
    request: &ApiRequest<'_>,
    status: StatusCode,
    object: &Value,
    revision: i64,
) -> Option<Response<Body>> {
    let is_asked = request.parts.extensions.get::<BriefResponse>().is_some() && request.accept.form == Form::Object;
    if !is_asked || !request.target.served.is_stored() || request.cluster.is_audited() {
        return None;
    }
    let mut text = Vec::with_capacity(256);
    let mut append = |head: &str, value: &Value| {
        text.extend_from_slice(head.as_bytes());
        value.write(&mut text);
    };
    let metadata = &object["metadata"];
    append(r#"{"apiVersion":"#, &object["apiVersion"]);
    append(r#","kind":"#, &object["kind"]);
    append(r#","metadata":{"name":"#, &metadata["name"]);
    if let Some(namespace) = metadata.get("namespace") {
        append(r#","namespace":"#, namespace);
    }
    append(r#","resourceVersion":"#, &itoa::Buffer::new().format(revision).into());
    append(r#","uid":"#, &metadata_text(object, "uid").into());
    text.extend_from_slice(b"}}");
    Some(encoded(request, status, text.into()))
}

fn with_version(request: &ApiRequest<'_>, status: StatusCode, text: &Bytes, revision: i64) -> Answer {
    let spliced = json_scan::splice(b"", text, revision, b"")
        .ok_or_else(|| StatusError::internal("the stored value is not a JSON object"))?;
    whole(request, status, spliced.text.into())
}

/// A cached object as the response.
///
/// # Errors
/// 500 if it cannot be put into the form asked for.
pub fn entry(request: &ApiRequest<'_>, status: StatusCode, entry: &Entry) -> Answer {
    whole(request, status, entry.object())
}

/// An object that was not stored (a dry run) as the response.
///
/// # Errors
/// 500 if it cannot be put into the form asked for.
pub fn created(request: &ApiRequest<'_>, status: StatusCode, value: &Value) -> Answer {
    let resource = request.resource();
    whole(request, status, resource.decode_text(crate::cluster::serialize(value, resource, usize::MAX)?.text))
}

/// A finished object text as the response.
fn whole(request: &ApiRequest<'_>, status: StatusCode, text: Bytes) -> Answer {
    let served = &request.target.served;
    let text = if served.is_stored() { text } else { served.present(&text)?.into_owned().into() };
    finish(request, status, text)
}

/// The JSON text of one object in the requested version as the response, in the form and encoding that the client
/// accepts.
///
/// # Errors
/// 406 if the client asks for a list, 400 for wrong options of a table.
pub fn finish(request: &ApiRequest<'_>, status: StatusCode, text: Bytes) -> Answer {
    let resource = &request.target.served.resource;
    let body = match request.accept.form {
        Form::Object => Nulls::of(request).added(&text).map_or(text, Bytes::from),
        Form::NodeView => {
            let mut body = Vec::new();
            node_view::append(&text, &mut body)?;
            body.into()
        }
        Form::Metadata(version) => {
            let mut body = Vec::with_capacity(256);
            append_metadata(&text, version, &mut body);
            body.into()
        }
        Form::MetadataList(_) => {
            return Err(StatusError::not_acceptable(format!(
                "you requested PartialObjectMetadataList, but the requested object is not a list ({})",
                resource.kind
            )));
        }
        Form::Table(version) => {
            let revision = json_scan::path(&text, &["metadata", "resourceVersion"]).map(|range| &text[range]);
            let metadata =
                format!("{{\"resourceVersion\":{}}}", revision.map_or("\"\"".into(), String::from_utf8_lossy));
            let rows = Rows::of(request, version)?;
            let mut body = rows.head(&metadata, true);
            rows.append(&text, &mut body)?;
            body.extend_from_slice(b"]}");
            body.into()
        }
    };
    Ok(encoded(request, status, body))
}

/// JSON text as the response, in the encoding that the client accepts.
pub fn encoded(request: &ApiRequest<'_>, status: StatusCode, text: Bytes) -> Response<Body> {
    let (body, encoding) = request.accept.encoding.of_json(text);
    response_with(status, encoding.media_type(), full(body))
}

/// The `Status` that answers a `Binding` or an `Eviction`.
pub fn success_created(request: &ApiRequest<'_>) -> Response<Body> {
    const TEXT: &[u8] = br#"{"apiVersion":"v1","code":201,"kind":"Status","metadata":{},"status":"Success"}"#;
    encoded(request, StatusCode::CREATED, Bytes::from_static(TEXT))
}

/// A `Status` that says that the deletion of the request's object has succeeded.
pub fn success(request: &ApiRequest<'_>, code: StatusCode, uid: &str) -> Response<Body> {
    let Resource { group, plural, .. } = &*request.target.served.resource;
    let mut text = Vec::with_capacity(256);
    text.extend_from_slice(br#"{"apiVersion":"v1","details":{"#);
    let details =
        [("group", group.as_str()), ("kind", plural.as_str()), ("name", request.target.name.as_str()), ("uid", uid)];
    for (name, value) in &details[usize::from(group.is_empty())..] {
        ["\"", name, "\":"].iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
        // Writing a string to memory cannot fail.
        let _ = serde_json::to_writer(&mut text, value);
        text.push(b',');
    }
    text.pop();
    text.extend_from_slice(br#"},"kind":"Status","metadata":{},"status":"Success"}"#);
    encoded(request, code, text.into())
}

/// Appends the object's metadata as a `PartialObjectMetadata`; `version` is its `apiVersion`.
pub fn append_metadata(text: &[u8], version: &str, to: &mut Vec<u8>) {
    to.extend_from_slice(b"{\"kind\":\"PartialObjectMetadata\",\"apiVersion\":\"");
    to.extend_from_slice(version.as_bytes());
    to.extend_from_slice(b"\",\"metadata\":");
    match json_scan::member(text, 0, "metadata") {
        Some(range) => to.extend_from_slice(&text[range]),
        None => to.extend_from_slice(b"{}"),
    }
    to.push(b'}');
}

/// Writes the tables of one request.
pub struct Rows {
    resource: Arc<Resource>,
    is_scale: bool,
    /// The table's `apiVersion`.
    version: &'static str,
    include: Include,
    nulls: Nulls,
    /// Columns depend on the version, and a stream writes its rows outside of the request's scope.
    gates: FeatureGates,
}

impl Rows {
    /// # Errors
    /// 400 for an unknown value of `includeObject`.
    pub fn of(request: &ApiRequest<'_>, version: &'static str) -> ApiResult<Rows> {
        let include = match request.query.get("includeObject") {
            "" | "Metadata" => Include::Metadata,
            "None" => Include::None,
            "Object" => Include::Object,
            other => {
                return Err(StatusError::bad_request(format!(
                    "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be \
                     'Metadata', 'Object', 'None', or empty"
                )));
            }
        };
        let is_scale = request.target.subresource == Some(Subresource::Scale);
        Ok(Rows {
            resource: request.target.served.resource.clone(),
            is_scale,
            version,
            include,
            nulls: Nulls::of(request),
            gates: request.cluster.config.features,
        })
    }

    /// The beginning of a table, up to the first row; `metadata` is JSON text.
    pub fn head(&self, metadata: &str, has_columns: bool) -> Vec<u8> {
        let columns = match (has_columns, self.is_scale) {
            (false, _) => &serde_json::Value::Null,
            (true, true) => table::columns("autoscaling", "scales"),
            (true, false) => self.gates.sync_scope(|| strategy::columns(&self.resource)),
        };
        let version = self.version;
        format!(
            r#"{{"kind":"Table","apiVersion":"{version}","metadata":{metadata},"columnDefinitions":{columns},"rows":["#
        )
        .into_bytes()
    }

    /// Appends the row of an object.
    ///
    /// # Errors
    /// 500 if the text is no object.
    pub fn append(&self, text: &[u8], to: &mut Vec<u8>) -> ApiResult<()> {
        if self.is_scale {
            let written = table::write_row("autoscaling", "scales", text, clock::now(), Include::None, to);
            written.map_err(StatusError::internal)?;
        } else {
            self.gates.sync_scope(|| strategy::append_row(&self.resource, text, to))?;
        }
        // The row is opened again: its object has the table's version.
        to.pop();
        to.extend_from_slice(b",\"object\":");
        match self.include {
            Include::None => to.extend_from_slice(b"null"),
            Include::Metadata => append_metadata(text, self.version, to),
            Include::Object => to.extend_from_slice(self.nulls.added(text).as_deref().unwrap_or(text)),
        }
        to.push(b'}');
        Ok(())
    }
}
