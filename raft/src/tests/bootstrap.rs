//! Members with lost or replaced data are refused by their cluster. All others are accepted.

use std::time::Duration;

use kelson_engine::{Export, Reader};
use openraft::async_runtime::WatchReceiver;

use super::{
    config, eventually,
    net::{Cluster, url},
    poll::insist,
    put, write,
};
use crate::{Change, Config, DataImport, Error, Node};

const THREE: [u64; 3] = [1, 2, 3];
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns the error with which a member has ended by itself.
async fn end(node: &Node) -> Error {
    let ended = tokio::time::timeout(PATIENCE, node.stopped()).await;
    ended.expect("it must not go on").expect_err("it was not asked to end")
}

/// Checks that a member ends by itself with this reason.
async fn refused(node: &Node, why: &str) {
    match end(node).await {
        Error::Mismatch { reason, .. } => assert!(reason.contains(why), "{reason}"),
        other => panic!("{other:?}"),
    }
}

async fn joined(node: &Node) {
    tokio::time::timeout(PATIENCE, node.joined()).await.expect("it takes part").unwrap();
}

/// Starts three members and waits until each knows that the others have joined.
async fn three() -> Cluster {
    let cluster = Cluster::found(&THREE, |config| config).await;
    for id in THREE {
        joined(&cluster.node(id)).await;
    }
    for id in THREE {
        let all_known = || cluster.node(id).members().iter().all(|member| !member.client_urls.is_empty());
        eventually("it hears of the others", all_known).await;
    }
    cluster
}

const GONE: &str = "has already been bootstrapped, and its data is gone";

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_lost_its_data_makes_no_majority_with_one_that_was_away() {
    let mut cluster = three().await;
    // One member is down while the other two acknowledge a write. Then one of these loses its disk while the other one
    // is down.
    cluster.stop(1).await.unwrap();
    write(&cluster.node(3), "order", "paid").await;
    cluster.stop(2).await.unwrap();
    let _ = cluster.stop(3).await;
    cluster.wipe(2);
    // No other member answers, neither at the first start nor at the second.
    cluster.start(2).await.unwrap();
    cluster.stop(2).await.unwrap();
    let lost = cluster.start(2).await.unwrap();
    let stale = cluster.start(1).await.unwrap();
    refused(&lost, GONE).await;
    let lone = tokio::time::timeout(Duration::from_secs(2), stale.propose(put("order", "open"))).await;
    assert!(!matches!(lone, Ok(Ok(_))), "{lone:?}");
    cluster.start(3).await.unwrap();
    joined(&stale).await;
    assert!(stale.reader().revision() >= 2);
    assert!(super::keys(&stale).contains(&"order".to_owned()));
    // The result does not depend on the initial cluster state in its configuration.
    cluster.wipe(2);
    let config = Config { joins: true, founders: Vec::new(), ..cluster.base(2) };
    let lost = cluster.start_with(2, config).await.unwrap();
    refused(&lost, GONE).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_and_added_again_starts_empty() {
    let mut cluster = three().await;
    cluster.stop(2).await.unwrap();
    let lead = cluster.leader(&[1, 3]).await;
    let change = async |change: Change| {
        let made = async || cluster.node(lead).change_members(change.clone()).await;
        insist("the others are heard", Error::Unhealthy, made).await.unwrap();
    };
    change(Change::Remove { id: 2 }).await;
    change(Change::Add { id: 4, peer_urls: vec![url(4)], learner: false }).await;
    // The first start of an added member may be interrupted.
    cluster.start(4).await.unwrap();
    cluster.stop(4).await.unwrap();
    joined(&cluster.start(4).await.unwrap()).await;
    write(&cluster.node(4), "key", "value").await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_may_take_any_order_and_any_time() {
    let mut cluster = Cluster::found(&[], |config| config).await;
    cluster.founders = THREE.to_vec();
    // One member is alone and restarts before it hears from others.
    cluster.start(3).await.unwrap();
    cluster.stop(3).await.unwrap();
    cluster.start(3).await.unwrap();
    cluster.start(1).await.unwrap();
    joined(&cluster.node(3)).await;
    write(&cluster.node(1), "key", "value").await;
    // The last member starts when the others have a history and one of them is down.
    eventually("both have it", || super::keys(&cluster.node(3)) == ["key"]).await;
    cluster.stop(1).await.unwrap();
    let last = cluster.start(2).await.unwrap();
    joined(&last).await;
    assert_eq!(super::keys(&last), ["key"]);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_member_of_a_cluster_that_has_grown_is_known_too() {
    let mut cluster = Cluster::found(&[1], |config| config).await;
    write(&cluster.node(1), "key", "value").await;
    for id in [2, 3] {
        let add = async || {
            let change = Change::Add { id, peer_urls: vec![url(id)], learner: false };
            cluster.node(1).change_members(change).await
        };
        insist("the second one is started", Error::NotEnoughStarted, add).await.unwrap();
        let node = cluster.start(id).await.unwrap();
        joined(&node).await;
        let has_vote = || node.inner.metrics.borrow_watched().membership_config.voter_ids().any(|voter| voter == id);
        eventually("it has a vote", has_vote).await;
    }
    cluster.stop(1).await.unwrap();
    cluster.wipe(1);
    refused(&cluster.start(1).await.unwrap(), GONE).await;
    write(&cluster.node(2), "more", "1").await;
    cluster.end().await;
}

/// Replaces the data of these stopped members by a snapshot of `from`.
fn restore(cluster: &mut Cluster, members: &[u64], from: &Reader) {
    for id in members {
        cluster.wipe(*id);
        let founding = DataImport::of(cluster.base(*id), cluster.parts(*id));
        let mut importer = founding.importer(0).unwrap();
        let revision = from.export(|export: &Export| {
            export.writes(|kept| importer.write(kept))?;
            Ok::<_, kelson_engine::Error>(export.revision())
        });
        founding.finish(importer, revision.unwrap(), 0).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_restored_alone_ends_whether_it_led_or_not() {
    let mut cluster = three().await;
    let old = write(&cluster.node(1), "old", "1").await;
    let lead = cluster.leader(&THREE).await;
    let follower = THREE.into_iter().find(|id| *id != lead).unwrap();
    for id in [follower, lead] {
        let node = cluster.node(id);
        eventually("it has the write", || node.reader().revision() >= old).await;
        let snapshot = node.reader().clone();
        let _ = cluster.stop(id).await;
        restore(&mut cluster, &[id], &snapshot);
        refused(&cluster.start(id).await.unwrap(), "has already been bootstrapped, and was restored").await;
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_restored_together_are_a_cluster_and_one_of_another_snapshot_is_not_let_in() {
    let one = Node::open(config()).await.unwrap();
    let other = Node::open(config()).await.unwrap();
    write(&one, "key", "value").await;
    write(&other, "key", "another value").await;
    let mut cluster = Cluster::found(&[], |config| Config {
        snapshot_entries: 20,
        kept_flushes: 1,
        log_tail_bytes: 0,
        // Allows adding a member while another one is down.
        strict_reconfig: false,
        ..config
    })
    .await;
    cluster.founders = THREE.to_vec();
    restore(&mut cluster, &[1, 2], one.reader());
    restore(&mut cluster, &[3], other.reader());
    for id in THREE {
        cluster.start(id).await.unwrap();
    }
    let stranger = cluster.node(3);
    refused(&stranger, "member 3 was restored from another snapshot than member").await;
    for id in [1, 2] {
        joined(&cluster.node(id)).await;
    }
    write(&cluster.node(1), "more", "1").await;
    // The same snapshot, restored before the member has joined.
    restore(&mut cluster, &[3], one.reader());
    joined(&cluster.start(3).await.unwrap()).await;
    assert_eq!(super::keys(&cluster.node(3)), ["key", "more"]);
    // A member that was down for long gets a snapshot, and so does a new member.
    cluster.stop(3).await.unwrap();
    let lead = cluster.leader(&[1, 2]).await;
    for n in 0..200 {
        write(&cluster.node(lead), format!("key{}", n % 50), "x").await;
    }
    eventually("the leader's log is dropped", || cluster.node(lead).status().log_size < 20_000).await;
    let add = Change::Add { id: 4, peer_urls: vec![url(4)], learner: true };
    cluster.node(lead).change_members(add).await.unwrap();
    for id in [3, 4] {
        assert_eq!(end(&cluster.start(id).await.unwrap()).await, Error::Replaced);
        joined(&cluster.start(id).await.unwrap()).await;
    }
    cluster.end().await;
}
