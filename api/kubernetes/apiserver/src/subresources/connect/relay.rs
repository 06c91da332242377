//! Upgraded connections whose bytes are passed on unchanged, and SPDY connections to kubelets.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{SinkExt, StreamExt};
use http::header::{AUTHORIZATION, CONNECTION, HOST, HeaderMap, HeaderName, HeaderValue, UPGRADE};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use kelson_wire::kube::{Body, full};
use kelson_wire::panics;
use kelson_wire::spdy::{self, Session};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio_tungstenite::tungstenite::Message;
use tokio_util::sync::CancellationToken;

use super::websocket::{Offer, Socket, close, drain, socket};
use crate::outbound::{Outbound, Server};
use crate::request::ApiRequest;
use crate::server::recovery;
use crate::status::{Answer, ApiResult, StatusError};

/// Header with the protocols inside of SPDY.
const STREAM_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// Maximum duration until a server accepts an upgrade.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(30);
/// Buffer per direction in bytes.
const BUFFER: usize = 32 << 10;
/// Longest error message that is taken over from a server, in bytes.
const MAX_MESSAGE: usize = 64 << 10;
/// Headers that concern one connection only, or that another server must not see.
const NOT_FORWARDED: [HeaderName; 2] = [HOST, AUTHORIZATION];

/// A client's WebSocket handshake, and the path of a kubelet that it is for.
pub(super) struct KubeletCall<'a> {
    pub request: &'a ApiRequest<'a>,
    pub offer: &'a Offer,
    pub kubelet: Server,
    pub path: String,
}

/// What a stream between client and server holds while it is open.
pub(super) struct Guard {
    _permit: OwnedSemaphorePermit,
    closing: CancellationToken,
}

impl Guard {
    /// # Errors
    /// Too many streams are open.
    pub fn new(outbound: &Outbound, parts: &Parts) -> ApiResult<Guard> {
        Guard::with_permit(outbound.stream_permit(), parts)
    }

    /// # Errors
    /// There is no permit.
    pub fn with_permit(permit: Option<OwnedSemaphorePermit>, parts: &Parts) -> ApiResult<Guard> {
        let permit = permit.ok_or_else(StatusError::too_many_requests)?;
        let closing = parts.extensions.get::<CancellationToken>().cloned().unwrap_or_default();
        Ok(Guard { _permit: permit, closing })
    }

    /// Runs the stream in the background, until its end or that of the API server.
    pub fn spawn(self, stream: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(stream));
    }

    fn spawn_boxed(self, stream: BoxFuture<'static, ()>) {
        tokio::spawn(async move {
            tokio::select! {
                _ = panics::catch_future(recovery::COMPONENT, stream) => {}
                () = self.closing.cancelled() => {}
            }
            // Without this, the task captures only `closing`, and the permit is released at once.
            drop(self);
        });
    }
}

/// The client's connection, once its request is answered.
///
/// # Errors
/// The request came over HTTP/2 or from within the process.
pub(super) fn upgrade_of(parts: &Parts) -> ApiResult<OnUpgrade> {
    let upgrade = parts.extensions.get::<OnUpgrade>().cloned();
    upgrade.ok_or_else(|| StatusError::bad_request("this connection cannot be upgraded"))
}

/// A request to another server.
pub(crate) fn outgoing(method: &Method, path: &str, headers: HeaderMap, body: Bytes) -> ApiResult<Request<Body>> {
    let mut request = Request::new(full(body));
    *request.method_mut() = method.clone();
    *request.uri_mut() = path.parse().map_err(StatusError::internal)?;
    *request.headers_mut() = headers;
    Ok(request)
}

/// Passes a request for another protocol on with these headers, and then the bytes in both directions.
///
/// # Errors
/// The server cannot be reached, or neither upgrades nor refuses. A server's refusal is the response.
pub(crate) async fn relay(
    outbound: &Outbound,
    parts: &Parts,
    mut headers: HeaderMap,
    server: &Server,
    path: &str,
) -> Answer {
    let upgrade = upgrade_of(parts)?;
    let guard = Guard::new(outbound, parts)?;
    for name in &NOT_FORWARDED {
        headers.remove(name);
    }
    let forwarded = outgoing(&parts.method, path, headers, Bytes::new())?;
    let response = outbound.send(server, forwarded, UPGRADE_TIMEOUT).await;
    let mut response =
        response.map_err(|error| StatusError::internal(format!("error dialing backend: {}", error.cause())))?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let upstream = hyper::upgrade::on(&mut response);
        guard.spawn(async move {
            let (Ok(client), Ok(server)) = tokio::join!(upgrade, upstream) else { return };
            let mut client = TokioIo::new(client);
            let mut server = TokioIo::new(server);
            // Either side may go away at any time.
            let _ = tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER, BUFFER).await;
        });
    } else if response.status() < StatusCode::BAD_REQUEST {
        // A client would follow a redirect with its credentials.
        let code = response.status().as_u16();
        return Err(StatusError::plain(format!("invalid upgrade response: status code {code}")));
    }
    Ok(response.map(|body| body.map_err(Into::into).boxed_unsync()))
}

/// Asks a kubelet for SPDY. Returns the connection and the chosen inner protocol.
async fn dial(outbound: &Outbound, kubelet: &Server, path: &str, protocols: &[&str]) -> ApiResult<(Upgraded, String)> {
    let mut headers = HeaderMap::new();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(spdy::PROTOCOL));
    for protocol in protocols {
        headers.append(STREAM_PROTOCOL, HeaderValue::from_str(protocol).map_err(StatusError::internal)?);
    }
    let request = outgoing(&Method::POST, path, headers, Bytes::new())?;
    let response = outbound.send(kubelet, request, UPGRADE_TIMEOUT).await;
    let mut response = response.map_err(|error| StatusError::internal(format!("error sending request: {error}")))?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(refusal(response).await);
    }
    let chosen = response.headers().get(&STREAM_PROTOCOL).and_then(|value| value.to_str().ok());
    let chosen = chosen.unwrap_or_default().to_string();
    let upgraded = hyper::upgrade::on(&mut response).await.map_err(StatusError::internal)?;
    Ok((upgraded, chosen))
}

async fn refusal(response: Response<Incoming>) -> StatusError {
    let body = Limited::new(response.into_body(), MAX_MESSAGE).collect().await;
    let body = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_string()).unwrap_or_default();
    StatusError::internal(format!("unable to upgrade connection: {body}"))
}

/// Opens a SPDY connection to a kubelet.
///
/// # Errors
/// The kubelet cannot be reached or refuses.
pub(super) async fn session(outbound: &Outbound, kubelet: &Server, path: &str, protocol: &str) -> ApiResult<Session> {
    let (upgraded, _) = dial(outbound, kubelet, path, &[protocol]).await?;
    Ok(Session::client(TokioIo::new(upgraded)))
}

/// Connects a client that sends SPDY in binary WebSocket messages.
///
/// # Errors
/// The kubelet cannot be reached or refuses.
pub(super) async fn tunnel(call: KubeletCall<'_>, protocols: Vec<&str>) -> Answer {
    let KubeletCall { request, offer, kubelet, path } = call;
    let upgrade = upgrade_of(request.parts)?;
    let guard = Guard::new(&request.cluster.outbound, request.parts)?;
    let (upstream, chosen) = dial(&request.cluster.outbound, &kubelet, &path, &protocols).await?;
    let chosen = if chosen.is_empty() { protocols[0].to_string() } else { chosen };
    guard.spawn(async move {
        if let Some(client) = socket(upgrade).await {
            copy_messages(client, TokioIo::new(upstream)).await;
        }
    });
    Ok(offer.accept_tunnel(&chosen))
}

/// Copies between the messages of a WebSocket and the bytes of a connection, until either side ends.
async fn copy_messages(client: Socket, server: TokioIo<Upgraded>) {
    let (mut sink, mut messages) = client.split();
    let (mut input, mut output) = tokio::io::split(server);
    let receive = async {
        while let Some(Ok(message)) = messages.next().await {
            if message.is_close() || message.is_binary() && output.write_all(&message.into_data()).await.is_err() {
                break;
            }
            if output.flush().await.is_err() {
                break;
            }
        }
    };
    let send = async {
        let mut buffer = vec![0; BUFFER];
        while let Ok(count @ 1..) = input.read(&mut buffer).await {
            if sink.send(Message::Binary(Bytes::copy_from_slice(&buffer[..count]))).await.is_err() {
                return;
            }
        }
        close(&mut sink).await;
    };
    tokio::select! {
        () = receive => return,
        () = send => {}
    }
    drain(&mut messages).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn a_stream_holds_its_permit_until_it_ends() {
        let permits = Arc::new(Semaphore::new(1));
        let (parts, ()) = Request::new(()).into_parts();
        let guard = Guard::with_permit(permits.clone().try_acquire_owned().ok(), &parts).unwrap();
        let end = CancellationToken::new();
        guard.spawn(end.clone().cancelled_owned());
        tokio::task::yield_now().await;
        assert_eq!(permits.available_permits(), 0);

        end.cancel();
        assert!(tokio::time::timeout(Duration::from_secs(30), permits.acquire_owned()).await.is_ok());
    }
}
