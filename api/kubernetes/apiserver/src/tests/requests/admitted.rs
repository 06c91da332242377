//! The objects and options that webhooks get, as the server has completed them.

use super::decoding::{NAMESPACE, with_objects};
use super::*;
use crate::tests::webhooks::Hook;

/// A cluster of [`with_objects`], and its mutating and its validating webhook, which allow everything.
async fn hooked(resources: &[&str]) -> (Cluster, Hook, Hook) {
    let cluster = with_objects().await;
    let mutating = Hook::start(|_| json!({"allowed": true})).await;
    let validating = Hook::start(|_| json!({"allowed": true})).await;
    mutating.register(&cluster, "mutating", resources, json!({})).await;
    validating.register(&cluster, "validating", resources, json!({})).await;
    (cluster, mutating, validating)
}

#[tokio::test]
async fn a_deletion_is_admitted_with_the_grace_period_that_applies() {
    let (cluster, mutating, validating) = hooked(&["pods", "serviceaccounts"]).await;
    let mut bound = pod("bound");
    bound["spec"]["nodeName"] = "n".into();
    bound["spec"]["terminationGracePeriodSeconds"] = 7.into();
    cluster.post(PODS, bound).await.ok();

    for (path, sent, seen) in [
        ("pods/bound?dryRun=All", None, Some(7)),
        ("pods/bound?dryRun=All", Some(-5), Some(1)),
        ("pods/a?dryRun=All", Some(9), Some(0)),
        ("pods?dryRun=All", None, None),
        ("serviceaccounts/a?dryRun=All", None, None),
        ("serviceaccounts/a", Some(-5), Some(1)),
        ("pods/bound", None, Some(7)),
        ("pods/bound", Some(3), Some(3)),
    ] {
        let options = json!({"gracePeriodSeconds": sent, "dryRun": path.contains("dryRun").then_some(["All"])});
        cluster.delete(&format!("{NAMESPACE}/{path}"), options).await.ok();
        for hook in [&mutating, &validating] {
            assert_eq!(hook.take_last()["options"]["gracePeriodSeconds"].as_i64(), seen, "{path} {sent:?}");
        }
    }
}

#[tokio::test]
async fn the_deletion_of_a_namespace_is_admitted_once_and_with_its_uid() {
    let (cluster, _, validating) = hooked(&["namespaces"]).await;
    let created = cluster.post("/api/v1/namespaces", named("old")).await.ok();
    cluster.delete("/api/v1/namespaces/old", json!({})).await.ok();
    assert_eq!(validating.take_last()["options"]["preconditions"], json!({"uid": created["metadata"]["uid"]}));

    cluster.delete("/api/v1/namespaces/old", json!({})).await.ok();
    assert_eq!(validating.take_last(), Value::Null);
}

#[tokio::test]
async fn a_mutating_webhook_sees_the_namespace_that_only_the_path_has() {
    let (cluster, mutating, _) = hooked(&["serviceaccounts"]).await;
    cluster.put(&format!("{NAMESPACE}/serviceaccounts/a"), named("a")).await.ok();
    assert_eq!(mutating.take_last()["object"]["metadata"]["namespace"], "default");

    // Later versions call no webhook for a review.
    let cluster = Cluster::of_version(36, false).await;
    mutating.register(&cluster, "mutating", &["localsubjectaccessreviews"], json!({})).await;
    let review = json!({"spec": {"user": "ada", "resourceAttributes": {"namespace": "default"}}});
    cluster.post("/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews", review).await.ok();
    assert_eq!(mutating.take_last()["object"]["metadata"]["namespace"], "default");
}

#[tokio::test]
async fn a_token_request_is_validated_with_its_defaults_and_its_account() {
    let (cluster, mutating, validating) = hooked(&["serviceaccounts/token"]).await;
    let account = cluster.get(&format!("{NAMESPACE}/serviceaccounts/a")).await.ok();
    cluster.post(&format!("{NAMESPACE}/serviceaccounts/a/token"), json!({"status": {"token": "sent"}})).await.ok();
    assert_eq!(mutating.take_last()["object"]["spec"]["expirationSeconds"], 3600);

    let seen = validating.take_last()["object"].take();
    assert_eq!(seen["spec"]["audiences"], json!(["https://issuer.example"]));
    assert_eq!((&seen["metadata"]["name"], &seen["metadata"]["uid"]), (&json!("a"), &account["metadata"]["uid"]));
    assert_eq!((&seen["kind"], &seen["status"]["token"]), (&json!("TokenRequest"), &json!("")));

    assert_eq!(cluster.post(&format!("{NAMESPACE}/serviceaccounts/absent/token"), json!({})).await.code, 404);
    assert_eq!(validating.take_last(), Value::Null);
}

#[tokio::test]
async fn an_eviction_is_validated_with_the_dry_run_of_its_request() {
    let (cluster, _, validating) = hooked(&["pods/eviction"]).await;
    let metadata = json!({"name": "a", "uid": "sent"});
    let eviction = json!({"apiVersion": "policy/v1beta1", "metadata": metadata, "deleteOptions": {}});
    cluster.post(&format!("{PODS}/a/eviction?dryRun=All"), eviction).await.ok();

    let completed = json!({"apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": "a", "namespace": "default"}, "deleteOptions": {"dryRun": ["All"]}});
    assert_eq!(validating.take_last()["object"], completed);
}

#[tokio::test]
async fn an_invalid_binding_reaches_no_validating_webhook() {
    let (cluster, mutating, validating) = hooked(&["pods/binding"]).await;
    assert!(!cluster.post(&format!("{PODS}/a/binding"), named("a")).await.code.is_success());
    assert_eq!(mutating.take_last()["object"]["kind"], "Binding");
    assert_eq!(validating.take_last(), Value::Null);
}
