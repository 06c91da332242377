use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::*;
use crate::serve::proxy::relay_with_linger;

/// A client, a server, and the proxy between them.
async fn connect() -> (TcpStream, TcpStream, JoinHandle<()>) {
    let (client, from_client) = socket_pair().await;
    let (to_server, server) = socket_pair().await;
    (client, server, tokio::spawn(relay_with_linger(from_client, to_server, SHORT)))
}

#[tokio::test]
async fn a_client_that_ignores_the_end_keeps_nothing_open() {
    let (mut client, mut server, proxy) = connect().await;
    server.write_all(b"bye").await.unwrap();
    drop(server);
    in_time(proxy).await.unwrap();

    let mut received = String::new();
    client.read_to_string(&mut received).await.unwrap();
    assert_eq!(received, "bye");
}

#[tokio::test]
async fn a_client_that_does_not_read_stays_until_the_server_resets() {
    let (_client, mut server, mut proxy) = connect().await;
    assert!(outlives_the_limits(server.write_all(&vec![0; LARGE])).await);
    assert!(outlives_the_limits(&mut proxy).await);

    SockRef::from(&server).set_linger(Some(Duration::ZERO)).unwrap();
    drop(server);
    in_time(proxy).await.unwrap();
}

#[tokio::test]
async fn a_client_that_has_finished_sending_still_gets_its_response() {
    let (mut client, mut server, mut proxy) = connect().await;
    client.shutdown().await.unwrap();
    in_time(server.read_to_end(&mut Vec::new())).await.unwrap();
    assert!(outlives_the_limits(&mut proxy).await);

    server.write_u8(7).await.unwrap();
    assert_eq!(in_time(client.read_u8()).await.unwrap(), 7);
}
