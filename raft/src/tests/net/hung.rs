//! A disk that hangs in a sync.

use std::time::Duration;

use super::Cluster;
use crate::{
    Config, Error,
    tests::{eventually, poll::insist, put},
};

/// A single member writes on the thread of its tasks, a leader with followers on the log's thread.
#[tokio::test(flavor = "multi_thread")]
async fn the_storage_is_not_confirmed_while_a_sync_hangs() {
    for members in [&[1][..], &[1, 2, 3]] {
        let impatient = |config| Config { request_timeout: Duration::from_millis(200), ..config };
        let cluster = Cluster::found(members, impatient).await;
        let leader = cluster.leader(members).await;
        let node = cluster.node(leader);
        let disk = cluster.media[&leader].disk.clone();
        let confirm = async || node.confirm_storage().await;
        insist("an idle disk is confirmed", Error::Timeout, confirm).await.unwrap();

        disk.hold();
        // The outcome depends on the other members.
        let _ = node.propose(put("key", "value")).await;
        eventually("a sync hangs", || disk.stuck() > 0).await;
        assert_eq!(node.confirm_storage().await, Err(Error::Timeout));
        assert!(node.log_write_time() > Duration::ZERO);

        disk.let_go();
        insist("the disk works again", Error::Timeout, confirm).await.unwrap();
        cluster.end().await;
    }
}
