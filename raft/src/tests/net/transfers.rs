//! Transfers of the leadership that fail, compete or precede a stop. The results are those of etcd.

use std::time::Duration;

use tokio::time::timeout;

use super::{Cluster, url};
use crate::{
    Change, Config, Error, Node,
    tests::{DEADLINE, eventually, poll::insist, write},
};

const THREE: [u64; 3] = [1, 2, 3];

/// Three members that know each other's names. Returns the leader and the IDs of its followers, ascending.
async fn three() -> (Cluster, Node, [u64; 2]) {
    let cluster = Cluster::found(&THREE, |config| Config { election: Duration::from_secs(1), ..config }).await;
    for id in THREE {
        cluster.node(id).joined().await.unwrap();
    }
    let leader = cluster.leader(&THREE).await;
    let mut followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    followers.sort_unstable();
    let node = cluster.node(leader);
    (cluster, node, followers)
}

/// Asserts that a transfer times out, and that the leader serves writes in its term during and after it.
async fn assert_aborted(leader: &Node, target: u64) {
    let term = leader.status().term;
    let (moved, _) = tokio::join!(leader.transfer_leader(target), write(leader, "during", "value"));
    assert_eq!(moved, Err(Error::TransferTimeout));

    write(leader, "after", "value").await;
    let status = leader.status();
    assert_eq!((status.is_leader, status.term), (true, term));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_to_a_stopped_member_leaves_the_leader_in_its_term() {
    let (cluster, leader, [target, _]) = three().await;
    cluster.stop(target).await.unwrap();
    assert_aborted(&leader, target).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_to_a_member_that_does_not_catch_up_leaves_the_leader_in_its_term() {
    let (cluster, leader, [target, _]) = three().await;
    let disk = cluster.media[&target].disk.clone();
    disk.hold();
    write(&leader, "missing", "value").await;
    assert_aborted(&leader, target).await;
    disk.let_go();
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_waits_for_a_member_that_returns() {
    let (mut cluster, leader, [target, _]) = three().await;
    cluster.stop(target).await.unwrap();
    write(&leader, "missing", "value").await;
    let (moved, started) = tokio::join!(biased; leader.transfer_leader(target), cluster.start(target));
    assert_eq!(moved, Ok(()));
    assert!(started.unwrap().is_leader());
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_transfer_replaces_one_that_waits() {
    let (cluster, leader, [away, other]) = three().await;
    let before = leader.status();
    cluster.stop(away).await.unwrap();

    let to_itself = tokio::join!(biased; leader.transfer_leader(away), leader.transfer_leader(before.member_id));
    assert_eq!(to_itself, (Err(Error::TransferTimeout), Ok(())));
    let to_other = tokio::join!(biased; leader.transfer_leader(away), leader.transfer_leader(other));
    assert_eq!(to_other, (Err(Error::TransferTimeout), Ok(())));
    assert_eq!(leader.status().term, before.term + 1);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transfers_to_one_member_both_succeed() {
    let (cluster, leader, [target, _]) = three().await;
    let (first, second) = tokio::join!(leader.transfer_leader(target), leader.transfer_leader(target));
    // The second call may come after the election.
    assert!(first.is_ok() && matches!(second, Ok(()) | Err(Error::NotLeader)), "{first:?} {second:?}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_transfers_and_only_to_a_member_that_is_no_learner() {
    let (cluster, leader, [follower, other]) = three().await;
    let term = leader.status().term;
    let learner = Change::Add { id: 4, peer_urls: vec![url(4)], learner: true };
    let add = async || leader.change_members(learner.clone()).await;
    insist("the leader has heard the others", Error::Unhealthy, add).await.unwrap();

    for target in [0, 4, 99] {
        assert_eq!(leader.transfer_leader(target).await, Err(Error::BadTransferee));
    }
    for target in [follower, other, 99] {
        assert_eq!(cluster.node(follower).transfer_leader(target).await, Err(Error::NotLeader));
    }
    write(&leader, "key", "value").await;
    assert_eq!(leader.status().term, term);
    cluster.end().await;
}

/// The stopped follower has the whole log and the higher ID. The other one needs the vote of the stopping leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_leader_elects_the_follower_that_runs() {
    let (cluster, leader, [successor, away]) = three().await;
    write(&leader, "key", "value").await;
    cluster.node(away).read_barrier().await.unwrap();
    cluster.stop(away).await.unwrap();

    timeout(DEADLINE, leader.shutdown()).await.unwrap().unwrap();

    let successor = cluster.node(successor);
    eventually("the successor has won an election", || successor.stats().leaders > 1).await;
    cluster.end().await;
}
