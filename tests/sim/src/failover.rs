//! A leader is cut off when it has just acknowledged the renewal of a lease with a checkpoint. The followers have the
//! entry that removes the checkpoint, but have not applied it, and the next leader must wait for that.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kelson_engine::Command;

use crate::{aim::leader, poll::pause, world::World};

/// Share of the runs with this scenario in percent, among those with checkpoints.
const RUNS: u64 = 20;
const TTL: Duration = Duration::from_secs(6);
/// Time from the grant to the renewal, and from there to the check. The last checkpoint has 2 s or less.
const SPENT: Duration = Duration::from_secs(5);
/// Longest delay of the old leader's messages in milliseconds, so that its notice of the commit is still on its way.
const SLOW_LINK: u64 = 20;
/// Longest sync in milliseconds. The next leader's heartbeats are then answered before its first entry is committed.
const SLOW_SYNC: u64 = 250;

/// Checks that the lease has its full time under the next leader.
pub async fn holds(world: &Arc<World>) {
    if !world.notes_leases() || !world.dice.fork(6).percent(RUNS) {
        return;
    }
    let disks: Vec<_> = world.members().iter().map(|member| member.sync_delay.clone()).collect();
    let usual: Vec<u64> = disks.iter().map(|disk| disk.usual.load(Relaxed)).collect();
    // A request that fails ends the scenario without a result.
    attempt(world).await;
    world.net.heal();
    disks.iter().zip(usual).for_each(|(disk, ms)| disk.usual.store(ms, Relaxed));
}

async fn attempt(world: &Arc<World>) -> Option<()> {
    let (from, old) = leader(world)?;
    let id = world.number() as i64;
    old.propose(Command::LeaseGrant { id, ttl: TTL.as_secs() as i64 }).await.ok()?;
    pause(SPENT).await;

    let others: Vec<_> = world.members().into_iter().filter(|member| member.id != from.id).collect();
    others.iter().for_each(|other| world.net.slow((from.id, other.id), SLOW_LINK));
    let asked = world.now();
    old.lease_renew_all(vec![id]).await.ok()?[0]?;
    world.note(format!("member {} is cut off after it has renewed lease {id}", from.id));
    for other in &others {
        world.net.cut([(from.id, other.id), (other.id, from.id)]);
        other.sync_delay.usual.store(SLOW_SYNC, Relaxed);
    }

    pause(SPENT).await;
    let (_, new) = leader(world)?;
    let is_gone = new.lease_renew_all(vec![id]).await.ok()?[0].is_none();
    if is_gone && world.now() < asked + TTL {
        world.violate("lease", format!("lease {id} ended that was renewed at {} ms", asked.as_millis()));
    }
    Some(())
}
