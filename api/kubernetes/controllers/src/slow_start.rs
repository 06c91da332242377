//! Slow start of write batches: twice as many concurrent requests after each round without failure.

use std::future::Future;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::error::Error;

/// Maximum number of concurrent writes of one batch.
pub(crate) const MAX_IN_FLIGHT: usize = 128;

/// Boxed, so that the rounds are compiled once.
type Call<'a> = Box<dyn Fn(usize) -> BoxFuture<'a, Result<(), Error>> + Send + 'a>;
/// The number of successful calls and the first failure.
type Outcome = (usize, Result<(), Error>);

/// Makes `count` calls in rounds that double from `first` up to [`MAX_IN_FLIGHT`]. No further calls are started after a
/// failure, so that an exceeded quota or a rejecting admission plugin costs few requests. Calls in flight are awaited,
/// because they may still take effect.
///
/// Creations start with 1, as in Kubernetes: quotas and webhooks show which pod is first.
pub(crate) fn slow_start<'a, F>(
    count: usize,
    first: usize,
    call: impl Fn(usize) -> F + Send + 'a,
) -> BoxFuture<'a, Outcome>
where
    F: Future<Output = Result<(), Error>> + Send + 'a,
{
    Box::pin(call_in_rounds(count, first, Box::new(move |at| Box::pin(call(at)))))
}

async fn call_in_rounds(count: usize, first: usize, call: Call<'_>) -> Outcome {
    let mut next = 0;
    let mut succeeded = 0;
    let mut width = first.clamp(1, MAX_IN_FLIGHT);
    let mut failure = None;
    let mut flight = FuturesUnordered::new();
    while next < count && failure.is_none() {
        // At full width there is no need to wait for the end of a round.
        let end = if width >= MAX_IN_FLIGHT { count } else { count.min(next + width) };
        loop {
            while failure.is_none() && next < end && flight.len() < width {
                flight.push(call(next));
                next += 1;
            }
            match flight.next().await {
                None => break,
                Some(Ok(())) => succeeded += 1,
                Some(Err(error)) => {
                    failure.get_or_insert(error);
                }
            }
        }
        width = (width * 2).min(MAX_IN_FLIGHT);
    }
    (succeeded, failure.map_or(Ok(()), Err))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn width_doubles_up_to_the_limit() {
        let flight = AtomicUsize::new(0);
        let most = AtomicUsize::new(0);
        let calls = AtomicUsize::new(0);
        let (done, outcome) = slow_start(1000, 1, async |_| {
            let now = flight.fetch_add(1, Ordering::Relaxed) + 1;
            most.fetch_max(now, Ordering::Relaxed);
            let call = calls.fetch_add(1, Ordering::Relaxed);
            assert!(now <= call + 1, "no more in flight than calls that went well before");
            tokio::task::yield_now().await;
            flight.fetch_sub(1, Ordering::Relaxed);
            Ok(())
        })
        .await;
        assert!(outcome.is_ok());
        assert_eq!((done, most.into_inner()), (1000, MAX_IN_FLIGHT));
    }

    #[tokio::test]
    async fn a_failure_stops_the_batch_early() {
        let calls = AtomicUsize::new(0);
        let (done, outcome) = slow_start(1000, 1, async |at| {
            calls.fetch_add(1, Ordering::Relaxed);
            if at >= 5 { Err(Error::Invalid("quota".into())) } else { Ok(()) }
        })
        .await;
        assert_eq!(outcome.unwrap_err().to_string(), "quota");
        assert_eq!(done, 5);
        assert!(calls.into_inner() <= 7, "the round that failed was the last");
    }
}
