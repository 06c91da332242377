//! A pool of connections on threads of their own, and runs on them.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::connection::{Connection, Method};
use crate::drive::{Lane, Load, Outcome, Shared, Source};
use crate::error::Error;
use crate::frame::Keep;

/// Progress callback: called about every 100 ms with the number of responses. Its result controls the run.
pub type Tick<'a> = &'a mut dyn FnMut(u64) -> RunControl;

/// How a run continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunControl {
    /// Continue.
    Continue,
    /// Send no more requests. The run ends successfully when all responses have arrived.
    Finish,
    /// End at once with [`Error::Interrupted`].
    Abort,
}

/// Pause between two calls of the progress callback.
const TICK: Duration = Duration::from_millis(100);

/// A thread with a single-threaded runtime.
pub(crate) struct LoadThread {
    pub(crate) handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl LoadThread {
    pub(crate) fn start() -> Result<LoadThread, Error> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(Error::Threads)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        // The runtime ends when the sender is dropped.
        let body = move || runtime.block_on(stopped).unwrap_or(());
        let thread = std::thread::Builder::new().name("load".into()).spawn(body).map_err(Error::Threads)?;
        Ok(LoadThread { handle, stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for LoadThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Connections to one server. Dropping the pool closes them.
pub struct ConnectionPool {
    threads: Vec<LoadThread>,
    /// Each connection with the index of its thread.
    connections: Vec<(usize, Connection)>,
}

/// Aborts its tasks when dropped.
pub(crate) struct AbortOnDrop(pub Vec<AbortHandle>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

impl ConnectionPool {
    /// Opens `connections` (at least one) to `http://HOST:PORT` on up to `threads` threads. Blocks.
    ///
    /// # Errors
    /// If a connection cannot be opened within `limit`.
    pub fn connect(url: &str, connections: usize, threads: usize, limit: Duration) -> Result<ConnectionPool, Error> {
        let connections = connections.max(1);
        let threads: Result<Vec<_>, _> = (0..threads.clamp(1, connections)).map(|_| LoadThread::start()).collect();
        let mut pool = ConnectionPool { threads: threads?, connections: Vec::with_capacity(connections) };
        for number in 0..connections {
            let thread = number % pool.threads.len();
            let what = format!("connecting to {url}");
            let opened = url.to_owned();
            let connection = pool.wait(thread, &what, limit, async move { Connection::open(&opened).await })?;
            pool.connections.push((thread, connection));
        }
        Ok(pool)
    }

    /// Runs `work` once on each thread, before all tasks that are started later.
    pub fn on_each_thread(&self, work: fn()) {
        for thread in &self.threads {
            thread.handle.spawn(async move { work() });
        }
    }

    /// Connection `number` modulo the size of the pool, and the handle of its thread's runtime.
    pub fn connection(&self, number: usize) -> (Handle, Connection) {
        let (thread, connection) = &self.connections[number % self.connections.len()];
        (self.threads[*thread].handle.clone(), connection.clone())
    }

    fn wait<T: Send + 'static>(
        &self,
        thread: usize,
        what: &str,
        limit: Duration,
        future: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, receiver) = channel();
        let task = self.threads[thread].handle.spawn(async move {
            let _ = sender.send(future.await);
        });
        let _guard = AbortOnDrop(vec![task.abort_handle()]);
        receiver.recv_timeout(limit).map_err(|_| Error::Deadline { what: what.to_owned(), limit })?
    }

    /// Makes one call on the first connection. Blocks.
    ///
    /// # Errors
    /// If the server refuses the call, or does not respond within `limit`.
    pub fn call(&self, method: Method, framed: Bytes, limit: Duration) -> Result<Bytes, Error> {
        let (thread, mut connection) = self.connections[0].clone();
        self.wait(thread, method.path(), limit, async move { connection.unary(method, framed, Keep::Whole).await })
    }

    /// [`ConnectionPool::call`] for any method, by its path.
    pub(crate) fn request(&self, path: &'static str, framed: Bytes, limit: Duration) -> Result<Bytes, Error> {
        let (thread, connection) = self.connections[0].clone();
        self.wait(thread, path, limit, async move { connection.request(path, framed).await })
    }

    /// Sends an auth token with all later calls.
    pub(crate) fn set_token(&mut self, token: &Bytes) {
        for (_, connection) in &mut self.connections {
            *connection = connection.with_header("token", token.clone());
        }
    }

    /// Runs one client per source, spread evenly over the connections, and returns the sources. Blocks.
    ///
    /// # Errors
    /// The error of a client, [`Error::Deadline`] after [`Load::deadline`], [`Error::Interrupted`] if `tick` stops the
    /// run.
    pub fn run(
        &self,
        load: Load,
        sources: Vec<Box<dyn Source>>,
        tick: Tick<'_>,
    ) -> Result<(Outcome, Vec<Box<dyn Source>>), Error> {
        let (outcome, mut sources) =
            self.gather(load, sources.into_iter().enumerate(), tick, |lane, connection, client| async move {
                let (number, mut source) = client;
                let mut connection = match lane.shared.load.timeout {
                    Some(limit) => connection.with_timeout(limit),
                    None => connection,
                };
                lane.work(&mut connection, &mut *source).await?;
                Ok((number, source))
            })?;
        sources.sort_by_key(|(number, _)| *number);
        Ok((outcome, sources.into_iter().map(|(_, source)| source).collect()))
    }

    /// Runs `work` for each of `clients`, spread evenly over the connections. Returns the results in any order. Blocks.
    pub(crate) fn gather<C, T, F>(
        &self,
        load: Load,
        clients: impl Iterator<Item = C>,
        tick: Tick<'_>,
        work: impl Fn(Arc<Lane>, Connection, C) -> F,
    ) -> Result<(Outcome, Vec<T>), Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let shared = Arc::new(Shared::new(load));
        let lanes: Result<Vec<_>, _> = self.threads.iter().map(|_| Lane::new(shared.clone()).map(Arc::new)).collect();
        let lanes = lanes?;
        let (sender, receiver) = channel();
        let mut tasks = AbortOnDrop(Vec::new());
        for (number, client) in clients.enumerate() {
            let (thread, connection) = self.connections[number % self.connections.len()].clone();
            let working = work(lanes[thread].clone(), connection, client);
            let sender = sender.clone();
            let task = self.threads[thread].handle.spawn(async move {
                // The receiver is gone if the run has ended early.
                let _ = sender.send(working.await.map(Some));
            });
            tasks.0.push(task.abort_handle());
        }
        for (number, lane) in lanes.iter().enumerate() {
            let lane = lane.clone();
            let sender = sender.clone();
            let count = lanes.len() as u64;
            let task = self.threads[number].handle.spawn(async move {
                let _ = sender.send(lane.dispatch(number as u64, count).await.map(|()| None));
            });
            tasks.0.push(task.abort_handle());
        }
        // Only workers hold senders now, so the receiver notices when all of them are gone.
        drop(sender);
        let ended = collect(&receiver, &lanes, &shared, tasks.0.len(), tick);
        shared.over.store(true, Ordering::Relaxed);
        Ok((sum(&lanes)?, ended?))
    }
}

fn collect<T>(
    receiver: &Receiver<Result<Option<T>, Error>>,
    lanes: &[Arc<Lane>],
    shared: &Shared,
    tasks: usize,
    tick: Tick<'_>,
) -> Result<Vec<T>, Error> {
    let limit = shared.load.deadline;
    let end = Instant::now() + limit;
    let mut found = Vec::with_capacity(tasks);
    let mut left = tasks;
    let mut next_tick = Instant::now() + TICK;
    while left > 0 {
        match receiver.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
            Ok(ended) => {
                found.extend(ended?);
                left -= 1;
            }
            Err(RecvTimeoutError::Timeout) => {}
            // A worker that panics drops its sender.
            Err(RecvTimeoutError::Disconnected) => return Err(Error::Answer("a client of the load is gone".into())),
        }
        let now = Instant::now();
        if now >= next_tick {
            next_tick = now + TICK;
            let done = shared.done.load(Ordering::Relaxed);
            match tick(done) {
                RunControl::Continue => {}
                RunControl::Finish => {
                    shared.over.store(true, Ordering::Relaxed);
                    lanes.iter().for_each(|lane| lane.wake());
                }
                RunControl::Abort => return Err(Error::Interrupted),
            }
            if now >= end {
                let operations = shared.load.pace.operations();
                return Err(Error::Deadline { what: format!("{done} of {operations} requests are answered"), limit });
            }
        }
    }
    Ok(found)
}

fn sum(lanes: &[Arc<Lane>]) -> Result<Outcome, Error> {
    let mut outcome = Outcome::empty()?;
    for lane in lanes {
        let tally = lane.tally.lock();
        outcome.answered += tally.answered;
        outcome.within += tally.within;
        outcome.failed += tally.failed;
        outcome.dropped += tally.dropped;
        outcome.elapsed = outcome.elapsed.max(tally.elapsed);
        if outcome.refusal.is_none() {
            outcome.refusal.clone_from(&tally.refusal);
        }
        outcome.latencies.add(&tally.latencies).map_err(|error| Error::Answer(error.to_string()))?;
    }
    Ok(outcome)
}
