//! Responses of the routes.

use std::time::SystemTime;

use http::{HeaderValue, Response, StatusCode, header};
use kelson_node::discovery::TIME_HEADER;
use kelson_wire::kube::{Body, full, timestamp};
use serde::Serialize;
use serde_json::json;

/// Why a request is refused. The message names the remedy.
pub struct Refusal {
    code: StatusCode,
    message: String,
}

impl Refusal {
    pub fn new(code: StatusCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }

    /// The request does not fit the state of the cluster.
    pub fn conflict(message: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::CONFLICT, message)
    }

    /// A conflict with all causes of an error.
    pub fn failed_check(error: impl Into<anyhow::Error>) -> Refusal {
        Refusal::conflict(format!("{:#}", error.into()))
    }

    pub fn response(self) -> Response<Body> {
        let code = self.code.as_u16();
        let message = self.message;
        let status =
            json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "message": message});
        let mut response = response("application/json", status.to_string());
        *response.status_mut() = self.code;
        response
    }
}

/// A failure of the store.
impl<E: Into<anyhow::Error>> From<E> for Refusal {
    fn from(error: E) -> Refusal {
        let message = format!("{:#}; most servers must run: see `kelson server list`", error.into());
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

pub fn response(media_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(full(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// The CAs in PEM, with the time by which a joining machine checks its clock.
pub fn ca_bundle(pem: String) -> Response<Body> {
    let mut bundle = response("application/x-pem-file", pem);
    bundle.headers_mut().insert(TIME_HEADER, timestamp::to_unix(SystemTime::now()).0.into());
    bundle
}

pub fn json(value: &impl Serialize) -> Result<Response<Body>, Refusal> {
    Ok(response("application/json", serde_json::to_string(value)?))
}
