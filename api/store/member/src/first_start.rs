//! Check before a member with an empty data directory starts: refuses it when its cluster has seen it before.
//!
//! This finds the usual case before anything is written. Where no other member answers in time the member starts, and
//! stops as soon as it meets one that has seen it: `kelson-raft` repeats the check whenever two members connect.

use std::future::{Future, pending};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kelson_etcd::Socket;
use kelson_raft::Dial;
use tokio::time::timeout;

use crate::cluster::ClusterIdentity;

/// How long the other members may take to answer, all together; as in etcd.
const PATIENCE: Duration = Duration::from_secs(1);
/// Pause after a connection could not be accepted, for instance because the process may open no more files.
const PAUSE: Duration = Duration::from_millis(10);

/// Refuses a member that has been part of its cluster before, so that its data must be lost.
///
/// # Errors
/// etcd's text, and what to do.
pub async fn check(founded: &ClusterIdentity, dial: &dyn Dial) -> Result<(), String> {
    let member = founded.member_id;
    let others = founded.members.iter().filter(|other| other.id != member).flat_map(|other| &other.peer_urls);
    let mut answers: FuturesUnordered<_> = others.map(|url| kelson_raft::discover_cluster(dial, url)).collect();
    let is_known = async {
        while let Some(answer) = answers.next().await {
            // Members tell the cluster their client URLs once they have joined.
            let joined = |other: &kelson_raft::Member| other.id == member && !other.client_urls.is_empty();
            if answer.is_ok_and(|found| found.members.iter().any(joined)) {
                return true;
            }
        }
        false
    };
    match timeout(PATIENCE, is_known).await {
        Ok(true) => Err(kelson_raft::already_bootstrapped(member)),
        Ok(false) | Err(_) => Ok(()),
    }
}

/// Closes every connection that arrives on these sockets until `asking` is done. Members that start at the same moment
/// ask each other, and a closed connection spares them a time-out.
pub async fn refusing_connections<T>(sockets: impl Iterator<Item = &Socket>, asking: impl Future<Output = T>) -> T {
    let turned_away = join_all(sockets.map(close_connections));
    let never = async {
        let _: Vec<()> = turned_away.await;
        pending().await
    };
    tokio::select! {
        done = asking => done,
        done = never => done,
    }
}

async fn close_connections(socket: &Socket) {
    loop {
        let closed = match socket {
            Socket::Tcp(listener) => listener.accept().await.map(drop),
            Socket::Unix(listener, _) => listener.accept().await.map(drop),
        };
        if closed.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use kelson_raft::{Dialing, Member};
    use tokio::net::TcpListener;

    use super::*;

    /// Fails to connect, or never gets an answer.
    struct Silent(bool);

    impl Dial for Silent {
        fn dial<'a>(&'a self, _: &'a str) -> Dialing<'a> {
            let waits = self.0;
            Box::pin(async move { if waits { pending().await } else { Err(io::ErrorKind::ConnectionRefused.into()) } })
        }
    }

    #[tokio::test]
    async fn members_that_do_not_answer_prevent_no_first_start() {
        let member = |id| Member { id, peer_urls: vec![format!("http://member{id}:2380")], ..Member::default() };
        let founded = ClusterIdentity {
            member_id: 1,
            cluster_id: 9,
            peer_urls: Vec::new(),
            members: vec![member(1), member(2), member(3)],
        };
        for waits in [false, true] {
            assert_eq!(check(&founded, &Silent(waits)).await, Ok(()));
        }
    }

    #[tokio::test]
    async fn connections_are_closed_meanwhile() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let asking = async {
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            let mut rest = Vec::new();
            tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut rest).await.unwrap_or(0)
        };
        assert_eq!(refusing_connections([Socket::Tcp(listener)].iter(), asking).await, 0);
    }
}
