//! Members with different versions of the protocol, as during an upgrade, and the features of the newest one.

use std::time::Duration;

use super::{super::write, Cluster, write_version};
use crate::{
    Config, Node,
    tests::{dump, poll::eventually, put},
};

const THREE: [u64; 3] = [1, 2, 3];
/// Length of a value in bytes. Its batch gets a stream of its own.
const LARGE: usize = (2 << 20) + 1024;

/// Length of a key's value at a member, and the version of the key.
fn value(node: &Node, key: &str) -> Option<(usize, i64)> {
    dump(node).iter().find(|kv| kv.key == key.as_bytes()).map(|kv| (kv.value.len(), kv.version))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; `make test-long` runs it"]
async fn members_of_all_versions_work_together_while_each_is_replaced() {
    let mut cluster = Cluster::found(&THREE, |config| config).await;
    let mut writes = 0;
    // First back to the oldest version, and then to the newest one.
    for version in [1, 2, u8::MAX] {
        for id in THREE {
            cluster.stop(id).await.unwrap();
            cluster.net.speak(id, version);
            cluster.start(id).await.unwrap();
            writes += 1;
            for writer in THREE {
                write(&cluster.node(writer), format!("small{writer}"), "1").await;
                write(&cluster.node(writer), format!("large{writer}"), "x".repeat(LARGE)).await;
            }
            for reader in THREE.map(|id| cluster.node(id)) {
                let has = |key: String, length| value(&reader, &key) == Some((length, writes));
                let all = || THREE.iter().all(|id| has(format!("small{id}"), 1) && has(format!("large{id}"), LARGE));
                eventually("every write arrives once", all).await;
            }
        }
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_write_that_arrives_after_its_client_was_refused_is_not_proposed() {
    let impatient = |config| Config { request_timeout: Duration::from_millis(900), ..config };
    let cluster = Cluster::found(&THREE, impatient).await;
    let leader = cluster.leader(&THREE).await;
    let follower = cluster.node(leader % 3 + 1);
    // Opens the stream for batches.
    write_version(&follower, "key", "1", 0).await;
    // All links are cut, because the third member may become the leader on a busy machine.
    cluster.net.isolate(leader % 3 + 1, &THREE);
    let refused = follower.propose(put("key", "22")).await;
    assert!(refused.is_err(), "{refused:?}");
    write_version(&cluster.node(leader), "key", "333", 1).await;
    cluster.net.heal();
    // The stream is in order, so these writes arrive after the abandoned one.
    write_version(&follower, "last", "1", 0).await;
    write_version(&follower, "last", "2", 1).await;
    eventually("the last write arrives", || value(&cluster.node(leader), "last") == Some((1, 2))).await;
    assert_eq!(value(&cluster.node(leader), "key"), Some((3, 2)), "an abandoned write has replaced a newer one");
    cluster.end().await;
}
