//! Failures, in the words of Kubernetes: every one becomes a `Status` object.

use std::borrow::Cow;

use http::{HeaderValue, Response, StatusCode, header};
use kelson_generic::config_file::aggregate;
use kelson_kinds::validate::read::{list, text};
use kelson_kinds::validate::{Errors, FieldError};
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, full};
use kelson_wire::store::{BackendError, SizeLimit, StoreError};
use serde::Serialize;

use crate::auth::{Attributes, ResourceAttributes};
use crate::cluster::key_prefix::Prefix;
use crate::registry::Resource;

/// One entry of `details.causes`.
#[derive(Clone, Debug, PartialEq)]
pub struct Cause {
    /// `FieldValueRequired`, `FieldValueInvalid`, …
    pub reason: String,
    pub message: String,
    /// JSON path of the field, empty where the cause is none.
    pub field: String,
}

impl Cause {
    pub fn new(reason: &str, field: &str, message: impl Into<String>) -> Cause {
        Cause { reason: reason.into(), message: message.into(), field: field.into() }
    }

    /// A value that breaks a rule. `detail` is the value as Go prints it, a colon, and the rule.
    pub fn invalid(field: &str, detail: &str) -> Cause {
        Cause::new("FieldValueInvalid", field, format!("Invalid value: {detail}"))
    }

    pub fn forbidden(field: &str, why: &str) -> Cause {
        Cause::new("FieldValueForbidden", field, format!("Forbidden: {why}"))
    }

    pub fn of(error: &FieldError) -> Cause {
        Cause::new(error.reason.cause(), &error.field, error.body())
    }
}

/// A refused or failed request.
#[derive(Clone, Debug)]
pub struct StatusError(Box<Parts>);

#[derive(Clone, Debug, Default)]
struct Parts {
    code: StatusCode,
    reason: Cow<'static, str>,
    message: String,
    name: String,
    group: String,
    kind: String,
    causes: Vec<Cause>,
    retry_after: u32,
    continue_token: String,
    /// Whether `details` is there even if it is empty.
    has_details: bool,
    class: Option<FailureClass>,
}

/// Failures that the server itself acts on, and that code and reason do not identify. Clients do not see the class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureClass {
    /// The server gave up the request, for lack of seats or of time.
    Terminated,
    /// The object does not fit into a message to the store.
    StoreMessageTooLarge,
    /// The body has `""` in place of a time.
    EmptyTime,
}

/// Result of a handler.
pub type ApiResult<T> = Result<T, StatusError>;

/// The response to a request, or its refusal.
pub(crate) type Answer = ApiResult<Response<Body>>;

impl StatusError {
    /// A failure without details.
    pub fn new(code: StatusCode, reason: &'static str, message: impl Into<String>) -> StatusError {
        StatusError(Box::new(Parts { code, reason: reason.into(), message: message.into(), ..Parts::default() }))
    }

    pub(crate) fn class(&self) -> Option<FailureClass> {
        self.0.class
    }

    /// Sets the class. It lasts until the message is replaced.
    pub(crate) fn with_class(mut self, class: FailureClass) -> StatusError {
        self.0.class = Some(class);
        self
    }

    /// Writes `details` even if it is empty.
    fn with_details(mut self) -> StatusError {
        self.0.has_details = true;
        self
    }

    /// Names the object in `details`. `kind` is mostly the plural name of its resource.
    pub fn about(mut self, group: &str, kind: &str, name: &str) -> StatusError {
        self.0.name = name.to_string();
        self.0.group = group.to_string();
        self.0.kind = kind.to_string();
        self
    }

    /// 404 for an object.
    pub fn not_found(resource: &Resource, name: &str) -> StatusError {
        let message = format!("{} \"{name}\" not found", resource.qualified());
        StatusError::new(StatusCode::NOT_FOUND, "NotFound", message).about(&resource.group, &resource.plural, name)
    }

    /// 404 for a path that is no resource.
    pub fn no_such_path() -> StatusError {
        let message = "the server could not find the requested resource";
        StatusError::new(StatusCode::NOT_FOUND, "NotFound", message).with_details()
    }

    /// 405.
    pub fn method_not_allowed() -> StatusError {
        let message = "the server does not allow this method on the requested resource";
        StatusError::new(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", message).with_details()
    }

    /// 409 for a name that is taken.
    pub fn already_exists(resource: &Resource, name: &str) -> StatusError {
        let message = format!("{} \"{name}\" already exists", resource.qualified());
        StatusError::new(StatusCode::CONFLICT, "AlreadyExists", message).about(&resource.group, &resource.plural, name)
    }

    /// 409 with the reason spelled out.
    pub fn conflict(resource: &Resource, name: &str, why: &str) -> StatusError {
        StatusError::conflict_kind(&resource.group, &resource.plural, name, why)
    }

    /// [`StatusError::conflict`] for what is no resource of its own (`TokenRequest`).
    pub fn conflict_kind(group: &str, kind: &str, name: &str, why: &str) -> StatusError {
        let qualified = qualified(group, kind);
        let message = format!("Operation cannot be fulfilled on {qualified} \"{name}\": {why}");
        StatusError::new(StatusCode::CONFLICT, "Conflict", message).about(group, kind, name)
    }

    /// 409 because the object changed since it was read.
    pub fn modified(resource: &Resource, name: &str) -> StatusError {
        let why = "the object has been modified; please apply your changes to the latest version and try again";
        StatusError::conflict(resource, name, why)
    }

    /// 400.
    pub fn bad_request(message: impl Into<String>) -> StatusError {
        StatusError::new(StatusCode::BAD_REQUEST, "BadRequest", message)
    }

    /// 403 with the reason spelled out.
    pub fn forbidden(resource: &Resource, name: &str, why: &str) -> StatusError {
        let message = format!("{} \"{name}\" is forbidden: {why}", resource.qualified());
        StatusError::new(StatusCode::FORBIDDEN, "Forbidden", message).about(&resource.group, &resource.plural, name)
    }

    /// 403 of the authorizer.
    pub fn access_denied(attributes: &Attributes<'_>, reason: &str) -> StatusError {
        let Attributes { user, verb, path, .. } = attributes;
        let user = &user.name;
        let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
        let Some(resource) = attributes.resource else {
            let message = escape_html(&format!("User {user:?} cannot {verb} path {path:?}"));
            let message = format!("forbidden: {message}{reason}");
            return StatusError::new(StatusCode::FORBIDDEN, "Forbidden", message).with_details();
        };
        let ResourceAttributes { group, name, namespace, .. } = resource;
        let plural = match resource.subresource {
            "" => resource.resource.to_string(),
            subresource => format!("{}/{subresource}", resource.resource),
        };
        let scope = match namespace {
            "" => "at the cluster scope".to_string(),
            namespace => format!("in the namespace {namespace:?}"),
        };
        let qualified = qualified(group, resource.resource);
        let subject = if name.is_empty() { format!("{qualified} is") } else { format!("{qualified} {name:?} is") };
        let message = format!("User {user:?} cannot {verb} resource {plural:?} in API group {group:?} {scope}");
        let message = format!("{subject} forbidden: {}{reason}", escape_html(&message));
        StatusError::new(StatusCode::FORBIDDEN, "Forbidden", message).about(group, resource.resource, name)
    }

    /// 422: the object breaks rules, each of them a cause.
    pub fn invalid(resource: &Resource, name: &str, causes: Vec<Cause>) -> StatusError {
        StatusError::invalid_kind(&resource.group, &resource.kind, name, causes)
    }

    /// [`StatusError::invalid`] for what is no resource of its own (`ListOptions`, `Scale`).
    pub fn invalid_kind(group: &str, kind: &str, name: &str, causes: Vec<Cause>) -> StatusError {
        let describe = |cause: &Cause| match cause.field.as_str() {
            "" => cause.message.clone(),
            field => format!("{field}: {}", cause.message),
        };
        let mut listed: Vec<_> = causes.iter().map(describe).collect();
        let mut seen = std::collections::HashSet::new();
        listed.retain(|text| seen.insert(text.clone()));
        let what = aggregate(&listed);
        let qualified = qualified(group, kind);
        let message = format!("{qualified} \"{name}\" is invalid: {what}");
        let mut failure = StatusError::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", message);
        failure.0.causes = causes;
        failure.about(group, kind, name)
    }

    /// Refuses options of this kind, such as `ListOptions`, if they break any rule.
    ///
    /// # Errors
    /// 422 with one cause for each.
    pub fn of_options(kind: &str, errors: &Errors) -> ApiResult<()> {
        if errors.0.is_empty() {
            return Ok(());
        }
        Err(StatusError::invalid_kind("meta.k8s.io", kind, "", errors.0.iter().map(Cause::of).collect()))
    }

    /// 406: no form of the response suits the client.
    pub fn not_acceptable(message: impl Into<String>) -> StatusError {
        StatusError::new(StatusCode::NOT_ACCEPTABLE, "NotAcceptable", message)
    }

    /// 401.
    pub fn unauthorized() -> StatusError {
        StatusError::new(StatusCode::UNAUTHORIZED, "Unauthorized", "Unauthorized")
    }

    /// 410: a resource version that is no longer available.
    pub fn expired(message: impl Into<String>) -> StatusError {
        StatusError::new(StatusCode::GONE, "Expired", message)
    }

    /// 410 of a watch.
    pub fn too_old(requested: i64, oldest: i64) -> StatusError {
        StatusError::expired(format!("too old resource version: {requested} ({oldest})"))
    }

    /// 504: a resource version that has not happened yet.
    pub fn too_large(requested: i64, current: i64) -> StatusError {
        let message = format!("Timeout: Too large resource version: {requested}, current: {current}");
        let failure = StatusError::new(StatusCode::GATEWAY_TIMEOUT, "Timeout", message);
        failure.with_cause("ResourceVersionTooLarge", "Too large resource version", "").with_retry_after(1)
    }

    /// 503.
    pub fn unavailable(message: String) -> StatusError {
        StatusError::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
    }

    /// 504: the request took longer than it may.
    pub fn timeout() -> StatusError {
        let message = "Timeout: request did not complete within the allotted timeout";
        StatusError::new(StatusCode::GATEWAY_TIMEOUT, "Timeout", message).with_class(FailureClass::Terminated)
    }

    /// 429.
    pub fn too_many_requests() -> StatusError {
        let message = "Too many requests, please try again later.";
        StatusError::new(StatusCode::TOO_MANY_REQUESTS, "TooManyRequests", message)
            .with_retry_after(1)
            .with_class(FailureClass::Terminated)
    }

    /// 413.
    pub fn too_large_body(limit: usize) -> StatusError {
        let message = format!("Request entity too large: limit is {limit}");
        StatusError::new(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", message)
    }

    /// 415.
    pub fn unsupported_media(message: impl Into<String>) -> StatusError {
        StatusError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UnsupportedMediaType", message)
    }

    /// 500.
    pub fn internal(message: impl std::fmt::Display) -> StatusError {
        let text = format!("Internal error occurred: {message}");
        let failure = StatusError::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", text);
        failure.with_cause("", message.to_string(), "")
    }

    /// 500 without a reason, for a failure that has no status code of its own in kube-apiserver.
    pub fn plain(message: impl Into<String>) -> StatusError {
        StatusError::new(StatusCode::INTERNAL_SERVER_ERROR, "", message)
    }

    /// 500 for a stored value that is no object. With `--etcd-prefix`, the key in `/registry` may be another cluster's.
    pub fn undecodable(prefix: &Prefix, key: &[u8]) -> StatusError {
        StatusError::internal(format!(
            "the stored value of key {:?} cannot be decoded: it is damaged or encrypted; restore it, or delete it \
             with etcdctl",
            String::from_utf8_lossy(&prefix.stored(key.to_vec().into()))
        ))
    }

    /// The failure that another server describes by a `Status` object. Codes of success become `default`.
    pub fn from_status(status: &Value, default: StatusCode) -> StatusError {
        let code = status["code"].as_u64().and_then(|code| u16::try_from(code).ok());
        let code = code.and_then(|code| StatusCode::from_u16(code).ok()).filter(|code| code.as_u16() >= 400);
        let mut failure = StatusError::new(code.unwrap_or(default), "", text(status, "message"));
        let details = &status["details"];
        failure.0.reason = text(status, "reason").to_owned().into();
        failure.0.retry_after = details["retryAfterSeconds"].as_u64().and_then(|s| s.try_into().ok()).unwrap_or(0);
        let cause = |cause: &Value| Cause::new(text(cause, "reason"), text(cause, "field"), text(cause, "message"));
        failure.0.causes = list(details, "causes").iter().map(cause).collect();
        failure.about(text(details, "group"), text(details, "kind"), text(details, "name"))
    }

    /// Replaces code and reason.
    pub fn with_code(mut self, code: StatusCode, reason: &'static str) -> StatusError {
        self.0.code = code;
        self.0.reason = reason.into();
        self
    }

    /// Replaces the message.
    pub fn with_message(mut self, message: impl Into<String>) -> StatusError {
        self.0.message = message.into();
        self.0.class = None;
        self
    }

    /// Adds a cause.
    pub fn with_cause(mut self, reason: &str, message: impl Into<String>, field: &str) -> StatusError {
        self.0.causes.push(Cause::new(reason, field, message));
        self
    }

    /// Adds the token with which a list may go on inconsistently.
    pub fn with_continue(mut self, token: String) -> StatusError {
        self.0.continue_token = token;
        self
    }

    /// HTTP status code.
    pub fn code(&self) -> StatusCode {
        self.0.code
    }

    /// The reason, such as `AlreadyExists`.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// The message.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The `Status` object.
    pub fn to_value(&self) -> Value {
        json!(self.document())
    }

    fn document(&self) -> StatusDocument<'_> {
        let parts = &self.0;
        let causes = parts.causes.iter().map(|cause| CauseDocument {
            reason: &cause.reason,
            message: &cause.message,
            field: &cause.field,
        });
        let details = DetailsDocument {
            name: &parts.name,
            group: &parts.group,
            kind: &parts.kind,
            causes: causes.collect(),
            retry_after_seconds: (parts.retry_after > 0).then_some(parts.retry_after),
        };
        let has_details = parts.has_details || details != DetailsDocument::default();
        let metadata =
            if parts.continue_token.is_empty() { json!({}) } else { json!({"continue": parts.continue_token}) };

        StatusDocument {
            kind: "Status",
            api_version: "v1",
            metadata,
            status: "Failure",
            message: &parts.message,
            reason: &parts.reason,
            details: has_details.then_some(details),
            code: parts.code.as_u16(),
        }
    }

    /// The body of the response. Like that of kube-apiserver, it ends with a line feed.
    fn body(&self) -> String {
        // Strings and numbers always serialize.
        serde_json::to_string(&self.document()).unwrap_or_default() + "\n"
    }

    /// Sets the seconds after which the client may try again; 0 for no advice.
    pub fn with_retry_after(mut self, seconds: u32) -> StatusError {
        self.0.retry_after = seconds;
        self
    }

    /// The HTTP response.
    pub fn response(&self) -> Response<Body> {
        let mut response = response_with(self.0.code, "application/json", full(self.body()));
        if self.0.retry_after > 0 {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(self.0.retry_after));
        }
        response
    }
}

/// A `Status` with the fields in kube-apiserver's order. The Python client puts the body into its exceptions, and tests
/// compare that text.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StatusDocument<'a> {
    kind: &'a str,
    api_version: &'a str,
    metadata: Value,
    status: &'a str,
    message: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<DetailsDocument<'a>>,
    code: u16,
}

#[derive(Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct DetailsDocument<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    group: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    causes: Vec<CauseDocument<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_seconds: Option<u32>,
}

#[derive(PartialEq, Serialize)]
struct CauseDocument<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    message: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    field: &'a str,
}

/// `pods`, or `deployments.apps`.
fn qualified(group: &str, kind: &str) -> String {
    if group.is_empty() { kind.to_string() } else { format!("{kind}.{group}") }
}

/// Text from a request that browsers cannot take for HTML, as kube-apiserver writes it into refusals.
fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

impl From<StoreError> for StatusError {
    fn from(error: StoreError) -> StatusError {
        BackendError::from(error).into()
    }
}

impl From<BackendError> for StatusError {
    fn from(error: BackendError) -> StatusError {
        match error {
            BackendError::NotApplied(StoreError::Compacted { .. }) => {
                StatusError::expired("The resourceVersion for the provided list is too old.")
            }
            BackendError::TooLarge { limit: SizeLimit::Request, message } => StatusError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "RequestEntityTooLarge",
                format!("Request entity too large: {message}"),
            ),
            BackendError::TooLarge { limit: SizeLimit::Message, message } => {
                StatusError::internal(message).with_class(FailureClass::StoreMessageTooLarge)
            }
            // Retry-After makes client-go repeat any request. It replaces kube-apiserver's wait for a connection.
            BackendError::NotApplied(StoreError::Unavailable(message)) => {
                StatusError::unavailable(message).with_retry_after(1)
            }
            unknown @ BackendError::OutcomeUnknown(_) => {
                StatusError::unavailable(unknown.to_string()).with_retry_after(0)
            }
            // What kube-apiserver makes of an error that it does not know: etcd's text, and no reason.
            BackendError::NotApplied(full @ StoreError::NoSpace) => StatusError::plain(full.to_string()),
            other => StatusError::internal(other),
        }
    }
}

/// A 200 response with a JSON body.
pub(crate) fn json(value: kelson_tree::Value) -> Response<Body> {
    response_with(StatusCode::OK, "application/json", full(value.to_string()))
}

/// A response with a body of this media type.
#[inline]
pub(crate) fn response_with(status: StatusCode, media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

/// A 301 response.
pub(crate) fn moved(location: &str) -> Answer {
    let mut response = Response::new(full(""));
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    response
        .headers_mut()
        .insert(header::LOCATION, HeaderValue::from_bytes(location.as_bytes()).map_err(StatusError::internal)?);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry;

    #[test]
    fn the_body_of_a_failure_has_the_bytes_of_kube_apiserver() {
        let body = StatusError::already_exists(&registry::find("apps", "deployments"), "x").body();
        let expected = concat!(
            r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","#,
            r#""message":"deployments.apps \"x\" already exists","reason":"AlreadyExists","#,
            r#""details":{"name":"x","group":"apps","kind":"deployments"},"code":409}"#,
            "\n"
        );
        assert_eq!(body, expected);
    }

    #[test]
    fn words_are_those_of_kubernetes() {
        let pods = &registry::find("", "pods");
        let deployments = &registry::find("apps", "deployments");
        assert_eq!(StatusError::not_found(pods, "x").message(), "pods \"x\" not found");
        assert_eq!(StatusError::already_exists(deployments, "x").message(), "deployments.apps \"x\" already exists");
        let causes = vec![Cause {
            reason: "FieldValueRequired".into(),
            message: "Required value: name or generateName is required".into(),
            field: "metadata.name".into(),
        }];
        let invalid = StatusError::invalid(deployments, "", causes);
        assert_eq!(
            invalid.message(),
            "Deployment.apps \"\" is invalid: metadata.name: Required value: name or generateName is required"
        );
        assert_eq!(invalid.to_value()["details"]["causes"][0]["field"], "metadata.name");
        assert_eq!(
            StatusError::unauthorized().to_value(),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                "message": "Unauthorized", "reason": "Unauthorized", "code": 401})
        );
        let full = "etcdserver: mvcc: database space exceeded";
        assert_eq!(
            StatusError::from(StoreError::NoSpace).to_value(),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": full, "code": 500})
        );
    }
}
