//! Keeps the successful writes of the test's user. All other requests go to the injector of faults.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use http::request::Parts;
use http::{Response, StatusCode, header};
use http_body_util::BodyExt;
use kelson_kube::User;
use kelson_kube::interceptor::{ApiFailure, InterceptedRequest, Interceptor, RejectedRequest, decode_stored};
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::{Body, Client, full};
use kelson_wire::store::Store;
use parking_lot::Mutex;
use serde_json::Value;

use super::TEST;
use super::steps::Write;

/// A longer test would make each run too slow.
const MAX_WRITES: usize = 500;
const VERBS: [&str; 5] = ["create", "update", "patch", "delete", "deletecollection"];
/// Groups of reviews, which store nothing, and of objects that a check does not compare.
const UNRECORDED_GROUPS: [&str; 4] =
    ["authentication.k8s.io", "authorization.k8s.io", "coordination.k8s.io", "events.k8s.io"];

type Answer = Result<Response<Body>, ApiFailure>;

pub(in crate::check) struct WriteRecorder {
    faults: Arc<dyn Interceptor>,
    /// Reads an object before its change.
    reader: OnceLock<Client>,
    /// At most one more than [`MAX_WRITES`].
    writes: Mutex<Vec<Write>>,
}

impl WriteRecorder {
    pub fn new(faults: Arc<dyn Interceptor>) -> WriteRecorder {
        WriteRecorder { faults, reader: OnceLock::new(), writes: Mutex::default() }
    }

    /// `client` must not be the test's user.
    pub fn read_with(&self, client: Client) {
        self.reader.get_or_init(|| client);
    }

    pub(super) fn finish(&self) -> Result<Vec<Write>> {
        let writes = std::mem::take(&mut *self.writes.lock());
        ensure!(writes.len() <= MAX_WRITES, "the test makes more than {MAX_WRITES} writes; record a part of it");
        Ok(writes)
    }

    /// The object of a request as it is now, or null. For a collection, its list.
    async fn current(&self, request: InterceptedRequest<'_>) -> Value {
        let is_new = request.verb() == "create" && request.subresource().is_empty();
        let Some(reader) = self.reader.get().filter(|_| !is_new) else { return Value::Null };
        let path = request.parts().uri.path().trim_end_matches('/');
        let path = path.strip_suffix(&format!("/{}", request.subresource())).unwrap_or(path);
        let selectors = ["labelSelector", "fieldSelector"].map(|name| (name, request.parameter(name)));
        reader.get_path(path, &selectors).await.unwrap_or_default()
    }

    async fn record(&self, request: InterceptedRequest<'_>) -> Answer {
        let mut write = describe(request);
        write.before = self.current(request).await;
        let (parts, body) = request.run().await?.into_parts();
        if parts.status.is_client_error() || parts.status.is_server_error() {
            return Ok(Response::from_parts(parts, body));
        }

        let body = if write.verb == "create" && write.subresource.is_empty() {
            let broken =
                |_| ApiFailure::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", "the response broke off");
            let content = body.collect().await.map_err(broken)?.to_bytes();
            // Only the response has a generated name. A compressed one is that of a large object, which has its own.
            let created = decode_stored(&content).unwrap_or_else(|| write.body.clone());
            write.name = PartialObjectMetadata::of(&created).metadata().name().into();
            full(content)
        } else {
            body
        };

        let mut writes = self.writes.lock();
        writes.extend(write.of_each_object());
        writes.truncate(MAX_WRITES + 1);
        Ok(Response::from_parts(parts, body))
    }
}

/// A command over a WebSocket has the verb `get`, and one over SPDY has `create`.
fn is_command(request: InterceptedRequest<'_>) -> bool {
    matches!(request.subresource(), "exec" | "attach")
}

fn is_recorded(request: InterceptedRequest<'_>) -> bool {
    request.user().name == TEST
        && (VERBS.contains(&request.verb()) || is_command(request))
        && request.parameter("dryRun").is_empty()
        && !UNRECORDED_GROUPS.contains(&request.group())
        && request.resource() != "events"
        && request.subresource() != "token"
}

fn describe(request: InterceptedRequest<'_>) -> Write {
    let media_type = request.parts().headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let segments = request.parts().uri.path().split('/');
    let version = segments.skip(if request.group().is_empty() { 2 } else { 3 }).take(1).collect();
    Write {
        at: Instant::now(),
        verb: if is_command(request) { "create" } else { request.verb() },
        group: request.group().into(),
        version,
        resource: request.resource().into(),
        kind: request.kind().into(),
        subresource: request.subresource().into(),
        namespace: request.namespace().into(),
        name: request.name().into(),
        media_type: media_type.unwrap_or_default().into(),
        manager: request.parameter("fieldManager").into(),
        propagation: request.parameter("propagationPolicy").into(),
        body: request.decode_body().unwrap_or_default(),
        before: Value::Null,
    }
}

#[async_trait]
impl Interceptor for WriteRecorder {
    fn wrap_store(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        self.faults.wrap_store(store)
    }

    fn selects(&self, request: InterceptedRequest<'_>) -> bool {
        is_recorded(request) || self.faults.selects(request)
    }

    async fn intercept(&self, request: InterceptedRequest<'_>) -> Answer {
        if is_recorded(request) { self.record(request).await } else { self.faults.intercept(request).await }
    }

    async fn answer_path(&self, user: &User, parts: &Parts) -> Option<Answer> {
        self.faults.answer_path(user, parts).await
    }

    fn observe_rejection(&self, request: &RejectedRequest<'_>) {
        self.faults.observe_rejection(request);
    }
}
