//! The client of a load test: requests over HTTPS, with their latency by verb.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use kelson_wire::kube::{Client, Https, Kubeconfig, PatchKind, Transport};
use parking_lot::Mutex;
use serde_json::Value;

use crate::schedule;

const USER_AGENT: &str = "kelson-bench-load";
/// Longest time for a request, with its repetitions.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause after the response 429.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    Delete,
    Get,
    List,
    Patch,
    Post,
}

pub struct ApiClient {
    transport: Arc<dyn Transport>,
    /// In microseconds.
    pub latencies: Mutex<BTreeMap<Verb, Histogram<u64>>>,
}

impl ApiClient {
    /// Creates a client with a connection of its own.
    pub fn new(kubeconfig: &Kubeconfig) -> Result<ApiClient> {
        let transport = Arc::new(Https::new(kubeconfig).map_err(anyhow::Error::from_boxed)?);
        Ok(ApiClient { transport, latencies: Mutex::default() })
    }

    /// A client on the same connection, whose requests are not measured.
    pub fn unmeasured(&self) -> Client {
        Client::new(self.transport.clone(), USER_AGENT)
    }

    /// Reads a page without measuring it.
    pub async fn text(&self, path: &str) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.send(Verb::Get, path, Bytes::new()).await?).into_owned())
    }

    /// Makes a request. Its latency includes the pauses that the server asks for.
    pub async fn call(&self, verb: Verb, path: &str, body: Option<&Value>) -> Result<()> {
        let body = body.map(|body| body.to_string().into()).unwrap_or_default();
        let began = Instant::now();
        self.send(verb, path, body).await?;
        let took = began.elapsed();
        let mut latencies = self.latencies.lock();
        let histogram = match latencies.entry(verb) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(schedule::histogram()?),
        };
        schedule::record(histogram, Duration::ZERO, took);
        Ok(())
    }

    async fn send(&self, verb: Verb, path: &str, body: Bytes) -> Result<Bytes> {
        let (method, media_type) = match verb {
            Verb::Delete => (Method::DELETE, "application/json"),
            Verb::Get | Verb::List => (Method::GET, "application/json"),
            Verb::Patch => (Method::PATCH, PatchKind::Strategic.media_type()),
            Verb::Post => (Method::POST, "application/json"),
        };
        let exchange = async {
            loop {
                let request = Request::builder().method(&method).uri(path).header(header::USER_AGENT, USER_AGENT);
                let request = request.header(header::CONTENT_TYPE, media_type).body(body.clone())?;
                let response = self.transport.call(request).await.map_err(anyhow::Error::from_boxed)?;
                let status = response.status();
                let body = response.into_body().collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes();
                if status != StatusCode::TOO_MANY_REQUESTS {
                    ensure!(status.is_success(), "{status}: {}", String::from_utf8_lossy(&body).trim());
                    return Ok(body);
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        };
        let answered = tokio::time::timeout(TIMEOUT, exchange).await;
        answered.map_err(Into::into).flatten().with_context(|| format!("{method} {path}"))
    }
}
