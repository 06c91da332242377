//! The controller trait, and the workers that run a controller.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::work_queue::{Key, QueueStatistics, WorkQueue};
use kelson_wire::panics;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::error::Error;
use crate::queue_metrics::{self, Queued};

/// Control loop with a work queue.
pub(crate) trait Controller: Send + Sync + 'static {
    /// Name for log messages.
    const NAME: &'static str;

    /// Returns the work queue.
    fn queue(&self) -> &WorkQueue;

    /// Reconciles the object with this key. Returns a delay after which to run again even if nothing changes. Failures
    /// and panics are retried with backoff.
    fn sync(&self, key: &Key) -> impl Future<Output = Result<Option<Duration>, Error>> + Send;
}

impl<C: Controller> Queued for C {
    fn statistics(&self) -> QueueStatistics {
        self.queue().statistics()
    }
}

/// Starts the workers of a controller.
pub(crate) fn start<C: Controller>(
    controller: &Arc<C>,
    workers: usize,
    tasks: &mut JoinSet<()>,
    shutdown: &CancellationToken,
) {
    queue_metrics::register(C::NAME, Arc::<C>::downgrade(controller));
    for _ in 0..workers {
        let controller = controller.clone();
        let shutdown = shutdown.clone();
        tasks.spawn(async move {
            // The current run is dropped at its next await. Each write is atomic, and the next process continues from
            // there.
            let _ = shutdown.run_until_cancelled(work(&*controller)).await;
        });
    }
}

/// Starts a task without a work queue. It ends with `shutdown`, and is started again after a panic.
pub(crate) fn spawn_supervised<F: Future<Output = ()> + Send + 'static>(
    name: &'static str,
    tasks: &mut JoinSet<()>,
    shutdown: &CancellationToken,
    start: impl FnMut() -> F + Send + 'static,
) {
    let shutdown = shutdown.clone();
    tasks.spawn(async move {
        let _ = shutdown.run_until_cancelled_owned(panics::supervise(name, start)).await;
    });
}

async fn work<C: Controller>(controller: &C) {
    let queue = controller.queue();
    loop {
        let key = queue.next().await;
        match panics::catch_future(C::NAME, controller.sync(&key)).await {
            Ok(Ok(again)) => {
                queue.forget(&key);
                if let Some(delay) = again {
                    queue.add_after(key.clone(), delay.max(Duration::from_millis(1)));
                }
            }
            Err(error) => {
                let delay = queue.retry_after_panic(&key);
                tracing::error!(controller = C::NAME, %key, %error, ?delay, "object skipped; please report this fault");
            }
            Ok(Err(error)) => {
                let delay = queue.retry(&key);
                if error.is_stale() {
                    tracing::debug!(controller = C::NAME, %key, %error, ?delay, "retrying");
                } else {
                    tracing::warn!(controller = C::NAME, %key, %error, ?delay, "retrying");
                }
            }
        }
        queue.done(&key);
    }
}
