//! What a panic ends: the process while state or log are changed, else the node.

use std::{
    io,
    ops::Range,
    os::unix::process::ExitStatusExt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use kelson_engine::{Command, MemoryBackend};
use rustix::process::{Resource, Rlimit, Signal, setrlimit};

use super::{DEADLINE, TestDisk, config, put};
use crate::{
    Clock, Config, Error, Node,
    log::disk::{Disk, LogChange, Meta},
    storage::NodeStorage,
};

/// Set in the process that is to abort: the part that panics.
const VARIABLE: &str = "KELSON_TEST_PANIC";

/// A clock or a disk that panics when it is armed.
#[derive(Default)]
struct Faulty {
    is_armed: AtomicBool,
    disk: TestDisk,
}

impl Clock for Faulty {
    fn now_ms(&self) -> u64 {
        assert!(!self.is_armed.load(SeqCst), "as it should");
        0
    }
}

impl Disk for Faulty {
    fn write(&self, changes: &[LogChange], sync: bool) -> io::Result<()> {
        assert!(!self.is_armed.load(SeqCst), "as it should");
        self.disk.write(changes, sync)
    }

    fn meta(&self, name: Meta) -> io::Result<Option<Bytes>> {
        self.disk.meta(name)
    }

    fn bounds(&self) -> io::Result<Option<(u64, u64)>> {
        self.disk.bounds()
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<(u64, Bytes)>> {
        self.disk.read(range, max_bytes)
    }

    fn size(&self) -> u64 {
        self.disk.size()
    }

    fn place(&self) -> String {
        self.disk.place()
    }
}

#[tokio::test]
async fn a_panic_in_a_task_stops_the_node_with_a_remedy() {
    let clock = Arc::new(Faulty::default());
    let node = Node::open(Config { clock: clock.clone(), ..config() }).await.unwrap();
    node.propose(Command::LeaseGrant { id: 1, ttl: 60 }).await.unwrap();
    // The task that revokes leases reads the clock.
    clock.is_armed.store(true, SeqCst);
    let ended = tokio::time::timeout(DEADLINE, node.stopped()).await.expect("the node stops");
    assert!(matches!(&ended, Err(Error::Storage(why)) if why.contains("start it again")), "{ended:?}");
    assert_eq!(node.propose(put("key", "value")).await.err(), ended.err());
}

/// Grants a lease with an armed disk, or with an armed clock, which the state machine reads.
async fn panic_in(part: &str) {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
    let clock = Arc::new(Faulty::default());
    let disk = Arc::new(Faulty::default());
    let config = Config { clock: clock.clone(), lease_check: Duration::from_secs(3600), ..config() };
    let node = Node::open_parts(config, NodeStorage::of(disk.clone(), Arc::new(MemoryBackend::new()))).await.unwrap();
    node.propose(put("key", "value")).await.unwrap();
    let faulty = if part == "log" { disk } else { clock };
    faulty.is_armed.store(true, SeqCst);
    node.propose(Command::LeaseGrant { id: 1, ttl: 60 }).await.unwrap_err();
}

#[tokio::test]
async fn a_panic_while_the_log_is_written_or_applied_aborts_the_process() {
    if let Ok(part) = std::env::var(VARIABLE) {
        return panic_in(&part).await;
    }
    for part in ["log", "state"] {
        // A test of another architecture needs its emulator again.
        let mut child = std::process::Command::new("sh");
        child.args(["-c", r#"exec $EMULATOR "$0" "$@""#]).arg(std::env::current_exe().unwrap());
        child.arg("a_panic_while_the_log_is_written_or_applied").env(VARIABLE, part);
        let output = child.output().unwrap();
        assert_eq!(output.status.signal(), Some(Signal::ABORT.as_raw()), "{part}: {output:?}");
    }
}
