use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;

use super::*;
use crate::http2::connection::Socket;
use crate::http2::connection::fields::Block;
use crate::http2::frame::{HEAD, flag, kind};
use crate::http2::{DEFAULT_FRAME, Head, PREFACE};

/// A client that reads its connection, and never opens a window.
struct Client(DuplexStream);

impl Client {
    fn silent(limits: ConnectionLimits, budget: &ResponseBudget, capacity: usize) -> (Client, JoinHandle<()>) {
        let (near, far) = tokio::io::duplex(capacity);
        let connection = limits.http2_connection(Socket::plain(far), Box::new(service(budget)));
        (Client(near), tokio::spawn(async { drop(connection.await) }))
    }

    async fn connect(limits: ConnectionLimits, budget: &ResponseBudget) -> Client {
        let (mut client, _) = Client::silent(limits, budget, 1 << 20);
        client.0.write_all(PREFACE).await.unwrap();
        client.send(kind::SETTINGS, 0, 0, &[]).await;
        client
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let head = Head { length: payload.len(), kind, flags, stream };
        self.0.write_all(&[&head.bytes()[..], payload].concat()).await.unwrap();
    }

    async fn get(&mut self, stream: u32, path: &str, token: &str) {
        let mut block = Block::request(&http::Method::GET, &http::uri::Scheme::HTTPS, "server", path);
        block.add("authorization", token);

        let mut next = (kind::HEADERS, flag::END_STREAM);
        for piece in block.0.chunks(DEFAULT_FRAME) {
            self.send(next.0, next.1, stream, piece).await;
            next = (kind::CONTINUATION, 0);
        }
        self.send(kind::CONTINUATION, flag::END_HEADERS, stream, &[]).await;
    }

    /// The stream of the next frame of this kind.
    async fn next(&mut self, kind: u8) -> u32 {
        loop {
            let mut head = [0; HEAD];
            self.0.read_exact(&mut head).await.unwrap();
            let head = Head::read(&head).unwrap();
            self.0.read_exact(&mut vec![0; head.length]).await.unwrap();
            if head.kind == kind {
                return head.stream;
            }
        }
    }
}

#[tokio::test]
async fn a_connection_without_its_preface_ends() {
    let limits = ConnectionLimits { header_timeout: SHORT, ..PATIENT };

    for sent in [0, 5, PREFACE.len()] {
        let (mut client, served) = Client::silent(limits, &ResponseBudget::default(), 1 << 20);
        client.0.write_all(&PREFACE[..sent]).await.unwrap();
        in_time(served).await.unwrap();
    }
}

#[tokio::test]
async fn a_connection_ends_after_its_last_request_and_not_during_a_quiet_one() {
    let limits = ConnectionLimits { header_timeout: SHORT, idle_timeout: SHORT, send_timeout: SHORT, ..PATIENT };
    let mut client = Client::connect(limits, &ResponseBudget::default()).await;

    client.get(1, "/quiet", "").await;
    assert!(outlives_the_limits(client.next(kind::GOAWAY)).await);

    client.send(kind::RST_STREAM, 0, 1, &[0; 4]).await;
    in_time(client.next(kind::GOAWAY)).await;
    in_time(client.0.read_to_end(&mut Vec::new())).await.unwrap();
}

#[tokio::test]
async fn an_idle_connection_ends_also_if_its_client_reads_nothing() {
    let limits = ConnectionLimits { header_timeout: SHORT, idle_timeout: SHORT, ..PATIENT };
    let (mut client, served) = Client::silent(limits, &ResponseBudget::default(), PREFACE.len() + HEAD);

    client.0.write_all(PREFACE).await.unwrap();
    client.send(kind::SETTINGS, 0, 0, &[]).await;
    in_time(served).await.unwrap();
}

#[tokio::test]
async fn a_response_without_a_window_is_reset_and_the_connection_goes_on() {
    let budget = ResponseBudget::default();

    for (path, send_timeout) in [("/list", LONG), ("/busy", SHORT)] {
        let mut client = Client::connect(ConnectionLimits { send_timeout, ..PATIENT }, &budget).await;
        client.get(1, path, "").await;
        assert_eq!(in_time(client.next(kind::RST_STREAM)).await, 1);
        assert_eq!(budget.total(), 0);

        client.get(3, "/", "").await;
        assert_eq!(in_time(client.next(kind::HEADERS)).await, 3);
    }
}

#[tokio::test]
async fn a_token_of_half_a_megabyte_is_served() {
    let mut client = Client::connect(PATIENT, &ResponseBudget::default()).await;

    // More than a connection holds at a time.
    for stream in (1..40).step_by(2) {
        client.get(stream, "/", &"t".repeat(500_000)).await;
        assert_eq!(in_time(client.next(kind::DATA)).await, stream);
    }
}
