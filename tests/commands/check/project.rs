//! `kelson check` without a written scenario: in a kubebuilder project, and with the recording of a test.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::peer;
use crate::commands::{User, succeeds};
use crate::program::Program;

pub(super) const QUICK: &str = "--clean-runs 2 --quiet-period 100ms --patience 1s -o json";
/// Asks its database through `exec` and over HTTP, and publishes the answers.
const CALLER: &str = r#"kubectl get configmaps --watch -o name --field-selector metadata.name=order | while read -r _; do
  kubectl exec db -- sh -c 'dbctl backup | cat'
  role=$(kubectl exec db -- dbctl role) || code=$?
  python3 -c 'from urllib.request import urlopen; urlopen("http://db.default.svc/unknown")'
  state=$(python3 -c 'from urllib.request import urlopen; print(urlopen("http://db/state", b"x").read().decode())')
  kubectl create configmap answers --from-literal "all=$role $code $state"
done"#;
const SCRIPTED: &str = r#"nodes: 1
simulation:
  exec: [{command: dbctl role, image: "*/db", stdout: primary, exitCode: 3}]
  http: [{path: /state, method: POST, port: 8080, body: {ready: true}}]
setup:
- run: kubectl run db --image example.com/db:1 --port 8080 && kubectl expose pod db --port 80 --target-port 8080
- wait: {object: pod/db, condition: Ready}
steps:
- apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: order}}
- wait: {object: cm/answers, fields: {data: {all: 'primary 3 {"ready":true}'}}}
"#;

/// A user in a copy of `tests/data/project`, after `make build`.
fn developer() -> Option<User> {
    let kubectl = peer("KELSON_TEST_KUBECTL", "the tests of kelson check")?;
    let user = User::new();
    user.install("kubectl", &kubectl);
    succeeds(Command::new("cp").args(["-r", "tests/data/project/."]).arg(user.path("")));
    fs::create_dir(user.path("bin")).unwrap();
    fs::rename(user.path("manager.py"), user.path("bin/manager")).unwrap();
    Some(user)
}

/// Runs a command line that must end with `code`. Returns its output and its errors.
#[track_caller]
pub(super) fn run(user: &User, line: &str, code: i32) -> (String, String) {
    let mut command = user.command(user.path("installed/bin/kelson"));
    command.args(&shlex::split(line).unwrap()[1..]);
    let mut check = Program::start_with_input("kelson check", &mut command).0;
    assert_eq!(check.ended(280).code(), Some(code), "{}{}", check.errors(), check.output());
    (check.output(), check.errors())
}

fn read_yaml(file: &Path) -> Value {
    kelson_common::yaml::decode(&fs::read(file).unwrap()).unwrap()
}

#[test]
fn the_derived_scenario_has_only_changes_that_the_api_server_accepts() {
    let Some(user) = developer() else { return };
    run(&user, "kelson check --save bin/scenario.yaml", 0);

    let scenario = read_yaml(&user.path("bin/scenario.yaml"));
    assert_eq!(scenario["setup"], json!([{"apply": "../config/default"}]));
    assert_eq!(scenario["operator"]["pod"], "deployment/shop-controller-manager");
    let cases = scenario["cases"].as_array().unwrap();
    let names = Vec::from_iter(cases.iter().map(|case| &case["name"]));
    assert_eq!(names, ["recreate", "scale-size", "grow-disk", "zero-size", "change-floor"]);
    assert_eq!(cases[1]["steps"][1]["patch"]["merge"], json!({"spec": {"size": 1}}));
    assert_eq!(cases[4]["steps"][1]["name"], "add an annotation");

    let (_, errors) = run(&user, "kelson check --save bin/scenario.yaml", 2);
    assert!(errors.contains("bin/scenario.yaml exists"), "{errors}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_sample_with_an_empty_spec_is_used_and_a_refused_one_is_named() {
    let Some(user) = developer() else { return };
    let sample =
        |kind, spec| format!("{{apiVersion: example.com/v1, kind: {kind}, metadata: {{name: a}}, spec: {spec}}}");
    fs::write(user.path("config/samples/example_v1_shop.yaml"), sample("Shop", "null")).unwrap();
    fs::write(user.path("config/samples/example_v1_van.yaml"), sample("Van", "{wheels: 3}")).unwrap();
    run(&user, "kelson check --save scenario.yaml", 0);

    let text = fs::read_to_string(user.path("scenario.yaml")).unwrap();
    assert!(text.contains("- name: scale-size"), "{text}");
    assert!(text.contains("# No step applies config/samples/example_v1_van.yaml"), "{text}");
}

#[test]
fn a_mistake_in_the_syntax_of_the_only_sample_is_named() {
    let Some(user) = developer() else { return };
    fs::write(user.path("config/samples/example_v1_shop.yaml"), "kind: Shop\nspec:\n  size: 1\n city: Oslo\n").unwrap();
    let (_, errors) = run(&user, "kelson check", 2);
    assert!(errors.contains("correct config/samples/example_v1_shop.yaml, which is not a manifest"), "{errors}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_bug_is_found_without_a_scenario_and_the_printed_command_repeats_it() {
    let Some(user) = developer() else { return };
    let (output, errors) = run(&user, &format!("kelson check --faults crash --fail-fast {QUICK}"), 1);
    let report: Value = serde_json::from_str(&output).unwrap();
    assert!(errors.contains("- name: scale-size"), "{errors}");
    assert_eq!(report["failures"][0]["findings"][0]["object"], "ConfigMap default/sample-parcel", "{report}");
    assert!(output.contains("No step creates a Van") && output.contains("ended before the case grow-disk"), "{report}");
    assert_eq!(report["notTried"][1], "No step changes other fields of the Shop than disk, floor, size.");

    run(&user, report["failures"][0]["repeat"].as_str().unwrap(), 1);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_recorded_test_shows_a_bug() {
    let Some(user) = developer() else { return };
    let test = r#"kubectl create namespace test
kubectl apply -n test -f config/samples
kubectl wait -n test --for=create configmap/sample-parcel --timeout=100s
kubectl get -n test shop sample -o json | sed 's/"size": 1/"size": 2/' | kubectl replace -f -
kubectl patch -n test shop sample --type merge -p '{"spec": {"closed": true}}' && exit 1
kubectl label -n test shop sample a=b --dry-run=server
kubectl delete -n test shop sample"#;
    fs::write(user.path("test.sh"), test).unwrap();
    let (output, _) =
        run(&user, &format!("kelson check --faults crash --fail-fast {QUICK} --record -- sh -e test.sh"), 1);
    assert!(output.contains("ConfigMap test/sample-parcel") && output.contains("--scenario recorded-"), "{output}");

    let scenario = read_yaml(&user.path("recorded-scenario.yaml"));
    let object = "shops.example.com/sample";
    let expected = [
        json!({"namespace": "test", "patch": {"object": object, "version": "v1", "merge": {"spec": {"size": 2}}}}),
        json!({"namespace": "test", "delete": object}),
    ];
    assert!(scenario["steps"].as_array().unwrap().ends_with(&expected), "{scenario}");

    let (_, errors) = run(&user, "kelson check --save failed.yaml --record -- false", 2);
    assert!(errors.contains("the test has failed") && !user.path("failed.yaml").exists(), "{errors}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_recorded_test_with_a_command_in_a_pod_gets_a_remark() {
    let Some(user) = developer() else { return };
    let test = "kubectl run db --image nginx
kubectl wait --for=condition=Ready pod/db --timeout=100s
kubectl exec db -- hostname";
    fs::write(user.path("test.sh"), test).unwrap();
    run(&user, "kelson check --save scenario.yaml --record -- sh -e test.sh", 0);

    let text = fs::read_to_string(user.path("scenario.yaml")).unwrap();
    assert!(text.contains("# No step has the exec of pods/db."), "{text}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn an_operator_gets_scripted_answers_and_other_calls_give_hints() {
    let Some(user) = developer() else { return };
    fs::write(user.path("operator.sh"), CALLER).unwrap();
    fs::write(user.path("scenario.yaml"), SCRIPTED).unwrap();
    let line = format!("kelson check --operator 'sh operator.sh' --scenario scenario.yaml --faults crash {QUICK}");
    let (output, _) = run(&user, &line, 0);

    for hint in ["`dbctl` in a simulated pod has no answer", "under simulation.exec", "`GET /unknown`"] {
        assert!(output.contains(hint), "{output}");
    }
}

#[test]
fn flags_of_runs_are_refused_with_save() {
    let user = User::new();
    for flag in ["--faults crash", "--runs 3", "--fail-fast", "--timeout 1m"] {
        let (_, errors) = run(&user, &format!("kelson check --save scenario.yaml {flag}"), 2);
        assert!(errors.contains("cannot be used with"), "{errors}");
    }
}

#[test]
fn a_folder_that_is_no_project_is_refused_with_the_remedy() {
    let (_, errors) = run(&User::new(), "kelson check", 2);
    assert!(errors.contains("go to the root of a kubebuilder project, or name a --scenario"), "{errors}");
}
