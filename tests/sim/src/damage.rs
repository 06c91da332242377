//! Damaged files: single ones among the other faults, and scenarios with several in an idle cluster.

use std::{sync::Arc, time::Duration};

use kelson_engine::{
    Command, RangeRequest,
    command::{KeyRange, Put},
};
use kelson_raft::{
    Node,
    sim::{self, Crash, Harm, Place},
};

use crate::{
    aim::leader,
    dice::Dice,
    invariant::liveness,
    member::Member,
    poll::{pause, until},
    world::World,
};

/// Share of the runs with each scenario in percent.
const RUNS: u64 = 20;
/// Time for which members stay down in a scenario: longer than a shutdown, and than an election of the others.
const DOWN: Duration = Duration::from_secs(3);
/// The first three leave the frames that follow the sector, and a running member can have the first four.
const HARMS: [Harm; 6] = [Harm::FlippedBit, Harm::Garbage, Harm::Zeros, Harm::Unreadable, Harm::Cut, Harm::Removed];

/// Whether all members agree on at least three voters, and have recorded them for repairs.
pub fn is_settled(world: &World) -> bool {
    let members = world.members();
    let voters = (members.iter().map(|member| member.id).collect(), true);
    let knows = |member: &Arc<Member>| {
        member.medium.has_file("", "peers") && member.running().is_none_or(|(node, _)| sim::voters(&node) == voters)
    };
    members.len() >= 3 && leader(world).is_some() && members.iter().all(knows)
}

fn record(world: &World, victim: &Member, what: String) {
    victim.set_damaged();
    world.moments.lock().damages += 1;
    world.note(format!("member {} is damaged: {what}", victim.id));
}

fn damage_log(world: &World, victim: &Member, place: Place, harm: Harm) {
    if let Some((file, sector)) = victim.medium.damage_log(place, harm) {
        record(world, victim, format!("{harm:?} at {place:?}, sector {sector} of {}", file.display()));
    }
}

/// Chooses a harm that the member can notice. Among the other faults nothing ensures that the only other copy of a
/// write can be reached, so a loss without any trace is left to [`lose_last_write`].
pub fn prepare_harm(dice: &Dice, victim: &Member, is_down: bool) -> Harm {
    let harm = dice.pick(&HARMS[..if is_down { 6 } else { 4 }]).unwrap_or(Harm::Zeros);
    if harm.leaves_no_trace() {
        if victim.running().is_none() {
            return Harm::Garbage;
        }
        victim.medium.sync_mark();
    }
    harm
}

/// Damages the log of a member, its state, or both.
pub fn inflict_any(world: &World, dice: &Dice, victim: &Member, harm: Harm, is_down: bool) {
    let kind = dice.below(10);
    if let Some(state) = victim.medium.state().filter(|_| kind < 3) {
        match kind {
            0 => (0..20).for_each(|_| state.damage_value(dice.number() as usize)),
            _ => state.damage_table(),
        }
        record(world, victim, if kind == 0 { "values" } else { "a table" }.to_owned());
    }
    if kind >= 2 {
        damage_log(world, victim, if dice.percent(40) { Place::Last } else { Place::Any }, harm);
        // Only the mark shows that whole frames are gone.
        if is_down && harm == Harm::FlippedBit && dice.percent(50) {
            victim.medium.damage_mark();
            record(world, victim, "the mark of the log's end".to_owned());
        }
    }
}

/// Runs the scenarios in which each write keeps a good copy.
pub async fn is_repaired(world: &Arc<World>) {
    let dice = world.dice.fork(7);
    // A request that fails ends a scenario without a result.
    if dice.percent(RUNS) && is_settled(world) {
        lose_last_write(world, &dice).await;
        world.net.heal();
        liveness::comes_together(world).await;
    }
    if dice.percent(RUNS) && is_settled(world) {
        damage_different_entries(world, &dice).await;
        liveness::comes_together(world).await;
    }
}

/// Writes a key that is also its value, and occurs nowhere else.
async fn write_marker(world: &World) -> Option<String> {
    let marker = format!("marker/{}/", world.number());
    let put = Put { key: marker.clone().into(), value: marker.clone().into(), ..Put::default() };
    leader(world)?.1.propose(Command::Put(put)).await.ok().map(|_| marker)
}

fn has_marker(node: &Node, marker: &str) -> bool {
    let request = RangeRequest::whole(KeyRange { start: marker.to_owned().into(), end: "".into() }, 0);
    node.reader().range(&request).is_ok_and(|(_, response)| response.count == 1)
}

async fn write_to_all(world: &World) -> Option<String> {
    let marker = write_marker(world).await?;
    let has_it = |member: &Arc<Member>| member.running().is_some_and(|(node, _)| has_marker(&node, &marker));
    until(DOWN, || world.members().iter().all(has_it).then_some(())).await?;
    Some(marker)
}

/// A write reaches only a majority. One of these loses it, and starts together with the minority. Or the
/// leader loses it without a trace in a power failure, while the others keep running.
async fn lose_last_write(world: &Arc<World>, dice: &Dice) -> Option<()> {
    write_to_all(world).await?;
    let (leader, _) = leader(world)?;
    let mut majority = world.members();
    let count = majority.len();
    majority.sort_by_key(|member| member.id != leader.id);
    for absent in majority.split_off(count / 2 + 1) {
        world.net.cut(majority.iter().flat_map(|member| [(member.id, absent.id), (absent.id, member.id)]));
    }
    write_marker(world).await?;

    let victim = if dice.percent(40) {
        leader.kill(world, Crash::Power { kept: 0 }, Duration::ZERO);
        leader
    } else {
        let victim = dice.pick(&majority)?;
        for member in &majority {
            member.kill(world, Crash::Kill, if member.id == victim.id { Duration::ZERO } else { DOWN });
        }
        victim
    };
    damage_log(world, &victim, Place::Last, dice.pick(&[Harm::Zeros, Harm::Zeros, dice.pick(&HARMS)?])?);
    world.net.heal();
    pause(DOWN).await;
    Some(())
}

/// Ends all members at once: cleanly, by a kill, or by a power cut.
async fn stop_all(world: &World, dice: &Dice) -> Option<()> {
    let how = dice.pick(&[None, Some(Crash::Kill), Some(Crash::Power { kept: 500 })])?;
    world.note(format!("all members end: {how:?}"));
    for member in world.members() {
        match how {
            Some(how) => member.kill(world, how, dice.ms(0, 500)),
            None => member.stop(DOWN),
        }
    }
    until(DOWN, || world.members().iter().all(|member| member.running().is_none()).then_some(())).await
}

/// A majority or all members have a damaged entry, but no two the same one.
async fn damage_different_entries(world: &Arc<World>, dice: &Dice) -> Option<()> {
    let members = world.members();
    let mut markers = Vec::new();
    // After a power cut a damaged last entry leaves it open how many have followed.
    for _ in 0..=members.len() {
        markers.push(write_to_all(world).await?);
    }
    stop_all(world, dice).await?;
    let count = dice.pick(&[members.len() / 2 + 1, members.len()])?;
    for (victim, marker) in members.iter().zip(&markers).take(count) {
        damage_log(world, victim, Place::With(marker), dice.pick(&HARMS[..3])?);
    }
    Some(())
}

/// Damages the same entry in all logs. Unless a state has it, the cluster must stop, say why, and keep the files.
pub async fn stops_without_a_copy(world: &Arc<World>) -> Option<()> {
    let dice = world.dice.fork(8);
    if !dice.percent(RUNS / 2) || !is_settled(world) {
        return None;
    }
    let marker = write_to_all(world).await?;
    write_to_all(world).await?;
    stop_all(world, &dice).await?;
    for victim in world.members() {
        damage_log(world, &victim, Place::With(&marker), dice.pick(&HARMS[..3])?);
    }
    pause(2 * DOWN).await;

    let members = world.members();
    let nodes: Vec<Node> = members.iter().filter_map(|member| Some(member.running()?.0)).collect();
    let has_stopped = |member: &Arc<Member>| {
        let says_why = member.running().is_some_and(|(node, _)| !node.is_leader() && node.status().failure.is_some());
        says_why && member.medium.has_file("log", ".damaged")
    };
    // A damaged sector may have missed the marker, or a repair may be under way.
    let has_copy = nodes.len() < members.len() || nodes.iter().any(|node| has_marker(node, &marker));
    // Only a majority has acknowledged the write. On the others it can be an interrupted last one.
    let stopped = members.iter().filter(|member| has_stopped(member)).count();
    if !has_copy && (stopped <= members.len() / 2 || nodes.iter().any(Node::is_leader)) {
        world.violate("durability", format!("the cluster goes on without {marker}, or hides its loss"));
    }
    Some(())
}
