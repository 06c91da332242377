//! `exec` and `attach` over a WebSocket with numbered channels, translated to the SPDY streams of a kubelet.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::SplitStream;
use kelson_tree::{Value, json};
use kelson_wire::spdy::{Closed, Session, Stream};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;

use super::StreamOptions;
use super::relay::{Guard, KubeletCall, session, upgrade_of};
use super::websocket::{Socket, drain, send_all, socket};
use crate::status::{Answer, StatusError};

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const ERROR: u8 = 3;
const RESIZE: u8 = 4;
/// Followed by the number of a channel that the client closes.
const CLOSE: u8 = 255;

/// Maximum number of messages that wait for a slow client. Then the kubelet waits.
const QUEUED_MESSAGES: usize = 8;
/// Maximum size of the final status in bytes.
const MAX_STATUS: usize = 64 << 10;
/// Protocol between the API server and kubelets.
const KUBELET_PROTOCOL: &str = "v4.channel.k8s.io";

/// A subprotocol of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Protocol {
    /// Messages are text: the channel's digit and base64.
    is_base64: bool,
    /// The error channel ends with a `Status` object. Older versions send text, and only after a failure.
    has_status: bool,
}

impl Protocol {
    fn parse(name: &str) -> Option<Protocol> {
        let (is_base64, has_status) = match name {
            "" | "channel.k8s.io" => (false, false),
            "base64.channel.k8s.io" => (true, false),
            "v4.channel.k8s.io" | "v5.channel.k8s.io" => (false, true),
            "v4.base64.channel.k8s.io" => (true, true),
            _ => return None,
        };
        Some(Protocol { is_base64, has_status })
    }

    fn encode(self, channel: u8, data: &[u8]) -> Message {
        if self.is_base64 {
            return Message::text(format!("{channel}{}", STANDARD.encode(data)));
        }
        Message::Binary([&[channel], data].concat().into())
    }

    /// Channel and data of a message; `None` if it is malformed.
    fn decode(self, message: Message) -> Option<(u8, Bytes)> {
        let data = message.into_data();
        let channel = *data.first()?;
        if !self.is_base64 {
            return Some((channel, data.slice(1..)));
        }
        let channel = channel.checked_sub(b'0')?;
        STANDARD.decode(&data[1..]).ok().map(|decoded| (channel, decoded.into()))
    }

    /// Content of the error channel for a `Status`; `None` if there is nothing to say.
    fn status(self, status: Value) -> Option<Vec<u8>> {
        if self.has_status {
            return Some(status.to_string().into_bytes());
        }
        let is_failure = status["status"] == "Failure";
        is_failure.then(|| status["message"].as_str().unwrap_or_default().as_bytes().to_vec())
    }
}

/// Accepts the WebSocket. Problems with the kubelet are reported on the error channel, as upstream does.
///
/// # Errors
/// The client knows no common subprotocol, or too many streams are open.
pub(super) fn serve(call: KubeletCall<'_>, options: StreamOptions) -> Answer {
    let KubeletCall { request, offer, kubelet, path } = call;
    let name = offer.choose(|name| Protocol::parse(name).is_some())?;
    let protocol = Protocol::parse(name).unwrap_or(Protocol { is_base64: false, has_status: false });
    let upgrade = upgrade_of(request.parts)?;
    let outbound = request.cluster.outbound.clone();
    Guard::new(&outbound, request.parts)?.spawn(async move {
        let Some(client) = socket(upgrade).await else { return };
        let (mut sink, mut messages) = client.split();
        let (outgoing, mut queue) = mpsc::channel::<Message>(QUEUED_MESSAGES);
        let send = async move { send_all(&mut sink, &mut queue).await };
        let client = Client { protocol, outgoing };
        let received = &mut messages;
        let run = async move {
            // An empty message shows the client that the connection works. Sent with the handshake, it would arrive
            // before client-go has its streams, which then logs an error.
            let first = if options.stdout {
                STDOUT
            } else if options.stderr {
                STDERR
            } else {
                ERROR
            };
            let status = match session(&outbound, &kubelet, &path, KUBELET_PROTOCOL).await {
                Ok(session) => {
                    client.send(first, b"").await?;
                    translate(&client, received, &session, options).await?
                }
                Err(error) => error.to_value(),
            };
            match protocol.status(status) {
                Some(text) => client.send(ERROR, &text).await,
                None => Ok(()),
            }
        };
        let _ = tokio::join!(send, run);
        drain(&mut messages).await;
    });
    Ok(offer.accept(name))
}

/// The sending side of a client.
struct Client {
    protocol: Protocol,
    outgoing: mpsc::Sender<Message>,
}

impl Client {
    async fn send(&self, channel: u8, data: &[u8]) -> Result<(), Closed> {
        self.outgoing.send(self.protocol.encode(channel, data)).await.map_err(|_| Closed)
    }

    async fn copy(&self, channel: u8, stream: &mut Option<Stream>) -> Result<(), Closed> {
        let Some(stream) = stream else { return Ok(()) };
        while let Some(data) = stream.reader.next().await {
            self.send(channel, &data).await?;
        }
        Ok(())
    }
}

/// Copies until the kubelet has sent all output and the status, which is returned.
///
/// # Errors
/// The client is gone.
async fn translate(
    client: &Client,
    messages: &mut SplitStream<Socket>,
    session: &Session,
    options: StreamOptions,
) -> Result<Value, Closed> {
    let open = async |is_wanted: bool, kind: &str| match is_wanted {
        true => session.open(&[("streamtype", kind)]).await.map(Some),
        false => Ok(None),
    };
    let streams = async {
        let error = open(true, "error").await?;
        let stdin = open(options.stdin, "stdin").await?;
        let stdout = open(options.stdout, "stdout").await?;
        let stderr = open(options.stderr && !options.tty, "stderr").await?;
        let resize = open(options.tty, "resize").await?;
        Ok::<_, Closed>((error, stdin, stdout, stderr, resize))
    };
    // Streams stay whole until the end: dropping one direction would reset both.
    let Ok((Some(mut error), mut stdin, mut stdout, mut stderr, resize)) = streams.await else {
        return Ok(StatusError::internal("the kubelet closed the connection").to_value());
    };
    let output = async {
        let (stdout, stderr, status) = tokio::join!(
            client.copy(STDOUT, &mut stdout),
            client.copy(STDERR, &mut stderr),
            error.reader.read_all(MAX_STATUS),
        );
        stdout.and(stderr).map(|()| status)
    };
    let status = tokio::select! {
        status = output => status?,
        () = receive(client.protocol, messages, &mut stdin, &resize) => return Err(Closed),
    };
    let success = || json!({"metadata": {}, "status": "Success"});
    Ok(serde_json::from_slice(&status).unwrap_or_else(|_| success()))
}

/// Passes the client's input on until the client is gone.
async fn receive(
    protocol: Protocol,
    messages: &mut SplitStream<Socket>,
    stdin: &mut Option<Stream>,
    resize: &Option<Stream>,
) {
    while let Some(Ok(message)) = messages.next().await {
        if message.is_close() {
            return;
        }
        if !(message.is_binary() || message.is_text()) {
            continue;
        }
        let Some((channel, data)) = protocol.decode(message) else { return };
        let target = match channel {
            STDIN => &*stdin,
            RESIZE => resize,
            CLOSE if data.first() == Some(&STDIN) => {
                if let Some(stdin) = stdin.take() {
                    stdin.writer.finish().await;
                }
                continue;
            }
            _ => continue,
        };
        if let Some(target) = target {
            // A process that does not read its input may still have output.
            let _ = target.writer.write(data).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_a_channel() {
        for name in ["v5.channel.k8s.io", "base64.channel.k8s.io"] {
            let protocol = Protocol::parse(name).unwrap();
            let message = protocol.encode(STDERR, b"text");
            assert_eq!(message.is_text(), protocol.is_base64);
            assert_eq!(protocol.decode(message), Some((STDERR, "text".into())));
            assert_eq!(protocol.decode(Message::text("")), None);
        }
        assert_eq!(Protocol::parse("v6.channel.k8s.io"), None);
    }

    #[test]
    fn old_clients_get_text_after_failures_only() {
        let old = Protocol::parse("").unwrap();
        assert_eq!(old.status(json!({"status": "Success"})), None);
        assert_eq!(old.status(json!({"status": "Failure", "message": "why"})), Some(b"why".to_vec()));
        let new = Protocol::parse("v4.channel.k8s.io").unwrap();
        assert_eq!(new.status(json!({"status": "Success"})), Some(br#"{"status":"Success"}"#.to_vec()));
    }
}
