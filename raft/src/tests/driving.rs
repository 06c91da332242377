//! Callers that run the node on their own threads.

use std::{sync::Arc, thread, time::Instant};

use futures_util::{FutureExt, future::poll_fn};
use kelson_engine::Outcome;

use super::{DEADLINE, config, put, write};
use crate::{Driver, Error, Inbox, Node};

/// Outcomes that have arrived in an inbox.
fn arrived(inbox: &Inbox) -> Vec<(u64, Result<Outcome, Error>)> {
    let mut taken = Vec::new();
    let _ = poll_fn(|task| inbox.poll_take(task, &mut taken)).now_or_never();
    taken
}

#[tokio::test]
async fn a_single_command_runs_on_its_callers_thread() {
    let node = Node::open(config()).await.unwrap();
    let decided = async {
        loop {
            // Refused while the disk is slow or the log thread has unfinished writes.
            write(&node, "first", "0").await;
            let Some(driver) = node.try_drive() else { continue };
            assert!(node.try_drive().is_none(), "one at a time");
            let inbox = Arc::new(Inbox::default());
            node.submit(put("second", "0"), &inbox, 7).unwrap();
            assert!(inbox.is_empty(), "nobody else is at it");
            driver.run(&inbox);
            if let [(7, Ok(Outcome::Put { revision, .. }))] = arrived(&inbox)[..] {
                return revision;
            }
        }
    };
    let revision = tokio::time::timeout(DEADLINE, decided).await.expect("a command is decided at once");
    // Without a driver the node's own thread carries out the command.
    assert_eq!(write(&node, "third", "0").await, revision + 1);
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn commands_that_a_caller_leaves_behind_do_not_wait_for_its_runtime() {
    let node = Node::open(crate::Config { max_batch_commands: 1, ..config() }).await.unwrap();
    let revision = write(&node, "first", "0").await;
    let driver = drive(&node);
    let inbox = Arc::new(Inbox::default());
    (0..3).for_each(|number| node.submit(put("key", "value"), &inbox, number).unwrap());
    driver.run(&inbox);
    drop(driver);
    // The runtime of this thread gets no turn meanwhile.
    let deadline = Instant::now() + DEADLINE;
    while node.reader().revision() < revision + 3 {
        assert!(Instant::now() < deadline, "the node waits for its caller");
        thread::yield_now();
    }
    node.shutdown().await.unwrap();
}

/// Calls [`Node::try_drive`] as if this were the only client. The node refuses it while several clients write.
fn try_drive(node: &Node) -> Option<Driver> {
    node.inner.handles.queue.set_idle(true);
    node.try_drive()
}

/// Waits until the caller may run the node.
fn drive(node: &Node) -> Driver {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(driver) = try_drive(node) {
            return driver;
        }
        assert!(Instant::now() < deadline, "the node is never idle");
        thread::yield_now();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_are_answered_once_whichever_thread_runs_the_node() {
    const CALLERS: u64 = 4;
    const EACH: u64 = 500;
    let node = Node::open(config()).await.unwrap();
    let revision = write(&node, "first", "0").await;
    let runtime = tokio::runtime::Handle::current();
    let caller = |caller: u64| {
        let node = node.clone();
        let runtime = runtime.clone();
        move || {
            let inbox = Arc::new(Inbox::default());
            let mut revisions = Vec::new();
            for number in 0..EACH {
                // Half of the commands insist on running the node. The node becomes idle when all callers do.
                let driver = if number % 2 == 0 { Some(drive(&node)) } else { try_drive(&node) };
                node.submit(put(format!("{caller}"), format!("{number}")), &inbox, number).unwrap();
                if let Some(driver) = driver {
                    driver.run(&inbox);
                }
                let mut taken = Vec::new();
                let answer = poll_fn(|task| inbox.poll_take(task, &mut taken));
                let answered = runtime.block_on(async { tokio::time::timeout(DEADLINE, answer).await });
                answered.unwrap_or_else(|_| panic!("command {number} of {caller} is forgotten"));
                let [(answered_number, Ok(Outcome::Put { revision, .. }))] = taken[..] else { panic!("{taken:?}") };
                assert_eq!(answered_number, number);
                revisions.push(revision);
            }
            revisions
        }
    };
    let callers: Vec<_> = (0..CALLERS).map(|number| thread::spawn(caller(number))).collect();
    let mut revisions: Vec<i64> = callers.into_iter().flat_map(|caller| caller.join().unwrap()).collect();
    revisions.sort_unstable();
    let last = revision + revisions.len() as i64;
    assert!(revisions.into_iter().eq(revision + 1..=last), "none is lost, none repeated");
    node.shutdown().await.unwrap();
}
