//! `/debug/pprof` and `/debug/flags`, which concern the whole process and not one of its servers.
//!
//! The program provides the pages, so users of the library compile no profiler. A server authorizes each request
//! before it passes it on.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Limited};

use crate::kube::{Body, full};

/// Largest body of a request. It has the value of one flag.
const MAX_BODY_BYTES: usize = 1024;

/// Answers a request for one of the pages. Dropping the future ends its work.
pub type Handler = fn(Request<Bytes>) -> BoxFuture<'static, Response<Bytes>>;

static HANDLER: OnceLock<Handler> = OnceLock::new();
static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Sets the handler of this process. The first one stays.
pub fn provide(handler: Handler) {
    HANDLER.get_or_init(|| handler);
}

/// Makes the Kubernetes components of this process serve the pages, as `--profiling` does.
pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Whether a Kubernetes component passes on a request for this path.
pub fn is_served(path: &str) -> bool {
    IS_ENABLED.load(Ordering::Relaxed) && (is_profile(path) || is_within(path, "/debug/flags"))
}

/// Whether a path belongs to `/debug/pprof`.
pub fn is_profile(path: &str) -> bool {
    is_within(path, "/debug/pprof")
}

fn is_within(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Reads the body of an authorized request, and answers it.
pub async fn answer(request: &Parts, body: Body) -> Response<Body> {
    let limited: Body = Limited::new(body, MAX_BODY_BYTES).boxed_unsync();
    let response = match limited.collect().await {
        Ok(body) => call(&request.method, &request.uri, body.to_bytes()).await,
        Err(error) => refusal(StatusCode::BAD_REQUEST, format!("error reading request body: {error}\n")),
    };
    response.map(full)
}

/// Answers an authorized request. Without a handler the status is 404.
pub async fn call(method: &Method, uri: &Uri, body: Bytes) -> Response<Bytes> {
    let Some(handler) = HANDLER.get() else { return refusal(StatusCode::NOT_FOUND, "404 page not found\n".into()) };
    let mut request = Request::new(body);
    *request.method_mut() = method.clone();
    *request.uri_mut() = uri.clone();
    handler(request).await
}

fn refusal(status: StatusCode, text: String) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(text));
    *response.status_mut() = status;
    response
}
