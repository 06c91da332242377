//! Leases that expire while the leadership moves over a slow link. The old leader's revocations must not reach the new
//! one, which has restarted the deadlines and may have renewed the leases.

use std::{sync::Arc, time::Duration};

use kelson_engine::Command;

use crate::{
    aim::leader,
    crowd::with_vote,
    poll::{pause, until},
    world::World,
};

/// Share of the runs with this scenario in percent.
const RUNS: u64 = 15;
const LEASES: usize = 20;
/// Time between two grants, so that some lease expires at each moment of the transfer.
const APART: Duration = Duration::from_millis(20);
const TTL: Duration = Duration::from_secs(2);
/// Longest delay from the old leader to the new one in milliseconds.
const SLOW: u64 = 250;

/// Checks that a lease which the new leader has renewed lives on.
pub async fn holds(world: &Arc<World>) {
    if world.dice.fork(5).percent(RUNS) {
        // A request that fails, and a transfer that does, end the scenario without a result.
        attempt(world).await;
        world.net.heal();
    }
}

async fn attempt(world: &Arc<World>) -> Option<()> {
    let (from, old) = leader(world)?;
    let new = with_vote(world).into_iter().find(|node| node.status().member_id != from.id)?;
    let to = new.status().member_id;
    let begun = world.now();
    let leases: Vec<i64> = (0..LEASES).map(|_| world.number() as i64).collect();
    for id in leases.iter().copied() {
        old.propose(Command::LeaseGrant { id, ttl: TTL.as_secs() as i64 }).await.ok()?;
        pause(APART).await;
    }
    pause((begun + TTL).saturating_sub(world.now())).await;
    world.note(format!("member {to} is to lead after {} while leases expire", from.id));
    world.net.slow((from.id, to), SLOW);
    tokio::spawn(async move { drop(old.transfer_leader(to).await) });
    until(TTL, || new.is_leader().then_some(())).await?;
    let asked = world.now();
    let first = new.lease_renew_all(leases.clone()).await.ok()?;
    pause(TTL / 2).await;
    let second = new.lease_renew_all(leases).await.ok()?;
    let gone = first.iter().zip(&second).filter(|(first, second)| first.is_some() && second.is_none()).count();
    if gone > 0 && world.now() < asked + TTL {
        world.violate("lease", format!("{gone} leases ended that were renewed at {} ms", asked.as_millis()));
    }
    Some(())
}
