//! Garbage collection, namespaces, quotas and disruption budgets with custom and aggregated resources.

use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Transport};

use super::*;

const WIDGETS: Gvr = Gvr { group: "example.com", version: "v1", resource: "widgets", kind: "Widget", namespaced: true };

fn version(name: &str, is_served: bool, is_storage: bool) -> Value {
    json!({
        "name": name, "served": is_served, "storage": is_storage,
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
        "subresources": {"scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}},
    })
}

fn definition_name(gvr: &Gvr) -> String {
    format!("{}.{}", gvr.resource, gvr.group)
}

async fn define(cluster: &Cluster, gvr: &Gvr) {
    let definition = json!({"metadata": {"name": definition_name(gvr)}, "spec": {
        "group": gvr.group, "scope": "Namespaced", "names": {"plural": gvr.resource, "kind": gvr.kind},
        "versions": [version(gvr.version, true, true)],
    }});
    cluster.create(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, definition).await;
}

/// Starts the controllers, and waits until the garbage collector has read the built-in resources.
async fn running_cluster(nodes: usize) -> Cluster {
    collecting(Cluster::start(nodes).await).await
}

async fn collecting(cluster: Cluster) -> Cluster {
    let ghost = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "ghost", "uid": "1"}});
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("first", &ghost)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "first", Value::is_null).await;
    cluster
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn owned_by(name: &str, owner: &Value) -> Value {
    json!({"metadata": {"name": name, "ownerReferences": [{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"], "controller": true, "blockOwnerDeletion": true,
    }]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_propagation_policy_works_for_a_resource_that_was_just_defined() {
    let cluster = running_cluster(0).await;
    define(&cluster, &WIDGETS).await;
    for policy in ["Background", "Foreground", "Orphan"] {
        let name = policy.to_lowercase();
        let owner = cluster.create(&WIDGETS, named(&name)).await;
        cluster.create(&Gvr::CONFIG_MAPS, owned_by(&name, &owner)).await;
        // This dependent is collected only after the garbage collector has seen the one before it.
        let mut ghost = owner.clone();
        ghost["metadata"]["uid"] = json!("another");
        cluster.create(&Gvr::CONFIG_MAPS, owned_by("marker", &ghost)).await;
        cluster.until(&Gvr::CONFIG_MAPS, "marker", Value::is_null).await;
        cluster.delete(&WIDGETS, &name, json!({"propagationPolicy": policy})).await;
        cluster.until(&WIDGETS, &name, Value::is_null).await;
    }
    cluster.until(&Gvr::CONFIG_MAPS, "background", Value::is_null).await;
    assert!(cluster.get(&Gvr::CONFIG_MAPS, "foreground").await.is_null());
    let orphan = cluster.get(&Gvr::CONFIG_MAPS, "orphan").await;
    assert_eq!((&orphan["metadata"]["name"], &orphan["metadata"]["ownerReferences"]), (&json!("orphan"), &Value::Null));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_dependents_are_collected_even_if_their_resource_is_named_events() {
    const EVENTS: Gvr = Gvr { resource: "events", kind: "Event", ..WIDGETS };
    let cluster = running_cluster(0).await;
    define(&cluster, &EVENTS).await;
    let owner = cluster.create(&Gvr::CONFIG_MAPS, named("owner")).await;
    cluster.create(&EVENTS, owned_by("dependent", &owner)).await;
    cluster.delete(&Gvr::CONFIG_MAPS, "owner", json!({})).await;
    cluster.until(&EVENTS, "dependent", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dependents_survive_a_change_of_version_and_go_with_the_definition() {
    const NEXT: Gvr = Gvr { version: "v2", ..WIDGETS };
    let cluster = running_cluster(0).await;
    define(&cluster, &WIDGETS).await;
    for name in ["a", "b"] {
        let owner = cluster.create(&WIDGETS, named(name)).await;
        cluster.create(&Gvr::CONFIG_MAPS, owned_by(name, &owner)).await;
    }
    // The garbage collector has discovered the first version when it collects this dependent.
    let ghost = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w", "uid": "2"}});
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("marker", &ghost)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "marker", Value::is_null).await;
    let versions = json!({"spec": {"versions": [version("v1", false, true), version("v2", true, false)]}});
    cluster.patch(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, &definition_name(&WIDGETS), versions).await;
    for name in ["a", "b"] {
        let owner = cluster.get(&NEXT, name).await;
        cluster.patch(&Gvr::CONFIG_MAPS, name, owned_by(name, &owner)).await;
    }
    cluster.delete(&NEXT, "a", json!({"propagationPolicy": "Foreground"})).await;
    cluster.until(&NEXT, "a", Value::is_null).await;
    assert!(cluster.get(&Gvr::CONFIG_MAPS, "a").await.is_null());
    assert!(!cluster.get(&Gvr::CONFIG_MAPS, "b").await.is_null());
    cluster.delete(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, &definition_name(&WIDGETS), json!({})).await;
    cluster.until(&Gvr::CONFIG_MAPS, "b", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dependent_stays_while_it_names_its_owner_in_a_version_that_is_not_served() {
    let cluster = running_cluster(0).await;
    let owner = cluster.create(&Gvr::DEPLOYMENTS, deployment(0)).await;
    let mut outdated = owner.clone();
    outdated["apiVersion"] = json!("apps/v1beta2");
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("outdated", &outdated)).await;
    cluster.delete(&Gvr::DEPLOYMENTS, "web", json!({})).await;
    // Each of these is queued after the dependent above.
    for _ in 0..3 {
        cluster.create(&Gvr::CONFIG_MAPS, owned_by("marker", &owner)).await;
        cluster.until(&Gvr::CONFIG_MAPS, "marker", Value::is_null).await;
    }
    assert!(cluster.get(&Gvr::CONFIG_MAPS, "outdated").await.is_object());

    cluster.patch(&Gvr::CONFIG_MAPS, "outdated", owned_by("outdated", &owner)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "outdated", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_is_not_served_does_not_count_as_deleted() {
    let cluster = running_cluster(0).await;
    define(&cluster, &WIDGETS).await;
    let ghost = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w", "uid": "2"}});
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("served", &ghost)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "served", Value::is_null).await;
    let serve = |is_served| json!({"spec": {"versions": [version("v1", is_served, true)]}});
    cluster.patch(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, &definition_name(&WIDGETS), serve(false)).await;
    let unknown = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "x", "uid": "3"}});
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("unserved", &unknown)).await;
    cluster.create(&Gvr::CONFIG_MAPS, owned_by("marker", &ghost)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "marker", Value::is_null).await;
    assert!(!cluster.get(&Gvr::CONFIG_MAPS, "unserved").await.is_null());
    cluster.patch(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, &definition_name(&WIDGETS), serve(true)).await;
    cluster.until(&Gvr::CONFIG_MAPS, "unserved", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_namespace_waits_for_its_custom_objects() {
    let cluster = running_cluster(0).await;
    cluster.create(&Gvr::NAMESPACES, named("team")).await;
    define(&cluster, &WIDGETS).await;
    for (name, finalizers) in [("plain", json!([])), ("held", json!(["example.com/hold"]))] {
        let metadata = json!({"name": name, "namespace": "team", "finalizers": finalizers});
        cluster.create(&WIDGETS, json!({"metadata": metadata})).await;
    }
    cluster.delete(&Gvr::NAMESPACES, "team", json!({})).await;
    let waits = |found: &Value| found["status"].to_string().contains("widgets.example.com has 1 resource instances");
    cluster.until(&Gvr::NAMESPACES, "team", waits).await;
    let release = json!({"metadata": {"finalizers": null}});
    cluster.client.patch::<IgnoredAny>(&WIDGETS, "team", "held", "", PatchKind::Merge, &release).await.unwrap();
    cluster.until(&Gvr::NAMESPACES, "team", Value::is_null).await;
    let left = cluster.client.list::<Value>(&WIDGETS, "", &Default::default()).await.unwrap();
    assert_eq!(left.items, Vec::<Value>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unavailable_aggregated_api_keeps_a_namespace_but_not_its_content() {
    let cluster = running_cluster(0).await;
    let service = json!({"metadata": {"name": "v1.absent.example.com"}, "spec": {
        "group": "absent.example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": {"namespace": "default", "name": "absent"}, "insecureSkipTLSVerify": true,
    }});
    cluster.create(&Gvr::API_SERVICES, service).await;
    poll::until("the group", async || {
        let groups: Value = cluster.client.get_path("/apis", &[]).await.unwrap();
        if groups.to_string().contains("absent.example.com") { Ok(()) } else { Err("not listed") }
    })
    .await;
    cluster.create(&Gvr::NAMESPACES, named("team")).await;
    cluster.create(&Gvr::SECRETS, json!({"metadata": {"name": "key", "namespace": "team"}})).await;
    cluster.delete(&Gvr::NAMESPACES, "team", json!({})).await;
    let fails = |found: &Value| condition(found, "NamespaceDeletionDiscoveryFailure") == "True";
    let status = cluster.until(&Gvr::NAMESPACES, "team", fails).await["status"].to_string();
    assert!(status.contains("1 failing") && status.contains("absent.example.com/v1"), "{status}");
    assert!(cluster.client.get::<Value>(&Gvr::SECRETS, "team", "key").await.unwrap_err().is_not_found());
    cluster.delete(&Gvr::API_SERVICES, "v1.absent.example.com", json!({})).await;
    cluster.until(&Gvr::NAMESPACES, "team", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_counts_a_resource_from_its_definition_on() {
    const COUNT: &str = "count/widgets.example.com";
    let cluster = running_cluster(0).await;
    let hard = json!({COUNT: "1", "pods": "1"});
    cluster.create(&Gvr::RESOURCE_QUOTAS, json!({"metadata": {"name": "limits"}, "spec": {"hard": hard}})).await;
    let first = cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", |quota| quota["status"]["used"]["pods"] == "0").await;
    assert_eq!(first["status"]["used"][COUNT], Value::Null, "no usage is known");
    let uses = |amount: &'static str| move |quota: &Value| quota["status"]["used"][COUNT] == amount;
    define(&cluster, &WIDGETS).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("0")).await;
    cluster.create(&WIDGETS, named("a")).await;
    cluster.patch(&Gvr::RESOURCE_QUOTAS, "limits", json!({"spec": {"hard": {"pods": "2"}}})).await;
    let counted = cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", |quota| quota["status"]["hard"]["pods"] == "2").await;
    assert_eq!(counted["status"]["used"][COUNT], "1");
    cluster.delete(&WIDGETS, "a", json!({})).await;
    cluster.until(&Gvr::RESOURCE_QUOTAS, "limits", uses("0")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_budget_reads_the_scale_of_a_custom_controller_with_a_built_in_name() {
    const SETS: Gvr = Gvr { resource: "statefulsets", kind: "StatefulSet", ..WIDGETS };
    let cluster = running_cluster(1).await;
    define(&cluster, &SETS).await;
    let owner = cluster.create(&SETS, json!({"metadata": {"name": "db"}, "spec": {"replicas": 3}})).await;
    for name in ["db-0", "db-1", "db-2"] {
        let mut pod = owned_by(name, &owner);
        pod["metadata"]["labels"] = json!({"app": "web"});
        pod["spec"] = template("v1")["spec"].take();
        cluster.create(&Gvr::PODS, pod).await;
    }
    let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}});
    cluster.create(&Gvr::DISRUPTION_BUDGETS, json!({"metadata": {"name": "db"}, "spec": spec})).await;
    let found = cluster.until(&Gvr::DISRUPTION_BUDGETS, "db", |found| found["status"]["disruptionsAllowed"] == 1).await;
    assert_eq!((&found["status"]["expectedPods"], &found["status"]["desiredHealthy"]), (&json!(3), &json!(2)));

    let mut outdated = owner;
    outdated["apiVersion"] = json!("example.com/v1beta1");
    for name in ["db-0", "db-1", "db-2"] {
        cluster.patch(&Gvr::PODS, name, owned_by(name, &outdated)).await;
    }
    let fails = |found: &Value| found["status"]["conditions"].to_string().contains("no matches for kind");
    cluster.until(&Gvr::DISRUPTION_BUDGETS, "db", fails).await;
}

/// Fails to list widgets, as an API server does while their conversion webhook is down.
struct UnlistableWidgets {
    server: Arc<dyn Transport>,
    has_failed: AtomicBool,
    is_repaired: AtomicBool,
}

#[async_trait::async_trait]
impl Transport for UnlistableWidgets {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        if request.uri().path() == "/apis/example.com/v1/widgets" && !self.is_repaired.load(Ordering::Relaxed) {
            self.has_failed.store(true, Ordering::Relaxed);
            return Ok(http::Response::builder().status(500).body(kelson_wire::kube::full("{}"))?);
        }
        self.server.call(request).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphaning_waits_for_custom_resources_that_cannot_be_listed() {
    let gateway =
        Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::without_controllers()).await.unwrap();
    let server = gateway.transport(User::new("controllers", &["system:masters"]));
    let transport = Arc::new(UnlistableWidgets { server, has_failed: false.into(), is_repaired: false.into() });
    let cluster = collecting(Cluster::on(Client::new(transport.clone(), "test"), 0, Config::default()).await).await;
    define(&cluster, &WIDGETS).await;
    let owner = cluster.create(&Gvr::CONFIG_MAPS, named("owner")).await;
    cluster.create(&WIDGETS, owned_by("kept", &owner)).await;
    poll::until("a failed list", async || transport.has_failed.load(Ordering::Relaxed).then_some(()).ok_or("none"))
        .await;

    cluster.delete(&Gvr::CONFIG_MAPS, "owner", json!({"propagationPolicy": "Orphan"})).await;
    cluster.until_list(&Gvr::EVENTS, |events| events.iter().any(|event| event["reason"] == "OrphaningDelayed")).await;

    // An owner without widgets does not wait.
    cluster.create(&Gvr::CONFIG_MAPS, named("unrelated")).await;
    cluster.delete(&Gvr::CONFIG_MAPS, "unrelated", json!({"propagationPolicy": "Orphan"})).await;
    cluster.until(&Gvr::CONFIG_MAPS, "unrelated", Value::is_null).await;
    assert!(cluster.get(&Gvr::CONFIG_MAPS, "owner").await.is_object());

    transport.is_repaired.store(true, Ordering::Relaxed);
    cluster.until(&Gvr::CONFIG_MAPS, "owner", Value::is_null).await;
    let kept = cluster.get(&WIDGETS, "kept").await;
    assert!(kept.is_object() && kept["metadata"]["ownerReferences"].is_null(), "{kept}");
}
