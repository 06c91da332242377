use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::*;

/// Serves a connection on which the client has sent `text`.
async fn connect(limits: ConnectionLimits, budget: &ResponseBudget, text: &str) -> (TcpStream, JoinHandle<()>) {
    let (mut client, server) = socket_pair().await;
    client.write_all(text.as_bytes()).await.unwrap();
    (client, tokio::spawn(limits.serve_http1(server, service(budget), CancellationToken::new())))
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: flood\r\n\r\n")
}

#[tokio::test]
async fn a_connection_ends_before_within_and_between_requests() {
    let limits = ConnectionLimits { header_timeout: SHORT, ..PATIENT };

    for text in ["", "GET / HTTP/1.1\r\nho", "GET / HTTP/1.1\r\nhost: a\r\n\r\n"] {
        let (_client, served) = connect(limits, &ResponseBudget::default(), text).await;
        in_time(served).await.unwrap();
    }
}

#[tokio::test]
async fn an_unread_response_is_freed_at_its_deadline_and_an_unread_stream_after_a_stall() {
    let budget = ResponseBudget::default();

    for (path, send_timeout) in [("/list", LONG), ("/busy", SHORT)] {
        let (mut client, served) = connect(ConnectionLimits { send_timeout, ..PATIENT }, &budget, &get(path)).await;
        in_time(served).await.unwrap();

        assert_eq!(budget.total(), 0);
        assert!(client.read_to_end(&mut Vec::new()).await.is_err(), "the connection is reset");
    }
}

#[tokio::test]
async fn a_reader_that_trickles_does_not_extend_a_deadline() {
    let (mut client, _served) = connect(PATIENT, &ResponseBudget::default(), &get("/list")).await;
    let mut pace = tokio::time::interval(SHORT / 10);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    let mut received = 0;
    while let Ok(length @ 1..) = in_time(client.read(&mut [0; 32 << 10])).await {
        received += length;
        assert!(received < LARGE);
        pace.tick().await;
    }
}

#[tokio::test]
async fn a_quiet_stream_and_a_paused_upgraded_connection_stay_open() {
    let limits = ConnectionLimits { header_timeout: SHORT, idle_timeout: SHORT, send_timeout: SHORT, ..PATIENT };
    let (mut paused, _) = connect(limits, &ResponseBudget::default(), &get("/upgrade")).await;
    let (_watcher, quiet) = connect(limits, &ResponseBudget::default(), &get("/quiet")).await;

    assert!(outlives_the_limits(quiet).await);
    in_time(paused.read_exact(&mut vec![0; LARGE])).await.unwrap();
}

#[tokio::test]
async fn a_request_may_have_thousands_of_headers() {
    for (groups, expected) in [(9_000, "HTTP/1.1 200"), (10_000, "HTTP/1.1 431")] {
        let text = format!("GET / HTTP/1.1\r\nhost: a\r\n{}\r\n", "g: a\r\n".repeat(groups));
        let (mut client, _served) = connect(PATIENT, &ResponseBudget::default(), "").await;
        in_time(client.write_all(text.as_bytes())).await.unwrap();

        let mut status = [0; 12];
        in_time(client.read_exact(&mut status)).await.unwrap();
        assert_eq!(status, expected.as_bytes());
    }
}
