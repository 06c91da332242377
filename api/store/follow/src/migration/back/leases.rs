//! The leases in etcd. None may expire there: the deletion of its keys would take a revision.
//!
//! A lease is granted before its first key, and revoked only without keys. Neither takes a revision.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use parking_lot::Mutex;

use crate::error::Result;
use crate::source::{CONCURRENT_LEASES, Source};

/// Most leases in one pass of renewals. The next pass again begins with the most urgent ones.
const MAX_RENEWALS: usize = 512;

pub struct Leases(Mutex<BTreeMap<i64, Held>>);

#[derive(Clone, Copy)]
struct Held {
    /// Granted seconds.
    ttl: i64,
    /// The time for the next renewal. Two thirds of the lease's time are left then.
    due: Instant,
}

fn third(ttl: i64) -> Duration {
    Duration::from_secs(ttl.unsigned_abs()) / 3
}

/// The keys of a lease in etcd.
pub async fn keys(etcd: &Source, id: i64) -> Result<Vec<Bytes>> {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let found: LeaseTimeToLiveResponse = etcd.transfer.unary("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
    Ok(found.keys)
}

impl Leases {
    /// The leases of the snapshot, with their granted seconds.
    pub fn new(restored: &BTreeMap<i64, i64>) -> Leases {
        let due = Instant::now();
        Leases(Mutex::new(restored.iter().map(|(&id, &ttl)| (id, Held { ttl, due })).collect()))
    }

    /// The granted seconds, if etcd has the lease.
    pub fn ttl(&self, id: i64) -> Option<i64> {
        self.0.lock().get(&id).map(|held| held.ttl)
    }

    /// The granted seconds by ID.
    pub fn ttls(&self) -> BTreeMap<i64, i64> {
        self.0.lock().iter().map(|(&id, held)| (id, held.ttl)).collect()
    }

    pub async fn grant_all(&self, etcd: &Source, leases: BTreeMap<i64, i64>) -> Result<()> {
        let grants: Vec<_> = leases.into_iter().map(|(id, ttl)| self.grant(etcd, id, ttl)).collect();
        stream::iter(grants).buffer_unordered(CONCURRENT_LEASES).try_collect().await
    }

    async fn grant(&self, etcd: &Source, id: i64, mut ttl: i64) -> Result<()> {
        let mut due = Instant::now() + third(ttl);
        let request = LeaseGrantRequest { id, ttl };
        if let Err(error) = etcd.transfer.unary::<_, ()>("/etcdserverpb.Lease/LeaseGrant", request).await {
            // The response to an earlier request may have been lost.
            ttl = etcd.lease_ttls(vec![id]).await?.pop().and_then(|(_, ttl)| ttl).ok_or(error)?;
            due = Instant::now();
        }
        self.0.lock().insert(id, Held { ttl, due });
        Ok(())
    }

    /// Returns etcd's revision after the revocation.
    pub async fn revoke(&self, etcd: &Source, id: i64) -> Result<i64> {
        let request = LeaseRevokeRequest { id };
        let response = etcd.transfer.unary::<_, LeaseRevokeResponse>("/etcdserverpb.Lease/LeaseRevoke", request).await;
        // After a failure a renewal shows whether the lease is left.
        if let Some(held) = self.0.lock().get_mut(&id) {
            held.due = Instant::now();
        }
        let revision = response?.header.unwrap_or_default().revision;
        self.0.lock().remove(&id);
        Ok(revision)
    }

    /// Gives etcd the leases `wanted`. One that still has keys there stays until a later call.
    pub async fn reconcile(&self, etcd: &Source, mut wanted: BTreeMap<i64, i64>) -> Result<()> {
        let ended = self.ttls().into_iter().filter(|(id, ttl)| wanted.get(id) != Some(ttl));
        let revocations: Vec<_> = ended.map(|(id, _)| self.revoke_if_unused(etcd, id)).collect();
        stream::iter(revocations).buffer_unordered(CONCURRENT_LEASES).try_collect::<()>().await?;

        wanted.retain(|id, _| self.ttl(*id).is_none());
        self.grant_all(etcd, wanted).await
    }

    pub async fn revoke_if_unused(&self, etcd: &Source, id: i64) -> Result<()> {
        if keys(etcd, id).await?.is_empty() {
            self.revoke(etcd, id).await?;
        }
        Ok(())
    }

    /// Renews the most urgent leases. Returns whether others are due too.
    pub async fn renew(&self, etcd: &Source) -> Result<bool> {
        let now = Instant::now();
        let mut due: Vec<_> = {
            let leases = self.0.lock();
            let due = leases.iter().filter(|(_, held)| held.due <= now);
            due.map(|(&id, held)| (held.due + 2 * third(held.ttl), id)).collect()
        };
        due.sort_unstable();
        let renewals: Vec<_> = due.iter().take(MAX_RENEWALS).map(|(_, id)| self.renew_one(etcd, *id)).collect();
        stream::iter(renewals).buffer_unordered(CONCURRENT_LEASES).try_collect::<()>().await?;
        Ok(due.len() > MAX_RENEWALS)
    }

    async fn renew_one(&self, etcd: &Source, id: i64) -> Result<()> {
        let begun = Instant::now();
        // A stream with one request and one response looks like any other call.
        let request = LeaseKeepAliveRequest { id };
        let renewed: LeaseKeepAliveResponse =
            etcd.transfer.unary("/etcdserverpb.Lease/LeaseKeepAlive", request).await?;
        let mut leases = self.0.lock();
        if renewed.ttl <= 0 {
            // It is granted again when it is needed. If it had keys, the replay notices their revision.
            leases.remove(&id);
        } else if let Some(held) = leases.get_mut(&id) {
            held.due = begun + third(held.ttl);
        }
        Ok(())
    }
}
