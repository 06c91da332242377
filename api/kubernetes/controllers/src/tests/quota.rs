//! Usage of ResourceQuotas.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_follows_creations_and_deletions() {
    let cluster = Cluster::start(1).await;
    cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "one"}})).await;
    let hard = json!({"pods": "5", "count/secrets": "3", "services": "1"});
    cluster.create(&Gvr::RESOURCE_QUOTAS, json!({"metadata": {"name": "limits"}, "spec": {"hard": hard}})).await;
    let uses = |name: &'static str, amount: &'static str| {
        move |quota: &Value| quota["status"]["used"][name] == amount && quota["status"]["hard"]["pods"] == "5"
    };
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("count/secrets", "0")).await;
    cluster.create(&Gvr::SECRETS, json!({"metadata": {"name": "key"}})).await;
    let mut pod = template("v1");
    pod["metadata"] = json!({"name": "web"});
    cluster.create(&Gvr::PODS, pod).await;
    // The limits are read again when they change.
    cluster.patch(&Gvr::RESOURCE_QUOTAS, "limits", json!({"spec": {"hard": {"count/secrets": "4"}}})).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("count/secrets", "1")).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("pods", "1")).await;
    cluster.delete(&Gvr::SECRETS, "key", json!({})).await;
    cluster.delete(&Gvr::PODS, "web", json!({})).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("count/secrets", "0")).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("pods", "0")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_and_pods_share_the_quota_of_an_extended_resource() {
    const GPUS: &str = "requests.example.com/gpu";
    let cluster = Cluster::start(0).await;
    let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "example.com/gpu"}});
    cluster.create(&Gvr::DEVICE_CLASSES, class).await;
    let mut pod = json!({"metadata": {"name": "p"}, "spec": template("v1")["spec"]});
    pod["spec"]["containers"][0]["resources"] = json!({"limits": {"example.com/gpu": "2"}});
    let pod = cluster.create(&Gvr::PODS, pod).await;

    let claim = |metadata: Value, count: i64| {
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "count": count}});
        json!({"metadata": metadata, "spec": {"devices": {"requests": [request]}}})
    };
    let owner =
        json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": pod["metadata"]["uid"], "controller": true});
    let annotations = json!({"resource.kubernetes.io/extended-resource-claim": "true"});
    let of_pod = json!({"name": "of-pod", "annotations": annotations, "ownerReferences": [owner]});
    cluster.create(&Gvr::RESOURCE_CLAIMS, claim(of_pod, 2)).await;
    cluster.create(&Gvr::RESOURCE_CLAIMS, claim(json!({"name": "direct"}), 3)).await;

    cluster.create(&Gvr::RESOURCE_QUOTAS, json!({"metadata": {"name": "gpus"}, "spec": {"hard": {GPUS: "9"}}})).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "gpus", |quota| quota["status"]["used"][GPUS] == "5").await;
    cluster.delete(&Gvr::RESOURCE_CLAIMS, "direct", json!({})).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "gpus", |quota| quota["status"]["used"][GPUS] == "2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_that_is_replaced_at_once_is_counted_once() {
    let cluster = Cluster::start(0).await;
    let quota = json!({"metadata": {"name": "limits"}, "spec": {"hard": {"pods": "9"}}});
    cluster.create(&Gvr::RESOURCE_QUOTAS, quota).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", |quota| quota["status"]["used"]["pods"] == "0").await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;

    let mut pods = cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1).await;
    for _ in 0..3 {
        let name = pods[0]["metadata"]["name"].as_str().unwrap().to_owned();
        cluster.delete(&Gvr::PODS, &name, json!({})).await;
        pods = cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1 && pods[0]["metadata"]["name"] != *name).await;
        cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", |quota| quota["status"]["used"]["pods"] == "1").await;
    }
}
