//! Clients that compress their requests.

use std::io::{Read, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, Response};
use kelson_etcd::ServerOptions;
use kelson_wire::pb::etcdserverpb::watch_request::RequestUnion;
use kelson_wire::pb::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Status};

use crate::harness::{Server, within};

const GZIP: &str = "gzip";

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

/// A compressed message with its gRPC prefix.
fn compressed(message: &[u8]) -> Vec<u8> {
    let message = gzip(message);
    [&[1][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}

/// The first message of a body, and whether it was compressed.
fn first<T: Message + Default>(body: &[u8]) -> (T, bool) {
    let (prefix, rest) = body.split_at(5);
    let message = &rest[..u32::from_be_bytes(prefix[1..].try_into().unwrap()) as usize];
    let mut plain = Vec::new();
    match prefix[0] {
        0 => plain.extend(message),
        _ => _ = GzDecoder::new(message).read_to_end(&mut plain).unwrap(),
    }
    (T::decode(&plain[..]).unwrap(), prefix[0] == 1)
}

/// A client that sets the message encoding of its calls.
struct Client {
    requests: h2::client::SendRequest<Bytes>,
    connection: tokio::task::JoinHandle<()>,
}

impl Client {
    async fn connect(server: &Server) -> Self {
        let stream = TcpStream::connect(&server.address).await.unwrap();
        let builder = h2::client::Builder::new()
            .initial_window_size(1 << 24)
            .initial_connection_window_size(1 << 24)
            .handshake(stream)
            .await;
        let (requests, connection) = builder.unwrap();
        Self { requests, connection: tokio::spawn(async move { _ = connection.await }) }
    }

    async fn begin(&mut self, path: &str, encoding: &str, body: &[u8], ends: bool) -> Begun {
        let request = http::Request::post(format!("http://etcd/etcdserverpb.{path}"))
            .header("content-type", "application/grpc")
            .header("grpc-encoding", encoding)
            .header("grpc-accept-encoding", "gzip");
        let (response, mut send) = self.requests.send_request(request.body(()).unwrap(), false).unwrap();
        send.send_data(Bytes::copy_from_slice(body), ends).unwrap();
        Begun { response: within("a head", response).await.unwrap(), _send: send }
    }

    /// Returns the headers or trailers with the status, the encoding of the response, and the body.
    async fn ask(&mut self, path: &str, encoding: &str, body: &[u8]) -> (HeaderMap, Option<String>, Vec<u8>) {
        let (head, mut stream) = self.begin(path, encoding, body, true).await.response.into_parts();
        let encoding_header = head.headers.get("grpc-encoding").map(|value| value.to_str().unwrap().to_owned());
        let mut body = Vec::new();
        while let Some(data) = within("data", stream.data()).await {
            body.extend_from_slice(&data.unwrap());
        }
        let trailers = within("trailers", stream.trailers()).await.unwrap();
        (trailers.unwrap_or(head.headers), encoding_header, body)
    }

    async fn refused(&mut self, path: &str, encoding: &str, body: &[u8]) -> (Code, String, HeaderMap) {
        let (headers, ..) = self.ask(path, encoding, body).await;
        let status = Status::from_header_map(&headers).expect("a status");
        (status.code(), status.message().to_owned(), headers)
    }
}

struct Begun {
    response: Response<h2::RecvStream>,
    _send: h2::SendStream<Bytes>,
}

#[tokio::test]
async fn compressed_calls_get_compressed_responses() {
    let server = Server::start(ServerOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let put = PutRequest { key: "a".into(), value: vec![b'x'; 100_000].into(), ..Default::default() };
    let (_, _, body) = client.ask("KV/Put", GZIP, &compressed(&put.encode_to_vec())).await;
    assert_eq!(first::<PutResponse>(&body).0.header.unwrap().revision, 2);
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let (status, encoding, body) = client.ask("KV/Range", GZIP, &compressed(&range.encode_to_vec())).await;
    let (answer, is_compressed) = first::<RangeResponse>(&body);
    assert_eq!((&status["grpc-status"], encoding.as_deref()), (&"0".parse().unwrap(), Some(GZIP)));
    assert!(is_compressed && body.len() < 10_000 && answer.kvs[0].value == put.value);
    // A client that accepts compression but sends plain messages gets plain responses.
    let plain = [&[0, 0, 0, 0, 3][..], &range.encode_to_vec()].concat();
    for encoding in ["identity", GZIP] {
        let (_, encoding_header, body) = client.ask("KV/Range", encoding, &plain).await;
        assert_eq!((encoding_header.is_some(), first::<RangeResponse>(&body).1), (encoding == GZIP, encoding == GZIP));
    }
    client.connection.abort();
    server.stop().await;
}

#[tokio::test]
async fn a_compressed_watch_delivers_events_immediately() {
    let server = Server::start(ServerOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut watch = client.begin("Watch/Watch", GZIP, &compressed(&create.encode_to_vec()), false).await;
    let mut next =
        async || first::<WatchResponse>(&within("data", watch.response.body_mut().data()).await.unwrap().unwrap()).0;
    assert!(next().await.created);
    for revision in 2..5 {
        let put = PutRequest { key: "a".into(), ..Default::default() };
        client.ask("KV/Put", GZIP, &compressed(&put.encode_to_vec())).await;
        assert_eq!(next().await.events[0].kv.as_ref().unwrap().mod_revision, revision);
    }
    client.connection.abort();
    server.stop().await;
}

/// The second request is small when compressed and would decompress to 100 MiB.
#[tokio::test]
async fn a_message_that_is_too_large_when_decompressed_is_refused() {
    let server = Server::start(ServerOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let put = PutRequest { key: "a".into(), value: vec![0; 1_800_000].into(), ..Default::default() };
    let (code, text, _) = client.refused("KV/Put", GZIP, &compressed(&put.encode_to_vec())).await;
    assert_eq!((code, text.as_str()), (Code::InvalidArgument, "etcdserver: request is too large"));
    let (code, text, _) = client.refused("KV/Put", GZIP, &compressed(&vec![0; 100 << 20])).await;
    let expected = "grpc: received message after decompression larger than max 2097152";
    assert_eq!((code, text.as_str()), (Code::ResourceExhausted, expected));
    client.connection.abort();
    server.stop().await;
}

#[tokio::test]
async fn invalid_compressed_messages_are_refused() {
    let server = Server::start(ServerOptions::default()).await;
    let mut client = Client::connect(&server).await;
    let (code, text, headers) = client.refused("KV/Range", "snappy", b"\x01\0\0\0\x01x").await;
    assert_eq!(
        (code, text.as_str()),
        (Code::Unimplemented, r#"grpc: Decompressor is not installed for grpc-encoding "snappy""#)
    );
    assert_eq!(headers["grpc-accept-encoding"], GZIP);
    let (code, ..) = client.refused("KV/Range", GZIP, b"\x01\0\0\0\x01x").await;
    assert_eq!(code, Code::Internal);
    let (code, text, _) = client.refused("KV/Range", "identity", b"\x01\0\0\0\x01x").await;
    assert_eq!((code, text.as_str()), (Code::Internal, "grpc: compressed flag set with identity or empty encoding"));
    client.connection.abort();
    server.stop().await;
}

#[tokio::test]
async fn metrics_are_compressed_for_prometheus() {
    let server = Server::start(ServerOptions::default()).await;
    let mut stream = TcpStream::connect(&server.address).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: etcd\r\nAccept-Encoding: deflate, gzip\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut answer = Vec::new();
    within("a page", stream.read_to_end(&mut answer)).await.unwrap();
    let end = answer.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
    assert!(String::from_utf8_lossy(&answer[..end]).contains("content-encoding: gzip"));
    let mut page = String::new();
    GzDecoder::new(&answer[end..]).read_to_string(&mut page).unwrap();
    assert!(page.contains("\netcd_server_has_leader 1\n"));
    server.stop().await;
}
