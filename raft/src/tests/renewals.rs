//! Leases in a cluster: thousands are renewed in few rounds, and none expires during an outage of the quorum.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use kelson_engine::{Command, Outcome};

use super::{HandClock, eventually, net::Cluster, poll::insist};
use crate::{Clock, Config, Error, Node};

const THREE: [u64; 3] = [1, 2, 3];

async fn grant(node: &Node, id: i64, ttl: i64) {
    let granted = node.propose(Command::LeaseGrant { id, ttl }).await;
    assert!(matches!(granted, Ok(Outcome::LeaseGrant { .. })), "{granted:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_at_every_member_share_rounds() {
    const CALLERS: i64 = 5_000;
    let cluster = Cluster::found(&THREE, |config| Config { request_timeout: Duration::from_secs(60), ..config }).await;
    cluster.leader(&THREE).await;
    grant(&cluster.node(1), 7, 60).await;
    for id in THREE {
        let node = cluster.node(id);
        let renew = |number: i64| {
            let node = node.clone();
            // Every second lease does not exist.
            tokio::spawn(async move { node.lease_renew(7 + number % 2).await })
        };
        let renewals: Vec<_> = (0..CALLERS).map(renew).collect();
        for (number, renewal) in (0..).zip(renewals) {
            assert_eq!(renewal.await.unwrap(), Ok((number % 2 == 0).then_some(60)));
        }
        let many = node.lease_renew_all((0..10_000).map(|number| 7 + number % 2).collect()).await.unwrap();
        assert_eq!(many, [Some(60), None].repeat(5_000));
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn time_without_a_quorum_ends_no_lease() {
    static CLOCK: LazyLock<Arc<HandClock>> = LazyLock::new(Arc::default);
    let cluster = Cluster::found(&THREE, |config| {
        let clock: Arc<dyn Clock> = CLOCK.clone();
        Config { clock, ..config }
    })
    .await;
    cluster.leader(&THREE).await;
    grant(&cluster.node(1), 1, 100).await;
    CLOCK.turn_to(50_000);
    grant(&cluster.node(1), 2, 10).await;
    THREE.iter().for_each(|id| cluster.net.isolate(*id, &THREE));
    eventually("nobody leads", || THREE.iter().all(|id| cluster.node(*id).status().leader == 0)).await;
    CLOCK.turn_to(1_000_000);
    cluster.net.heal();
    cluster.leader(&THREE).await;
    let follows = cluster.node(2);
    let left = async || follows.lease_remaining(1).await;
    assert_eq!(insist("the leader answers", Error::NoLeader, left).await, Ok(Some(100)), "its full time again");
    assert_eq!(cluster.node(3).lease_renew_all(vec![2, 1]).await, Ok(vec![Some(10), Some(100)]));
    // Leases still expire in the end.
    CLOCK.turn_to(1_010_000);
    eventually("the short one ends", || follows.reader().lease(2).is_none()).await;
    assert!(follows.reader().lease(1).is_some());
    CLOCK.turn_to(1_100_000);
    eventually("the long one ends", || follows.reader().lease(1).is_none()).await;
    cluster.end().await;
}

/// With two members, each entry that the leader appends is committed in the end.
#[tokio::test(flavor = "multi_thread")]
async fn no_lease_ends_before_the_leader_notices_that_its_quorum_is_lost() {
    const TWO: [u64; 2] = [1, 2];
    static CLOCK: LazyLock<Arc<HandClock>> = LazyLock::new(Arc::default);
    let cluster = Cluster::found(&TWO, |config| {
        let clock: Arc<dyn Clock> = CLOCK.clone();
        Config { clock, lease_check: Duration::from_millis(10), ..config }
    })
    .await;
    let leader = cluster.node(cluster.leader(&TWO).await);
    grant(&leader, 1, 10).await;
    cluster.net.isolate(1, &TWO);
    CLOCK.turn_to(20_000);
    eventually("nobody leads", || leader.status().leader == 0).await;
    cluster.net.heal();
    cluster.leader(&TWO).await;
    let left = async || leader.lease_remaining(1).await;
    assert_eq!(insist("the leader answers", Error::NoLeader, left).await, Ok(Some(10)));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_defragmentation_waits_for_no_log_that_others_need() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    cluster.leader(&THREE).await;
    for id in THREE {
        grant(&cluster.node(id), id as i64, 60).await;
        let done = tokio::time::timeout(Duration::from_secs(4), cluster.node(id).defragment()).await;
        assert_eq!(done, Ok(Ok(())), "member {id}");
    }
    cluster.end().await;
}
