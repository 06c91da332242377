//! Writes whose result depends on what decoding, defaulting or a conversion would hide.

use super::*;

#[tokio::test]
async fn an_empty_time_is_refused_unless_the_stored_object_has_one() {
    let cluster = Cluster::new().await;
    let lease = |time: &str| json!({"metadata": {"name": "l"}, "spec": {"renewTime": time}});
    let refused = |reply: Reply, code: u16| {
        let why = r#"parsing time "" as "2006-01-02T15:04:05.000000Z07:00""#;
        assert!(reply.code == code && reply.body["message"].as_str().unwrap().contains(why), "{}", reply.body);
    };
    refused(cluster.post(LEASES, lease("")).await, 400);
    cluster.post(LEASES, lease("2026-01-01T00:00:00.000000Z")).await.ok();
    let path = format!("{LEASES}/l");
    refused(cluster.put(&path, lease("")).await, 400);
    refused(cluster.merge(&path, lease("")).await, 422);

    let key = "/registry/leases/default/l";
    let store_empty = |lease: &mut Value| lease["spec"]["renewTime"] = "".into();
    let mut echo = lease("");
    echo["metadata"]["resourceVersion"] = rewrite(&cluster, key, store_empty).await.to_string().into();
    assert_eq!(cluster.put(&path, echo).await.ok()["spec"], json!({}));
    rewrite(&cluster, key, store_empty).await;
    let patched = cluster.merge(&path, json!({"spec": {"holderIdentity": "a"}})).await.ok();
    assert_eq!(patched["spec"], json!({"holderIdentity": "a"}));
}

#[tokio::test]
async fn only_a_job_without_labels_gets_the_generated_ones() {
    let cluster = Cluster::new().await;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let spec = json!({"template": {"metadata": {"labels": {"a": "b"}}, "spec": pod}});
    for (metadata, count) in [(json!({"name": "none"}), 5), (json!({"name": "same", "labels": {"a": "b"}}), 1)] {
        let job = json!({"metadata": metadata, "spec": spec});
        let created = cluster.post("/apis/batch/v1/namespaces/default/jobs", job).await.ok();
        assert_eq!(created["metadata"]["labels"].as_object().unwrap().len(), count, "{metadata}");
    }
}

#[tokio::test]
async fn a_limit_range_without_a_name_gets_one() {
    let cluster = Cluster::new().await;
    let path = "/api/v1/namespaces/default/limitranges";
    let created = cluster.post(path, json!({"spec": {"limits": []}})).await.ok();
    let name = created["metadata"]["name"].as_str().unwrap();
    assert_eq!(cluster.get(&format!("{path}/{name}")).await.ok()["spec"], json!({"limits": null}));
}

#[tokio::test]
async fn an_empty_list_in_a_network_policy_counts_as_a_generation() {
    let cluster = Cluster::new().await;
    let policies = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
    cluster.post(policies, json!({"metadata": {"name": "p"}, "spec": {}})).await.ok();
    for (patch, generation) in [(json!({"metadata": {"labels": {}}}), 1), (json!({"spec": {"ingress": []}}), 2)] {
        let patched = cluster.merge(&format!("{policies}/p"), patch).await.ok();
        assert_eq!(patched["metadata"]["generation"], generation);
    }
}

#[tokio::test]
async fn a_json_patch_finds_the_members_that_upstream_has_as_null() {
    let cluster = Cluster::new().await;
    let roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
    cluster.post(roles, json!({"metadata": {"name": "r"}})).await.ok();
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
    let patch = json!([{"op": "remove", "path": "/rules"}, {"op": "add", "path": "/rules", "value": rules}]);
    let patched =
        cluster.send(Method::PATCH, &format!("{roles}/r"), "application/json-patch+json", patch.to_string()).await;
    assert_eq!(patched.ok()["rules"], rules);
}

#[tokio::test]
async fn an_unknown_field_is_not_also_a_duplicate_and_the_core_group_may_be_named() {
    let cluster = Cluster::new().await;
    let body = r#"{"apiVersion": "/v1", "metadata": {"name": "a"}, "x": {"y": 1, "y": 1}, "x": 1}"#;
    let path = "/api/v1/namespaces/default/configmaps?fieldValidation=Strict";
    let why = r#"ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: unknown field "x""#;
    cluster.send(Method::POST, path, "application/json", body).await.fails(400, why);
}

#[tokio::test]
async fn a_claim_with_only_the_old_name_of_its_source_can_be_updated() {
    let cluster = Cluster::new().await;
    let claims = "/api/v1/namespaces/default/persistentvolumeclaims";
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}});
    cluster.post(claims, json!({"metadata": {"name": "c"}, "spec": spec})).await.ok();
    let source = json!({"apiGroup": null, "kind": "PersistentVolumeClaim", "name": "other"});
    let key = "/registry/persistentvolumeclaims/default/c";
    rewrite(&cluster, key, |claim| claim["spec"]["dataSource"] = source.clone()).await;
    let patched = cluster.merge(&format!("{claims}/c"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    assert_eq!(patched["spec"]["dataSourceRef"]["name"], "other");
}
