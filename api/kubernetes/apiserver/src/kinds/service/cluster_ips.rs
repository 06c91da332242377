//! Cluster IPs. Each allocated one is an IPAddress object, created under the guard that its key is free. The ranges
//! are those of the ServiceCIDR objects.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use bytes::Bytes;
use kelson_common::cidr::{self, IpNet};
use kelson_kinds::validate::read::list;
use kelson_tree::{Value, json};
use kelson_wire::store::{BackendError, Written};
use rand::RngExt;

use super::held::{Held, Owner, Record, delete_if};
use crate::admission::{Guarded, write_own};
use crate::cluster::ClusterState;
use crate::request::ApiRequest;
use crate::status::StatusError;

/// Name of the ServiceCIDR with the ranges of the configuration.
pub(crate) const DEFAULT_RANGE: &str = "kubernetes";
/// Label and value of the IPAddresses that API servers manage.
pub(super) const MANAGED_BY: (&str, &str) = ("ipaddress.kubernetes.io/managed-by", "ipallocator.k8s.io");

/// Why a Service does not get an address.
pub(super) enum Unallocated {
    Unavailable(&'static str),
    /// The message with which a webhook or a policy has refused the IPAddress.
    Refused(String),
    /// The store has failed.
    Failed(StatusError),
}

impl<E: Into<StatusError>> From<E> for Unallocated {
    fn from(error: E) -> Unallocated {
        Unallocated::Failed(error.into())
    }
}

/// `IPv4` or `IPv6`.
pub(super) fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "IPv4" } else { "IPv6" }
}

pub(crate) fn key(address: IpAddr) -> Bytes {
    format!("/registry/ipaddresses/{address}").into()
}

/// The ranges from which addresses are given out: those of ServiceCIDRs that are ready and not being deleted.
pub(super) fn ranges(cluster: &ClusterState) -> Vec<IpNet> {
    let entries = cluster.core.service_cidrs.storage.entries("");
    // The default one is about to be created.
    let lacks_default = entries.iter().all(|entry| entry.name() != DEFAULT_RANGE);
    let mut ranges = if lacks_default { cluster.config.service_ranges() } else { Vec::new() };
    for object in entries.iter().filter_map(|entry| entry.parse()) {
        let ready = list(&object["status"], "conditions").iter().find(|condition| condition["type"] == "Ready");
        if ready.is_none_or(|ready| ready["status"] == "True") && object["metadata"]["deletionTimestamp"].is_null() {
            let texts = list(&object["spec"], "cidrs").iter().filter_map(Value::as_str);
            ranges.extend(texts.filter_map(cidr::parse_sloppy).map(|range| range.trunc()));
        }
    }
    ranges
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// The addresses of a range without that of the network and IPv4's broadcast address, as numbers.
fn hosts(range: &IpNet) -> RangeInclusive<u128> {
    let last = number(range.broadcast()).saturating_sub(range.addr().is_ipv4().into());
    number(range.network()).saturating_add(1)..=last
}

/// Whether a Service can have this address.
pub(super) fn is_in(ranges: &[IpNet], address: IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(&address) && hosts(range).contains(&number(address)))
}

/// All addresses of a range, from a random one on. The lowest ones come last: users choose from them.
fn candidates(range: IpNet) -> impl Iterator<Item = IpAddr> + Send {
    let (first, last) = hosts(&range).into_inner();
    let size = last.saturating_sub(first).saturating_add(1);
    let reserved = if size <= 16 { 0 } else { (size / 16).clamp(16, 256) };
    let lower = first..first + reserved;
    let upper = lower.end..=last;
    let start = if upper.is_empty() { lower.end } else { rand::rng().random_range(upper.clone()) };
    let numbers = (start..=last).chain(lower.end..start).chain(lower.rev());
    numbers.map(move |number| match range {
        IpNet::V4(_) => IpAddr::V4((number as u32).into()),
        IpNet::V6(_) => IpAddr::V6(number.into()),
    })
}

/// Allocates any address of the ranges. `None` if they are full. It passes each allocated address at most twice.
pub(super) async fn take_any(
    request: &ApiRequest<'_>,
    owner: &Owner,
    ranges: &[IpNet],
) -> Result<Option<IpAddr>, Unallocated> {
    let cluster = request.cluster;
    let cache = &cluster.core.ip_addresses.storage.cache;
    for is_last in [false, true] {
        for range in ranges {
            for address in candidates(*range) {
                if !cache.contains(&key(address)) && take(request, owner, address).await? {
                    return Ok(Some(address));
                }
            }
        }
        // An address may have become free just now.
        if !is_last && cache.wait_current(&*cluster.store).await.is_err() {
            break;
        }
    }
    Ok(None)
}

/// Allocates one address. False if it is taken.
pub(super) async fn take(request: &ApiRequest<'_>, owner: &Owner, address: IpAddr) -> Result<bool, Unallocated> {
    let cluster = request.cluster;
    // An IPAddress that is in the way has let this one pass admission.
    let expected = match write_own(request, &cluster.core.ip_addresses, &record(owner, address), 0).await? {
        Guarded::Stored => return Ok(true),
        Guarded::Refused(refusal) => return Err(Unallocated::Refused(refusal.message().into())),
        Guarded::Changed(Some(other)) if is_leaked(cluster, address, &other.value).await? => other.mod_revision,
        Guarded::Changed(_) => return Ok(false),
    };
    Ok(matches!(write(cluster, owner, address, expected).await?, Written::Done { .. }))
}

/// Whether an API server made this IPAddress for a Service that does not have it.
pub(super) async fn is_leaked(cluster: &ClusterState, address: IpAddr, stored: &Bytes) -> Result<bool, BackendError> {
    let record = Record::parse(stored);
    let is_managed = record.0["metadata"]["labels"][MANAGED_BY.0] == MANAGED_BY.1;
    Ok(is_managed && record.is_abandoned(cluster, |held: &Held| held.addresses.contains(&address)).await?)
}

/// Writes the IPAddress if its key has the revision `expected`.
pub(super) async fn write(
    cluster: &ClusterState,
    owner: &Owner,
    address: IpAddr,
    expected: i64,
) -> Result<Written, BackendError> {
    cluster.store.try_put(key(address), record(owner, address).to_string().into(), expected, 0).await
}

/// The IPAddress that gives an address to a Service.
fn record(owner: &Owner, address: IpAddr) -> Value {
    let labels = json!({"ipaddress.kubernetes.io/ip-family": family(address), MANAGED_BY.0: MANAGED_BY.1});
    let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress", "metadata": {"labels": labels}});
    owner.record(&address.to_string(), object)
}

/// Frees an address, unless another Service has it.
pub(super) async fn release(cluster: &ClusterState, owner: &Owner, address: IpAddr) -> Result<(), BackendError> {
    let is_own = |stored: &Bytes| Record::parse(stored).owner().as_ref() == Some(owner);
    delete_if(cluster, &cluster.core.ip_addresses.storage.cache, key(address), is_own).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_is_a_candidate_once_and_low_ones_come_last() {
        for (range, count) in [("10.0.0.0/24", 254), ("fd00::/120", 255), ("10.0.0.0/30", 2), ("10.0.0.0/32", 0)] {
            let range = cidr::parse(range).unwrap();
            let all: Vec<_> = candidates(range).collect();
            assert_eq!((all.len(), std::collections::BTreeSet::from_iter(&all).len()), (count, count), "{range}");
            assert!(all.iter().all(|address| is_in(&[range], *address)));
            assert!(count < 16 || all[count - 16..].iter().all(|address| number(*address) % 256 <= 16));
        }
        assert!(candidates(cidr::parse("::/0").unwrap()).next().is_some());
    }
}
