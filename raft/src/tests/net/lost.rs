//! Partitions: after they heal, every command has the fate that its client was given.

use std::{
    collections::BTreeSet,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use openraft::{ChangeMembers, async_runtime::WatchReceiver};

use super::{super::write, Cluster, write_version};
use crate::{
    Config, Inbox, Node,
    tests::{dump, poll::eventually, put},
};

const THREE: [u64; 3] = [1, 2, 3];

/// Failed attempts to reach a member that take several election timeouts.
const FAILURES: u64 = 6;

fn impatient(config: Config) -> Config {
    Config { request_timeout: Duration::from_millis(900), ..config }
}

/// The key's value, and how often it was written.
fn value(node: &Node) -> Option<(String, i64)> {
    let found = dump(node).into_iter().find(|kv| kv.key == b"key"[..]);
    found.map(|kv| (String::from_utf8(kv.value.to_vec()).unwrap(), kv.version))
}

/// Submits `count` writes and returns when all of them have timed out.
async fn submit_and_give_up(node: &Node, count: u64) {
    let inbox = Arc::new(Inbox::default());
    for number in 0..count {
        node.submit(put("key", format!("old{number}")), &inbox, number).unwrap();
    }
    // Commands time out in the order in which they were submitted.
    let last = node.propose(put("key", "older")).await;
    assert!(last.is_err(), "{last:?}");
    let mut arrived = Vec::new();
    let taken = inbox.poll_take(&mut Context::from_waker(std::task::Waker::noop()), &mut arrived);
    assert!(taken == Poll::Pending || arrived.iter().all(|(_, outcome)| outcome.is_err()), "{arrived:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_an_isolated_leader_that_have_timed_out_take_no_effect_later() {
    let cluster = Cluster::found(&THREE, impatient).await;
    let leader = cluster.leader(&THREE).await;
    let lonely = cluster.node(leader);
    let term = lonely.status().term;
    cluster.net.isolate(leader, &THREE);
    let after_step_down = async {
        eventually("it steps down", || !lonely.is_leader()).await;
        submit_and_give_up(&lonely, 30).await;
    };
    tokio::join!(submit_and_give_up(&lonely, 30), after_step_down);
    assert!(!lonely.is_leader() && !lonely.has_leader(), "it leads no more");
    let others: Vec<u64> = THREE.into_iter().filter(|id| *id != leader).collect();
    cluster.leader(&others).await;
    write_version(&cluster.node(others[0]), "key", "new", 0).await;
    // One election may have been under way when the links were cut.
    assert!(lonely.status().term <= term + 1, "elections that could not be won have raised the term");
    cluster.net.heal();
    cluster.leader(&THREE).await;
    // The queue is in order: this write is proposed after all that still waits.
    write_version(&lonely, "last", "1", 0).await;
    assert_eq!(value(&lonely), Some(("new".to_owned(), 1)));
    cluster.end().await;
}

/// Isolates all members of a new cluster for several election timeouts. Returns the number of terms until it works
/// again.
async fn terms_of_an_isolation() -> u64 {
    let cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    let term = cluster.node(leader).status().term;
    THREE.iter().for_each(|id| cluster.net.isolate(*id, &THREE));
    eventually("no member leads", || THREE.iter().all(|id| !cluster.node(*id).is_leader())).await;
    let has_tried = |id: &u64| {
        let peers = cluster.node(*id).stats().peers;
        peers.len() == 2 && peers.iter().all(|peer| peer.send_failures >= FAILURES)
    };
    eventually("each member has tried to hold elections", || THREE.iter().all(has_tried)).await;
    cluster.net.heal();
    cluster.leader(&THREE).await;
    write(&cluster.node(leader), "key", "1").await;
    let now = cluster.node(leader).status().term;
    assert!(now > term, "{term} before, {now} now");
    cluster.end().await;
    now - term
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_members_elect_a_leader_in_one_of_the_next_terms_when_links_heal() {
    // Split votes and a busy machine add terms by chance. Elections without a quorum would add them each time.
    let mut terms = Vec::new();
    while terms.last().is_none_or(|last| *last > 2) {
        assert!(terms.len() < 5, "{terms:?}");
        terms.push(terms_of_an_isolation().await);
    }
}

/// Commands that time out are answered with an error and leave room for new ones.
#[tokio::test(flavor = "multi_thread")]
async fn commands_that_have_timed_out_leave_the_queue() {
    let cluster = Cluster::found(&THREE, |config| Config { max_inflight: 64, ..impatient(config) }).await;
    let leader = cluster.leader(&THREE).await;
    let lonely = cluster.node(leader);
    THREE.iter().for_each(|id| cluster.net.isolate(*id, &THREE));
    eventually("it steps down", || !lonely.is_leader()).await;
    for _ in 0..3 {
        submit_and_give_up(&lonely, 40).await;
    }
    eventually("the queue is empty", || lonely.status().pending == 0).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_port_is_closed_hands_over_to_the_others() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    let others: Vec<u64> = THREE.into_iter().filter(|id| *id != leader).collect();
    write(&cluster.node(others[0]), "key", "1").await;
    cluster.net.close_port(leader);
    cluster.leader(&others).await;
    write(&cluster.node(others[0]), "key", "2").await;
    cluster.net.heal();
    eventually("it follows", || value(&cluster.node(leader)) == Some(("2".to_owned(), 2))).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_waits_for_a_silent_leader_turns_to_the_next_one() {
    let cluster = Cluster::found(&THREE, |config| Config { request_timeout: Duration::from_secs(30), ..config }).await;
    let leader = cluster.leader(&THREE).await;
    let follower = cluster.node(leader % 3 + 1);
    follower.read_barrier().await.unwrap();
    cluster.net.isolate(leader, &THREE);
    follower.read_barrier().await.unwrap();
    cluster.net.heal();
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_voters_that_stops_after_its_first_step_is_completed() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    let node = cluster.node(leader);
    let leaving = leader % 3 + 1;
    let voters = |node: &Node| node.inner.metrics.borrow_watched().membership_config.get_joint_config().clone();
    let has_begun = |node: &Node| voters(node) != [BTreeSet::from(THREE)];
    let mut next_attempt = Instant::now();
    eventually("the first step is made", || {
        // The leader can change on a busy machine. An attempt at each look would leave it no time to commit.
        let members = THREE.map(|id| cluster.node(id));
        let leader = members.iter().find(|member| member.is_leader() && !has_begun(member));
        if let Some(leader) = leader.filter(|_| Instant::now() >= next_attempt) {
            next_attempt = Instant::now() + Duration::from_millis(100);
            let change = ChangeMembers::RemoveVoters(BTreeSet::from([leaving]));
            // One poll sends the first step. The caller's future would make the second one.
            let _ = futures_util::FutureExt::now_or_never(leader.inner.handles.raft.change_membership(change, false));
        }
        members.iter().filter(|member| has_begun(member)).count() >= 2
    })
    .await;
    let staying: BTreeSet<u64> = THREE.into_iter().filter(|id| *id != leaving).collect();
    eventually("the change is complete", || voters(&node) == [staying.clone()]).await;
    cluster.end().await;
}
