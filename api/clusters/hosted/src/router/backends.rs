//! Chooses the member for a connection. Kubernetes takes about a minute to notice a lost machine, so the members of a
//! cluster are checked here for as long as it has connections.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use crate::names::port;
use crate::rpc::{self, StatusClient};

/// Time between two checks, the longest time of one, and the failures in a row until a member counts as down.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_TIMEOUT: Duration = Duration::from_millis(1500);
const MAX_FAILURES: usize = 2;

pub struct Backend {
    address: IpAddr,
    health: StatusClient,
    failures: AtomicUsize,
    /// Cancelled to end its connections, and replaced then.
    outage: Mutex<CancellationToken>,
}

impl Backend {
    pub fn outage(&self) -> CancellationToken {
        self.outage.lock().clone()
    }

    fn failures(&self) -> usize {
        self.failures.load(Ordering::Relaxed)
    }

    async fn check(self: Arc<Self>) {
        match rpc::get(&self.health, "/readyz", CHECK_TIMEOUT).await {
            Ok(_) => self.failures.store(0, Ordering::Relaxed),
            Err(_) => drop(self.failures.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

/// The members of one cluster, by the addresses of their pods.
#[derive(Default)]
pub struct Backends(Mutex<HashMap<IpAddr, Arc<Backend>>>);

impl Backends {
    /// Makes these the members, and ends the connections to pods that are gone.
    pub fn update(&self, pods: &[IpAddr]) {
        let mut known = self.0.lock();
        known.extract_if(|address, _| !pods.contains(address)).for_each(|(_, gone)| gone.outage().cancel());
        for &address in pods {
            known.entry(address).or_insert_with(|| {
                let health = StatusClient::new(address);
                Arc::new(Backend { address, health, failures: 0.into(), outage: Mutex::default() })
            });
        }
    }

    fn all(&self) -> Vec<Arc<Backend>> {
        self.0.lock().values().cloned().collect()
    }

    /// Connects to the healthiest of the `allowed` members, and then to that with the fewest connections. Each
    /// connection holds its backend, which counts them.
    pub async fn connect(&self, allowed: &[IpAddr]) -> Option<(TcpStream, Arc<Backend>)> {
        let mut backends = self.all();
        backends.retain(|backend| allowed.contains(&backend.address));
        backends.sort_by_cached_key(|backend| (backend.failures(), Arc::strong_count(backend)));
        for backend in backends {
            if let Ok(stream) = rpc::connect((backend.address, port::API).into()).await {
                return Some((stream, backend));
            }
        }
        None
    }

    /// Ends the connections of members that are down, if another one can take their clients.
    pub async fn check(&self) {
        let backends = self.all();
        if backends.len() < 2 {
            return;
        }
        join_all(backends.clone().into_iter().map(Backend::check)).await;
        if backends.iter().any(|backend| backend.failures() == 0) {
            for down in backends.iter().filter(|backend| backend.failures() >= MAX_FAILURES) {
                std::mem::take(&mut *down.outage.lock()).cancel();
            }
        }
    }
}
