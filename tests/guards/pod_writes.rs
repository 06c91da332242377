//! No subresource changes a pod in a way that an update may not.

use serde_json::{Value, json};

use super::{create, get};
use crate::apiserver::Plane;
use crate::kubectl::Kubectl;

const POD: &str = "/api/v1/namespaces/default/pods/web";
const BINDING: &str = "/api/v1/namespaces/default/pods/web/binding";
/// More than half of the bytes that the annotations of an object may have.
const LARGE: usize = 140 << 10;

fn check_version(minor: u32) {
    let plane = Plane::with(&[format!("--emulated-version=1.{minor}")]);
    let Some(kubectl) = Kubectl::new(&plane.kubeconfig) else { return };
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "annotations": {"first": "x".repeat(LARGE)}},
        "spec": {"containers": [{"name": "main", "image": "nginx"}]},
    });
    create(&kubectl, &pod.to_string());
    let file = plane.folder.path().join("body.json").display().to_string();
    let bind = |path: &str, mut metadata: Value, node: &str| {
        metadata["name"] = "web".into();
        std::fs::write(&file, json!({"metadata": metadata, "target": {"name": node}}).to_string()).unwrap();
        kubectl.run(&["create", "--raw", path, "-f", &file])
    };

    let fixed = json!({"annotations": {
        "kubernetes.io/config.mirror": "yes", "container.apparmor.security.beta.kubernetes.io/main": "unconfined",
    }});
    for (path, metadata, node, error) in [
        (BINDING, fixed.clone(), "a", "may not add mirror pod annotation"),
        ("/api/v1/namespaces/default/bindings", fixed.clone(), "a", "may not add AppArmor annotations"),
        (BINDING, json!({"annotations": {"controller.kubernetes.io/pod-deletion-cost": "x"}}), "a", "32bit integer"),
        (BINDING, json!({"annotations": {"second": "x".repeat(LARGE)}}), "a", "Too long"),
        (BINDING, json!({"labels": {"a": "b,c"}}), "a", "metadata.labels"),
        (BINDING, json!({}), "a/proxy", "target.name"),
    ] {
        let (is_bound, output) = bind(path, metadata, node);
        assert!(!is_bound && output.contains(error), "{error}: {output}");
    }

    let annotations = json!({"note": "yes", "pod.beta.kubernetes.io/init-containers": "[]"});
    let (is_bound, output) = bind(BINDING, json!({"annotations": annotations, "labels": {"zone": "a"}}), "a");
    assert!(is_bound, "{output}");

    let mut changed = get(&kubectl, POD);
    changed["metadata"] = fixed;
    changed["metadata"]["name"] = "web".into();
    std::fs::write(&file, changed.to_string()).unwrap();
    for (subresource, ignores_metadata) in [("status", false), ("resize", true), ("ephemeralcontainers", true)] {
        let path = format!("{POD}/{subresource}");
        let (is_accepted, output) = kubectl.run(&["replace", "--validate=false", "--raw", &path, "-f", &file]);
        assert_eq!(is_accepted, ignores_metadata, "{subresource}: {output:.500}");
    }

    let metadata = get(&kubectl, POD)["metadata"].take();
    assert_eq!(Vec::from_iter(metadata["annotations"].as_object().unwrap().keys()), ["first", "note"]);
    assert_eq!(metadata["labels"]["zone"], "a");
}

#[test]
fn subresources_keep_the_fixed_annotations_of_a_pod_in_1_33() {
    check_version(33);
}

#[test]
fn subresources_keep_the_fixed_annotations_of_a_pod_in_1_36() {
    check_version(36);
}

#[test]
fn subresources_keep_the_fixed_annotations_of_a_pod_in_1_37() {
    check_version(37);
}
