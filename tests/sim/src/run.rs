//! A run: starts the cluster, its clients and faults, and checks the records.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed, mpsc},
    time::Duration,
};

use kelson_engine::planted_bugs::{self, Bug};
use tokio::runtime::RngSeed;

use crate::{
    chaos, client, crowd, damage,
    invariant::{abandoned, answers, compaction, durability, lead, lease, liveness, register, watch},
    member_observer::MemberObserver,
    order,
    poll::pause,
    truth::Truth,
    watcher,
    world::{COMPLAINTS, Violation, World, short},
};

/// Result of a run.
pub struct Outcome {
    /// Hash of the whole trace.
    pub hash: u64,
    pub trace: Vec<String>,
    pub violations: Vec<Violation>,
    /// Number of successful responses.
    pub answers: usize,
    pub revisions: i64,
    pub entries: u64,
    /// Numbers of entries that were stored with compressed values, and of damaged files.
    pub compressed: u64,
    pub damages: u64,
    /// Simulated duration of the run.
    pub lasted: Duration,
}

/// Runs seeds on all cores, and returns their outcomes in order. Dropping the iterator ends the threads.
pub fn run_all(seeds: Range<u64>, bug: Option<Bug>) -> impl Iterator<Item = (u64, Outcome)> {
    /// Most outcomes of a thread that wait for a slow seed of another one.
    const AHEAD: usize = 32;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let start = |first| {
        let (done, outcomes) = mpsc::sync_channel(AHEAD);
        let mut own = seeds.clone().skip(first).step_by(threads);
        std::thread::spawn(move || {
            planted_bugs::plant(bug);
            own.all(|seed| done.send(run(seed, false)).is_ok())
        });
        outcomes
    };
    let outcomes: Vec<_> = (0..threads).map(start).collect();
    seeds.enumerate().map(move |(at, seed)| (seed, outcomes[at % threads].recv().expect("a run reports its panics")))
}

/// Runs one seed to its end.
pub fn run(seed: u64, whole_trace: bool) -> Outcome {
    crate::panics::collect();
    kelson_raft::sim::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
        .build()
        .expect("a runtime without I/O needs nothing");
    let world = runtime.block_on(async {
        let world =
            Arc::new(World::new(seed, whole_trace, |world, member| Arc::new(MemberObserver::new(world, member))));
        let living = world.clone();
        // In a task, so that a panic is reported like any other.
        let lived = tokio::spawn(async move { live(&living).await }).await;
        if lived.is_err() {
            world.violate("panic", "the run has not come to its end".to_owned());
        }
        world
    });
    // Dropping the runtime drops the remaining tasks of the members.
    drop(runtime);
    world.net.clear();
    world.outcome()
}

/// The sequence of a run.
async fn live(world: &Arc<World>) {
    let dice = world.dice.fork(2);
    let founders: Vec<u64> = (1..=if dice.percent(70) { 3 } else { 5 }).collect();
    world.note(format!("{} members, {:?}", founders.len(), world.settings));
    for id in &founders {
        world.start(founders.clone(), *id);
    }
    let mut clients = client::spawn(world);
    clients.extend(watcher::spawn(world));
    let watching = tokio::spawn(lead::steps_down(world.clone()));
    chaos::rage(world, dice.ms(5_000, 10_000)).await;
    world.note("the faults are over");
    liveness::recovers(world).await;
    world.ending.store(true, Relaxed);
    for client in clients {
        if client.await.is_err() {
            world.violate("panic", "a client has panicked".to_owned());
        }
    }
    if world.settings.crowd > 0 {
        crowd::holds(world).await;
    }
    crate::handover::holds(world).await;
    crate::failover::holds(world).await;
    damage::is_repaired(world).await;
    liveness::quiet(world).await;
    damage::stops_without_a_copy(world).await;
    watching.abort();
    // Lets tasks that are about to panic do so.
    pause(Duration::from_millis(1)).await;
}

impl World {
    /// Outages without any applied write. Other power cuts left enough members running.
    fn outages(&self, truth: &Truth) -> Vec<(Duration, Duration)> {
        let outages = self.outages.lock();
        let is_one = |(from, to): &&(Duration, Duration)| {
            // Writes that were in flight at the start of the outage may still be applied.
            let silent = *from + Duration::from_secs(1)..*to;
            !truth.steps.values().any(|step| silent.contains(&step.at))
        };
        outages.iter().filter(is_one).copied().collect()
    }

    /// Whether checkpoints record the remaining time of leases. After a change of leader that is all that is known of
    /// it.
    pub fn notes_leases(&self) -> bool {
        self.settings.checkpoint_ms < 10_000
    }

    fn outcome(&self) -> Outcome {
        let observations = self.observations.lock();
        let truth = self.truth.lock();
        let mut violations = self.violations.lock().clone();
        let mut check = |invariant, check: &dyn Fn(&mut Vec<String>)| {
            let mut found = Vec::new();
            check(&mut found);
            violations
                .extend(found.into_iter().take(COMPLAINTS).map(|what| Violation { invariant, what: short(what) }));
        };
        check("durability", &|found| durability::check(&observations, &truth, found));
        check("register", &|found| register::check(&observations, &truth, found));
        check("order", &|found| found.extend(order::check(&observations.answers)));
        check("answers", &|found| answers::check(&observations, &truth, found));
        check("compaction", &|found| compaction::check(&observations, found));
        check("lease", &|found| {
            let times =
                lease::Times { jumps: &self.jumps.lock(), outages: &self.outages(&truth), noted: self.notes_leases() };
            lease::check(&observations, &truth, &times, found);
        });
        check("abandoned", &|found| abandoned::check(&observations, &truth, &self.moments.lock(), found));
        for watched in &*self.watched.lock() {
            check("watch", &|found| watch::check(watched, &observations, &truth, found));
        }
        violations.extend(crate::panics::take().into_iter().map(|what| Violation { invariant: "panic", what }));
        let lasted = truth.steps.last_key_value().map_or(Duration::ZERO, |(_, step)| step.at);
        let answers = observations.answers.len();
        let revisions = truth.revision();
        let entries = truth.entries.len() as u64;
        drop((observations, truth));
        let moments = self.moments.lock();
        let trace = self.trace.lock();
        Outcome {
            hash: trace.hash,
            trace: trace.lines.iter().cloned().collect(),
            violations,
            answers,
            revisions,
            entries,
            compressed: moments.compressed,
            damages: moments.damages,
            lasted,
        }
    }
}
