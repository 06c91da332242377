//! Leases of a cluster: thousands stay alive over one stream, and none expires because its members were paused.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use kelson_wire::pb::etcdserverpb::lease_client::LeaseClient;
use kelson_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest,
};
use tonic::transport::{Channel, Endpoint};

use crate::group::Group;
use crate::poll;

const THREE: [&str; 3] = ["a", "b", "c"];
const LEASES: i64 = 3_000;
/// Time to live of a lease in seconds.
const TTL: i64 = 10;
/// Timeout of a request on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

fn client(group: &Group, at: usize) -> LeaseClient<Channel> {
    let endpoint = Endpoint::from_shared(group.members[at].client()).expect("an address").timeout(PATIENCE);
    LeaseClient::new(endpoint.connect_lazy())
}

/// Grants the leases from 1 to `count` together. On a busy disk, one sync for each could outlast the first ones.
async fn grant(client: &LeaseClient<Channel>, count: i64) {
    let grants = stream::iter(1..=count).map(|id| {
        let mut client = client.clone();
        async move { client.lease_grant(LeaseGrantRequest { id, ttl: TTL }).await.expect("a lease") }
    });
    grants.buffer_unordered(500).count().await;
}

/// Renews all leases over one stream. Returns the number of expired ones.
async fn renew(client: &mut LeaseClient<Channel>, ids: std::ops::RangeInclusive<i64>) -> usize {
    let requests = stream::iter(ids.clone().map(|id| LeaseKeepAliveRequest { id }));
    let mut answers = client.lease_keep_alive(requests).await.expect("a stream").into_inner();
    let mut gone = 0;
    for id in ids {
        let answer = answers.message().await.expect("an answer").expect("one for each request");
        assert_eq!(answer.id, id, "answers come in the order of requests");
        gone += usize::from(answer.ttl != TTL);
    }
    gone
}

/// One stream per member renews all leases. If each renewal needed its own heartbeat round, one pass would take longer
/// than a lease lives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `make test-long` runs it"]
async fn thousands_of_leases_stay_alive_over_one_stream() {
    let mut group = Group::new(&THREE, None);
    group.start_all();
    let mut clients = [0, 1, 2].map(|at| client(&group, at));
    let start = Instant::now();
    grant(&clients[0], LEASES).await;
    let mut turns = 0;
    while start.elapsed() < Duration::from_secs(2 * TTL as u64) {
        for client in &mut clients {
            assert_eq!(renew(client, 1..=LEASES).await, 0, "after {:?} and {turns} turns", start.elapsed());
            turns += 1;
        }
    }
    let leases = clients[1].lease_leases(LeaseLeasesRequest {}).await.expect("all leases").into_inner().leases;
    assert_eq!(leases.len() as i64, LEASES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow; `make test-long` runs it"]
async fn leases_have_their_full_time_after_all_members_stood_still() {
    let mut group = Group::new(&THREE, None);
    group.start_all();
    let mut client = client(&group, 1);
    grant(&client, 100).await;
    assert_eq!(renew(&mut client, 1..=100).await, 0, "leases that have expired before the pause");
    (0..3).for_each(|at| group.signal(at, libc::SIGSTOP));
    poll::pause(Duration::from_secs(TTL as u64 + 2)).await;
    (0..3).for_each(|at| group.signal(at, libc::SIGCONT));
    assert_eq!(renew(&mut client, 1..=100).await, 0, "leases that nobody could renew");
    // All leases expire in the end.
    let start = Instant::now();
    while !client.lease_leases(LeaseLeasesRequest {}).await.expect("all leases").get_ref().leases.is_empty() {
        assert!(start.elapsed() < PATIENCE, "leases that nobody renews");
        poll::pause(Duration::from_millis(200)).await;
    }
    let left = client.lease_time_to_live(LeaseTimeToLiveRequest { id: 1, keys: false }).await.expect("an answer");
    assert_eq!(left.get_ref().ttl, -1);
}
