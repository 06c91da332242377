//! Servers for the tests of this crate.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use http::{Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio_util::task::AbortOnDropHandle;

use crate::egress::Network;
use crate::webhook::{CallFailure, Endpoint, HttpClient};

type Handler = dyn Fn(&str, &Value) -> Result<Value, u16> + Send + Sync;

/// Answers by URL and body, with a document or with the status of a failure. A string is sent without quotes.
pub struct FakeHttp {
    handler: Box<Handler>,
    calls: Mutex<Vec<(String, Value)>>,
}

impl FakeHttp {
    pub fn new(handler: impl Fn(&str, &Value) -> Result<Value, u16> + Send + Sync + 'static) -> Arc<FakeHttp> {
        Arc::new(FakeHttp { handler: Box::new(handler), calls: Mutex::default() })
    }

    /// URL and body of each call so far.
    pub fn calls(&self) -> Vec<(String, Value)> {
        self.calls.lock().clone()
    }
}

#[async_trait::async_trait]
impl HttpClient for FakeHttp {
    async fn fetch(
        &self,
        endpoint: &Endpoint,
        _: Option<Network>,
        request: Request<Bytes>,
        _: Duration,
    ) -> Result<Response<Bytes>, CallFailure> {
        if endpoint.url.starts_with("https://issuer.") {
            // Lets a test leave during the call.
            tokio::task::yield_now().await;
        }
        let body = serde_json::from_slice(request.body()).unwrap_or_default();
        let answer = (self.handler)(&endpoint.url, &body);
        self.calls.lock().push((endpoint.url.clone(), body));
        match answer {
            Ok(Value::String(text)) => Ok(Response::new(text.into())),
            Ok(document) => Ok(Response::new(document.to_string().into())),
            Err(code) => {
                Err(CallFailure { message: format!("status {code}"), status: StatusCode::from_u16(code).ok() })
            }
        }
    }
}

pub fn endpoint() -> Endpoint {
    Endpoint { url: "https://webhook.test/review".into(), ..Endpoint::default() }
}

/// Writes a kubeconfig for [`endpoint`].
pub fn kubeconfig(folder: &Path) -> PathBuf {
    let config = json!({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": endpoint().url}}],
    });
    let path = folder.join("kubeconfig");
    std::fs::write(&path, config.to_string()).unwrap();
    path
}

/// A gRPC server. `answer` gets the method and each small message, and returns a framed one.
pub fn grpc_server(
    socket: &Path,
    answer: impl Fn(&str, Bytes) -> Bytes + Clone + Send + Sync + 'static,
) -> AbortOnDropHandle<()> {
    let listener = UnixListener::bind(socket).unwrap();
    AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let answer = answer.clone();
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                let method = request.uri().path().to_string();
                let answer = answer.clone();
                let messages =
                    request.into_body().into_data_stream().try_filter(|data| std::future::ready(!data.is_empty()));
                let answers = messages.map(move |data| data.map(|data| Frame::data(answer(&method, data.slice(5..)))));
                std::future::ready(Ok::<_, Infallible>(Response::new(StreamBody::new(answers))))
            });
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
        }
    }))
}
