//! Guarantees while nodes come, go and are cordoned, and beside pods without a queue. The world checks with each
//! eviction that its victim had borrowed, and that the claimant then starts.

use rand::prelude::*;

use crate::world::{GRACE, Job, NO_LIMIT, NODE_GPUS, UNITS, World, gang};
use crate::{LEAVES, any_job, for_each_seed, hierarchy};

/// Runs a test with quotas of GPUs, of CPU, of memory, or of all three. The seed decides which.
fn for_each_unit(mut test: impl FnMut(&mut World, &mut StdRng, [i64; 5])) {
    let mut units = UNITS.into_iter().cycle();
    for_each_seed(|world, random, total| {
        world.unit = units.next().unwrap();
        (0..total / NODE_GPUS).for_each(|node| world.set_node(node, false));
        let quotas = hierarchy(world, random, total);
        test(world, random, quotas);
    });
}

fn disturb(world: &mut World, random: &mut StdRng) {
    let node = random.random_range(0..10);
    match random.random_range(0..12) {
        0 | 1 => world.set_node(node, false),
        2 => world.set_node(node, true),
        3 => world.remove_node(node),
        4 | 5 => world.submit_outsider(*[1, 2, 8].choose(random).unwrap()),
        6 => world.remove_outsiders(),
        _ => {}
    }
}

#[test]
fn a_queue_within_its_quota_loses_nothing() {
    let mut preempted = 0;
    for_each_unit(|world, random, _| {
        for step in 0..50 {
            // The nodes that are left do not suffice for the quotas.
            if step % 10 == 9 {
                (0..10).for_each(|node| world.set_node(node, node > 1));
            }
            let runtime = Some(random.random_range(5..90));
            let is_uneven = world.unit == UNITS[3] && random.random();
            let cpu_and_memory = is_uneven.then(|| [random.random_range(1..=6), random.random_range(1..=6)]);
            world.submit(Job { runtime, cpu_and_memory, ..any_job(random, &LEAVES) });
            disturb(world, random);
            world.run(random.random_range(0..3));
        }
        preempted += world.preempted;
    });
    assert!(preempted > 0, "no pod without a queue has preempted");
}

#[test]
fn a_queue_gets_its_quota_if_the_nodes_suffice_for_all_quotas() {
    for_each_unit(|world, random, quotas| {
        for _ in 0..30 {
            world.submit(any_job(random, &LEAVES[1..]));
            disturb(world, random);
            world.run(1);
        }
        world.run(3 * GRACE);
        let mut spare_nodes = 10..;
        while world.capacity() < quotas.iter().sum() {
            world.set_node(spare_nodes.next().unwrap(), false);
            world.run(3 * GRACE);
        }
        let mut job = gang("a1", 1, 1);
        job.spec.is_preemptible = random.random();
        world.submit_many(quotas[0], &job);
        world.run(5 * GRACE);
        // A pod without a queue may have taken further room meanwhile.
        assert!(world.running("a1") == quotas[0] || world.capacity() < quotas.iter().sum());
    });
}

#[test]
fn a_quota_is_reclaimed_from_a_sibling_and_from_another_department_at_once() {
    for unit in UNITS {
        let mut world = World::new(0, 1, 0);
        world.unit = unit;
        world.set_node(0, false);
        for (name, parent, quota) in [("a", None, 8), ("a1", Some("a"), 8), ("a2", Some("a"), 0), ("b", None, 0)] {
            world.queue(name, parent, quota, NO_LIMIT, 1);
        }
        ["a2", "b"].into_iter().for_each(|name| _ = world.submit(gang(name, 1, 4)));
        world.run(1);
        world.submit(gang("a1", 1, 8));
        world.run(GRACE + 1);
        assert_eq!(world.running("a1"), 8);
    }
}

#[test]
fn a_pod_without_a_queue_does_not_take_the_room_that_victims_leave() {
    let mut world = World::new(1, 1, 0);
    world.queue("a", None, 8, NO_LIMIT, 1);
    world.queue("b", None, 0, NO_LIMIT, 1);
    world.submit(gang("b", 1, 4));
    world.run(1);
    world.submit(gang("a", 1, 8));
    world.run(1);
    world.submit_outsider(2);
    world.run(2 * GRACE);
    assert_eq!((world.running("a"), world.capacity()), (8, 8));
}

#[test]
fn a_gang_within_the_quota_is_not_evicted_for_what_a_later_job_has_borrowed() {
    for (later, quota_of_gang) in [("a1", 0), ("a1", 8), ("a2", 0)] {
        let mut world = World::new(1, 1, 0);
        world.set_node(2, false);
        world.rules.consolidates = false;
        world.rules.moves_for_reclaim = false;
        world.restart();
        let queues = [("a", None, 8), ("a1", Some("a"), quota_of_gang), ("a2", Some("a"), 0), ("b", None, 8)];
        queues.into_iter().for_each(|(name, parent, quota)| world.queue(name, parent, quota, NO_LIMIT, 1));
        for (rack, job) in [(0, gang("a1", 2, 4)), (1, gang(later, 1, 1)), (0, gang("b", 1, NODE_GPUS))] {
            world.submit(Job { rack: Some(rack), ..job });
            world.run(3 * GRACE);
        }
        assert_eq!((world.running("a"), world.evictions.len()), (9, 0), "{later}");
        world.submit(gang("b", 1, NODE_GPUS));
        world.run(3 * GRACE);
        assert_eq!((world.running("a"), world.running("b")), (8, 8), "{later}");
    }
}

#[test]
fn a_gang_that_borrows_in_part_takes_its_queue_below_the_quota_only_for_another_quota() {
    for (quota, running) in [(0, (16, 0)), (4, (0, 4))] {
        let mut world = World::new(2, 1, 0);
        world.queue("a", None, 8, NO_LIMIT, 1);
        world.queue("b", None, quota, NO_LIMIT, 1);
        world.submit(gang("a", 2, NODE_GPUS));
        world.run(1);
        world.submit(gang("b", 2, 2));
        world.run(3 * GRACE);
        assert_eq!((world.running("a"), world.running("b")), running);
    }
}

#[test]
fn a_gang_is_reclaimed_for_a_fair_share_if_a_cheaper_victim_stays_to_fill_the_quota() {
    let mut world = World::new(4, 1, 0);
    world.queue("a", None, 8, NO_LIMIT, 0);
    world.queue("b", None, 16, NO_LIMIT, 1);
    for job in [gang("a", 3, NODE_GPUS), gang("a", 1, NODE_GPUS), gang("b", 3, NODE_GPUS)] {
        world.submit(job);
        world.run(3 * GRACE);
    }
    assert_eq!((world.running("a"), world.running("b")), (8, 24));
}
