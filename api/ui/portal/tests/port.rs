//! A port that stays taken between two portals, so that no other test gets it during a restart.

use std::net::{SocketAddr, TcpListener};

use kelson_portal::Portal;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A listening socket on the loopback interface.
pub struct Port(TcpListener);

impl Port {
    pub fn new() -> Port {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Port(listener)
    }

    pub fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// Serves a portal until the handle is aborted.
    pub fn serve(&self, portal: Portal) -> JoinHandle<()> {
        let listener = tokio::net::TcpListener::from_std(self.0.try_clone().unwrap()).unwrap();
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        tokio::spawn(async move {
            // Connections end with the portal.
            let _guard = guard;
            portal.serve(listener, stop).await.unwrap();
        })
    }
}
