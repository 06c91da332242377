use std::pin::pin;
use std::time::Duration;

use kelson_raft::{Config, Data, Node};
use kelson_wire::pb::v3electionpb::CampaignRequest;
use kelson_wire::pb::v3electionpb::election_server::Election;
use kelson_wire::pb::v3lockpb::LockRequest;
use kelson_wire::pb::v3lockpb::lock_server::Lock;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::ServerOptions;

#[test]
fn session_keys_end_with_the_lease_in_hexadecimal() {
    let prefix = prefix(b"name");
    assert_eq!(session_key(&prefix, 0x2a), "name/2a");
    assert_eq!(session_key(&prefix, -0x2a), "name/-2a");
    assert_eq!(session_key(&prefix, i64::MIN), "name/-8000000000000000");
}

/// Polls a future up to `times` times; returns whether it completed.
async fn polled(times: usize, future: impl Future) -> bool {
    let mut future = pin!(future);
    for _ in 0..times {
        let done = poll_fn(|task| Poll::Ready(future.as_mut().poll(task).is_ready())).await;
        if done {
            return true;
        }
        tokio::task::yield_now().await;
    }
    false
}

/// Waits until only the holder's key is left under a prefix.
async fn alone(client: &InternalClient, prefix: &'static [u8]) {
    let prefix = Bytes::from_static(prefix);
    let request = RangeRequest { range_end: prefix_end(&prefix), key: prefix, count_only: true, ..Default::default() };
    let emptied = async {
        while client.range(request.clone()).await.unwrap().count != 1 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), emptied).await.expect("the places of those who gave up are free");
}

/// A request that is cancelled after its key was written, but before the response arrived, leaves no key behind.
#[tokio::test]
async fn a_cancelled_request_leaves_the_queue() {
    const POLLS: usize = 60;
    let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
    let context = Arc::new(Context::new(node.clone(), ServerOptions::default(), CancellationToken::new()));
    let services = Services::new(context);
    let (client, ()) = services.client(Request::new(()));
    let lease = async |id| {
        services.lease.lease_grant(Request::new(LeaseGrantRequest { ttl: 60, id })).await.unwrap();
        id
    };
    let lock = |lease| services.lock(Request::new(LockRequest { name: Bytes::from_static(b"door"), lease }));
    let campaign = |lease| {
        let request = CampaignRequest { name: Bytes::from_static(b"chair"), lease, ..Default::default() };
        services.campaign(Request::new(request))
    };
    let holder = lease(1).await;
    lock(holder).await.unwrap();
    campaign(holder).await.unwrap();
    for polls in 1..POLLS {
        let lease = lease(100 + polls as i64).await;
        assert!(!polled(polls, lock(lease)).await, "the lock is the holder's");
        assert!(!polled(polls, campaign(lease)).await, "the holder leads");
        // The holder of the lock may call again and cancel that call.
        polled(polls, lock(holder)).await;
    }
    alone(&client, b"door/").await;
    alone(&client, b"chair/").await;
    lock(holder).await.unwrap();
    node.shutdown().await.unwrap();
}
