//! The invariants of queues on generated workloads. `KELSON_TEST_SEEDS` sets the number of seeds.
#![cfg(not(loom))]

mod evictions;
mod guarantees;
mod world;

use std::collections::BTreeSet;
use std::time::Instant;

use kelson_sched::PodId;
use kelson_sched::queues::{Defect, Ground, Wait};
use rand::prelude::*;

use crate::world::{GRACE, Job, NO_LIMIT, NODE_GPUS, TIMEOUT, World, gang};

const LEAVES: [&str; 5] = ["a1", "a2", "b1", "b2", "c"];
/// Seeds whose gangs would displace each other for ever.
const CYCLING_SEEDS: [u64; 3] = [263, 1135, 1874];

/// Runs a test on clusters of 4 to 8 nodes, with one worker for even seeds and three for odd ones.
fn for_each_seed(mut test: impl FnMut(&mut World, &mut StdRng, i64)) {
    let seeds = std::env::var("KELSON_TEST_SEEDS").map_or(4, |seeds| seeds.parse().unwrap());
    for seed in (0..seeds).chain(CYCLING_SEEDS) {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let nodes = random.random_range(4..=8);
        test(&mut World::new(nodes, 1 + 2 * (seed as usize % 2), seed), &mut random, nodes * NODE_GPUS);
    }
}

/// Creates two parents with two children each, and a third top queue. The quotas are not oversubscribed.
fn hierarchy(world: &mut World, random: &mut StdRng, total: i64) -> [i64; 5] {
    let quotas = LEAVES.map(|_| random.random_range(0..=total / 5));
    let parents = [("a", quotas[0] + quotas[1]), ("b", quotas[2] + quotas[3])];
    for (name, quota) in LEAVES.into_iter().zip(quotas).chain(parents) {
        let limit = if random.random_bool(0.4) { random.random_range(quota..total) } else { NO_LIMIT };
        world.queue(name, (name.len() > 1).then(|| &name[..1]), quota, limit, random.random_range(0..4));
    }
    quotas
}

fn any_job(random: &mut StdRng, queues: &[&str]) -> Job {
    let pods = *[1, 1, 1, 2, 3, 4].choose(random).unwrap();
    let mut job = gang(queues.choose(random).unwrap(), pods, *[1, 1, 2, 3, 4, 8].choose(random).unwrap());
    job.spec.priority = random.random_range(0..3);
    job.spec.is_preemptible = random.random_bool(0.85);
    job.spec.is_confined = random.random_bool(0.2);
    job.spec.levels.extend(job.spec.is_confined.then(|| "rack".into()));
    if random.random_bool(0.2) {
        job.spec.minimum = random.random_range(1..=pods);
    }
    job
}

#[test]
fn limits_guarantees_and_gangs_hold_under_churn_and_restarts() {
    let mut grounds = BTreeSet::new();
    let mut shared = 0;
    for_each_seed(|world, random, total| {
        hierarchy(world, random, total);
        // Only runs of varied single pods are shared among workers.
        (0..10).for_each(|at| _ = world.submit(Job { runtime: Some(9), ..gang(LEAVES[at % 5], 1, at as i64 % 3 + 1) }));
        for _ in 0..60 {
            let runtime = Some(random.random_range(3..60));
            world.submit(Job { runtime, has_deadline: random.random(), ..any_job(random, &LEAVES) });
            world.run(random.random_range(0..4));
            if random.random_bool(0.03) {
                world.restart();
            }
        }
        shared += world.cluster.parallel_evaluations();
        grounds.extend(world.evictions.iter().copied());
    });
    assert!(shared > 0, "no second worker was used");
    assert_eq!(grounds.len(), 5, "only {grounds:?} occur");
}

#[test]
fn evictions_end_when_the_demand_stays() {
    for_each_seed(|world, random, total| {
        hierarchy(world, random, total);
        for _ in 0..30 {
            world.submit(any_job(random, &LEAVES));
            world.run(random.random_range(0..2));
        }
        // A reservation that moves on can cause a late eviction.
        loop {
            world.evictions.clear();
            world.run(3 * TIMEOUT);
            let Some(ground) = world.evictions.first() else { break };
            assert!(world.now < 15 * TIMEOUT, "a cycle with {ground:?}");
        }
    });
}

#[test]
fn a_queue_gets_its_guarantee_back() {
    for_each_seed(|world, random, total| {
        let quotas = hierarchy(world, random, total);
        (0..40).for_each(|_| _ = world.submit(any_job(random, &LEAVES[1..])));
        world.run(10);
        world.submit_many(quotas[0], &gang("a1", 1, 1));
        world.run(3 * GRACE + 1);
        assert_eq!(world.running("a1"), quotas[0]);
    });
}

#[test]
fn shares_follow_quotas_and_weights() {
    for_each_seed(|world, random, total| {
        let terms = ["a", "b", "c"].map(|name| (name, random.random_range(0..8), random.random_range(1..5)));
        for (name, quota, weight) in terms {
            world.queue(name, None, quota, NO_LIMIT, weight);
            world.submit_many(total, &gang(name, 1, 1));
            world.run(GRACE + 2);
        }
        let surplus = total - terms.iter().map(|term| term.1).sum::<i64>();
        let weights: i64 = terms.iter().map(|term| term.2).sum();
        for (name, quota, weight) in terms {
            assert!(world.running(name) >= quota + surplus * weight / weights, "{name} of {terms:?}");
        }
        assert_eq!(terms.iter().map(|term| world.running(term.0)).sum::<i64>(), total);
    });
}

#[test]
fn backfill_does_not_delay_the_reserved_job() {
    let mut kinds = BTreeSet::new();
    for_each_seed(|world, random, total| {
        world.queue("a", None, NO_LIMIT, NO_LIMIT, 1);
        for _ in 0..total / 2 {
            world.submit(Job { runtime: Some(random.random_range(3..40)), has_deadline: true, ..gang("a", 1, 2) });
        }
        let large = world.submit(gang("a", random.random_range(2..=4), NODE_GPUS));
        while world.queues.reservation().is_none() {
            world.run(1);
            assert!(world.now < 40, "no reservation");
        }
        let (holder, start_by) = world.queues.reservation().unwrap();
        assert_eq!(holder, PodId(large as u64));
        while world.jobs[large].started.is_none() {
            assert!(world.now < start_by.unwrap() / 1000 + GRACE, "the job is late");
            let mut small =
                Job { runtime: Some(random.random_range(1..60)), has_deadline: random.random(), ..gang("a", 1, 2) };
            small.spec.is_preemptible = random.random();
            world.submit(small);
            world.run(1);
        }
        if world.jobs[large].pods as i64 * NODE_GPUS == total {
            kinds.extend(
                world.jobs[large + 1..].iter().filter(|job| job.started.is_some()).map(|job| job.spec.is_preemptible),
            );
        }
    });
    assert_eq!(kinds.len(), 2, "both evictable and timed jobs fill gaps");
}

#[test]
fn large_jobs_start_under_an_endless_stream_of_small_ones() {
    for_each_seed(|world, random, total| {
        let limit = if random.random() { 3 * NODE_GPUS } else { total };
        world.queue("a", None, 0, limit, 1);
        world.queue("b", None, 0, NO_LIMIT, random.random_range(1..4));
        let mut large = Vec::new();
        while large.is_empty() || large.iter().any(|job: &usize| world.jobs[*job].started.is_none()) {
            assert!(world.now < 200, "a large job starves");
            for queue in ["a", "a", "b", "b", "b"] {
                world.submit(Job { runtime: Some(random.random_range(5..15)), ..gang(queue, 1, 2) });
            }
            if world.now == 8 {
                for (queue, gpus) in [("a", limit), ("b", total), ("a", 16)] {
                    large.push(
                        world.submit(Job { runtime: Some(5), ..gang(queue, (gpus / NODE_GPUS) as usize, NODE_GPUS) }),
                    );
                }
            }
            world.run(1);
        }
    });
}

#[test]
fn a_reservation_also_keeps_a_part_of_the_limit() {
    let mut world = World::new(8, 1, 0);
    world.queue("a", None, 0, NODE_GPUS, 1);
    world.submit(Job { runtime: Some(5), ..gang("a", 1, 1) });
    let large = world.submit(gang("a", 1, NODE_GPUS));
    world.submit(gang("a", 1, 1));
    world.run(6 + GRACE);
    assert_eq!(world.evictions, [Ground::Backfill]);
    assert!(world.jobs[large].started.is_some());
}

#[test]
fn a_reservation_behind_an_endless_pod_moves_on() {
    let mut world = World::new(2, 1, 0);
    world.queue("a", None, NO_LIMIT, NO_LIMIT, 1);
    world.submit(gang("a", 1, 1));
    let large = world.submit(gang("a", 2, NODE_GPUS));
    let mut small = gang("a", 1, 1);
    small.spec.is_preemptible = false;
    let small = world.submit(small);
    world.run(TIMEOUT - 1);
    assert_eq!((&world.jobs[large].wait, &world.jobs[small].wait), (&Some(Wait::Reserved), &Some(Wait::Behind)));
    world.run(20);
    assert!(world.jobs[small].started.is_some());
}

#[test]
fn reclaim_waits_for_the_minimum_runtime_and_empties_whole_nodes() {
    let mut world = World::new(8, 1, 0);
    ["a", "b"].into_iter().for_each(|name| world.queue(name, None, 32, NO_LIMIT, 1));
    world.specs.get_mut("a").unwrap().reclaim_after = Some(30_000);
    world.restart();
    world.submit_many(64, &gang("a", 1, 1));
    world.run(1);
    world.submit(gang("b", 4, NODE_GPUS));
    world.run(29);
    assert_eq!(world.evictions, []);
    world.run(15);
    assert_eq!((world.running("a"), world.running("b")), (32, 32));
    assert_eq!(world.evictions, [Ground::FairShare; 32]);
}

#[test]
fn broken_queues_start_nothing_and_protect_nothing() {
    let mut world = World::new(1, 1, 0);
    for (name, parent) in
        [("x", Some("y")), ("y", Some("x")), ("orphan", Some("gone")), ("top", None), ("a", Some("top"))]
    {
        world.queue(name, parent, 8, NO_LIMIT, 1);
    }
    ["x", "orphan", "top", "none", "a"].into_iter().for_each(|name| _ = world.submit(gang(name, 1, 8)));
    world.run(1);
    let defects = [Defect::Cycle, Defect::MissingAncestor("gone".into()), Defect::HasChildren, Defect::Missing];
    for (job, defect) in world.jobs.iter().zip(defects) {
        assert_eq!(job.wait, Some(Wait::Defect(defect)));
    }

    world.specs.remove("a");
    world.queues.set_queue(&"a".into(), None);
    world.run(GRACE + 1);
    assert_eq!((world.running("a"), world.running("top")), (0, 8), "the former parent is a leaf now");
}

/// Prints times, and checks none.
#[test]
fn a_thousand_queues_share_a_cluster() {
    let backlog = if cfg!(debug_assertions) { 10 } else { 108 };
    let mut world = World::new(1000, 2, 0);
    for at in 0..1000 {
        let parent = format!("p{}", at / 25);
        world.queue(&parent, None, 100, NO_LIMIT, 1);
        world.queue(&at.to_string(), Some(&parent), 4, NO_LIMIT, 1);
        world.submit_many(backlog, &gang(&at.to_string(), 1, 1));
    }
    let mut now = 0;
    let mut settle = |world: &mut World, what: &str| {
        let began = Instant::now();
        let mut started = Vec::new();
        now += 1000;
        while world.queues.next_wake().is_some_and(|at| at <= now) {
            started.extend(world.queues.schedule(&mut world.cluster, 4096, now).started.into_keys());
        }
        println!("{what}: {:?}, {} pods wait", began.elapsed(), world.queues.waiting_pods());
        started
    };
    let started = settle(&mut world, "filling the cluster");
    assert!((0..1000).all(|at| world.queues.queue(&at.to_string()).unwrap().usage.running.0[0] == 8000));

    world.cluster.remove_pod(started[0]);
    world.queues.remove_pod(started[0]);
    assert_eq!(settle(&mut world, "replacing one pod").len(), 1);

    let claimants = if cfg!(debug_assertions) { 20 } else { 500 };
    world.queue("new", None, claimants, NO_LIMIT, 0);
    world.submit_many(claimants, &gang("new", 1, 1));
    settle(&mut world, &format!("reclaiming for {claimants} pods"));
    assert_eq!(world.queues.queue("new").unwrap().usage.nominated.0[0], i128::from(claimants) * 1000);
}
