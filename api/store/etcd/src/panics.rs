//! Panics while serving: each fails its request or connection and is counted, and the process continues.

use futures_util::TryFutureExt;
use kelson_wire::panics::{self, CaughtPanic};
use tonic::Status;

/// Label of these panics in the metrics.
const COMPONENT: &str = "store";

/// Logs a panic and returns the status of its request.
fn failed(error: CaughtPanic) -> Status {
    tracing::error!(%error, "a request or a connection has failed because of a fault in Kelson; please report it");
    Status::internal("the request failed because of a fault in the server; see its log")
}

/// Runs `work`, and converts its panic to a status.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Status> {
    panics::catch(COMPONENT, work).map_err(failed)
}

/// [`catch`] for a future.
pub(crate) fn catch_async<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Status>> {
    panics::catch_future(COMPONENT, work).map_err(failed)
}

/// Runs a periodic task, and starts it again after each panic.
pub(crate) fn supervise<F: Future<Output = ()>>(start: impl FnMut() -> F) -> impl Future<Output = ()> {
    panics::supervise(COMPONENT, start)
}
