//! Tests of whole nodes, on storage that can block, fail and be inspected.

mod batching;
mod bootstrap;
mod cluster;
mod crash;
mod data_import;
mod disk;
mod driving;
mod durable;
mod expiry;
#[cfg(feature = "rocksdb")]
mod flips;
mod flushes;
mod lifecycle;
#[path = "../../../tests/faults/linear.rs"]
mod linear;
mod net;
mod panics;
mod poll;
mod power;
mod renewals;
#[cfg(feature = "rocksdb")]
mod repairs;
#[cfg(feature = "rocksdb")]
mod rocks;
#[cfg(feature = "rocksdb")]
mod salvage;
mod sole_commits;
mod status;
mod suite;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kelson_engine::{
    Command, MemoryBackend, Outcome,
    command::{KeyRange, KeyValue, Put, RangeRequest},
};

use self::{
    disk::TestDisk,
    poll::{DEADLINE, eventually},
};
use crate::{Clock, Config, Data, Error, Node, storage::NodeStorage};

/// A clock that only tests advance.
#[derive(Debug, Default)]
struct HandClock(AtomicU64);

impl HandClock {
    fn turn_to(&self, ms: u64) {
        self.0.store(ms, Ordering::SeqCst);
    }
}

impl Clock for HandClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

fn config() -> Config {
    Config { lease_check: Duration::from_millis(5), ..Config::new("test", Data::Memory) }
}

fn put(key: impl Into<String>, value: impl Into<String>) -> Command {
    Command::Put(Put { key: key.into().into(), value: value.into().into(), ..Put::default() })
}

/// Opens a node on a disk and a backend that the test keeps.
async fn open(config: Config, disk: &Arc<TestDisk>, backend: &Arc<MemoryBackend>) -> Result<Node, Error> {
    Node::open_parts(config, NodeStorage::of(disk.clone(), backend.clone())).await
}

/// Puts a key and returns the revision after it.
async fn write(node: &Node, key: impl Into<String>, value: impl Into<String>) -> i64 {
    match node.propose(put(key, value)).await.unwrap() {
        Outcome::Put { revision, .. } => revision,
        other => panic!("a put answered with {other:?}"),
    }
}

/// All keys in order.
fn dump(node: &Node) -> Vec<KeyValue> {
    let request = RangeRequest::whole(KeyRange { start: vec![0].into(), end: vec![0].into() }, 0);
    node.reader().range(&request).unwrap().1.kvs
}

fn keys(node: &Node) -> Vec<String> {
    dump(node).iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect()
}
