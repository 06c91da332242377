use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// How long anything in these tests may take.
const DEADLINE: Duration = Duration::from_secs(10);

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("done in time")
}

fn pair() -> (Session, Session, tokio::sync::mpsc::Receiver<Stream>) {
    let (client, server) = tokio::io::duplex(1 << 10);
    let (server, incoming) = Session::server(server);
    (Session::client(client), server, incoming)
}

#[tokio::test]
async fn streams_carry_data_in_both_directions() {
    let (client, _server, mut incoming) = pair();
    let text = Bytes::from(vec![b'x'; 100_000]);
    let (opened, accepted) = tokio::join!(client.open(&[("streamtype", "stdin"), ("port", "80")]), incoming.recv());
    let mut opened = opened.unwrap();
    let mut accepted = accepted.unwrap();
    assert_eq!((accepted.header("streamtype"), accepted.header("port"), accepted.header("x")), ("stdin", "80", ""));
    let send = async {
        opened.writer.write(text.clone()).await.unwrap();
        opened.writer.finish().await;
        opened.reader.read_all(1000).await
    };
    let echo = async {
        let received = accepted.reader.read_all(usize::MAX).await;
        accepted.writer.write("done".into()).await.unwrap();
        accepted.writer.finish().await;
        received
    };
    let (answer, received) = in_time(async { tokio::join!(send, echo) }).await;
    assert_eq!(answer, b"done");
    assert!(received == text);
}

#[tokio::test]
async fn a_slow_reader_stops_the_writer() {
    let (client, _server, mut incoming) = pair();
    let (opened, accepted) = tokio::join!(client.open(&[]), incoming.recv());
    let opened = opened.unwrap();
    let mut accepted = accepted.unwrap();
    let mut sent = 0;
    // Far less than 100 MB fits into the queues.
    while tokio::time::timeout(Duration::from_millis(200), opened.writer.write(vec![0; 32 << 10].into())).await.is_ok()
    {
        sent += 1;
        assert!(sent < 3_000);
    }
    let mut received = 0;
    while received < sent * (32 << 10) {
        received += in_time(accepted.reader.next()).await.unwrap().len();
    }
}

#[tokio::test]
async fn the_last_handle_closes_the_connection() {
    let (client, server, mut incoming) = pair();
    let (opened, accepted) = tokio::join!(client.open(&[]), incoming.recv());
    let mut accepted = accepted.unwrap();
    drop(opened);
    assert_eq!(in_time(accepted.reader.next()).await, None);
    drop((accepted, client));
    in_time(server.closed()).await;
    assert!(in_time(incoming.recv()).await.is_none());
}

#[tokio::test]
async fn pings_are_answered_and_rubbish_ends_the_connection() {
    let (mut raw, server) = tokio::io::duplex(1 << 10);
    let (server, _incoming) = Session::server(server);
    let ping = [0x80, 3, 0, 6, 0, 0, 0, 4, 0, 0, 0, 7];
    raw.write_all(&ping).await.unwrap();
    let mut answer = [0; 12];
    in_time(raw.read_exact(&mut answer)).await.unwrap();
    assert_eq!(answer, ping);
    raw.write_all(&[0x80, 3, 0, 1, 0, 0, 0, 4, 0, 0, 0, 1]).await.unwrap();
    in_time(server.closed()).await;
}
