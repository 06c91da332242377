//! The status of a member is not older than its state.

use std::{
    sync::{Arc, OnceLock},
    task::{Context, Wake, Waker},
};

use kelson_engine::{WatchPoll, WatchSpec, command::KeyRange};

use super::{eventually, net::Cluster, write};
use crate::{Node, Status};

/// Reads the status at the earliest moment at which a client can see a change: when its watch is woken.
struct StatusProbe {
    node: Node,
    /// Index of the entry with the change, and the status.
    seen: OnceLock<(u64, Status)>,
}

impl Wake for StatusProbe {
    fn wake(self: Arc<Self>) {
        self.seen.get_or_init(|| (self.node.reader().applied().unwrap().index, self.node.status()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_has_seen_a_change_gets_no_status_from_before_it() {
    for members in [&[1][..], &[1, 2, 3]] {
        let cluster = Cluster::found(members, |config| config).await;
        let node = cluster.node(cluster.leader(members).await);
        let range = KeyRange { start: "key".into(), end: "".into() };
        let spec = WatchSpec { range, start_revision: 0, no_put: false, no_delete: false, prev_kv: false };
        let mut watcher = node.reader().watch(spec);
        let probe = Arc::new(StatusProbe { node: node.clone(), seen: OnceLock::new() });
        let polled = watcher.poll(&mut Context::from_waker(&Waker::from(probe.clone())), 1);
        assert!(matches!(polled, WatchPoll::Idle { .. }));
        write(&node, "key", "value").await;
        eventually("the watch is woken", || probe.seen.get().is_some()).await;
        let (index, status) = probe.seen.get().unwrap();
        assert!(*index <= status.applied.min(status.committed).min(status.index), "entry {index}: {status:?}");
        cluster.end().await;
    }
}
