//! Emptying nodes before they go, as `kubectl drain` does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::error::{ClusterError, ClusterResult};
use crate::pool::{NodeVm, PoolRecord};
use crate::profile::Stored;
use crate::region::{Fleet, Work};

/// Pause between two rounds of evictions.
const ROUND: Duration = Duration::from_millis(250);

/// How a drain ended.
#[derive(Debug, Default)]
pub struct Drained {
    /// Pods that would not leave in time, by node.
    blocked: BTreeMap<String, Vec<String>>,
}

impl Drained {
    /// Whether a node stays, because it still has pods.
    pub fn keeps(&self, node: &str) -> bool {
        self.blocked.contains_key(node)
    }

    /// Whether all nodes are empty.
    ///
    /// # Errors
    /// An error with this code that names the first node that is not, and its pods.
    pub fn complete(&self, code: &str) -> ClusterResult<()> {
        let Some((node, pods)) = self.blocked.first_key_value() else { return Ok(()) };
        let message = format!(
            "Drain node {node} failed when evicting pod {}: too many requests. This is often caused by a restrictive \
             Pod Disruption Budget (PDB) policy.",
            pods.join(", ")
        );
        Err(ClusterError::conflict(code, message))
    }
}

impl<C: Stored> Fleet<C> {
    /// Cordons nodes and evicts their pods, within the time limit of their pool. While `is_forced` holds, pods that
    /// a disruption budget keeps are not waited for: they go with their node.
    pub async fn drain(
        &self,
        work: Work<'_>,
        record: &PoolRecord,
        vms: &[NodeVm],
        is_forced: &(dyn Fn(&C) -> bool + Sync),
    ) -> ClusterResult<Drained> {
        let Work { key, operation, kubernetes, .. } = work;
        let minutes = record.pool.upgrade_settings.drain_timeout_in_minutes;
        let deadline = Instant::now() + Duration::from_secs(u64::from(minutes) * 60);
        let mut waiting = NodeVm::names(vms);
        kubernetes.cordon_all(&waiting).await?;
        let mut drained = Drained::default();
        let mut round = 0;
        while !waiting.is_empty() {
            self.check_canceled(operation)?;
            let is_late = Instant::now() > deadline;
            let remaining = kubernetes.evict_from(&waiting, round).await?;
            round += 1;
            waiting.clear();
            let is_forced = self.clusters.get(key).is_some_and(|cluster| is_forced(&cluster));
            for (node, mut remaining) in remaining {
                if is_forced {
                    remaining.blocked.clear();
                }
                match remaining.leaving > 0 || !remaining.blocked.is_empty() {
                    true if !is_late => waiting.push(node),
                    // Pods that are merely slow to end go with the node.
                    true if !remaining.blocked.is_empty() => {
                        drained.blocked.insert(node, remaining.blocked);
                    }
                    _ => {}
                }
            }
            if !waiting.is_empty() {
                tokio::time::sleep(ROUND).await;
            }
        }
        Ok(drained)
    }
}
