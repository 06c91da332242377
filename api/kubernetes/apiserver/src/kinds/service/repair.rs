//! Brings allocations into line with the Services: adds those that are missing, and frees those that have leaked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use kelson_tree::Value;
use kelson_wire::store::{BackendError, ListOptions};
use tokio::time::Instant;

use super::cluster_ips;
use super::held::{Held, Owner, Record, longest_write};
use super::node_ports::{self, Bitmap, RECORDS};
use crate::cluster::ClusterState;
use crate::json_scan;

/// Time after which a round runs although no cached object has changed. The node ports have no cache.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(180);

/// What the repair remembers between its rounds.
#[derive(Default)]
pub(crate) struct Repair {
    /// The changes of Services and IPAddresses before the last round, and its time, if it left nothing to do.
    settled_at: Option<([u64; 2], Instant)>,
    /// Since when each allocated port has been without a Service.
    unused_ports: BTreeMap<u16, Instant>,
}

/// The first Service that has each address and port.
#[derive(Default)]
struct Owners {
    addresses: BTreeMap<IpAddr, Owner>,
    ports: BTreeMap<u16, Owner>,
    /// Whether all Services could be decoded.
    is_complete: bool,
}

impl Owners {
    fn of(cluster: &ClusterState) -> Owners {
        let services = &cluster.core.services;
        let snapshot = services.storage.cache.snapshot(services.resource.prefix("").as_bytes(), b"", 0);
        let mut owners = Owners { is_complete: snapshot.undecodable.is_empty(), ..Owners::default() };
        for entry in snapshot.entries.iter().rev() {
            let text = entry.object_bytes();
            let spec = json_scan::member(&text, 0, "spec").and_then(|spec| serde_json::from_slice(&text[spec]).ok());
            let held = Held::of(&spec.unwrap_or(Value::Null));
            let owner = Owner { namespace: entry.namespace().into(), name: entry.name().into() };
            owners.addresses.extend(held.addresses.into_iter().map(|address| (address, owner.clone())));
            owners.ports.extend(held.ports.into_iter().map(|port| (port, owner.clone())));
        }
        owners
    }
}

impl Repair {
    /// Runs one round, if there may be something to do.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn run(&mut self, cluster: &ClusterState) -> Result<(), BackendError> {
        let core = &cluster.core;
        let changes = [&core.services, &core.ip_addresses].map(|served| served.storage.cache.changes());
        if self.settled_at.is_some_and(|(seen, time)| seen == changes && time.elapsed() < MAX_PAUSE) {
            return Ok(());
        }
        self.settled_at = None;
        // The Services must be at least as new as the bitmap: a port that is released later makes its write fail.
        let bitmap = Bitmap::read(cluster).await?;
        if core.services.storage.cache.wait_current(&*cluster.store).await.is_err() {
            return Ok(());
        }
        let owners = Owners::of(cluster);
        let are_ports_settled = match bitmap {
            Some(bitmap) => self.ports(cluster, bitmap, &owners).await?,
            None => true,
        };
        if addresses(cluster, &owners).await? && are_ports_settled {
            self.settled_at = Some((changes, Instant::now()));
        }
        Ok(())
    }

    /// Returns whether nothing is left to do.
    async fn ports(
        &mut self,
        cluster: &ClusterState,
        mut bitmap: Bitmap,
        owners: &Owners,
    ) -> Result<bool, BackendError> {
        let now = Instant::now();
        let (first, last) = cluster.config.node_ports;
        let unused = bitmap.ports.iter().filter(|port| owners.is_complete && !owners.ports.contains_key(port));
        self.unused_ports = unused.map(|port| (*port, self.unused_ports.get(port).copied().unwrap_or(now))).collect();
        let is_leaked =
            |port: &u16| self.unused_ports.get(port).is_some_and(|since| now - *since >= longest_write(cluster));
        let used = owners.ports.keys().filter(|port| (first..=last).contains(port));
        let wanted: BTreeSet<u16> = bitmap.ports.iter().filter(|port| !is_leaked(port)).chain(used).copied().collect();
        if wanted != bitmap.ports || !bitmap.fits {
            bitmap.ports = wanted;
            if !bitmap.write(cluster).await? {
                return Ok(false);
            }
        }
        self.unused_ports.retain(|port, _| bitmap.ports.contains(port));
        let mut missing = owners.ports.clone();
        for object in cluster.store.list(Bytes::from_static(RECORDS.as_bytes()), ListOptions::default()).await?.objects
        {
            // The first release had keys with a protocol, such as `tcp-30080`.
            let is_obsolete = match String::from_utf8_lossy(&object.key[RECORDS.len()..]).parse::<u16>() {
                Ok(port) if missing.remove(&port).is_some() => false,
                Ok(port) => {
                    Record::parse(&object.value).is_abandoned(cluster, |held| held.ports.contains(&port)).await?
                }
                Err(_) => true,
            };
            if is_obsolete {
                cluster.store.try_delete(object.key, object.mod_revision).await?;
            }
        }
        let _turn = cluster.node_ports.lock().await;
        for (port, owner) in missing {
            if owner.holds(cluster).await?.is_some_and(|held| held.ports.contains(&port)) {
                node_ports::record(cluster, &owner, port).await?;
            }
        }
        Ok(self.unused_ports.is_empty())
    }
}

/// Returns whether nothing is left to do. The store confirms what the caches suggest.
async fn addresses(cluster: &ClusterState, owners: &Owners) -> Result<bool, BackendError> {
    let mut is_settled = true;
    let mut missing = owners.addresses.clone();
    for entry in cluster.core.ip_addresses.storage.entries("") {
        let Ok(address) = entry.name().parse() else { continue };
        let stored = entry.object();
        let user = missing.remove(&address);
        let record = Record::parse(&stored);
        let is_managed = record.0["metadata"]["labels"][cluster_ips::MANAGED_BY.0] == cluster_ips::MANAGED_BY.1;
        let named = record.owner();
        match user {
            Some(user) if is_managed && named.as_ref() == Some(&user) => {}
            Some(user) => {
                let is_shared = match named.filter(|named| *named != user) {
                    Some(other) => other.holds(cluster).await?.is_none_or(|held| held.addresses.contains(&address)),
                    None => false,
                };
                if !is_shared {
                    restore(cluster, &user, address, entry.revision).await?;
                }
            }
            None if cluster_ips::is_leaked(cluster, address, &stored).await? => {
                cluster.store.try_delete(entry.key.clone(), entry.revision).await?;
            }
            None => is_settled &= !is_managed,
        }
    }
    let ranges = cluster_ips::ranges(cluster);
    for (address, user) in missing.into_iter().filter(|(address, _)| cluster_ips::is_in(&ranges, *address)) {
        restore(cluster, &user, address, 0).await?;
    }
    Ok(is_settled)
}

/// Writes the IPAddress of a Service that still has the address.
async fn restore(cluster: &ClusterState, user: &Owner, address: IpAddr, expected: i64) -> Result<(), BackendError> {
    if user.holds(cluster).await?.is_some_and(|held| held.addresses.contains(&address)) {
        cluster_ips::write(cluster, user, address, expected).await?;
    }
    Ok(())
}
