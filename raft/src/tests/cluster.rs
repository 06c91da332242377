//! Clusters of several members: guarantees for clients of any member.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use kelson_engine::{Command, Engine, Outcome};
use openraft::async_runtime::WatchReceiver;

use super::{
    HandClock, dump, eventually,
    net::{Cluster, url},
    poll::insist,
    put, write,
};
use crate::{Change, Clock, Config, Error, Node};

const THREE: [u64; 3] = [1, 2, 3];

async fn read(node: &Node, key: &str) -> Option<String> {
    node.read_barrier().await.unwrap();
    let found = dump(node).into_iter().find(|kv| kv.key == key.as_bytes());
    found.map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
}

fn followers(leader: u64) -> [u64; 2] {
    let others: Vec<u64> = THREE.into_iter().filter(|id| *id != leader).collect();
    [others[0], others[1]]
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_takes_writes_and_reads_what_was_acknowledged_elsewhere() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    cluster.leader(&THREE).await;
    for round in 0..5 {
        for writer in THREE {
            let value = format!("{round}-{writer}");
            write(&cluster.node(writer), "key", value.clone()).await;
            for reader in THREE {
                assert_eq!(read(&cluster.node(reader), "key").await, Some(value.clone()), "{reader} after {writer}");
            }
        }
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_without_the_leader_and_it_catches_up() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    write(&cluster.node(leader), "before", "1").await;
    cluster.net.isolate(leader, &THREE);
    let others = followers(leader);
    // Submitted without a leader: the command waits for one.
    write(&cluster.node(others[0]), "during", "2").await;
    assert_eq!(read(&cluster.node(others[1]), "during").await.as_deref(), Some("2"));
    eventually("the lonely leader notices", || cluster.node(leader).status().leader == 0).await;
    cluster.net.heal();
    assert_eq!(read(&cluster.node(leader), "during").await.as_deref(), Some("2"));
    // All members restart one by one, with writes in between.
    for id in THREE {
        cluster.stop(id).await.unwrap();
        let running = followers(id);
        write(&cluster.node(running[0]), format!("without{id}"), "3").await;
        let node = cluster.start(id).await.unwrap();
        node.joined().await.unwrap();
        assert_eq!(read(&node, &format!("without{id}")).await.as_deref(), Some("3"));
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_elects_a_leader_before_the_election_timeout() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    for id in THREE {
        cluster.node(id).joined().await.unwrap();
    }
    for id in THREE {
        cluster.net.isolate(id, &THREE);
    }
    for id in THREE {
        cluster.stop(id).await.unwrap();
    }
    cluster.net.heal();
    cluster.change = |config| Config { election: Duration::from_secs(3600), ..config };
    for id in THREE {
        cluster.start(id).await.unwrap();
    }
    // Only a member with the longest log can win.
    let longest = cluster.node(THREE.into_iter().max_by_key(|id| cluster.node(*id).status().index).unwrap());
    let term = longest.status().term;
    let campaign = async || {
        longest.campaign().await?;
        // Each campaign starts a new pre-vote. One in each poll would queue up on a slow machine, ahead of the answers.
        let begun = eventually("a new term", || longest.status().term > term);
        tokio::time::timeout(Duration::from_millis(100), begun).await.map_err(|_| Error::NoLeader)
    };
    insist("an election", Error::NoLeader, campaign).await.unwrap();
    eventually("a leader", || longest.is_leader()).await;
    // The leader stays: at its end it would wait an election timeout for a successor.
    for id in followers(longest.status().member_id) {
        cluster.stop(id).await.unwrap();
    }
}

/// The timers of a member without others are stopped. No write follows the addition, so only heartbeats are answered.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_alone_sends_heartbeats_to_a_new_one() {
    let mut cluster = Cluster::found(&[1], |config| config).await;
    let first = cluster.node(1);
    write(&first, "key", "value").await;
    first.change_members(Change::Add { id: 2, peer_urls: vec![url(2)], learner: true }).await.unwrap();
    cluster.start(2).await.unwrap();
    let answered = || first.inner.metrics.borrow_watched().heartbeat.as_ref()?.get(&2).copied().flatten();
    for _ in 0..20 {
        let before = answered();
        eventually("another heartbeat is answered", || answered() != before).await;
    }
    cluster.end().await;
}

/// A member that refuses connections is dialled a few times per heartbeat, not continuously.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_down_is_dialled_at_a_bounded_rate() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    write(&cluster.node(leader), "before", "1").await;
    cluster.stop(followers(leader)[0]).await.unwrap();
    let begun = Instant::now();
    let dialled = cluster.net.dialled.load(Ordering::Relaxed);
    let heartbeats = || u64::try_from(begun.elapsed().as_millis()).unwrap() / 20;
    while heartbeats() < 50 {
        write(&cluster.node(leader), "during", "2").await;
    }
    let dialled = cluster.net.dialled.load(Ordering::Relaxed) - dialled;
    assert!(dialled > 0 && dialled < 5 * heartbeats(), "{dialled} times in {} heartbeats", heartbeats());
    cluster.end().await;
}

/// Each client increments its own key at one member. A write that takes effect twice shows in the version of the key.
#[tokio::test(flavor = "multi_thread")]
async fn no_command_takes_effect_twice_when_the_leader_changes() {
    let cluster = Arc::new(Cluster::found(&THREE, |config| config).await);
    cluster.leader(&THREE).await;
    let clients: Vec<_> = (0..6_u64)
        .map(|client| {
            let cluster = cluster.clone();
            tokio::spawn(async move {
                let node = cluster.node(client % 3 + 1);
                let mut acknowledged = 0;
                for _ in 0..150 {
                    if node.propose(put(format!("client{client}"), "x")).await.is_ok() {
                        acknowledged += 1;
                    }
                }
                acknowledged
            })
        })
        .collect();
    for _ in 0..6 {
        let leader = cluster.leader(&THREE).await;
        let next = followers(leader)[0];
        // The leader may have changed by itself meanwhile.
        let _ = cluster.node(leader).transfer_leader(next).await;
    }
    let node = cluster.node(1);
    for (client, counted) in (0..).zip(clients) {
        let acknowledged: i64 = counted.await.unwrap();
        node.read_barrier().await.unwrap();
        let key = format!("client{client}");
        let version = dump(&node).into_iter().find(|kv| kv.key == key.as_bytes()).map_or(0, |kv| kv.version);
        assert!((acknowledged..=150).contains(&version), "{key}: {acknowledged} acknowledged, {version} in effect");
    }
    Arc::into_inner(cluster).unwrap().end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_too_far_behind_goes_on_from_another_ones_state() {
    let few = |config| Config { snapshot_entries: 20, kept_flushes: 1, log_tail_bytes: 0, ..config };
    let mut cluster = Cluster::found(&THREE, few).await;
    let leader = cluster.leader(&THREE).await;
    let [late, other] = followers(leader);
    cluster.stop(late).await.unwrap();
    for n in 0..200 {
        write(&cluster.node(other), format!("key{}", n % 50), n.to_string()).await;
    }
    eventually("the leader's log is dropped", || cluster.node(leader).status().log_size < 20_000).await;
    let written = cluster.node(leader).reader().revision();
    let node = cluster.start(late).await.unwrap();
    assert_eq!(node.stopped().await, Err(Error::Replaced));
    cluster.net.isolate(late, &THREE);
    let node = cluster.start(late).await.unwrap();
    assert!(node.reader().revision() >= written, "the state is older than the member's return");
    cluster.net.heal();
    node.joined().await.unwrap();
    assert_eq!(read(&node, "key49").await.as_deref(), Some("199"));
    let revision = write(&node, "after", "1").await;
    eventually("the same revision", || cluster.node(leader).reader().revision() == revision).await;
    assert_eq!(dump(&node), dump(&cluster.node(leader)));
    eventually("who sent it knows", || cluster.node(leader).status().states_sent == [(late, 1)]).await;
    // The member is complete: it can lead and restart.
    cluster.stop(leader).await.unwrap();
    write(&node, "last", "1").await;
    cluster.stop(late).await.unwrap();
    let node = cluster.start(late).await.unwrap();
    node.joined().await.unwrap();
    assert_eq!(read(&node, "last").await.as_deref(), Some("1"));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_come_and_go() {
    let mut cluster = Cluster::found(&[1], |config| config).await;
    write(&cluster.node(1), "first", "1").await;
    let add = |id, learner| Change::Add { id, peer_urls: vec![url(id)], learner };
    // The second member gets its vote when it has caught up. The first one continues meanwhile.
    cluster.node(1).change_members(add(2, false)).await.unwrap();
    write(&cluster.node(1), "second", "2").await;
    assert_eq!(cluster.node(1).change_members(add(3, false)).await, Err(Error::NotEnoughStarted));
    let two = cluster.start(2).await.unwrap();
    two.joined().await.unwrap();
    assert_eq!(read(&two, "first").await.as_deref(), Some("1"));
    cluster.node(1).change_members(add(3, true)).await.unwrap();
    assert_eq!(cluster.node(2).change_members(add(3, true)).await, Err(Error::MemberExists));
    assert_eq!(cluster.node(2).change_members(Change::Promote { id: 2 }).await, Err(Error::NotALearner));
    let three = cluster.start(3).await.unwrap();
    three.joined().await.unwrap();
    assert_eq!(three.propose(put("x", "y")).await, Err(Error::Learner));
    assert_eq!(three.read_barrier().await, Err(Error::Learner));
    eventually("the learner follows", || three.reader().revision() == two.reader().revision()).await;
    let promote = async || cluster.node(2).change_members(Change::Promote { id: 3 }).await;
    insist("the leader hears that the learner follows", Error::LearnerNotReady, promote).await.unwrap();
    // The other two are a majority, and can commit the promotion without it.
    eventually("the learner hears of its promotion", || !three.is_learner()).await;
    write(&three, "third", "3").await;
    let moved = Change::Update { id: 3, peer_urls: vec![url(3), "http://elsewhere:1".into()] };
    cluster.node(1).change_members(moved).await.unwrap();
    eventually("a follower hears of it", || three.members()[2].peer_urls.len() == 2).await;
    let members = three.members();
    assert_eq!(
        members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>(),
        ["member1", "member2", "member3"]
    );
    assert!(!members[2].is_learner);
    // The leader can be removed. It learns of its removal, and the others continue.
    let leader = cluster.leader(&[1, 2, 3]).await;
    let other = followers(leader)[0];
    cluster.node(other).change_members(Change::Remove { id: leader }).await.unwrap();
    let gone = cluster.node(leader);
    let gone = tokio::time::timeout(Duration::from_secs(20), gone.stopped()).await;
    assert_eq!(gone, Ok(Err(Error::Removed)));
    write(&cluster.node(other), "fourth", "4").await;
    assert_eq!(cluster.node(other).members().len(), 2);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_not_called_unknown_before_its_removal_is_committed() {
    // The leader stays without its quorum.
    let patient =
        |config| Config { election: Duration::from_secs(60), request_timeout: Duration::from_secs(3), ..config };
    let mut cluster = Cluster::found(&[1], patient).await;
    let leader = cluster.node(1);
    for (id, learner) in [(3, true), (2, false)] {
        leader.change_members(Change::Add { id, peer_urls: vec![url(id)], learner }).await.unwrap();
    }
    cluster.start(2).await.unwrap().joined().await.unwrap();
    eventually("the second member votes", || leader.voters().len() == 2).await;
    cluster.stop(2).await.unwrap();

    // Another leader could have added member 9.
    for id in [9, 3, 3] {
        let refusal = leader.change_members(Change::Remove { id }).await;
        assert!(matches!(refusal, Err(Error::Timeout | Error::NoLeader)), "{id}: {refusal:?}");
    }
    assert_eq!((leader.members().len(), leader.members_including_leaving().len()), (2, 3));
    drop(leader);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_ends_although_the_leader_is_gone_right_after_the_removal() {
    // No call times out, and the leader stays.
    let mut cluster = Cluster::found(&[1], |config| Config { election: Duration::from_secs(60), ..config }).await;
    let leader = cluster.node(1);
    leader.change_members(Change::Add { id: 2, peer_urls: vec![url(2)], learner: true }).await.unwrap();
    let removed = cluster.start(2).await.unwrap();
    removed.joined().await.unwrap();
    leader.change_members(Change::Remove { id: 2 }).await.unwrap();
    cluster.stop(1).await.unwrap();
    let gone = tokio::time::timeout(Duration::from_secs(20), removed.stopped()).await;
    assert_eq!(gone, Ok(Err(Error::Removed)));
    cluster.end().await;
}

/// The removed member does not know that the new leader is a voter, and so does not ask it for its vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_when_it_was_removed_learns_that_from_a_new_leader() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    let [away, other] = followers(leader);
    let add = Change::Add { id: 4, peer_urls: vec![url(4)], learner: false };
    let added = async || cluster.node(leader).change_members(add.clone()).await;
    insist("the leader has heard the others", Error::Unhealthy, added).await.unwrap();
    let before = cluster.node(away);
    eventually("it hears of the new one", || before.members().len() == 4).await;
    cluster.stop(away).await.unwrap();
    cluster.start(4).await.unwrap().joined().await.unwrap();
    let old = cluster.node(leader);
    let hand_over = async || match old.status().leader {
        4 => Ok(()),
        _ => old.transfer_leader(4).await.map_err(drop),
    };
    insist("the new one gets its vote, and the lead", (), hand_over).await.unwrap();
    assert_eq!(cluster.leader(&[leader, other, 4]).await, 4);
    let remove = async || cluster.node(4).change_members(Change::Remove { id: away }).await;
    insist("the new leader has heard the others", Error::Unhealthy, remove).await.unwrap();
    let late = cluster.start(away).await.unwrap();
    let gone = tokio::time::timeout(Duration::from_secs(20), late.stopped()).await;
    assert_eq!(gone, Ok(Err(Error::Removed)));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_does_not_return_by_publishing_its_name() {
    let cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    let lead = cluster.node(leader);
    let other = cluster.node(followers(leader)[0]);
    for _ in 0..10 {
        lead.change_members(Change::Add { id: 9, peer_urls: vec![url(9)], learner: true }).await.unwrap();
        let publish = Change::Publish { id: 9, name: "nine".into(), client_urls: Vec::new() };
        let (removed, _) = tokio::join!(lead.change_members(Change::Remove { id: 9 }), other.change_members(publish));
        removed.unwrap();
        assert!(lead.members().iter().all(|member| member.id != 9));
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_leader_ends_no_lease_early() {
    let cluster = Cluster::found(&THREE, |config| {
        let clock: Arc<dyn Clock> = CLOCK.clone();
        Config { clock, ..config }
    })
    .await;
    let leader = cluster.leader(&THREE).await;
    let [next, other] = followers(leader);
    let grant = Command::LeaseGrant { id: 9, ttl: 100 };
    assert!(matches!(cluster.node(other).propose(grant).await, Ok(Outcome::LeaseGrant { .. })));
    // The lease is renewed at the leader, through a follower. The next leader has only seen the grant.
    CLOCK.turn_to(90_000);
    assert_eq!(cluster.node(other).lease_renew(9).await, Ok(Some(100)));
    CLOCK.turn_to(150_000);
    assert_eq!(cluster.node(other).lease_remaining(9).await, Ok(Some(40)));
    cluster.node(leader).transfer_leader(next).await.unwrap();
    assert_eq!(cluster.node(other).lease_renew(9).await, Ok(Some(100)));
    write(&cluster.node(other), "key", "value").await;
    assert!(cluster.node(next).reader().lease(9).is_some());
    CLOCK.turn_to(251_000);
    eventually("it ends when it is over", || cluster.node(other).reader().lease(9).is_none()).await;
    cluster.end().await;
}

/// Clock of the test above. A static, because a configuration is created by a plain function.
static CLOCK: std::sync::LazyLock<Arc<HandClock>> = std::sync::LazyLock::new(Arc::default);

#[tokio::test(flavor = "multi_thread")]
async fn what_is_left_of_a_cluster_can_be_made_a_new_one() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    let leader = cluster.leader(&THREE).await;
    write(&cluster.node(leader), "key", "value").await;
    let [one, other] = followers(leader);
    assert_eq!(read(&cluster.node(one), "key").await.as_deref(), Some("value"));
    for id in [leader, other, one] {
        // The last members have no other member to transfer the leadership to.
        let _ = cluster.stop(id).await;
    }
    let config = Config { force_new_cluster: true, ..cluster.base(one) };
    let node = cluster.start_with(one, config).await.unwrap();
    assert_eq!(node.members().iter().map(|member| member.id).collect::<Vec<_>>(), [one]);
    assert_eq!(read(&node, "key").await.as_deref(), Some("value"));
    write(&node, "more", "1").await;
    cluster.stop(one).await.unwrap();
    let node = cluster.start(one).await.unwrap();
    assert_eq!((node.members().len(), read(&node, "more").await.as_deref()), (1, Some("1")));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_come_to_the_same_state() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    cluster.leader(&THREE).await;
    for n in 0..100_u64 {
        write(&cluster.node(n % 3 + 1), format!("key{}", n % 7), n.to_string()).await;
    }
    let last = THREE.map(|id| cluster.node(id).reader().applied().unwrap().index).into_iter().max().unwrap();
    for id in THREE {
        let node = cluster.node(id);
        eventually("all is applied", || node.reader().applied().unwrap().index >= last).await;
    }
    let mut hashes = Vec::new();
    for id in THREE {
        let _ = cluster.stop(id).await;
        // The members may append different entries while they stop, so only keys and revisions are compared.
        let engine = Engine::open(cluster.backend(id)).unwrap();
        hashes.push(engine.reader().hash_kv(0).unwrap());
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    cluster.start(1).await.unwrap();
    cluster.end().await;
}
