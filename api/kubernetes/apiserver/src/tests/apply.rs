//! Server-side apply.

use super::*;

impl Cluster {
    async fn apply(&self, path: &str, manager: &str, config: &Value) -> Reply {
        let separator = if path.contains('?') { '&' } else { '?' };
        self.send(Method::PATCH, &format!("{path}{separator}fieldManager={manager}"), APPLY, config.to_string()).await
    }
}

fn map(data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m"}, "data": data})
}

fn managers(object: &Value) -> Vec<String> {
    let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    entries
        .map(|entry| format!("{} {}", entry["manager"].as_str().unwrap(), entry["operation"].as_str().unwrap()))
        .collect()
}

#[tokio::test]
async fn managers_share_an_object() {
    let cluster = Cluster::new().await;
    let path = format!("{MAPS}/m");
    let created = cluster.apply(&path, "one", &map(json!({"a": "1", "b": "1"}))).await;
    assert_eq!(created.code, 201);
    let entry = &created.ok()["metadata"]["managedFields"][0];
    assert_eq!(entry["fieldsV1"], json!({"f:data": {"f:a": {}, "f:b": {}}}));
    let again = cluster.apply(&path, "one", &map(json!({"a": "1", "b": "1"}))).await.ok();
    let applied = cluster.apply(&path, "two", &map(json!({"c": "2"}))).await.ok();
    assert_eq!(applied["data"], json!({"a": "1", "b": "1", "c": "2"}));
    assert_ne!(applied["metadata"]["resourceVersion"], again["metadata"]["resourceVersion"]);
    // What a manager no longer applies goes, unless another one has it.
    let applied = cluster.apply(&path, "one", &map(json!({"a": "1"}))).await.ok();
    assert_eq!(applied["data"], json!({"a": "1", "c": "2"}));

    let refused = cluster.apply(&path, "two", &map(json!({"a": "2", "c": "2"}))).await;
    let body = refused.fails(409, "Apply failed with 1 conflict: conflict with \"one\": .data.a");
    assert_eq!(body["details"]["causes"][0]["reason"], "FieldManagerConflict");
    let forced = cluster.apply(&format!("{path}?force=true"), "two", &map(json!({"a": "2", "c": "2"}))).await.ok();
    assert_eq!((&forced["data"]["a"], managers(&forced)), (&json!("2"), vec!["two Apply".to_string()]));

    let merged = cluster.merge(&format!("{path}?fieldManager=hand"), json!({"data": {"a": "3"}})).await.ok();
    assert_eq!(managers(&merged), ["two Apply", "hand Update"]);
    assert!(cluster.apply(&path, "two", &map(json!({"a": "2"}))).await.code == 409);
}

#[tokio::test]
async fn lists_merge_by_their_keys() {
    let cluster = Cluster::new().await;
    let container = |name: &str, image: &str| json!({"name": name, "image": image});
    let deployment = |containers: Value| {
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "d"}, "spec": {
            "selector": {"matchLabels": {"a": "b"}},
            "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": containers}},
        }})
    };
    let path = "/apis/apps/v1/namespaces/default/deployments";
    cluster.post(path, deployment(json!([container("a", "1"), container("b", "1")]))).await.ok();
    let path = &format!("{path}/d");
    let refused = cluster.apply(path, "x", &deployment(json!([container("a", "2")]))).await;
    assert_eq!(refused.code, 409, "{}", refused.body);
    assert!(refused.body["message"].as_str().unwrap().contains("\"unknown\" using apps/v1"));
    let forced = format!("{path}?force=true");
    let applied =
        cluster.apply(&forced, "x", &deployment(json!([container("c", "1"), container("a", "2")]))).await.ok();
    let images = |object: &Value| {
        let containers = object["spec"]["template"]["spec"]["containers"].as_array().unwrap().iter();
        containers.map(|one| format!("{}:{}", one["name"], one["image"]).replace('"', "")).collect::<Vec<_>>()
    };
    assert_eq!(images(&applied), ["c:1", "a:2", "b:1"]);
    let applied = cluster.apply(path, "x", &deployment(json!([container("a", "2")]))).await.ok();
    assert_eq!(images(&applied), ["a:2", "b:1"]);
    let again = cluster.apply(path, "x", &deployment(json!([container("a", "2")]))).await.ok();
    assert_eq!(again["metadata"]["resourceVersion"], applied["metadata"]["resourceVersion"]);
    let mut wrong = deployment(json!([]));
    wrong["spec"]["nothing"] = json!(1);
    let refused = cluster.apply(path, "x", &wrong).await;
    let message = "failed to create typed patch object (/d; apps/v1, Kind=Deployment): .spec.nothing: field not \
                   declared in schema";
    refused.fails(500, message);
}

#[tokio::test]
async fn the_number_of_replicas_can_be_applied() {
    let cluster = Cluster::new().await;
    let pod = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": pod});
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    cluster.post(deployments, json!({"metadata": {"name": "web"}, "spec": spec})).await.ok();
    let scale = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 3}}).to_string();
    let apply = async |manager: &str, scale: &str| {
        let path = format!("{deployments}/web/scale?fieldManager={manager}");
        cluster.send(Method::PATCH, &path, APPLY, scale.to_string()).await
    };
    assert_eq!(apply("a", &scale).await.code, 409, "the creator has set the number");
    let applied = apply("a&force=true", &scale).await.ok();
    assert_eq!((&applied["kind"], &applied["spec"]["replicas"]), (&json!("Scale"), &json!(3)));
    let managers = cluster.get(&format!("{deployments}/web")).await.ok()["metadata"]["managedFields"].clone();
    let own = managers.as_array().unwrap().iter().find(|entry| entry["manager"] == "a").unwrap();
    assert_eq!((&own["subresource"], &own["fieldsV1"]), (&json!("scale"), &json!({"f:spec": {"f:replicas": {}}})));
    assert_eq!(apply("b", "{apiVersion: apps/v1, kind: Deployment}").await.code, 400);
}

#[tokio::test]
async fn an_update_of_a_scale_without_a_change_frees_the_replicas_for_an_apply() {
    let cluster = Cluster::new().await;
    let pod = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": pod});
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    cluster.post(deployments, json!({"metadata": {"name": "web"}, "spec": spec})).await.ok();
    let apply = async || {
        let config = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 3}}";
        cluster.send(Method::PATCH, &format!("{deployments}/web?fieldManager=a"), APPLY, config.to_string()).await.code
    };
    assert_eq!(apply().await, 409);
    cluster.merge(&format!("{deployments}/web/scale"), json!({"spec": {"replicas": 1}})).await.ok();
    assert_eq!(apply().await, 200);
}
