//! Connections through a Konnectivity server. Each has a gRPC call of its own, whose packets carry its bytes.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use kelson_wire::grpc::{self, Call};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

use super::Tunnel;

const METHOD: &str = "/ProxyService/Proxy";
/// Bytes of a packet at most, and of the buffer in each direction.
const CHUNK: usize = 32 << 10;
/// Time that the server gets to confirm the end of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
const DIAL_REQUEST: i32 = 0;
const CLOSE_REQUEST: i32 = 2;
const CLOSE_RESPONSE: i32 = 3;
const DATA: i32 = 4;

/// Has at most one payload.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Packet {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(message, optional, tag = "2")]
    pub dial_request: Option<DialRequest>,
    #[prost(message, optional, tag = "3")]
    pub dial_response: Option<DialResponse>,
    #[prost(message, optional, tag = "4")]
    pub data: Option<Data>,
    /// A `CloseRequest` has the first field of `Data`.
    #[prost(message, optional, tag = "5")]
    pub close_request: Option<Data>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct DialRequest {
    #[prost(string, tag = "1")]
    pub protocol: String,
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(int64, tag = "3")]
    pub random: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct DialResponse {
    #[prost(string, tag = "1")]
    pub error: String,
    #[prost(int64, tag = "2")]
    pub connection: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Data {
    #[prost(int64, tag = "1")]
    pub connection: i64,
    #[prost(bytes = "bytes", tag = "3")]
    pub bytes: Bytes,
}

pub(super) async fn dial(socket: &str, address: &str) -> Result<Box<dyn Tunnel>, String> {
    let (packets, mut outgoing) = mpsc::channel(1);
    let random = rand::random_range(1..i64::MAX);
    let dial_request = Some(DialRequest { protocol: "tcp".into(), address: address.into(), random });
    let request = Packet { kind: DIAL_REQUEST, dial_request, ..Packet::default() };
    packets.send(grpc::frame(&request)).await.map_err(|error| error.to_string())?;
    let requests = stream::poll_fn(move |context| outgoing.poll_recv(context)).boxed();
    let mut call = Call::start(socket, METHOD, requests).await.map_err(|error| error.to_string())?;
    let answer = call.next::<Packet>().await.map_err(|error| error.to_string())?;
    let answer = answer.and_then(|packet| packet.dial_response).ok_or("dial closed")?;
    if !answer.error.is_empty() {
        return Err(answer.error);
    }
    let (near, far) = tokio::io::duplex(CHUNK);
    tokio::spawn(relay(call, packets, far, answer.connection));
    Ok(Box::new(near))
}

/// Copies in both directions until one side ends.
async fn relay(mut call: Call, packets: mpsc::Sender<Bytes>, local: DuplexStream, connection: i64) {
    let (mut reader, mut writer) = tokio::io::split(local);
    let send = async {
        loop {
            let mut chunk = BytesMut::with_capacity(CHUNK);
            let is_open = reader.read_buf(&mut chunk).await.is_ok_and(|length| length > 0);
            let data = Some(Data { connection, bytes: chunk.freeze() });
            let packet = match is_open {
                true => Packet { kind: DATA, data, ..Packet::default() },
                false => Packet { kind: CLOSE_REQUEST, close_request: data, ..Packet::default() },
            };
            if packets.send(grpc::frame(&packet)).await.is_err() || !is_open {
                break;
            }
        }
        tokio::time::sleep(CLOSE_TIMEOUT).await;
    };
    let receive = async {
        while let Ok(Some(packet)) = call.next::<Packet>().await
            && packet.kind != CLOSE_RESPONSE
        {
            // After the local side has ended, the rest is discarded.
            let _ = writer.write_all(&packet.data.unwrap_or_default().bytes).await;
        }
    };
    tokio::select! {
        () = send => {}
        () = receive => {}
    }
}
