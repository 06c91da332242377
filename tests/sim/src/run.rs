//! A run: starts the cluster, its clients and faults, and checks the records.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::runtime::RngSeed;

use crate::{
    chaos, client, crowd,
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
    /// Simulated duration of the run.
    pub lasted: Duration,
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
    liveness::quiet(world).await;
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
        let trace = self.trace.lock();
        Outcome {
            hash: trace.hash,
            trace: trace.lines.iter().cloned().collect(),
            violations,
            answers,
            revisions,
            entries,
            lasted,
        }
    }
}
