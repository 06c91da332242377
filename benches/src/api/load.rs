//! The load generator: closed loops of requests, and streams of watch events.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use hdrhistogram::Histogram;
use http::{Method, Request, header};
use http_body_util::BodyExt;
use kelson_wire::kube::{Body, Transport};

/// Encoding of responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Protobuf,
    /// JSON of another kind than the stored one, by its media type.
    View(&'static str),
}

impl Encoding {
    fn accept(self) -> &'static str {
        match self {
            Encoding::Json => "application/json",
            Encoding::Protobuf => "application/vnd.kubernetes.protobuf",
            Encoding::View(media_type) => media_type,
        }
    }
}

/// Sends one request and returns its body.
///
/// # Errors
/// If the answer is no success.
async fn send(
    client: &dyn Transport,
    method: Method,
    path: &str,
    encoding: Encoding,
    (kind, body): (&str, Bytes),
) -> Result<Body> {
    let request = Request::builder().method(method).uri(path);
    let request = request.header(header::ACCEPT, encoding.accept()).header(header::CONTENT_TYPE, kind).body(body)?;
    let response = client.call(request).await.map_err(anyhow::Error::from_boxed)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let text = response.into_body().collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes();
    anyhow::bail!("{path}: {status}: {}", String::from_utf8_lossy(&text))
}

/// Like [`send`], and reads the whole answer.
pub async fn fetch(
    client: &dyn Transport,
    method: Method,
    path: &str,
    encoding: Encoding,
    body: (&str, Bytes),
) -> Result<Bytes> {
    let answer = send(client, method, path, encoding, body).await?;
    Ok(answer.collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes())
}

/// Sends a GET and reads the answer, which is thrown away; returns its length in bytes.
pub async fn get(client: &dyn Transport, path: &str, encoding: Encoding) -> Result<usize> {
    let mut body = send(client, Method::GET, path, encoding, ("", Bytes::new())).await?;
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        length += frame.map_err(anyhow::Error::from_boxed)?.data_ref().map_or(0, Bytes::len);
    }
    ensure!(length > 0, "{path}: an empty answer");
    Ok(length)
}

/// So many clients share the operations with the numbers below `count`. The first error ends all.
pub async fn share<F>(clients: usize, count: usize, operation: impl Fn(usize) -> F) -> Result<()>
where
    F: Future<Output = Result<()>>,
{
    stream::iter(0..count).map(operation).buffer_unordered(clients).try_collect().await
}

/// What a closed loop did.
pub struct Outcome {
    pub operations: u64,
    pub elapsed: Duration,
    /// In microseconds.
    pub latencies: Histogram<u64>,
}

/// So many clients repeat an operation until the time is over. The operation gets the client's number and its count.
///
/// # Errors
/// The first one of an operation.
pub async fn closed_loop<F, O>(clients: usize, time: Duration, operation: O) -> Result<Outcome>
where
    O: Fn(usize, u64) -> F,
    F: Future<Output = Result<()>>,
{
    let began = Instant::now();
    let all = (0..clients).map(|client| {
        let operation = &operation;
        async move {
            let mut latencies = Histogram::<u64>::new(3)?;
            let mut done = 0;
            while began.elapsed() < time {
                let sent = Instant::now();
                operation(client, done).await?;
                latencies.record(u64::try_from(sent.elapsed().as_micros())?)?;
                done += 1;
            }
            Ok::<_, anyhow::Error>(latencies)
        }
    });
    let mut latencies = Histogram::new(3)?;
    for one in try_join_all(all).await? {
        latencies.add(one)?;
    }
    Ok(Outcome { operations: latencies.len(), elapsed: began.elapsed(), latencies })
}

/// Counts the events of a watch as they arrive, without decoding them.
#[derive(Debug)]
pub struct EventCounter {
    encoding: Encoding,
    /// Protobuf: bytes of the length that have arrived, and what is left of the event.
    length: Vec<u8>,
    left: usize,
}

impl EventCounter {
    pub fn new(encoding: Encoding) -> EventCounter {
        EventCounter { encoding, length: Vec::new(), left: 0 }
    }

    /// Events that end in these bytes.
    pub fn count(&mut self, mut bytes: &[u8]) -> u64 {
        if self.encoding == Encoding::Json {
            return bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
        }
        let mut events = 0;
        while !bytes.is_empty() {
            if self.left == 0 {
                let missing = (4 - self.length.len()).min(bytes.len());
                self.length.extend_from_slice(&bytes[..missing]);
                bytes = &bytes[missing..];
                if let Ok(length) = <[u8; 4]>::try_from(&self.length[..]) {
                    self.left = u32::from_be_bytes(length) as usize;
                    self.length.clear();
                }
                continue;
            }
            let taken = self.left.min(bytes.len());
            self.left -= taken;
            bytes = &bytes[taken..];
            events += u64::from(self.left == 0);
        }
        events
    }
}

/// Opens a watch, and counts its events into `seen` for as long as it is open.
///
/// # Errors
/// If it is refused.
pub async fn watch(
    client: Arc<dyn Transport>,
    path: &str,
    encoding: Encoding,
    seen: Arc<AtomicU64>,
) -> Result<tokio::task::JoinHandle<()>> {
    let mut body = send(&*client, Method::GET, path, encoding, ("", Bytes::new())).await?;
    Ok(tokio::spawn(async move {
        let mut counter = EventCounter::new(encoding);
        while let Some(Ok(frame)) = body.frame().await {
            if let Some(bytes) = frame.data_ref() {
                seen.fetch_add(counter.count(bytes), Ordering::Relaxed);
            }
        }
    }))
}

/// The text of a JSON answer.
pub async fn json(client: &dyn Transport, path: &str) -> Result<serde_json::Value> {
    let bytes = fetch(client, Method::GET, path, Encoding::Json, ("", Bytes::new())).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_counted_however_they_are_cut() {
        let stream = [&[0, 0, 0, 3][..], b"abc", &[0, 0, 0, 1], b"x", &[0, 0, 0, 2], b"yz"].concat();
        for size in 1..stream.len() {
            let mut counter = EventCounter::new(Encoding::Protobuf);
            assert_eq!(stream.chunks(size).map(|part| counter.count(part)).sum::<u64>(), 3, "{size}");
        }
        assert_eq!(EventCounter::new(Encoding::Json).count(b"{}\n{}\n{"), 2);
    }
}
