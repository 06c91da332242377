//! Bounded lock-free queue of the commands that wait for the next log entry.

#[cfg(not(feature = "loom"))]
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};

use crossbeam_queue::SegQueue;
use kelson_engine::{
    Command, MAX_TXN_DEPTH, Outcome,
    command::{Compare, CompareTarget, Op, Put, Txn},
    planted_bugs::{Bug, planted},
};
#[cfg(feature = "loom")]
use loom::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use tokio::{
    sync::{Notify, oneshot},
    time::{Duration, Instant},
};

use crate::{
    Error,
    proposal::inbox::{Inboxes, Ticket},
};

/// Longest command in bytes. Its entry must fit into a frame between members with a 32-bit length, and other commands
/// may precede it there.
const MAX_COMMAND: usize = u32::MAX as usize - (64 << 20);

/// Receives the outcome of a command, with the timeout of the caller. A command whose caller has timed out is not
/// proposed, because the caller may have written a newer value since.
pub(crate) enum Reply {
    /// For a caller that waits for this outcome only.
    One(oneshot::Sender<Result<Outcome, Error>>, Instant),
    /// For a caller with many commands in flight.
    Many(Ticket),
}

impl Reply {
    /// Delivers the outcome. Inboxes are woken when `inboxes` is dropped.
    pub(crate) fn send(self, answer: Result<Outcome, Error>, inboxes: &mut Inboxes) {
        match self {
            Reply::One(sender, _) => drop(sender.send(answer)),
            Reply::Many(ticket) => inboxes.put(ticket, answer),
        }
    }

    /// Delivers a single outcome.
    pub(crate) fn send_one(self, answer: Result<Outcome, Error>) {
        self.send(answer, &mut Inboxes::default());
    }

    /// Whether the caller has timed out or abandoned the command.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        if planted(Bug::AbandonedIsProposed) {
            return false;
        }
        match self {
            Reply::One(sender, until) => *until <= now || sender.is_closed(),
            Reply::Many(ticket) => ticket.until() <= now || ticket.is_given_up(),
        }
    }

    /// When the caller times out.
    pub(crate) fn until(&self) -> Instant {
        match self {
            Reply::One(_, until) => *until,
            Reply::Many(ticket) => ticket.until(),
        }
    }

    /// Discards the reply of a command that was not queued. Its caller gets the error directly.
    fn cancel(self) {
        match self {
            Reply::One(..) => {}
            Reply::Many(ticket) => ticket.cancel(),
        }
    }
}

/// A queued command.
pub(crate) struct QueuedCommand {
    pub(crate) command: Command,
    /// Size of the command, see [`weight`].
    pub(crate) bytes: usize,
    pub(crate) reply: Reply,
    /// Term in which this member must lead for the command to be proposed; 0 for any term and any leader.
    pub(crate) term: u64,
}

impl QueuedCommand {
    /// Returns `None` for a command that [`Queue::push`] would refuse.
    pub(crate) fn new(command: Command, reply: Reply) -> Option<Self> {
        let bytes = weight(&command).ok()?;
        Some(QueuedCommand { command, bytes, reply, term: 0 })
    }
}

/// Queue between the callers of [`Node::propose`](crate::Node::propose) and the proposer.
pub(crate) struct Queue {
    /// Takes memory only for the commands that wait. An array for all would have megabytes.
    waiting: SegQueue<QueuedCommand>,
    /// Number of further commands that may be queued.
    free_places: AtomicUsize,
    bytes: AtomicUsize,
    max_bytes: usize,
    /// Timeout of callers in milliseconds.
    timeout: AtomicUsize,
    closed: AtomicBool,
    /// Number of commands with which the proposer is woken.
    wake_threshold: AtomicUsize,
    /// Whether the next command can run on its caller's thread: commands arrive one at a time and are done quickly.
    idle: AtomicBool,
    /// The same for a caller's thread that has no other clients: few commands arrive.
    calm: AtomicBool,
    /// Whether such a thread has run the node since the last entry.
    exclusive: AtomicBool,
    filled: Notify,
    shut: Notify,
}

impl Queue {
    pub(crate) fn new(max_commands: usize, max_bytes: usize) -> Self {
        Queue {
            waiting: SegQueue::new(),
            free_places: AtomicUsize::new(max_commands.max(1)),
            bytes: AtomicUsize::new(0),
            max_bytes,
            timeout: AtomicUsize::new(usize::MAX >> 32),
            closed: AtomicBool::new(false),
            wake_threshold: AtomicUsize::new(1),
            idle: AtomicBool::new(false),
            calm: AtomicBool::new(false),
            exclusive: AtomicBool::new(false),
            filled: Notify::new(),
            shut: Notify::new(),
        }
    }

    /// Sets the timeout of callers.
    pub(crate) fn set_timeout(&self, timeout: Duration) {
        self.timeout.store(usize::try_from(timeout.as_millis()).unwrap_or(usize::MAX >> 32), Ordering::Relaxed);
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout.load(Ordering::Relaxed) as u64)
    }

    /// Queues a command. The receiver gets its outcome.
    ///
    /// # Errors
    /// [`Error::TooManyRequests`] if the queue is full, [`Error::Stopped`] if it is closed, [`Error::TooDeep`].
    pub(crate) fn push(&self, command: Command) -> Result<oneshot::Receiver<Result<Outcome, Error>>, Error> {
        let (reply, answer) = oneshot::channel();
        self.push_for(command, Reply::One(reply, Instant::now() + self.timeout()))?;
        Ok(answer)
    }

    /// Like [`Queue::push`] with an existing reply.
    ///
    /// # Errors
    /// As [`Queue::push`]. The reply is discarded then.
    pub(crate) fn push_for(&self, command: Command, mut reply: Reply) -> Result<(), Error> {
        if let Reply::Many(ticket) = &mut reply {
            ticket.wait(self.timeout());
        }
        self.enter(command, reply, 0).map_err(|(error, reply)| {
            reply.cancel();
            error
        })
    }

    /// Like [`Queue::push`] for a command that must be proposed in `term`, in which this member leads.
    pub(crate) fn push_in(
        &self,
        command: Command,
        term: u64,
    ) -> Result<oneshot::Receiver<Result<Outcome, Error>>, Error> {
        let (reply, answer) = oneshot::channel();
        self.enter(command, Reply::One(reply, Instant::now() + self.timeout()), term).map_err(|(error, _)| error)?;
        Ok(answer)
    }

    fn enter(&self, command: Command, reply: Reply, term: u64) -> Result<(), (Error, Reply)> {
        if self.closed.load(Ordering::SeqCst) {
            return Err((Error::Stopped, reply));
        }
        let bytes = match weight(&command) {
            Ok(bytes) => bytes,
            Err(error) => return Err((error, reply)),
        };
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        // The first command is accepted regardless of its size. Otherwise it could never be proposed.
        let fits = bytes <= MAX_COMMAND && (before == 0 || before.saturating_add(bytes) <= self.max_bytes);
        let waiting = QueuedCommand { command, bytes, reply, term };
        let refused = if fits { self.insert(waiting) } else { Some(waiting) };
        if let Some(refused) = refused {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            return Err((Error::TooManyRequests, refused.reply));
        }
        self.wake_proposer();
        Ok(())
    }

    /// Adds a command. Returns it if the queue is full.
    fn insert(&self, waiting: QueuedCommand) -> Option<QueuedCommand> {
        if self.free_places.try_update(Ordering::Relaxed, Ordering::Relaxed, |free| free.checked_sub(1)).is_err() {
            return Some(waiting);
        }
        self.waiting.push(waiting);
        None
    }

    /// Returns a command to the queue that has no effect so far, unless its caller has timed out.
    pub(crate) fn requeue(&self, waiting: QueuedCommand) {
        if waiting.reply.is_expired(Instant::now()) {
            return waiting.reply.send_one(Err(Error::Timeout));
        }
        self.bytes.fetch_add(waiting.bytes, Ordering::Relaxed);
        if let Some(waiting) = self.insert(waiting) {
            self.bytes.fetch_sub(waiting.bytes, Ordering::Relaxed);
            waiting.reply.send_one(Err(Error::TooManyRequests));
        }
        self.wake_proposer();
    }

    /// Wakes the proposer if necessary.
    fn wake_proposer(&self) {
        // Pairs with the fences in `want` and `close`. Either the other thread sees the new command, or this thread
        // sees the new threshold or the closed queue.
        fence(Ordering::SeqCst);
        if self.closed.load(Ordering::Relaxed) {
            self.refuse_all();
        } else if self.waiting.len() >= self.wake_threshold.load(Ordering::Relaxed) {
            self.filled.notify_one();
        }
    }

    /// Sets the number of commands with which the proposer is woken. It must then check the queue.
    fn set_wake_threshold(&self, enough: usize) {
        self.wake_threshold.store(enough, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Waits until `enough` commands are queued or `patience` is ready. Only for the caller of [`Queue::filled`].
    pub(crate) async fn gather(&self, enough: usize, patience: impl Future<Output = ()>) {
        self.set_wake_threshold(enough);
        let gathered = async {
            while self.waiting.len() < enough && !self.closed.load(Ordering::SeqCst) {
                self.filled.notified().await;
            }
        };
        tokio::select! {
            biased;
            () = gathered => {}
            () = patience => {}
        }
        self.set_wake_threshold(1);
    }

    /// Takes the next command, if there is one.
    pub(crate) fn pop(&self) -> Option<QueuedCommand> {
        let next = self.waiting.pop()?;
        self.free_places.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_sub(next.bytes, Ordering::Relaxed);
        Some(next)
    }

    /// Waits for a command. `false` after the queue was closed. Only for a single caller.
    pub(crate) async fn filled(&self) -> bool {
        loop {
            if !self.waiting.is_empty() {
                return true;
            }
            if self.closed.load(Ordering::SeqCst) {
                return false;
            }
            self.filled.notified().await;
        }
    }

    /// Sets whether the next command can run on its caller's thread.
    pub(crate) fn set_idle(&self, idle: bool) {
        self.idle.store(idle, Ordering::Relaxed);
    }

    /// Whether the next command can run on its caller's thread.
    pub(crate) fn is_idle(&self) -> bool {
        self.idle.load(Ordering::Relaxed)
    }

    /// Sets whether the next commands can run on their caller's thread if that has no other clients.
    pub(crate) fn set_calm(&self, calm: bool) {
        self.calm.store(calm, Ordering::Relaxed);
    }

    /// See [`Queue::set_calm`].
    pub(crate) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    /// Records that a thread without other clients runs the node.
    pub(crate) fn note_exclusive(&self) {
        self.exclusive.store(true, Ordering::Relaxed);
    }

    /// Whether [`Queue::note_exclusive`] was called since the last call.
    pub(crate) fn take_exclusive(&self) -> bool {
        self.exclusive.swap(false, Ordering::Relaxed)
    }

    /// Number of queued commands.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Closes the queue. Refuses all queued and later commands.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        self.refuse_all();
        self.filled.notify_one();
        self.shut.notify_waiters();
    }

    /// Waits until the queue is closed.
    pub(crate) async fn closed(&self) {
        // Registered before the check, so that a close in between is not missed.
        let shut = self.shut.notified();
        if !self.closed.load(Ordering::SeqCst) {
            shut.await;
        }
    }

    fn refuse_all(&self) {
        let mut inboxes = Inboxes::default();
        while let Some(next) = self.pop() {
            next.reply.send(Err(Error::Stopped), &mut inboxes);
        }
    }
}

/// Size of a command for the limits in bytes: keys, values and a constant.
///
/// # Errors
/// [`Error::TooDeep`] for a command that could not be decoded from the log.
fn weight(command: &Command) -> Result<usize, Error> {
    const FIXED: usize = 64;
    Ok(FIXED
        + match command.plain() {
            Command::Put(put) => put_weight(put),
            Command::DeleteRange(delete) => delete.range.start.len() + delete.range.end.len(),
            Command::Txn(txn) => txn_weight(txn, MAX_TXN_DEPTH).ok_or(Error::TooDeep)?,
            Command::LeaseCheckpoint { leases } => 16 * leases.len(),
            Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::Alarm { .. } => 0,
            Command::Auth(change) => change.encoded_hint(),
            // Commands are not nested in this way.
            Command::Authorized(_) => 0,
        })
}

fn put_weight(put: &Put) -> usize {
    put.key.len() + put.value.len()
}

/// Returns `None` if more than `depth` transactions are nested.
fn txn_weight(txn: &Txn, depth: usize) -> Option<usize> {
    const PER_PART: usize = 48;
    let depth = depth.checked_sub(1)?;
    let compare = |c: &Compare| {
        let value = if let CompareTarget::Value(value) = &c.target { value.len() } else { 0 };
        PER_PART + c.range.start.len() + c.range.end.len() + value
    };
    let mut bytes = txn.compares.iter().map(compare).sum();
    for op in txn.success.iter().chain(&txn.failure) {
        bytes += PER_PART
            + match op {
                Op::Range(range) => range.range.start.len() + range.range.end.len(),
                Op::Put(put) => put_weight(put),
                Op::DeleteRange(delete) => delete.range.start.len() + delete.range.end.len(),
                Op::Txn(nested) => txn_weight(nested, depth)?,
            };
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn put(len: usize) -> Command {
        Command::Put(Put { key: vec![b'k'; 10].into(), value: vec![b'v'; len].into(), ..Put::default() })
    }

    #[test]
    fn both_bounds_refuse_and_popping_makes_room() {
        let queue = Queue::new(2, 1000);
        let _first = queue.push(put(5000)).unwrap();
        assert_eq!(queue.push(put(1)).unwrap_err(), Error::TooManyRequests, "the bytes are used up");
        assert!(queue.pop().is_some());
        let _second = queue.push(put(1)).unwrap();
        let _third = queue.push(put(1)).unwrap();
        assert_eq!(queue.push(put(1)).unwrap_err(), Error::TooManyRequests, "the places are used up");
        queue.pop().unwrap();
        queue.pop().unwrap();
        assert_eq!(queue.bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn what_could_not_be_read_back_is_refused() {
        let nested = |depth| {
            let innermost = Txn::default();
            let txn = (1..depth).fold(innermost, |inner, _| Txn { success: vec![Op::Txn(inner)], ..Txn::default() });
            Command::Txn(txn)
        };
        let queue = Queue::new(4, 1 << 20);
        for depth in [1, MAX_TXN_DEPTH] {
            let command = nested(depth);
            let mut encoded = Vec::new();
            command.encode(&mut encoded);
            assert_eq!(Command::decode(&encoded.into()), Ok(command.clone()));
            queue.push(command).unwrap();
        }
        assert_eq!(queue.push(nested(MAX_TXN_DEPTH + 1)).unwrap_err(), Error::TooDeep);
    }

    #[tokio::test]
    async fn gathering_ends_with_enough_commands_with_patience_and_with_the_queue() {
        let queue = Queue::new(4, 1000);
        let _first = queue.push(put(1)).unwrap();
        queue.gather(2, async {}).await;
        assert_eq!(queue.len(), 1);
        let bring = async {
            tokio::task::yield_now().await;
            queue.push(put(1))
        };
        let ((), _second) = tokio::join!(queue.gather(2, pending()), bring);
        assert_eq!(queue.len(), 2);
        let close = async {
            tokio::task::yield_now().await;
            queue.close();
        };
        tokio::join!(queue.gather(3, pending()), close);
    }

    #[test]
    fn closing_answers_what_waits_and_refuses_what_comes() {
        let queue = Queue::new(4, 1000);
        let mut waiting = queue.push(put(1)).unwrap();
        queue.close();
        assert_eq!(waiting.try_recv().unwrap(), Err(Error::Stopped));
        assert_eq!(queue.push(put(1)).unwrap_err(), Error::Stopped);
        assert_eq!(queue.len(), 0);
    }
}

/// A lost wake-up makes a thread wait for ever, which loom reports as a deadlock.
#[cfg(all(test, feature = "loom"))]
mod loom_tests {
    use std::future::ready;

    use loom::{future::block_on, model, sync::Arc, thread};

    use super::*;

    fn command() -> Command {
        Command::Compact { revision: 0 }
    }

    #[test]
    fn loom_a_command_is_seen_however_it_meets_the_end_of_a_gathering() {
        model(|| {
            let queue = Arc::new(Queue::new(4, 1000));
            let caller = thread::spawn({
                let queue = queue.clone();
                move || drop(queue.push(command()).unwrap())
            });
            block_on(async {
                queue.gather(2, ready(())).await;
                assert!(queue.filled().await);
            });
            caller.join().unwrap();
        });
    }

    #[test]
    fn loom_as_many_as_are_gathered_end_the_gathering() {
        model(|| {
            let queue = Arc::new(Queue::new(4, 1000));
            let callers = [(); 2].map(|()| {
                let queue = queue.clone();
                thread::spawn(move || drop(queue.push(command()).unwrap()))
            });
            block_on(queue.gather(2, std::future::pending()));
            assert_eq!(queue.len(), 2);
            callers.into_iter().for_each(|caller| caller.join().unwrap());
        });
    }

    #[test]
    fn loom_a_command_is_answered_however_it_meets_the_close() {
        model(|| {
            let queue = Arc::new(Queue::new(4, 1000));
            let closing = thread::spawn({
                let queue = queue.clone();
                move || queue.close()
            });
            let queued = queue.push(command());
            closing.join().unwrap();
            match queued {
                Ok(mut answer) => assert_eq!(answer.try_recv().unwrap(), Err(Error::Stopped)),
                Err(error) => assert_eq!(error, Error::Stopped),
            }
        });
    }
}
