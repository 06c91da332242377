//! The side of the local process.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{CONNECTION, UPGRADE};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::service::service_fn;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use kelson_objects::meta::Status;
use kelson_wire::kube::{BoxError, Gvr, Transport};
use kelson_wire::spdy::{self, Session, Stream};
use kelson_wire::url::format_url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::protocol::{MAX_EVENT, PORT, PROTOCOL, STALL_TIMEOUT, SetupEvent};

/// Buffer per direction in bytes.
const BUFFER: usize = 32 << 10;
/// Longest error response that is read, in bytes.
const MAX_MESSAGE: usize = 64 << 10;

/// Why a local process cannot play a pod.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AttachError {
    /// The pod is not on a running simulated node, or another process plays it. Another pod or a later attempt may do.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Failed(#[from] BoxError),
}

/// The route of a pod. It ends when both fields and all connections are dropped.
#[non_exhaustive]
pub struct PodConnection {
    pub setup: SetupStream,
    /// Connections to the pod's ports. They must be taken promptly, or they hold up the setup.
    pub ports: mpsc::Receiver<PortRequest>,
}

impl PodConnection {
    /// Takes the route of a pod, to play one of its containers.
    ///
    /// # Errors
    /// The user may not create `pods/exec`, or the pod is not available.
    #[inline(never)]
    pub fn attach<'a>(
        transport: &'a dyn Transport,
        namespace: &str,
        pod: &str,
        container: &str,
    ) -> BoxFuture<'a, Result<PodConnection, AttachError>> {
        let path = Gvr::PODS.path(namespace, pod, "exec");
        Box::pin(attach(transport, format_url!(path, "?container={}&command=kelson-run&stdout=true", container)))
    }
}

async fn attach(transport: &dyn Transport, uri: String) -> Result<PodConnection, AttachError> {
    let (near, far) = upgraded_pair().await?;
    let request = upgrade_request(&uri).header("x-stream-protocol-version", PROTOCOL).extension(far);
    let response = transport.call(request.body(Bytes::new()).map_err(BoxError::from)?).await?;

    let code = response.status();
    if code != StatusCode::SWITCHING_PROTOCOLS {
        let limited = Limited::new(response.into_body(), MAX_MESSAGE).boxed_unsync();
        let body = limited.collect().await?.to_bytes();
        let text = String::from_utf8_lossy(&body);
        let status = serde_json::from_slice::<Status>(&body).ok();
        let message = status.as_ref().map_or(text.trim(), Status::message).to_owned();
        return Err(match code.as_u16() {
            404 | 409 | 500.. => AttachError::Unavailable(message),
            // The API server's own refusals are a `Status`.
            _ if status.is_none() => {
                AttachError::Failed("its node is real, and only simulated pods can be played".into())
            }
            _ => AttachError::Failed(message.into()),
        });
    }

    let (session, mut incoming) = Session::server(TokioIo::new(near));
    let stream =
        incoming.recv().await.ok_or_else(|| AttachError::Unavailable("its node closed the connection".into()))?;
    drop(session);
    let (sender, ports) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(stream) = incoming.recv().await {
            if sender.send(PortRequest(stream)).await.is_err() {
                return;
            }
        }
    });
    Ok(PodConnection { setup: SetupStream { stream, buffer: Vec::new(), searched: 0 }, ports })
}

fn upgrade_request(uri: &str) -> http::request::Builder {
    Request::post(uri).header(CONNECTION, "Upgrade").header(UPGRADE, spdy::PROTOCOL)
}

/// Both ends of a connection in memory. A transport relays an upgraded connection only to an [`OnUpgrade`], which hyper
/// creates only in a handshake.
async fn upgraded_pair() -> Result<(Upgraded, OnUpgrade), BoxError> {
    let (client, server) = tokio::io::duplex(BUFFER);
    let (sender, mut accepted) = mpsc::channel(1);
    let service = service_fn(move |request| {
        let _ = sender.try_send(hyper::upgrade::on(request));
        let mut response = Response::new(Empty::<Bytes>::new());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let serving = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(server), service);
    tokio::spawn(serving.with_upgrades());

    let (mut requests, driver) = hyper::client::conn::http1::handshake(TokioIo::new(client)).await?;
    tokio::spawn(driver.with_upgrades());
    let response = requests.send_request(upgrade_request("/").body(Empty::<Bytes>::new())?).await?;
    let far = accepted.recv().await.ok_or("the connection in memory has ended")?;
    Ok((hyper::upgrade::on(response).await?, far))
}

/// The messages of the kubelet.
pub struct SetupStream {
    stream: Stream,
    buffer: Vec<u8>,
    /// Length of the buffer's start that has no line break.
    searched: usize,
}

impl SetupStream {
    /// Waits for the next message. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> SetupEvent {
        loop {
            if let Some(at) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n') {
                let end = std::mem::take(&mut self.searched) + at;
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                let unknown =
                    |_| SetupEvent::Ended("the node's message is unknown; use the cluster's version of kelson".into());
                // Empty lines keep the connection alive.
                if end > 0 {
                    return serde_json::from_slice(&line).unwrap_or_else(unknown);
                }
                continue;
            }

            self.searched = self.buffer.len();
            if self.searched > MAX_EVENT {
                return SetupEvent::Ended(format!("the volumes have more than {} MiB", MAX_EVENT >> 20));
            }
            match self.stream.reader.next().await {
                Some(data) => self.buffer.extend_from_slice(&data),
                None => return SetupEvent::Ended("the connection to the cluster is lost".into()),
            }
        }
    }
}

/// A connection to a port of the pod.
pub struct PortRequest(Stream);

impl PortRequest {
    pub fn port(&self) -> u16 {
        self.0.header(PORT).parse().unwrap_or(0)
    }

    pub async fn refuse(self) {
        self.0.writer.finish().await;
    }

    /// Passes the bytes on in both directions, until one side has closed the connection.
    pub async fn relay(self, mut socket: TcpStream) {
        let Stream { mut reader, writer, .. } = self.0;
        let (mut input, mut output) = socket.split();
        let receive = async {
            while let Some(data) = reader.next().await {
                let Ok(Ok(())) = tokio::time::timeout(STALL_TIMEOUT, output.write_all(&data)).await else { return };
            }
            let _ = output.shutdown().await;
            // The client may be gone, and then the node drops whatever the process still sends.
            tokio::time::sleep(STALL_TIMEOUT).await;
        };
        let send = async {
            let mut buffer = vec![0; BUFFER];
            while let Ok(count @ 1..) = input.read(&mut buffer).await {
                if writer.write(Bytes::copy_from_slice(&buffer[..count])).await.is_err() {
                    return;
                }
            }
        };

        tokio::select! {
            () = receive => {}
            () = send => {}
        }
        drop(reader);
        writer.finish().await;
    }
}
