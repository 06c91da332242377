//! Guarantees against cordons, pods without a queue, relatives and reservations.

use serde_json::{Value, json};

use super::{World, added, meta, pod};

/// Sets queues by their name, parent and quota of GPUs.
fn set_queues(world: &mut World, queues: &[(&str, &str, u32)]) {
    for (name, parent, quota) in queues {
        let gpu = json!({"quota": quota, "limit": -1, "overQuotaWeight": 1});
        let spec = json!({"parentQueue": parent, "resources": {"gpu": gpu}});
        world.model.queue_changed(&added(&json!({"metadata": meta(name), "spec": spec})));
    }
}

fn with_priority(mut pod: Value, priority: i32) -> Value {
    pod["spec"]["priority"] = priority.into();
    pod
}

#[test]
fn a_gang_within_its_quota_stays_after_a_cordon() {
    let mut world = World::new(6);
    set_queues(&mut world, &[("a", "", 4), ("b", "", 4)]);
    world.gang("a", &["a1", "a2", "a3", "a4"]);
    world.add(pod("b1", "b", 2));
    assert_eq!(world.settle(), "a1 a2 a3 a4 b1");
    world.node("spare", 2, true);
    world.add(pod("b2", "b", 1));
    assert_eq!(world.settle(), "a1 a2 a3 a4 b1");
    world.node("spare", 2, false);
    assert_eq!(world.settle(), "a1 a2 a3 a4 b1 b2");
}

#[test]
fn a_pod_without_a_queue_preempts_only_what_is_borrowed() {
    let mut world = World::new(3);
    world.gang("a", &["a1", "a2"]);
    set_queues(&mut world, &[("b", "", 0)]);
    world.add(pod("borrower", "b", 1));
    assert_eq!(world.settle(), "a1 a2 borrower");
    ["x", "y"].into_iter().for_each(|name| world.add(with_priority(pod(name, "", 1), 1000)));
    assert_eq!(world.settle(), "a1 a2 x");
    world.add(with_priority(pod("system", "", 2), 2_000_000_000));
    assert_eq!(world.settle(), "system x");
}

#[test]
fn a_team_reclaims_from_a_sibling_and_a_stranger_for_one_pod() {
    let mut world = World::new(4);
    set_queues(&mut world, &[("lab", "", 4), ("a", "lab", 4), ("sibling", "lab", 0), ("b", "", 0)]);
    [pod("near", "sibling", 2), pod("far", "b", 2)].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "far near");
    world.add(pod("owner", "a", 4));
    assert_eq!(world.settle(), "owner");
}

#[test]
fn the_reservation_of_a_stranger_does_not_keep_a_team_from_its_quota() {
    let mut world = World::new(4);
    set_queues(&mut world, &[("lab", "", 2), ("a", "lab", 1), ("sibling", "lab", 1), ("b", "", 1), ("c", "", 2)]);
    [pod("s1", "sibling", 1), pod("s2", "sibling", 1), pod("c1", "c", 2)].into_iter().for_each(|pod| world.add(pod));
    world.settle();
    world.add(pod("large", "b", 3));
    assert_eq!(world.settle(), "c1 s1 s2");
    assert_eq!(world.status("b").conditions[1].reason, "Reserved");
    world.add(with_priority(pod("serve", "a", 1), 125));
    assert_eq!(world.settle(), "c1 s1 serve");
}
