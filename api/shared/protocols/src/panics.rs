//! Limits a panic to the request, object or task that caused it, and counts it.
//!
//! The locks of `parking_lot` and tokio are released by a panic and not poisoned. State that a panic leaves half
//! changed is the caller's concern: it drops that state, or derives it again.

use std::any::Any;
use std::collections::BTreeMap;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_common::prometheus::{Kind, TextWriter};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Name of the counter.
const METRIC: &str = "kelson_panics_total";
/// Pause before a task is started again after its first panic. It doubles up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Run time after which the pause begins at [`MIN_PAUSE`] again.
const STABLE_AFTER: Duration = Duration::from_secs(300);

/// Caught panics of this process, by component.
static COUNTS: Mutex<BTreeMap<&'static str, u64>> = Mutex::new(BTreeMap::new());

/// A panic that was caught. The panic hook has printed its place in the source.
#[derive(Debug, thiserror::Error)]
#[error("panic: {message}")]
pub struct CaughtPanic {
    message: String,
}

/// Counts a panic that the caller has caught itself, for example as a `JoinError`.
pub fn record(component: &'static str, payload: &(dyn Any + Send)) -> CaughtPanic {
    *COUNTS.lock().entry(component).or_default() += 1;
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    CaughtPanic { message: text.unwrap_or("no message").to_string() }
}

/// Runs `work`.
///
/// # Errors
/// Returns its panic, which is counted for `component`.
pub fn catch<T>(component: &'static str, work: impl FnOnce() -> T) -> Result<T, CaughtPanic> {
    std::panic::catch_unwind(AssertUnwindSafe(work)).map_err(|payload| record(component, &*payload))
}

/// Like [`catch`], for a future.
pub fn catch_future<F: Future>(
    component: &'static str,
    work: F,
) -> impl Future<Output = Result<F::Output, CaughtPanic>> {
    AssertUnwindSafe(work).catch_unwind().map(move |ended| ended.map_err(|payload| record(component, &*payload)))
}

/// Runs the task that `start` returns until it ends. After a panic a new one is started, with a growing pause.
pub async fn supervise<F: Future>(component: &'static str, mut start: impl FnMut() -> F) -> F::Output {
    let mut pause = MIN_PAUSE;
    loop {
        let began = Instant::now();
        let error = match catch_future(component, start()).await {
            Ok(output) => return output,
            Err(error) => error,
        };
        if began.elapsed() >= STABLE_AFTER {
            pause = MIN_PAUSE;
        }
        tracing::error!(component, %error, ?pause, "starting again after a fault in Kelson; please report it");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

/// Returns the number of caught panics of a component in this process.
pub fn count(component: &str) -> u64 {
    COUNTS.lock().get(component).copied().unwrap_or(0)
}

/// Appends the counter of caught panics of this process, in Prometheus' text format.
pub fn write_metric(text: &mut String) {
    let mut writer = TextWriter::new(text);
    writer.describe(METRIC, Kind::Counter, "Panics that were limited to one request, object or task.");
    for (component, count) in &*COUNTS.lock() {
        writer.sample(METRIC, &[("component", component)], count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_an_error_and_a_sample() {
        assert_eq!(catch("test of catch", || 7).unwrap(), 7);
        let error = catch::<()>("test of catch", || panic!("number {}", std::hint::black_box(8))).unwrap_err();
        assert_eq!(error.to_string(), "panic: number 8");
        let mut text = String::new();
        write_metric(&mut text);
        assert!(text.contains("kelson_panics_total{component=\"test of catch\"} 1\n"), "{text}");
    }

    #[tokio::test]
    async fn a_supervised_task_is_started_again() {
        let mut starts = 0;
        let start = || {
            starts += 1;
            let number = starts;
            async move {
                assert!(number > 2, "too early");
                number
            }
        };
        assert_eq!(supervise("test of supervise", start).await, 3);
        assert_eq!(count("test of supervise"), 2);
    }
}
