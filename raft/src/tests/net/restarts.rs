//! The log of a member that restarts often.

use super::{super::write, Cluster};
use crate::{Config, log::disk::Disk, tests::eventually};

const THREE: [u64; 3] = [1, 2, 3];
const FLUSH_BYTES: u64 = 10_000;
const KEPT_FLUSHES: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_purged_although_no_run_has_enough_flushes() {
    let small = |config| Config { snapshot_bytes: FLUSH_BYTES, kept_flushes: KEPT_FLUSHES, ..config };
    let patient = |config| Config { election: std::time::Duration::from_secs(3), ..config };
    let mut cluster = Cluster::found(&THREE, patient).await;
    let leader = cluster.leader(&THREE).await;
    let follower = leader % 3 + 1;
    for _ in 0..20 {
        let revision = write(&cluster.node(leader), "key", "x".repeat(6000)).await;
        eventually("the follower has the write", || cluster.node(follower).reader().revision() == revision).await;
        cluster.stop(follower).await.unwrap();
        cluster.start_with(follower, small(cluster.base(follower))).await.unwrap();
    }

    let disk = cluster.media[&follower].disk.clone();
    eventually("the log is purged", || disk.size() < 2 * KEPT_FLUSHES as u64 * FLUSH_BYTES).await;
    assert!(disk.size() > FLUSH_BYTES, "a part stays for the other members");
    cluster.end().await;
}
