//! Begins and cancels long-running operations. A cluster has one at a time, or else one for each of its pools. A
//! deletion overrides them all.

use std::time::{Duration, Instant};

use super::Fleet;
use super::operation::{Operation, OperationKind, Target};
use crate::error::{ClusterError, ClusterResult};
use crate::pool::NodeVm;
use crate::profile::{Profile, Stored};
use crate::text::random_guid;

/// Longest time that a request waits for the autoscaler's change.
const AUTOSCALER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two checks of that change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The error of an operation that has ended early.
pub(super) fn canceled() -> ClusterError {
    ClusterError::conflict("OperationCanceled", "The operation was canceled by the user.")
}

fn gone() -> ClusterError {
    ClusterError::not_allowed_now("The cluster or its pool is gone.")
}

/// The operations that keep one on the whole cluster, or on this pool, from beginning.
fn obstacles(cluster: &dyn Profile, pool: Option<&str>) -> Vec<String> {
    match pool {
        None => cluster.operations(),
        Some(pool) => {
            let own = cluster.pool(pool).and_then(|record| record.operation.as_deref());
            cluster.operation().into_iter().chain(own).map(String::from).collect()
        }
    }
}

impl<C: Stored> Fleet<C> {
    /// Changes a cluster and starts the operation that carries the change out. Returns the cluster and the operation's
    /// id.
    ///
    /// # Errors
    /// What `change` refuses with, or `OperationNotAllowed` while another operation is in progress.
    pub async fn begin(
        &self,
        key: &str,
        kind: OperationKind,
        change: impl FnOnce(&mut Option<C>) -> ClusterResult<()>,
    ) -> ClusterResult<(C, String)> {
        self.wait_for_autoscaler(key, None).await;
        let id = random_guid();
        let operation = Operation::new(kind, Target::Cluster(key.into()));
        let cluster = self.record(key, &id, operation, |record| {
            self.check_idle(record.as_ref(), None)?;
            if let Some(cluster) = record.as_ref().filter(|cluster| cluster.is_deleting()) {
                // The steps of any operation would complete the deletion, and report that as its success.
                let message = format!(
                    "The deletion of the {} has failed. It can only be deleted again.",
                    cluster.terms().cluster
                );
                return Err(ClusterError::not_allowed_now(message));
            }
            change(record)?;
            let cluster = record.as_mut().ok_or_else(gone)?;
            cluster.set_operation(Some(id.clone()));
            cluster.set_state(kind.state());
            Ok(cluster.clone())
        });
        let cluster = cluster.await?;
        self.start(&id).await;
        Ok((cluster, id))
    }

    /// The same for a change of one pool, which `change` may also add. Other pools can change meanwhile.
    pub async fn begin_on_pool(
        &self,
        key: &str,
        pool: &str,
        kind: OperationKind,
        change: impl FnOnce(&mut C) -> ClusterResult<()>,
    ) -> ClusterResult<(C, String)> {
        self.begin_with_vms(key, pool, kind, Vec::new(), change).await
    }

    /// The same with new VMs of the pool, which the caller has named and given zones. If their records are lost, the
    /// operation creates VMs of its own choice.
    pub(crate) async fn begin_with_vms(
        &self,
        key: &str,
        pool: &str,
        kind: OperationKind,
        vms: Vec<NodeVm>,
        change: impl FnOnce(&mut C) -> ClusterResult<()>,
    ) -> ClusterResult<(C, String)> {
        if kind != OperationKind::Autoscale {
            self.wait_for_autoscaler(key, Some(pool)).await;
        }
        let id = random_guid();
        let operation = Operation { pool: Some(pool.into()), ..Operation::new(kind, Target::Cluster(key.into())) };
        let cluster = self.record(key, &id, operation, |record| {
            self.check_idle(record.as_ref(), Some(pool))?;
            let cluster = record.as_mut().filter(|cluster| !cluster.is_deleting()).ok_or_else(gone)?;
            change(cluster)?;
            cluster.set_state(kind.state());
            let record = cluster.pool_mut(pool).ok_or_else(gone)?;
            record.operation = Some(id.clone());
            record.revision = id.clone();
            if !["Creating", "Deleting"].contains(&record.pool.provisioning_state.as_str()) {
                record.pool.provisioning_state = kind.state().into();
            }
            Ok(cluster.clone())
        });
        let cluster = cluster.await?;
        if let Err(error) = self.put_vms(&cluster, vms).await {
            tracing::warn!(%error, "the record of a new VM cannot be stored");
        }
        self.start(&id).await;
        Ok((cluster, id))
    }

    /// Starts the deletion of a cluster, and cancels its other operations. Returns the id of the deletion, which may
    /// have begun earlier.
    pub async fn begin_deletion(
        &self,
        key: &str,
        check: impl FnOnce(&C) -> ClusterResult<()>,
    ) -> ClusterResult<String> {
        let id = random_guid();
        let mut earlier = None;
        let operation = Operation::new(OperationKind::Delete, Target::Cluster(key.into()));
        let overridden = self.record(key, &id, operation, |record| {
            let cluster = record.as_mut().ok_or_else(gone)?;
            check(cluster)?;
            if let Some(deletion) = cluster.operation().filter(|_| cluster.is_deleting()) {
                earlier = Some(deletion.to_owned());
                return Err(self.busy(cluster, deletion));
            }
            let overridden: Vec<String> = cluster.operations();
            cluster.pools_mut().iter_mut().for_each(|record| record.operation = None);
            cluster.set_deleting(true);
            cluster.set_operation(Some(id.clone()));
            cluster.set_state(OperationKind::Delete.state());
            Ok(overridden)
        });
        let overridden = match overridden.await {
            Ok(overridden) => overridden,
            Err(error) => return earlier.ok_or(error),
        };
        let mut result = Ok(());
        for other in overridden {
            result = result.and(self.cancel(&other).await);
        }
        self.start(&id).await;
        result.map(|()| id)
    }

    /// Stores an operation and then the change of its cluster, so that a cluster never names one that does not exist.
    async fn record<R>(
        &self,
        key: &str,
        id: &str,
        operation: Operation,
        change: impl FnOnce(&mut Option<C>) -> ClusterResult<R>,
    ) -> ClusterResult<R> {
        self.operations.put(id, operation).await?;
        let changed = self.clusters.change(key, change).await;
        if changed.is_err() {
            self.operations.delete(id).await?;
        }
        changed
    }

    /// Users need not know that the autoscaler is at work: it takes about a second.
    async fn wait_for_autoscaler(&self, key: &str, pool: Option<&str>) {
        let is_autoscaling =
            |id: &String| self.operations.get(id).is_some_and(|one| one.kind == OperationKind::Autoscale);
        let must_wait =
            || self.clusters.get(key).is_some_and(|cluster| obstacles(&*cluster, pool).iter().any(is_autoscaling));
        let deadline = Instant::now() + AUTOSCALER_TIMEOUT;
        while must_wait() && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn check_idle(&self, cluster: Option<&C>, pool: Option<&str>) -> ClusterResult<()> {
        let Some(cluster) = cluster else { return Ok(()) };
        obstacles(cluster, pool).pop().map_or(Ok(()), |id| Err(self.busy(cluster, &id)))
    }

    fn busy(&self, cluster: &C, id: &str) -> ClusterError {
        let operation = self.operations.get(id);
        let kind = operation.as_ref().map_or("another".into(), |one| format!("{:?}", one.kind).to_lowercase());
        let pool = operation.and_then(|operation| operation.pool.clone());
        let terms = cluster.terms();
        let target = pool.map_or(format!("the {}", terms.cluster), |pool| format!("{} {pool}", terms.pool));
        let message = format!(
            "Operation is not allowed because there's an in progress {kind} operation on {target}. Please wait for it \
             to finish before starting a new operation."
        );
        ClusterError::not_allowed_now(message)
    }

    /// Starts an operation whose target is no cluster. Returns its id.
    pub async fn begin_other(&self, kind: OperationKind, target: Target) -> ClusterResult<String> {
        let id = random_guid();
        self.operations.put(&id, Operation::new(kind, target)).await?;
        self.start(&id).await;
        Ok(id)
    }

    /// Asks an operation to end early.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn cancel(&self, id: &str) -> ClusterResult<()> {
        self.operations.update(id, |operation| operation.cancel = true).await
    }

    /// An operation that succeeds when a canceled one has ended, and all others of its cluster that were canceled.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn begin_abort(&self, canceled: &str) -> ClusterResult<String> {
        self.begin_other(OperationKind::Update, Target::Operation(canceled.into())).await
    }

    /// Whether an operation may go on.
    ///
    /// # Errors
    /// `OperationCanceled` if not.
    pub(crate) fn check_canceled(&self, id: &str) -> ClusterResult<()> {
        match self.operations.get(id) {
            Some(operation) if operation.cancel => Err(canceled()),
            _ => Ok(()),
        }
    }
}
