//! The choice of victims, by what their eviction would do.

use serde_json::{Value, json};

use super::{Kind, World, merge, owned_by};

fn replica(app: &str) -> Value {
    let mut pod = owned_by("apps/v1", "ReplicaSet", app);
    pod["metadata"]["labels"] = json!({"app": app});
    pod
}

fn budget(world: &mut World, selector: Value, allowed: i32) {
    world.patch(
        Kind::Budget,
        "budget",
        json!({"spec": {"selector": selector}, "status": {"disruptionsAllowed": allowed}}),
    );
}

/// Two pods within their quota keep each of two nodes from a large pod without a quota. Returns whether they move.
fn are_moved(mut world: World, owner: &Value) -> bool {
    for (name, node) in [("p0", "n0"), ("p1", "n0"), ("p2", "n1"), ("p3", "n1")] {
        world.pod(name, "a", 1, node, owner.clone());
    }
    world.pod("large", "guests", 8, "", json!({}));
    let runs = world.run(5).contains("large");
    assert_eq!(world.evicted.len(), if runs { 2 } else { 0 });
    runs
}

#[test]
fn the_pods_of_a_job_are_moved_only_if_it_can_spare_the_failures() {
    let disrupted = |action: &str| json!({"action": action, "onPodConditions": [{"type": "DisruptionTarget"}]});
    let exits = |operator: &str| json!({"action": "FailJob", "onExitCodes": {"operator": operator, "values": [42]}});
    let policy =
        |limit: u32, rules: Value| json!({"spec": {"backoffLimit": limit, "podFailurePolicy": {"rules": rules}}});
    for (job, expected) in [
        (json!({}), true),
        (json!({"spec": {"backoffLimit": 3}}), false),
        (json!({"status": {"failed": 1}}), true),
        (json!({"status": {"failed": 1, "uncountedTerminatedPods": {"failed": ["uid"]}}}), false),
        (json!({"spec": {"backoffLimit": 2_147_483_647, "backoffLimitPerIndex": 0}}), false),
        (json!({"spec": {"activeDeadlineSeconds": 600}}), false),
        (policy(0, json!([disrupted("Ignore")])), true),
        (policy(0, json!([exits("In"), disrupted("Ignore")])), true),
        (policy(99, json!([exits("NotIn"), disrupted("Ignore")])), false),
        (policy(99, json!([disrupted("Ignore"), exits("NotIn")])), true),
        (policy(99, json!([disrupted("FailJob")])), false),
    ] {
        let mut world = World::new(2);
        world.patch(Kind::Job, "job", job.clone());
        assert_eq!(are_moved(world, &owned_by("batch/v1", "Job", "job")), expected, "{job}");
    }
}

#[test]
fn pods_that_may_not_come_back_are_not_moved() {
    let with = |mut pod: Value, more: Value| {
        merge(&mut pod, more);
        pod
    };
    let custom = || owned_by("example.com/v1", "Run", "run");
    for (owner, expected) in [
        (replica("web"), true),
        (custom(), true),
        (with(custom(), json!({"spec": {"restartPolicy": "Never"}})), false),
        (with(custom(), json!({"metadata": {"labels": {"ray.io/node-type": "head"}}})), false),
        (owned_by("batch/v1", "Job", "missing"), false),
        (owned_by("v1", "Pod", "driver"), false),
    ] {
        assert_eq!(are_moved(World::new(2), &owner), expected, "{owner}");
    }
}

#[test]
fn no_pod_is_moved_against_a_budget_or_if_its_queue_would_not_start_it_again() {
    for (selector, allowed, expected) in [(json!({}), 1, false), (json!({}), 2, true), (Value::Null, 0, true)] {
        let mut world = World::new(2);
        budget(&mut world, selector, allowed);
        assert_eq!(are_moved(world, &replica("web")), expected);
    }
    let mut without_queue = World::new(2);
    without_queue.delete(Kind::Queue, "a");
    assert!(!are_moved(without_queue, &replica("web")));
}

#[test]
fn reclaim_prefers_pods_without_a_budget_but_no_budget_keeps_what_is_borrowed() {
    for allowed in [0, 1, 2] {
        let mut world = World::new(1);
        for app in ["batch", "serve"] {
            (0..2).for_each(|at| world.pod(&format!("{app}{at}"), "guests", 2, "n0", replica(app)));
            world.run(2);
        }
        budget(&mut world, json!({"matchLabels": {"app": "serve"}}), allowed);
        world.pod("first", "a", 4, "", json!({}));
        assert_eq!(world.run(3), "first serve0 serve1");
        world.pod("second", "a", 4, "", json!({}));
        assert_eq!(world.run(3), "first second");
    }
}

#[test]
fn reclaim_prefers_pods_that_come_back() {
    for ending in [json!({}), owned_by("batch/v1", "Job", "job")] {
        let mut world = World::new(1);
        world.patch(Kind::Job, "job", json!({"spec": {"backoffLimit": 0}}));
        world.pod("returns", "guests", 4, "n0", replica("web"));
        world.run(2);
        world.pod("ends", "guests", 4, "n0", ending);
        world.pod("owner", "a", 4, "", json!({}));
        assert_eq!(world.run(3), "ends owner");
    }
}

#[test]
fn a_workload_within_the_quota_is_not_ended_for_what_a_later_one_has_borrowed() {
    for (owner, expected) in [(json!({}), 0), (replica("web"), 2)] {
        let mut world = World::new(2);
        for (name, gpus) in [("old", 4), ("late", 1)] {
            (0..2).for_each(|at| world.pod(&format!("{name}{at}"), "a", gpus, &format!("n{at}"), owner.clone()));
            world.run(2);
        }
        // It rules out moves.
        budget(&mut world, json!({}), 0);
        world.pod("owner", "b", 8, "", json!({}));
        assert_eq!((world.run(3).contains("owner"), world.evicted.len()), (expected > 0, expected));
    }
}

#[test]
fn the_pods_of_a_deleted_queue_go_last_and_only_for_a_guarantee() {
    let mut world = World::new(2);
    world.pod("borrower", "guests", 8, "n0", replica("batch"));
    world.run(2);
    world.pod("stranded", "a", 8, "n1", replica("web"));
    world.run(2);
    world.delete(Kind::Queue, "a");
    world.pod("second", "guests", 8, "", json!({}));
    assert_eq!(world.run(3), "borrower stranded");
    world.delete(Kind::Pod, "second");
    world.pod("owner", "b", 8, "", json!({}));
    assert_eq!(world.run(3), "owner stranded");
    world.quota("b", 16, -1);
    world.pod("third", "b", 8, "", json!({}));
    assert_eq!(world.run(3), "owner third");
}

#[test]
fn a_queue_that_gains_a_child_or_loses_its_parent_keeps_the_guarantee_of_its_pods() {
    for (name, parent) in [("guests", "a"), ("a", "missing")] {
        let mut world = World::new(1);
        world.pod("running", "a", 8, "n0", replica("web"));
        world.patch(Kind::Queue, name, json!({"spec": {"parentQueue": parent}}));
        world.pod("other", "b", 8, "", json!({}));
        assert_eq!(world.run(3), "running");
    }
}

#[test]
fn a_victim_that_cannot_be_deleted_costs_no_other_pod_in_vain() {
    let mut world = World::new(2);
    world.pod("whole", "guests", 8, "n1", json!({}));
    world.run(2);
    ["beside", "kept"].into_iter().for_each(|name| world.pod(name, "guests", 4, "n0", json!({})));
    world.undeletable.insert("kept");
    world.pod("owner", "a", 8, "", json!({}));
    assert_eq!(world.run(4), "beside kept owner");
}

#[test]
fn a_job_that_would_fail_is_no_backfill() {
    for (limit, expected) in [(0, "blocker"), (6, "blocker small")] {
        let mut world = World::new(1);
        world.patch(Kind::Job, "job", json!({"spec": {"backoffLimit": limit}}));
        world.pod("blocker", "a", 1, "n0", json!({}));
        world.pod("large", "a", 8, "", json!({}));
        world.run(2);
        world.pod("small", "a", 1, "", owned_by("batch/v1", "Job", "job"));
        assert_eq!(world.run(2), expected);
    }
}

/// The queue `b` runs its quota on one node, and binds a further pod on the other one, where no claimant can fit.
fn queue_with_unanswered_binding(claimant_queue: &str) -> World {
    let mut world = World::new(2);
    world.pod("within", "b", 8, "n0", owned_by("apps/v1", "ReplicaSet", "set"));
    world.pod("fixed", "", 4, "n1", json!({"spec": {"priority": 1000}}));
    world.slow.insert("beyond");
    world.pod("beyond", "b", 4, "", json!({"spec": {"priority": 50}}));
    world.run(2);
    assert_eq!(world.unanswered.len(), 1);
    world.pod("claimant", claimant_queue, 8, "", json!({"spec": {"priority": 99}}));
    world
}

#[test]
fn a_pod_that_is_never_bound_exposes_no_pod_within_the_quota() {
    for queue in ["a", ""] {
        let mut world = queue_with_unanswered_binding(queue);
        world.refused.insert("beyond");
        for _ in 0..5 {
            assert_eq!(world.run(30), "fixed within", "claimant in {queue:?}");
            world.slow.clear();
            std::mem::take(&mut world.unanswered).into_iter().for_each(|binding| world.bind(binding));
            world.slow.insert("beyond");
        }
    }
}

#[test]
fn a_queue_has_borrowed_once_the_binding_succeeds() {
    for queue in ["a", ""] {
        let mut world = queue_with_unanswered_binding(queue);
        assert_eq!(world.run(30), "fixed within");
        world.slow.clear();
        let binding = world.unanswered.remove(0);
        world.bind(binding);
        assert_eq!(world.run(15), "beyond claimant fixed", "claimant in {queue:?}");
    }
}

#[test]
fn a_gang_that_is_bound_in_part_has_borrowed_for_all_its_members() {
    for node in ["n0", "n1"] {
        let mut world = World::new(2);
        world.patch(Kind::Node, node, json!({"metadata": {"labels": {"wanted": "yes"}}}));
        world.group("gang", json!({"queue": "b", "minMember": 2}));
        world.slow.insert("gang.1");
        ["gang.0", "gang.1"].iter().for_each(|name| world.member(name, 8, owned_by("apps/v1", "ReplicaSet", "set")));
        assert_eq!(world.run(3), "gang.0");
        world.pod("owner", "a", 8, "", json!({"spec": {"nodeSelector": {"wanted": "yes"}}}));
        assert_eq!(world.run(10), "owner", "on {node}");
    }
}
