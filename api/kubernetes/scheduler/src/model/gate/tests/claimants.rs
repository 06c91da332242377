//! Claimants that cannot be bound, nominations across restarts, and the ends of waits.

use serde_json::{Value, json};

use super::{Kind, World, owned_by};
use crate::gate::writes::PodWrite;

/// Keeps one replica of 8 GPUs in existence, as a ReplicaSet would.
fn run_with_replica(world: &mut World, queue: &str, seconds: u64) -> String {
    let mut running = String::new();
    for _ in 0..seconds {
        let name = format!("replica{}", world.evicted.len());
        if !world.objects.contains_key(&(Kind::Pod, name.clone())) {
            world.pod(&name, queue, 8, "", owned_by("apps/v1", "ReplicaSet", "set"));
        }
        running = world.run(1);
    }
    running
}

#[test]
fn no_pod_is_evicted_for_a_refused_one_until_the_refusal_ends() {
    let mut world = World::new(1);
    run_with_replica(&mut world, "guests", 2);
    world.refused.insert("owner");
    world.pod("owner", "a", 8, "", json!({}));
    for _ in 0..2 {
        assert_eq!(run_with_replica(&mut world, "guests", 700), "replica0");
        assert!(world.message("owner").ends_with("refuses the binding. denied"), "{}", world.message("owner"));
        assert_eq!(world.nominated("owner"), "");
        world.restart();
    }
    world.run(60);
    world.refused.clear();
    assert_eq!(run_with_replica(&mut world, "guests", 13), "owner");
}

#[test]
fn a_pod_whose_binding_fails_after_evictions_pauses_longer_each_time() {
    let mut world = World::new(1);
    run_with_replica(&mut world, "guests", 2);
    world.unbindable.insert("owner");
    world.pod("owner", "a", 8, "", json!({}));
    for (seconds, evictions) in [(55, 1), (600, 2), (100, 3)] {
        run_with_replica(&mut world, "guests", seconds);
        assert_eq!(world.evicted.len(), evictions);
    }
    world.restart();
    run_with_replica(&mut world, "guests", 300);
    assert_eq!(world.evicted.len(), 3);
}

#[test]
fn a_refused_preemptor_outside_of_queues_evicts_nothing() {
    let mut world = World::new(1);
    run_with_replica(&mut world, "", 2);
    world.refused.insert("high");
    world.pod("high", "", 8, "", json!({"spec": {"priority": 9}}));
    for _ in 0..2 {
        run_with_replica(&mut world, "", 200);
        assert_eq!((world.evicted.len(), world.nominated("high")), (0, ""));
        assert!(world.message("high").ends_with("refuses the binding. denied"), "{}", world.message("high"));
        world.restart();
    }
    world.refused.clear();
    assert_eq!(run_with_replica(&mut world, "", 30), "high");
}

#[test]
fn a_preemptor_gets_the_victim_that_a_refused_one_had_chosen_too() {
    let mut world = World::new(1);
    world.pod("low", "", 8, "n0", json!({}));
    world.refused.insert("first");
    world.pod("first", "", 4, "", json!({"spec": {"priority": 9}}));
    world.pod("second", "", 4, "", json!({"spec": {"priority": 8}}));
    assert_eq!(world.run(20), "second");
}

#[test]
fn a_restarted_scheduler_keeps_the_room_of_a_nominated_pod() {
    let mut world = World::new(2);
    world.grace_seconds = 300;
    world.quota("b", 4, -1);
    for (name, node) in [("g0", "n0"), ("g1", "n0"), ("g2", "n1"), ("g3", "n1")] {
        world.pod(name, "guests", 4, node, json!({}));
    }
    world.pod("owner", "a", 8, "", json!({}));
    world.run(2);
    let node = world.nominated("owner").to_string();
    assert_eq!(world.get(Kind::Pod, &world.evicted[0])["spec"]["nodeName"], *node);
    let [first, second] = <[String; 2]>::try_from(world.evicted.clone()).unwrap();
    world.delete(Kind::Pod, &first);
    // These would fit into the room that is free already.
    world.pod("replacement", "guests", 4, "", json!({}));
    world.pod("outside", "", 4, "", json!({}));

    world.restart();
    assert_eq!(world.run(100).split(' ').count(), 2);
    assert_eq!((world.nominated("owner"), world.evicted.len()), (&*node, 2));
    world.delete(Kind::Pod, &second);
    world.run(1);
    assert_eq!(world.get(Kind::Pod, "owner")["spec"]["nodeName"], *node);
}

#[test]
fn a_nomination_without_a_prospect_is_removed() {
    let mut world = World::new(1);
    world.pod("running", "a", 8, "n0", json!({}));
    world.pod("waiting", "guests", 8, "", json!({"status": {"nominatedNodeName": "n0"}}));
    world.run(2);
    assert_eq!(world.nominated("waiting"), "");
}

#[test]
fn the_nomination_of_another_schedulers_queue_is_respected() {
    for (reason, expected) in [("WaitingForQueue", ""), ("Unschedulable", "own")] {
        let mut world = World::new(1);
        let condition = json!({"type": "PodScheduled", "status": "False", "reason": reason});
        let status = json!({"nominatedNodeName": "n0", "conditions": [condition]});
        world.pod("foreign", "a", 8, "", json!({"spec": {"schedulerName": "other"}, "status": status}));
        world.pod("own", "", 8, "", json!({}));
        assert_eq!(world.run(2), expected);
        world.delete(Kind::Pod, "foreign");
        assert_eq!(world.run(3), "own");
    }
}

fn unreachable() -> Value {
    json!({"spec": {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]}})
}

#[test]
fn the_pod_of_a_dead_node_stops_counting_against_the_limit_after_its_grace_period() {
    let mut world = World::new(2);
    world.quota("a", 8, 8);
    world.grace_seconds = 30;
    world.pod("lost", "a", 8, "n0", json!({}));
    world.patch(Kind::Node, "n0", unreachable());
    world.terminate("lost");
    world.pod("replacement", "a", 8, "", json!({}));
    assert_eq!(world.run(35), "");
    assert_eq!(world.run(20), "replacement");
}

#[test]
fn a_claimant_turns_to_other_victims_if_its_node_dies_or_its_victim_is_overdue() {
    for (is_dead, patience) in [(true, 0), (false, 50)] {
        let mut world = World::new(2);
        world.grace_seconds = 30;
        (0..2).for_each(|at| world.pod(&format!("g{at}"), "guests", 8, &format!("n{at}"), json!({})));
        world.pod("owner", "a", 8, "", json!({}));
        world.run(2 + patience);
        assert_eq!(world.evicted.len(), 1);
        let node = world.nominated("owner").to_string();
        if is_dead {
            world.patch(Kind::Node, &node, unreachable());
        }
        world.run(if is_dead { 2 } else { 25 });
        assert_eq!(world.evicted.len(), 2);
        assert!(![&*node, ""].contains(&world.nominated("owner")));
    }
}

#[test]
fn a_long_grace_period_is_shortened_if_it_keeps_borrowed_room_from_another_queue() {
    for (queue, grace_seconds, is_deleted, writes) in
        [("guests", 86_400, false, 2), ("guests", 86_400, true, 2), ("guests", 600, false, 0), ("b", 86_400, true, 0)]
    {
        let mut world = World::new(1);
        world.grace_seconds = grace_seconds;
        world.pod("slow", queue, 8, "n0", json!({}));
        if is_deleted {
            world.terminate("slow");
        }
        world.run(2);
        assert!(world.pod_writes.is_empty(), "no queue waits");
        world.pod("owner", "a", 8, "", json!({}));
        world.run(100);
        assert_eq!(world.nominated("owner"), "n0");
        assert_eq!(world.pod_writes, vec![("slow".to_string(), PodWrite::GracePeriod(600)); writes], "{queue}");
    }
}

#[test]
fn a_job_that_started_through_a_reservation_stays_protected_after_a_restart() {
    let mut world = World::new(1);
    ["a", "b"].into_iter().for_each(|name| world.quota(name, 0, -1));
    world.pod("blocker", "b", 1, "n0", json!({}));
    world.pod("large", "b", 8, "", json!({}));
    world.run(2);
    world.pod("small", "a", 1, "", json!({}));
    world.run(2);
    world.delete(Kind::Pod, "blocker");
    assert_eq!(world.run(3), "large");
    world.pod("again", "a", 1, "", json!({}));
    world.restart();
    assert_eq!(world.run(30), "large");
    world.time += 3_600_000;
    assert_eq!(world.run(3), "again");
}

#[test]
fn a_pause_of_moves_outlasts_a_restart() {
    let mut world = World::new(4);
    for at in 0..4 {
        world.pod(&format!("p{at}"), "a", 2, &format!("n{at}"), owned_by("apps/v1", "ReplicaSet", "set"));
    }
    (0..2).for_each(|at| world.pod(&format!("large{at}"), "guests", 8, "", json!({})));
    world.run(5);
    world.restart();
    world.run(5);
    assert_eq!(world.evicted.len(), 1);
    world.run(30);
    assert_eq!(world.evicted.len(), 2);
}

/// If the guest left for the first claimant, the guests would be within their share, and could reclaim from `a`.
fn claimant_that_counts_on_another() -> World {
    let mut world = World::new(3);
    world.quota("a", 12, -1);
    let replica = || owned_by("apps/v1", "ReplicaSet", "set");
    world.pod("guest", "guests", 6, "n1", replica());
    for (name, gpus, node) in [("a0", 8, "n0"), ("a1", 2, "n1"), ("a2", 6, "n2"), ("a3", 2, "n2")] {
        world.pod(name, "a", gpus, node, replica());
    }
    world.pod("first", "b", 4, "", json!({}));
    for name in ["second", "third"] {
        world.pod(name, "guests", 2, "", json!({}));
    }
    world
}

#[test]
fn no_pod_is_evicted_on_the_strength_of_an_eviction_that_is_called_off() {
    let mut world = claimant_that_counts_on_another();
    world.refused.insert("first");
    assert_eq!(world.run(100), "a0 a1 a2 a3 guest");
}

#[test]
fn an_eviction_that_counts_on_another_follows_it_at_once() {
    let mut world = claimant_that_counts_on_another();
    world.run(1);
    assert!(world.evicted.len() > 1 && world.evicted[0] == "guest", "{:?}", world.evicted);
    assert!(world.run(10).ends_with("first second third"));
    assert!(world.model.gate.held.is_empty());
}

#[test]
fn refused_pods_do_not_delay_a_claimant_with_other_victims() {
    let mut world = World::new(2);
    for (name, node) in [("g0", "n0"), ("g1", "n0"), ("g2", "n1"), ("g3", "n1")] {
        world.pod(name, "guests", 4, node, json!({}));
    }
    for name in ["r0", "r1", "r2", "r3"] {
        world.refused.insert(name);
        world.pod(name, "a", 8, "", json!({}));
    }
    world.pod("owner", "b", 8, "", json!({}));
    world.run(1);
    assert_eq!(world.evicted.len(), 2);
    assert!(world.run(2).ends_with("owner"));
}

#[test]
fn victims_stay_if_their_claimant_gets_another_node_during_the_check() {
    let mut world = World::new(2);
    world.grace_seconds = 60;
    ["n0", "n1"].iter().for_each(|node| world.pod(&format!("on-{node}"), "guests", 8, node, json!({})));
    world.pod("owner", "a", 8, "", json!({}));
    world.model.schedule(100, 0);
    let slow = world.model.next_check(0).unwrap();
    let first = slow.bindings[0].node.to_string();

    world.patch(Kind::Node, &first, json!({"spec": {"unschedulable": true}}));
    world.run(3);
    assert_eq!(world.evicted.len(), 1);
    let now = world.now();
    world.model.check_ended(slow, Ok(()), now);
    assert_eq!(world.run(3), format!("on-{first}"));
}

#[test]
fn an_earlier_nominee_of_a_job_does_not_hide_the_share_that_a_later_plan_frees() {
    let mut world = World::new(3);
    world.grace_seconds = 60;
    world.patch(Kind::Queue, "a", json!({"spec": {"resources": {"gpu": {"quota": 10, "overQuotaWeight": 0}}}}));
    let priority = |value: i32| json!({"spec": {"priority": value}});
    world.pod("small", "a", 4, "n0", priority(0));
    world.pod("fixed0", "", 4, "n0", priority(1000));
    world.pod("large", "a", 6, "n1", priority(1));
    world.pod("fixed1", "", 2, "n1", priority(1000));
    world.pod("within", "b", 4, "n2", priority(0));
    world.group("job", json!({"queue": "a", "minMember": 1}));
    world.pod("guest", "guests", 4, "n2", priority(0));
    world.member("job.running", 0, priority(60));
    world.run(1);
    world.member("job.0", 4, priority(60));
    world.run(2);
    assert_eq!(world.evicted, ["small"]);

    world.undeletable.insert("large");
    world.member("job.1", 2, priority(60));
    world.patch(Kind::Node, "n2", json!({"metadata": {"labels": {"wanted": "yes"}}}));
    world.pod("later", "a", 4, "", json!({"spec": {"priority": 1, "nodeSelector": {"wanted": "yes"}}}));
    world.run(3);
    assert_eq!(world.evicted, ["small"]);
}
