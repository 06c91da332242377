//! Faults of a run and their times, drawn from the seed.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kelson_raft::{
    Node,
    sim::{self, Crash},
};

use crate::{
    aim::{Aim, Moment, leader},
    damage,
    dice::Dice,
    member::{Loss, Member},
    poll::pause,
    replacement::Replacement,
    world::World,
};

/// Duration in milliseconds of a power cut of most members: longer than any lease lives.
const OUTAGE: (u64, u64) = (6_500, 8_000);

/// Injects faults for `lasting`. The last faults may end later.
pub async fn rage(world: &Arc<World>, lasting: Duration) {
    let dice = world.dice.fork(3);
    // Earlier faults would only delay the bootstrap of the cluster.
    pause(dice.ms(200, 1_500)).await;
    let mix = Mix::new(&dice);
    let mut chaos = Chaos { world: world.clone(), dice, mix, replacing: None, had_outage: false };
    while world.now() < lasting {
        chaos.strike();
        pause(chaos.dice.ms(20, chaos.mix.pause_ms)).await;
    }
    world.aim.lock().take();
    if let Some(replacing) = chaos.replacing {
        world.net.heal();
        // A replacement gives up by itself if no member answers.
        if replacing.await.is_err() {
            world.violate("panic", "the replacement of a member has panicked".to_owned());
        }
    }
}

#[derive(Clone, Copy)]
enum Fault {
    /// Restores all links.
    Heal,
    Split,
    Isolate,
    OneWay,
    SlowWay,
    Lose,
    Reset,
    Kill,
    KillWriter,
    Aim,
    KillAll,
    Restart,
    SlowDisk,
    SlowDisks,
    BreakDisk,
    Damage,
    Interrupt,
    Transfer,
    Jump,
    Replace,
    ReplaceDisk,
    Outage,
}

/// Probabilities of the faults. Each run has much of some faults and none of others, which finds more bugs than an even
/// mix (swarm testing: Groce and others, ISSTA 2012).
struct Mix {
    weights: Vec<(Fault, u64)>,
    /// Longest pause between two faults in milliseconds.
    pause_ms: u64,
}

impl Mix {
    const USUAL: [(Fault, u64); 21] = [
        (Fault::Split, 2),
        (Fault::Isolate, 2),
        (Fault::OneWay, 2),
        (Fault::SlowWay, 1),
        (Fault::Lose, 1),
        (Fault::Reset, 1),
        (Fault::Kill, 3),
        (Fault::KillWriter, 2),
        (Fault::Aim, 4),
        (Fault::KillAll, 1),
        (Fault::Restart, 1),
        (Fault::SlowDisk, 3),
        (Fault::SlowDisks, 2),
        (Fault::BreakDisk, 1),
        (Fault::Damage, 6),
        (Fault::Interrupt, 6),
        (Fault::Transfer, 2),
        (Fault::Jump, 1),
        (Fault::Replace, 2),
        (Fault::ReplaceDisk, 1),
        (Fault::Outage, 1),
    ];

    fn new(dice: &Dice) -> Mix {
        let times = |weight: u64| weight * dice.pick(&[0, 1, 1, 4]).unwrap_or(1);
        let mut weights: Vec<_> = Mix::USUAL.into_iter().map(|(fault, weight)| (fault, times(weight))).collect();
        // A network that is mostly partitioned makes little progress, and one that is mostly whole causes few faults.
        weights.push((Fault::Heal, dice.between(4, 12)));
        Mix { weights, pause_ms: dice.pick(&[300, 900, 900, 2_000]).unwrap_or(900) }
    }

    fn draw(&self, dice: &Dice) -> Fault {
        let mut at = dice.below(self.weights.iter().map(|(_, weight)| weight).sum());
        for (fault, weight) in &self.weights {
            if at < *weight {
                return *fault;
            }
            at -= weight;
        }
        Fault::Heal
    }
}

struct Chaos {
    world: Arc<World>,
    dice: Dice,
    mix: Mix,
    replacing: Option<tokio::task::JoinHandle<()>>,
    had_outage: bool,
}

impl Chaos {
    fn ids(&self) -> Vec<u64> {
        self.world.members().iter().map(|member| member.id).collect()
    }

    fn member(&self) -> Option<Arc<Member>> {
        self.dice.pick(&self.world.members())
    }

    fn leader(&self) -> Option<(Arc<Member>, Node)> {
        leader(&self.world)
    }

    fn strike(&mut self) {
        match self.mix.draw(&self.dice) {
            Fault::Heal => self.world.net.heal(),
            Fault::Split => self.split(),
            Fault::Isolate => self.isolate(),
            Fault::OneWay => self.one_way(),
            Fault::SlowWay => self.slow_way(),
            Fault::Lose => self.world.net.lose(self.dice.between(1, 15)),
            Fault::Reset => self.reset(),
            Fault::Kill => self.kill(),
            Fault::KillWriter => self.kill_writer(),
            Fault::Aim => self.aim(),
            Fault::KillAll => self.kill_all(),
            Fault::Restart => self.restart(),
            Fault::SlowDisk => self.slow_disk(),
            Fault::SlowDisks => self.slow_disks(),
            Fault::BreakDisk => self.break_disk(),
            Fault::Damage => self.damage(),
            Fault::Interrupt => self.interrupt(),
            Fault::Transfer => self.transfer(),
            Fault::Jump => self.jump(),
            Fault::Replace => self.replace(),
            Fault::ReplaceDisk => self.replace_disk(),
            Fault::Outage => self.outage(),
        }
    }

    /// Moves the leadership, or crashes the sender, while a snapshot is being sent. If there is none, makes a member
    /// fall so far behind that it needs one.
    fn interrupt(&self) {
        let Some((leader, node)) = self.leader() else { return };
        let members = self.world.members();
        let (receiving, others): (Vec<_>, Vec<_>) = members
            .into_iter()
            .filter(|member| member.id != leader.id)
            .partition(|member| member.medium.is_receiving());
        let Some(receiver) = receiving.first() else { return self.leave_behind(leader.id) };
        self.note(format!("member {} is being sent the state", receiver.id));
        match (self.dice.below(5), self.dice.pick(&others)) {
            (0, _) => self.strike_at(&leader),
            (1 | 2, Some(next)) => self.hand_on((&leader, node), &next),
            _ => self.isolate(),
        }
    }

    /// Isolates a follower for a while, and then delays what the leader sends to it.
    fn leave_behind(&self, leader: u64) {
        let others: Vec<u64> = self.ids().into_iter().filter(|id| *id != leader).collect();
        let Some(last) = self.dice.pick(&others) else { return };
        let lasting = self.dice.ms(500, 2_000);
        let slow = self.dice.between(50, 600);
        self.note(format!("member {last} is left behind for {} ms", lasting.as_millis()));
        let ways: Vec<_> = self.ids().into_iter().map(|other| (other, last)).collect();
        self.world.net.cut(ways.clone());
        let net = self.world.net.clone();
        tokio::spawn(async move {
            pause(lasting).await;
            if net.open(ways) {
                net.slow((leader, last), slow);
            }
        });
    }

    fn note(&self, what: impl AsRef<str>) {
        self.world.note(what);
    }

    /// Partitions the network into two groups.
    fn split(&self) {
        let (one, other): (Vec<u64>, Vec<u64>) = self.ids().into_iter().partition(|_| self.dice.percent(50));
        self.note(format!("{one:?} and {other:?} are apart"));
        for a in &one {
            self.world.net.cut(other.iter().flat_map(|b| [(*a, *b), (*b, *a)]));
        }
    }

    /// Isolates the leader.
    fn isolate(&self) {
        let Some((leader, _)) = self.leader() else { return };
        self.note(format!("leader {} is alone", leader.id));
        self.world.net.cut(self.ids().into_iter().flat_map(|other| [(leader.id, other), (other, leader.id)]));
    }

    /// Makes a member unable to send, or unable to receive.
    fn one_way(&self) {
        let Some(member) = self.member() else { return };
        let deaf = self.dice.percent(50);
        self.note(format!("member {} is {}", member.id, if deaf { "deaf" } else { "mute" }));
        let way = |other: u64| if deaf { (other, member.id) } else { (member.id, other) };
        self.world.net.cut(self.ids().into_iter().map(way));
    }

    fn crash(&self) -> Crash {
        match self.dice.below(3) {
            0 => Crash::Kill,
            1 => Crash::Power { kept: 0 },
            _ => Crash::Power { kept: self.dice.below(1001) as usize },
        }
    }

    fn kill(&self) {
        let victim = if self.dice.percent(40) { self.leader().map(|(member, _)| member) } else { self.member() };
        if let Some(victim) = victim {
            self.strike_at(&victim);
        }
    }

    fn strike_at(&self, victim: &Member) {
        let how = self.crash();
        let down = self.dice.ms(0, 1_500);
        self.note(format!("member {} ends: {how:?}, for {} ms", victim.id, down.as_millis()));
        victim.kill(&self.world, how, down);
    }

    /// Kills a follower while it writes and restarts it at once, so that it finds data that is not on the disk yet.
    fn kill_writer(&self) {
        let leader = self.leader().map(|(leader, _)| leader.id);
        let writes = |member: &&Arc<Member>| Some(member.id) != leader && member.medium.is_writing();
        let Some(victim) = self.world.members().iter().find(writes).cloned() else { return };
        let down = self.dice.ms(0, 20);
        self.note(format!("member {} is killed while it writes, for {} ms", victim.id, down.as_millis()));
        victim.kill(&self.world, Crash::Kill, down);
    }

    /// Crashes the leader when it has applied an entry or soon after. Its client may have the response, while the
    /// followers do not know yet that the entry is committed.
    fn aim(&self) {
        let how = self.crash();
        let down = self.dice.ms(0, 1_500);
        let moments = [Moment::Applied, Moment::Quiet, Moment::Renewed, Moment::Renewed];
        let moment = self.dice.pick(&moments).unwrap_or(Moment::Applied);
        // The client already has the response to its renewal.
        let at_once = moment == Moment::Renewed || self.dice.percent(30);
        let after = if at_once { Duration::ZERO } else { self.dice.ms(0, 8) };
        let skipped = if at_once { self.dice.below(2) } else { self.dice.below(8) };
        self.note(format!("the leader is aimed at: {moment:?}"));
        *self.world.aim.lock() = Some(Aim { skipped, moment, after, how, down });
    }

    fn kill_all(&self) {
        self.note("the power is off");
        for member in self.world.members() {
            let kept = if self.dice.percent(50) { 0 } else { self.dice.below(1001) as usize };
            member.kill(&self.world, Crash::Power { kept }, self.dice.ms(0, 400));
        }
    }

    /// Shuts a member down cleanly. It restarts by itself.
    fn restart(&self) {
        let Some(member) = self.member() else { return };
        self.note(format!("member {} is restarted", member.id));
        member.stop(Duration::ZERO);
    }

    fn slow_way(&self) {
        let (Some(from), Some(to)) = (self.member(), self.member()) else { return };
        let ms = self.dice.between(20, 400);
        self.note(format!("the way from {} to {} takes up to {ms} ms", from.id, to.id));
        self.world.net.slow((from.id, to.id), ms);
    }

    fn reset(&self) {
        let (Some(one), Some(other)) = (self.member(), self.member()) else { return };
        self.note(format!("streams between {} and {} are reset", one.id, other.id));
        self.world.net.reset(|ends| ends.contains(&one.id) && ends.contains(&other.id));
    }

    fn slow_disk(&self) {
        let Some(member) = self.member() else { return };
        let ms = self.dice.pick(&[1, 4, 30, 100, 300]).unwrap_or(4);
        self.note(format!("syncs of member {} take up to {ms} ms", member.id));
        member.sync_delay.usual.store(ms, Relaxed);
    }

    fn slow_disks(&self) {
        let ms = self.dice.pick(&[30, 100, 300]).unwrap_or(30);
        self.note(format!("all syncs take up to {ms} ms"));
        self.world.members().iter().for_each(|member| member.sync_delay.usual.store(ms, Relaxed));
    }

    fn break_disk(&self) {
        let Some(member) = self.member() else { return };
        let operations = self.dice.below(12);
        self.note(format!("the disk of member {} fails after {operations} operations", member.id));
        member.medium.break_after(operations, self.dice.percent(50));
    }

    /// Damages the files of one member at a time, so that each write keeps a good copy.
    fn damage(&self) {
        if self.is_replacing() || !self.world.lost().is_empty() || self.has_damage() || !damage::is_settled(&self.world)
        {
            return;
        }
        let victim = if self.dice.percent(30) { self.leader().map(|(member, _)| member) } else { self.member() };
        let Some(victim) = victim else { return };
        let is_down = self.dice.percent(60);
        let harm = damage::prepare_harm(&self.dice, &victim, is_down);
        if is_down {
            self.strike_at(&victim);
        }
        damage::inflict_any(&self.world, &self.dice, &victim, harm, is_down);
    }

    fn has_damage(&self) -> bool {
        self.world.members().iter().any(|member| member.is_damaged())
    }

    fn transfer(&self) {
        if let (Some((leader, node)), Some(next)) = (self.leader(), self.member()) {
            self.hand_on((&leader, node), &next);
        }
    }

    fn hand_on(&self, (leader, node): (&Member, Node), next: &Member) {
        let next = next.id;
        self.note(format!("member {next} is to lead after {}", leader.id));
        // The transfer may be refused or fail.
        tokio::spawn(async move { drop(node.transfer_leader(next).await) });
    }

    fn jump(&self) {
        let Some(member) = self.member() else { return };
        let ahead = self.dice.ms(100, 3_000);
        self.note(format!("the clock of member {} jumps {} ms ahead", member.id, ahead.as_millis()));
        member.jump(u64::try_from(ahead.as_millis()).unwrap_or(0));
        self.world.jumps.lock().push((self.world.now(), ahead));
    }

    /// Replaces the disk of a member, which restarts with its old flags. One member at a time: with two lost disks the
    /// cluster would be lost.
    fn replace_disk(&self) {
        let Some((leader, node)) = self.leader() else { return };
        let (voters, settled) = sim::voters(&node);
        let victim = self.member().filter(|member| voters.contains(&member.id) && member.running().is_some());
        let (Some(victim), false) = (victim, self.is_replacing() || !settled || voters.len() < 3) else { return };
        // All members must know the victim's addresses: they are the evidence that it was part of the cluster.
        let knows = |(node, _): (Node, _)| {
            node.members().iter().any(|member| member.id == victim.id && !member.client_urls.is_empty())
        };
        let all_know = self.world.members().iter().all(|member| member.running().is_some_and(knows));
        if !self.world.lost().is_empty() || !all_know || self.has_damage() {
            return;
        }
        let losses = [Loss::WipedNew, Loss::WipedExisting, Loss::Restored];
        let loss = self.dice.pick(&losses[..if victim.is_founder() { 3 } else { 2 }]).unwrap_or(Loss::WipedNew);
        let down = self.dice.ms(0, 1_500);
        self.note(format!("the disk of member {} is replaced: {loss:?}, for {} ms", victim.id, down.as_millis()));
        if let Err(error) = victim.replace_disk(&self.world, loss, down) {
            self.world.violate("running", format!("no snapshot can be restored for member {}: {error}", victim.id));
        }
        // The members with the most entries may be down when the victim returns.
        if victim.id != leader.id && self.dice.percent(40) {
            self.strike_at(&leader);
        }
    }

    /// Cuts the power of most members, mostly not of the leader, for longer than any lease lives.
    fn outage(&mut self) {
        let Some((leader, _)) = self.leader() else { return };
        if std::mem::replace(&mut self.had_outage, true) {
            return;
        }
        let down = self.dice.ms(OUTAGE.0, OUTAGE.1);
        let all = self.dice.percent(20);
        self.note(format!("all but leader {} are without power for {} ms", leader.id, down.as_millis()));
        for member in self.world.members().iter().filter(|member| all || member.id != leader.id) {
            member.kill(&self.world, Crash::Power { kept: 0 }, down);
        }
        self.world.outages.lock().push((self.world.now(), self.world.now() + down));
    }

    fn is_replacing(&self) -> bool {
        self.replacing.as_ref().is_some_and(|replacing| !replacing.is_finished())
    }

    /// Replaces one member by a new one, first a member that has lost its disk.
    fn replace(&mut self) {
        if self.is_replacing() {
            return;
        }
        let victim = match self.world.lost().pop() {
            // The member has not been refused yet.
            Some(lost) if !lost.is_gone() => return,
            Some(lost) => Some(lost),
            None => self.member(),
        };
        let Some(victim) = victim else { return };
        self.replacing = Some(tokio::spawn(Replacement::new(&self.world, victim).make()));
    }
}
