//! Watchers that count events and measure their latencies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use kelson_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse, watch_request};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::connection::{Connection, Method, Parts, Receiving, Sending};
use crate::connection_pool::{AbortOnDrop, ConnectionPool, Tick};
use crate::data::{age, range, stamp};
use crate::drive::{Load, Outcome, Source};
use crate::error::{Error, check_answer};
use crate::frame::frame;
use crate::schedule::{histogram, record};
use crate::source::decode;
use crate::watch_decoder::WatchDecoder;

/// Parameters of the watchers.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    /// Folder to watch.
    pub folder: &'static str,
    /// Number of streams, spread evenly over the connections of the pool.
    pub streams: usize,
    /// Watchers per stream.
    pub each: usize,
}

/// Events that all watchers have received.
pub struct WatchCounts {
    events: AtomicU64,
    /// Number of watchers. Each write causes one event per watcher.
    watchers: u64,
    /// One permit for each write that has reached every watcher. Closed when a watcher has failed.
    delivered: Semaphore,
    latencies: Mutex<Histogram<u64>>,
    failure: Mutex<Option<Error>>,
}

impl WatchCounts {
    fn new(watch: Watch) -> Result<WatchCounts, Error> {
        Ok(WatchCounts {
            events: AtomicU64::new(0),
            watchers: (watch.streams * watch.each).max(1) as u64,
            delivered: Semaphore::new(0),
            latencies: Mutex::new(histogram()?),
            failure: Mutex::new(None),
        })
    }

    /// Total number of events of all watchers.
    pub fn events(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    /// Counts events. If several writes are in flight, the last event of any of them completes one write.
    fn add(&self, events: u64) {
        let before = self.events.fetch_add(events, Ordering::Relaxed);
        let writes = (before + events) / self.watchers - before / self.watchers;
        if writes > 0 {
            self.delivered.add_permits(writes as usize);
        }
    }

    /// Returns the error of a failed watcher, once.
    ///
    /// # Errors
    /// The error that ended the watcher.
    pub fn check(&self) -> Result<(), Error> {
        self.failure.lock().take().map_or(Ok(()), Err)
    }

    /// Time from when each write was due to each delivery, in microseconds, since the last call.
    ///
    /// # Errors
    /// The error that ended a watcher.
    pub fn latencies(&self) -> Result<Histogram<u64>, Error> {
        self.check()?;
        Ok(std::mem::replace(&mut *self.latencies.lock(), histogram()?))
    }
}

/// Running watchers. Dropping this ends them.
pub struct Watching {
    /// What they have received.
    pub seen: Arc<WatchCounts>,
    _tasks: AbortOnDrop,
}

impl ConnectionPool {
    /// Starts watchers and waits until the server has created all of them. Blocks.
    ///
    /// # Errors
    /// If the server refuses a watcher, or has not created all of them within `limit`.
    pub fn watch(&self, watch: Watch, limit: Duration) -> Result<Watching, Error> {
        let seen = Arc::new(WatchCounts::new(watch)?);
        let (sender, receiver) = channel();
        let mut tasks = AbortOnDrop(Vec::with_capacity(watch.streams));
        for stream in 0..watch.streams {
            let (handle, mut connection) = self.connection(stream);
            let seen = seen.clone();
            let sender = sender.clone();
            let task = handle.spawn(async move {
                let (_sending, receiving) = match create(&mut connection, watch).await {
                    Ok(open) => open,
                    Err(error) => return drop(sender.send(Err(error))),
                };
                let _ = sender.send(Ok(()));
                if let Err(error) = follow(receiving.into_parts(), &seen).await {
                    seen.failure.lock().get_or_insert(error);
                    seen.delivered.close();
                }
            });
            tasks.0.push(task.abort_handle());
        }
        let end = Instant::now() + limit;
        for _ in 0..watch.streams {
            let created = receiver.recv_timeout(end.saturating_duration_since(Instant::now()));
            created.map_err(|_| Error::Deadline { what: "creating watchers".into(), limit })??;
        }
        Ok(Watching { seen, _tasks: tasks })
    }

    /// Like [`ConnectionPool::run`] in a closed loop, but a client sends its next write only after another write has
    /// reached every watcher. So there are as many writes in flight as clients. Blocks.
    ///
    /// # Errors
    /// As [`ConnectionPool::run`].
    pub fn run_in_step(
        &self,
        load: Load,
        sources: Vec<Box<dyn Source>>,
        watching: &Watching,
        tick: Tick<'_>,
    ) -> Result<(Outcome, Vec<Box<dyn Source>>), Error> {
        let seen = &watching.seen;
        // Permits of earlier writes.
        seen.delivered.forget_permits(usize::MAX);
        self.gather(load, sources.into_iter(), tick, |lane, mut connection, mut source| {
            let seen = seen.clone();
            async move {
                while let Some((number, due)) = lane.take().await {
                    let call = source.next(load.first + number, lane.shared.began + due);
                    source.answered(connection.unary(call.method, call.framed, call.keep).await?)?;
                    let Ok(delivered) = seen.delivered.acquire().await else {
                        seen.check()?;
                        return Err(Error::Answer("a watcher has ended".into()));
                    };
                    delivered.forget();
                    lane.note(due, lane.shared.began.elapsed(), None);
                }
                Ok(source)
            }
        })
    }
}

async fn create(connection: &mut Connection, watch: Watch) -> Result<(Sending, Receiving), Error> {
    let (key, range_end) = range(watch.folder);
    let create = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
    let request = frame(&WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) });
    let (mut sending, mut receiving) = connection.stream(Method::Watch, request.clone()).await?;
    for _ in 1..watch.each {
        sending.send(request.clone())?;
    }
    for _ in 0..watch.each {
        let message = receiving.next().await?.ok_or_else(|| Error::Answer("the server ended a watch stream".into()))?;
        let WatchResponse { created, canceled, cancel_reason, .. } = decode(message)?;
        check_answer(created && !canceled, || format!("a watch was not created: {cancel_reason:?}"))?;
    }
    Ok((sending, receiving))
}

async fn follow(mut parts: Parts, seen: &WatchCounts) -> Result<(), Error> {
    let mut decoder = WatchDecoder::default();
    while let Some(part) = parts.next().await? {
        let now = stamp(Instant::now());
        let mut latencies = seen.latencies.lock();
        let events = decoder.decode(&part, |value| {
            record(&mut latencies, Duration::ZERO, value.and_then(|value| age(value, now)).unwrap_or_default());
        })?;
        drop(latencies);
        seen.add(events);
    }
    Err(Error::Answer("the server ended a watch stream".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_delivered_when_there_are_as_many_events_as_watchers() {
        let watch = Watch { folder: "any", streams: 3, each: 2 };
        let seen = WatchCounts::new(watch).unwrap();
        let delivered = [5, 1, 13, 4, 1].map(|events| {
            seen.add(events);
            seen.delivered.available_permits()
        });
        assert_eq!(delivered, [0, 1, 3, 3, 4]);
        assert_eq!(seen.events(), 24);
    }
}
