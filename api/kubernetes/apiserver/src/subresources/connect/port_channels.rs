//! `portforward` over a WebSocket with two channels per port, as libraries other than client-go use it.
//!
//! Channel `2 * n` carries the data of port `n`, the next one its errors. Each starts with the port number, in two
//! bytes with the low one first.

use bytes::Bytes;
use futures_util::StreamExt;
use kelson_wire::spdy::{Closed, Session, StreamReader, StreamWriter};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;

use super::relay::{Guard, KubeletCall, session, upgrade_of};
use super::websocket::{drain, send_all, socket};
use crate::status::{Answer, ApiResult, StatusError};

/// Maximum number of ports of a WebSocket.
const MAX_PORTS: usize = 64;
/// Maximum number of messages that wait for a slow client.
const QUEUED_MESSAGES: usize = 8;
/// Protocol between the API server and kubelets.
const KUBELET_PROTOCOL: &str = "portforward.k8s.io";

/// Ports of the query, separated by commas.
fn parse(ports: &str) -> ApiResult<Vec<u16>> {
    let parsed: Result<Vec<u16>, _> = ports.split(',').map(|port| port.trim().parse::<u16>()).collect();
    match parsed {
        Ok(ports) if !ports.contains(&0) && ports.len() <= MAX_PORTS => Ok(ports),
        Ok(_) | Err(_) if ports.is_empty() => Err(StatusError::bad_request("query parameter \"port\" is required")),
        _ => Err(StatusError::bad_request(format!("unable to parse {ports:?} as a list of ports"))),
    }
}

/// Accepts the WebSocket and forwards its ports.
///
/// # Errors
/// The ports or the subprotocol are not valid, or the kubelet refuses.
pub(super) async fn serve(call: KubeletCall<'_>, ports: &str) -> Answer {
    let KubeletCall { request, offer, kubelet, path } = call;
    let name = offer.choose(|name| matches!(name, "channel.k8s.io" | "v4.channel.k8s.io"))?;
    let ports = parse(ports)?;
    let upgrade = upgrade_of(request.parts)?;
    let guard = Guard::new(&request.cluster.outbound, request.parts)?;
    let session = session(&request.cluster.outbound, &kubelet, &path, KUBELET_PROTOCOL).await?;
    guard.spawn(async move {
        let Some(client) = socket(upgrade).await else { return };
        let (mut sink, mut messages) = client.split();
        let (outgoing, mut queue) = mpsc::channel::<Message>(QUEUED_MESSAGES);
        let Ok(writers) = open(&session, &ports, &outgoing).await else { return };
        drop(outgoing);
        let receive = async {
            while let Some(Ok(message)) = messages.next().await {
                if message.is_close() {
                    return;
                }
                let data = message.into_data();
                let Some(channel) = data.first().filter(|channel| *channel % 2 == 0) else { continue };
                if let Some(writer) = writers.get(usize::from(channel / 2)) {
                    let _ = writer.write(data.slice(1..)).await;
                }
            }
        };
        tokio::select! {
            () = send_all(&mut sink, &mut queue) => {}
            () = receive => return,
        }
        drain(&mut messages).await;
    });
    Ok(offer.accept(name))
}

/// Opens the streams of each port. Their output goes to `outgoing`; the writers of their input are returned.
async fn open(session: &Session, ports: &[u16], outgoing: &mpsc::Sender<Message>) -> Result<Vec<StreamWriter>, Closed> {
    let mut writers = Vec::new();
    for (number, port) in (0u8..).zip(ports) {
        let text = port.to_string();
        let id = number.to_string();
        let headers = |kind| [("streamtype", kind), ("port", text.as_str()), ("requestid", id.as_str())];
        let error = session.open(&headers("error")).await?;
        let data = session.open(&headers("data")).await?;
        error.writer.finish().await;
        writers.push(data.writer);
        for (channel, reader) in [(number * 2, data.reader), (number * 2 + 1, error.reader)] {
            tokio::spawn(copy(channel, *port, reader, outgoing.clone()));
        }
    }
    Ok(writers)
}

async fn copy(channel: u8, port: u16, mut reader: StreamReader, outgoing: mpsc::Sender<Message>) {
    let message = |data: &[u8]| Message::Binary([&[channel], data].concat().into());
    let mut next = Some(Bytes::copy_from_slice(&port.to_le_bytes()));
    while let Some(data) = next {
        if outgoing.send(message(&data)).await.is_err() {
            return;
        }
        next = reader.next().await;
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn ports_are_checked() {
        assert_eq!(parse("80,81").ok(), Some(vec![80, 81]));
        for bad in ["", "0", "80,", "x", "70000"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
