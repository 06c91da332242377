//! Stops the timers of a leader without other members. It sends no heartbeats and needs no election, and each tick
//! wakes a thread.

use openraft::{
    ServerState, async_runtime::WatchReceiver, metrics::RaftServerMetrics, type_config::alias::WatchReceiverOf,
};

use crate::{state::Raft, types::Types};

/// Role, vote and membership of a member. Unlike the other metrics, they do not change with each entry.
pub(crate) type ServerMetrics = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// Whether this member leads and there is no other one, including learners and members whose removal is not committed.
pub(crate) fn is_sole(now: &RaftServerMetrics<Types>) -> bool {
    let mut members = now.membership_config.nodes().chain(now.committed_membership_config.nodes());
    let is_joint = now.membership_config.get_joint_config().len() > 1;
    now.state == ServerState::Leader && !is_joint && members.all(|(id, _)| *id == now.id)
}

/// Returns at once unless this member leads and is the only one. Otherwise waits until that ends or raft has stopped.
pub(crate) async fn wait_for_others(server: &mut ServerMetrics) {
    while is_sole(&server.borrow_watched()) {
        if server.changed().await.is_err() {
            return;
        }
    }
}

/// Lets raft tick only while it has a use for that. Runs until raft has stopped.
pub(crate) async fn pause_ticks(raft: Raft) {
    let mut server = raft.server_metrics();
    loop {
        let is_sole = is_sole(&server.borrow_watched());
        raft.runtime_config().tick(!is_sole);
        if server.changed().await.is_err() {
            return;
        }
    }
}
