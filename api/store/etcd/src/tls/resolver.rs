//! Lookups of the names of other members.
//!
//! A lookup cannot be cancelled, and blocks for many seconds if a name server is silent. On the blocking threads of a
//! runtime it would delay the end of the node, and repeated dials would take the threads that flush the state.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

use parking_lot::Mutex;
use tokio::sync::watch;

/// Most lookups at a time. Each has a thread.
const MAX_LOOKUPS: usize = 64;

/// The result of a lookup; `None` while it runs.
type Answer = Option<Result<Vec<SocketAddr>, String>>;
type Resolve = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Running lookups by address. Callers with the same address share one.
static RUNNING: Mutex<BTreeMap<String, watch::Receiver<Answer>>> = Mutex::new(BTreeMap::new());

/// Resolves `host:port`.
pub(super) async fn lookup(address: &str) -> io::Result<Vec<SocketAddr>> {
    match address.parse() {
        Ok(literal) => Ok(vec![literal]),
        Err(_) => lookup_with(address, |address| Ok(address.to_socket_addrs()?.collect())).await,
    }
}

async fn lookup_with(address: &str, resolve: Resolve) -> io::Result<Vec<SocketAddr>> {
    let mut answer = join_or_start(address, resolve)?;
    let found = answer.wait_for(Option::is_some).await.map_err(io::Error::other)?.clone();
    found.unwrap_or(Ok(Vec::new())).map_err(io::Error::other)
}

fn join_or_start(address: &str, resolve: Resolve) -> io::Result<watch::Receiver<Answer>> {
    let mut running = RUNNING.lock();
    if let Some(answer) = running.get(address) {
        return Ok(answer.clone());
    }
    if running.len() >= MAX_LOOKUPS {
        return Err(io::Error::other("too many lookups are unanswered: check the name servers of /etc/resolv.conf"));
    }

    let (sender, answer) = watch::channel(None);
    let name = address.to_owned();
    std::thread::Builder::new().name("kelson-lookup".to_owned()).spawn(move || {
        let found = resolve(&name).map_err(|error| error.to_string());
        RUNNING.lock().remove(&name);
        sender.send_replace(Some(found));
    })?;
    running.insert(address.to_owned(), answer.clone());
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn names_and_addresses_are_resolved() {
        assert_eq!(lookup("[::1]:7").await.unwrap(), ["[::1]:7".parse().unwrap()]);
        assert!(lookup("localhost:7").await.unwrap().iter().any(|found| found.ip().is_loopback()));
        assert!(lookup("localhost").await.is_err(), "it has no port");
    }

    #[tokio::test]
    async fn abandoned_and_new_callers_share_one_lookup() {
        static SILENCE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
        let resolve: Resolve = |_| {
            LOOKUPS.fetch_add(1, Ordering::Relaxed);
            drop(SILENCE.blocking_lock());
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], 7))])
        };

        let silence = SILENCE.lock().await;
        for _ in 0..2 * MAX_LOOKUPS {
            assert!(lookup_with("member.test:7", resolve).now_or_never().is_none());
        }
        let (found, ()) = tokio::join!(biased; lookup_with("member.test:7", resolve), async { drop(silence) });

        assert_eq!((found.unwrap().len(), LOOKUPS.load(Ordering::Relaxed)), (1, 1));
    }
}
