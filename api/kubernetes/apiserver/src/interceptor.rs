//! The interface through which a test cluster observes requests and changes their outcome.
//!
//! An interceptor takes the place of the handler. So it gets only requests that are authenticated and authorized, and
//! audit, metrics and the request timeout apply to what it answers. A gateway without one pays a branch per request.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{Response, StatusCode};
use kelson_kinds::validate;
use kelson_wire::kube::Body;
use kelson_wire::store::Store;
use serde_json::Value;

use crate::handlers::{self, dispatch};
use crate::request::{ApiRequest, negotiation};
use crate::status::{Answer, StatusError};
use crate::{User, protobuf};

/// Stands between the authorization of a request and its handler.
#[async_trait::async_trait]
pub trait Interceptor: Send + Sync {
    /// Returns the store that handlers use. It is called at the start of a gateway. `store` has plain values, and keys
    /// below `/registry/`. A handler calls the store in the task of its request.
    fn wrap_store(&self, store: Arc<dyn Store>) -> Arc<dyn Store>;

    /// Whether [`Interceptor::intercept`] is called for a request.
    fn selects(&self, request: InterceptedRequest<'_>) -> bool;

    /// Answers a request for a resource that this server serves itself.
    async fn intercept(&self, request: InterceptedRequest<'_>) -> Result<Response<Body>, ApiFailure>;

    /// Answers a path that is no resource, and that the gateway does not know. `None` results in 404.
    async fn answer_path(&self, user: &User, parts: &Parts) -> Option<Result<Response<Body>, ApiFailure>>;

    /// Observes a request for a resource that reaches no handler, because it is forbidden or its path is not served.
    fn observe_rejection(&self, _request: &RejectedRequest<'_>) {}
}

/// The argument of [`Interceptor::observe_rejection`]. Absent parts are empty.
#[non_exhaustive]
pub struct RejectedRequest<'a> {
    pub user: &'a User,
    pub verb: &'static str,
    pub group: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    pub failure: ApiFailure,
}

/// Passes a request to an interceptor.
#[inline(never)]
pub(crate) fn run<'a>(interceptor: &'a dyn Interceptor, request: &'a ApiRequest<'a>) -> BoxFuture<'a, Answer> {
    Box::pin(async move { interceptor.intercept(InterceptedRequest(request)).await.map_err(|failure| failure.0) })
}

/// A value of the store as a tree. It has no resource version.
pub fn decode_stored(value: &Bytes) -> Option<Value> {
    serde_json::from_slice(&protobuf::stored_json(value).ok()?).ok()
}

/// A refused or failed request. The client gets it as a `Status`.
#[derive(Clone, Debug)]
pub struct ApiFailure(pub(crate) StatusError);

impl ApiFailure {
    pub fn new(code: StatusCode, reason: &'static str, message: &str) -> ApiFailure {
        ApiFailure(StatusError::new(code, reason, message))
    }

    /// Sets `Retry-After`.
    #[must_use]
    pub fn with_retry_after(self, seconds: u32) -> ApiFailure {
        ApiFailure(self.0.with_retry_after(seconds))
    }

    pub fn code(&self) -> StatusCode {
        self.0.code()
    }

    /// The message can quote values of the request.
    pub fn message(&self) -> &str {
        self.0.message()
    }
}

/// An authorized request for a resource. Absent parts are empty.
#[derive(Clone, Copy)]
pub struct InterceptedRequest<'a>(pub(crate) &'a ApiRequest<'a>);

impl<'a> InterceptedRequest<'a> {
    /// After impersonation.
    pub fn user(self) -> &'a User {
        self.0.user
    }

    /// Method, path and headers.
    pub fn parts(self) -> &'a Parts {
        self.0.parts
    }

    /// Whether the client is a part of this process.
    pub fn is_internal(self) -> bool {
        self.0.internal
    }

    /// The verb of access rules.
    pub fn verb(self) -> &'static str {
        self.0.verb
    }

    pub fn group(self) -> &'a str {
        &self.0.target.served.resource.group
    }

    /// The plural name.
    pub fn resource(self) -> &'a str {
        &self.0.target.served.resource.plural
    }

    pub fn kind(self) -> &'a str {
        &self.0.target.served.resource.kind
    }

    /// Whether a CustomResourceDefinition defines the resource.
    pub fn is_custom(self) -> bool {
        self.0.resource().codec.is_some()
    }

    pub fn subresource(self) -> &'a str {
        self.0.target.attributes().subresource
    }

    pub fn namespace(self) -> &'a str {
        &self.0.target.namespace
    }

    /// The name in the path.
    pub fn name(self) -> &'a str {
        &self.0.target.name
    }

    /// The decoded value of a query parameter.
    pub fn parameter(self, name: &str) -> &'a str {
        self.0.query.get(name)
    }

    /// A boolean query parameter; `None` if it is absent.
    pub fn flag(self, name: &str) -> Option<bool> {
        self.0.query.has(name).then(|| self.0.query.flag(name))
    }

    /// Whether the request is a watch, a log or a connection.
    pub fn is_long_running(self) -> bool {
        dispatch::is_long_running(self.0)
    }

    /// The object, patch or options in the body, in any encoding. `None` if it is empty or malformed.
    pub fn decode_body(self) -> Option<Value> {
        let body = Some(self.0.body).filter(|body| !body.is_empty())?;
        if self.0.verb != "patch" {
            return negotiation::decode(&self.0.parts.headers, body).ok().map(Value::from);
        }

        serde_json::from_slice(body)
            .ok()
            .or_else(|| validate::parse_strict_yaml(body).ok().map(|(value, _)| value.into()))
    }

    /// The beginning of the store's keys for the resource in the request's namespace.
    pub fn key_prefix(self) -> String {
        self.0.resource().prefix(self.namespace())
    }

    /// The changes of the resource that a watch can still deliver, oldest first: revision and time of arrival.
    pub fn recent_changes(self) -> Vec<(i64, Instant)> {
        self.0.cache().recent_changes()
    }

    /// Adds a `Warning` header to the response.
    pub fn warn(self, text: &str) {
        self.0.notes.warn(text);
    }

    /// Adds an annotation to the audit event.
    pub fn annotate(self, key: &str, value: &str) {
        self.0.notes.annotate(key, value);
    }

    /// The event that ends a watch with a failure, in the encoding of this request.
    pub fn error_event(self, failure: &ApiFailure) -> Bytes {
        handlers::error_event(self.0.accept.encoding, &failure.0)
    }

    /// Runs the handler. Each frame of a watch has whole events.
    #[inline(never)]
    pub fn run(self) -> BoxFuture<'a, Result<Response<Body>, ApiFailure>> {
        Box::pin(async move { dispatch::run_nested(self.0).await.map_err(ApiFailure) })
    }

    /// Answers a get, a list or a watch with initial events as a server would whose cache is at `revision`. Only
    /// [`InterceptedRequest::run`] checks the request. The failure is 410 if the revision is compacted.
    #[inline(never)]
    pub fn read_at(self, revision: i64) -> BoxFuture<'a, Result<Response<Body>, ApiFailure>> {
        Box::pin(async move { handlers::read_at(self.0, revision).await.map_err(ApiFailure) })
    }
}
