//! The invariants of `docs/design/time.md` in a whole cluster.

use serde_json::{Value, json};

use super::time::{advance, apply, field, seconds, start, time_of, times, words};
use super::{CHANGE, Region};
use crate::kubectl::Kubectl;
use crate::poll;

fn steps(stops: &Value) -> u64 {
    stops.as_object().expect("counts").values().filter_map(Value::as_u64).sum()
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn heartbeats_cost_no_steps_and_only_a_lost_node_loses_its_pods() {
    let region = Region::start(&[]);
    region.run(&words("create c --nodes 2"));
    let Some(kubectl) = Kubectl::new(&region.credentials("c")) else { return };
    kubectl.ok(&words("run web --image nginx"));
    let transitions = || times(&kubectl, "nodes", "status.conditions[*].lastTransitionTime");
    let events = || field(&kubectl, "events --field-selector involvedObject.name=web", ".items[*].reason");

    advance(&region, "50m");
    let before = transitions();
    assert!(events().contains("Started"));
    advance(&region, "15m");
    assert_eq!(events(), "");
    let stops = advance(&region, "30d")["stops"].take();
    assert!(steps(&stops) < 50, "{stops}");
    assert_eq!(transitions(), before);

    let node = field(&kubectl, "pod web", ".spec.nodeName");
    kubectl.ok(&words(&format!("annotate node {node} sim.kelson.dev/chaos=lost")));
    advance(&region, "1d");
    let renewed = seconds(&field(&kubectl, &format!("-n kube-node-lease lease {node}"), ".spec.renewTime"));
    let tainted = times(&kubectl, "nodes", "spec.taints[?(@.effect==\"NoExecute\")].timeAdded");
    assert!(tainted.len() == 1 && (50..75).contains(&(tainted[0] - renewed)), "{renewed}, {tainted:?}");
    // The default toleration has 300 s, and the grace period 30.
    let deleted = seconds(&field(&kubectl, "pod web", ".metadata.deletionTimestamp"));
    assert!((330..335).contains(&(deleted - tainted[0])), "{tainted:?}, {deleted}");
    assert!(time_of(&kubectl) > deleted + 23 * 3600);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn polling_pauses_during_an_advance_until_something_changes() {
    let Some((region, kubectl)) = start() else { return };
    for command in [
        "create namespace stuck",
        "-n stuck create configmap kept",
        r#"-n stuck patch configmap kept -p {"metadata":{"finalizers":["example.com/kept"]}}"#,
        "delete namespace stuck --wait=false",
    ] {
        kubectl.ok(&words(command));
    }
    // A busy pod with the labels of the Deployment keeps it at its maximum for two days.
    let container = json!({"name": "web", "image": "nginx", "resources": {"requests": {"cpu": "100m"}}});
    let metadata =
        |cpu: &str| json!({"name": "web", "labels": {"app": "web"}, "annotations": {"sim.kelson.dev/cpu": cpu}});
    let target = json!({"type": "Utilization", "averageUtilization": 50});
    let items = json!([
        {"apiVersion": "v1", "kind": "Pod", "metadata": metadata("900m"),
            "spec": {"activeDeadlineSeconds": 2 * 24 * 3600, "containers": [container]}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": metadata("1m"), "spec": {"containers": [container]}}}},
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}, "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 3,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]}},
    ]);
    apply(&kubectl, &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string());

    let stops = advance(&region, "3d")["stops"].take();
    assert!(steps(&stops) < 300, "{stops}");
    let ended = seconds(&field(&kubectl, "pod web", ".status.startTime")) + 2 * 24 * 3600;
    let scaled = seconds(&field(&kubectl, "hpa web", ".status.lastScaleTime"));
    assert!((ended + 280..ended + 350).contains(&scaled), "the window has 300 s: {ended}, {scaled}");
    assert_eq!(field(&kubectl, "deployment web", ".spec.replicas"), "1");

    kubectl.ok(&words("annotate pods --all --overwrite sim.kelson.dev/cpu=900m"));
    poll::until("the autoscaler polls again", CHANGE, || match field(&kubectl, "deployment web", ".spec.replicas") {
        replicas if replicas == "3" => Ok(()),
        replicas => Err(replicas),
    });
}

/// Creates Jobs that end within 15 s, each by other timers.
fn create_jobs(kubectl: &Kubectl, namespace: &str) {
    kubectl.ok(&["create", "namespace", namespace]);
    let jobs = [
        ("serial", "sleep 3", json!({"completions": 3})),
        ("retried", "false", json!({"backoffLimit": 1})),
        ("overdue", "sleep 3600", json!({"activeDeadlineSeconds": 12})),
        ("expiring", "sleep 2", json!({"ttlSecondsAfterFinished": 8})),
    ];
    let items = jobs.map(|(name, command, mut spec)| {
        let container = json!({"name": "job", "image": "busybox", "command": words(command)});
        let pod = json!({"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]});
        spec["template"] = json!({"spec": pod});
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name, "namespace": namespace}, "spec": spec})
    });
    apply(kubectl, &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string());
}

/// The Jobs and pods of a namespace, without generated names and times.
fn outcome(kubectl: &Kubectl, namespace: &str) -> String {
    let columns =
        ":.metadata.labels.job-name,:.status.phase,:.status.succeeded,:.status.failed,:.status.conditions[*].reason";
    kubectl.ok(&words(&format!("get jobs,pods -n {namespace} -o custom-columns={columns}")))
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn one_advance_several_advances_and_waiting_have_the_same_outcome() {
    let Some((region, kubectl)) = start() else { return };
    create_jobs(&kubectl, "once");
    advance(&region, "30s");
    let expected = outcome(&kubectl, "once");
    let reasons = ["CompletionsReached", "BackoffLimitExceeded", "DeadlineExceeded"];
    assert!(reasons.iter().all(|reason| expected.contains(reason)) && !expected.contains("expiring"), "{expected}");

    create_jobs(&kubectl, "parts");
    for duration in ["1s", "4s", "6s", "19s"] {
        advance(&region, duration);
    }
    assert_eq!(outcome(&kubectl, "parts"), expected);

    create_jobs(&kubectl, "waited");
    poll::until(&format!("the outcome is {expected}"), CHANGE, || match outcome(&kubectl, "waited") {
        waited if waited == expected => Ok(()),
        waited => Err(waited),
    });
}
