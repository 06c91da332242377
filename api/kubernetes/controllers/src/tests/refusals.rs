//! Controllers whose own writes are refused for a while, as by a webhook or a policy.

use bytes::Bytes;
use http::Method;
use kelson_wire::kube::{Body, BoxError, full};
use parking_lot::Mutex;

use super::roles::job_spec;
use super::stale_caches::{self, list, refresh};
use super::*;
use crate::context::ControllerContext;
use crate::deployment::Deployments;
use crate::replicaset::ReplicaSets;

/// The requests to refuse: a method and a part of the path.
type Rule = Arc<Mutex<Option<(Method, &'static str)>>>;

struct Refusing(Arc<dyn Transport>, Rule);

#[async_trait::async_trait]
impl Transport for Refusing {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        // The mark lets a rule name the end of a path.
        let path = format!("{}$", request.uri().path());
        let rule = self.1.lock().clone();
        if rule.is_some_and(|(method, part)| *request.method() == method && path.contains(part)) {
            return Ok(http::Response::builder().status(403).body(full(r#"{"message":"no"}"#))?);
        }
        self.0.call(request).await
    }
}

async fn refusing_cluster() -> (Cluster, Rule) {
    let store = Arc::new(ModelStore::new());
    let gateway = Gateway::start(store, kelson_kube::Config::without_controllers()).await.unwrap();
    let rule = Rule::default();
    let shared = rule.clone();
    let wrap = move |inner: Arc<dyn Transport>| -> Arc<dyn Transport> { Arc::new(Refusing(inner, shared.clone())) };
    (Cluster::with_accounts(&gateway, 1, Config::default(), wrap).await, rule)
}

/// Waits until an object has had an Event with a reason so many times, and returns its message.
async fn event(cluster: &Cluster, kind: &str, reason: &str, count: u64) -> String {
    let is_it = |event: &Value| {
        event["involvedObject"]["kind"] == kind && event["reason"] == reason && event["count"].as_u64() >= Some(count)
    };
    let events = cluster.until_list(&Gvr::EVENTS, |events| events.iter().any(is_it)).await;
    events.into_iter().find(|event| is_it(event)).unwrap()["message"].as_str().unwrap().into()
}

fn daemon_set() -> Value {
    let mut set = deployment(1);
    set["spec"].as_object_mut().unwrap().remove("replicas");
    set
}

fn with_image(image: &str) -> Value {
    json!({"spec": {"revisionHistoryLimit": 0, "template": template(image)}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_deletion_of_a_pod_is_reported_and_repeated() {
    let mut parallel = job_spec(None);
    parallel["parallelism"] = json!(1);
    let job = json!({"metadata": {"name": "web"}, "spec": parallel});
    let nowhere = json!({"template": {"spec": {"nodeSelector": {"no": "node"}}}});
    for (gvr, object, emptied, message) in [
        (Gvr::JOBS, job, json!({"parallelism": 0}), "Error deleting: no"),
        (Gvr::DAEMON_SETS, daemon_set(), nowhere, "Error deleting: no"),
        (
            Gvr::STATEFUL_SETS,
            deployment(1),
            json!({"replicas": 0}),
            "Delete Pod web-0 in StatefulSet web failed error: no",
        ),
    ] {
        let (cluster, rule) = refusing_cluster().await;
        cluster.create(&gvr, object).await;
        cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1).await;
        *rule.lock() = Some((Method::DELETE, "/pods/"));
        cluster.patch(&gvr, "web", json!({"spec": emptied})).await;
        assert_eq!(event(&cluster, gvr.kind, "FailedDelete", 1).await, message);
        *rule.lock() = None;
        cluster.until_list(&Gvr::PODS, <[Value]>::is_empty).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_goes_on_while_its_pods_cannot_be_counted() {
    for refused in ["/jobs/work/status", "/pods/"] {
        let (cluster, rule) = refusing_cluster().await;
        *rule.lock() = Some((Method::PATCH, refused));
        let mut spec = job_spec(Some("0"));
        spec["completions"] = json!(3);
        cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": spec})).await;
        cluster.until_list(&Gvr::PODS, |pods| pods.len() == 3).await;
        *rule.lock() = None;
        let job = cluster.until(&Gvr::JOBS, "work", |job| condition(job, "Complete") == "True").await;
        assert_eq!((&job["status"]["succeeded"], cluster.list(&Gvr::PODS).await.len()), (&json!(3), 3));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_scales_nothing_until_the_deployment_has_its_revision() {
    let (cluster, rule) = refusing_cluster().await;
    let rolled_out = async || cluster.until(&Gvr::DEPLOYMENTS, "web", |object| is_rolled_out(object, 1)).await;
    let revision = |object: &Value| object["metadata"]["annotations"]["deployment.kubernetes.io/revision"].clone();
    let created = cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;
    rolled_out().await;
    let first = cluster.list(&Gvr::REPLICA_SETS).await[0]["metadata"]["name"].as_str().unwrap().to_string();
    cluster.patch(&Gvr::DEPLOYMENTS, "web", json!({"spec": {"template": template("next")}})).await;
    rolled_out().await;

    *rule.lock() = Some((Method::PATCH, "/deployments/web/status"));
    cluster.patch(&Gvr::DEPLOYMENTS, "web", json!({"spec": {"template": created["spec"]["template"]}})).await;
    let set = cluster.until(&Gvr::REPLICA_SETS, &first, |set| revision(set) == "3").await;
    assert_eq!(set["spec"]["replicas"], 0);
    *rule.lock() = None;
    assert_eq!(revision(&rolled_out().await), "3");
}

#[tokio::test]
async fn a_deployment_keeps_its_revision_while_its_replica_set_cannot_get_the_next() {
    let store = Arc::new(ModelStore::new());
    let gateway = Gateway::start(store, kelson_kube::Config::without_controllers()).await.unwrap();
    let rule = Rule::default();
    let transport = Refusing(gateway.transport(User::new("controllers", &["system:masters"])), rule.clone());
    let client = Client::new(Arc::new(transport), "test");
    let context = Arc::new(ControllerContext::new(client, Config::default(), Features::default()));
    let client = &context.client;
    let controller = Deployments::new(&context);
    let key = Key::from("default/web");
    let mut object = deployment(1);
    object["spec"]["strategy"] = json!({"type": "Recreate"});
    create(client, &Gvr::DEPLOYMENTS, object).await;
    // The second run scales down, and the third creates a ReplicaSet.
    for (image, is_refused) in [("v1", false), ("v2", false), ("v2", false), ("v1", true)] {
        let patch = json!({"spec": {"template": template(image)}});
        client.patch::<IgnoredAny>(&Gvr::DEPLOYMENTS, "default", "web", "", PatchKind::Merge, &patch).await.unwrap();
        refresh(client, &Gvr::DEPLOYMENTS, &context.deployments).await;
        refresh(client, &Gvr::REPLICA_SETS, &context.replica_sets).await;
        *rule.lock() = is_refused.then_some((Method::PATCH, "/replicasets/"));
        let outcome = controller.sync(&key).await;
        assert_eq!(outcome.is_err(), is_refused, "{outcome:?}");
    }
    let stored = list(client, &Gvr::DEPLOYMENTS).await;
    assert_eq!(stored[0]["metadata"]["annotations"]["deployment.kubernetes.io/revision"], "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollout_keeps_its_status_current_while_its_old_replica_set_cannot_shrink() {
    let (cluster, rule) = refusing_cluster().await;
    let mut object = deployment(1);
    object["spec"]["strategy"] = json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}});
    cluster.create(&Gvr::DEPLOYMENTS, object).await;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |object| is_rolled_out(object, 1)).await;
    let sets = cluster.list(&Gvr::REPLICA_SETS).await;
    let old = sets[0]["metadata"]["name"].as_str().unwrap();
    *rule.lock() = Some((Method::PATCH, &*format!("/replicasets/{old}$").leak()));
    for change in [with_image("next"), json!({"spec": {"progressDeadlineSeconds": 900}})] {
        let generation = cluster.patch(&Gvr::DEPLOYMENTS, "web", change).await["metadata"]["generation"].clone();
        cluster.until(&Gvr::DEPLOYMENTS, "web", |object| object["status"]["observedGeneration"] == generation).await;
    }
    assert_eq!(cluster.get(&Gvr::REPLICA_SETS, old).await["spec"]["replicas"], 1);
    *rule.lock() = None;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |object| is_rolled_out(object, 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_job_stops_its_pods_while_its_status_is_refused() {
    let (cluster, rule) = refusing_cluster().await;
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": job_spec(None)})).await;
    cluster.until(&Gvr::JOBS, "work", |job| job["status"]["ready"] == 1).await;
    *rule.lock() = Some((Method::PATCH, "/jobs/work/status"));
    cluster.patch(&Gvr::JOBS, "work", json!({"spec": {"activeDeadlineSeconds": 1}})).await;
    cluster
        .until_list(&Gvr::PODS, |pods| pods.iter().all(|pod| pod["metadata"]["deletionTimestamp"].is_string()))
        .await;
    *rule.lock() = None;
    let job = cluster.until(&Gvr::JOBS, "work", |job| condition(job, "Failed") == "True").await;
    assert_eq!(job["status"]["failed"], 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pods_of_a_successful_job_keep_their_finalizers_while_its_status_is_refused() {
    let (cluster, rule) = refusing_cluster().await;
    let mut spec = job_spec(None);
    (spec["completions"], spec["parallelism"], spec["completionMode"]) = (json!(2), json!(2), json!("Indexed"));
    spec["successPolicy"] = json!({"rules": [{"succeededCount": 1}]});
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": spec})).await;
    cluster.until(&Gvr::JOBS, "work", |job| job["status"]["ready"] == 2).await;
    *rule.lock() = Some((Method::PATCH, "/jobs/work/status"));
    let pods = cluster.until_list(&Gvr::PODS, |pods| pods.len() == 2).await;
    let [first, second] = [0, 1].map(|at| pods[at]["metadata"]["name"].as_str().unwrap());
    let succeeded = json!({"status": {"phase": "Succeeded"}});
    cluster.client.patch::<Value>(&Gvr::PODS, "default", first, "status", PatchKind::Merge, &succeeded).await.unwrap();

    let rest =
        cluster.until(&Gvr::PODS, second, |pod| pod.is_null() || pod["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(rest.await["metadata"]["finalizers"], json!(["batch.kubernetes.io/job-tracking"]));
    *rule.lock() = None;
    cluster.until(&Gvr::JOBS, "work", |job| condition(job, "Complete") == "True").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stateful_set_keeps_a_failed_pod_behind_one_that_it_cannot_create() {
    let (cluster, rule) = refusing_cluster().await;
    let mut set = deployment(2);
    set["spec"]["podManagementPolicy"] = json!("Parallel");
    cluster.create(&Gvr::STATEFUL_SETS, set).await;
    cluster.until(&Gvr::STATEFUL_SETS, "web", |found| is_rolled_out(found, 2)).await;
    *rule.lock() = Some((Method::POST, "/pods$"));
    cluster.delete(&Gvr::PODS, "web-0", json!({"gracePeriodSeconds": 0})).await;
    event(&cluster, "StatefulSet", "FailedCreate", 1).await;
    let failed = json!({"status": {"phase": "Failed"}});
    cluster.client.patch::<Value>(&Gvr::PODS, "default", "web-1", "status", PatchKind::Merge, &failed).await.unwrap();
    cluster.until(&Gvr::STATEFUL_SETS, "web", |found| found["status"]["readyReplicas"].as_u64() < Some(1)).await;
    let pod = cluster.get(&Gvr::PODS, "web-1").await;
    assert!(pod["status"]["phase"] == "Failed" && pod["metadata"]["deletionTimestamp"].is_null(), "{pod}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stateful_set_that_cannot_create_pods_deletes_no_running_one() {
    let (cluster, rule) = refusing_cluster().await;
    let mut set = deployment(1);
    set["spec"]["podManagementPolicy"] = json!("Parallel");
    cluster.create(&Gvr::STATEFUL_SETS, set).await;
    cluster.until(&Gvr::STATEFUL_SETS, "web", |found| is_rolled_out(found, 1)).await;
    *rule.lock() = Some((Method::POST, "/pods$"));
    cluster.patch(&Gvr::STATEFUL_SETS, "web", json!({"spec": {"ordinals": {"start": 1}}})).await;
    event(&cluster, "StatefulSet", "FailedCreate", 2).await;
    let pod = cluster.get(&Gvr::PODS, "web-0").await;
    assert!(pod.is_object() && pod["metadata"]["deletionTimestamp"].is_null(), "{pod}");
    *rule.lock() = None;
    cluster.until(&Gvr::PODS, "web-0", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn protected_revisions_hold_up_no_rollout() {
    for (gvr, object) in [(Gvr::STATEFUL_SETS, deployment(1)), (Gvr::DAEMON_SETS, daemon_set())] {
        let (cluster, rule) = refusing_cluster().await;
        *rule.lock() = Some((Method::DELETE, "/controllerrevisions/"));
        cluster.create(&gvr, object).await;
        for image in ["v1", "v2", "v3", "v4"] {
            cluster.patch(&gvr, "web", with_image(image)).await;
            let runs_it =
                |pod: &Value| pod["spec"]["containers"][0]["image"] == image && condition(pod, "Ready") == "True";
            cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1 && runs_it(&pods[0])).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deployment_that_only_users_may_change_is_rolled_out() {
    let (cluster, rule) = refusing_cluster().await;
    *rule.lock() = Some((Method::PATCH, "/deployments/web$"));
    cluster.create(&Gvr::DEPLOYMENTS, deployment(1)).await;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |found| is_rolled_out(found, 1)).await;
    // An added field looks like a default of a later version.
    cluster.patch(&Gvr::DEPLOYMENTS, "web", json!({"spec": {"template": {"spec": {"hostname": "h"}}}})).await;
    cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1 && pods[0]["spec"]["hostname"] == "h").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_that_cannot_be_passed_to_its_provisioner_says_so() {
    let (cluster, rule) = refusing_cluster().await;
    *rule.lock() = Some((Method::PATCH, "/persistentvolumeclaims/data$"));
    cluster.create(&Gvr::STORAGE_CLASSES, json!({"metadata": {"name": "fast"}, "provisioner": "example.com/d"})).await;
    let resources = json!({"requests": {"storage": "1Gi"}});
    let spec = json!({"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": resources});
    cluster.create(&Gvr::VOLUME_CLAIMS, json!({"metadata": {"name": "data"}, "spec": spec})).await;
    let is_reported = |event: &Value| event["message"] == "Error saving claim: no";
    cluster.until_list(&Gvr::EVENTS, |events| events.iter().any(is_reported)).await;
    *rule.lock() = None;
    event(&cluster, "PersistentVolumeClaim", "ExternalProvisioning", 1).await;
}

#[tokio::test]
async fn a_replica_set_without_a_controller_does_not_prefer_crowded_nodes() {
    let context = stale_caches::context().await;
    let client = &context.client;
    let controller = ReplicaSets::new(&context);
    for (name, node) in [("first", "busy"), ("second", "busy"), ("restarted", "calm")] {
        let mut pod = template("v1");
        (pod["metadata"]["name"], pod["spec"]["nodeName"]) = (json!(name), json!(node));
        create(client, &Gvr::PODS, pod).await;
    }
    let container = json!({"name": "c", "image": "v1", "imageID": "", "ready": false, "restartCount": 1});
    let status = json!({"status": {"containerStatuses": [container]}});
    client.patch::<IgnoredAny>(&Gvr::PODS, "default", "restarted", "status", PatchKind::Merge, &status).await.unwrap();
    create(client, &Gvr::REPLICA_SETS, deployment(3)).await;
    // The first run adopts the pods.
    for replicas in [3, 2] {
        let patch = json!({"spec": {"replicas": replicas}});
        client.patch::<IgnoredAny>(&Gvr::REPLICA_SETS, "default", "web", "", PatchKind::Merge, &patch).await.unwrap();
        refresh(client, &Gvr::PODS, &context.pods).await;
        refresh(client, &Gvr::REPLICA_SETS, &context.replica_sets).await;
        controller.sync(&"default/web".into()).await.unwrap();
    }
    let pod: Value = client.get(&Gvr::PODS, "default", "restarted").await.unwrap();
    assert!(pod["metadata"]["deletionTimestamp"].is_string(), "{pod}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_is_trimmed_while_the_status_is_refused() {
    for (gvr, object) in [(Gvr::STATEFUL_SETS, deployment(0)), (Gvr::DAEMON_SETS, daemon_set())] {
        let (cluster, rule) = refusing_cluster().await;
        cluster.create(&gvr, object).await;
        cluster.until(&gvr, "web", |found| found["status"]["observedGeneration"] == 1).await;
        *rule.lock() = Some((Method::PATCH, "sets/web/status"));
        let has =
            |revisions: &[Value], image: &str| revisions.iter().any(|one| one["data"].to_string().contains(image));
        for image in ["second", "third"] {
            cluster.patch(&gvr, "web", with_image(image)).await;
            cluster.until_list(&Gvr::CONTROLLER_REVISIONS, |revisions| has(revisions, image)).await;
        }
        cluster.until_list(&Gvr::CONTROLLER_REVISIONS, |revisions| !has(revisions, "second")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_reports_its_suspension_while_its_status_is_refused() {
    let (cluster, rule) = refusing_cluster().await;
    cluster.create(&Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": job_spec(None)})).await;
    cluster.until(&Gvr::JOBS, "work", |job| job["status"]["ready"] == 1).await;
    *rule.lock() = Some((Method::PATCH, "/jobs/work/status"));
    cluster.patch(&Gvr::JOBS, "work", json!({"spec": {"suspend": true}})).await;
    event(&cluster, "Job", "Suspended", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_claim_gets_its_owner_by_an_update_that_can_be_refused() {
    let (cluster, rule) = refusing_cluster().await;
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let mut set = deployment(1);
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": spec}]);
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    *rule.lock() = Some((Method::PATCH, "/persistentvolumeclaims/data-web-0$"));
    cluster.create(&Gvr::STATEFUL_SETS, set).await;
    event(&cluster, "StatefulSet", "FailedUpdate", 1).await;
    *rule.lock() = None;
    cluster
        .until(&Gvr::VOLUME_CLAIMS, "data-web-0", |claim| claim["metadata"]["ownerReferences"][0]["name"] == "web")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_with_another_controller_is_reported_and_left_to_it() {
    let (cluster, _) = refusing_cluster().await;
    let other = cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "other"}})).await;
    let owners = json!([
        {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": other["metadata"]["uid"], "controller": true},
    ]);
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"metadata": {"name": "data-web-0", "ownerReferences": owners}, "spec": spec});
    cluster.create(&Gvr::VOLUME_CLAIMS, claim).await;
    // The controllers have the claim once one of them has reported on it.
    event(&cluster, "PersistentVolumeClaim", "FailedBinding", 1).await;
    let mut set = deployment(1);
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": spec}]);
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    cluster.create(&Gvr::STATEFUL_SETS, set).await;
    assert!(event(&cluster, "StatefulSet", "ConflictingController", 1).await.contains("data-web-0"));
    assert_eq!(cluster.list(&Gvr::VOLUME_CLAIMS).await[0]["metadata"]["ownerReferences"], owners);
}
