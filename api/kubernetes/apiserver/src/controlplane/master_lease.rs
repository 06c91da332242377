//! Endpoints of the `kubernetes` Service: one for each live API server.
//!
//! Each API server keeps a key under a lease and writes the endpoints of all such keys, as the lease reconciler of
//! kube-apiserver does. The endpoint of a dead server disappears with its lease.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kelson_tree::{Value, json};
use kelson_wire::store::{ListOptions, Written};

use super::publish::publish;
use crate::server::ServerState;
use crate::{Config, Error, peers};

/// Where the keys are: `<address>:<port>`, or `<address>` from a kube-apiserver, whose port is taken to be one's own.
const PREFIX: &str = "/registry/masterleases/";
/// Shortest time without renewal after which an API server counts as gone, in seconds; upstream's.
const MIN_TTL: u64 = 15;
/// Name of the Service, its Endpoints and its first EndpointSlice.
const NAME: &str = "kubernetes";

/// Renews the lease of this API server, and brings the endpoints of the Service up to date.
///
/// # Errors
/// Those of the store.
pub async fn renew(gateway: &ServerState) -> Result<(), Error> {
    if gateway.has_left.load(Ordering::Relaxed) {
        return Ok(());
    }
    let config = &gateway.cluster.config;
    // Half an interval of delay is no death.
    let ttl = (config.keep_interval.as_secs() * 3 / 2).max(MIN_TTL);
    let lease = gateway.cluster.store.grant_lease(i64::try_from(ttl).unwrap_or(i64::MAX)).await?;
    let value = json!({
        "apiVersion": "v1", "kind": "Endpoints", "metadata": {}, "subsets": subsets(&groups(&[config.advertise])),
    });
    let expected = gateway.cluster.store.get(key(config)).await?.object.map_or(0, |object| object.mod_revision);
    // Only a predecessor on the same address can be in the way: the next renewal wins.
    gateway.cluster.store.put(key(config), value.to_bytes().into(), expected, lease).await?;
    peers::announce(gateway, lease).await?;
    write_endpoints(gateway).await
}

/// Takes this API server's endpoint away, for a clean end.
///
/// # Errors
/// Those of the store.
pub async fn leave(gateway: &ServerState) -> Result<(), Error> {
    gateway.has_left.store(true, Ordering::Relaxed);
    peers::withdraw(gateway).await?;
    if let Some(object) = gateway.cluster.store.get(key(&gateway.cluster.config)).await?.object
        && let Written::Done { .. } = gateway.cluster.store.delete(object.key, object.mod_revision).await?
    {
        write_endpoints(gateway).await?;
    }
    Ok(())
}

fn key(config: &Config) -> Bytes {
    format!("{PREFIX}{}", config.advertise).into()
}

/// Addresses by port and family: what one subset, or one slice, can hold.
type Groups = BTreeMap<(u16, bool), BTreeSet<IpAddr>>;

fn groups(servers: &[SocketAddr]) -> Groups {
    let mut groups = Groups::new();
    for server in servers {
        groups.entry((server.port(), server.is_ipv6())).or_default().insert(server.ip());
    }
    groups
}

async fn write_endpoints(gateway: &ServerState) -> Result<(), Error> {
    let leases = gateway.cluster.store.list(Bytes::from_static(PREFIX.as_bytes()), ListOptions::default()).await?;
    let own = gateway.cluster.config.advertise;
    let names = leases.objects.iter().filter_map(|object| std::str::from_utf8(&object.key[PREFIX.len()..]).ok());
    let servers: Vec<_> = names.filter_map(|name| address(name, own.port())).collect();
    let mut groups = groups(&servers);
    if groups.is_empty() {
        // The last one leaves: what describes the Service stays, without endpoints.
        groups.insert((own.port(), own.is_ipv6()), BTreeSet::new());
    }
    let endpoints = json!({
        "apiVersion": "v1", "kind": "Endpoints",
        "metadata": {
            "name": NAME, "namespace": "default", "labels": {"endpointslice.kubernetes.io/skip-mirror": "true"},
        },
        "subsets": subsets(&groups),
    });
    publish(&gateway.cluster, &gateway.cluster.core.endpoints.resource, endpoints, "the kubernetes Endpoints").await?;
    write_slices(gateway, &groups).await
}

/// The server that a key under [`PREFIX`] names.
fn address(name: &str, port: u16) -> Option<SocketAddr> {
    name.parse().ok().or_else(|| Some(SocketAddr::new(name.parse().ok()?, port)))
}

fn ports(port: u16) -> Value {
    json!([{"name": "https", "port": port, "protocol": "TCP"}])
}

fn subsets(groups: &Groups) -> Value {
    let subset = |((port, _), addresses): (&(u16, bool), &BTreeSet<IpAddr>)| {
        let addresses: Vec<_> = addresses.iter().map(|ip| json!({"ip": ip.to_string()})).collect();
        json!({"addresses": addresses, "ports": ports(*port)})
    };
    let mut used: Vec<_> = groups.iter().filter(|(_, addresses)| !addresses.is_empty()).collect();
    // Clients of kube-apiserver find the addresses in order.
    kelson_common::sort::by_key(&mut used, |&(_, addresses)| addresses.first());
    used.into_iter().map(subset).collect()
}

/// Writes one slice for each group, and removes those of groups that are gone.
async fn write_slices(gateway: &ServerState, groups: &Groups) -> Result<(), Error> {
    let slices = &gateway.cluster.core.endpoint_slices;
    let mut names = BTreeSet::new();
    for ((port, ipv6), addresses) in groups {
        let family = if *ipv6 { "IPv6" } else { "IPv4" };
        let name = match names.is_empty() {
            true => NAME.to_string(),
            false => format!("{NAME}-{}-{port}", family.to_ascii_lowercase()),
        };
        let addresses =
            addresses.iter().map(|ip| json!({"addresses": [ip.to_string()], "conditions": {"ready": true}}));
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"name": name, "namespace": "default", "labels": {"kubernetes.io/service-name": NAME}},
            "addressType": family, "endpoints": addresses.collect::<Vec<_>>(), "ports": ports(*port),
        });
        publish(&gateway.cluster, &slices.resource, slice, "the kubernetes EndpointSlice").await?;
        names.insert(name);
    }
    let ours = [format!("{NAME}-ipv4-"), format!("{NAME}-ipv6-")];
    for prefix in ours.map(|prefix| slices.resource.key("default", &prefix)) {
        for slice in slices.storage.cache.snapshot(prefix.as_bytes(), b"", 0).entries {
            if !names.contains(slice.name()) {
                gateway.cluster.store.delete(slice.key.clone(), slice.revision).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subsets_are_in_the_order_of_their_addresses() {
        let servers = ["10.0.0.2:1", "10.0.0.1:2"].map(|server| server.parse().unwrap());
        assert_eq!(subsets(&groups(&servers))[0]["addresses"][0]["ip"], "10.0.0.1");
    }

    #[test]
    fn keys_of_other_api_servers_are_read() {
        let read = |name| address(name, 6443).map(|address| address.to_string());
        assert_eq!(read("10.0.0.1:7443").as_deref(), Some("10.0.0.1:7443"));
        assert_eq!(read("[fd00::1]:7443").as_deref(), Some("[fd00::1]:7443"));
        assert_eq!(read("10.0.0.1").as_deref(), Some("10.0.0.1:6443"), "kube-apiserver's");
        assert_eq!(read("fd00::1").as_deref(), Some("[fd00::1]:6443"));
        assert_eq!(read("host"), None);
    }
}
