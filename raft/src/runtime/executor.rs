//! Runs the tasks of a node one at a time, either on the node's own thread or on the thread of a caller that submits a
//! command to an idle node. In the second case no other thread has to be woken.

use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    panic::{AssertUnwindSafe, resume_unwind},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use futures_util::{
    FutureExt, StreamExt,
    future::{AbortHandle, Abortable, Aborted, BoxFuture, Either, select},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Notify, oneshot},
    task::{coop, yield_now},
};

use crate::runtime::run_turn::RunTurn;

/// Tasks of one node. Clones share them.
#[derive(Clone)]
pub(crate) struct Executor(Arc<Inner>);

struct Inner {
    /// Right to run the tasks.
    run_turn: Arc<RunTurn>,
    /// The same value as a waker for the tasks.
    waker: Waker,
    /// Locked only by the thread that has the right to run the tasks.
    tasks: Mutex<FuturesUnordered<BoxFuture<'static, ()>>>,
    /// New tasks. `None` after the end of the executor.
    added: Mutex<Option<Vec<BoxFuture<'static, ()>>>>,
    /// Runtime with the timers and sockets of the tasks.
    runtime: Handle,
    /// Notified when a task has panicked.
    panic: Arc<Notify>,
}

thread_local! {
    /// Executor whose task runs on this thread.
    static CURRENT: RefCell<Option<Executor>> = const { RefCell::new(None) };
}

impl Executor {
    /// The executor of the current task.
    pub(crate) fn current() -> Self {
        CURRENT.with_borrow(|executor| executor.clone()).expect("only a node's tasks begin others")
    }

    /// Reports a panic of a task that runs outside the executor to the executor of this thread, if there is one.
    pub(crate) fn supervised<F: Future>(task: F) -> impl Future<Output = F::Output> {
        AssertUnwindSafe(task).catch_unwind().map(|ended| {
            ended.unwrap_or_else(|panic| {
                CURRENT.with_borrow(|executor| executor.iter().for_each(|executor| executor.0.panic.notify_one()));
                resume_unwind(panic)
            })
        })
    }

    /// Waits until a task has panicked, possibly before the call. Only for a single caller.
    pub(crate) async fn panicked(&self) {
        self.0.panic.notified().await;
    }

    /// Starts a task that the node can do without. Its panic is not reported.
    pub(crate) fn spawn_isolated(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(AssertUnwindSafe(task).catch_unwind().map(drop));
    }

    /// Starts a task. Dropping the handle does not end it.
    pub(crate) fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        let (abort, registration) = AbortHandle::new_pair();
        let panic = self.0.panic.clone();
        let task = Abortable::new(AssertUnwindSafe(task).catch_unwind(), registration).map(move |ended| {
            let ended = match ended {
                Ok(result) => result.map_err(|_| JoinError::Panicked).inspect_err(|_| panic.notify_one()),
                Err(Aborted) => Err(JoinError::Aborted),
            };
            // The handle may have been dropped.
            let _ = sender.send(ended);
        });
        if let Some(added) = &mut *self.0.added.lock() {
            added.push(task.boxed());
        }
        self.0.waker.wake_by_ref();
        JoinHandle { result, abort }
    }

    /// Runs `first` and all tasks that it starts, directly or indirectly, until `first` has ended. Drops the remaining
    /// tasks. Must run in a task of a single-threaded runtime on a thread without other work.
    pub(crate) async fn run<T>(first: impl Future<Output = T> + Send + 'static) -> Result<T, JoinError>
    where
        T: Send + 'static,
    {
        let run_turn = Arc::new(RunTurn::default());
        let executor = Executor(Arc::new(Inner {
            waker: run_turn.clone().into(),
            run_turn,
            tasks: Mutex::default(),
            added: Mutex::new(Some(Vec::new())),
            runtime: Handle::current(),
            panic: Arc::default(),
        }));
        CURRENT.set(Some(executor.clone()));
        let Inner { run_turn, tasks, added, .. } = &*executor.0;
        let running = async {
            loop {
                let run = || executor.work(|| !coop::has_budget_remaining());
                poll_fn(|task| run_turn.poll_turn(task, run)).await;
                // Lets the runtime process its timers and sockets.
                yield_now().await;
            }
        };
        let ended = match select(executor.spawn(first), pin!(running)).await {
            Either::Left((ended, _)) => ended,
            Either::Right((never, _)) => never,
        };
        drop(added.lock().take());
        tasks.lock().clear();
        ended
    }

    /// Returns the right to run the tasks on this thread, unless another thread has it.
    pub(crate) fn try_drive(&self) -> Option<Driver> {
        self.0.run_turn.try_acquire().then(|| Driver { executor: self.clone() })
    }

    /// Runs the tasks until all are idle or `enough` returns `true`. The caller must have the right to run them.
    fn work(&self, enough: impl Fn() -> bool) {
        let Inner { run_turn, waker, tasks, added, .. } = &*self.0;
        let mut tasks = tasks.lock();
        let task = &mut Context::from_waker(waker);
        loop {
            run_turn.clear_woken();
            tasks.extend(added.lock().iter_mut().flat_map(|added| added.drain(..)));
            // `poll_next` stops at a task that has ended, although others may be ready.
            let more = matches!(tasks.poll_next_unpin(task), Poll::Ready(Some(()))) || run_turn.is_woken();
            if !more {
                return;
            }
            if enough() {
                return waker.wake_by_ref();
            }
        }
    }
}

/// Right to run the tasks, see [`Executor::try_drive`]. Tasks that are woken otherwise wait until it is dropped.
pub(crate) struct Driver {
    executor: Executor,
}

impl Driver {
    /// Runs the tasks until all are idle or `enough` returns `true`.
    pub(crate) fn run(&self, enough: impl Fn() -> bool) {
        let before = CURRENT.replace(Some(self.executor.clone()));
        let _runtime = self.executor.0.runtime.enter();
        // The tasks do not consume the cooperative budget of the caller's task.
        let work = pin!(coop::unconstrained(async { self.executor.work(&enough) }));
        let _ = work.poll(&mut Context::from_waker(Waker::noop()));
        CURRENT.set(before);
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.executor.0.run_turn.release_and_wake();
    }
}

/// Result of a task.
pub(crate) struct JoinHandle<T> {
    result: oneshot::Receiver<Result<T, JoinError>>,
    abort: AbortHandle,
}

impl<T> JoinHandle<T> {
    /// Ends the task at its next await point.
    pub(crate) fn abort(&self) {
        self.abort.abort();
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        self.result.poll_unpin(task).map(|result| result.unwrap_or(Err(JoinError::Aborted)))
    }
}

/// Why a task has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("the task was ended")]
    Aborted,
    #[error("the task has panicked")]
    Panicked,
}

impl JoinError {
    pub(crate) fn is_panic(&self) -> bool {
        *self == JoinError::Panicked
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::mpsc,
        thread::{self, ThreadId},
    };

    use tokio::{sync::Notify, time::Duration};

    use super::*;

    fn run<T: Send + 'static>(first: impl Future<Output = T> + Send + 'static) -> Result<T, JoinError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { tokio::spawn(Executor::run(first)).await.unwrap() })
    }

    #[test]
    fn a_task_tells_its_result_its_panic_and_its_end() {
        let reports = run(async {
            let executor = Executor::current();
            let waits = executor.spawn(std::future::pending::<()>());
            waits.abort();
            let panics = executor.spawn(async { panic!("as it should") });
            let begins = executor.spawn(async { Executor::current().spawn(async { 7 }).await });
            (begins.await, panics.await, waits.await)
        });
        assert_eq!(reports, Ok((Ok(Ok(7)), Err(JoinError::Panicked), Err(JoinError::Aborted))));
        assert_eq!(run(async { panic!("as it should") }), Err::<(), _>(JoinError::Panicked));
    }

    #[test]
    fn panics_are_reported_except_those_of_isolated_tasks() {
        let reports = run(async {
            let executor = Executor::current();
            let (alive, ended) = oneshot::channel::<()>();
            executor.spawn_isolated(async move {
                let _alive = alive;
                panic!("as it should")
            });
            ended.await.unwrap_err();
            let isolated = executor.panicked().now_or_never();
            executor.spawn(async { panic!("as it should") }).await.unwrap_err();
            let inside = executor.panicked().now_or_never();
            crate::runtime::task::spawn(async { panic!("as it should") }).await.unwrap_err();
            (isolated, inside, executor.panicked().now_or_never())
        });
        assert_eq!(reports, Ok((None, Some(()), Some(()))));
    }

    #[test]
    fn what_is_left_is_dropped_and_nothing_more_is_taken() {
        let kept = Arc::new(());
        let of_task = kept.clone();
        let executor = run(async move {
            let executor = Executor::current();
            executor.spawn(async move {
                let _of_task = of_task;
                std::future::pending::<()>().await;
            });
            tokio::time::sleep(Duration::from_millis(1)).await;
            executor
        });
        assert_eq!(Arc::strong_count(&kept), 1);
        let executor = executor.unwrap();
        let of_late = kept.clone();
        let late = executor.spawn(async move { drop(of_late) });
        assert_eq!((late.now_or_never(), Arc::strong_count(&kept)), (Some(Err(JoinError::Aborted)), 1));
    }

    #[test]
    fn a_task_that_is_always_busy_lets_timers_and_others_have_their_turn() {
        let timer = async { tokio::time::sleep(Duration::from_millis(5)).await };
        let ended = run(async {
            Executor::current().spawn(async {
                loop {
                    yield_now().await;
                }
            });
            timer.await;
        });
        assert_eq!(ended, Ok(()));
    }

    /// Starts a node's thread. Its only task reports on each notification on which thread it runs.
    fn start_reporting(sender: mpsc::Sender<ThreadId>) -> (Executor, Arc<Notify>, thread::JoinHandle<()>) {
        let (started, executor) = mpsc::channel();
        let ask = Arc::new(Notify::new());
        let asked = Arc::new(Notify::new());
        let first = {
            let ask = ask.clone();
            async move {
                started.send(Executor::current()).unwrap();
                loop {
                    ask.notified().await;
                    // Timers belong to the node's own thread, wherever a task runs.
                    tokio::time::timeout(Duration::from_secs(60), asked.notified()).now_or_never();
                    if sender.send(thread::current().id()).is_err() {
                        return;
                    }
                }
            }
        };
        let own = thread::spawn(move || run(first).unwrap());
        (executor.recv().unwrap(), ask, own)
    }

    #[test]
    fn tasks_run_where_the_turn_is_and_by_themselves_when_it_is_given_back() {
        let (sender, reports) = mpsc::channel();
        let (executor, ask, own) = start_reporting(sender);
        let here = thread::current().id();
        let there = own.thread().id();
        // The node's own thread may still be running tasks.
        let driver = loop {
            if let Some(driver) = executor.try_drive() {
                break driver;
            }
            thread::yield_now();
        };
        assert!(executor.try_drive().is_none(), "there is one turn");
        ask.notify_one();
        driver.run(|| false);
        assert_eq!(reports.try_recv(), Ok(here));
        ask.notify_one();
        assert!(reports.recv_timeout(Duration::from_millis(20)).is_err(), "it has to wait for the turn");
        drop(driver);
        assert_eq!(reports.recv_timeout(Duration::from_secs(60)), Ok(there));
        drop(reports);
        ask.notify_one();
        own.join().unwrap();
    }
}
