//! The JSON gateway over WebSockets, as etcd offers it (grpc-websocket-proxy). Each message from the client is one line
//! of the request body; each line of the response becomes a message.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt, StreamExt, stream};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::Status;
use tonic::body::Body;

use super::Http1Connection;
use crate::connection_context::ConnectionContext;
use crate::endpoints::response;
use crate::grpc::body::RequestBody;
use crate::listener::Serves;
use crate::tls::PeerCertificates;

/// An accepted WebSocket, with the headers of its request.
pub(super) struct AcceptedWebSocket {
    upgrade: OnUpgrade,
    head: http::request::Parts,
}

/// Size of the read and write buffers, in bytes. A connection keeps them while it is open.
const BUFFER: usize = 8 << 10;
/// Version of the protocol in RFC 6455.
const VERSION: &str = "13";
/// Subprotocol that carries a token: browsers cannot set other headers.
const BEARER: &str = "Bearer";

/// Whether a request asks for a WebSocket on a path that supports it.
pub(super) fn is_wanted(shared: &ConnectionContext, request: &Request<Incoming>) -> bool {
    has_token(request.headers(), &CONNECTION, "upgrade")
        && has_token(request.headers(), &UPGRADE, "websocket")
        && matches!(shared.serves, Serves::Everything | Serves::Http)
        && shared.router.is_gateway_path(request.uri().path())
}

/// Value of `Sec-WebSocket-Accept` (RFC 6455, section 4.2.2).
fn accepted(key: &[u8]) -> String {
    let salted = [key, b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"].concat();
    STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &salted))
}

/// Whether a comma-separated header contains a token.
fn has_token(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    let mut words =
        headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(','));
    words.any(|other| other.trim().eq_ignore_ascii_case(word))
}

/// Accepts a WebSocket.
///
/// # Errors
/// The response to an invalid handshake.
pub(super) fn accept(
    mut request: Request<Incoming>,
) -> Result<(Response<Body>, AcceptedWebSocket), Box<Response<Body>>> {
    let refuse = |status: StatusCode, text: &'static str| {
        let mut refused = response::answer(status, response::TEXT, text);
        refused.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
        Err(Box::new(refused))
    };
    if request.method() != Method::GET {
        return refuse(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    }
    let headers = request.headers();
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY).filter(|_| has_token(headers, &SEC_WEBSOCKET_VERSION, VERSION))
    else {
        return refuse(StatusCode::BAD_REQUEST, "Bad Request\n");
    };
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let answers = response.headers_mut();
    answers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    answers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(proof) = HeaderValue::from_str(&accepted(key.as_bytes())) {
        answers.insert(SEC_WEBSOCKET_ACCEPT, proof);
    }
    if headers.get(SEC_WEBSOCKET_PROTOCOL).is_some_and(|value| value.as_bytes().starts_with(BEARER.as_bytes())) {
        answers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let (head, _) = request.into_parts();
    Ok((response, AcceptedWebSocket { upgrade, head }))
}

/// Returns the token: from the cookie `token`, or after `Bearer,` in the subprotocols.
fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let cookie = text(COOKIE).and_then(|cookies| cookies.split(';').find_map(|one| one.trim().strip_prefix("token=")));
    let protocol = || text(SEC_WEBSOCKET_PROTOCOL)?.split_once("Bearer,").map(|(_, token)| token.trim());
    HeaderValue::try_from(format!("{BEARER} {}", cookie.or_else(protocol)?)).ok()
}

/// Handles one request over a WebSocket.
pub(super) async fn serve(connection: &Http1Connection, accepted: AcceptedWebSocket) {
    let AcceptedWebSocket { upgrade, head } = accepted;
    let socket = match upgrade.await {
        Ok(socket) => socket,
        Err(error) => return tracing::debug!("a connection ended: {error}"),
    };
    let shared = &connection.shared;
    let most = shared.router.gateway().max_bytes();
    let config = WebSocketConfig::default().read_buffer_size(BUFFER).write_buffer_size(BUFFER);
    let config = config.max_message_size(Some(most)).max_frame_size(Some(most));
    let socket = WebSocketStream::from_raw_socket(TokioIo::new(socket), Role::Server, Some(config)).await;
    let (mut sink, mut messages) = socket.split();
    let (lines, body) = mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
    let body = stream::unfold(body, |mut body| async { Some((body.recv().await?, body)) });
    let is_stream = shared.router.gateway().takes_stream(head.uri.path());
    let receive = async {
        let mut lines = Some(lines);
        let mut is_asked = false;
        let shutdown = &shared.router.context().shutdown;
        loop {
            let message = tokio::select! {
                message = messages.next() => message,
                // There is no request to complete first.
                () = shutdown.cancelled(), if !is_asked => return,
            };
            let Some(Ok(message)) = message else { return };
            if !(message.is_text() || message.is_binary()) {
                continue;
            }
            is_asked = true;
            let mut line = BytesMut::from(message.into_data());
            line.extend_from_slice(b"\n");
            if let Some(open) = &lines {
                // The handler may have stopped reading.
                let _ = open.send(Ok(Frame::data(line.freeze()))).await;
            }
            // A unary request consists of one message.
            lines = lines.filter(|_| is_stream);
        }
    };
    let answer = async {
        let mut request = Request::new(RequestBody::Internal(Body::new(StreamBody::new(Box::pin(body)))));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = head.uri.clone();
        if let Some(token) = token(&head.headers) {
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        if let Some(peer) = head.extensions.get::<PeerCertificates>() {
            request.extensions_mut().insert(peer.clone());
        }
        let mut response = connection.route(request).await.into_body();
        // The gateway sends each line in its own frame.
        while let Some(Ok(frame)) = response.frame().await {
            let Ok(mut line) = frame.into_data() else { continue };
            line.truncate(line.trim_ascii_end().len());
            let Ok(text) = line.try_into() else { break };
            if sink.send(Message::Text(text)).await.is_err() {
                return;
            }
        }
        // The client may have disconnected.
        let _ = sink.close().await;
    };
    tokio::select! {
        () = receive => {}
        () = answer => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(HeaderName, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn a_handshake_is_answered_as_the_standard_has_it() {
        assert_eq!(accepted(b"dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }

    #[test]
    fn words_are_found_in_lists() {
        let headers = headers(&[(CONNECTION, "keep-alive, Upgrade"), (UPGRADE, "h2c")]);
        assert!(has_token(&headers, &CONNECTION, "upgrade"));
        assert!(!has_token(&headers, &UPGRADE, "websocket") && !has_token(&headers, &COOKIE, "upgrade"));
    }

    #[test]
    fn tokens_come_as_subprotocols_and_cookies() {
        let token = |pairs: &[_]| token(&headers(pairs)).map(|token| token.to_str().unwrap().to_owned());
        assert_eq!(token(&[(SEC_WEBSOCKET_PROTOCOL, "Bearer, abc.1")]), Some("Bearer abc.1".to_owned()));
        assert_eq!(token(&[(SEC_WEBSOCKET_PROTOCOL, "Bearer,abc")]), Some("Bearer abc".to_owned()));
        assert_eq!(token(&[(SEC_WEBSOCKET_PROTOCOL, "chat"), (AUTHORIZATION, "x")]), None);
        let both = [(COOKIE, "a=b; token=t"), (SEC_WEBSOCKET_PROTOCOL, "Bearer, abc")];
        assert_eq!(token(&both), Some("Bearer t".to_owned()));
    }
}
