//! Resources with several versions, and objects in protobuf.

use super::*;

#[tokio::test]
async fn autoscalers_and_events_have_two_versions() {
    let cluster = Cluster::new().await;
    let scalers = |version: &str| format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers");
    let body = json!({
        "metadata": {"name": "a"},
        "spec": {"maxReplicas": 3, "targetCPUUtilizationPercentage": 50,
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}},
    });
    let created = cluster.post(&scalers("v1"), body).await.ok();
    assert_eq!(created["spec"]["targetCPUUtilizationPercentage"], 50);
    assert_eq!(created["apiVersion"], "autoscaling/v1");
    let other = cluster.get(&format!("{}/a", scalers("v2"))).await.ok();
    assert_eq!(other["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"], 50);
    let patched = cluster.merge(&format!("{}/a", scalers("v1")), json!({"spec": {"maxReplicas": 4}})).await.ok();
    assert_eq!(patched["spec"]["maxReplicas"], 4);
    let stored = cluster.stored("/registry/horizontalpodautoscalers/default/a").await.unwrap();
    assert_eq!((&stored["apiVersion"], &stored["spec"]["maxReplicas"]), (&json!("autoscaling/v2"), &json!(4)));

    let event = json!({
        "metadata": {"name": "e"}, "regarding": {"kind": "Pod", "name": "p", "namespace": "default"}, "note": "hello",
        "reason": "Test", "type": "Normal", "action": "Run", "eventTime": "2026-01-01T00:00:00.000000Z",
        "reportingController": "example.com/test", "reportingInstance": "i",
    });
    cluster.post("/apis/events.k8s.io/v1/namespaces/default/events", event).await.ok();
    let core = cluster.get("/api/v1/namespaces/default/events/e").await.ok();
    assert_eq!((&core["message"], &core["involvedObject"]["name"]), (&json!("hello"), &json!("p")));
    let listed = cluster.get("/apis/events.k8s.io/v1/events?fieldSelector=regarding.name%3Dp").await.ok();
    assert_eq!(listed["items"][0]["note"], "hello");
    // The old field that names the source is empty.
    let listed = cluster.get("/api/v1/events?fieldSelector=source%3Dexample.com/test").await.ok();
    assert_eq!(listed["items"][0]["message"], "hello");
}

#[tokio::test]
async fn the_new_version_of_events_has_stricter_rules() {
    let cluster = Cluster::new().await;
    let new = "/apis/events.k8s.io/v1/namespaces/default/events";
    let core = "/api/v1/namespaces/default/events";
    let mut event = json!({
        "metadata": {"name": "e"}, "regarding": {"kind": "Pod", "name": "p", "namespace": "default"}, "note": "hello",
        "reason": "Test", "action": "Run", "eventTime": "2026-01-01T00:00:00.000000Z",
        "reportingController": "example.com/test", "reportingInstance": "i", "type": "Odd",
    });
    let refusal = |cause: &str| format!("Event.events.k8s.io \"e\" is invalid: {cause}");
    cluster.post(new, event.clone()).await.fails(422, &refusal("type: Invalid value: \"\": has invalid value: Odd"));
    event["type"] = "Normal".into();
    cluster.post(new, event).await.ok();
    let series = json!({"series": {"count": 2, "lastObservedTime": "2026-01-01T00:01:00.000000Z"}});
    cluster.merge(&format!("{new}/e"), series).await.ok();
    let changed = cluster.merge(&format!("{new}/e"), json!({"note": "bye"})).await;
    changed.fails(422, &refusal("message: Invalid value: \"bye\": field is immutable"));
    cluster.merge(&format!("{core}/e"), json!({"message": "bye", "series": {"count": null}})).await.ok();
    assert_eq!(cluster.get(&format!("{new}/e")).await.ok()["series"]["count"], 0);
}

#[tokio::test]
async fn an_apply_in_another_version_keeps_a_released_field_that_is_always_present() {
    let cluster = Cluster::new().await;
    let scalers = |version: &str| format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers");
    let spec =
        json!({"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}});
    cluster.post(&scalers("v2"), json!({"metadata": {"name": "a"}, "spec": spec})).await.ok();
    for (version, status) in [("v2", json!({"desiredReplicas": 3})), ("v1", json!({"currentReplicas": 2}))] {
        let config = json!({"apiVersion": format!("autoscaling/{version}"), "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "a"}, "status": status});
        let path = format!("{}/a/status?fieldManager=m", scalers(version));
        let applied = cluster.send(Method::PATCH, &path, "application/apply-patch+yaml", config.to_string()).await;
        assert_eq!(applied.ok()["status"]["desiredReplicas"], 3);
    }
}

#[tokio::test]
async fn objects_lists_and_watches_come_in_protobuf() {
    let cluster = Cluster::new().await;
    cluster.post(PODS, pod("p")).await.ok();
    let json = cluster.get(&format!("{PODS}/p")).await.ok();
    let one = cluster.get_as(&format!("{PODS}/p"), PROTOBUF).await;
    assert_eq!(one.headers["content-type"], PROTOBUF);
    assert_eq!(crate::protobuf::decode(&one.text).unwrap(), json);
    let list = cluster.get_as(PODS, &format!("{PROTOBUF}, application/json")).await;
    let mut list = crate::protobuf::decode(&list.text).unwrap();
    assert_eq!((&list["kind"], &list["items"][0]["spec"]), (&json!("PodList"), &json["spec"]));
    assert!(list["metadata"]["resourceVersion"].take().is_string());

    // A value as kube-apiserver stores it.
    let encoded = crate::protobuf::encode(&cluster.stored("/registry/pods/default/p").await.unwrap()).unwrap();
    let key = Bytes::from_static(b"/registry/pods/default/p");
    let now = cluster.store.get(key.clone()).await.unwrap().object.unwrap().mod_revision;
    cluster.store.put(key, encoded.into(), now, 0).await.unwrap();
    let read = cluster.get(&format!("{PODS}/p")).await.ok();
    assert_eq!((&read["spec"], &read["status"]), (&json["spec"], &json["status"]));
    let labelled = cluster.merge(&format!("{PODS}/p"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    assert_eq!(labelled["metadata"]["labels"]["a"], "b");
    assert_eq!(cluster.get(PODS).await.ok()["items"][0]["metadata"]["labels"]["a"], "b");
    cluster.delete(&format!("{PODS}/p"), json!({})).await.ok();
}

#[tokio::test]
async fn every_resource_is_served() {
    let cluster = Cluster::new().await;
    for entry in crate::registry::builtin() {
        let resource = &entry.resource;
        if resource.unstored || resource.strategy.beta.is_some() {
            continue;
        }
        let root = if resource.group.is_empty() { "/api".to_string() } else { format!("/apis/{}", resource.group) };
        let listed = cluster.get(&format!("{root}/{}/{}", resource.version, resource.plural)).await.ok();
        assert_eq!(listed["kind"], resource.list_kind.as_str());
    }
}

#[tokio::test]
async fn an_older_release_serves_what_it_had() {
    let served = async |minor: u32| {
        let config = Config { version: (1, minor, 0), ..Config::default() };
        let cluster = Cluster::with(config).await;
        assert_eq!(cluster.get("/version").await.ok()["minor"], minor.to_string());
        let group = cluster.get("/apis/admissionregistration.k8s.io/v1").await.ok();
        let names = group["resources"].as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap().to_owned());
        let names: Vec<String> = names.collect();
        let listed = cluster.get("/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies").await.code;
        (names.iter().any(|name| name == "mutatingadmissionpolicies"), listed.as_u16())
    };
    assert_eq!(served(35).await, (false, 404));
    assert_eq!(served(36).await, (true, 200));
}

#[tokio::test]
async fn slices_are_selected_by_their_pool_from_1_37_on() {
    let path = "/apis/resource.k8s.io/v1/resourceslices?fieldSelector=spec.pool.name=a";
    Cluster::of_version(36, false).await.get(path).await.fails_with(400, "spec.pool.name");
    Cluster::of_version(37, false).await.get(path).await.ok();
}
