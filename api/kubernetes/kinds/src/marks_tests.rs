//! What the parts of an object remember never changes a result, also if servers of several versions share them.

use kelson_tree::{Value, json};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::features::{FeatureGates, Gate, drop_disabled_fields};
use crate::schema::{self, Extreme, Type};
use crate::{defaults, validate};

const KINDS: [(&str, &str); 7] = [
    ("", "Pod"),
    ("", "Service"),
    ("", "Node"),
    ("", "PersistentVolumeClaim"),
    ("apps", "Deployment"),
    ("apps", "StatefulSet"),
    ("batch", "CronJob"),
];

fn settings() -> Vec<FeatureGates> {
    let oldest = FeatureGates::new(FeatureGates::OLDEST_MINOR, &Default::default()).unwrap();
    let changed = FeatureGates::DEFAULT.with_gate(Gate::PodLevelResourcesFixDefaulting, false);
    vec![FeatureGates::DEFAULT, oldest, changed.with_gate(Gate::ImageVolume, false)]
}

/// A copy that shares nothing, and so remembers nothing.
fn fresh(value: &Value) -> Value {
    kelson_tree::parse(&value.to_bytes()).unwrap()
}

/// The steps of a creation. Returns all that they report.
fn write(object: &mut Value, ty: &'static Type) -> String {
    let findings = match validate::decode_written(object, &Value::Null, ty) {
        Ok(findings) => findings,
        Err(error) => return error.0,
    };
    defaults::apply(object, ty);
    drop_disabled_fields(ty.name, object, None);
    defaults::apply(object, ty);
    let errors = validate::create(object, ty);
    defaults::remove_empty(object, &Value::Null, ty);
    format!("{findings:?} {errors:?} {:?} {object}", validate::warnings(object, None, ty))
}

/// Follows some choices down from a value.
fn part<'a>(value: &'a mut Value, choices: &[Index]) -> &'a mut Value {
    let Some((choice, rest)) = choices.split_first() else { return value };
    let count = value.as_object().map_or_else(|| value.as_array().map_or(0, Vec::len), |members| members.len());
    match value {
        Value::Object(_) if count > 0 => {
            part(value.as_object_mut().unwrap().values_mut().nth(choice.index(count)).unwrap(), rest)
        }
        Value::Array(_) if count > 0 => part(&mut value[choice.index(count)], rest),
        _ => value,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(30) })]

    #[test]
    fn remembered_results_are_those_of_a_fresh_object(
        (group, kind) in select(&KINDS[..]),
        steps in prop::collection::vec((select(settings()), prop::collection::vec(any::<Index>(), 1..8), 0..4), 2..6),
    ) {
        let ty = schema::kind(group, "v1", kind).unwrap();
        let mut stored = schema::sample(ty, Extreme::Largest);
        for (gates, choices, how) in steps {
            let mut sent = stored.clone();
            let changed = part(&mut sent, &choices);
            match how {
                0 if changed.is_array() => *changed = json!([]),
                1 if changed.is_object() => changed["unknown"] = json!(1),
                2 if changed.is_array() => *changed = json!([changed[0], changed[0]]),
                _ => *changed = Value::Null,
            }
            let expected = gates.sync_scope(|| write(&mut fresh(&sent), ty));
            // The second run meets the marks that the first has left in the shared parts.
            for _ in 0..2 {
                stored = sent.clone();
                prop_assert!(gates.sync_scope(|| write(&mut stored, ty)) == expected);
            }
        }
    }
}

#[test]
fn variables_that_name_a_file_are_checked_against_the_volumes_of_each_pod() {
    let ty = schema::kind("", "v1", "Pod").unwrap();
    let env = json!([{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "data", "path": "a", "key": "A", "optional": false}}}]);
    let errors = |source: Value| {
        let spec = json!({"containers": [{"name": "c", "image": "i", "env": env}], "volumes": [source]});
        let mut pod = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": spec});
        defaults::apply(&mut pod, ty);
        validate::create(&pod, ty).len()
    };
    assert_eq!(errors(json!({"name": "data", "emptyDir": {}})), 0);
    assert_eq!(errors(json!({"name": "data", "hostPath": {"path": "/etc"}})), 1);
}
