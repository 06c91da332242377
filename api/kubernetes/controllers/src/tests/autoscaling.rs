//! HorizontalPodAutoscalers with a metrics API that reports a fixed usage, and ResourceClaims.

use bytes::Bytes;
use http::{Request, Response};
use kelson_wire::kube::{Body, BoxError, Transport, full};

use super::*;

/// API server with a metrics API: each pod uses `millicores` of CPU. That is also the value of external metrics.
struct WithMetrics {
    api: Client,
    inner: Arc<dyn Transport>,
    millicores: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl Transport for WithMetrics {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        if request.uri().path().starts_with("/apis/external.metrics.k8s.io/") {
            let value = self.millicores.load(Ordering::Relaxed).to_string();
            return Ok(Response::new(full(json!({"items": [{"value": value}]}).to_string())));
        }
        if !request.uri().path().starts_with("/apis/metrics.k8s.io/") {
            return self.inner.call(request).await;
        }
        let pods = self.api.list::<Value>(&Gvr::PODS, "default", &Default::default()).await?.items;
        let usage = format!("{}m", self.millicores.load(Ordering::Relaxed));
        let metrics = |pod: &Value| {
            json!({
                "metadata": {"name": pod["metadata"]["name"]}, "timestamp": timestamp::now(), "window": "10s",
                "containers": [{"name": "c", "usage": {"cpu": usage}}],
            })
        };
        let items: Vec<Value> = pods.iter().map(metrics).collect();
        Ok(Response::new(full(json!({"items": items}).to_string())))
    }
}

/// Returns a cluster, and the value of its metrics, which is 200 at first.
async fn measured_cluster() -> (Cluster, Arc<AtomicUsize>) {
    let gateway = Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::default()).await.unwrap();
    let user = User::new("system:kube-controller-manager", &["system:masters", "system:authenticated"]);
    let millicores = Arc::new(AtomicUsize::new(200));
    let api = Client::new(gateway.transport(user), "test");
    let usage = millicores.clone();
    let with_metrics = move |inner: Arc<dyn Transport>| -> Arc<dyn Transport> {
        Arc::new(WithMetrics { api: api.clone(), inner, millicores: usage.clone() })
    };
    let config = Config {
        horizontal_pod_autoscaler_sync_period: Duration::from_millis(50),
        horizontal_pod_autoscaler_cpu_initialization_period: Duration::ZERO,
        horizontal_pod_autoscaler_downscale_stabilization: Duration::ZERO,
        ..Config::default()
    };
    let cluster = Cluster::with_accounts(&gateway, 2, config, with_metrics).await;
    (cluster, millicores)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_workload_starts_from_zero_only_if_its_autoscaler_has_stopped_it() {
    let (cluster, value) = measured_cluster().await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;
    let metric = json!({"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "100"}});
    let autoscaler = json!({"metadata": {"name": "web"}, "spec": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "deployment", "name": "web"},
        "minReplicas": 0, "maxReplicas": 5, "metrics": [{"type": "External", "external": metric}],
    }});
    cluster.create(&Gvr::AUTOSCALERS, autoscaler).await;
    for (queued, replicas, is_stopped) in [(0, 0, "True"), (300, 3, "False")] {
        value.store(queued, Ordering::Relaxed);
        cluster.until(&Gvr::DEPLOYMENTS, "web", |found| found["spec"]["replicas"] == replicas).await;
        cluster.until(&Gvr::AUTOSCALERS, "web", |one| condition(one, "ScaledToZero") == is_stopped).await;
    }

    cluster.until(&Gvr::AUTOSCALERS, "web", |one| one["status"]["currentReplicas"] == 3).await;
    cluster.patch(&Gvr::DEPLOYMENTS, "web", json!({"spec": {"replicas": 0}})).await;
    let paused = cluster.until(&Gvr::AUTOSCALERS, "web", |one| condition(one, "ScalingActive") == "False").await;
    assert_eq!(paused["status"]["observedGeneration"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_number_of_pods_follows_their_usage() {
    let (cluster, millicores) = measured_cluster().await;
    let mut workload = deployment(1);
    workload["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    cluster.create(&Gvr::DEPLOYMENTS, workload).await;
    let target = json!({"type": "Utilization", "averageUtilization": 100});
    let autoscaler = json!({"metadata": {"name": "web"}, "spec": {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 5,
        "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
    }});
    cluster.create(&Gvr::AUTOSCALERS, autoscaler).await;
    let limited = |one: &Value| one["status"]["currentReplicas"] == 5 && condition(one, "ScalingLimited") == "True";
    let scaled = cluster.until(&Gvr::AUTOSCALERS, "web", limited).await;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |found| is_rolled_out(found, 5)).await;
    assert_eq!(scaled["status"]["currentMetrics"][0]["resource"]["current"]["averageUtilization"], 200);
    millicores.store(10, Ordering::Relaxed);
    cluster.until(&Gvr::AUTOSCALERS, "web", |one| one["status"]["currentReplicas"] == 1).await;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |found| is_rolled_out(found, 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_get_their_resource_claims() {
    let cluster = Cluster::start(1).await;
    let request = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu.example.com"}});
    let template = json!({"metadata": {"name": "gpu"}, "spec": {"spec": {"devices": {"requests": [request]}}}});
    cluster.create(&Gvr::RESOURCE_CLAIM_TEMPLATES, template).await;
    let mut pod = template_of_pod();
    pod["spec"]["resourceClaims"] = json!([{"name": "gpu", "resourceClaimTemplateName": "gpu"}]);
    cluster.create(&Gvr::PODS, pod).await;
    let named = |pod: &Value| pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"].is_string();
    let pod = cluster.until(&Gvr::PODS, "trainer", named).await;
    let name = pod["status"]["resourceClaimStatuses"][0]["resourceClaimName"].as_str().unwrap().to_string();
    assert!(name.starts_with("trainer-gpu-"), "{name}");
    cluster.delete(&Gvr::PODS, "trainer", json!({})).await;
    cluster.until(&Gvr::RESOURCE_CLAIMS, &name, Value::is_null).await;
}

fn template_of_pod() -> Value {
    let mut pod = template("v1");
    pod["metadata"] = json!({"name": "trainer"});
    pod
}
