//! WebSocket handshakes (RFC 6455).

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::header::{
    CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{Response, StatusCode};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use kelson_wire::kube::{Body, full};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};

use crate::status::{ApiResult, StatusError};

/// Maximum size of a message in bytes. kubectl sends at most 32 KiB.
const MAX_MESSAGE: usize = 1 << 20;
/// Size of the read and write buffers in bytes.
const BUFFER: usize = 32 << 10;
/// Maximum duration until the client ends a WebSocket that was closed.
const LINGER: Duration = Duration::from_secs(1);
/// Start of subprotocols that carry SPDY in binary messages.
const TUNNEL: &str = "SPDY/3.1+";

/// One WebSocket of a client.
pub(super) type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Values of a comma-separated header.
fn values<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|value| !value.is_empty())
}

/// Whether a request asks for another protocol.
pub(crate) fn is_upgrade(headers: &HeaderMap) -> bool {
    values(headers, &CONNECTION).any(|value| value.eq_ignore_ascii_case("upgrade")) && headers.contains_key(UPGRADE)
}

/// The handshake of a client.
pub(super) struct Offer {
    proof: HeaderValue,
    /// Subprotocols in the order of the client.
    protocols: Vec<String>,
}

impl Offer {
    /// `None` if the request asks for no WebSocket; an error if its handshake is malformed.
    pub fn of(headers: &HeaderMap) -> Option<ApiResult<Offer>> {
        if !values(headers, &UPGRADE).any(|value| value.eq_ignore_ascii_case("websocket")) {
            return None;
        }
        let key = headers.get(SEC_WEBSOCKET_KEY).filter(|_| values(headers, &SEC_WEBSOCKET_VERSION).any(|v| v == "13"));
        let Some(key) = key else {
            return Some(Err(StatusError::bad_request("the WebSocket handshake needs a key and version 13")));
        };
        let salted = [key.as_bytes(), b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"].concat();
        let proof = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &salted));
        let protocols = values(headers, &SEC_WEBSOCKET_PROTOCOL).map(String::from).collect();
        // Base64 is always a valid header value.
        Some(HeaderValue::try_from(proof).map_err(StatusError::internal).map(|proof| Offer { proof, protocols }))
    }

    /// The client's first subprotocol that `is_known` accepts. A client without any gets the empty one.
    ///
    /// # Errors
    /// None is known.
    pub fn choose(&self, is_known: impl Fn(&str) -> bool) -> ApiResult<&str> {
        if self.protocols.is_empty() {
            return Ok("");
        }
        let known = self.protocols.iter().find(|protocol| is_known(protocol));
        known.map(String::as_str).ok_or_else(|| {
            StatusError::bad_request(format!("no supported WebSocket subprotocol in [{}]", self.protocols.join(" ")))
        })
    }

    /// Protocols inside of SPDY, if the client wants to send SPDY in messages.
    pub fn tunnel(&self) -> Option<Vec<&str>> {
        let inner: Vec<_> = self.protocols.iter().filter_map(|protocol| protocol.strip_prefix(TUNNEL)).collect();
        (!inner.is_empty()).then_some(inner)
    }

    /// The response that accepts the WebSocket with a subprotocol; empty for none.
    pub fn accept(&self, protocol: &str) -> Response<Body> {
        let mut response = Response::new(full(""));
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_ACCEPT, self.proof.clone());
        if let (false, Ok(protocol)) = (protocol.is_empty(), HeaderValue::try_from(protocol)) {
            headers.insert(SEC_WEBSOCKET_PROTOCOL, protocol);
        }
        response
    }

    /// [`Offer::accept`] for a tunnel with this inner protocol.
    pub fn accept_tunnel(&self, inner: &str) -> Response<Body> {
        self.accept(&format!("{TUNNEL}{inner}"))
    }
}

/// The WebSocket of an accepted request. `None` if the client is gone.
pub(super) async fn socket(upgrade: OnUpgrade) -> Option<Socket> {
    let upgraded = upgrade.await.ok()?;
    let config = WebSocketConfig::default().read_buffer_size(BUFFER).write_buffer_size(BUFFER);
    let config = config.max_message_size(Some(MAX_MESSAGE)).max_frame_size(Some(MAX_MESSAGE));
    Some(WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config)).await)
}

/// Ends a WebSocket normally. client-go reports any other end as an error.
pub(super) async fn close(sink: &mut SplitSink<Socket, Message>) {
    let frame = CloseFrame { code: CloseCode::Normal, reason: "".into() };
    let _ = sink.send(Message::Close(Some(frame))).await;
}

/// Sends the messages of a queue until it ends, and then closes the connection.
pub(super) async fn send_all(sink: &mut SplitSink<Socket, Message>, queue: &mut mpsc::Receiver<Message>) {
    while let Some(message) = queue.recv().await {
        if sink.send(message).await.is_err() {
            return;
        }
    }
    close(sink).await;
}

/// Reads what the client still sends. A connection that is closed with unread data is reset.
pub(super) async fn drain(messages: &mut SplitStream<Socket>) {
    let drained = async { while let Some(Ok(_)) = messages.next().await {} };
    let _ = tokio::time::timeout(LINGER, drained).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proof_is_that_of_the_rfc() {
        let mut headers = HeaderMap::new();
        assert!(Offer::of(&headers).is_none());
        headers.insert(UPGRADE, HeaderValue::from_static("WebSocket"));
        assert!(Offer::of(&headers).unwrap().is_err());
        headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ=="));
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("a, SPDY/3.1+portforward.k8s.io, b"));
        let offer = Offer::of(&headers).unwrap().ok().unwrap();
        let accepted = offer.accept("a");
        assert_eq!(accepted.headers()[SEC_WEBSOCKET_ACCEPT], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        assert_eq!(offer.choose(|protocol| protocol == "b").ok(), Some("b"));
        assert!(offer.choose(|_| false).is_err());
        assert_eq!(offer.tunnel(), Some(vec!["portforward.k8s.io"]));
    }
}
