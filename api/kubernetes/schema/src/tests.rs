//! The functions that borrow from their argument are written for both forms of a value.

use serde_json::{Value, json};

use crate::custom::status;
use crate::{defaults, schema, validate};

#[test]
fn the_readers_agree_with_those_of_trees() {
    let device = json!({"driver": "a", "pool": "b", "device": "c", "shareID": "d"});
    let object = json!({
        "metadata": {"annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "status": {"allocation": {"devices": {"results": [device]}}, "conditions": [{"type": "A"}, {"type": "B"}]},
    });
    let tree = kelson_tree::Value::from(&object);

    let [device] = crate::allocated_devices(&object) else { panic!("one device") };
    assert_eq!(crate::device_key(device), kelson_kinds::device_key(&kelson_kinds::allocated_devices(&tree)[0]));
    assert_eq!(status::approval_annotation(&object), kelson_kinds::custom::status::approval_annotation(&tree));
    let condition = kelson_kinds::custom::status::condition(&tree, "B").map(Value::from);
    assert_eq!(status::condition(&object, "B"), condition.as_ref());
}

#[test]
fn changes_reach_the_plain_value() {
    let ty = schema::kind("", "v1", "Pod").unwrap();
    let mut pod = json!({"spec": {"containers": [{"name": "web", "image": "nginx"}], "unknown": 1}});

    assert_eq!(validate::decode(&mut pod, ty).unwrap(), [r#"unknown field "spec.unknown""#]);
    defaults::apply(&mut pod, ty);

    assert_eq!((pod["spec"].get("unknown"), &pod["spec"]["restartPolicy"]), (None, &json!("Always")));
}
