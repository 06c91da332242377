//! A TCP proxy that delays both directions, like a link between zones. It needs neither root nor netem.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_timerfd::Delay;

use crate::connection_pool::LoadThread;

/// Most bytes of one read.
const CHUNK: usize = 64 << 10;
/// Most reads in transit in one direction of a connection. Beyond that the sender waits.
const MAX_IN_TRANSIT: usize = 1_024;

/// Ends with all its connections when it is dropped.
pub struct DelayProxy {
    pub address: SocketAddr,
    _thread: LoadThread,
}

impl DelayProxy {
    /// Listens on the loopback, and forwards to its port `target`.
    pub fn start(target: u16, delay: Duration) -> Result<DelayProxy> {
        let thread = LoadThread::start()?;
        let listener = thread.handle.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let address = listener.local_addr()?;
        thread.handle.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // An error closes both sockets, which reports it to the members.
                tokio::spawn(relay(client, target, delay));
            }
        });
        Ok(DelayProxy { address, _thread: thread })
    }
}

async fn relay(mut client: TcpStream, target: u16, delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::try_join!(forward(from_client, to_server, delay), forward(from_server, to_client, delay)).map(drop)
}

/// Reading continues while earlier bytes wait, so the delays of consecutive messages overlap.
async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let (sender, mut in_transit) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_IN_TRANSIT);
    let read = async move {
        let mut buffer = vec![0; CHUNK];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 || sender.send((Instant::now() + delay, buffer[..length].to_vec())).await.is_err() {
                return io::Result::Ok(());
            }
        }
    };
    let write = async move {
        // The runtime's timers would add up to 1 ms.
        let mut timer = Delay::new(Instant::now())?;
        while let Some((due, bytes)) = in_transit.recv().await {
            timer.reset(due);
            (&mut timer).await?;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn all_bytes_return_in_order_after_both_delays() {
        let delay = Duration::from_millis(40);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let proxy = DelayProxy::start(listener.local_addr().unwrap().port(), delay).unwrap();
        std::thread::spawn(move || {
            let (socket, _) = listener.accept().unwrap();
            io::copy(&mut &socket, &mut &socket).unwrap();
        });

        let sent = crate::data::value(1, 5 * CHUNK);
        let mut client = TcpStream::connect(proxy.address).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let began = Instant::now();
        client.write_all(&sent).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let mut received = vec![0];
        client.read_exact(&mut received).unwrap();
        assert!(began.elapsed() >= 2 * delay);
        client.read_to_end(&mut received).unwrap();
        assert!(received == sent);
    }
}
