//! Logs and watches in the messages of a WebSocket, as web pages and some client libraries ask for them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use futures_util::{SinkExt, StreamExt};
use http::Response;
use http_body_util::BodyExt;
use kelson_wire::kube::Body;
use tokio_tungstenite::tungstenite::{Error, Message};

use super::relay::{Guard, upgrade_of};
use super::websocket::{Offer, close, drain, is_upgrade, socket};
use crate::request::ApiRequest;
use crate::status::ApiResult;

const BINARY: &str = "binary.k8s.io";
const BASE64: &str = "base64.binary.k8s.io";

/// The response that accepts a WebSocket, or the unsent body if the request asks for none.
type Upgrade = Result<Response<Body>, Body>;

/// Accepts the WebSocket that a request asks for, and sends the body over it. Returns the body if it asks for none.
///
/// # Errors
/// The handshake is malformed or names no known subprotocol, or too many streams are open.
pub(crate) fn serve(request: &ApiRequest<'_>, body: Body) -> ApiResult<Upgrade> {
    let Some(offer) = Offer::of(&request.parts.headers) else { return Ok(Err(body)) };
    let offer = offer?;
    let protocol = offer.choose(|name| [BINARY, BASE64].contains(&name))?;
    let is_base64 = protocol == BASE64;
    let encode = move |data: &[u8]| match is_base64 {
        true => Message::text(STANDARD.encode(data)),
        false => Message::Binary(data.to_vec().into()),
    };
    // As upstream: an empty message shows the client that the connection works.
    let guard = Guard::new(&request.cluster.outbound, request.parts)?;
    send(request, guard, body, Some(encode(b"")), move |data| vec![encode(&data)])?;
    Ok(Ok(offer.accept(protocol)))
}

/// [`serve`] for the events of a watch, which are whole in each frame of the body. Each becomes one message.
///
/// # Errors
/// The handshake is malformed, or too many streams are open.
pub(crate) fn serve_events(request: &ApiRequest<'_>, events: Body, is_protobuf: bool) -> ApiResult<Upgrade> {
    let Some(offer) = Offer::of(&request.parts.headers).filter(|_| is_upgrade(&request.parts.headers)) else {
        return Ok(Err(events));
    };
    let offer = offer?;
    let guard = Guard::with_permit(request.cluster.outbound.watch_permit(), request.parts)?;
    send(request, guard, events, None, if is_protobuf { binary_events } else { text_events })?;
    Ok(Ok(offer.accept(offer.choose(|_| true)?)))
}

fn text_events(lines: Bytes) -> Vec<Message> {
    String::from_utf8_lossy(&lines).split_inclusive("}\n").map(Message::text).collect()
}

/// A message has its own length, so the four bytes before each event are left out.
fn binary_events(mut events: Bytes) -> Vec<Message> {
    let mut messages = Vec::new();
    while let Ok(length) = events.try_get_u32() {
        messages.push(Message::Binary(events.split_to(events.len().min(length as usize))));
    }
    messages
}

/// Sends `first`, and the messages for each frame of the body, once the connection is a WebSocket.
fn send(
    request: &ApiRequest<'_>,
    guard: Guard,
    mut body: Body,
    first: Option<Message>,
    encode: impl Fn(Bytes) -> Vec<Message> + Send + Sync + 'static,
) -> ApiResult<()> {
    let upgrade = upgrade_of(request.parts)?;
    guard.spawn(async move {
        let Some(client) = socket(upgrade).await else { return };
        let (mut sink, mut messages) = client.split();
        let copy = async {
            if let Some(first) = first {
                sink.send(first).await?;
            }
            while let Some(Ok(frame)) = body.frame().await {
                for message in frame.into_data().map(&encode).unwrap_or_default() {
                    sink.feed(message).await?;
                }
                sink.flush().await?;
            }
            close(&mut sink).await;
            Ok::<_, Error>(())
        };
        // What the client sends means nothing. It can end the WebSocket before the body ends.
        let ended = async { while let Some(Ok(_)) = messages.next().await {} };
        let is_complete = tokio::select! {
            copied = copy => copied.is_ok(),
            () = ended => false,
        };
        if is_complete {
            drain(&mut messages).await;
        }
    });
    Ok(())
}
