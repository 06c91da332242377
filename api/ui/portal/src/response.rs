//! HTTP responses with a complete body.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use kelson_wire::kube::{Body, full};

pub fn html(status: StatusCode, markup: maud::Html) -> Response<Body> {
    typed(status, "text/html; charset=utf-8", markup.into_string())
}

pub fn text(status: StatusCode, text: &'static str) -> Response<Body> {
    typed(status, "text/plain; charset=utf-8", text)
}

pub fn typed(status: StatusCode, media_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(full(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
