use std::path::Path;

use proptest::prelude::*;
use serde_json::json;

use super::Scenario;
use super::actions::check_object;

const FULL: &str = "namespace: shop
steps:
- apply: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
- wait: {object: cm/a, condition: Ready}
  timeout: 5s
- {delete: cm/a, settle: false, namespace: other}
- patch: {object: deploy.apps/b, json: []}
- {run: 'true', name: last}
";

fn parse(text: &str) -> anyhow::Result<Scenario> {
    Scenario::parse(text, Path::new("/nowhere"))
}

#[test]
fn states_are_compared_after_steps_that_settle_and_precede_no_wait() {
    let scenario = parse(FULL).unwrap();
    let compared = (0..=5).filter(|step| scenario.has_checkpoint(*step)).map(|step| scenario.label(step));
    let expected = [
        "start of the operator",
        "step 2: wait for cm/a (apply configmap/a)",
        "step 4: patch deploy.apps/b",
        "step 5: last",
    ];
    assert_eq!(Vec::from_iter(compared), expected);
    assert_eq!([1, 5].map(|step| scenario.next_action(step)), [Some(3), None]);
    assert_eq!([1, 2].map(|at| &scenario.steps[at].namespace), ["shop", "other"]);
}

#[test]
fn each_case_continues_the_common_steps_and_only_the_first_has_faults_in_them() {
    let text = "nodes: 1\nsteps: [run: a]\ncases: [{name: p, steps: [run: b]}, {name: q, steps: [run: c, run: d]}]";
    let cases = parse(text).unwrap().cases;
    let steps = |scenario: &Scenario| Vec::from_iter(scenario.steps.iter().map(ToString::to_string));
    assert_eq!(steps(&cases[1].scenario), ["run a", "run c", "run d"]);
    assert_eq!([0, 1].map(|at| cases[at].scenario.first_step_with_faults), [0, 2]);

    let flat = parse(&cases[1].text).unwrap();
    assert_eq!((steps(&flat), flat.nodes, flat.cases.len()), (steps(&cases[1].scenario), 1, 0));
}

#[test]
fn separators_and_variables_without_quotes_are_accepted() {
    let scenario = parse("---\nsteps: [run: a]\noperator: {env: {A: false, B: 1}}\n---\n# end\n").unwrap();
    assert_eq!(Vec::from_iter(scenario.operator.env.values()), ["false", "1"]);
}

#[test]
fn a_mistake_is_named_with_its_line() {
    for (added, expected) in [
        ("node: 1", "line 3: node: unknown key; use nodes,"),
        ("nodes: -1", "line 3: nodes: must be a number"),
        ("kubernetesVersion: 1.35", "line 3: kubernetesVersion: must be in quotes"),
        ("operator: {container: a}", "line 3: operator: `container` needs `pod`"),
        ("ignore:\n- {knid: Pod}", "line 4: ignore: unknown field `knid`"),
        ("- aply: a", "line 3: steps: unknown field `aply`"),
        ("- apply: a.yaml", "line 3: steps: apply: /nowhere/a.yaml does not exist"),
        ("- apply: {kind: Pod}", "needs apiVersion, kind and metadata.name"),
        ("- {run: a, delete: a/b}", "exactly one of apply"),
        ("- delete: web", "must be KIND/NAME"),
        ("- patch: {object: a/b}", "exactly one of merge"),
        ("- patch: {object: a/b, version: apps/v1, json: []}", "without the group"),
        ("- wait: {object: a/b, absent: true, condition: Ready}", "`absent` excludes"),
        ("- {run: a, timeout: 0s}", "greater than zero"),
        ("- {run: a, settle: false}", "line 3: steps: the final state"),
        ("- {run: a, timeout: 30}", "missing unit"),
        ("- run: ''", "`run` is empty"),
        ("- wait: {object: a/b, condition: }", "`condition` is empty"),
        ("cases:\n- {name: a, steps: []}", "line 4: cases: a case needs at least one step"),
        ("cases:\n- {name: a, steps: [run: a, delete: b]}", "line 4: cases: step 2 of the case: delete"),
        ("cases:\n- {name: a, steps: [run: a]}\n- {name: a, steps: [run: b]}", "line 5: cases: an earlier case"),
        ("cases: [{name: a, steps: [{run: a, settle: false}]}]", "the final state"),
        ("steps: []", "already set"),
        ("---\nkind: Pod", "one YAML document"),
    ] {
        let error = format!("{:#}", parse(&format!("steps:\n- run: a\n{added}")).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_wait_needs_its_fields_and_a_condition_of_the_current_generation() {
    let conditions =
        json!([{"type": "Ready", "status": "True"}, {"type": "Old", "status": "True", "observedGeneration": 1}]);
    let object = json!({"metadata": {"generation": 2}, "status": {"size": 3, "conditions": conditions}});
    for (mut wait, is_met) in [
        (json!({}), true),
        (json!({"absent": true}), false),
        (json!({"condition": "ready"}), true),
        (json!({"condition": "Ready=False"}), false),
        (json!({"condition": "Old"}), false),
        (json!({"fields": {"status": {"size": 3, "failed": 0, "conditions": [{"type": "Old"}]}}}), true),
        (json!({"fields": {"status": {"size": 0}}}), false),
        (json!({"fields": {"status": {"conditions": []}}}), false),
    ] {
        wait["object"] = "a/b".into();
        assert_eq!(check_object(&serde_json::from_value(wait.clone()).unwrap(), &object).is_ok(), is_met, "{wait}");
    }
}

proptest! {
    #[test]
    fn a_damaged_scenario_causes_no_panic(at in 0..FULL.len(), cut in 0..20_usize, added in "[-:{}\\[\\]&*a1é \n]{0,6}") {
        let _ = parse(&[&FULL[..at], &added, FULL.get(at + cut..).unwrap_or_default()].concat());
    }
}
