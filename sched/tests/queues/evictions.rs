//! Consolidation, and evictions that would gain nothing.

use kelson_sched::queues::Ground;
use rand::prelude::*;

use crate::world::{GRACE, Job, NO_LIMIT, World, gang};

/// Returns two nodes that have a job with `gpus` each.
fn fragmented(gpus: i64, is_preemptible: bool) -> World {
    let mut world = World::new(1, 1, 0);
    world.queue("a", None, 16, NO_LIMIT, 1);
    let mut small = gang("a", 1, gpus);
    small.spec.is_preemptible = is_preemptible;
    world.submit(small.clone());
    world.run(1);
    world.set_node(0, true);
    world.set_node(1, false);
    world.submit(small);
    world.run(1);
    world.set_node(0, false);
    world
}

#[test]
fn a_preemptible_pod_is_moved_so_that_a_large_one_fits() {
    let mut world = fragmented(3, true);
    world.submit(gang("a", 1, 8));
    world.run(GRACE + 1);
    assert_eq!((world.running("a"), &world.evictions[..]), (14, &[Ground::Consolidation][..]));
}

#[test]
fn no_pod_is_moved_if_it_is_pinned_or_has_no_other_room_or_consolidation_is_off() {
    let pinned = fragmented(3, false);
    let mut off = fragmented(3, true);
    off.rules.consolidates = false;
    off.restart();
    let crowded = fragmented(5, true);
    for (mut world, running) in [(pinned, 6), (off, 6), (crowded, 10)] {
        world.submit(gang("a", 1, 6));
        world.run(60);
        assert_eq!((world.running("a"), &world.evictions[..]), (running, &[][..]));
    }
}

#[test]
fn idle_gpus_of_another_model_do_not_let_one_queue_keep_the_wanted_ones() {
    let mut world = World::new(8, 1, 0);
    let wanted = |queue: &str| Job { rack: Some(0), ..gang(queue, 1, 1) };
    for (name, weight) in [("a", 1), ("b", 3)] {
        world.queue(name, None, 0, NO_LIMIT, weight);
        world.submit_many(16, &wanted(name));
        world.run(20);
    }
    assert_eq!((world.running("a"), world.running("b"), world.evictions.len()), (4, 12, 12));
}

/// Returns the percentage of the work that evictions lose in a long backlog. Jobs take 10 to 70 minutes.
fn lost_percent(max_lost_percent: u64) -> u64 {
    let mut random = StdRng::seed_from_u64(1);
    let mut world = World::new(2, 1, 0);
    world.rules.max_lost_percent = max_lost_percent;
    world.rules.reservation_timeout = 3_600_000;
    world.restart();
    ["a", "b", "c"].into_iter().for_each(|name| world.queue(name, None, 0, NO_LIMIT, 1));
    let mut work = 0;
    for queue in ["a", "b", "c"].into_iter().cycle().take(90) {
        let job = gang(queue, 1, *[1, 2, 4, 8].choose(&mut random).unwrap());
        let runtime = 300 * random.random_range(2..=14);
        work += runtime * job.gpus as u64;
        world.submit(Job { runtime: Some(runtime), ..job });
    }
    while !world.is_empty() {
        world.run(GRACE + 1);
        world.now += 300 - GRACE - 1;
    }
    100 * world.lost / work
}

#[test]
fn evictions_in_a_long_backlog_lose_little_work() {
    let (paced, unpaced) = (lost_percent(2), lost_percent(100));
    assert!(paced <= 4 && unpaced > 2 * paced, "{paced} % against {unpaced} %");
}

#[test]
fn a_changing_reason_is_not_reported_for_a_whole_backlog() {
    let mut world = World::new(1, 1, 0);
    world.queue("a", None, 8, NO_LIMIT, 1);
    world.queue("b", None, 0, NO_LIMIT, 1);
    world.submit(Job { rack: Some(0), ..gang("a", 1, 8) });
    world.submit_many(100, &Job { rack: Some(0), ..gang("b", 2, 1) });
    world.run(1);
    world.reports = 0;
    // The jobs cannot use this node, but it decides whether they are within the fair share.
    for is_cordoned in [false, true].into_iter().cycle().take(10) {
        world.set_node(2, is_cordoned);
        world.run(1);
    }
    assert!(world.reports <= 10, "{} reports", world.reports);
}

#[test]
fn a_job_that_passes_the_quota_reserves_it_after_a_minute() {
    let mut world = World::new(2, 1, 0);
    world.queue("a", None, 4, NO_LIMIT, 1);
    let pinned = |gpus| {
        let mut job = gang("a", 1, gpus);
        job.spec.is_preemptible = false;
        job
    };
    [1, 4, 1].into_iter().for_each(|gpus| _ = world.submit(pinned(gpus)));
    world.run(75);
    world.submit(pinned(1));
    world.run(1);
    assert_eq!(world.running("a"), 2);
}
