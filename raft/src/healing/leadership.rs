//! Keeps the lead away from a damaged member, which may be unable to apply entries or to send its state.
//!
//! A damaged leader is better than none. So it leads on if all other voters are damaged too, and a damaged follower
//! starts elections again when the others have not found a leader: it may be the only one with all entries.

use std::sync::Arc;

use openraft::{ServerState, async_runtime::WatchReceiver};
use tokio::time::Instant;

use super::{CHECK_INTERVAL, Healing};
use crate::{
    cluster::leader_transfer::LeaderTransfer, repair::abstention::Abstention, runtime::task::next_round, state::Raft,
};

/// Runs until the node stops.
pub(crate) async fn run(healing: Arc<Healing>, raft: Raft, transfer: Arc<LeaderTransfer>, abstention: Arc<Abstention>) {
    // raft has started without elections if entries are lost, or may be.
    abstention.deference.ended().await;
    abstention.ended().await;
    raft.runtime_config().elect(true);
    loop {
        next_round(CHECK_INTERVAL).await;
        if healing.damage_count() > 0 {
            stand_back(&healing, &raft, &transfer).await;
            raft.runtime_config().elect(true);
        }
    }
}

/// Returns when the damage is repaired.
async fn stand_back(healing: &Healing, raft: &Raft, transfer: &LeaderTransfer) {
    let transport = &healing.transport;
    let election = transport.timing.stall;
    let server = raft.server_metrics();
    let mut leader_seen = Instant::now();
    // Most values are repaired sooner than another leader could serve.
    let mut next_handover = Instant::now() + election;
    while healing.damage_count() > 0 {
        let leads = server.borrow_watched().state == ServerState::Leader;
        if leads || transport.hears_leader() {
            leader_seen = Instant::now();
        }
        raft.runtime_config().elect(leader_seen.elapsed() >= election);

        if leads && Instant::now() >= next_handover {
            let mut sound = Vec::new();
            for member in transport.others() {
                if healing.is_sound(member).await {
                    sound.push(member);
                }
            }
            transfer.hand_over_among(|voter| sound.contains(&voter)).await;
            if server.borrow_watched().state != ServerState::Leader {
                tracing::warn!("this member has given up the lead, because its data is damaged");
            }
            leader_seen = Instant::now();
            next_handover = Instant::now() + election;
        }
        next_round(CHECK_INTERVAL).await;
    }
}
