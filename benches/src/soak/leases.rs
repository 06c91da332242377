//! Clients that hold leases. A lease must last as long as it was granted or renewed for, and its key must end with it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kelson_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, PutRequest, RangeRequest, RangeResponse,
};

use super::client::{NOT_FOUND, PATIENCE, Target};
use super::traffic::Traffic;
use crate::data::{key, value};
use crate::{Error, Method};

/// Clients, each with one lease at a time. The number is odd, so that each of them revokes every second lease.
pub const HOLDERS: usize = 3;
const TTL: Duration = Duration::from_secs(3);
const RENEWALS: usize = 3;
/// Time between two renewals, and between two reads of the key of an abandoned lease.
const PERIOD: Duration = Duration::from_millis(500);
/// Members count time in whole milliseconds.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(10);
const VALUE_BYTES: usize = 512;

/// Runs one of the [`HOLDERS`] until a check fails.
pub async fn run_holder(traffic: &Traffic, holder: u64) -> Result<()> {
    for number in (holder..).step_by(HOLDERS) {
        hold(traffic, number).await.with_context(|| format!("the lease of {:?}", key("leased", number)))?;
    }
    Ok(())
}

/// Grants a lease with a new key, renews it, and then revokes or abandons it.
async fn hold(traffic: &Traffic, number: u64) -> Result<()> {
    let client = &traffic.client;
    let target = Target::Any(number);
    let key = key("leased", number);
    // The time at which the last successful grant or renewal was sent.
    let mut renewed = Instant::now();
    let grant = LeaseGrantRequest { ttl: TTL.as_secs() as i64, id: 0 };
    let LeaseGrantResponse { id, .. } = client.call(target, Method::LeaseGrant.path(), &grant).await?;
    let put = PutRequest { key: key.clone(), value: value(number, VALUE_BYTES), lease: id, ..Default::default() };
    let mut is_alive = was_found(traffic.put(target, put).await)?;

    let renewal = LeaseKeepAliveRequest { id };
    let mut renewals = 0;
    while is_alive && renewals < RENEWALS {
        tokio::time::sleep(PERIOD).await;
        let sent = Instant::now();
        let response: LeaseKeepAliveResponse = client.call(target, Method::LeaseKeepAlive.path(), &renewal).await?;
        is_alive = response.ttl > 0;
        renewed = if is_alive { sent } else { renewed };
        renewals += 1;
    }

    if is_alive && number.is_multiple_of(2) {
        // A repeated request does not find the lease.
        let revoked = client.call(target, Method::LeaseRevoke.path(), &LeaseRevokeRequest { id }).await;
        was_found::<LeaseRevokeResponse>(revoked)?;
        ensure!(!exists(traffic, target, &key).await?, "the key exists after the revocation");
        traffic.totals.lock().revoked_leases += 1;
        return Ok(());
    }

    let refused = (!is_alive).then(Instant::now);
    while exists(traffic, target, &key).await? {
        ensure!(renewed.elapsed() < PATIENCE, "the key exists {PATIENCE:?} after the last renewal");
        tokio::time::sleep(PERIOD).await;
    }
    let lasted = refused.unwrap_or_else(Instant::now) - renewed;
    ensure!(lasted + CLOCK_TOLERANCE >= TTL, "it ended {lasted:?} after a grant or renewal for {TTL:?}");
    traffic.totals.lock().expired_leases += 1;
    Ok(())
}

/// Whether a request has found its lease.
fn was_found<T>(response: Result<T, Error>) -> Result<bool, Error> {
    match response {
        Err(Error::Status { code: NOT_FOUND, .. }) => Ok(false),
        other => other.map(|_| true),
    }
}

async fn exists(traffic: &Traffic, target: Target, key: &Bytes) -> Result<bool> {
    let request = RangeRequest { key: key.clone(), ..Default::default() };
    let response: RangeResponse = traffic.client.call(target, Method::Range.path(), &request).await?;
    Ok(response.count > 0)
}
