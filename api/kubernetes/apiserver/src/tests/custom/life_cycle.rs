//! The conditions of definitions, and what their changes mean for requests.

use super::*;

/// The status and the reason of a condition, such as `True NoConflicts`.
async fn condition(cluster: &Cluster, path: &str, kind: &str) -> String {
    let definition = cluster.get(path).await.ok();
    let found = kelson_kinds::custom::status::condition(&definition, kind).cloned().unwrap_or_default();
    ["status", "reason"].map(|field| found[field].as_str().unwrap_or_default()).join(" ")
}

#[tokio::test]
async fn a_definition_gets_a_name_when_another_one_gives_it_up() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let mut other = definition();
    other["metadata"]["name"] = json!("charts.example.com");
    other["spec"]["names"] = json!({"plural": "charts", "kind": "Chart", "shortNames": ["ct"]});
    cluster.post(DEFINITIONS, other).await.ok();
    let path = format!("{DEFINITIONS}/charts.example.com");
    let charts = "/apis/example.com/v1/charts";
    assert_eq!(condition(&cluster, &path, "NamesAccepted").await, "False ShortNamesConflict");
    assert_eq!(condition(&cluster, &path, "Established").await, "False NotAccepted");
    assert_eq!(cluster.get(charts).await.code, 404);
    cluster.merge(DEFINITION, json!({"spec": {"names": {"shortNames": ["cron"]}}})).await.ok();
    poll::until(async || cluster.get(charts).await.code == 200).await;
    assert_eq!(condition(&cluster, &path, "Established").await, "True InitialNamesAccepted");
}

#[tokio::test]
async fn a_definition_with_a_placeholder_for_its_bundle_is_not_established_and_can_be_deleted() {
    let cluster = Cluster::new().await;
    let mut definition = definition();
    let client = json!({"service": {"namespace": "default", "name": "converter"}, "caBundle": "Cg=="});
    let webhook = json!({"clientConfig": client, "conversionReviewVersions": ["v1"]});
    definition["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": webhook});
    cluster.post(DEFINITIONS, definition.clone()).await.ok();
    assert_eq!(condition(&cluster, DEFINITION, "Established").await, "False InvalidCABundle");
    cluster.delete(DEFINITION, json!({})).await.ok();
    poll::until(async || cluster.get(DEFINITION).await.code == 404).await;

    cluster.post(DEFINITIONS, super::definition()).await.ok();
    let refused = cluster.merge(DEFINITION, json!({"spec": {"conversion": definition["spec"]["conversion"]}})).await;
    assert_eq!(refused.body["details"]["causes"][0]["field"], "spec.conversion.webhookClientConfig.caBundle");
}

#[tokio::test]
async fn the_approval_of_a_protected_group_is_a_condition() {
    let cluster = Cluster::new().await;
    let annotations = |text: &str| json!({"api-approved.kubernetes.io": text});
    let mut definition = definition();
    definition["metadata"] = json!({"name": "crontabs.k8s.io", "annotations": annotations("unapproved, a test")});
    definition["spec"]["group"] = json!("k8s.io");
    cluster.post(DEFINITIONS, definition).await.ok();
    let path = format!("{DEFINITIONS}/crontabs.k8s.io");
    let kind = "KubernetesAPIApprovalPolicyConformant";
    assert_eq!(condition(&cluster, &path, kind).await, "False UnapprovedAnnotation");
    cluster.merge(&path, json!({"metadata": {"annotations": annotations("https://example.com/1")}})).await.ok();
    assert_eq!(condition(&cluster, &path, kind).await, "True ApprovedAnnotation");
    assert_eq!(cluster.merge(&path, json!({"metadata": {"annotations": null}})).await.code, 422);
}

#[tokio::test]
async fn a_definition_of_the_removed_beta_version_keeps_unknown_fields() {
    let cluster = Cluster::new().await;
    let stored = r#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1beta1","metadata":
        {"name":"crontabs.example.com","uid":"u"},"spec":{"group":"example.com","version":"v1",
        "names":{"plural":"crontabs","kind":"CronTab"}}}"#;
    let key = "/registry/apiextensions.k8s.io/customresourcedefinitions/crontabs.example.com";
    cluster.store.put(key.into(), stored.into(), 0, 0).await.unwrap();
    poll::until(async || cluster.get(TABS).await.code == 200).await;
    assert_eq!(condition(&cluster, DEFINITION, "NonStructuralSchema").await, "True Violations");
    assert_eq!(cluster.post(TABS, tab("a", json!({"any": 1}))).await.ok()["spec"], json!({"any": 1}));
    cluster.merge(DEFINITION, json!({"spec": {"names": {"shortNames": ["ct"]}}})).await.ok();
}

#[tokio::test]
async fn a_terminating_definition_takes_updates_but_no_new_objects() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let one = format!("{TABS}/a");
    let mut kept = tab("a", json!({"cronSpec": "* * * * *"}));
    kept["metadata"]["finalizers"] = json!(["example.com/keep"]);
    cluster.post(TABS, kept).await.ok();
    cluster.delete(DEFINITION, json!({})).await.ok();
    poll::until(async || cluster.get(&one).await.ok()["metadata"]["deletionTimestamp"].is_string()).await;
    assert_eq!(condition(&cluster, DEFINITION, "Terminating").await, "True InstanceDeletionInProgress");
    let message = "crontabs.example.com \"b\" is forbidden: create not allowed while custom resource definition is \
                   terminating";
    cluster.post(TABS, tab("b", json!({"cronSpec": "* * * * *"}))).await.fails(403, message);
    cluster.merge(&one, json!({"metadata": {"finalizers": null}})).await.ok();
    poll::until(async || cluster.get(DEFINITION).await.code == 404).await;
}

#[tokio::test]
async fn finalizers_keep_a_definition_in_a_built_in_group_only_while_a_client_can_reach_them() {
    let cluster = Cluster::new().await;
    let path = format!("{DEFINITIONS}/crontabs.node.k8s.io");
    let key = "/registry/node.k8s.io/crontabs/default/a";
    let mut definition = definition();
    definition["metadata"] =
        json!({"name": "crontabs.node.k8s.io", "annotations": {"api-approved.kubernetes.io": "unapproved"}});
    definition["spec"]["group"] = json!("node.k8s.io");
    definition["spec"]["versions"][1]["name"] = json!("v7");
    cluster.post(DEFINITIONS, definition.clone()).await.ok();
    let metadata = json!({"name": "a", "finalizers": ["example.com/keep"]});
    let kept = json!({"apiVersion": "node.k8s.io/v7", "kind": "CronTab", "metadata": metadata});
    let tabs = "/apis/node.k8s.io/v7/namespaces/default/crontabs";
    poll::until(async || cluster.get(tabs).await.code == 200).await;
    cluster.post(tabs, kept).await.ok();
    cluster.delete(&path, json!({})).await.ok();
    poll::until(async || cluster.stored(key).await.unwrap()["metadata"]["deletionTimestamp"].is_string()).await;

    definition["spec"]["versions"][1]["served"] = json!(false);
    cluster.merge(&path, json!({"spec": {"versions": definition["spec"]["versions"]}})).await.ok();
    poll::until(async || cluster.get(&path).await.code == 404).await;
    assert_eq!(cluster.stored(key).await, None);
}

#[tokio::test]
async fn a_watch_ends_when_the_spec_of_its_definition_changes() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let codec = || {
        let catalog = cluster.gateway.0.cluster.catalog.load();
        catalog.find("example.com", "v1", "crontabs").unwrap().resource.codec.clone().unwrap()
    };
    let first = codec();
    let mut events = cluster.watch(&format!("{TABS}?watch=1")).await;
    cluster.merge(DEFINITION, json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    assert!(Arc::ptr_eq(&first, &codec()));
    cluster.merge(DEFINITION, json!({"spec": {"names": {"categories": ["all"]}}})).await.ok();
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn deprecated_versions_and_finalizers_without_a_domain_cause_warnings() {
    let cluster = Cluster::new().await;
    let mut definition = definition();
    definition["spec"]["versions"][1]["deprecated"] = json!(true);
    cluster.post(DEFINITIONS, definition).await.ok();
    let listed = cluster.get("/apis/example.com/v1beta1/crontabs").await;
    assert_eq!(
        listed.headers["warning"],
        "299 - \"example.com/v1beta1 CronTab is deprecated; use example.com/v1 CronTab\""
    );
    let mut object = tab("a", json!({"cronSpec": "* * * * *"}));
    object["metadata"]["finalizers"] = json!(["keep"]);
    let created = cluster.post(TABS, object).await;
    assert!(created.headers["warning"].to_str().unwrap().contains("prefer a domain-qualified finalizer name to"));
}
