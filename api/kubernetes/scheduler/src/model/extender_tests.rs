//! The timing of attempts with extenders, on the model's clock. No request is sent.

use kelson_wire::kube::Delta;
use serde_json::{Value, json};

use super::*;
use crate::configuration::{KIND, VERSION, read_extended};
use crate::settings::Settings;

fn added<T: serde::de::DeserializeOwned>(object: &Value) -> Delta<T> {
    Delta { old: None, new: Some(Arc::new(serde_json::from_str(&object.to_string()).unwrap())) }
}

/// Each node has room for one pod.
fn model(nodes: usize) -> Model {
    let extender = json!({"urlPrefix": "http://extender.invalid", "filterVerb": "f", "preemptVerb": "p",
        "managedResources": [{"name": "a.b/c", "ignoredByScheduler": true}]});
    let file = json!({"apiVersion": VERSION, "kind": KIND, "extenders": [extender]});
    let (file, extensions) = read_extended(file, |text| Err(text.into())).unwrap();
    let settings = Settings::from_file(&file, extensions);
    let mut model = Model::configured(&settings, settings.new_metrics());
    for name in (0..nodes).map(|at| at.to_string()) {
        model.node_changed(&added(&json!({"metadata": {"name": name}, "status": {"allocatable": {"pods": "1"}}})), 0);
    }
    model
}

fn see(model: &mut Model, name: &str, spec: Value) {
    model.pod_changed(&added(&json!({"metadata": {"name": name, "uid": name}, "spec": spec})), 0);
}

fn managed() -> Value {
    json!({"priority": 9, "containers": [{"resources": {"limits": {"a.b/c": "1"}}}]})
}

fn ask(model: &mut Model) -> Question {
    see(model, "managed", managed());
    assert!(model.schedule(100, 0).bindings.is_empty());
    model.begin_consultations(0).questions.remove(0)
}

fn answer(is_accepted: bool) -> Answer {
    let mut advice = kelson_sched::NodeAdvice::default();
    if is_accepted {
        advice.accept("0".into())
    } else {
        advice.reject("0".into(), "no".into())
    }
    Answer::Nodes(Verdicts { advice: Arc::new(advice), rejected: usize::from(!is_accepted), unresolvable: 0 })
}

#[test]
fn lower_priorities_wait_for_a_fast_extender_only() {
    for is_fast in [true, false] {
        let mut model = model(2);
        see(&mut model, "low", json!({}));
        let lane = ask(&mut model).lane;
        if is_fast {
            assert_eq!(model.extenders_answered(lane, answer(true), 5).bindings.len(), 1);
        }
        assert_eq!(model.schedule(100, if is_fast { 5 } else { 100 }).bindings.len(), 1);
    }
}

#[test]
fn an_update_during_a_question_causes_a_new_attempt_after_a_whole_backoff() {
    let mut model = model(1);
    let lane = ask(&mut model).lane;
    see(&mut model, "managed", managed());
    model.extenders_answered(lane, answer(false), 3_000);
    model.shorten_backoffs();
    assert_eq!(model.next_wake(), Some(4_000));
}

#[test]
fn further_nodes_are_offered_after_a_veto() {
    let mut model = model(120);
    (0..120).for_each(|at| see(&mut model, &at.to_string(), json!({"nodeName": at.to_string()})));
    let lane = ask(&mut model).lane;
    let second = model.extenders_answered(lane, Answer::Victims(Vec::new()), 0).questions.remove(0);
    let Subject::Victims(rest) = second.subject else { panic!("victims") };
    assert_eq!(rest.len(), 20);
    model.extenders_answered(second.lane, Answer::Victims(rest[19..].to_vec()), 0);
    assert_eq!(model.next_eviction().unwrap().node, rest[19].node);
}
