//! Single runs of a controller whose caches advance only when the test says so.

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Keyed, ListParams, Transport};

use super::*;
use crate::context::ControllerContext;
use crate::controller::Queued;
use crate::deployment::Deployments;
use crate::job::Jobs;
use crate::namespace::Namespaces;
use crate::replicaset::ReplicaSets;
use crate::storage::{StorageInformers, VolumeBinder};

pub(super) async fn context() -> Arc<ControllerContext> {
    Arc::new(ControllerContext::new(api_server().await, Config::default(), Features::default()))
}

pub(super) async fn list(client: &Client, gvr: &Gvr) -> Vec<Value> {
    client.list::<Value>(gvr, "", &ListParams::default()).await.unwrap().items
}

/// Runs an informer until it has the current version of each object.
pub(super) async fn refresh<T: Keyed>(client: &Client, gvr: &Gvr, informer: &Arc<Informer<T>>) {
    let is_current = poll::until(gvr.resource, async || {
        let is_cached = |object: &Value| {
            informer.all().iter().any(|cached| object["metadata"]["resourceVersion"] == *cached.meta().resource_version)
        };
        list(client, gvr).await.iter().all(is_cached).then_some(()).ok_or("outdated")
    });
    tokio::select! {
        () = informer.clone().run(client.clone()) => panic!("the informer has ended"),
        () = is_current => {}
    }
}

async fn patch_only_pod(client: &Client, subresource: &str, patch: Value) {
    let pods = list(client, &Gvr::PODS).await;
    assert_eq!(pods.len(), 1);
    let name = pods[0]["metadata"]["name"].as_str().unwrap();
    client.patch::<IgnoredAny>(&Gvr::PODS, "default", name, subresource, PatchKind::Merge, &patch).await.unwrap();
}

#[tokio::test]
async fn a_namespace_that_is_created_again_keeps_its_content() {
    let context = context().await;
    let client = &context.client;
    let controller = Namespaces::new(&context);
    let namespace = json!({"metadata": {"name": "team"}});
    create(client, &Gvr::NAMESPACES, namespace.clone()).await;
    client.delete(&Gvr::NAMESPACES, "", "team", &json!({})).await.unwrap();
    refresh(client, &Gvr::NAMESPACES, &context.namespaces).await;
    controller.sync(&"team".into()).await.unwrap();

    create(client, &Gvr::NAMESPACES, namespace).await;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}});
    poll::until("a Secret", async || client.create::<IgnoredAny>(&Gvr::SECRETS, "team", &secret).await).await;
    let outcome = controller.sync(&"team".into()).await;
    assert_eq!(list(client, &Gvr::SECRETS).await.len(), 1, "{outcome:?}");
}

#[tokio::test]
async fn a_deleted_owner_does_not_replace_its_orphans() {
    let context = context().await;
    let client = &context.client;
    let controller = ReplicaSets::new(&context);
    let key = Key::from("default/web");
    create(client, &Gvr::REPLICA_SETS, deployment(1)).await;
    refresh(client, &Gvr::REPLICA_SETS, &context.replica_sets).await;
    controller.sync(&key).await.unwrap();
    refresh(client, &Gvr::PODS, &context.pods).await;

    client.delete(&Gvr::REPLICA_SETS, "default", "web", &json!({"propagationPolicy": "Orphan"})).await.unwrap();
    patch_only_pod(client, "", json!({"metadata": {"ownerReferences": null}})).await;
    refresh(client, &Gvr::PODS, &context.pods).await;
    let outcome = controller.sync(&key).await;
    let pods = list(client, &Gvr::PODS).await;
    assert_eq!(pods.len(), 1, "{outcome:?}");
    assert_eq!(pods[0]["metadata"]["ownerReferences"], Value::Null);
}

#[tokio::test]
async fn a_job_does_not_replace_a_pod_that_it_has_counted() {
    let context = context().await;
    let client = &context.client;
    let controller = Jobs::new(&context);
    let key = Key::from("default/work");
    let mut template = template("v1");
    template["spec"]["restartPolicy"] = "Never".into();
    create(client, &Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": {"template": template}})).await;
    refresh(client, &Gvr::JOBS, &context.jobs).await;
    controller.sync(&key).await.unwrap();

    patch_only_pod(client, "status", json!({"status": {"phase": "Succeeded"}})).await;
    refresh(client, &Gvr::JOBS, &context.jobs).await;
    refresh(client, &Gvr::PODS, &context.pods).await;
    controller.sync(&key).await.unwrap();

    // The cache shows the pod without its finalizer, but not the status that has counted it.
    refresh(client, &Gvr::PODS, &context.pods).await;
    let outcome = controller.sync(&key).await;
    assert_eq!(list(client, &Gvr::PODS).await.len(), 1, "{outcome:?}");
}

#[tokio::test]
async fn the_creator_of_a_deployment_has_time_to_update_it() {
    let context = context().await;
    // This handler runs just before the controller's, so the time of the informer's first list does not count.
    let (sender, observed) = std::sync::mpsc::channel();
    context.deployments.on_change(move |_| sender.send(Instant::now()).unwrap());
    let controller = Deployments::new(&context);
    create(&context.client, &Gvr::DEPLOYMENTS, deployment(1)).await;

    tokio::select! {
        () = context.deployments.clone().run(context.client.clone()) => panic!("the informer has ended"),
        key = tokio::time::timeout(Duration::from_secs(10), controller.queue().next()) => assert!(key.is_ok()),
    }
    assert!(observed.try_recv().unwrap().elapsed() >= Duration::from_millis(25));
}

#[tokio::test]
async fn an_outdated_deployment_does_not_replace_newer_conditions() {
    let context = context().await;
    let client = &context.client;
    let controller = Deployments::new(&context);
    create(client, &Gvr::DEPLOYMENTS, deployment(1)).await;
    refresh(client, &Gvr::DEPLOYMENTS, &context.deployments).await;

    let newer = json!({"status": {"conditions": [{"type": "Progressing", "status": "True", "reason": "Newer"}]}});
    client.patch_status(&Gvr::DEPLOYMENTS, "default", "web", PatchKind::Merge, &newer).await.unwrap();
    let before = list(client, &Gvr::DEPLOYMENTS).await;
    let outcome = controller.sync(&"default/web".into()).await;
    assert_eq!(list(client, &Gvr::DEPLOYMENTS).await, before);
    assert!(outcome.unwrap_err().is_stale());
}

#[tokio::test]
async fn a_volume_is_released_although_the_cache_never_has_its_claim() {
    let context = context().await;
    let client = &context.client;
    let storage = StorageInformers::new(&context);
    let controller = VolumeBinder::new(&storage);
    let claim = create(client, &Gvr::VOLUME_CLAIMS, super::storage::claim("data", "")).await;
    let volume = json!({"metadata": {"name": "disk", "namespace": ""}, "spec": {
        "capacity": {"storage": "5Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"},
        "claimRef": {"namespace": "default", "name": "data", "uid": claim["metadata"]["uid"]},
    }});
    create(client, &Gvr::VOLUMES, volume).await;
    refresh(client, &Gvr::VOLUMES, &storage.volumes).await;
    assert_eq!(controller.sync(&"disk".into()).await.unwrap(), Some(Duration::from_secs(15)));

    let patch = json!({"metadata": {"finalizers": null}});
    client.patch::<IgnoredAny>(&Gvr::VOLUME_CLAIMS, "default", "data", "", PatchKind::Merge, &patch).await.unwrap();
    client.delete(&Gvr::VOLUME_CLAIMS, "default", "data", &json!({})).await.unwrap();
    assert_eq!(controller.sync(&"disk".into()).await.unwrap(), None);
    assert_eq!(list(client, &Gvr::VOLUMES).await[0]["status"]["phase"], "Released");
}

#[tokio::test]
async fn a_claim_is_not_lost_while_the_cache_has_its_volume_from_before_the_binding() {
    let context = context().await;
    let client = &context.client;
    let storage = StorageInformers::new(&context);
    let controller = VolumeBinder::new(&storage);
    let key = Key::from("default/data");
    create(client, &Gvr::VOLUME_CLAIMS, super::storage::claim("data", "")).await;
    let volume = json!({"metadata": {"name": "disk", "namespace": ""}, "spec": {
        "capacity": {"storage": "5Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"},
        "claimRef": {"namespace": "default", "name": "data"},
    }});
    create(client, &Gvr::VOLUMES, volume).await;
    refresh(client, &Gvr::VOLUMES, &storage.volumes).await;
    for _ in 0..2 {
        refresh(client, &Gvr::VOLUME_CLAIMS, &storage.claims).await;
        controller.sync(&key).await.unwrap();
        assert_eq!(list(client, &Gvr::VOLUME_CLAIMS).await[0]["status"]["phase"], "Bound");
    }

    let patch = json!({"spec": {"claimRef": {"uid": "another"}}});
    client.patch::<IgnoredAny>(&Gvr::VOLUMES, "", "disk", "", PatchKind::Merge, &patch).await.unwrap();
    controller.sync(&key).await.unwrap();
    assert_eq!(list(client, &Gvr::VOLUME_CLAIMS).await[0]["status"]["phase"], "Lost");
}

/// Creates pods, and answers with a timeout.
struct LostResponses(Arc<dyn Transport>);

#[async_trait::async_trait]
impl Transport for LostResponses {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let is_lost = request.method() == http::Method::POST && request.uri().path().ends_with("/pods");
        let response = self.0.call(request).await?;
        if is_lost {
            return Ok(http::Response::builder().status(504).body(kelson_wire::kube::full("{}"))?);
        }
        Ok(response)
    }
}

#[tokio::test]
async fn a_job_does_not_repeat_a_creation_whose_response_was_lost() {
    let gateway =
        Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::without_controllers()).await.unwrap();
    let transport = LostResponses(gateway.transport(User::new("controllers", &["system:masters"])));
    let context = Arc::new(ControllerContext::new(
        Client::new(Arc::new(transport), "test"),
        Config::default(),
        Features::default(),
    ));
    let client = &context.client;
    let controller = Jobs::new(&context);
    let key = Key::from("default/work");
    let mut template = template("v1");
    template["spec"]["restartPolicy"] = "Never".into();
    create(client, &Gvr::JOBS, json!({"metadata": {"name": "work"}, "spec": {"template": template}})).await;
    for _ in 0..2 {
        refresh(client, &Gvr::JOBS, &context.jobs).await;
        controller.sync(&key).await.unwrap_err();
        assert_eq!(list(client, &Gvr::PODS).await.len(), 1);
    }

    refresh(client, &Gvr::PODS, &context.pods).await;
    controller.sync(&key).await.unwrap();
    assert_eq!(list(client, &Gvr::PODS).await.len(), 1);
}
