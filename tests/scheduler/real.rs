//! The real kube-scheduler in place of ours, with its default flags and the rights of `system:kube-scheduler`.

use std::process::Command;

use crate::cluster::{Cluster, START, free_port, peer, peer_file};
use crate::kubectl::Kubectl;
use crate::program::Program;

/// Longest rollout in seconds.
const SETTLE: &str = "--timeout=240s";

/// Pods that need most of what the scheduler reads: other pods, zones, claims, priorities.
const WORKLOADS: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 20
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}
      containers: [{name: main, image: nginx, resources: {requests: {cpu: 100m}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: apart}
spec:
  replicas: 4
  selector: {matchLabels: {app: apart}}
  template:
    metadata: {labels: {app: apart}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: apart}}}
      containers: [{name: main, image: nginx}]
---
apiVersion: v1
kind: Pod
metadata: {name: stuck}
spec: {nodeSelector: {disk: none}, containers: [{name: main, image: nginx}]}
"#;

/// A pod that asks for most of a node.
fn large(name: &str, class: &str, cpu: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{{class} nodeSelector: {{size: one}}, \
         containers: [{{name: main, image: nginx, resources: {{requests: {{cpu: {cpu:?}}}}}}}]}}}}"
    )
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn kube_scheduler_works_with_its_own_rights() {
    let Some(real) = peer_file("kube-scheduler", "the test with kube-scheduler") else { return };
    let Some(etcd) = peer("KELSON_TEST_ETCD", "kube-scheduler on our API server") else { return };
    let mut cluster = Cluster::on_etcd(&etcd, 4);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    // Programs in the order of their start: etcd, API server, controllers, scheduler, nodes.
    let mut own = cluster.programs.remove(3);
    own.signal(libc::SIGTERM);
    own.ended(30);
    kubectl.ok(&["delete", "clusterrolebinding", "kelson:scheduler"]);

    let kubeconfig = cluster.folder.path().join("pki/scheduler.kubeconfig").display().to_string();
    let mut command = Command::new(&real);
    command.args([
        format!("--kubeconfig={kubeconfig}"),
        format!("--authentication-kubeconfig={kubeconfig}"),
        format!("--authorization-kubeconfig={kubeconfig}"),
        format!("--cert-dir={}", cluster.folder.path().join("serving").display()),
        format!("--secure-port={}", free_port()),
        "--bind-address=127.0.0.1".to_string(),
    ]);
    let mut scheduler = Program::start("kube-scheduler", &mut command);
    scheduler.wait_for("Successfully acquired lease", START);

    let (applied, text) = kubectl.piped(&["apply", "-f", "-"], WORKLOADS);
    assert!(applied, "{text}");
    for name in ["deployment/web", "deployment/apart"] {
        kubectl.ok(&["rollout", "status", name, SETTLE]);
    }
    let nodes = kubectl.ok(&["get", "pods", "-l", "app=apart", "-o", "jsonpath={.items[*].spec.nodeName}"]);
    let nodes: std::collections::BTreeSet<_> = nodes.split_whitespace().collect();
    assert_eq!(nodes.len(), 4, "one pod on each node: {nodes:?}");
    kubectl.until(&["get", "events", "--field-selector", "involvedObject.name=stuck"], "0/4 nodes are available");

    // A pod of a higher class takes the place of another one.
    let node = nodes.first().expect("a node");
    kubectl.ok(&["label", "node", node, "size=one"]);
    let cpu = kubectl.ok(&["get", "node", node, "-o", "jsonpath={.status.allocatable.cpu}"]);
    let millis: u32 = match cpu.trim().strip_suffix('m') {
        Some(millis) => millis.parse().expect("a number"),
        None => 1000 * cpu.trim().parse::<u32>().expect("a number"),
    };
    let most = format!("{}m", millis * 6 / 10);
    assert!(kubectl.piped(&["apply", "-f", "-"], &large("low", "", &most)).0);
    kubectl.ok(&["wait", "pod/low", "--for=condition=Ready", SETTLE]);
    kubectl.ok(&["create", "priorityclass", "high", "--value=1000"]);
    assert!(kubectl.piped(&["apply", "-f", "-"], &large("high", "priorityClassName: high,", &most)).0);
    kubectl.ok(&["wait", "pod/high", "--for=condition=Ready", SETTLE]);
    kubectl.fails(&["get", "pod", "low"], "not found");

    let output = scheduler.output();
    let refused: Vec<_> = output.lines().filter(|line| line.contains("orbidden")).collect();
    assert!(refused.is_empty(), "{refused:#?}");
}
