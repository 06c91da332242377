//! The real kube-controller-manager takes over a loaded cluster from ours, and gives it back: nothing is created,
//! deleted or restarted twice. [`stored_objects`] has the exchange of the API servers.

mod adopted;
mod api_server;
mod comparison;
mod samples;
mod stored_objects;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::cluster::{Cluster, KELSON, START, free_port, peer, peer_file};
use crate::kubectl::Kubectl;
use crate::poll;
use crate::program::Program;

/// Pods of the Deployment.
const PODS: usize = 60;
/// Longest rollout in seconds.
const SETTLE: u64 = 240;

/// A workload of each kind.
const WORKLOADS: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 60
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: nginx, env: [{name: VERSION, value: "1"}]}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: main, image: postgres}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: main, image: nginx}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: work}
spec:
  completions: 5
  parallelism: 2
  template: {spec: {restartPolicy: Never, containers: [{name: main, image: busybox, command: [sh, -c, "sleep 1"]}]}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
"#;

/// The controllers that are active.
struct Controllers<'a> {
    folder: &'a Path,
    real: PathBuf,
    running: Program,
}

impl Controllers<'_> {
    /// Ends the active ones with a signal, and starts the others. They wait for the lease.
    fn replace(&mut self, with_real: bool) {
        self.running.signal(libc::SIGTERM);
        self.running.ended(30);
        self.running = if with_real { self.start_real() } else { start_own(self.folder) };
    }

    fn start_real(&self) -> Program {
        let pki = |name: &str| self.folder.join("pki").join(name).display().to_string();
        let mut command = Command::new(&self.real);
        command.args([
            format!("--kubeconfig={}", pki("controllers.kubeconfig")),
            format!("--root-ca-file={}", pki("ca.crt")),
            format!("--cluster-signing-cert-file={}", pki("ca.crt")),
            format!("--cluster-signing-key-file={}", pki("ca.key")),
            format!("--service-account-private-key-file={}", pki("sa.key")),
            format!("--cert-dir={}", self.folder.join("serving").display()),
            format!("--flex-volume-plugin-dir={}", self.folder.join("plugins").display()),
            format!("--secure-port={}", free_port()),
        ]);
        command.args(["--bind-address=127.0.0.1", "--use-service-account-credentials=true"]);
        let mut program = Program::start("kube-controller-manager", &mut command);
        program.wait_for("Successfully acquired lease", START);
        program
    }
}

fn start_own(folder: &Path) -> Program {
    let kubeconfig = folder.join("pki/controllers.kubeconfig");
    let mut program = Program::start(
        "kelson controllers",
        Command::new(KELSON).arg("controllers").arg("--kubeconfig").arg(kubeconfig),
    );
    program.wait_for("ready", START);
    program
}

/// Names and restarts of all pods.
fn pods(kubectl: &Kubectl) -> BTreeSet<String> {
    let list: Value = serde_json::from_str(&kubectl.ok(&["get", "pods", "-o", "json"])).expect("JSON");
    let pods = list["items"].as_array().expect("items").iter().map(|pod| {
        let restarts = &pod["status"]["containerStatuses"][0]["restartCount"];
        format!("{} {} {restarts}", pod["metadata"]["name"], pod["metadata"]["uid"])
    });
    pods.collect()
}

/// A watch that has shown the existing pods, and shows all changes from now on.
fn watch(kubectl: &Kubectl, existing: usize) -> Program {
    let columns = "custom-columns=EVENT:.type,NAME:.object.metadata.name";
    let mut command = kubectl.command(&["get", "pods", "--watch", "--output-watch-events", "-o", columns]);
    command.stdin(Stdio::null());
    let program = Program::start("kubectl get pods --watch", &mut command);
    poll::until("the watch shows the existing pods", START, || {
        let shown = count(&program.output(), "ADDED");
        if shown == existing { Ok(()) } else { Err(shown) }
    });
    program
}

/// Number of events of a type in the output of a watch.
fn count(output: &str, event: &str) -> usize {
    output.lines().filter(|line| line.split_whitespace().next() == Some(event)).count()
}

/// Waits until a rollout is complete, and returns the pods.
fn rolled_out(kubectl: &Kubectl) -> BTreeSet<String> {
    kubectl.ok(&["rollout", "status", "deployment/web", &format!("--timeout={SETTLE}s")]);
    poll::until("only the new pods are left", SETTLE, || {
        let text = kubectl.ok(&["get", "pods", "-l", "app=web", "--no-headers"]);
        if text.lines().count() == PODS && text.matches("Running").count() == PODS { Ok(()) } else { Err(text) }
    });
    pods(kubectl)
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn controllers_replace_each_other_under_load() {
    let Some(real) = peer_file("kube-controller-manager", "the test with kube-controller-manager") else { return };
    let Some(etcd) = peer("KELSON_TEST_ETCD", "the exchange with kube-controller-manager") else { return };
    let mut cluster = Cluster::on_etcd(&etcd, 5);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    // Programs in the order of their start: etcd, API server, controllers, scheduler, nodes.
    let running = cluster.programs.remove(2);
    let mut controllers = Controllers { folder: cluster.folder.path(), real, running };
    let (applied, text) = kubectl.piped(&["apply", "-f", "-"], WORKLOADS);
    assert!(applied, "{text}");
    kubectl.ok(&["wait", "job/work", "--for=condition=Complete", &format!("--timeout={SETTLE}s")]);
    kubectl.ok(&["rollout", "status", "statefulset/db", &format!("--timeout={SETTLE}s")]);
    let before = rolled_out(&kubectl);
    assert_eq!(before.len(), PODS + 3 + 5 + 5);

    // At rest, neither finds anything to do.
    let mut quiet = watch(&kubectl, before.len());
    controllers.replace(true);
    // This object takes the same queues as the others, and is handled after them.
    kubectl.ok(&["create", "deployment", "marker", "--image=nginx"]);
    kubectl.until(&["get", "deployment", "marker"], "1/1");
    kubectl.ok(&["delete", "deployment", "marker"]);
    quiet.wait_for("DELETED", START);
    let output = quiet.output();
    assert_eq!((count(&output, "ADDED"), count(&output, "DELETED")), (before.len() + 1, 1), "{output}");
    let after = pods(&kubectl);
    assert_eq!(after, before, "no pod was replaced or restarted");
    drop(quiet);

    // In the middle of a rollout, each pod is replaced once.
    for (with_real, version) in [(false, "2"), (true, "3")] {
        let before = pods(&kubectl);
        let events = watch(&kubectl, before.len());
        kubectl.ok(&["set", "env", "deployment/web", &format!("VERSION={version}")]);
        poll::until("the rollout has begun", START, || {
            let deleted = count(&events.output(), "DELETED");
            if deleted > 2 { Ok(()) } else { Err(deleted) }
        });
        controllers.replace(with_real);
        let after = rolled_out(&kubectl);
        let kept: Vec<_> = before.intersection(&after).collect();
        assert_eq!(kept.len(), 3 + 5 + 5, "only pods of the Deployment were replaced");
        poll::until("the watch has seen the last pod end", START, || {
            let added = count(&events.output(), "ADDED");
            let deleted = count(&events.output(), "DELETED");
            if deleted >= PODS { Ok(()) } else { Err((added, deleted)) }
        });
        let added = count(&events.output(), "ADDED");
        let deleted = count(&events.output(), "DELETED");
        assert_eq!((added - before.len(), deleted), (PODS, PODS), "with the real one: {with_real}");
    }
}
