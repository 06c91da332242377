//! EndpointSlices and Endpoints.

use super::*;

fn service() -> Value {
    json!({"metadata": {"name": "web"}, "spec": {
        "selector": {"app": "web"}, "ports": [{"name": "http", "port": 80, "targetPort": "http"}],
    }})
}

fn addresses(endpoints: &Value, field: &str) -> usize {
    let subsets = endpoints["subsets"].as_array().into_iter().flatten();
    subsets.filter_map(|subset| subset[field].as_array()).map(Vec::len).sum()
}

fn of_web(slices: &[Value]) -> Vec<Value> {
    slices.iter().filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == "web").cloned().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_leads_to_its_ready_pods() {
    let cluster = Cluster::start(2).await;
    let made = cluster.create(&Gvr::SERVICES, service()).await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(130)).await;
    let full = |slices: &[Value]| {
        let web = of_web(slices);
        let all: Vec<_> =
            web.iter().flat_map(|slice| slice["endpoints"].as_array().cloned().unwrap_or_default()).collect();
        all.len() == 130 && all.iter().all(|each| each["conditions"]["ready"] == true)
    };
    let slices = of_web(&cluster.until_list(&Gvr::ENDPOINT_SLICES, full).await);
    assert!(slices.iter().all(|slice| slice["endpoints"].as_array().unwrap().len() <= 100));
    assert_eq!(slices[0]["ports"], json!([{"name": "http", "protocol": "TCP", "port": 8080}]));
    assert_eq!(slices[0]["metadata"]["ownerReferences"][0]["uid"], made["metadata"]["uid"]);
    assert_eq!(slices[0]["endpoints"][0]["zone"], "z1");
    assert_eq!(slices[0]["endpoints"][0]["targetRef"]["kind"], "Pod");
    cluster.until(&Gvr::ENDPOINTS, "web", |found| addresses(found, "addresses") == 130).await;
    cluster.patch(&Gvr::DEPLOYMENTS, "web", json!({"spec": {"replicas": 2}})).await;
    cluster.until(&Gvr::ENDPOINTS, "web", |found| addresses(found, "addresses") == 2).await;
    cluster
        .until_list(&Gvr::ENDPOINT_SLICES, |slices| {
            of_web(slices).iter().map(|slice| slice["endpoints"].as_array().map_or(0, Vec::len)).sum::<usize>() == 2
        })
        .await;
    cluster.delete(&Gvr::SERVICES, "web", json!({})).await;
    cluster.until(&Gvr::ENDPOINTS, "web", Value::is_null).await;
    cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| of_web(slices).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_others_to_the_endpoints_of_a_service_are_undone() {
    let cluster = Cluster::start(1).await;
    cluster.create(&Gvr::SERVICES, service()).await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;
    let is_full = |slice: &Value| slice["endpoints"][0]["conditions"]["ready"] == true;
    for _ in 0..2 {
        cluster.until(&Gvr::ENDPOINTS, "web", |found| addresses(found, "addresses") == 1).await;
        cluster.patch(&Gvr::ENDPOINTS, "web", json!({"subsets": null})).await;
        cluster.until(&Gvr::ENDPOINTS, "web", |found| addresses(found, "addresses") == 1).await;
        let slices = cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| of_web(slices).iter().any(is_full)).await;
        // The placeholder of a Service without endpoints may still exist.
        let slice = of_web(&slices).into_iter().find(is_full).unwrap();
        let name = slice["metadata"]["name"].as_str().unwrap().to_string();
        cluster.patch(&Gvr::ENDPOINT_SLICES, &name, json!({"endpoints": []})).await;
        cluster.until(&Gvr::ENDPOINT_SLICES, &name, is_full).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slice_that_loses_the_label_of_its_service_is_replaced() {
    let cluster = Cluster::start(0).await;
    cluster.create(&Gvr::SERVICES, service()).await;
    // A run that the Service's creation caused may replace the first one.
    for _ in 0..3 {
        let slices = of_web(&cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| of_web(slices).len() == 1).await);
        let unlabelled = json!({"metadata": {"labels": {"kubernetes.io/service-name": null}}});
        cluster.patch(&Gvr::ENDPOINT_SLICES, slices[0]["metadata"]["name"].as_str().unwrap(), unlabelled).await;
    }
    cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| of_web(slices).len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_of_users_go_with_their_service() {
    let cluster = Cluster::start(0).await;
    for name in ["manual", "kept"] {
        let subsets = json!([{"addresses": [{"ip": "10.9.8.7"}], "ports": [{"port": 80}]}]);
        cluster.create(&Gvr::ENDPOINTS, json!({"metadata": {"name": name}, "subsets": subsets})).await;
    }
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "manual"}, "spec": {"ports": [{"port": 80}]}})).await;
    let is_mirrored = |slices: &[Value]| {
        slices.iter().any(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == "manual")
    };
    cluster.until_list(&Gvr::ENDPOINT_SLICES, is_mirrored).await;
    cluster.delete(&Gvr::SERVICES, "manual", json!({})).await;
    cluster.until(&Gvr::ENDPOINTS, "manual", Value::is_null).await;
    cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| !is_mirrored(slices)).await;
    assert!(cluster.get(&Gvr::ENDPOINTS, "kept").await.is_object(), "it never had a Service");
}
