//! Controllers do not delete what belongs to others, what they cannot see, or what has changed since they saw it.

use base64::prelude::*;

use super::stale_caches::{context, list, refresh};
use super::*;
use crate::bootstrap_token::{BootstrapTokens, TokenDuty};
use crate::cronjob::CronJobs;
use crate::endpoint::EndpointWriter;
use crate::replicaset::ReplicaSets;
use crate::statefulset::StatefulSets;

fn controlled_by(owner: &Value) -> Value {
    json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"], "controller": true,
    }])
}

async fn patch(client: &Client, gvr: &Gvr, name: &str, subresource: &str, patch: Value) {
    client.patch::<IgnoredAny>(gvr, "default", name, subresource, PatchKind::Merge, &patch).await.unwrap();
}

#[tokio::test]
async fn a_copy_of_a_pod_in_another_namespace_is_not_a_replica() {
    let context = context().await;
    let client = &context.client;
    let controller = ReplicaSets::new(&context);
    let set = create(client, &Gvr::REPLICA_SETS, deployment(1)).await;
    for namespace in ["default", "kube-public"] {
        let mut pod = template("v1");
        pod["metadata"] = json!({
            "name": "web", "namespace": namespace, "labels": {"app": "web"}, "ownerReferences": controlled_by(&set),
        });
        create(client, &Gvr::PODS, pod).await;
    }
    refresh(client, &Gvr::REPLICA_SETS, &context.replica_sets).await;
    refresh(client, &Gvr::PODS, &context.pods).await;
    controller.sync(&"default/web".into()).await.unwrap();
    assert_eq!(list(client, &Gvr::PODS).await.len(), 2);
}

#[tokio::test]
async fn a_cron_job_does_not_prune_a_job_that_was_taken_from_it() {
    let context = context().await;
    let client = &context.client;
    let controller = CronJobs::new(&context);
    let spec = json!({
        "schedule": "0 0 1 1 *", "suspend": true, "failedJobsHistoryLimit": 0,
        "jobTemplate": {"spec": roles::job_spec(None)},
    });
    create(client, &Gvr::CRON_JOBS, json!({"metadata": {"name": "report"}, "spec": spec})).await;
    let job = create(client, &Gvr::JOBS, json!({"metadata": {"name": "kept"}, "spec": roles::job_spec(None)})).await;
    let active = json!([{"name": "kept", "uid": job["metadata"]["uid"]}]);
    patch(client, &Gvr::CRON_JOBS, "report", "status", json!({"status": {"active": active}})).await;
    let conditions = ["FailureTarget", "Failed"].map(|kind| json!({"type": kind, "status": "True"}));
    let failed = json!({"status": {"startTime": timestamp::now(), "conditions": conditions}});
    patch(client, &Gvr::JOBS, "kept", "status", failed).await;
    refresh(client, &Gvr::CRON_JOBS, &context.cron_jobs).await;
    controller.sync(&"default/report".into()).await.unwrap();
    assert_eq!(list(client, &Gvr::JOBS).await.len(), 1);
}

#[tokio::test]
async fn a_deleted_stateful_set_does_not_take_back_its_orphaned_claims() {
    let context = context().await;
    let client = &context.client;
    let controller = StatefulSets::new(&context);
    let key = Key::from("default/web");
    let mut set = deployment(1);
    set["spec"]["volumeClaimTemplates"] = json!([storage::claim("data", "")]);
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": "Delete"});
    create(client, &Gvr::STATEFUL_SETS, set).await;
    refresh(client, &Gvr::STATEFUL_SETS, &context.stateful_sets).await;
    controller.sync(&key).await.unwrap();
    refresh(client, &Gvr::PODS, &context.pods).await;

    client.delete(&Gvr::STATEFUL_SETS, "default", "web", &json!({"propagationPolicy": "Orphan"})).await.unwrap();
    patch(client, &Gvr::VOLUME_CLAIMS, "data-web-0", "", json!({"metadata": {"ownerReferences": null}})).await;
    refresh(client, &Gvr::VOLUME_CLAIMS, &context.volume_claims).await;
    let outcome = controller.sync(&key).await;
    assert_eq!(list(client, &Gvr::VOLUME_CLAIMS).await[0]["metadata"]["ownerReferences"], Value::Null, "{outcome:?}");
}

#[tokio::test]
async fn a_bootstrap_token_whose_life_was_just_extended_stays() {
    let context = context().await;
    let client = &context.client;
    let controller = BootstrapTokens::new(&context, TokenDuty::Clean);
    let token = |expiration: &str| {
        json!({
            "metadata": {"name": "token", "namespace": "kube-system"}, "type": "bootstrap.kubernetes.io/token",
            "data": {"expiration": BASE64_STANDARD.encode(expiration)},
        })
    };
    create(client, &Gvr::SECRETS, token("2020-01-01T00:00:00Z")).await;
    let mut tasks = JoinSet::new();
    for informer in context.take_requested() {
        informer.clone().start(client.clone(), &mut tasks, &CancellationToken::new());
        informer.synced().await;
    }
    tasks.shutdown().await;

    let extended = token("2999-01-01T00:00:00Z");
    client.patch::<IgnoredAny>(&Gvr::SECRETS, "kube-system", "token", "", PatchKind::Merge, &extended).await.unwrap();
    assert!(controller.sync(&"kube-system/token".into()).await.unwrap_err().is_stale());
    assert_eq!(list(client, &Gvr::SECRETS).await.len(), 1);
}

#[tokio::test]
async fn a_slice_that_another_manager_has_just_taken_over_stays() {
    let context = context().await;
    let client = &context.client;
    let controller = EndpointWriter::new(&context, Some(client.clone()), None);
    let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
    create(client, &Gvr::SERVICES, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    create(client, &Gvr::ENDPOINT_SLICES, slice("endpointslice-controller.k8s.io")).await;
    refresh(client, &Gvr::SERVICES, &context.services).await;
    refresh(client, &Gvr::ENDPOINT_SLICES, &context.slices).await;

    patch(client, &Gvr::ENDPOINT_SLICES, "web", "", slice("example.com")).await;
    assert!(controller.sync(&"default/web".into()).await.unwrap_err().is_stale());
    client.get::<IgnoredAny>(&Gvr::ENDPOINT_SLICES, "default", "web").await.unwrap();
}

fn slice(manager: &str) -> Value {
    let labels = json!({"kubernetes.io/service-name": "web", "endpointslice.kubernetes.io/managed-by": manager});
    json!({"metadata": {"name": "web", "labels": labels}, "addressType": "IPv4"})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_that_a_user_creates_before_their_service_stay() {
    let cluster = Cluster::start(0).await;
    cluster.create(&Gvr::ENDPOINTS, json!({"metadata": {"name": "web"}})).await;
    cluster.create(&Gvr::ENDPOINT_SLICES, slice("example.com")).await;
    // The controller removes its own leftovers after the same delay, so it has dealt with the others by then.
    for name in ["first", "second"] {
        let labels = json!({"endpoints.kubernetes.io/managed-by": "endpoint-controller"});
        cluster.create(&Gvr::ENDPOINTS, json!({"metadata": {"name": name, "labels": labels}})).await;
        cluster.until(&Gvr::ENDPOINTS, name, Value::is_null).await;
    }
    assert!(cluster.get(&Gvr::ENDPOINTS, "web").await.is_object());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_default_restarts_no_stateful_set_under_the_default_roles() {
    let (cluster, start) = roles::prepare("statefulset").await;
    let set = cluster.create(&Gvr::STATEFUL_SETS, deployment(1)).await;
    // This template lacks the defaults that the StatefulSet has.
    let revision = json!({
        "metadata": {"name": "web-old", "labels": {"app": "web"}, "ownerReferences": controlled_by(&set)},
        "revision": 1, "data": {"spec": {"template": template("v1")}},
    });
    cluster.create(&Gvr::CONTROLLER_REVISIONS, revision).await;
    let status = json!({"observedGeneration": 1, "currentRevision": "web-old", "updateRevision": "web-old"});
    patch(&cluster.client, &Gvr::STATEFUL_SETS, "web", "status", json!({"status": status})).await;
    start();
    for replicas in [1, 2] {
        cluster.patch(&Gvr::STATEFUL_SETS, "web", json!({"spec": {"replicas": replicas}})).await;
        let set = cluster.until(&Gvr::STATEFUL_SETS, "web", |set| is_rolled_out(set, replicas)).await;
        assert_eq!(set["status"]["updateRevision"], "web-old");
    }

    let added = json!({"spec": {"template": {"metadata": {"annotations": {"restarted": "now"}}}}});
    cluster.patch(&Gvr::STATEFUL_SETS, "web", added).await;
    cluster.until(&Gvr::STATEFUL_SETS, "web", |set| set["status"]["updateRevision"] != "web-old").await;
}
