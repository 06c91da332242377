//! Decisions and messages that depend on the version or on a gate.

use serde_json::{Value, json};

use super::*;

fn added<T: Keyed>(name: &str, mut object: Value) -> Delta<T> {
    let metadata = json!({"name": name, "namespace": "d", "uid": name, "labels": {"host": name}});
    object.as_object_mut().unwrap().insert("metadata".into(), metadata);
    Delta { old: None, new: Some(Arc::new(T::decode(&object.to_string()).unwrap())) }
}

/// A model of Kubernetes 1.`minor` in which only the gate `disabled` is off, with nodes by their number of CPUs.
fn model(minor: u32, disabled: &str, nodes: &[(&str, &str)]) -> Model {
    let features = Features::new(minor, |gate| gate != disabled);
    let config = crate::Config { workers: 1, seed: 1, ..crate::Config::default() };
    let settings = crate::Settings { config, features, extensions: Default::default() };
    let mut model = Model::configured(&settings, Metrics::new(""));
    for (name, cpu) in nodes {
        let status = json!({"allocatable": {"cpu": cpu, "memory": "8Gi", "pods": "9"}});
        model.node_changed(&added(name, json!({"status": status})), 0);
    }
    model
}

/// Returns the node of the pending pod, or its message. Backoffs have ended, the wait of unschedulable pods has not.
fn retry(model: &mut Model, now: u64) -> String {
    model.wake(now);
    match model.schedule(10, now).bindings.pop() {
        Some(binding) => binding.node.to_string(),
        None => model.next_report().expect("an attempt").message.to_string(),
    }
}

fn place(model: &mut Model, spec: Value) -> String {
    model.pod_changed(&added("pod", json!({"spec": spec})), 0);
    retry(model, 0)
}

fn requesting(cpu: &str) -> Value {
    json!([{"resources": {"requests": {"cpu": cpu}}}])
}

/// Adds a claim of 4 GiB for a CSI driver, and returns the spec of a pod with it.
fn with_volume(model: &mut Model, driver: Value) -> Value {
    model.driver_changed(&added("csi", json!({"spec": driver})), 0);
    model.class_changed(&added("c", json!({"provisioner": "csi", "volumeBindingMode": "WaitForFirstConsumer"})), 0);
    let claim = json!({"storageClassName": "c", "resources": {"requests": {"storage": "4Gi"}}});
    model.claim_changed(&added("data", json!({"spec": claim})), 0);
    json!({"containers": requesting("1"), "volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]})
}

/// Adds a device and a claim for it, and returns the spec of a pod with the claim.
fn with_device(model: &mut Model, device: Value, capacity: Value) -> Value {
    let pool = json!({"name": "p", "resourceSliceCount": 1});
    let slice = json!({"driver": "gpu", "nodeName": "n", "pool": pool, "devices": [device]});
    model.resource_slice_changed(&added("s", json!({"spec": slice})), 0);
    model.device_class_changed(&added("gpu", json!({})), 0);
    let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "capacity": {"requests": capacity}}});
    model.resource_claim_changed(&added("c", json!({"spec": {"devices": {"requests": [request]}}})), 0);
    json!({"resourceClaims": [{"name": "c", "resourceClaimName": "c"}]})
}

#[test]
fn a_rule_closes_the_devices_that_it_selects_until_it_is_deleted() {
    for (selector, effect, closes) in [
        (json!({}), "NoSchedule", true),
        (json!({"driver": "gpu", "pool": "p", "device": "d"}), "NoExecute", true),
        (json!({}), "None", false),
        (json!(null), "NoSchedule", false),
        (json!({"driver": "other"}), "NoSchedule", false),
        (json!({"pool": "other"}), "NoSchedule", false),
        (json!({"device": "other"}), "NoSchedule", false),
    ] {
        let mut model = model(37, "", &[("n", "1")]);
        let pod = with_device(&mut model, json!({"name": "d"}), json!({}));
        let rule = added("r", json!({"spec": {"deviceSelector": selector, "taint": {"key": "k", "effect": effect}}}));
        model.taint_rule_changed(&rule, 0);
        assert_eq!(place(&mut model, pod) != "n", closes, "{selector} {effect}");
        if closes {
            model.taint_rule_changed(&Delta { old: rule.new, new: None }, 0);
            assert_eq!(retry(&mut model, 20_000), "n");
        }
    }
}

#[test]
fn a_range_has_fractional_steps_only_with_its_gate() {
    for (disabled, fits) in [("", true), ("DRAFractionalCapacityRange", false)] {
        let mut model = model(37, disabled, &[("n", "1")]);
        let share = json!({"value": "500m", "requestPolicy": {"validRange": {"min": "0", "step": "100m"}}});
        let device = json!({"name": "d", "allowMultipleAllocations": true, "capacity": {"share": share}});
        let pod = with_device(&mut model, device, json!({"share": "250m"}));
        assert_eq!(place(&mut model, pod) == "n", fits);
    }
}

#[test]
fn free_storage_outweighs_a_little_more_cpu_only_with_its_gate() {
    for (disabled, expected) in [("", "roomy"), ("StorageCapacityScoring", "fast")] {
        let mut model = model(37, disabled, &[("fast", "8"), ("roomy", "4")]);
        let pod = with_volume(&mut model, json!({"storageCapacity": true}));
        for (node, free) in [("fast", "5Gi"), ("roomy", "100Gi")] {
            let capacity = json!({"storageClassName": "c", "capacity": free, "maximumVolumeSize": "5Gi",
                "nodeTopology": {"matchLabels": {"host": node}}});
            model.capacity_changed(&added(node, capacity), 0);
        }
        assert_eq!(place(&mut model, pod), expected);
    }
}

#[test]
fn a_pod_waits_for_a_required_driver_only_with_its_gate() {
    let driver = json!({"preventPodSchedulingIfMissing": true});
    let mut without = model(37, "VolumeLimitScaling", &[("n", "1")]);
    let pod = with_volume(&mut without, driver.clone());
    assert_eq!(place(&mut without, pod), "n");

    let mut with = model(37, "", &[("n", "1")]);
    let pod = with_volume(&mut with, driver);
    assert!(place(&mut with, pod).contains("1 csi CSI driver is not installed on the node"));
    with.limits_changed(&added("n", json!({"spec": {"drivers": [{"name": "csi"}]}})), 0);
    assert_eq!(retry(&mut with, 20_000), "n");
}

#[test]
fn a_pod_waits_for_a_node_that_declares_its_features_only_with_the_gate() {
    let pod = json!({"containers": [{"restartPolicyRules": [{"action": "RestartAllContainers"}]}]});
    assert_eq!(place(&mut model(35, "NodeDeclaredFeatures", &[("n", "1")]), pod.clone()), "n");

    let mut model = model(37, "", &[("n", "1")]);
    assert!(place(&mut model, pod).contains("didn't match Pod's required features"));
    let status = json!({"allocatable": {"pods": "9"}, "declaredFeatures": ["RestartAllContainersOnContainerExits"]});
    model.node_changed(&added("n", json!({"status": status})), 0);
    assert_eq!(retry(&mut model, 20_000), "n");
}

#[test]
fn messages_are_those_of_the_version() {
    for (minor, disabled, expected) in [
        (33, "DynamicResourceAllocation", "taint {k: v}. preemption: 0/2 nodes are available: 1 No preemption victims"),
        (36, "", "taint(s). no new claims to deallocate, preemption: 0/2 nodes are available: 2 Preemption is not"),
        (37, "", "taint(s). preemption: 0/2 nodes are available: 2 Preemption is not"),
    ] {
        let mut model = model(minor, disabled, &[("n", "1")]);
        let tainted = json!({"spec": {"taints": [{"key": "k", "value": "v", "effect": "NoSchedule"}]}});
        model.node_changed(&added("t", tainted), 0);
        let message = place(&mut model, json!({"containers": requesting("2")}));
        assert!(message.contains(expected), "1.{minor}: {message}");
    }
    for (minor, expected) in [(36, "1 Insufficient cpu."), (37, "for pod on node n, preempting 1 victims")] {
        let mut model = model(minor, "", &[("n", "1")]);
        model.pod_changed(&added("low", json!({"spec": {"nodeName": "n", "containers": requesting("1")}})), 0);
        let message = place(&mut model, json!({"priority": 1, "containers": requesting("1")}));
        assert!(message.ends_with(expected), "1.{minor}: {message}");
    }
}

#[test]
fn the_balance_itself_is_scored_up_to_1_35_and_then_its_change() {
    for (minor, expected) in [(35, 75), (36, 62)] {
        let mut model = model(minor, "", &[("n", "2")]);
        let pod = added::<PodView>("pod", json!({"spec": {"containers": requesting("1")}}));
        let class = model.cluster.class(&pod.latest().template);
        let results = model.cluster.explain(&class);
        let [(_, kelson_sched::FilterResult::Feasible(scores))] = results[..] else { panic!("{results:?}") };
        assert_eq!(scores.balanced_allocation, expected);
    }
}
