//! Thousands of leases that one client keeps alive over one stream. The only faults are changes of the leader.

use std::{sync::Arc, time::Duration};

use kelson_engine::Command;
use kelson_raft::{Error, Node};
use tokio::task::JoinSet;

use crate::{
    aim::leader,
    poll::{pause, until},
    world::World,
};

/// Time to live of each lease in seconds.
const TTL: i64 = 4;
/// Interval between two renewals of a lease, as in etcd's client.
const EVERY: Duration = Duration::from_millis(TTL as u64 * 1000 / 3);
/// Duration of the test.
const LASTING: Duration = Duration::from_secs(10);
/// Timeout for the election of a leader.
const LED: Duration = Duration::from_secs(5);

/// Checks that no lease expires.
pub async fn holds(world: &Arc<World>) {
    let dice = world.dice.fork(4);
    let Some(mut node) = dice.pick(&with_vote(world)) else { return };
    let leases: Vec<i64> = (0..world.settings.crowd).map(|_| world.number() as i64).collect();
    let mut granting = JoinSet::new();
    for id in leases.iter().copied() {
        let node = node.clone();
        granting.spawn(async move { node.propose(Command::LeaseGrant { id, ttl: TTL }).await });
    }
    while let Some(granted) = granting.join_next().await {
        if !matches!(granted, Ok(Ok(_))) {
            return world.violate("crowd", format!("a lease is not granted: {granted:?}"));
        }
    }
    world.note(format!("{} leases at member {}", leases.len(), node.status().member_id));
    let begun = world.now();
    while world.now() < begun + LASTING {
        let round = world.now();
        if let Err(why) = renew(world, &mut node, &leases).await {
            return world.violate("crowd", format!("{why}, {} ms after the grants", (world.now() - begun).as_millis()));
        }
        if dice.percent(20) {
            hand_on(world).await;
        }
        pause(EVERY.saturating_sub(world.now() - round)).await;
    }
}

/// Renews the leases like the stream of one client: all waiting requests together. A member that restarts from a
/// received snapshot ends the stream, and the client goes on at the leader.
async fn renew(world: &World, node: &mut Node, leases: &[i64]) -> Result<(), String> {
    let mut renewed = node.lease_renew_all(leases.to_vec()).await;
    if let (Err(Error::Replaced), Some((_, other))) = (&renewed, leader(world)) {
        *node = other;
        renewed = node.lease_renew_all(leases.to_vec()).await;
    }
    let renewed = renewed.map_err(|error| error.to_string())?;
    match renewed.iter().filter(|renewed| renewed.is_none()).count() {
        0 => Ok(()),
        gone => Err(format!("{gone} leases are gone")),
    }
}

/// Members that serve clients.
pub fn with_vote(world: &World) -> Vec<Node> {
    let running = world.members().into_iter().filter_map(|member| Some(member.running()?.0));
    running.filter(|node| !node.is_learner()).collect()
}

/// Makes another member the leader.
async fn hand_on(world: &Arc<World>) {
    let members = with_vote(world);
    let Some(leader) = members.iter().find(|node| node.is_leader()) else { return };
    let Some(next) = world.dice.pick(&members) else { return };
    // The transfer may fail.
    let _ = leader.transfer_leader(next.status().member_id).await;
    until(LED, || members.iter().all(Node::has_leader).then_some(())).await;
}
