//! Passes the connections of clients to etcd byte for byte. TLS and authentication stay between the two.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kelson_etcd::Socket;
use kelson_wire::remote::RemoteOptions;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;

/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Buffer for each direction of a connection.
const BUFFER_BYTES: usize = 32 << 10;

type Stream = Either<TcpStream, UnixStream>;

/// Relays a connection for each permit; further ones wait. Dropping the future closes all of them.
pub(super) async fn relay(socket: &Socket, etcd: &RemoteOptions, permits: &Arc<Semaphore>) {
    let etcd = Arc::new(etcd.clone());
    let mut connections = JoinSet::new();
    loop {
        let Ok(mut client) = accept(socket).await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let permit = permits.clone().acquire_owned().await;
        while connections.try_join_next().is_some() {}

        let etcd = etcd.clone();
        connections.spawn(async move {
            let _permit = permit;
            for endpoint in &etcd.endpoints {
                if let Ok(Ok(mut server)) = timeout(etcd.connect_timeout, connect(endpoint)).await {
                    // The other side sees a failure as the end of its connection.
                    let _ =
                        tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES)
                            .await;
                    return;
                }
            }
        });
    }
}

async fn accept(socket: &Socket) -> io::Result<Stream> {
    match socket {
        Socket::Tcp(listener) => without_delay(listener.accept().await?.0),
        Socket::Unix(listener, _) => Ok(Either::Right(listener.accept().await?.0)),
    }
}

async fn connect(endpoint: &str) -> io::Result<Stream> {
    match endpoint.split_once("://").unwrap_or_default() {
        ("unix", path) => Ok(Either::Right(UnixStream::connect(path).await?)),
        (_, address) => without_delay(TcpStream::connect(address).await?),
    }
}

fn without_delay(stream: TcpStream) -> io::Result<Stream> {
    stream.set_nodelay(true)?;
    Ok(Either::Left(stream))
}
