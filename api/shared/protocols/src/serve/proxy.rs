//! Passes a connection on to an HTTP server, whose time limits then hold for the client too.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::time::{sleep, timeout};

use super::listener::configure;

/// Time for the last bytes after the server has ended the connection, or one side has failed.
const LINGER: Duration = Duration::from_secs(5);
/// Bytes that are copied at a time.
const BUFFER: usize = 8 << 10;

/// Copies both directions until both have ended, or shortly after the server has closed or reset its connection. A
/// client that ignores the end, or does not read, keeps nothing open.
pub async fn relay(client: TcpStream, server: TcpStream) {
    relay_with_linger(client, server, LINGER).await;
}

pub(super) async fn relay_with_linger(mut client: TcpStream, mut server: TcpStream, linger: Duration) {
    configure(&client);
    configure(&server);

    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let mut requests = pin!(copy(from_client, to_server, linger));
    let mut responses = pin!(copy(from_server, to_client, linger));

    tokio::select! {
        sent = &mut requests => match sent {
            Ok(()) => drop(responses.await),
            Err(_) => drop(timeout(linger, responses).await),
        },
        // Closing with unread input could destroy the last bytes.
        received = &mut responses => if received.is_ok() {
            drop(timeout(linger, requests).await);
        },
    }
}

/// Copies one direction to its end. A reset of the source ends it also while the target takes nothing.
async fn copy(mut source: ReadHalf<'_>, mut target: WriteHalf<'_>, linger: Duration) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER];

    loop {
        let length = source.read(&mut buffer).await?;
        if length == 0 {
            return target.shutdown().await;
        }

        let reset = async {
            let _ = source.ready(Interest::ERROR).await;
            sleep(linger).await;
        };
        tokio::select! {
            biased;
            written = target.write_all(&buffer[..length]) => written?,
            () = reset => return Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}
