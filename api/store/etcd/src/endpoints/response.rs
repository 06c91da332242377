//! Plain HTTP responses in the formats of etcd and Go's `net/http`.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};
use http_body_util::Full;
use tonic::body::Body;

use crate::version::{CLUSTER_VERSION, ETCD_VERSION};

pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const JSON: &str = "application/json";

/// Response to other requests on a port that serves only gRPC.
pub(crate) fn not_grpc() -> Response<Body> {
    answer(StatusCode::UNSUPPORTED_MEDIA_TYPE, TEXT, "this port serves gRPC alone; see --listen-client-http-urls\n")
}

/// Response of Go's `net/http` to an unknown path.
pub(crate) fn not_found() -> Response<Body> {
    answer(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

/// Response to a request whose handler has panicked.
pub(crate) fn internal_error() -> Response<Body> {
    answer(StatusCode::INTERNAL_SERVER_ERROR, TEXT, "Internal Server Error\n")
}

/// Refuses a method; the response names the allowed one.
pub(crate) fn only(method: &'static str) -> Response<Body> {
    let mut refused = answer(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n");
    refused.headers_mut().insert(ALLOW, HeaderValue::from_static(method));
    refused
}

pub(crate) fn version() -> String {
    format!(r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{CLUSTER_VERSION}","storage":"{CLUSTER_VERSION}"}}"#)
}

pub(crate) fn answer(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
