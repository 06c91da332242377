//! The bugs that `kelson check` finds before it injects a fault, with the operator of `tests/data/everyday`.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::project::{QUICK, run};
use crate::cluster::peer;
use crate::commands::{User, succeeds};

const SCENARIO: &str = "nodes: 1
operator: {pod: deployment/manager, namespace: blogs}
setup:
- apply: {apiVersion: v1, kind: Namespace, metadata: {name: blogs}}
- apply: config/default/install.yaml
steps:
- apply: config/samples
";
const CORRECT: &str = "kelson check --operator 'python3 everyday_manager.py none'";

fn developer() -> Option<User> {
    let kubectl = peer("KELSON_TEST_KUBECTL", "the tests of kelson check")?;
    let user = User::new();
    user.install("kubectl", &kubectl);
    succeeds(Command::new("cp").args(["-r", "tests/data/everyday/."]).arg(user.path("")));
    Some(user)
}

/// `rest` continues the scenario.
#[track_caller]
fn assert_found(bug: &str, rest: &str, signature: &str) {
    let Some(user) = developer() else { return };
    fs::write(user.path("scenario.yaml"), format!("{SCENARIO}{rest}")).unwrap();
    let flags = format!("--scenario scenario.yaml --runs 1 --fail-fast --long-wait 2s {QUICK}");
    let (output, _) = run(&user, &format!("kelson check --operator 'python3 everyday_manager.py {bug}' {flags}"), 1);
    let report: Value = serde_json::from_str(&output).unwrap();
    assert_eq!(report["failures"][0]["findings"][0]["signature"], signature, "{report}");
    assert_eq!(report["runs"], Value::Array(Vec::new()), "{report}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn requests_that_are_refused_again_and_again_are_found() {
    assert_found("invalid", "", "refused-request create services 422");
    assert_found("denied", "", "refused-request create serviceaccounts 403");
    assert_found("no-subresource", "", "refused-request patch blogs.example.com/status 404");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_exit_without_a_fault_is_found() {
    assert_found("exit", "- delete: blog/news", "unexpected-exit of the operator");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_deletion_that_never_ends_is_found_without_a_wait() {
    assert_found("finalizer", "- delete: blog/news\nsecondObject: false", "stuck-finalizer Blog example.com/archive");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn unrepaired_drift_is_found() {
    for (bug, kind) in [("unwatched", "Service"), ("filtered-updates", "ConfigMap")] {
        assert_found(bug, "secondObject: false", &format!("unrepaired-drift {kind} news"));
    }
    let rest = "secondObject: false\nignore: [{kind: ConfigMap, findings: [unrepaired-drift]}]";
    assert_found("runs-once", rest, "unrepaired-drift Service news");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn two_objects_that_share_a_name_or_a_selector_are_found() {
    assert_found("fixed-name", "drift: false", "interference ConfigMap settings");
    assert_found("wide-selector", "drift: false", "interference Service news");
    assert_found("fight", "drift: false", "endless-writes ConfigMap");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cleanup_that_deletes_too_much_or_too_little_is_found() {
    assert_found("wide-cleanup", "drift: false", "interference Secret news");
    assert_found("no-owner", "drift: false", "leaked-object Service news-copy");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_correct_operator_may_keep_a_secret_and_leave_fields_to_others() {
    let Some(user) = developer() else { return };
    let (output, _) = run(&user, &format!("{CORRECT} --faults missed-step {QUICK}"), 0);
    for note in ["leaves an edit of Service default/news in place", "Secret default/news-copy outlives"] {
        assert!(output.contains(note), "{output}");
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn manifests_that_only_a_client_side_apply_accepts_are_used() {
    let Some(user) = developer() else { return };
    let edit = |file: &str, old: &str, new: &str| {
        fs::write(user.path(file), fs::read_to_string(user.path(file)).unwrap().replace(old, new)).unwrap();
    };
    edit("config/samples/example_v1_blog.yaml", "spec: {}", "spec:\n  theme:");
    edit("config/samples/example_v1_blog.yaml", "name: news", "name: news, uid: other, resourceVersion: '7'");
    edit("config/default/install.yaml", "env: []", "env: [{name: A, value: a}, {name: A, value: b}]");
    run(&user, &format!("{CORRECT} --save scenario.yaml"), 0);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_recording_reaches_neither_the_users_kubeconfig_nor_their_credentials() {
    let Some(user) = developer() else { return };
    let own = user.path("home/.kube/config");
    fs::create_dir(user.path("home/.kube")).unwrap();
    fs::write(&own, "not for tests").unwrap();
    fs::write(user.path("home/settings"), "").unwrap();
    let setup = "- run: kubectl --kubeconfig ~/.kube/config get namespaces > ~/of-setup\nsteps:";
    fs::write(user.path("base.yaml"), SCENARIO.replace("steps:", setup)).unwrap();
    let test = format!(
        "ls ~/settings ~/of-setup
kubectl --kubeconfig ~/.kube/config create configmap by-home
kubectl --kubeconfig {} create configmap by-path",
        own.display()
    );

    let operator = "sh -c 'test -z $AWS_SECRET_ACCESS_KEY && exec python3 everyday_manager.py none'";
    let mut check = user.kelson("check --scenario base.yaml --save scenario.yaml --record --operator");
    succeeds(check.args([operator, "--", "sh", "-ec", &test]).env("AWS_SECRET_ACCESS_KEY", "example"));
    let scenario = fs::read_to_string(user.path("scenario.yaml")).unwrap();
    assert!(scenario.contains("by-home") && scenario.contains("by-path"), "{scenario}");
    assert_eq!(fs::read_to_string(own).unwrap(), "not for tests");
}
