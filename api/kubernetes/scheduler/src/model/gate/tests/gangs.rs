//! The life cycle of gangs.

use serde_json::{Value, json};

use super::{Kind, World, owned_by};

fn in_subgroup(name: &str) -> Value {
    json!({"metadata": {"labels": {"kai.scheduler/subgroup-name": name}}})
}

fn ray(workers: usize) -> Value {
    json!({"queue": "a", "subGroups": [{"name": "head", "minMember": 1}, {"name": "gpu", "minMember": workers}]})
}

/// A head and two workers fill two nodes, and then a third worker is asked for.
fn growing_ray_cluster() -> World {
    let mut world = World::new(2);
    world.group("ray", ray(2));
    world.member("ray.head", 0, in_subgroup("head"));
    ["ray.0", "ray.1"].into_iter().for_each(|name| world.member(name, 8, in_subgroup("gpu")));
    world.run(3);
    world.group("ray", ray(3));
    world.member("ray.2", 8, in_subgroup("gpu"));
    world
}

#[test]
fn a_growing_gang_keeps_what_it_has_also_after_a_restart_and_without_a_record() {
    for case in ["no restart", "restart", "no record"] {
        let mut world = growing_ray_cluster();
        if case == "no record" {
            world.patch(Kind::Group, "ray", json!({"metadata": {"annotations": {"kelson.dev/reached-minima": ""}}}));
        }
        if case != "no restart" {
            world.restart();
        }
        assert_eq!(world.run(200), "ray.0 ray.1 ray.head", "{case}");
        world.node("n2");
        assert_eq!(world.run(2), "ray.0 ray.1 ray.2 ray.head", "{case}");
        world.delete(Kind::Pod, "ray.2");
        assert_eq!(world.run(65), "", "{case}: it has reached the new minimum");
    }
}

#[test]
fn a_growing_gang_replaces_a_lost_member_without_room_for_the_new_ones() {
    let mut world = growing_ray_cluster();
    world.run(2);
    world.restart();
    world.delete(Kind::Pod, "ray.0");
    world.member("ray.3", 8, in_subgroup("gpu"));
    assert_eq!(world.run(200), "ray.1 ray.2 ray.head");
}

#[test]
fn a_stale_ray_cluster_keeps_its_head_and_gets_its_workers_back_when_all_can_be_bound() {
    let mut world = World::new(2);
    world.group("ray", ray(2));
    let mut head = in_subgroup("head");
    head["metadata"]["labels"]["ray.io/node-type"] = json!("head");
    world.member("ray.head", 0, head);
    ["ray.0", "ray.1"].into_iter().for_each(|name| world.member(name, 8, in_subgroup("gpu")));
    world.run(3);
    world.delete(Kind::Pod, "ray.1");
    assert_eq!(world.run(100), "ray.head");

    world.refused.insert("ray.3");
    ["ray.2", "ray.3"].into_iter().for_each(|name| world.member(name, 8, in_subgroup("gpu")));
    assert_eq!(world.run(70), "ray.head");
    world.member("ray.4", 8, in_subgroup("gpu"));
    assert_eq!((world.run(200).as_str(), world.evicted.len()), ("ray.head", 2));
    world.refused.clear();
    assert_eq!(world.run(12), "ray.3 ray.4 ray.head");
}

#[test]
fn the_new_pods_of_a_gang_start_together() {
    let mut world = World::new(2);
    world.group("g", json!({"queue": "a", "minMember": 1}));
    world.member("g.0", 8, json!({}));
    world.run(2);
    world.group("g", json!({"minMember": 3}));
    ["g.1", "g.2"].into_iter().for_each(|name| world.member(name, 8, json!({})));
    world.restart();
    assert_eq!(world.run(100), "g.0");
    world.node("n2");
    assert_eq!(world.run(2), "g.0 g.1 g.2");
}

/// A gang of four pods fills one node.
fn gang_of_job(spec: Value) -> World {
    let mut world = World::new(1);
    world.patch(Kind::Job, "job", json!({"spec": spec}));
    world.group("g", json!({"queue": "a", "minMember": 4}));
    (0..4).for_each(|at| add_to_job(&mut world, at));
    assert_eq!(world.run(2), "g.0 g.1 g.2 g.3");
    world
}

fn add_to_job(world: &mut World, number: usize) {
    world.member(&format!("g.{number}"), 2, owned_by("batch/v1", "Job", "job"));
}

#[test]
fn the_last_pods_of_a_job_start_without_the_minimum_and_earlier_ones_with_it() {
    for (completions, expected) in [(6, "g.4 g.5"), (8, "")] {
        let mut world = gang_of_job(json!({"completions": completions}));
        (0..4).for_each(|at| world.delete(Kind::Pod, &format!("g.{at}")));
        add_to_job(&mut world, 4);
        world.run(2);
        world.patch(Kind::Job, "job", json!({"status": {"succeeded": 4}}));
        assert_eq!(world.run(2), "");
        add_to_job(&mut world, 5);
        assert_eq!(world.run(12), expected);
    }
}

#[test]
fn a_member_that_has_succeeded_is_not_missed() {
    let mut world = World::new(1);
    world.group("g", json!({"queue": "a", "minMember": 3}));
    ["g.0", "g.1", "g.2"].into_iter().for_each(|name| world.member(name, 2, json!({})));
    world.run(2);
    world.patch(Kind::Pod, "g.0", json!({"status": {"phase": "Succeeded"}}));
    world.delete(Kind::Pod, "g.1");
    world.member("g.3", 2, json!({}));
    world.restart();
    assert_eq!(world.run(100), "g.2 g.3");
}

#[test]
fn a_stale_gang_is_not_evicted_if_its_job_would_fail() {
    for (limit, expected) in [(3, "g.0 g.1 g.2"), (4, "")] {
        let mut world = gang_of_job(json!({"backoffLimit": limit}));
        world.delete(Kind::Pod, "g.3");
        world.patch(Kind::Job, "job", json!({"status": {"failed": 1}}));
        assert_eq!(world.run(100), expected);
    }
}

#[test]
fn restarts_do_not_prolong_the_grace_period_and_a_repair_ends_it() {
    let mut world = gang_of_job(json!({}));
    world.delete(Kind::Pod, "g.3");
    world.run(50);
    add_to_job(&mut world, 4);
    world.run(50);
    world.delete(Kind::Pod, "g.4");
    for _ in 0..5 {
        world.restart();
        assert_eq!(world.run(11), "g.0 g.1 g.2");
    }
    world.restart();
    assert_eq!(world.run(10), "");
}

#[test]
fn a_member_that_never_finishes_terminating_spares_its_gang_for_ten_minutes() {
    let mut world = gang_of_job(json!({}));
    world.grace_seconds = 30;
    world.terminate("g.3");
    assert_eq!(world.run(680), "g.0 g.1 g.2");
    assert_eq!(world.run(20), "");
}

#[test]
fn a_gang_with_a_refused_member_does_not_start_again_until_that_can_be_bound() {
    let mut world = World::new(1);
    world.refused.insert("g.refused");
    world.group("g", json!({"queue": "a", "minMember": 2}));
    ["g.0", "g.refused"].into_iter().for_each(|name| world.member(name, 2, json!({})));
    assert_eq!(world.run(70), "");
    world.member("g.1", 2, json!({}));
    assert_eq!((world.run(300), world.evicted.len()), (String::new(), 1));
    world.refused.clear();
    assert_eq!(world.run(12), "g.1 g.refused");
}

#[test]
fn pods_wait_for_their_coscheduling_group_if_the_cluster_has_that_kind() {
    for (has_kind, expected) in [(true, ""), (false, "first")] {
        let mut world = World::new(1);
        world.model.pod_groups.has_coscheduling = has_kind;
        world.pod("first", "", 1, "", json!({"metadata": {"labels": {"scheduling.x-k8s.io/pod-group": "g"}}}));
        assert_eq!(world.run(2), expected);
        world.patch(Kind::Group, "g", json!({"spec": {"minMember": 1}}));
        assert_eq!(world.run(2), "first");
    }
}
