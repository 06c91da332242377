//! The local store and the remote store behave like the model.

use bytes::Bytes;
use kelson_etcd::{LocalStore, ServerOptions};
use kelson_raft::{Config, Data, Node};
use kelson_wire::remote::{RemoteOptions, RemoteStore};
use kelson_wire::store::{Store, StoreError, Written};
use kelson_wire::store_suite;

use crate::harness::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local() {
    let node = Node::open(Config::new("local", Data::Memory)).await.unwrap();
    let store = LocalStore::new(node.clone(), 3 << 19);
    store_suite::run(&store).await;
    match store.put("k".into(), vec![0; 3 << 19].into(), 0, 0).await {
        Err(StoreError::Rejected(text)) => assert_eq!(text, "etcdserver: request is too large"),
        other => panic!("a value above the bound: {other:?}"),
    }
    node.shutdown().await.unwrap();
    assert!(matches!(store.put("k".into(), "v".into(), 0, 0).await, Err(StoreError::Unavailable(_))));
}

/// A writer in the same process is subject to the quota like any client, and can free space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_local_store_refuses_writes() {
    const QUOTA: i64 = 2 << 20;
    let options = ServerOptions { quota_bytes: QUOTA, ..ServerOptions::default() };
    let server = Server::start(options).await;
    let store = LocalStore::new(server.node.clone(), 3 << 19).with_quota(QUOTA);
    let client = RemoteStore::new(RemoteOptions::new([server.url()])).unwrap();
    let value = || Bytes::from(vec![7; 256 << 10]);
    let lease = store.grant_lease(3600).await.unwrap();
    let mut written = 0;
    let refusal = loop {
        match store.put(format!("/full/{written}").into(), value(), 0, lease).await {
            Ok(_) if written < 100 => written += 1,
            other => break other,
        }
    };
    assert!(matches!(refusal, Err(StoreError::NoSpace)), "after {written} values: {refusal:?}");
    assert!((4..8).contains(&written), "{written}");

    // The alarm applies to all writers, regardless of the size of their writes.
    for store in [&store as &dyn Store, &client] {
        assert!(matches!(store.put("small".into(), "v".into(), 0, 0).await, Err(StoreError::NoSpace)));
        assert!(matches!(store.grant_lease(3600).await, Err(StoreError::NoSpace)));
    }
    let first = store.get("/full/0".into()).await.unwrap().object.unwrap();
    let deleted = store.delete("/full/0".into(), first.mod_revision).await.unwrap();
    let Written::Done { revision } = deleted else { panic!("{deleted:?}") };
    store.compact(revision).await.unwrap();
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote() {
    let server = Server::start(ServerOptions::default()).await;
    let store = RemoteStore::new(RemoteOptions::new(["http://127.0.0.1:1".to_owned(), server.url()])).unwrap();
    store_suite::run(&store).await;
    match store.put("k".into(), vec![0; 3 << 19].into(), 0, 0).await {
        Err(StoreError::Rejected(text)) => assert_eq!(text, "etcdserver: request is too large"),
        other => panic!("a value above the bound: {other:?}"),
    }
    server.stop().await;
    assert!(matches!(store.get("k".into()).await, Err(StoreError::Unavailable(_))));
}
