//! Commits of a member without others, of which raft learns later.

use std::sync::Arc;

use kelson_engine::MemoryBackend;
use openraft::async_runtime::WatchReceiver;

use super::{
    DEADLINE, TestDisk, config, dump, eventually,
    net::{Cluster, url},
    open,
    poll::insist,
    write,
};
use crate::{Change, Config, Node, log::purged_end, proposal::batch::Batch};

/// Number of applied entries that raft does not count as applied.
fn unreported(node: &Node) -> u64 {
    let reported = node.inner.metrics.borrow_watched().last_applied.unwrap().index;
    node.reader().applied().unwrap().index - reported
}

/// Writes until an entry was committed without raft.
async fn write_ahead(node: &Node) {
    let ahead = async || {
        let before = node.inner.handles.sole_commits.newest();
        write(node, "ahead", "0").await;
        if node.inner.handles.sole_commits.newest() > before { Ok(()) } else { Err(()) }
    };
    insist("a commit without raft", (), ahead).await.unwrap();
}

#[tokio::test]
async fn each_entry_is_synced_and_shown_at_once_and_raft_follows() {
    let disk = Arc::new(TestDisk::default());
    let node = open(config(), &disk, &Arc::new(MemoryBackend::new())).await.unwrap();
    write_ahead(&node).await;
    let before = node.status().index;
    let syncs = disk.syncs();
    for count in 1..=300 {
        write(&node, format!("key{}", count % 7), count.to_string()).await;
        let status = node.status();
        assert_eq!([status.index, status.committed, status.applied], [before + count; 3]);
        assert_eq!(disk.syncs() - syncs, count as usize);
    }
    eventually("raft has learnt of most entries", || unreported(&node) < 128).await;
    let replayed = open(config(), &Arc::new(disk.crashed(0)), &Arc::new(MemoryBackend::new())).await.unwrap();
    assert_eq!(dump(&replayed), dump(&node));
    for node in [node, replayed] {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flushes_and_changes_of_the_membership_find_their_place_among_the_commits() {
    let disk = Arc::new(TestDisk::default());
    let backend = Arc::new(MemoryBackend::new());
    let node = open(Config { snapshot_entries: 20, ..config() }, &disk, &backend).await.unwrap();
    let id = node.status().member_id;
    let changes = async {
        for port in 0..20 {
            write_ahead(&node).await;
            node.change_members(Change::Update { id, peer_urls: vec![url(port)] }).await.unwrap();
        }
    };
    let writes = async {
        for count in 0..200 {
            write(&node, "key", count.to_string()).await;
        }
    };
    tokio::join!(changes, writes);
    eventually("the log is purged", || purged_end(&*disk).unwrap() > 0).await;
    let expected = dump(&node);
    assert_eq!(expected.last().unwrap().version, 200);
    node.shutdown().await.unwrap();
    let node = open(config(), &disk, &backend).await.unwrap();
    assert_eq!((dump(&node), &node.members()[0].peer_urls), (expected, &vec![url(19)]));
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_gets_the_entries_that_raft_did_not_know() {
    let mut cluster = Cluster::found(&[1], |config| config).await;
    let first = cluster.node(1);
    write_ahead(&first).await;
    first.change_members(Change::Add { id: 2, peer_urls: vec![url(2)], learner: true }).await.unwrap();
    let newest = first.inner.handles.sole_commits.newest();
    let second = cluster.start(2).await.unwrap();
    write(&first, "replicated", "1").await;
    eventually("the learner has all keys", || dump(&second) == dump(&first)).await;
    assert_eq!(first.inner.handles.sole_commits.newest(), newest, "entries for others go through raft");
    cluster.end().await;
}

#[tokio::test]
async fn an_entry_in_a_place_that_is_taken_stops_the_node_and_loses_nothing() {
    let disk = Arc::new(TestDisk::default());
    let node = open(config(), &disk, &Arc::new(MemoryBackend::new())).await.unwrap();
    write_ahead(&node).await;
    let expected = dump(&node);
    let without_pause = Batch::from_log(Batch::encode(&[], 0));
    node.inner.handles.raft.client_write_ff(without_pause, None).await.unwrap();
    let ended = tokio::time::timeout(DEADLINE, node.stopped()).await.expect("the node stops");
    assert!(ended.unwrap_err().to_string().contains("does not follow"));
    let again = open(config(), &Arc::new(disk.crashed(0)), &Arc::new(MemoryBackend::new())).await.unwrap();
    assert_eq!(dump(&again), expected);
    again.shutdown().await.unwrap();
}

#[tokio::test]
async fn refused_placeholders_stop_the_node() {
    let node = Node::open(config()).await.unwrap();
    write_ahead(&node).await;
    let handles = &node.inner.handles;
    handles.raft.trigger().transfer_leader(node.status().member_id + 1).await.unwrap();
    tokio::time::timeout(DEADLINE, handles.sole_commits.catch_up()).await.expect("the wait ends");
    let ended = tokio::time::timeout(DEADLINE, node.stopped()).await.expect("the node stops");
    assert!(ended.unwrap_err().to_string().contains("refused committed entries"));
}
