//! An unmodified Helm: a chart with hooks, a custom resource and access rules, through its whole life.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::{Cluster, peer_file};
use crate::kubectl::Kubectl;

const CHART: &str = "tests/data/chart";
const TESTED_CHART: &str = "tests/data/tested-chart";

/// Runs Helm, which must succeed or fail as expected. Returns its standard output and error together.
fn run(program: &Path, cluster: &Cluster, arguments: &[&str], succeeds: bool) -> String {
    let home = cluster.kubeconfig.parent().expect("a file is in a folder");
    let mut command = Command::new(program);
    command.env("KUBECONFIG", &cluster.kubeconfig).env("HOME", home).args(arguments).stdin(Stdio::null());
    let output = command.output().expect("Helm starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.success(), succeeds, "helm {}:\n{text}", arguments.join(" "));
    text
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_test_fails_without_endpoints_and_helm_shows_that_a_success_may_be_guessed() {
    let Some(program) = peer_file("helm", "the test with Helm") else { return };
    let cluster = Cluster::dev(1, &[]);
    let helm = |line: &str, succeeds| run(&program, &cluster, &line.split(' ').collect::<Vec<_>>(), succeeds);

    let installed = helm(&format!("install shop {TESTED_CHART} --set selects=nothing --wait --timeout 60s"), true);
    assert!(installed.contains("the hook password can succeed without having run"), "{installed}");
    let failed = helm("test shop --logs --timeout 60s", false);
    assert!(failed.contains("the Service default/shop has no ready endpoint"), "{failed}");

    helm(&format!("upgrade shop {TESTED_CHART} --reset-values --wait --timeout 60s"), true);
    let passed = helm("test shop --timeout 60s", true);
    assert!(passed.contains("the test shop-test can pass without having run"), "{passed}");
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_chart_is_installed_upgraded_rolled_back_and_removed() {
    let Some(program) = peer_file("helm", "the test with Helm") else { return };
    let cluster = Cluster::dev(2, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let helm = |arguments: &[&str]| run(&program, &cluster, arguments, true);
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
