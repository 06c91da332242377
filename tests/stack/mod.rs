//! `kelson stack` on a cluster of `kelson dev`: deployed, listed, changed and removed.

mod conversion;
mod upgrade;

use std::path::Path;
use std::process::Command;

use crate::cluster::{Cluster, KELSON};
use crate::kubectl::Kubectl;
use crate::poll;

const COMPOSE: &str = "
services:
  web:
    image: nginx:1.27
    ports: ['8080:80']
    deploy: {replicas: 3}
  worker:
    image: busybox:1.36
    command: sleep 1000
    configs: [settings]
configs:
  settings: {content: a=1}
";

/// Runs `kelson stack` and returns what it prints, both streams together.
fn stack(cluster: &Cluster, arguments: &[&str]) -> Result<String, String> {
    let output =
        Command::new(KELSON).arg("stack").args(arguments).arg("--kubeconfig").arg(&cluster.kubeconfig).output();
    let output = output.expect("kelson runs");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("UTF-8");
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn deploy(cluster: &Cluster, file: &Path, text: &str, more: &[&str]) -> String {
    std::fs::write(file, text).expect("a Compose file");
    let file = file.display().to_string();
    stack(cluster, &[&["deploy", "-c", &file, "shop"], more].concat()).expect("deployed")
}

#[test]
fn a_compose_file_runs_as_a_stack() {
    let cluster = Cluster::dev(3, &[]);
    let file = cluster.folder.path().join("compose.yaml");
    let printed = deploy(&cluster, &file, COMPOSE, &[]);
    for line in ["deployment/web created", "service/web-published created", "configmap/settings created"] {
        assert!(printed.contains(line), "{line}\n{printed}");
    }
    poll::until("all replicas run", 60, || {
        let services = stack(&cluster, &["services", "shop"])?;
        if services.contains("3/3") && services.contains("1/1") { Ok(()) } else { Err(services) }
    });
    let services = stack(&cluster, &["services", "shop"]).expect("services");
    assert!(services.contains("*:8080->80/tcp"), "{services}");
    assert_eq!(stack(&cluster, &["ps", "shop"]).expect("tasks").matches("Running").count(), 4);
    let stacks = stack(&cluster, &["ls"]).expect("stacks");
    assert!(stacks.lines().any(|line| line.split_whitespace().eq(["shop", "2"])), "{stacks}");

    // Nothing changes by itself; a change changes what it names; --prune removes what is gone.
    assert!(deploy(&cluster, &file, COMPOSE, &[]).contains("deployment/web unchanged"));
    let (kept, _) = COMPOSE.split_once("  worker:").expect("two services");
    let changed = deploy(&cluster, &file, &kept.replace("replicas: 3", "replicas: 1"), &["--prune"]);
    assert!(
        changed.contains("deployment/web configured") && changed.contains("deployment/worker deleted"),
        "{changed}"
    );
    poll::until("one replica is left", 60, || {
        let services = stack(&cluster, &["services", "shop"])?;
        if services.contains("1/1") && !services.contains("worker") { Ok(()) } else { Err(services) }
    });

    stack(&cluster, &["rm", "shop"]).expect("removed");
    poll::until("the stack is gone", 60, || match stack(&cluster, &["rm", "shop"]) {
        Err(text) if text.contains("there is no stack shop") => Ok(()),
        Ok(text) | Err(text) => Err(text),
    });
}

#[test]
fn a_mistake_is_named_before_anything_is_changed() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("compose.yaml");
    std::fs::write(&file, COMPOSE.replace("image: busybox", "imag: busybox")).expect("a Compose file");
    let output =
        Command::new(KELSON).args(["stack", "deploy", "--dry-run", "-c"]).arg(&file).output().expect("kelson runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && output.stdout.is_empty(), "{text}");
    assert!(text.contains("compose.yaml: line 8: services.worker has no key imag; did you mean image?"), "{text}");
}

#[test]
fn pruning_keeps_a_volume_and_names_the_command_that_deletes_it() {
    let cluster = Cluster::dev(0, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let file = cluster.folder.path().join("compose.yaml");
    deploy(&cluster, &file, "services: {db: {image: postgres, volumes: ['rows:/rows']}}\nvolumes: {rows: {}}", &[]);
    let printed = deploy(&cluster, &file, "services: {web: {image: nginx}}", &["--prune"]);
    assert!(!kubectl.ok(&["get", "pvc", "rows", "-n", "shop"]).contains("Terminating"));

    let remedy: Vec<&str> = printed.split('`').nth(1).expect("a command").split(' ').collect();
    kubectl.ok(&remedy[1..]);
    kubectl.fails(&["get", "pvc", "rows", "-n", "shop"], "NotFound");
}

#[test]
fn removal_keeps_volumes_and_what_the_stack_does_not_own() {
    let cluster = Cluster::dev(0, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let file = cluster.folder.path().join("compose.yaml");
    let compose = |volume: &str, secret: &str| {
        format!(
            "services: {{db: {{image: a}}}}\nvolumes: {{own: {{}}, old: {{{volume}}}}}\nsecrets: {{key: {{{secret}}}}}"
        )
    };
    deploy(&cluster, &file, &compose("", "content: a"), &[]);
    deploy(&cluster, &file, &compose("external: true", "external: true"), &["--prune"]);
    let removes_namespace = |more: &[&str]| {
        stack(&cluster, &[&["rm", "shop"], more].concat()).expect("removed").contains("namespace/shop deleted")
    };

    assert!(!removes_namespace(&[]));
    assert!(!kubectl.ok(&["-n", "shop", "get", "pvc/own"]).contains("Terminating"));
    assert!(!removes_namespace(&["--volumes"]));
    kubectl.until(&["-n", "shop", "get", "pvc/own"], "NotFound");
    kubectl.ok(&["-n", "shop", "delete", "pvc/old", "secret/key"]);
    kubectl.ok(&["-n", "shop", "create", "role", "mine", "--verb=get", "--resource=pods"]);
    assert!(!removes_namespace(&[]));
    kubectl.ok(&["-n", "shop", "delete", "role", "mine"]);
    assert!(removes_namespace(&[]));
}

#[test]
fn a_stack_takes_over_no_object_of_the_same_name() {
    let cluster = Cluster::dev(0, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    kubectl.ok(&["create", "deployment", "worker", "--image=mine"]);
    let file = cluster.folder.path().join("compose.yaml");
    std::fs::write(&file, COMPOSE).expect("a Compose file");
    let error = stack(&cluster, &["deploy", "-c", &file.display().to_string(), "default"]).expect_err("refused");
    assert!(error.contains("deployment/worker already exists") && !error.contains("created"), "{error}");
}

#[test]
fn an_update_closes_the_ports_and_routes_that_a_service_has_lost() {
    let cluster = Cluster::dev(0, &[]);
    let file = cluster.folder.path().join("compose.yaml");
    let open =
        "services: {a: {image: a, ports: [80], labels: ['traefik.http.routers.a.rule=Host(`a`)']}, b: {image: b}}";
    deploy(&cluster, &file, open, &[]);
    let printed = deploy(&cluster, &file, "services: {a: {image: a, deploy: {mode: global}}}", &[]);
    let deleted: Vec<&str> = printed.lines().filter_map(|line| line.strip_suffix(" deleted")).collect();
    assert_eq!(deleted, ["ingress/a", "deployment/a", "service/a-published"]);
}

#[test]
fn a_large_config_is_deployed_and_updated() {
    let cluster = Cluster::dev(0, &[]);
    let file = cluster.folder.path().join("compose.yaml");
    for (letter, result) in [("a", "created"), ("a", "unchanged"), ("b", "configured")] {
        let printed = deploy(&cluster, &file, &COMPOSE.replace("a=1", &letter.repeat(300_000)), &[]);
        assert!(printed.contains(&format!("configmap/settings {result}")), "{printed}");
    }
}

#[test]
fn a_data_folder_keeps_its_claim_when_other_mounts_change() {
    let cluster = Cluster::dev(0, &[]);
    let file = cluster.folder.path().join("compose.yaml");
    let compose = |more: &str| format!("services: {{db: {{image: a, volumes: ['./all/rows/db:/db', {more}]}}}}");
    deploy(&cluster, &file, &compose("'./all/rows:/rows'"), &[]);
    let printed = deploy(&cluster, &file, &compose(""), &[]);
    assert!(!printed.contains("created") && !printed.contains("kept"), "{printed}");

    std::fs::write(&file, compose("'./all:/all'")).expect("a Compose file");
    let error = stack(&cluster, &["deploy", "-c", &file.display().to_string(), "shop"]).expect_err("refused");
    assert!(error.contains("would hide its data"), "{error}");
}

#[test]
fn a_job_does_not_run_again_when_another_service_mounts_its_volume() {
    let cluster = Cluster::dev(0, &[]);
    let file = cluster.folder.path().join("compose.yaml");
    let job = "volumes: {v: {}}\nservices:\n  seed: {image: a, volumes: ['v:/v'], deploy: {mode: replicated-job}}";
    deploy(&cluster, &file, job, &[]);
    let printed = deploy(&cluster, &file, &format!("{job}\n  web: {{image: a, volumes: ['v:/v']}}"), &[]);
    assert!(printed.contains("job/seed unchanged"), "{printed}");
}
