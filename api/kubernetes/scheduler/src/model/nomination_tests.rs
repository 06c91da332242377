//! The rules of nominations.

use serde_json::{Value, json};

use super::*;

/// A pod that requests `millis` of CPU. `more` has further fields, such as `spec/nodeName`.
fn view(name: &str, priority: i32, millis: u32, more: &[(&str, Value)]) -> Arc<PodView> {
    let mut pod = json!({
        "metadata": {"name": name, "namespace": "d", "uid": name}, "status": {},
        "spec": {"priority": priority, "containers": [{"resources": {"requests": {"cpu": format!("{millis}m")}}}]},
    });
    for (path, value) in more {
        let (part, field) = path.split_once('/').unwrap();
        pod[part][field] = value.clone();
    }
    Arc::new(PodView::decode(&pod.to_string()).unwrap())
}

fn running(name: &str, priority: i32, node: &str) -> Arc<PodView> {
    view(name, priority, 600, &[("spec/nodeName", json!(node))])
}

/// A pod that terminates with this reason in its condition `DisruptionTarget`.
fn leaving(name: &str, priority: i32, node: &str, reason: &str) -> Arc<PodView> {
    let more = [
        ("spec/nodeName", json!(node)),
        ("metadata/deletionTimestamp", json!("2026-01-02T03:04:05Z")),
        ("status/conditions", json!([{"type": "DisruptionTarget", "status": "True", "reason": reason}])),
    ];
    view(name, priority, 600, &more)
}

fn nominated_to(node: &str) -> (&'static str, Value) {
    ("status/nominatedNodeName", json!(node))
}

impl World {
    /// Sets a node of the zone `z`.
    fn set_node(&mut self, name: &str, cpu: &str, spec: Value, now: u64) {
        let node = json!({
            "metadata": {"name": name, "labels": {"zone": "z", "host": name}}, "spec": spec,
            "status": {"allocatable": {"cpu": cpu, "memory": "1Gi", "pods": "9"}},
        });
        self.model.node_changed(&Delta { old: None, new: Some(Arc::new(serde_json::from_value(node).unwrap())) }, now);
    }

    fn victims(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.model.next_eviction()).map(|one| one.victim.meta().name.to_string()).collect()
    }

    /// The nominations that are written, as `pod=node`.
    fn nominations(&mut self) -> Vec<String> {
        let reports = std::iter::from_fn(|| self.model.next_report());
        reports.filter_map(|report| Some(format!("{}={}", report.view.meta().name, report.nominated?))).collect()
    }

    /// `urgent` is nominated to `a`, where `first` terminates. `second` runs on `b`.
    fn with_waiting_preemptor() -> World {
        let mut world = World::new(&["a", "b"]);
        world.see(&running("first", 1, "a"), 0);
        world.see(&running("second", 2, "b"), 0);
        world.see(&view("urgent", 10, 600, &[]), 0);
        world.schedule(0);
        assert_eq!((world.victims(), world.nominations()), (vec!["first".into()], vec!["urgent=a".into()]));
        world.see(&view("urgent", 10, 600, &[nominated_to("a")]), 0);
        world.see(&leaving("first", 1, "a", "PreemptionByScheduler"), 0);
        world
    }
}

/// A time after which every pod is tried again.
const LATER: u64 = 400_000;

#[test]
fn a_preemptor_waits_for_its_victims_only_while_their_node_can_take_it() {
    let mut world = World::with_waiting_preemptor();
    world.see(&running("second", 0, "b"), 0);
    world.schedule(LATER);
    assert!(world.victims().is_empty() && world.nominations().is_empty());

    let losses: [fn(&mut World); 4] = [
        |world| world.set_node("a", "1", json!({"taints": [{"key": "k", "effect": "NoSchedule"}]}), 0),
        |world| world.set_node("a", "1", json!({"unschedulable": true}), 0),
        |world| world.set_node("a", "500m", json!({}), 0),
        |world| assert!(world.model.cluster.remove_node("a")),
    ];
    for lose_node in losses {
        let mut world = World::with_waiting_preemptor();
        lose_node(&mut world);
        world.schedule(LATER);
        assert_eq!((world.victims(), world.nominations()), (vec!["second".into()], vec!["urgent=b".into()]));
    }
}

#[test]
fn only_pods_that_a_scheduler_has_preempted_are_awaited_also_after_a_restart() {
    for (reason, victims) in [("PreemptionByScheduler", 0), ("EvictionByEvictionAPI", 1)] {
        let mut world = World::new(&["a", "b"]);
        world.see(&leaving("first", 5, "a", reason), 0);
        world.see(&running("second", 2, "b"), 0);
        world.see(&view("urgent", 10, 600, &[nominated_to("a")]), 0);
        world.schedule(0);
        assert_eq!(world.victims().len(), victims, "{reason}");
    }
}

#[test]
fn a_nomination_without_prospects_is_removed_from_the_api() {
    let mut world = World::with_waiting_preemptor();
    world.gone(&running("first", 1, "a"), 0);
    world.see(&running("taker", 20, "a"), 0);
    world.see(&running("second", 20, "b"), 0);
    world.schedule(LATER);
    assert_eq!(world.nominations(), ["urgent="]);
}

#[test]
fn a_preemption_ends_the_nominations_of_lower_priority_on_its_node() {
    let mut world = World::new(&["a"]);
    world.see(&view("small", 1, 300, &[("spec/nodeName", json!("a"))]), 0);
    world.see(&leaving("first", 1, "a", "PreemptionByScheduler"), 0);
    world.see(&view("middle", 5, 600, &[nominated_to("a")]), 0);
    world.schedule(0);
    assert!(world.nominations().is_empty());
    world.see(&view("top", 10, 1000, &[]), 0);
    world.schedule(0);
    assert_eq!(world.nominations(), ["middle=", "top=a"]);
}

#[test]
fn nominations_of_other_components_are_followed_even_to_nodes_that_come_later() {
    let mut world = World::new(&[]);
    world.see(&view("wanted", 0, 1100, &[]), 0);
    world.schedule(0);
    world.see(&view("wanted", 0, 1100, &[nominated_to("a")]), 0);
    world.see(&view("other", 0, 600, &[]), 0);
    world.node("a", 0);
    assert!(world.schedule(1).is_empty(), "the room is reserved");
    world.see(&view("wanted", 0, 1100, &[]), 1);
    assert_eq!(names(&world.schedule(20_000)), ["other"]);
}

#[test]
fn the_end_of_a_nomination_activates_the_pods_that_it_kept_away() {
    let mut world = World::new(&["a"]);
    let never = || ("spec/preemptionPolicy", json!("Never"));
    world.see(&view("wanted", 0, 1100, &[never(), nominated_to("a")]), 0);
    world.see(&view("other", 0, 600, &[]), 0);
    assert!(world.schedule(0).is_empty());
    world.see(&view("wanted", 0, 1100, &[never()]), 0);
    assert_eq!(names(&world.schedule(20_000)), ["other"]);
}

#[test]
fn a_nominated_pod_gets_its_node_after_an_equal_pod_has_failed() {
    let mut world = World::new(&["a"]);
    world.see(&view("older", 5, 600, &[]), 0);
    world.see(&view("newer", 5, 600, &[nominated_to("a")]), 0);
    assert_eq!(names(&world.schedule(0)), ["newer"]);
}

#[test]
fn a_nominated_pod_satisfies_no_affinity_and_repels_only_from_its_own_node() {
    let term = json!({"requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "db"}}}]});
    let nodes_for = |kind: &str, nodes: &[&str]| {
        let mut world = World::new(&[]);
        nodes.iter().for_each(|name| world.set_node(name, "1", json!({}), 0));
        // It cannot run anywhere, and keeps its nomination.
        let waits = [
            ("metadata/labels", json!({"app": "db"})),
            ("spec/nodeSelector", json!({"no": "such"})),
            ("spec/preemptionPolicy", json!("Never")),
            nominated_to("a"),
        ];
        world.see(&view("db", 5, 0, &waits), 0);
        world.see(&view("web", 5, 100, &[("spec/affinity", json!({kind: term}))]), 0);
        let nodes: Vec<String> = world.schedule(0).iter().map(|binding| binding.node.to_string()).collect();
        let last = std::iter::from_fn(|| world.model.next_report()).last().unwrap();
        (nodes, last.message)
    };
    assert!(nodes_for("podAffinity", &["a", "b"]).0.is_empty());
    assert_eq!(nodes_for("podAntiAffinity", &["a", "b"]).0, ["b"]);
    let (nodes, message) = nodes_for("podAntiAffinity", &["a"]);
    assert!(nodes.is_empty() && message.contains("1 node(s) didn't match pod anti-affinity rules"), "{message}");
}

#[test]
fn a_victim_that_is_not_bound_yet_loses_its_node_and_is_not_deleted() {
    let mut world = World::new(&["a"]);
    world.see(&running("old", 1, "a"), 0);
    world.see(&view("top", 10, 1000, &[]), 0);
    world.see(&view("new", 1, 300, &[]), 0);
    assert!(world.schedule(0).is_empty());
    assert_eq!(world.victims(), ["old"]);
}

#[test]
fn a_refused_binding_removes_the_nomination() {
    let mut world = World::new(&["a"]);
    world.see(&view("pod", 0, 600, &[nominated_to("a")]), 0);
    let sent = world.schedule(0);
    world.end(&sent[0], BindingResult::Refused("no".into()), 0);
    assert_eq!(world.nominations(), ["pod="]);
}

#[test]
fn a_pod_that_its_budget_lists_as_disrupted_does_not_violate_it() {
    for (disrupted, victim) in [(Value::Null, "second"), (json!({"first": "2026-01-02T03:04:05Z"}), "first")] {
        let mut world = World::new(&["a", "b"]);
        world.see(&view("first", 1, 600, &[("spec/nodeName", json!("a")), ("metadata/labels", json!({"k": "v"}))]), 0);
        world.see(&running("second", 2, "b"), 0);
        let budget = json!({
            "metadata": {"name": "b", "namespace": "d"}, "spec": {"selector": {"matchLabels": {"k": "v"}}},
            "status": {"disruptionsAllowed": 0, "disruptedPods": disrupted},
        });
        let budget = Arc::new(serde_json::from_str(&budget.to_string()).unwrap());
        world.model.budget_changed(&Delta { old: None, new: Some(budget) });
        world.see(&view("urgent", 10, 600, &[]), 0);
        world.schedule(0);
        assert_eq!(world.victims(), [victim]);
    }
}
