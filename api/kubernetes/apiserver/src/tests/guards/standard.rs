//! Plugins that run by default.

use kelson_wire::kube::quota;

use super::*;

/// A quota of the namespace `default` with the status that its controller would write.
async fn limit(cluster: &Cluster, hard: Value) {
    let quotas = format!("{NAMESPACE}/resourcequotas");
    let made = cluster.post(&quotas, json!({"metadata": {"name": "few"}, "spec": {"hard": hard}})).await.ok();
    let status = json!({"status": crate::admission::initial_status(&made)});
    cluster.merge(&format!("{quotas}/few/status"), status).await.ok();
}

#[tokio::test]
async fn a_client_in_the_process_gets_no_priority_of_its_own() {
    let cluster = Cluster::new().await;
    let pod = pod_with("p", json!({"priority": 2_000_001_000}));
    assert_eq!(send_in_process(&cluster, Method::POST, PODS, pod).await, 403);
}

#[tokio::test]
async fn a_change_by_a_client_in_the_process_is_in_effect_with_its_response() {
    let cluster = Cluster::new().await;
    let labels = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}});
    assert_eq!(send_in_process(&cluster, Method::PATCH, NAMESPACE, labels).await, 200);
    let host = pod_with("host", json!({"hostNetwork": true}));
    assert_eq!(send_in_process(&cluster, Method::POST, PODS, host).await, 403);
}

#[tokio::test]
async fn no_pod_is_bound_in_a_namespace_that_ends() {
    let cluster = Cluster::new().await;
    let pods = "/api/v1/namespaces/team/pods";
    cluster.post("/api/v1/namespaces", json!({"metadata": {"name": "team"}})).await.ok();
    cluster.post(pods, pod("p")).await.ok();
    cluster.delete("/api/v1/namespaces/team", json!({})).await.ok();
    // The short way takes the pod from the cache, which a list brings up to date.
    cluster.get(pods).await.ok();
    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "p"},
        "target": {"kind": "Node", "name": "n"}});
    assert_eq!(cluster.post(&format!("{pods}/p/binding"), binding).await.code, 403);
}

#[tokio::test]
async fn quotas_count_custom_resources_of_any_name() {
    let cluster = Cluster::new().await;
    for (plural, kind) in [("things", "Thing"), ("events", "Event")] {
        let version = json!({"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object"}}});
        let definition = json!({"metadata": {"name": format!("{plural}.example.com")}, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
            "versions": [version]}});
        cluster.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await.ok();
    }
    limit(&cluster, json!({"count/things.example.com": "1", "count/events.example.com": "1"})).await;
    for (plural, kind) in [("things", "Thing"), ("events", "Event")] {
        let path = format!("/apis/example.com/v1/namespaces/default/{plural}");
        let object = |name: &str| json!({"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": name}});
        cluster.post(&path, object("a")).await.ok();
        let count = format!("count/{plural}.example.com=1");
        let message = format!(
            "{plural}.example.com \"b\" is forbidden: exceeded quota: few, requested: {count}, used: {count}, \
             limited: {count}"
        );
        cluster.post(&path, object("b")).await.fails(403, &message);
    }
}

#[tokio::test]
async fn quotas_do_not_count_reviews() {
    let cluster = Cluster::new().await;
    limit(&cluster, json!({"count/localsubjectaccessreviews.authorization.k8s.io": "0"})).await;
    let asked = json!({"namespace": "default", "verb": "get", "resource": "pods"});
    let path = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews";
    cluster.post(path, json!({"spec": {"user": "ada", "resourceAttributes": asked}})).await.ok();
}

#[test]
fn a_request_of_the_pod_does_not_hide_those_of_its_containers() {
    let cpu = |own: &str| {
        let containers = json!([{"name": "c", "resources": {"requests": {"cpu": "64"}}}]);
        let pod = json!({"spec": {"resources": {"requests": {"cpu": own}}, "containers": containers}});
        quota::usage("", "pods", &pod.into())["requests.cpu"].to_string()
    };
    assert_eq!([cpu("1m"), cpu("70")], ["64", "70"]);
}

#[test]
fn a_pod_with_the_longest_grace_period_still_counts() {
    let metadata = json!({"deletionTimestamp": "2020-01-01T00:00:00Z", "deletionGracePeriodSeconds": i64::MAX});
    assert!(quota::usage("", "pods", &json!({"metadata": metadata, "spec": {}}).into()).contains_key("pods"));
}

#[tokio::test]
async fn a_mirror_pod_names_no_secret_in_any_volume() {
    let cluster = Cluster::with(Config::default()).await;
    let volumes = json!([{"name": "v", "csi": {"driver": "d", "nodePublishSecretRef": {"name": "s"}}}]);
    let mut mirror = pod_with("m", json!({"nodeName": "n", "volumes": volumes}));
    mirror["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "1"});
    cluster.post(PODS, mirror).await.fails(403, "pods \"m\" is forbidden: a mirror pod may not reference secrets");
}

#[tokio::test]
async fn the_overhead_of_a_runtime_is_compared_by_value() {
    let cluster = Cluster::new().await;
    let class = json!({"metadata": {"name": "vm"}, "handler": "vm", "overhead": {"podFixed": {"memory": "1Ki"}}});
    cluster.post("/apis/node.k8s.io/v1/runtimeclasses", class).await.ok();
    let with = |name, memory: &str| pod_with(name, json!({"runtimeClassName": "vm", "overhead": {"memory": memory}}));
    cluster.post(PODS, with("same", "1024")).await.ok();
    assert_eq!(cluster.post(PODS, with("other", "1000")).await.code, 403);
}

#[tokio::test]
async fn an_init_container_is_resized_only_on_a_node_that_declares_it() {
    let cluster = Cluster::new().await;
    let status = json!({"allocatable": {"cpu": "8", "memory": "8Gi"}});
    cluster.post("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status})).await.ok();
    let init = |cpu: &str| json!([{"name": "i", "image": "i", "resources": {"requests": {"cpu": cpu}}}]);
    cluster.post(PODS, pod_with("p", json!({"nodeName": "n", "initContainers": init("1")}))).await.ok();
    let resize = async || {
        // Admission reads the node from the cache, which a list brings up to date.
        cluster.get("/api/v1/nodes").await.ok();
        cluster.merge(&format!("{PODS}/p/resize"), json!({"spec": {"initContainers": init("2")}})).await
    };
    let feature = "InPlacePodVerticalScalingInitContainers";
    let message = format!(
        "pods \"p\" is forbidden: pod update requires features {feature} which are not available on node \"n\""
    );
    resize().await.fails(403, &message);
    let mut patch = json!({"spec": {"initContainers": init("1")}});
    patch["spec"]["initContainers"][0]["resources"]["limits"] = json!({});
    cluster.merge(&format!("{PODS}/p/resize"), patch.clone()).await.ok();
    patch["spec"]["containers"] = pod("p")["spec"]["containers"].take();
    patch["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "1"}});
    cluster.merge(&format!("{PODS}/p/resize"), patch).await.fails(403, &message);
    cluster.merge("/api/v1/nodes/n/status", json!({"status": {"declaredFeatures": [feature]}})).await.ok();
    resize().await.ok();
}

#[tokio::test]
async fn a_host_process_counts_as_privileged() {
    let cluster = Cluster::with(Config { allows_privileged: false, ..Config::without_controllers() }).await;
    let context = json!({"windowsOptions": {"hostProcess": true}});
    let message = "Pod \"p\" is invalid: spec: Forbidden: hostProcess containers are disallowed by cluster policy";
    let pod = pod_with("p", json!({"hostNetwork": true, "securityContext": context}));
    cluster.post(PODS, pod).await.fails(422, message);
}
