//! After the last fault all members reach the same state and serve clients within a bounded time.

use std::{sync::Arc, time::Duration};

use kelson_engine::{Command, command::Put};
use kelson_raft::{Error, Node, sim::Crash};

use crate::{
    member::Member,
    poll::{pause, until},
    replacement,
    world::World,
};

/// Timeout until all members have caught up with the leader.
const TOGETHER: Duration = Duration::from_secs(20);
/// Timeout of one request to a member that has caught up.
const SERVED: Duration = Duration::from_secs(6);
/// Timeout of the defragmentation of a small store.
const DEFRAGMENTED: Duration = Duration::from_secs(4);
/// Timeout until the last lease has expired and all requests are done.
const QUIET: Duration = Duration::from_secs(15);

/// Ends all faults and checks the recovery.
pub async fn recovers(world: &Arc<World>) {
    world.net.heal();
    for member in world.members() {
        member.sync_delay.usual.store(world.settings.sync_ms, std::sync::atomic::Ordering::Relaxed);
        member.medium.mend();
    }
    // Members that are down restart when their drawn time is over.
    if members_of(world).await.is_none() {
        return world.violate("liveness", format!("nobody leads within the time: {}", states(world)));
    }
    let refused = until(TOGETHER, || world.lost().iter().all(|lost| lost.is_gone()).then_some(()));
    if refused.await.is_none() {
        return world.violate("identity", format!("a member whose disk was replaced goes on: {}", states(world)));
    }
    if !replacement::replace_lost(world).await {
        return world.violate("liveness", format!("a member that lost its disk cannot be replaced: {}", states(world)));
    }
    let Some(members) = members_of(world).await else {
        return world.violate("liveness", format!("nobody leads after a replacement: {}", states(world)));
    };
    run_only(world, &members);
    if !comes_together(world).await {
        return;
    }
    for member in world.members() {
        serves(world, &member).await;
    }
    if world.settings.bandwidth > 0 {
        carries(world).await;
    }
    defragments(world).await;
}

/// Checks that all members repair their files, and catch up with a leader.
pub async fn comes_together(world: &Arc<World>) -> bool {
    let damaged = || world.members().into_iter().filter(|member| member.is_damaged()).map(|member| member.id);
    let is_whole = || {
        start_added(world, &leader(world)?.1);
        together(world).filter(|()| damaged().next().is_none())
    };
    let has_come = until(TOGETHER, is_whole).await.is_some();
    if !has_come {
        let damaged: Vec<u64> = damaged().collect();
        world.violate("liveness", format!("the members do not come together: {}; damaged: {damaged:?}", states(world)));
    }
    has_come
}

/// Starts the members whose addition had no response. It can take effect after its timeout.
fn start_added(world: &Arc<World>, members: &[u64]) {
    for id in members.iter().filter(|id| world.member(**id).is_none()) {
        world.start(Vec::new(), *id);
    }
}

/// Starts and retires members until these are the ones that run.
fn run_only(world: &Arc<World>, members: &[u64]) {
    start_added(world, members);
    // A removed member may not learn that by itself, because no other member calls it.
    for other in world.members() {
        if !members.contains(&other.id) {
            world.remove(other.id);
            other.retire(world);
        }
    }
}

/// IDs of the members, from a leader that a quorum has confirmed.
async fn members_of(world: &Arc<World>) -> Option<Vec<u64>> {
    let asking = async {
        loop {
            if let Some((node, _)) = leader(world)
                && let Ok(Ok(())) = tokio::time::timeout(SERVED, node.read_barrier()).await
                && node.is_leader()
            {
                return node.members().iter().map(|member| member.id).collect();
            }
            pause(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TOGETHER, asking).await.ok()
}

fn leader(world: &World) -> Option<(Node, Vec<u64>)> {
    let mut leaders: Vec<(u64, Node)> = Vec::new();
    for member in world.members() {
        if let Some((node, _)) = member.running() {
            let status = node.status();
            if status.is_leader && status.leader == status.member_id {
                leaders.push((status.term, node));
            }
        }
    }
    let (_, node) = leaders.into_iter().max_by_key(|(term, _)| *term)?;
    let members = node.members().iter().map(|member| member.id).collect();
    Some((node, members))
}

fn states(world: &World) -> String {
    let state = |member: &Arc<Member>| match member.running() {
        None => format!("{}: down", member.id),
        Some((node, _)) => {
            let status = node.status();
            let index = status.index;
            let applied = status.applied;
            let leader = status.leader;
            let members: Vec<u64> = node.members().iter().map(|member| member.id).collect();
            format!(
                "{}: leader {leader} term {} index {index} applied {applied} of {members:?} {:.120}",
                member.id,
                status.term,
                status.failure.unwrap_or_default()
            )
        }
    };
    world.members().iter().map(state).collect::<Vec<_>>().join("; ")
}

/// Succeeds when all members run, know a leader, and have applied all but the last 50 entries.
fn together(world: &World) -> Option<()> {
    let (leader, ids) = leader(world)?;
    let newest = leader.status().index;
    let running: Vec<_> = world.members().iter().filter_map(|member| member.running()).collect();
    let fits = ids.iter().all(|id| world.member(*id).is_some_and(|member| member.running().is_some()))
        && running.len() == ids.len()
        && running.iter().all(|(node, _)| node.has_leader() && node.status().applied + 50 > newest);
    fits.then_some(())
}

/// Checks that a member carries out a write and a linearizable read. Learners and removed members are skipped. The
/// requests are repeated while the member receives a snapshot, which may take longer than their timeout.
async fn serves(world: &Arc<World>, member: &Member) {
    let serving = async {
        loop {
            let Some((node, _)) = member.running() else {
                // A removal that has timed out can still take effect.
                if world.is_removing(member.id) && leader(world).is_some_and(|(_, ids)| !ids.contains(&member.id)) {
                    return Ok(());
                }
                pause(Duration::from_millis(10)).await;
                continue;
            };
            if node.is_learner() {
                return Ok(());
            }
            let key = format!("serves/{}", member.id).into();
            let value = "yes".into();
            let written = node.propose(Command::Put(Put { key, value, ..Put::default() })).await;
            match if written.is_ok() { node.read_barrier().await } else { written.map(drop) } {
                // A member that has just started may learn only now that it is a learner.
                Err(Error::Replaced | Error::Stopped | Error::Timeout | Error::Learner) => {
                    pause(Duration::from_millis(10)).await;
                }
                Err(Error::Removed) if leader(world).is_some_and(|(_, ids)| !ids.contains(&member.id)) => return Ok(()),
                served => return served,
            }
        }
    };
    match tokio::time::timeout(TOGETHER, serving).await {
        Ok(Ok(())) => world.note(format!("member {} serves", member.id)),
        other => {
            world.violate("liveness", format!("member {} does not serve: {other:?}; {}", member.id, states(world)))
        }
    }
}

/// Writes a value whose replication takes longer than an election timeout.
async fn carries(world: &Arc<World>) {
    const LARGE: usize = 1_000_000;
    let written = async {
        loop {
            let key = "serves/large".into();
            let value = vec![b'x'; LARGE].into();
            let put = Command::Put(Put { key, value, ..Put::default() });
            match leader(world) {
                Some((node, _)) if node.propose(put).await.is_ok() => return,
                _ => pause(Duration::from_millis(20)).await,
            }
        }
    };
    if tokio::time::timeout(TOGETHER, written).await.is_err() {
        world.violate("liveness", format!("a value of {LARGE} bytes cannot be written: {}", states(world)));
    }
}

/// Checks that a defragmentation only waits for the flush of the state, not for log entries that other members need.
async fn defragments(world: &Arc<World>) {
    let Some((node, _)) = world.dice.pick(&world.members()).and_then(|member| member.running()) else { return };
    match tokio::time::timeout(DEFRAGMENTED, node.defragment()).await {
        // A member that has received a snapshot restarts.
        Ok(Ok(()) | Err(Error::Replaced)) => {}
        other => world.violate("liveness", format!("member {} defragments: {other:?}", node.status().member_id)),
    }
}

/// Waits until the cluster is idle, and compares the states of all members.
pub async fn quiet(world: &Arc<World>) {
    let over = || {
        let members: Vec<_> = world.members().iter().filter_map(|member| member.running()).collect();
        let positions: Vec<_> = members.iter().map(|(node, _)| node.reader().applied()).collect();
        let same = positions.windows(2).all(|pair| pair[0] == pair[1]);
        (same && members.iter().all(|(node, _)| node.reader().lease_count() == 0)).then_some(members)
    };
    let Some(members) = until(QUIET, over).await else {
        let running: Vec<_> = world.members().iter().filter_map(|member| member.running()).collect();
        let left: Vec<_> = running.iter().map(|(node, _)| node.reader().lease_count()).collect();
        return world.violate("liveness", format!("it does not come to rest: {}; leases {left:?}", states(world)));
    };
    let hashes: Vec<_> = members.iter().map(|(node, _)| node.reader().hash()).collect();
    if hashes.iter().any(|hash| hash.is_err() || *hash != hashes[0]) {
        world.violate("liveness", format!("the members have different states: {hashes:?}"));
    }
    world.note(format!("at rest: {hashes:?}"));
    // A change of the members without a response may have taken effect since the recovery.
    if let Some((_, ids)) = leader(world) {
        run_only(world, &ids);
    }
    // Restarts all members from their disks once more.
    for member in world.members() {
        member.kill(world, Crash::Power { kept: 0 }, Duration::ZERO);
    }
    if until(TOGETHER, || together(world)).await.is_none() {
        world.violate("liveness", format!("the members do not come together again: {}", states(world)));
    }
    pause(Duration::from_millis(100)).await;
}
