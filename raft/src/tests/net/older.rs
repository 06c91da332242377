//! A member returns with an older copy of its log, and has forgotten that it was the leader.

use std::{sync::Arc, time::Duration};

use super::{super::write, Cluster, Medium};
use crate::{
    Config, Error,
    tests::poll::{DEADLINE, eventually},
};

const THREE: [u64; 3] = [1, 2, 3];

/// Members by their part in the tests.
struct Parts {
    /// Has the writes that the others have lost. Stopped.
    witness: u64,
    /// Leads for the second time in one term.
    restored: u64,
    /// Was away during the first leadership.
    absent: u64,
    /// Index after the last entry of the witness: a multiple of 8.
    end: u64,
}

/// Starts a member that does not start elections.
async fn start_patient(cluster: &mut Cluster, id: u64) {
    let config = Config { election: Duration::from_secs(30), ..cluster.base(id) };
    cluster.start_with(id, config).await.unwrap();
}

async fn lead_twice() -> (Cluster, Parts) {
    let mut cluster = Cluster::found(&THREE, |config| Config { election: Duration::from_secs(1), ..config }).await;
    let witness = cluster.leader(&THREE).await;
    let restored = witness % 3 + 1;
    let absent = (witness + 1) % 3 + 1;
    cluster.stop(absent).await.unwrap();
    write(&cluster.node(restored), "order", "open").await;
    let copy = Medium { disk: Arc::new(cluster.media[&restored].disk.crashed(0)), ..Medium::default() };
    cluster.node(witness).transfer_leader(restored).await.unwrap();
    let node = cluster.node(witness);
    write(&node, "order", "paid").await;
    let last = || node.reader().applied().unwrap().index;
    while last() % 8 != 7 {
        write(&node, "order", "paid").await;
    }
    let end = last() + 1;
    cluster.stop(witness).await.unwrap();
    cluster.stop(restored).await.unwrap();
    cluster.media.insert(restored, Arc::new(copy));
    cluster.start(restored).await.unwrap();
    start_patient(&mut cluster, absent).await;
    while cluster.node(restored).status().index < 2 * end {
        write(&cluster.node(restored), "order", "lost").await;
    }
    (cluster, Parts { witness, restored, absent, end })
}

async fn assert_stops(mut cluster: Cluster, parts: &Parts) {
    start_patient(&mut cluster, parts.witness).await;
    let node = cluster.node(parts.witness);
    let ended = tokio::time::timeout(DEADLINE, node.stopped()).await.expect("the member with the lost writes stops");
    assert!(matches!(&ended, Err(Error::Mismatch { reason, .. }) if reason.contains("member remove")), "{ended:?}");
    assert!(node.reader().applied().unwrap().index < parts.end, "it has applied entries of the other history");
    write(&cluster.node(parts.absent), "order", "again").await;
    // A leader that stops can wait for its whole election timeout.
    if cluster.node(parts.absent).is_leader() {
        cluster.node(parts.absent).transfer_leader(parts.restored).await.unwrap();
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_entries_with_the_same_ids_stop_a_member_also_with_an_earlier_protocol() {
    let (cluster, parts) = lead_twice().await;
    cluster.net.speak(parts.witness, 3);
    assert_stops(cluster, &parts).await;
}

/// The next leader begins its search in the middle of its log, directly after the last entry of the witness.
#[tokio::test(flavor = "multi_thread")]
async fn another_entry_with_the_same_id_before_the_first_append_stops_a_member() {
    let (cluster, parts) = lead_twice().await;
    cluster.node(parts.restored).transfer_leader(parts.absent).await.unwrap();
    eventually("the next leader leads", || cluster.node(parts.absent).is_leader()).await;
    assert_stops(cluster, &parts).await;
}
