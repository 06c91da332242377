//! Limits the size of the store. Requests are checked before they are proposed.
//!
//! etcd reuses the pages of compacted history at once, while RocksDB keeps it until it rewrites the files. So the
//! alarm is raised only for a size that is measured after that history was freed.

use std::sync::Arc;
use std::time::Duration;

use kelson_engine::command::Command;
use kelson_engine::{Alarm, AlarmAction, AlarmKind, Error as EngineError};
use kelson_raft::{Error, Node};
use kelson_wire::pb::etcdserverpb::request_op::Request;
use kelson_wire::pb::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::reclaim::Reclaimer;
use crate::rpc_errors;

/// Default quota of etcd, in bytes.
const DEFAULT: i64 = 2 << 30;
/// Estimated overhead of a key in etcd, in bytes.
const KEY: usize = 256;
/// Estimated size of a lease in etcd, in bytes.
pub(crate) const LEASE: usize = 64;
/// Time for which writes wait while compacted history is freed. In a large store that takes longer, and writes then
/// continue up to this fraction above the quota.
const RECLAIM_WAIT: Duration = Duration::from_secs(1);
const RECLAIM_MARGIN_FRACTION: u64 = 10;

/// Maximum size of the store.
#[derive(Clone)]
pub(crate) struct Quota {
    bytes: Option<u64>,
    limit: i64,
    reclaimer: Arc<Reclaimer>,
}

impl Quota {
    /// `bytes`: 0 selects the default of etcd, a negative value disables the limit.
    pub(crate) fn new(bytes: i64) -> Self {
        let limit = if bytes == 0 { DEFAULT } else { bytes };
        Self { bytes: u64::try_from(limit).ok(), limit, reclaimer: Arc::default() }
    }

    /// The limit in bytes, as reported to clients; negative if there is none.
    pub(crate) fn limit(&self) -> i64 {
        self.limit
    }

    /// Whether a request of `cost` bytes fits. A request without cost always does.
    pub(crate) fn admits(&self, node: &Node, cost: usize) -> bool {
        self.bytes.is_none_or(|most| cost == 0 || node.reader().size_bytes().saturating_add(cost as u64) < most)
    }

    /// [`Quota::require_room`] with a status for clients.
    pub(crate) async fn check(&self, node: &Node, cost: usize) -> Result<(), Status> {
        self.require_room(node, cost).await.map_err(|error| rpc_errors::from_raft(&error))
    }

    /// Refuses a request of `cost` bytes that does not fit, after raising the NOSPACE alarm.
    ///
    /// # Errors
    /// [`EngineError::NoSpace`]; [`Error::Timeout`] if it is not known in time whether the request fits.
    pub(crate) async fn require_room(&self, node: &Node, cost: usize) -> Result<(), Error> {
        if self.admits(node, cost) {
            return Ok(());
        }
        // Boxed, because the future is part of every write that waits.
        Box::pin(self.reclaim_or_refuse(node, cost)).await
    }

    async fn reclaim_or_refuse(&self, node: &Node, cost: usize) -> Result<(), Error> {
        let member = node.status().member_id;
        let has_alarm = || node.reader().alarms().contains(&Alarm { kind: AlarmKind::NoSpace, member });
        if !has_alarm() && self.fits_without_history(node, cost).await? {
            return Ok(());
        }

        if !has_alarm() {
            let raise = Command::Alarm { action: AlarmAction::Activate, member, alarm: AlarmKind::NoSpace };
            match node.propose(node.reader().by_system(raise)).await {
                Ok(_) => {
                    tracing::warn!(quota = self.limit, "the store has reached its quota; the alarm NOSPACE stands")
                }
                // The request is refused anyway, and the next one tries again.
                Err(error) => tracing::warn!("the alarm NOSPACE could not be raised: {error}"),
            }
        }
        Err(Error::Engine(EngineError::NoSpace))
    }

    /// Whether a request fits when the history that was compacted before the call is freed.
    async fn fits_without_history(&self, node: &Node, cost: usize) -> Result<bool, Error> {
        let compacted = node.reader().compacted_revision();
        let deadline = Instant::now() + node.request_timeout();
        loop {
            node.reader().measure_size();
            if self.admits(node, cost) {
                return Ok(true);
            }
            let Some(round) = self.reclaimer.round(node, compacted) else {
                // A round may have ended since the measurement.
                return Ok(self.admits(node, cost));
            };

            let is_slow = timeout_at(round.began + RECLAIM_WAIT, round.done.cancelled()).await.is_err();
            if is_slow && self.is_within_margin(node, cost) {
                return Ok(true);
            }
            timeout_at(deadline, round.done.cancelled()).await.map_err(|_| Error::Timeout)?;
        }
    }

    fn is_within_margin(&self, node: &Node, cost: usize) -> bool {
        let size = node.reader().size_bytes().saturating_add(cost as u64);
        self.bytes.is_none_or(|most| size < most + most / RECLAIM_MARGIN_FRACTION)
    }
}

/// Estimated size of a put, in bytes.
pub(crate) fn put(request: &PutRequest) -> usize {
    entry(&request.key, &request.value)
}

/// Estimated size of a key and its value, in bytes.
pub(crate) fn entry(key: &[u8], value: &[u8]) -> usize {
    KEY + key.len() + value.len()
}

/// Estimated size of the larger branch of a transaction, in bytes; 0 without puts.
pub(crate) fn txn(request: &TxnRequest) -> usize {
    let list = |ops: &[RequestOp]| {
        let cost = |op: &RequestOp| match &op.request {
            Some(Request::RequestPut(request)) => put(request),
            Some(Request::RequestTxn(request)) => txn(request),
            _ => 0,
        };
        ops.iter().map(cost).sum::<usize>()
    };
    list(&request.success).max(list(&request.failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_larger_branch_counts() {
        let put = |size: usize| RequestOp {
            request: Some(Request::RequestPut(PutRequest { value: vec![0; size].into(), ..Default::default() })),
        };
        let nested = TxnRequest { failure: vec![put(1), put(2)], ..Default::default() };
        let request = TxnRequest {
            success: vec![put(10)],
            failure: vec![RequestOp { request: Some(Request::RequestTxn(nested)) }, put(3)],
            ..Default::default()
        };
        assert_eq!(txn(&request), 3 * KEY + 6);
        assert_eq!(txn(&TxnRequest::default()), 0);
    }

    #[test]
    fn the_default_is_etcds() {
        assert_eq!((Quota::new(0).limit(), Quota::new(7).limit(), Quota::new(-1).bytes), (2_147_483_648, 7, None));
    }
}
