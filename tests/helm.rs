//! An unmodified Helm: a chart with hooks, a custom resource and access rules, through its whole life.

use std::process::{Command, Stdio};

use crate::cluster::{Cluster, peer_file};
use crate::kubectl::Kubectl;

const CHART: &str = "tests/data/chart";

#[test]
fn a_chart_is_installed_upgraded_rolled_back_and_removed() {
    let Some(program) = peer_file("helm", "the test with Helm") else { return };
    let cluster = Cluster::dev(2, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let home = cluster.kubeconfig.parent().expect("a file is in a folder");
    let helm = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.env("KUBECONFIG", &cluster.kubeconfig).env("HOME", home).args(arguments).stdin(Stdio::null());
        let output = command.output().expect("Helm starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "helm {}:\n{text}", arguments.join(" "));
        text
    };
    // Helm may wait for the ReplicaSet only. The status of the Deployment follows it.
    let has_replicas = |expected| {
        assert_eq!(
            kubectl.until(
                &["get", "deployment", "web", "-o", "jsonpath={.spec.replicas}/{.status.readyReplicas}"],
                expected
            ),
            expected
        )
    };
    let revision = || kubectl.ok(&["get", "configmap", "web-done", "-o", "jsonpath={.data.revision}"]);

    helm(&["install", "web", CHART, "--wait", "--timeout", "60s"]);
    has_replicas("1/1");
    assert_eq!(revision(), "1");
    assert_eq!(kubectl.ok(&["get", "site", "web", "-o", "jsonpath={.spec.pages}"]), "3");
    let reader = "--as=system:serviceaccount:default:web";
    kubectl.ok(&["auth", "can-i", "list", "sites.example.com", reader]);
    kubectl.fails(&["auth", "can-i", "delete", "sites.example.com", reader], "no");

    helm(&["upgrade", "web", CHART, "--set", "replicas=3", "--wait", "--timeout", "60s"]);
    has_replicas("3/3");
    assert_eq!(revision(), "2");
    helm(&["rollback", "web", "1", "--wait", "--timeout", "60s"]);
    has_replicas("1/1");
    assert!(helm(&["history", "web"]).contains("Rollback to 1"));

    helm(&["uninstall", "web", "--wait", "--timeout", "60s"]);
    kubectl.fails(&["get", "deployment", "web"], "not found");
    kubectl.ok(&["get", "crd", "sites.example.com"]);
}
