//! Ways around a quota: missing labels, edits, resizes, time slicing and the queues of other teams.

use kelson_wire::kube::Delta;
use serde_json::{Value, json};

use super::{World, added, meta, pod};

const NON_PREEMPTIBLE: i32 = 125;

/// A node with 4 GPUs and 4 CPUs, and the plugin's defaults.
fn world() -> World {
    World::with_arguments(4, json!({}))
}

fn restarted(before: World) -> World {
    let mut world = world();
    before.pods.into_values().for_each(|pod| world.add(pod));
    world
}

fn with_cpus(mut pod: Value, cpus: u32) -> Value {
    pod["spec"]["containers"][0]["resources"]["limits"]["cpu"] = cpus.into();
    pod
}

fn with_priority(mut pod: Value, priority: i32) -> Value {
    pod["spec"]["priority"] = priority.into();
    pod
}

fn resize(world: &mut World, name: &str, cpus: u32) {
    world.add(with_cpus(world.pods[name].clone(), cpus));
}

fn set_queue(world: &mut World, name: &str, parent: &str, namespaces: Option<&str>) {
    let spec = json!({"parentQueue": parent, "resources": {"gpu": {"quota": 4, "limit": -1}}});
    let mut queue = json!({"metadata": meta(name), "spec": spec});
    queue["metadata"]["annotations"] = json!({"queue.kelson.dev/namespaces": namespaces});
    world.model.queue_changed(&added(&queue));
}

#[test]
fn pods_without_a_queue_only_borrow() {
    for priority in [0, NON_PREEMPTIBLE] {
        let mut world = world();
        world.add(with_priority(pod("stray", "", 4), priority));
        assert_eq!(world.settle(), "stray");
        world.add(pod("a1", "a", 2));
        assert_eq!(world.settle(), "a1");
        world.add(with_priority(pod("again", "", 4), priority));
        assert_eq!(world.settle(), "a1");
        assert!(world.messages["again"].contains("kai.scheduler/queue"), "{}", world.messages["again"]);
    }
}

#[test]
fn the_default_queue_limits_pods_without_a_queue_but_no_add_ons() {
    let mut world = world();
    world.queue("default-queue", json!({"gpu": {"limit": 1}}));
    let system = with_priority(pod("system", "", 1), 2_000_000_000);
    [pod("s1", "", 1), pod("s2", "", 1), with_cpus(pod("dns", "", 0), 1), system]
        .into_iter()
        .for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "dns s1 system");
}

#[test]
fn edits_of_a_running_pod_have_no_effect_after_a_restart() {
    for queue in ["", "a", "b"] {
        let mut world = world();
        world.add(pod("a1", "a", 4));
        world.settle();
        let labels = json!({"kai.scheduler/queue": queue, "kai.scheduler/preemptibility": "non-preemptible"});
        world.pods.get_mut("a1").unwrap()["metadata"]["labels"] = labels;
        let mut world = restarted(world);
        world.settle();
        assert_eq!(world.status("a").allocated["nvidia.com/gpu"], "4");
        world.add(pod("b1", "b", 2));
        assert_eq!(world.settle(), "b1");
    }
}

#[test]
fn a_running_pod_cannot_hide_in_the_gang_of_another_queue() {
    let mut world = world();
    world.gang("a", &["a1"]);
    world.add(pod("b1", "b", 3));
    assert_eq!(world.settle(), "a1 b1");
    world.pods.get_mut("b1").unwrap()["metadata"]["annotations"]["pod-group-name"] = "a".into();
    let mut world = restarted(world);
    world.gang("a", &[]);
    world.settle();
    assert_eq!(world.status("b").allocated["nvidia.com/gpu"], "3");
}

#[test]
fn of_two_resizes_only_the_one_beyond_the_limit_is_evicted() {
    let mut world = world();
    world.queue("a", json!({"cpu": {"limit": 3000}}));
    ["a1", "a2"].into_iter().for_each(|name| world.add(with_cpus(pod(name, "a", 0), 1)));
    assert_eq!(world.settle(), "a1 a2");
    ["a1", "a2"].into_iter().for_each(|name| resize(&mut world, name, 2));
    assert_eq!(world.settle(), "a1");

    world.queue("a", json!({"cpu": {"limit": 1000}}));
    assert_eq!(world.settle(), "a1", "a lower limit evicts no pod");
    let mut world = restarted(world);
    world.queue("a", json!({"cpu": {"limit": 1000}}));
    assert_eq!(world.settle(), "a1", "nor does a restart");
}

#[test]
fn a_resize_beyond_the_quota_can_be_reclaimed() {
    for is_restarted in [false, true] {
        let set_quotas = |world: &mut World| {
            ["a", "b"].into_iter().for_each(|name| world.queue(name, json!({"cpu": {"quota": 2000, "limit": -1}})));
        };
        let mut world = world();
        set_quotas(&mut world);
        world.add(with_priority(with_cpus(pod("a1", "a", 0), 1), NON_PREEMPTIBLE));
        world.settle();
        resize(&mut world, "a1", 2);
        world.settle();
        assert_eq!(world.status("a").allocated_non_preemptible["cpu"], "2");
        resize(&mut world, "a1", 4);
        if is_restarted {
            world = restarted(world);
            set_quotas(&mut world);
        }
        assert_eq!(world.settle(), "a1");
        world.add(with_cpus(pod("b1", "b", 0), 2));
        assert_eq!(world.settle(), "b1");
    }
}

#[test]
fn a_pod_that_names_its_node_cannot_keep_more_than_the_quota() {
    let mut world = world();
    world.model.queues.epoch = 1000;
    let mut pinned = with_priority(pod("a1", "a", 4), NON_PREEMPTIBLE);
    pinned["metadata"]["creationTimestamp"] = "1970-01-01T00:00:01Z".into();
    pinned["spec"]["nodeName"] = "n".into();
    [pinned, pod("b1", "b", 2)].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "b1");
}

#[test]
fn a_queue_and_its_children_take_only_pods_of_its_namespaces() {
    let mut world = world();
    set_queue(&mut world, "a", "lab", None);
    world.add(pod("a1", "a", 1));
    for namespaces in ["", "dd, e"] {
        set_queue(&mut world, "lab", "", Some(namespaces));
        assert_eq!(world.settle(), "");
        assert!(world.messages["a1"].starts_with("queue a: the namespace d "), "{}", world.messages["a1"]);
        assert_eq!(world.status("a").requested["nvidia.com/gpu"], "0");
    }
    set_queue(&mut world, "lab", "", Some("e, d"));
    assert_eq!(world.settle(), "a1");
}

#[test]
fn a_running_pod_of_another_namespace_does_not_use_up_the_quota() {
    let mut world = world();
    set_queue(&mut world, "a", "", None);
    world.add(pod("stranger", "a", 4));
    world.settle();
    set_queue(&mut world, "a", "", Some("team"));
    assert_eq!(world.settle(), "stranger");
    let mut own = pod("own", "a", 4);
    own["metadata"]["namespace"] = "team".into();
    world.add(own);
    assert_eq!(world.settle(), "own");
}

#[test]
fn a_shrink_that_the_node_has_not_applied_frees_no_quota() {
    let mut world = world();
    world.queue("a", json!({"cpu": {"limit": 3000}}));
    world.add(with_cpus(pod("a1", "a", 0), 3));
    world.settle();
    let mut shrunk = with_cpus(world.pods["a1"].clone(), 1);
    shrunk["metadata"]["generation"] = 2.into();
    shrunk["status"] = json!({"containerStatuses": [{"allocatedResources": {"cpu": "3"}}]});
    [shrunk.clone(), with_cpus(pod("a2", "a", 0), 1)].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "a1");
    shrunk["status"] = json!({"observedGeneration": 2});
    world.add(shrunk);
    assert_eq!(world.settle(), "a1 a2");
}

#[test]
fn a_pod_that_names_its_node_gains_nothing_from_a_copied_record_or_a_missing_queue() {
    for queue in ["a", "missing"] {
        let mut world = world();
        world.model.queues.epoch = 1000;
        let mut pinned = with_priority(pod("a1", queue, 4), NON_PREEMPTIBLE);
        pinned["metadata"]["creationTimestamp"] = "1970-01-01T00:00:01Z".into();
        pinned["metadata"]["annotations"] =
            json!({"queue.kelson.dev/name": queue, "queue.kelson.dev/preemptible": "false"});
        pinned["spec"]["nodeName"] = "n".into();
        [pinned, pod("b1", "b", 2)].into_iter().for_each(|pod| world.add(pod));
        assert_eq!(world.settle(), "b1", "{queue}");
    }
}

#[test]
fn a_pod_of_another_scheduler_takes_no_gang_out_of_its_queue() {
    let mut world = world();
    world.queue("a", json!({"gpu": {"limit": 1}}));
    let in_group = |mut pod: Value| {
        pod["metadata"]["labels"]["scheduling.x-k8s.io/pod-group"] = "g".into();
        pod
    };
    let mut foreign = in_group(pod("0", "", 0));
    (foreign["spec"]["schedulerName"], foreign["spec"]["nodeName"]) = ("other".into(), "n".into());
    [foreign, in_group(pod("a1", "a", 1)), in_group(pod("a2", "a", 1))].into_iter().for_each(|pod| world.add(pod));
    assert_eq!(world.settle(), "0 a1");

    let mut world = restarted(world);
    world.queue("a", json!({"gpu": {"limit": 1}}));
    world.pods.remove("a2").into_iter().for_each(|mut ended| {
        ended["status"] = json!({"phase": "Failed"});
        world.add(ended);
    });
    world.settle();
    assert_eq!(world.status("a").allocated["nvidia.com/gpu"], "1");
}

#[test]
fn a_team_cannot_pass_its_pods_off_as_add_ons() {
    let mut world = world();
    world.queue("default-queue", json!({"gpu": {"limit": 0}}));
    let labels = json!({"kelson.dev/required-scheduler": "default-scheduler"});
    world.model.namespace_changed(&added(&json!({"metadata": {"name": "d", "labels": labels}})), 0);
    world.add(with_cpus(pod("cpus", "", 0), 1));
    assert_eq!(world.settle(), "");

    let mut world = World::with_profile(4, "kai", json!({}));
    world.queue("default-queue", json!({"gpu": {"limit": 0}}));
    for namespace in ["d", "kube-system"] {
        let mut critical = with_priority(pod(namespace, "", 1), 2_000_000_000);
        (critical["metadata"]["namespace"], critical["spec"]["schedulerName"]) = (namespace.into(), "kai".into());
        world.add(critical);
    }
    assert_eq!(world.settle(), "kube-system");
}

/// Four equal devices of a driver of GPUs, and a limit of one GPU in the queue `a`.
fn world_with_devices(device: Value) -> World {
    let mut world = World::with_arguments(0, json!({}));
    world.queue("a", json!({"gpu": {"limit": 1}}));
    let named = |at: u32| {
        let mut device = device.clone();
        device["name"] = format!("d{at}").into();
        device
    };
    let devices = Vec::from_iter((0..4).map(named));
    let pool = json!({"name": "n", "resourceSliceCount": 1});
    let spec = json!({"driver": "gpu.a.b", "nodeName": "n", "pool": pool, "devices": devices});
    world.model.resource_slice_changed(&added(&json!({"metadata": meta("n"), "spec": spec})), 0);
    let of_driver = json!([{"cel": {"expression": "device.driver == 'gpu.a.b'"}}]);
    for (name, selectors) in [("gpu.a.b", json!([])), ("mig.a.b", of_driver), ("any", json!([]))] {
        let class = json!({"metadata": meta(name), "spec": {"selectors": selectors}});
        world.model.device_class_changed(&added(&class), 0);
    }
    world
}

fn add_with_claim(world: &mut World, name: &str, request: &Value) {
    let spec = json!({"devices": {"requests": [{"name": "r", "exactly": request}]}});
    world.model.resource_claim_changed(&added(&json!({"metadata": meta(name), "spec": spec})), world.now);
    let mut pod = pod(name, "a", 0);
    pod["spec"]["resourceClaims"] = json!([{"name": "gpu", "resourceClaimName": name}]);
    world.add(pod);
}

#[test]
fn gpus_count_whatever_the_name_of_their_class() {
    for class in ["mig.a.b", "any"] {
        let mut world = world_with_devices(json!({}));
        add_with_claim(&mut world, "a1", &json!({"deviceClassName": class}));
        assert_eq!(world.settle(), "a1");
        add_with_claim(&mut world, "a2", &json!({"deviceClassName": class}));
        let mut extended = pod("a3", "a", 0);
        let resource = format!("deviceclass.resource.kubernetes.io/{class}");
        extended["spec"]["containers"][0]["resources"]["limits"][resource] = 1.into();
        world.add(extended);
        assert_eq!(world.settle(), "a1", "{class}");
        assert!(world.messages["a3"].contains("gpu.limit"), "{}", world.messages["a3"]);
    }
}

#[test]
fn a_class_without_selectors_counts_once_the_cluster_offers_gpus_as_such() {
    let class = |name: &str| json!({"metadata": meta(name), "spec": {}});
    for offer in ["class", "node"] {
        let mut world = world_with_devices(json!({}));
        for name in ["gpu.a.b", "mig.a.b"] {
            world.model.device_class_changed(&Delta { old: added(&class(name)).new, new: None }, 0);
        }
        let request = json!({"deviceClassName": "any"});
        ["a1", "a2"].into_iter().for_each(|name| add_with_claim(&mut world, name, &request));
        assert_eq!(world.settle(), "a1 a2");
        let node = json!({"metadata": meta("other"), "status": {"allocatable": {"nvidia.com/gpu": 1}}});
        match offer {
            "class" => world.model.device_class_changed(&added(&class("gpu.a.b")), world.now),
            _ => world.model.node_changed(&added(&node), world.now),
        }
        add_with_claim(&mut world, "a3", &request);
        assert_eq!(world.settle(), "a1 a2", "{offer}");
    }
}

#[test]
fn a_part_of_a_device_counts_as_what_it_consumes() {
    let rounded = json!({"value": "80", "requestPolicy": {"default": "40", "validValues": ["40", "80"]}});
    for (capacity, expected) in
        [(json!({"memory": rounded}), "a1 a2"), (json!({"memory": {"value": "80"}, "cores": {"value": "100"}}), "a1")]
    {
        let mut world = world_with_devices(json!({"allowMultipleAllocations": true, "capacity": capacity}));
        let request = json!({"deviceClassName": "gpu.a.b", "capacity": {"requests": {"memory": "1"}}});
        ["a1", "a2", "a3"].into_iter().for_each(|name| add_with_claim(&mut world, name, &request));
        assert_eq!(world.settle(), expected);
    }
}

#[test]
fn a_running_pod_is_still_charged_after_its_claim_is_deleted() {
    let mut world = world_with_devices(json!({}));
    let request = json!({"deviceClassName": "gpu.a.b"});
    add_with_claim(&mut world, "a1", &request);
    assert_eq!(world.settle(), "a1");
    let deleted = Delta { old: added(&json!({"metadata": meta("a1")})).new, new: None };
    world.model.resource_claim_changed(&deleted, world.now);
    world.add(world.pods["a1"].clone());
    add_with_claim(&mut world, "a2", &request);
    assert_eq!(world.settle(), "a1");
}
