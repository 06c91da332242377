//! A request on its way through the audit log.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt;
use kelson_generic::authorization::Verdict;
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, full};
use serde::Deserialize;

use super::AuditRecorder;
use super::event::{AUDIT_ID, AuditRecord};
use super::level::{AuditLevel, AuditStage};
use super::recorder::Receipt;
use crate::auth::User;
use crate::auth::impersonation::Impersonated;
use crate::auth::request::attributes;
use crate::handlers;
use crate::registry::{Catalog, Subresource};
use crate::request::info::RequestInfo;
use crate::request::negotiation::Encoding;
use crate::request::notes::{Notes, PATCH_ANNOTATION};
use crate::request::path::DecodedPath;
use crate::request::{ApiRequest, negotiation};
use crate::server::offload::{LARGE_OBJECT, Offload};
use crate::status::{ApiResult, StatusError};

/// Subresources whose responses can go on for long.
const LONG: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// Largest `Status` of a success, in bytes. It has a name, a group and a uid.
const MAX_STATUS: usize = 1 << 10;

/// The record of a request in progress. Dropping it writes the last event, so that a client cannot avoid that event by
/// leaving before the response.
pub struct AuditTrail {
    audit: Arc<AuditRecorder>,
    record: AuditRecord,
    first: Receipt,
    /// `None` once its event is written.
    last_stage: Option<AuditStage>,
    /// Whether the message of a failure may quote credentials that the level of the record leaves out.
    withholds_message: bool,
}

impl AuditTrail {
    /// Begins the record of a request. `None` if the policy wants nothing of the request.
    pub fn begin(audit: &Arc<AuditRecorder>, user: &User, parts: &Parts, info: &RequestInfo<'_>) -> Option<AuditTrail> {
        let record = audit.record(&attributes(user, info), parts)?;
        let first = audit.write(&record, AuditStage::RequestReceived);
        Some(AuditTrail {
            audit: audit.clone(),
            record,
            first,
            last_stage: Some(AuditStage::ResponseComplete),
            withholds_message: false,
        })
    }

    /// Records a request whose credentials are refused.
    pub fn unauthenticated(audit: &AuditRecorder, catalog: &Catalog, parts: &Parts) {
        let path = DecodedPath::new(parts.uri.path());
        let info = RequestInfo::new(catalog, &parts.method, &path, parts.uri.query());
        if let Some(mut record) = audit.record(&attributes(&User::default(), &info), parts) {
            let attempted = if parts.headers.contains_key(header::AUTHORIZATION) { ", attempted: bearer" } else { "" };
            let message = format!("Authentication failed{attempted}");
            record.set_status(401, Some(json!({"metadata": {}, "message": message})));
            audit.write(&record, AuditStage::ResponseStarted);
        }
    }

    /// Waits until the backends that block have the first event.
    ///
    /// # Errors
    /// 500 if a strict one has lost it.
    pub async fn confirm_start(&mut self) -> ApiResult<()> {
        if self.audit.confirm(std::mem::take(&mut self.first)).await {
            return Ok(());
        }
        self.audit.count_rejection();
        Err(StatusError::internal("failed to store audit event"))
    }

    /// Adds the user that the request is served as.
    pub fn set_impersonated(&mut self, impersonated: &Impersonated) {
        self.record.set_impersonated(&impersonated.user, impersonated.constraint.as_deref());
    }

    /// Adds the decision of the authorizers.
    pub fn set_verdict(&mut self, verdict: &Verdict) {
        if verdict.allowed || verdict.error.is_empty() {
            self.record.set_decision(verdict.allowed, &verdict.reason);
        } else {
            self.record.set_failed_decision();
        }
    }

    /// Adds what an authorized request for a resource says in its body. Bodies for other servers are not recorded.
    pub fn add_request(&mut self, request: &ApiRequest<'_>) {
        let resource = &request.target.served.resource;
        if let Some(removed) = resource.strategy.deprecated {
            request.notes.annotate("k8s.io/deprecated", "true");
            if !removed.is_empty() {
                request.notes.annotate("k8s.io/removed-release", removed);
            }
        }
        if request.body.is_empty() || request.target.subresource.is_some_and(Subresource::is_stream) {
            return;
        }
        let has_body = self.record.level >= AuditLevel::Request;
        let is_object = matches!(request.verb, "create" | "update");
        self.withholds_message = !has_body && resource.is("", "secrets") && (is_object || request.verb == "patch");
        let logged = has_body.then(|| request_object(request)).flatten();
        match &logged {
            _ if !is_object => {}
            Some(object) => self.record.complete_reference(&object["metadata"]),
            None => self.record.complete_reference(&sent_metadata(&request.parts.headers, request.body)),
        }
        if let Some(object) = logged {
            self.record.set_object("requestObject", object);
        }
    }

    /// Makes the last event one of the stage `Panic`.
    pub fn set_panicked(&mut self) {
        self.last_stage = Some(AuditStage::Panic);
    }

    /// Ends the record with the response, or with the end of a long one.
    pub async fn finish(
        mut self,
        response: Response<Body>,
        failure: Option<StatusError>,
        notes: &Notes,
        offload: &Offload,
    ) -> Response<Body> {
        let (mut parts, body) = response.into_parts();
        if let Ok(id) = HeaderValue::from_bytes(self.record.id().as_bytes()) {
            parts.headers.insert(AUDIT_ID, id);
        }
        let is_long = self.record.text_of("verb") == "watch" || LONG.contains(&self.record.subresource());
        let status = failure.as_ref().map(|failure| self.status(failure));
        let mut annotations = notes.annotations();
        annotations.retain(|(key, _)| self.record.level >= AuditLevel::Request || !key.starts_with(PATCH_ANNOTATION));
        self.record.annotate(annotations);
        self.record.set_status(parts.status.as_u16(), status);
        if is_long && failure.is_none() {
            self.audit.confirm(self.audit.write(&self.record, AuditStage::ResponseStarted)).await;
            // The body owns the trail, which writes the last event when the client has the response, or is gone.
            let keep = move |error| {
                let _trail = &self;
                error
            };
            return Response::from_parts(parts, body.map_err(keep).boxed_unsync());
        }
        let has_object = self.record.level >= AuditLevel::RequestResponse;
        let may_be_status = failure.is_none() && self.record.may_succeed_with_status();
        if !has_object && !may_be_status {
            let receipt = self.end();
            self.audit.confirm(receipt).await;
            return Response::from_parts(parts, body);
        }
        let bytes = body.collect().await.map(|collected| collected.to_bytes()).unwrap_or_default();
        let end = async {
            let is_needed = has_object || bytes.len() <= MAX_STATUS;
            if let Some(object) = is_needed.then(|| response_object(&parts.headers, &bytes)).flatten() {
                if may_be_status && object["kind"] == "Status" && object["apiVersion"] == "v1" {
                    self.record.set_status(parts.status.as_u16(), Some(object.clone()));
                }
                if has_object {
                    self.record.set_object("responseObject", object);
                }
            }
            self.end()
        };
        let receipt = offload.run(has_object && bytes.len() >= LARGE_OBJECT, pin!(end)).await;
        self.audit.confirm(receipt).await;
        Response::from_parts(parts, full(bytes))
    }

    /// The `Status` object of a failure.
    fn status(&self, failure: &StatusError) -> Value {
        let mut status = failure.to_value();
        if self.withholds_message
            && failure.code() != StatusCode::CONFLICT
            && let Some(status) = status.as_object_mut()
        {
            status.remove("message");
            status.remove("details");
        }
        status
    }

    /// Writes the last event, unless that has been done.
    fn end(&mut self) -> Receipt {
        self.last_stage.take().map(|stage| self.audit.write(&self.record, stage)).unwrap_or_default()
    }
}

impl Drop for AuditTrail {
    fn drop(&mut self) {
        if !self.record.has_status() {
            // The client has left before the response.
            let timeout = StatusError::timeout();
            self.record.set_status(timeout.code().as_u16(), Some(timeout.to_value()));
        }
        self.end();
    }
}

/// The metadata of the object in a body; null if that is malformed. The rest of JSON text gets no tree.
fn sent_metadata(headers: &HeaderMap, body: &Bytes) -> Value {
    #[derive(Deserialize)]
    struct Sent {
        metadata: Value,
    }
    let is_json = body.starts_with(b"{") && matches!(negotiation::encoding(headers), Ok(Encoding::Json));
    match is_json.then(|| serde_json::from_slice::<Sent>(body)) {
        Some(Ok(sent)) => sent.metadata,
        // This includes a repeated member, of which the last counts.
        _ => {
            negotiation::decode(headers, body).ok().and_then(|mut all| all.get_mut("metadata").map(Value::take)).into()
        }
    }
}

/// The object, the options or the patch in a body, as the handler reads them.
fn request_object(request: &ApiRequest<'_>) -> Option<Value> {
    match request.verb {
        "patch" => handlers::patch_kind(request).ok().and_then(|_| patch(request)),
        "delete" | "deletecollection" => handlers::sent_delete_options(request),
        _ => handlers::sent_object(request),
    }
}

fn patch(request: &ApiRequest<'_>) -> Option<Value> {
    let is_yaml = negotiation::content_type(&request.parts.headers).ends_with("+yaml");
    let decode = |media_type| {
        let headers = [(header::CONTENT_TYPE, HeaderValue::from_static(media_type))].into_iter().collect();
        negotiation::decode(&headers, request.body).ok()
    };
    decode("application/json").or_else(|| is_yaml.then(|| decode("application/yaml")).flatten())
}

/// The body of a response, if it is an object.
fn response_object(headers: &HeaderMap, body: &Bytes) -> Option<Value> {
    let parsed = negotiation::decode(headers, body).ok().or_else(|| serde_json::from_slice(body).ok());
    parsed.filter(Value::is_object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recorded_metadata_is_that_of_the_parsed_body() {
        let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        for body in [
            r#"{"spec":{"metadata":{"name":"inner"}},"metadata":{"name":"a"}}"#,
            r#"{"metadata":{"name":"a"},"metad\u0061ta":{"name":"b"}}"#,
            r#" {"metadata":{"name":"a","name":"b"}}"#,
            r#"{"metadata":{"name":"a"},"spec":"#,
            r#"[{"name":"a"}]"#,
            "{}",
        ] {
            let whole: Value = serde_json::from_str(body).unwrap_or_default();
            assert_eq!(sent_metadata(&headers, &Bytes::from(body)), whole["metadata"], "{body}");
        }
    }
}
