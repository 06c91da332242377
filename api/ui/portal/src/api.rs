//! Requests to the Kubernetes API for resources that are only known at run time.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::{Method, header};
use http_body_util::BodyExt;
use kelson_objects::meta::{Status, StatusCause};
use kelson_objects::{List, Object, json_view};
use kelson_wire::kube::{ApiError, Body, FailureCause, Transport};
use kelson_wire::url::Escaped;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub const JSON: &str = "application/json";
pub const MERGE_PATCH: &str = "application/merge-patch+json";
/// A list, an object or a watch as a table with the columns of `kubectl get`.
pub const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

/// Largest response that is read whole, in bytes. Longer lists are read in pages.
const MAX_RESPONSE: usize = 64 << 20;

/// Escapes text for a link to a page of the portal. Paths of APIs are built with `format_url`.
pub fn escape(text: &str) -> String {
    Escaped::Component(text).to_string()
}

/// Why a write failed.
#[derive(Debug, Default)]
pub struct Refusal {
    /// HTTP status, 0 if there was no answer.
    pub code: u16,
    pub message: String,
    pub causes: List<StatusCause>,
}

impl Refusal {
    pub fn failure_cause(&self) -> Option<FailureCause<'_>> {
        FailureCause::of(self.code, &self.message)
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal { code: error.code(), message: error.to_string(), causes: List::default() }
    }
}

/// A response of any status, or why there is none.
type Outcome = Result<http::Response<Body>, ApiError>;

/// The API server as one user.
#[derive(Clone)]
pub struct Api(pub Arc<dyn Transport>);

impl Api {
    /// Reads JSON.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        self.get_as(path, JSON).await
    }

    /// Reads JSON of the media type `accept`.
    pub async fn get_as<T: DeserializeOwned>(&self, path: &str, accept: &str) -> Result<T, ApiError> {
        Ok(serde_json::from_slice(&self.read(path, accept).await?)?)
    }

    /// Reads a body that is not JSON, such as a log.
    pub async fn bytes(&self, path: &str) -> Result<Bytes, ApiError> {
        self.read(path, "*/*").await
    }

    async fn read(&self, path: &str, accept: &str) -> Result<Bytes, ApiError> {
        collect(self.stream(path, accept).await?).await
    }

    /// Sends a body and returns the answer.
    pub async fn send(&self, method: Method, path: &str, media_type: &str, body: &Value) -> Result<Value, ApiError> {
        let body = serde_json::to_vec(body)?.into();
        let response = self.call(method, path, JSON, media_type, body).await?;
        let bytes = collect(successful(response).await?).await?;
        // What was accepted, but not done yet, has no document.
        if bytes.is_empty() { Ok(Value::Null) } else { Ok(serde_json::from_slice(&bytes)?) }
    }

    /// Sends a GET and returns the body of a successful answer unread.
    pub async fn stream(&self, path: &str, accept: &str) -> Result<Body, ApiError> {
        successful(self.call(Method::GET, path, accept, "", Bytes::new()).await?).await
    }

    /// Like [`Api::send`], with the fields that a refusal is about.
    pub async fn write(&self, method: Method, path: &str, media_type: &str, body: &Value) -> Result<Value, Refusal> {
        let response = self.call(method, path, JSON, media_type, body.to_string().into()).await?;
        let status = response.status();
        let bytes = collect(response.into_body()).await?;
        let answer: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        if status.is_success() {
            return Ok(answer);
        }
        let causes = Status::of(&answer).details().causes().clone();
        Err(Refusal { causes, ..failure(status.as_u16(), &bytes).into() })
    }

    async fn call(&self, method: Method, path: &str, accept: &str, media_type: &str, body: Bytes) -> Outcome {
        let mut request = http::Request::builder()
            .method(method)
            .uri(kelson_wire::url::parse(path)?)
            .header(header::ACCEPT, accept)
            .header(header::USER_AGENT, "kelson-portal");
        if !media_type.is_empty() {
            request = request.header(header::CONTENT_TYPE, media_type);
        }
        let request = request.body(body).map_err(|error| ApiError::Transport(error.into()))?;
        self.0.call(request).await.map_err(ApiError::Transport)
    }
}

async fn successful(response: http::Response<Body>) -> Result<Body, ApiError> {
    let status = response.status();
    let body = response.into_body();
    if status.is_success() { Ok(body) } else { Err(failure(status.as_u16(), &collect(body).await?)) }
}

/// Reads a body to its end, up to 64 MiB.
pub async fn collect(mut body: Body) -> Result<Bytes, ApiError> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(ApiError::Transport)?.into_data() else { continue };
        if whole.len() + data.len() > MAX_RESPONSE {
            return Err(ApiError::Transport("the response is larger than 64 MiB".into()));
        }
        whole.extend_from_slice(&data);
    }
    Ok(whole.freeze())
}

fn failure(code: u16, body: &[u8]) -> ApiError {
    #[json_view]
    struct Answer {
        message: String,
        reason: String,
        /// In answers of the Resource Manager API.
        error: Option<ArmError>,
    }
    #[json_view]
    struct ArmError {
        code: String,
        message: String,
    }
    let mut status: Answer = serde_json::from_slice(body)
        .unwrap_or_else(|_| Answer { message: String::from_utf8_lossy(body).into_owned(), ..Answer::default() });
    if let Some(error) = status.error.take() {
        (status.reason, status.message) = (error.code, error.message);
    }
    ApiError::Status { code, reason: status.reason, message: status.message }
}
