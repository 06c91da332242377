//! The keys by which API servers find each other. kube-apiserver reads and writes the same ones.

use std::net::SocketAddr;

use bytes::Bytes;
use kelson_tree::{Value, json};
use kelson_wire::store::{ListOptions, StoreError};

use crate::object::text_at;
use crate::protobuf;
use crate::server::ServerState;

/// The identity of a server follows.
const PREFIX: &str = "/registry/peerserverleases/";
/// Peers beyond this number are ignored.
const MAX_PEERS: usize = 64;

/// The key of a peer.
pub(super) struct PeerEndpoint {
    pub id: String,
    pub address: SocketAddr,
    /// Changes whenever the peer renews its key, and so also when it starts.
    pub revision: i64,
}

/// Writes the key of this server, which ends with `lease`.
pub(crate) async fn announce(gateway: &ServerState, lease: i64) -> Result<(), StoreError> {
    let Some((id, address)) = &gateway.peers.own else { return Ok(()) };
    let value = json!({
        "apiVersion": "v1", "kind": "Endpoints", "metadata": {"labels": {"apiserverIdentity": id}},
        "subsets": [{
            "addresses": [{"ip": address.ip().to_string()}],
            "ports": [{"name": "https", "port": address.port(), "protocol": "TCP"}],
        }],
    });
    let store = &gateway.cluster.store;
    let expected = store.get(key(id)).await?.object.map_or(0, |object| object.mod_revision);
    store.put(key(id), value.to_bytes().into(), expected, lease).await.map(drop)
}

/// Deletes the key of this server.
pub(crate) async fn withdraw(gateway: &ServerState) -> Result<(), StoreError> {
    if let Some((id, _)) = &gateway.peers.own
        && let Some(object) = gateway.cluster.store.get(key(id)).await?.object
    {
        gateway.cluster.store.delete(object.key, object.mod_revision).await?;
    }
    Ok(())
}

/// The keys of the other servers.
pub(super) async fn list(gateway: &ServerState) -> Result<Vec<PeerEndpoint>, StoreError> {
    let listed = gateway.cluster.store.list(key(""), ListOptions::default()).await?;
    let endpoints = listed.objects.iter().filter_map(|object| {
        let id = String::from_utf8_lossy(object.key.get(PREFIX.len()..)?).into_owned();
        Some(PeerEndpoint { id, address: address_in(&object.value)?, revision: object.mod_revision })
    });
    let is_other = |peer: &PeerEndpoint| gateway.peers.own.as_ref().is_none_or(|(id, _)| *id != peer.id);
    Ok(endpoints.filter(is_other).take(MAX_PEERS).collect())
}

fn key(id: &str) -> Bytes {
    format!("{PREFIX}{id}").into()
}

/// kube-apiserver stores protobuf.
fn address_in(stored: &[u8]) -> Option<SocketAddr> {
    let endpoints: Value = serde_json::from_slice(stored).ok().or_else(|| protobuf::decode(stored).ok())?;
    let port = endpoints.pointer("/subsets/0/ports/0/port")?.as_u64()?.try_into().ok()?;
    Some(SocketAddr::new(text_at(&endpoints, "/subsets/0/addresses/0/ip").parse().ok()?, port))
}
