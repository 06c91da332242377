//! Node ports in the store.
//!
//! The allocated ones are the bits of one `RangeAllocation`, which kube-apiserver uses too. Each also has a record
//! under its own key, because earlier releases of Kelson know only these, and run next to this one during an upgrade.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelson_tree::{Value, json};
use kelson_wire::store::{BackendError, Written};

use super::held::{Held, Owner, Record};
use super::port_choice::PortChoice;
use crate::cluster::ClusterState;
use crate::protobuf::RangeAllocation;
use crate::status::{ApiResult, StatusError};

/// Attempts against other API servers that allocate at the same time.
const MAX_ATTEMPTS: usize = 64;
const BITMAP: Bytes = Bytes::from_static(b"/registry/ranges/servicenodeports");
/// Prefix of the records.
pub(super) const RECORDS: &str = "/registry/servicenodeports/";
/// Member of a record that says that its port is in the bitmap. It is outdated as soon as its Service lacks the port.
const IN_BITMAP: &str = "inRangeAllocation";

/// The allocated ports at one revision.
pub(super) struct Bitmap {
    pub ports: BTreeSet<u16>,
    /// Whether it is absent, or for the configured range.
    pub fits: bool,
    revision: i64,
}

impl Bitmap {
    /// `None` if the stored value cannot be decoded.
    pub async fn read(cluster: &ClusterState) -> Result<Option<Bitmap>, BackendError> {
        let Some(object) = cluster.store.get(BITMAP).await?.object else {
            return Ok(Some(Bitmap { ports: BTreeSet::new(), fits: true, revision: 0 }));
        };
        let decode = || {
            let RangeAllocation { range, data } = RangeAllocation::decode(&object.value)?;
            let first: usize = range.split('-').next()?.parse::<u16>().ok()?.into();
            // The data is one big-endian number, whose lowest bit is the first port.
            let bytes = data.iter().rev().enumerate().filter(|(_, byte)| **byte != 0);
            let bits = bytes
                .flat_map(|(at, byte)| (0..8).filter(move |bit| byte & (1 << bit) != 0).map(move |bit| at * 8 + bit));
            let ports = bits.filter_map(|bit| u16::try_from(first + bit).ok()).collect();
            Some(Bitmap { ports, fits: range == range_text(cluster), revision: object.mod_revision })
        };
        Ok(decode())
    }

    /// Stores the ports that are in the configured range. False if another server has written since the read.
    pub async fn write(&self, cluster: &ClusterState) -> Result<bool, BackendError> {
        let (first, last) = cluster.config.node_ports;
        let mut data = Vec::new();
        for bit in self.ports.iter().filter(|port| (first..=last).contains(port)).map(|port| usize::from(port - first))
        {
            data.resize(bit / 8 + 1, 0);
            data[bit / 8] |= 1 << (bit % 8);
        }
        data.reverse();
        let value = RangeAllocation { range: range_text(cluster), data }.to_json();
        Ok(matches!(cluster.store.try_put(BITMAP, value.into(), self.revision, 0).await?, Written::Done { .. }))
    }
}

fn range_text(cluster: &ClusterState) -> String {
    format!("{}-{}", cluster.config.node_ports.0, cluster.config.node_ports.1)
}

fn key(port: u16) -> Bytes {
    format!("{RECORDS}{port}").into()
}

/// Gives a NodePort or LoadBalancer Service its ports, and adds those that it allocates to `allocated`. Without that
/// set, it is a dry run.
///
/// # Errors
/// Those of [`PortChoice::assign`] and of the store.
pub(super) async fn take(
    cluster: &ClusterState,
    owner: &Owner,
    spec: &mut Value,
    old: &Value,
    mut allocated: Option<&mut BTreeSet<u16>>,
) -> ApiResult<()> {
    let range = cluster.config.node_ports;
    let _turn = cluster.node_ports.lock().await;
    for _ in 0..MAX_ATTEMPTS {
        let undecodable = || StatusError::undecodable(&cluster.stores.prefix, &BITMAP);
        let mut bitmap = Bitmap::read(cluster).await?.ok_or_else(undecodable)?;
        // What an earlier attempt has allocated is this Service's to choose.
        let mut taken = bitmap.ports.clone();
        taken.retain(|port| allocated.as_ref().is_none_or(|own| !own.contains(port)));
        let before = taken.clone();
        let mut assigned = spec.clone();
        PortChoice { range, taken: &mut taken, name: &owner.name }.assign(&mut assigned, old)?;
        let chosen = &taken - &before;
        let mut is_complete = true;
        if let Some(allocated) = allocated.as_deref_mut().filter(|_| !chosen.is_empty()) {
            bitmap.ports.extend(&chosen);
            if !bitmap.write(cluster).await? {
                continue;
            }
            for port in &chosen - &*allocated {
                // The bit of a port that an earlier release has given out stays set.
                let is_own = record(cluster, owner, port).await?;
                allocated.extend(is_own.then_some(port));
                is_complete &= is_own;
            }
        }
        if is_complete {
            *spec = assigned;
            return Ok(());
        }
    }
    Err(StatusError::internal("failed to allocate a nodePort: other API servers keep allocating"))
}

/// Writes the record of a port whose bit this server has set. False if another Service has the port all the same.
pub(super) async fn record(cluster: &ClusterState, owner: &Owner, port: u16) -> Result<bool, BackendError> {
    let record = json!({"apiVersion": "v1", "kind": "ServiceNodePort", IN_BITMAP: true});
    let value = Bytes::from(owner.record(&port.to_string(), record).to_string());
    let mut expected = 0;
    for _ in 0..MAX_ATTEMPTS {
        let Written::Conflict { current, .. } = cluster.store.try_put(key(port), value.clone(), expected, 0).await?
        else {
            return Ok(true);
        };
        if let Some(other) = current.as_ref().map(|other| Record::parse(&other.value)) {
            let has_port = |held: &Held| held.ports.contains(&port);
            // A server with a smaller range drops the bits of ports that are in use.
            let is_taken = match other.owner().filter(|_| other.0[IN_BITMAP] == true) {
                Some(named) => named != *owner && named.holds(cluster).await?.as_ref().is_none_or(has_port),
                None => !other.is_abandoned(cluster, has_port).await?,
            };
            if is_taken {
                break;
            }
        }
        expected = current.map_or(0, |other| other.mod_revision);
    }
    Ok(false)
}

/// Frees ports, except those that another Service has.
pub(super) async fn release(cluster: &ClusterState, owner: &Owner, ports: &BTreeSet<u16>) -> Result<(), BackendError> {
    if ports.is_empty() {
        return Ok(());
    }
    let mut free = ports.clone();
    let _turn = cluster.node_ports.lock().await;
    for port in ports {
        let Some(object) = cluster.store.get(key(*port)).await?.object else { continue };
        if let Some(other) = Record::parse(&object.value).owner().filter(|other| other != owner)
            && other.holds(cluster).await?.is_none_or(|held| held.ports.contains(port))
        {
            free.remove(port);
        } else {
            cluster.store.try_delete(object.key, object.mod_revision).await?;
        }
    }
    for _ in 0..MAX_ATTEMPTS {
        let Some(mut bitmap) = Bitmap::read(cluster).await?.filter(|bitmap| !bitmap.ports.is_disjoint(&free)) else {
            break;
        };
        bitmap.ports.retain(|port| !free.contains(port));
        if bitmap.write(cluster).await? {
            break;
        }
    }
    Ok(())
}
