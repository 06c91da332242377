//! Selected controllers, each with the rights that Kubernetes' default roles give to its service account.

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Transport, full};

use super::*;
use crate::Credentials;

/// The manager's transport. The token of a service account is its name.
struct Manager(Arc<dyn Transport>);

#[async_trait::async_trait]
impl Transport for Manager {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        match request.uri().path().strip_suffix("/token").and_then(|path| path.rsplit('/').next()) {
            Some(account) => Ok(http::Response::new(full(json!({"status": {"token": account}}).to_string()))),
            None => self.0.call(request).await,
        }
    }
}

/// Authenticates the tokens of [`Manager`].
struct Accounts(Gateway);

#[async_trait::async_trait]
impl Transport for Accounts {
    async fn call(&self, mut request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let token = request.headers_mut().remove(http::header::AUTHORIZATION).ok_or("no token")?;
        let name = token.to_str()?.replace("Bearer ", "system:serviceaccount:kube-system:");
        self.0.transport(User::new(&name, &["system:serviceaccounts", "system:authenticated"])).call(request).await
    }
}

/// Starts a cluster with one node and these controllers.
pub(super) async fn cluster(controllers: &str) -> Cluster {
    let (cluster, start) = prepare(controllers).await;
    start();
    cluster
}

/// Like [`cluster`], but the controllers start when the returned function is called.
pub(super) async fn prepare(controllers: &str) -> (Cluster, impl FnOnce()) {
    let config = kelson_kube::Config::without_controllers();
    let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
    let admin = Client::new(gateway.transport(User::new("admin", &["system:masters"])), "test");
    let manager = gateway.transport(User::new("system:kube-controller-manager", &["system:authenticated"]));
    let credentials = Credentials { manager: Arc::new(Manager(manager)), anonymous: Some(Arc::new(Accounts(gateway))) };
    let cluster = Cluster::on(admin, 1, Config { controllers: Vec::new(), ..Config::default() }).await;
    let config = Config {
        controllers: controllers.split(',').map(String::from).collect(),
        root_ca_pem: "authority".into(),
        stale_pod_disruption_timeout: Duration::ZERO,
        endpoint_updates_batch_period: Duration::ZERO,
        ..Config::default()
    };
    let shutdown = cluster.shutdown.clone();
    (cluster, move || drop(tokio::spawn(crate::run_as(credentials, config, shutdown))))
}

fn stateful_set() -> Value {
    let mut set = deployment(1);
    set["metadata"]["name"] = json!("db");
    set["spec"]["selector"]["matchLabels"]["app"] = json!("db");
    set["spec"]["template"]["metadata"]["labels"]["app"] = json!("db");
    set
}

pub(super) fn job_spec(exit: Option<&str>) -> Value {
    let mut template = template("v1");
    template["metadata"]["labels"] = exit.map_or(json!({}), |code| json!({"exit": code}));
    template["spec"]["restartPolicy"] = json!("Never");
    json!({"template": template})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_roles_are_enough_for_workloads_and_services() {
    let cluster = cluster("*").await;
    let selector = json!({"app": "web"});
    cluster.create(&Gvr::DEPLOYMENTS, deployment(2)).await;
    cluster.create(&Gvr::STATEFUL_SETS, stateful_set()).await;
    let service = json!({"selector": selector, "ports": [{"port": 80}], "trafficDistribution": "PreferSameZone"});
    cluster.create(&Gvr::SERVICES, json!({"metadata": {"name": "web"}, "spec": service})).await;
    let budget = json!({"selector": {"matchLabels": selector}, "maxUnavailable": 1});
    cluster.create(&Gvr::DISRUPTION_BUDGETS, json!({"metadata": {"name": "web"}, "spec": budget})).await;
    cluster
        .create(&Gvr::RESOURCE_QUOTAS, json!({"metadata": {"name": "q"}, "spec": {"hard": {"count/secrets": "9"}}}))
        .await;
    let cron = json!({"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job_spec(Some("0"))}});
    cluster.create(&Gvr::CRON_JOBS, json!({"metadata": {"name": "c"}, "spec": cron})).await;
    let due = json!({"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}});
    cluster.client.patch_status(&Gvr::CRON_JOBS, "default", "c", PatchKind::Merge, &due).await.unwrap();

    cluster.until(&Gvr::DEPLOYMENTS, "web", |found| is_rolled_out(found, 2)).await;
    cluster.until(&Gvr::DISRUPTION_BUDGETS, "web", |found| found["status"]["disruptionsAllowed"] == 1).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "q", |found| found["status"]["used"]["count/secrets"] == "0").await;
    cluster.until(&Gvr::CRON_JOBS, "c", |found| found["status"]["lastSuccessfulTime"].is_string()).await;
    cluster.until(&Gvr::ENDPOINTS, "web", |found| found["subsets"][0]["addresses"][1].is_object()).await;
    let is_hinted = |slice: &Value| slice["endpoints"][1]["hints"]["forZones"][0]["name"] == "z1";
    cluster.until_list(&Gvr::ENDPOINT_SLICES, |slices| slices.iter().any(is_hinted)).await;
    cluster.until(&Gvr::NODES, "node-0", |node| node["metadata"]["annotations"][crate::view::Node::TTL] == "0").await;
    cluster.until(&Gvr::CONFIG_MAPS, "kube-root-ca.crt", Value::is_object).await;
    cluster.patch(&Gvr::CONFIG_MAPS, "kube-root-ca.crt", json!({"data": {"other": "x"}})).await;
    cluster.until(&Gvr::CONFIG_MAPS, "kube-root-ca.crt", |map| map["data"] == json!({"ca.crt": "authority"})).await;

    // A lost revision returns under its name, so the pods stay up to date.
    let set = cluster.until(&Gvr::STATEFUL_SETS, "db", |found| is_rolled_out(found, 1)).await;
    let revision = set["status"]["updateRevision"].as_str().unwrap();
    cluster.delete(&Gvr::CONTROLLER_REVISIONS, revision, json!({})).await;
    let changes = AtomicUsize::new(0);
    poll::until("the revision exists again", async || {
        let change = changes.fetch_add(1, Ordering::Relaxed).to_string();
        cluster.patch(&Gvr::STATEFUL_SETS, "db", json!({"metadata": {"labels": {"change": change}}})).await;
        Some(cluster.get(&Gvr::CONTROLLER_REVISIONS, revision).await).filter(Value::is_object).ok_or("absent")
    })
    .await;

    // A StatefulSet that is created again adopts its history.
    cluster.delete(&Gvr::STATEFUL_SETS, "db", json!({"propagationPolicy": "Orphan"})).await;
    cluster.until(&Gvr::STATEFUL_SETS, "db", Value::is_null).await;
    let uid = cluster.create(&Gvr::STATEFUL_SETS, stateful_set()).await["metadata"]["uid"].take();
    let is_adopted = |all: &[Value]| all.len() == 1 && all[0]["metadata"]["ownerReferences"][0]["uid"] == uid;
    cluster.until_list(&Gvr::CONTROLLER_REVISIONS, is_adopted).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attributes_class_stays_while_a_bound_volume_has_it() {
    let cluster =
        cluster("persistentvolume-binder,pv-protection,pvc-protection,volumeattributesclass-protection-controller")
            .await;
    let class = json!({"metadata": {"name": "fast"}, "driverName": "d", "parameters": {"a": "b"}});
    cluster.create(&Gvr::ATTRIBUTES_CLASSES, class).await;
    let shared = json!({"accessModes": ["ReadWriteOnce"], "volumeAttributesClassName": "fast"});
    let mut volume = shared.clone();
    let mut claim = shared;
    (volume["capacity"], volume["csi"]) = (json!({"storage": "1Gi"}), json!({"driver": "d", "volumeHandle": "h"}));
    claim["resources"] = json!({"requests": {"storage": "1Gi"}});
    cluster.create(&Gvr::VOLUMES, json!({"metadata": {"name": "v"}, "spec": volume})).await;
    cluster.create(&Gvr::VOLUME_CLAIMS, json!({"metadata": {"name": "c"}, "spec": claim})).await;
    cluster.until(&Gvr::VOLUME_CLAIMS, "c", |claim| claim["status"]["phase"] == "Bound").await;
    cluster.delete(&Gvr::ATTRIBUTES_CLASSES, "fast", json!({})).await;
    cluster.delete(&Gvr::VOLUME_CLAIMS, "c", json!({})).await;
    cluster.until(&Gvr::VOLUMES, "v", |volume| volume["status"]["phase"] == "Released").await;
    assert!(cluster.get(&Gvr::ATTRIBUTES_CLASSES, "fast").await.is_object());
    cluster.delete(&Gvr::VOLUMES, "v", json!({})).await;
    cluster.until(&Gvr::ATTRIBUTES_CLASSES, "fast", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_selected_controllers_run_and_pods_lose_stale_marks() {
    let cluster = cluster("job,disruption").await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "j"}, "spec": job_spec(None)})).await;
    let pods = cluster.until_list(&Gvr::PODS, |pods| pods.iter().any(|pod| condition(pod, "Ready") == "True")).await;
    let name = pods[0]["metadata"]["name"].as_str().unwrap();
    let mark = json!({"status": {"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": "Test"}]}});
    cluster.client.patch_status(&Gvr::PODS, "default", name, PatchKind::Strategic, &mark).await.unwrap();
    cluster.until(&Gvr::PODS, name, |pod| condition(pod, "DisruptionTarget") == "False").await;
    // A new Job of the same name does not keep the pods of the old one tracked.
    cluster.delete(&Gvr::JOBS, "j", json!({"propagationPolicy": "Background"})).await;
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "j"}, "spec": job_spec(None)})).await;
    cluster.until(&Gvr::PODS, name, |pod| pod.is_object() && pod["metadata"]["finalizers"].is_null()).await;
    assert!(cluster.list(&Gvr::REPLICA_SETS).await.is_empty());
}
