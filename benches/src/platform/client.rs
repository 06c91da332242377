//! Requests, and checks of their answers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http::Method;
use kelson_wire::kube::{Https, Kubeconfig};
use serde_json::Value;

use crate::api::load::{self, Encoding};

/// Longest time of one request.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Longest time until a new role, policy, webhook or CRD takes effect.
const MAX_DELAY: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct Client(Https);

impl Client {
    pub fn new(kubeconfig: &Kubeconfig) -> Result<Client> {
        Https::new(kubeconfig).map(Client).map_err(anyhow::Error::from_boxed)
    }

    pub async fn send(&self, method: Method, path: &str, encoding: Encoding, body: (&str, Bytes)) -> Result<Bytes> {
        let answer = tokio::time::timeout(TIMEOUT, load::fetch(&self.0, method, path, encoding, body)).await;
        answer.with_context(|| format!("{path}: no answer in {} s", TIMEOUT.as_secs()))?
    }

    pub async fn get(&self, path: &str, encoding: Encoding) -> Result<Value> {
        Ok(serde_json::from_slice(&self.send(Method::GET, path, encoding, ("", Bytes::new())).await?)?)
    }

    pub async fn write(&self, method: Method, path: &str, media_type: &str, body: String) -> Result<Value> {
        Ok(serde_json::from_slice(&self.send(method, path, Encoding::Json, (media_type, body.into())).await?)?)
    }

    pub async fn create(&self, path: &str, object: String) -> Result<Value> {
        self.write(Method::POST, path, "application/json", object).await
    }

    /// Applies an object, which must then have this generation.
    pub async fn apply(&self, path: &str, object: String, generation: u64) -> Result<()> {
        let path = format!("{path}?fieldManager=platform&force=true");
        let answer = self.write(Method::PATCH, &path, "application/apply-patch+yaml", object).await?;
        expect(&answer, "/metadata/generation", generation)
    }
}

/// Checks the field at a JSON pointer.
pub fn expect(answer: &Value, pointer: &str, expected: impl Into<Value>) -> Result<()> {
    let expected = expected.into();
    let found = answer.pointer(pointer).unwrap_or(&Value::Null);
    ensure!(*found == expected, "the answer has {found} at {pointer}, not {expected}");
    Ok(())
}

/// Checks the length of the array in a field.
pub fn expect_count(answer: &Value, field: &str, expected: usize) -> Result<()> {
    let found = answer.get(field).and_then(Value::as_array).map(Vec::len);
    ensure!(found == Some(expected), "the answer has {} {field}, not {expected}", found.unwrap_or(0));
    Ok(())
}

/// Checks that a request was refused, with this text in the message.
pub fn expect_refusal(answer: Result<Value>, text: &str) -> Result<()> {
    match answer {
        Ok(_) => bail!("a request was accepted that should be refused with {text:?}"),
        Err(error) if error.to_string().contains(text) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Repeats a check until it succeeds, or returns its last error.
pub async fn eventually(check: impl AsyncFn() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    loop {
        match check().await {
            Err(_) if began.elapsed() < MAX_DELAY => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
