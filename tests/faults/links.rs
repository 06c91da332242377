//! Slow and broken links between members, as between sites.

use std::time::Duration;

use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use kelson_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use tonic::transport::Channel;

use crate::group::{Group, leader, term};
use crate::network::Network;
use crate::poll;

/// Bytes of a large value. A link of 1 MB/s carries it for longer than an election timeout.
const LARGE: usize = 1_400_000;
/// Longest time that a client waits. The store itself gives up after 7 s.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time, in seconds, until the kernel has sent everything again after a link was cut for 7 s.
const RETRANSMITTED: u64 = 60;

async fn put(member: &Channel, key: &str, length: usize) {
    let value = vec![b'x'; length];
    let request = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    let put = tokio::time::timeout(TIMEOUT, KvClient::new(member.clone()).put(request)).await;
    put.expect("an answer").unwrap_or_else(|status| panic!("{key}: {status}"));
}

/// Bytes of a key's value.
async fn length(member: &Channel, key: &str) -> usize {
    let request = RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let found = KvClient::new(member.clone()).range(request).await.expect("a read").into_inner();
    found.kvs.first().map_or(0, |kv| kv.value.len())
}

#[test]
fn a_forwarded_write_that_has_timed_out_is_not_proposed_when_the_link_heals() {
    let Some(network) = Network::new(3) else { return };
    let mut group = Group::new(&["a", "b", "c"], Some(network));
    group.start_all();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let members = runtime.block_on(async { group.connect() });
    let leader = runtime.block_on(async {
        for member in &members {
            put(member, "key", 1).await;
        }
        leader(&members).await.expect("a leader")
    });
    let follower = (leader + 1) % 3;
    let network = group.network.as_ref().expect("made above");
    network.cut(follower, leader);
    runtime.block_on(async {
        let request = PutRequest { key: "key".into(), value: vec![b'x'; 2].into(), ..Default::default() };
        let refused = KvClient::new(members[follower].clone()).put(request).await.expect_err("the link is cut");
        assert!(refused.message().contains("timed out"), "{refused}");
        put(&members[leader], "key", 3).await;
    });
    network.heal();
    poll::until("everything that was sent before arrives", RETRANSMITTED, || match network.unacknowledged(follower) {
        0 => Ok(()),
        bytes => Err(bytes),
    });
    runtime.block_on(async {
        put(&members[follower], "other", 1).await;
        put(&members[follower], "other", 2).await;
        assert_eq!(length(&members[leader], "key").await, 3, "an abandoned write has replaced a newer one");
    });
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_large_value_on_slow_links_is_replicated_without_an_election_and_later_writes_go_on() {
    let Some(network) = Network::new(3) else { return };
    let mut group = Group::new(&["a", "b", "c"], Some(network));
    group.start_all();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let members = runtime.block_on(async { group.connect() });
    let before = runtime.block_on(async {
        // All members have joined when each has taken a write.
        for (at, member) in members.iter().enumerate() {
            put(member, &format!("first{at}"), 1).await;
        }
        term(&members[0]).await
    });
    let network = group.network.as_ref().expect("made above");
    if !(0..3).all(|host| network.narrow(host)) {
        return;
    }
    runtime.block_on(async {
        // The leader replicates one of these values itself. The followers forward theirs first.
        for (at, member) in members.iter().enumerate() {
            put(member, &format!("large{at}"), LARGE).await;
            for other in &members {
                put(other, &format!("small{at}"), 1).await;
            }
        }
        for at in 0..3 {
            assert_eq!(length(&members[(at + 1) % 3], &format!("large{at}")).await, LARGE);
        }
        assert_eq!(term(&members[0]).await, before, "an election was held");
    });
}
