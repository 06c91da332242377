//! Writes that look harmless, and that kube-apiserver refuses.

use super::*;

#[tokio::test]
async fn an_update_may_not_keep_an_error_that_a_status_has_let_in() {
    let cluster = Cluster::new().await;
    let mut pod_spec = pod("a")["spec"].take();
    pod_spec["restartPolicy"] = json!("Never");
    let job = json!({"schedule": "* * * * *", "jobTemplate": {"spec": {"template": {"spec": pod_spec}}}});
    let volume = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/a"}});
    for (collection, spec, written, error) in [
        (
            "/apis/batch/v1/namespaces/default/cronjobs",
            job,
            json!({"metadata": {"finalizers": ["example.com/a", "plain"]}}),
            "metadata.finalizers[1]: Invalid value: \"plain\"",
        ),
        (
            "/api/v1/nodes",
            json!({}),
            json!({"status": {"nodeInfo": {"swap": {"capacity": -1}}}}),
            "metadata.nodeSwapStatus.capacity: Invalid value: -1",
        ),
        (
            "/api/v1/persistentvolumes",
            volume,
            json!({"metadata": {"annotations": {"volume.beta.kubernetes.io/mount-options": "ro"}}}),
            "may not specify mount options for this volume type",
        ),
    ] {
        let path = format!("{collection}/a");
        let metadata = json!({"name": "a", "finalizers": ["example.com/a"]});
        cluster.post(collection, json!({"metadata": metadata, "spec": spec})).await.ok();
        cluster.merge(&format!("{path}/status"), written).await.ok();
        let labels = json!({"metadata": {"labels": {"a": "b"}}});
        cluster.merge(&path, labels.clone()).await.fails_with(422, error);

        cluster.delete(&path, json!({})).await.ok();
        cluster.merge(&path, labels).await.ok();
        cluster.merge(&path, json!({"metadata": {"finalizers": null}})).await.ok();
        assert_eq!(cluster.get(&path).await.code, 404);
    }
}

#[tokio::test]
async fn an_empty_map_is_a_change_of_an_immutable_object() {
    let cluster = Cluster::new().await;
    for (collection, kind, name) in [(MAPS, "ConfigMap", "binaryData"), (SECRETS, "Secret", "data")] {
        let path = format!("{collection}/a");
        let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, name: {}});
        cluster.post(collection, object.clone()).await.ok();
        object["immutable"] = json!(true);
        cluster.put(&path, object.clone()).await.ok();

        let error = format!("{kind} \"a\" is invalid: {name}: Forbidden: field is immutable when `immutable` is set");
        cluster.put(&path, object).await.fails(422, &error);
        cluster.merge(&path, json!({name: {}})).await.fails(422, &error);
        let other = if kind == "Secret" { "stringData" } else { "data" };
        cluster.merge(&path, json!({"metadata": {"labels": {"a": "b"}}, other: {}})).await.ok();
        cluster.delete(&path, json!({})).await.ok();
    }
}

#[tokio::test]
async fn a_field_that_may_not_be_set_may_not_be_empty_either() {
    let cluster = Cluster::new().await;
    let templates = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates";
    let template =
        |metadata: Value| json!({"metadata": {"name": "a", "finalizers": []}, "spec": {"metadata": metadata}});
    let refused = cluster.post(templates, template(json!({"ownerReferences": []}))).await;
    refused.fails_with(422, "spec.metadata.ownerReferences: Forbidden: cannot be set");
    cluster.post(templates, template(json!({"labels": {}}))).await.ok();

    let mut with_volume = pod("a");
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"metadata": {"finalizers": []}, "spec": spec});
    with_volume["spec"]["volumes"] = json!([{"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}]);
    let refused = cluster.post(PODS, with_volume).await;
    refused.fails_with(422, "volumeClaimTemplate.metadata.finalizers: Forbidden: cannot be set");

    cluster.post(PODS, pod("a")).await.ok();
    let debug = async |name: &str, value: Value| {
        let patch = json!({"spec": {"ephemeralContainers": [{"name": "d", "image": "i", name: value}]}});
        cluster.merge(&format!("{PODS}/a/ephemeralcontainers"), patch).await
    };
    debug("ports", json!([])).await.fails_with(422, "ports: Forbidden: cannot be set");
    debug("resources", json!({"limits": {}})).await.fails_with(422, "resources: Forbidden: cannot be set");
    debug("env", json!([])).await.ok();
}

#[tokio::test]
async fn an_apply_in_json_may_not_escape_a_slash() {
    let cluster = Cluster::new().await;
    let body = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"a": "b\/c"}}"#;
    let refused = cluster.send(Method::PATCH, &format!("{MAPS}/a?fieldManager=m"), APPLY, body).await;
    refused.fails(400, "error decoding patch: error converting YAML to JSON: yaml: found unknown escape character");
    assert_eq!(cluster.send(Method::POST, MAPS, "application/json", body).await.ok()["data"]["a"], "b/c");
}
