//! Faults that Kubernetes has fixed in a patch release or after an advisory.

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Transport};

use super::stale_caches::{context, list, refresh};
use super::*;
use crate::job::Jobs;

const NETWORK_POLICIES: Gvr =
    Gvr { group: "networking.k8s.io", resource: "networkpolicies", kind: "NetworkPolicy", ..Gvr::PODS };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_network_policies_of_a_namespace_outlast_its_pods() {
    let cluster = Cluster::start(0).await;
    cluster.create(&Gvr::NAMESPACES, json!({"metadata": {"name": "team", "namespace": ""}})).await;
    let policy = json!({"metadata": {"name": "closed", "namespace": "team"}, "spec": {"podSelector": {}}});
    cluster.create(&NETWORK_POLICIES, policy).await;
    let metadata = json!({"name": "slow", "namespace": "team", "finalizers": ["example.com/hold"]});
    cluster.create(&Gvr::PODS, json!({"metadata": metadata, "spec": template("v1")["spec"]})).await;

    cluster.client.delete(&Gvr::NAMESPACES, "", "team", &json!({})).await.unwrap();
    cluster.until(&Gvr::NAMESPACES, "team", |found| condition(found, "NamespaceContentRemaining") == "True").await;
    cluster.client.get::<IgnoredAny>(&NETWORK_POLICIES, "team", "closed").await.unwrap();
    let release = json!({"metadata": {"finalizers": null}});
    cluster.client.patch::<IgnoredAny>(&Gvr::PODS, "team", "slow", "", PatchKind::Merge, &release).await.unwrap();
    cluster.until(&Gvr::NAMESPACES, "team", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revision_cannot_move_the_pod_of_a_stateful_set_to_another_namespace() {
    let (cluster, start) = roles::prepare("statefulset").await;
    let spec = json!({
        "selector": {"matchLabels": {"app": "web"}}, "template": template("new"),
        "updateStrategy": {"rollingUpdate": {"partition": 1}},
    });
    let set = cluster.create(&Gvr::STATEFUL_SETS, json!({"metadata": {"name": "db"}, "spec": spec})).await;
    let elsewhere = json!({"name": "other", "namespace": "kube-system"});
    let mut old = template("old");
    old["metadata"]["namespace"] = "kube-system".into();
    old["$patch"] = "replace".into();
    let uid = &set["metadata"]["uid"];
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": uid, "controller": true});
    let revision = json!({
        "metadata": {"name": "db-old", "labels": {"app": "web"}, "ownerReferences": [owner]},
        "revision": 1, "data": {"metadata": elsewhere, "spec": {"template": old}},
    });
    cluster.create(&Gvr::CONTROLLER_REVISIONS, revision).await;
    let status = json!({"status": {"currentRevision": "db-old"}});
    cluster.client.patch_status(&Gvr::STATEFUL_SETS, "default", "db", PatchKind::Merge, &status).await.unwrap();

    start();
    let pod = cluster.until(&Gvr::PODS, "db-0", Value::is_object).await;
    assert_eq!(pod["spec"]["containers"][0]["image"], "old");
    assert_eq!(&pod["metadata"]["ownerReferences"][0]["uid"], uid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_claim_of_a_pod_keeps_the_statuses_of_the_earlier_ones() {
    let cluster = Cluster::start(0).await;
    let names = ["a", "b"];
    for name in names {
        let request = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu"}});
        let template = json!({"metadata": {"name": name}, "spec": {"spec": {"devices": {"requests": [request]}}}});
        cluster.create(&Gvr::RESOURCE_CLAIM_TEMPLATES, template).await;
    }
    let mut pod = json!({"metadata": {"name": "p"}, "spec": template("v1")["spec"]});
    pod["spec"]["resourceClaims"] = json!(names.map(|name| json!({"name": name, "resourceClaimTemplateName": name})));
    cluster.create(&Gvr::PODS, pod).await;
    let claim_of = |pod: &Value, name: &str| {
        let statuses = pod["status"]["resourceClaimStatuses"].as_array()?;
        statuses.iter().find(|status| status["name"] == name)?["resourceClaimName"].as_str().map(String::from)
    };
    let first = cluster.until(&Gvr::PODS, "p", |pod| names.iter().all(|name| claim_of(pod, name).is_some())).await;

    let deleted = claim_of(&first, "b").unwrap();
    cluster.delete(&Gvr::RESOURCE_CLAIMS, &deleted, json!({})).await;
    let second = cluster.until(&Gvr::PODS, "p", |pod| claim_of(pod, "b").is_some_and(|name| name != deleted)).await;
    assert_eq!(claim_of(&second, "a"), claim_of(&first, "a"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taint_evicts_a_pod_that_has_its_device_as_an_extended_resource() {
    let cluster = roles::cluster("device-taint-eviction-controller").await;
    let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu"}});
    let claim = json!({"metadata": {"name": "extended"}, "spec": {"devices": {"requests": [request]}}});
    let mut pod = json!({"metadata": {"name": "p"}, "spec": template("v1")["spec"]});
    pod["spec"]["containers"][0]["resources"] = json!({"limits": {"example.com/gpu": "1"}});
    let pod = cluster.create(&Gvr::PODS, pod).await;
    cluster.create(&Gvr::RESOURCE_CLAIMS, claim).await;
    let mapping = json!({"containerName": "c", "resourceName": "example.com/gpu", "requestName": "r"});
    let of_pod =
        json!({"extendedResourceClaimStatus": {"resourceClaimName": "extended", "requestMappings": [mapping]}});
    let of_claim = json!({
        "allocation": {"devices": {"results": [{"request": "r", "driver": "gpu", "pool": "a", "device": "d"}]}},
        "reservedFor": [{"resource": "pods", "name": "p", "uid": pod["metadata"]["uid"]}],
    });
    for (gvr, name, status) in [(Gvr::PODS, "p", of_pod), (Gvr::RESOURCE_CLAIMS, "extended", of_claim)] {
        cluster.client.patch_status(&gvr, "default", name, PatchKind::Merge, &json!({"status": status})).await.unwrap();
    }

    let spec = json!({"deviceSelector": {"pool": "a"}, "taint": {"key": "worn", "effect": "NoExecute"}});
    cluster.create(&Gvr::DEVICE_TAINT_RULES, json!({"metadata": {"name": "drain"}, "spec": spec})).await;
    cluster.until(&Gvr::PODS, "p", Value::is_null).await;
}

fn job() -> Value {
    json!({"metadata": {"name": "work"}, "spec": roles::job_spec(None)})
}

#[tokio::test]
async fn a_job_that_is_created_again_does_not_wait_for_the_pods_of_its_namesake() {
    let context = context().await;
    let client = &context.client;
    let controller = Jobs::new(&context);
    // The cache of pods stays empty, so the creation of the first pod is never observed.
    for pods in [1, 2] {
        create(client, &Gvr::JOBS, job()).await;
        refresh(client, &Gvr::JOBS, &context.jobs).await;
        controller.sync(&"default/work".into()).await.unwrap();
        assert_eq!(list(client, &Gvr::PODS).await.len(), pods);
        client.delete(&Gvr::JOBS, "default", "work", &json!({"propagationPolicy": "Background"})).await.unwrap();
    }
}

const FAILURES: usize = 3;

/// Fails the first [`FAILURES`] removals of a Job's finalizer from a pod.
struct FailingReleases {
    inner: Arc<dyn Transport>,
    calls: AtomicUsize,
}

#[async_trait::async_trait]
impl Transport for FailingReleases {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let is_patch = request.method() == http::Method::PATCH && request.uri().path().contains("/pods/");
        let is_release = is_patch && String::from_utf8_lossy(request.body()).contains("finalizers");
        if is_release && self.calls.fetch_add(1, Ordering::Relaxed) < FAILURES {
            return Err("the connection is lost".into());
        }
        self.inner.call(request).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pod_of_a_deleted_job_loses_its_finalizer_after_failed_attempts() {
    let gateway =
        Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::without_controllers()).await.unwrap();
    let inner = gateway.transport(User::new("controllers", &["system:masters"]));
    let transport = Arc::new(FailingReleases { inner, calls: AtomicUsize::new(0) });
    let cluster = Cluster::on(Client::new(transport.clone(), "test"), 0, Config::default()).await;
    cluster.create(&Gvr::JOBS, job()).await;
    cluster.until_list(&Gvr::PODS, |pods| pods.len() == 1).await;
    cluster.delete(&Gvr::JOBS, "work", json!({"propagationPolicy": "Background"})).await;
    cluster.until_list(&Gvr::PODS, <[Value]>::is_empty).await;
    assert!(transport.calls.load(Ordering::Relaxed) > FAILURES);
}

#[tokio::test]
async fn a_job_that_has_never_run_can_move_before_its_controller_has_seen_it() {
    let client = api_server().await;
    let mut suspended = job();
    suspended["spec"]["suspend"] = true.into();
    create(&client, &Gvr::JOBS, suspended).await;
    let patch = json!({"spec": {"template": {"spec": {"nodeSelector": {"zone": "a"}}}}});
    client.patch::<IgnoredAny>(&Gvr::JOBS, "default", "work", "", PatchKind::Merge, &patch).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inline_vsphere_volume_keeps_its_storage_policy() {
    let cluster = roles::cluster("attachdetach").await;
    let disk = json!({"volumePath": "[store] a.vmdk", "storagePolicyName": "gold"});
    let mut pod = json!({"metadata": {"name": "p"}, "spec": template("v1")["spec"]});
    pod["spec"]["nodeName"] = "host".into();
    pod["spec"]["volumes"] = json!([{"name": "data", "vsphereVolume": disk}]);
    cluster.create(&Gvr::NODES, json!({"metadata": {"name": "host"}})).await;
    cluster.create(&Gvr::PODS, pod).await;
    let attachments = cluster.until_list(&Gvr::VOLUME_ATTACHMENTS, |all| all.len() == 1).await;
    let source = &attachments[0]["spec"]["source"]["inlineVolumeSpec"]["csi"];
    assert_eq!(source["volumeAttributes"], json!({"storagepolicyname": "gold"}));
}
