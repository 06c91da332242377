//! HTTP requests to one extender.

use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kelson_wire::clock::activity::Busy;
use kelson_wire::http2::connection::ConnectionError;
use kelson_wire::kube::{Body, BoxError, Https, Kubeconfig, Transport};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Bytes of a response beyond twice those of its request. A filter may return the nodes that it was sent.
const RESPONSE_ALLOWANCE: usize = 16 << 20;
/// Below the 5 s after which common servers close an idle connection, which would fail the next request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The URL of an extender, and the connections to it. Redirects are not followed.
#[derive(Clone)]
pub struct Endpoint {
    /// Without a final slash.
    pub url: String,
    connections: Arc<Connections>,
}

enum Connections {
    Plain(Box<Client<HttpConnector, Full<Bytes>>>),
    Tls(Box<Https>),
}

/// A request that has failed.
#[derive(Debug)]
pub struct CallError {
    pub message: String,
    /// The extender may still work on the request.
    pub may_be_running: bool,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl PartialEq for Endpoint {
    fn eq(&self, other: &Endpoint) -> bool {
        self.url == other.url
    }
}

impl Endpoint {
    /// Connects when first used. The certificates in `target` apply to an `https` URL.
    pub fn new(target: &Kubeconfig, connect_within: Duration) -> Result<Endpoint, BoxError> {
        let uri: Uri = target.server.parse().unwrap_or_default();
        // Messages on pods show the URL, so it must not hold a secret.
        let is_plain = uri.query().is_none() && uri.authority().is_some_and(|host| !host.as_str().contains('@'));
        let connections = match uri.scheme_str() {
            Some("https") if is_plain => Connections::Tls(Box::new(Https::new(target)?)),
            Some("http") if is_plain => {
                let mut connector = HttpConnector::new();
                connector.set_nodelay(true);
                connector.set_connect_timeout(Some(connect_within));
                let mut builder = Client::builder(TokioExecutor::new());
                builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
                Connections::Plain(Box::new(builder.build(connector)))
            }
            _ => return Err("urlPrefix must be an http:// or https:// URL without a user or query".into()),
        };
        Ok(Endpoint { url: target.server.trim_end_matches('/').into(), connections: Arc::new(connections) })
    }

    /// Sends JSON, and decodes the response. `null` is the default, as in Go.
    pub async fn post<T: DeserializeOwned + Default>(
        &self,
        verb: &str,
        arguments: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, CallError> {
        let invalid = |error: serde_json::Error| CallError {
            message: format!("invalid JSON for {verb} with extender at URL {}: {error}", self.url),
            may_be_running: false,
        };
        let _busy = Busy::new(|| format!("scheduler: {verb} with an extender"));
        let exchange = self.exchange(verb, serde_json::to_vec(arguments).map_err(invalid)?.into());
        let response = tokio::time::timeout(timeout, Box::pin(exchange)).await;
        let response = response.map_err(|_| self.failure(verb, &"context deadline exceeded".into()))??;
        Ok(serde_json::from_slice::<Option<T>>(&response).map_err(invalid)?.unwrap_or_default())
    }

    async fn exchange(&self, verb: &str, body: Bytes) -> Result<Bytes, CallError> {
        let limit = RESPONSE_ALLOWANCE + 2 * body.len();
        let response = self.send(verb, body).await.map_err(|error| self.failure(verb, &error))?;
        let status = response.status();
        if status != StatusCode::OK {
            return Err(CallError {
                message: format!("failed {verb} with extender at URL {}/{verb}, code {}", self.url, status.as_u16()),
                // These come from a proxy.
                may_be_running: matches!(status.as_u16(), 502..=504),
            });
        }

        let mut body = response.into_body();
        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(|error| self.failure(verb, &error))?.into_data().unwrap_or_default();
            if content.len() + data.len() > limit {
                return Err(self.failure(verb, &format!("the response exceeds {} MiB", limit >> 20).into()));
            }
            content.extend_from_slice(&data);
        }
        Ok(content.into())
    }

    async fn send(&self, verb: &str, body: Bytes) -> Result<Response<Body>, BoxError> {
        let request =
            |prefix: &str| Request::post(format!("{prefix}/{verb}")).header(header::CONTENT_TYPE, "application/json");
        match &*self.connections {
            Connections::Tls(transport) => transport.call(request("").body(body)?).await,
            Connections::Plain(client) => {
                let response = client.request(request(&self.url).body(Full::new(body))?).await?;
                Ok(response.map(|body| body.map_err(BoxError::from).boxed_unsync()))
            }
        }
    }

    fn failure(&self, verb: &str, error: &BoxError) -> CallError {
        let was_not_sent = error.downcast_ref().is_some_and(legacy::Error::is_connect)
            || matches!(error.downcast_ref(), Some(ConnectionError::Connect(_) | ConnectionError::NotProcessed(_)));
        let mut cause: &dyn Error = &**error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        CallError { message: format!("Post \"{}/{verb}\": {cause}", self.url), may_be_running: !was_not_sent }
    }
}
