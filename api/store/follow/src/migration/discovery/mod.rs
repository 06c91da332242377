//! Gives relayed clients the URLs of the new members when they ask for etcd's members. Vault, Patroni and others
//! replace their endpoints by that list, and would go around the relay.
//! Membership changes are refused: they are meant for the new members, and could cost etcd its quorum.
//!
//! Connections with TLS are not changed: a relay that ended their TLS would hide the client's certificate from etcd.

mod gateway;
mod grpc;

use std::io::{self, Cursor};

use kelson_wire::http2::PREFACE;
use tokio::io::{AsyncReadExt, DuplexStream, join, split};

use crate::connection::Stream;

/// No method of HTTP/1 starts with these bytes of the preface of HTTP/2.
const SNIFFED_BYTES: usize = 3;

/// The error for a membership change, and its gRPC code.
const REFUSAL: &str =
    "this endpoint relays to etcd during a migration: to change etcd's members, connect to etcd itself";
const FAILED_PRECONDITION: u8 = 9;

/// Passes a connection without TLS on to `etcd`, until one side ends it.
pub(super) async fn filter(mut client: Stream, etcd: DuplexStream, urls: ClientUrls<'_>) -> io::Result<()> {
    let mut start = [0; SNIFFED_BYTES];
    client.read_exact(&mut start).await?;
    let (rest, responses) = split(client);
    let requests = Cursor::new(start).chain(rest);
    if PREFACE.starts_with(&start) {
        grpc::filter(requests, responses, etcd, urls).await
    } else {
        gateway::filter(join(requests, responses), etcd, urls).await.map_err(io::Error::other)
    }
}

/// Returns the client URLs of all new members; none to leave etcd's.
pub(super) type ClientUrls<'a> = &'a (dyn Fn() -> Vec<String> + Sync);

/// Distributes `urls` over the lists of etcd's members, so that each list has one and each URL is listed. IDs, names
/// and peer URLs stay etcd's, like the IDs in all other responses.
fn distribute(urls: &[String], members: usize) -> Vec<Vec<String>> {
    if urls.is_empty() || members == 0 {
        return Vec::new();
    }
    let mut lists = vec![Vec::new(); members];
    for index in 0..urls.len().max(members) {
        lists[index % members].push(urls[index % urls.len()].clone());
    }
    lists
}
