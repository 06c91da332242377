//! The leases in etcd. None may expire there: the deletion of its keys would take a revision.
//!
//! A lease is granted before its first key, and revoked only without keys. Neither takes a revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_common::failpoint;
use kelson_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use parking_lot::Mutex;

use crate::error::Result;
use crate::source::{CONCURRENT_LEASES, Source};

/// Most leases in one pass of renewals. The next pass again begins with the most urgent ones.
const MAX_RENEWALS: usize = 512;

pub struct Leases {
    held: Mutex<BTreeMap<i64, Held>>,
    /// The IDs of grants without a successful response. etcd may have these leases.
    unconfirmed: Mutex<BTreeSet<i64>>,
}

#[derive(Clone, Copy)]
struct Held {
    /// Granted seconds.
    ttl: i64,
    /// The time for the next renewal. Two thirds of the lease's time are left then.
    due: Instant,
    /// A renewal that began earlier may be about a revoked lease with the same ID.
    recorded: Instant,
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
        let held = restored.iter().map(|(&id, &ttl)| (id, Held { ttl, due, recorded: due })).collect();
        Leases { held: Mutex::new(held), unconfirmed: Mutex::default() }
    }

    /// The granted seconds, if etcd has the lease.
    pub fn ttl(&self, id: i64) -> Option<i64> {
        self.held.lock().get(&id).map(|held| held.ttl)
    }

    /// The granted seconds by ID.
    pub fn ttls(&self) -> BTreeMap<i64, i64> {
        self.held.lock().iter().map(|(&id, held)| (id, held.ttl)).collect()
    }

    pub async fn grant_all(&self, etcd: &Source, leases: BTreeMap<i64, i64>) -> Result<()> {
        let grants: Vec<_> = leases.into_iter().map(|(id, ttl)| self.grant(etcd, id, ttl)).collect();
        stream::iter(grants).buffer_unordered(CONCURRENT_LEASES).try_collect().await
    }

    async fn grant(&self, etcd: &Source, id: i64, ttl: i64) -> Result<()> {
        let due = Instant::now() + third(ttl);
        self.unconfirmed.lock().insert(id);
        etcd.transfer.unary::<_, ()>("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { id, ttl }).await?;
        self.record(id, ttl, due)
    }

    fn record(&self, id: i64, ttl: i64, due: Instant) -> Result<()> {
        failpoint::check("migration-back/record-lease")?;
        self.held.lock().insert(id, Held { ttl, due, recorded: Instant::now() });
        self.unconfirmed.lock().remove(&id);
        Ok(())
    }

    /// Asks etcd for the outcome of each grant that has failed or was cancelled.
    pub async fn recover(&self, etcd: &Source) -> Result<()> {
        let ids = self.unconfirmed.lock().iter().copied().collect();
        for (id, ttl) in etcd.lease_ttls(ids).await? {
            match ttl {
                Some(ttl) => self.record(id, ttl, Instant::now())?,
                None => _ = self.unconfirmed.lock().remove(&id),
            }
        }
        Ok(())
    }

    /// Returns etcd's revision after the revocation.
    pub async fn revoke(&self, etcd: &Source, id: i64) -> Result<i64> {
        let request = LeaseRevokeRequest { id };
        let response = etcd.transfer.unary::<_, LeaseRevokeResponse>("/etcdserverpb.Lease/LeaseRevoke", request).await;
        // After a failure a renewal shows whether the lease is left.
        if let Some(held) = self.held.lock().get_mut(&id) {
            held.due = Instant::now();
        }
        let revision = response?.header.unwrap_or_default().revision;
        self.held.lock().remove(&id);
        Ok(revision)
    }

    /// Gives etcd the leases `wanted`. One that still has keys there stays until a later call.
    pub async fn reconcile(&self, etcd: &Source, mut wanted: BTreeMap<i64, i64>) -> Result<()> {
        let ended = self.ttls().into_iter().filter(|(id, ttl)| wanted.get(id) != Some(ttl));
        let revocations: Vec<_> = ended.map(|(id, _)| self.revoke_if_unused(etcd, id)).collect();
        stream::iter(revocations).buffer_unordered(CONCURRENT_LEASES).map_ok(drop).try_collect::<()>().await?;

        wanted.retain(|id, _| self.ttl(*id).is_none());
        self.grant_all(etcd, wanted).await
    }

    /// Returns one of the keys of a lease that stays.
    pub async fn revoke_if_unused(&self, etcd: &Source, id: i64) -> Result<Option<Bytes>> {
        let key = keys(etcd, id).await?.pop();
        if key.is_none() {
            self.revoke(etcd, id).await?;
        }
        Ok(key)
    }

    /// Renews the most urgent leases. Returns whether others are due too.
    pub async fn renew(&self, etcd: &Source) -> Result<bool> {
        let now = Instant::now();
        let mut due: Vec<_> = {
            let leases = self.held.lock();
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
        let mut leases = self.held.lock();
        let Some(held) = leases.get_mut(&id).filter(|held| held.recorded <= begun) else { return Ok(()) };
        if renewed.ttl <= 0 {
            // It is granted again when it is needed. If it had keys, the replay notices their revision.
            leases.remove(&id);
        } else {
            held.due = begun + third(held.ttl);
        }
        Ok(())
    }
}
