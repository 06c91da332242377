//! Plugins that run only if they are enabled.

use super::*;

async fn annotate_namespace(cluster: &Cluster, name: &str, value: &str) {
    let annotations = json!({format!("scheduler.alpha.kubernetes.io/{name}"): value});
    cluster.merge(NAMESPACE, json!({"metadata": {"annotations": annotations}})).await.ok();
}

/// Lets the user `ada` do one more thing in the namespace `default`.
async fn allow(cluster: &Cluster, verb: &str, resource: &str) {
    let group = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let name = verb;
    let rule = json!({"apiGroups": [""], "verbs": [verb], "resources": [resource]});
    cluster.post(&format!("{group}/roles"), json!({"metadata": {"name": name}, "rules": [rule]})).await.ok();
    let binding = json!({"metadata": {"name": name}, "subjects": [{"kind": "User", "name": "ada"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name}});
    cluster.post(&format!("{group}/rolebindings"), binding).await.ok();
}

#[tokio::test]
async fn plugins_that_lack_their_configuration_file_prevent_the_start() {
    for plugin in ["ImagePolicyWebhook", "EventRateLimit"] {
        let started = Gateway::start(Arc::new(ModelStore::new()), enabling(&[plugin])).await;
        let message = started.err().expect("a refusal").to_string();
        assert!(message.contains(plugin) && message.contains("--admission-control-config-file"), "{message}");
    }
}

#[tokio::test]
async fn a_namespace_keeps_its_pods_on_the_selected_nodes() {
    let cluster = Cluster::with(enabling(&["PodNodeSelector"])).await;
    assert!(cluster.post(PODS, pod("free")).await.ok()["spec"].get("nodeSelector").is_none());
    annotate_namespace(&cluster, "node-selector", "pool=a, tier = low").await;
    let made = cluster.post(PODS, pod_with("a", json!({"nodeSelector": {"disk": "ssd"}}))).await.ok();
    assert_eq!(made["spec"]["nodeSelector"], json!({"disk": "ssd", "pool": "a", "tier": "low"}));
    let message = "pods \"b\" is forbidden: pod node label selector conflicts with its namespace node label selector";
    cluster.post(PODS, pod_with("b", json!({"nodeSelector": {"pool": "b"}}))).await.fails(403, message);
    annotate_namespace(&cluster, "node-selector", "pool").await;
    cluster.post(PODS, pod("c")).await.fails(500, "invalid selector: [pool]");
}

#[tokio::test]
async fn anti_affinity_beyond_a_node_is_refused_in_updates_too() {
    let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]});
    let spec = json!({"affinity": {"podAntiAffinity": terms}});
    let earlier = Cluster::new().await;
    earlier.post(PODS, pod_with("a", spec.clone())).await.ok();

    let config = enabling(&["LimitPodHardAntiAffinityTopology"]);
    let gateway = Gateway::start(Arc::new(earlier.store.clone()), config).await.unwrap();
    let cluster = Cluster { store: earlier.store.clone(), gateway };

    let why = "has TopologyKey zone but only key kubernetes.io/hostname is allowed";
    cluster.post(PODS, pod_with("b", spec)).await.fails_with(403, why);
    cluster.merge(&format!("{PODS}/a"), json!({"metadata": {"labels": {"app": "db"}}})).await.fails_with(403, why);
    cluster.merge(&format!("{PODS}/a/status"), json!({"status": {"message": "waiting"}})).await.ok();
}

#[tokio::test]
async fn a_namespace_gives_and_limits_tolerations() {
    let cluster = Cluster::with(enabling(&["PodTolerationRestriction"])).await;
    cluster.post(PODS, pod_with("earlier", json!({"tolerations": [{"operator": "Exists"}]}))).await.ok();
    let exists = |key: &str| json!({"key": key, "operator": "Exists"});
    let keys = ["not-ready", "unreachable", "memory-pressure"].map(|key| format!("node.kubernetes.io/{key}"));
    let allowed: Value = keys.iter().map(|key| exists(key)).chain([exists("team")]).collect();
    annotate_namespace(&cluster, "tolerationsWhitelist", &allowed.to_string()).await;
    annotate_namespace(&cluster, "defaultTolerations", r#"[{"key":"team","operator":"Equal","value":"a"}]"#).await;
    let containers = json!([{"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}]);
    let made = cluster.post(PODS, pod_with("a", json!({"containers": containers}))).await.ok();
    let mut tolerations = made["spec"]["tolerations"].as_array().unwrap().clone();
    let given: Vec<_> = tolerations.iter().map(|toleration| toleration["key"].as_str().unwrap()).collect();
    assert_eq!(given, [&keys[0], &keys[1], "team", &keys[2]]);
    let message =
        "pod tolerations (possibly merged with namespace default tolerations) conflict with its namespace whitelist";
    cluster.post(PODS, pod_with("b", json!({"tolerations": [{"operator": "Exists"}]}))).await.fails(500, message);
    tolerations.push(exists("other"));
    cluster.merge(&format!("{PODS}/a"), json!({"spec": {"tolerations": tolerations}})).await.fails(500, message);
    // A pod that is older than the list can report its status, and nothing else.
    let labels = json!({"metadata": {"labels": {"a": "b"}}});
    cluster.merge(&format!("{PODS}/a"), labels.clone()).await.ok();
    cluster.merge(&format!("{PODS}/earlier"), labels).await.fails(500, message);
    cluster.merge(&format!("{PODS}/earlier/status"), json!({"status": {"message": "waiting"}})).await.ok();
}

#[tokio::test]
async fn owner_references_need_the_rights_that_they_imply() {
    let cluster = Cluster::with(enabling(&["OwnerReferencesPermissionEnforcement"])).await;
    cluster.post(MAPS, config_map("kept")).await.ok();
    allow(&cluster, "patch", "configmaps").await;
    let ada = User::new("ada", &["system:authenticated"]);
    let path = format!("{MAPS}/kept");
    let own = async |kind: &str, blocks: bool| {
        let owner = json!({"apiVersion": "v1", "kind": kind, "name": "p", "uid": "1", "blockOwnerDeletion": blocks});
        let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
        let reply = cluster.send_as(&ada, Method::PATCH, &path, MERGE, &patch).await;
        (reply.code.as_u16(), reply.body["message"].as_str().unwrap_or_default().to_string())
    };
    let (code, message) = own("Pod", false).await;
    assert!(code == 403 && message.contains("cannot set an ownerRef on a resource you can't delete"), "{message}");
    cluster.send_as(&ada, Method::PATCH, &path, MERGE, r#"{"data":{"a":"2"}}"#).await.ok();
    allow(&cluster, "delete", "configmaps").await;
    assert_eq!(own("Pod", false).await.0, 200);
    let (code, message) = own("Pod", true).await;
    assert!(code == 403 && message.contains("refers to a resource you can't set finalizers on"), "{message}");
    allow(&cluster, "update", "pods/finalizers").await;
    let (code, message) = own("Nothing", true).await;
    assert!(code == 403 && message.contains("cannot find RESTMapping for APIVersion v1 Kind Nothing"), "{message}");
    assert_eq!(own("Pod", true).await.0, 200);
}

#[tokio::test]
async fn a_missing_namespace_is_created_on_demand() {
    let cluster = Cluster::with(enabling(&["NamespaceAutoProvision"])).await;
    let maps = "/api/v1/namespaces/team/configmaps";
    assert_eq!(cluster.post(&format!("{maps}?dryRun=All"), config_map("a")).await.code, 404);
    cluster.post(maps, config_map("a")).await.ok();
    assert_eq!(cluster.get("/api/v1/namespaces/team").await.ok()["status"]["phase"], "Active");
    assert_eq!(cluster.post("/api/v1/namespaces/No_Name/configmaps", config_map("a")).await.code, 403);
}

#[tokio::test]
async fn an_existing_namespace_is_needed_for_changes_and_deletions() {
    let cluster = Cluster::with(enabling(&["NamespaceExists"])).await;
    let team = "/api/v1/namespaces/team";
    let left = "/api/v1/namespaces/team/configmaps/a";
    cluster.post("/api/v1/namespaces", json!({"metadata": {"name": "team"}})).await.ok();
    cluster.post(&format!("{team}/configmaps"), config_map("a")).await.ok();
    cluster.delete(team, json!({})).await.ok();
    cluster.put(&format!("{team}/finalize"), json!({"metadata": {"name": "team"}})).await.ok();
    cluster.merge(left, json!({"data": {"a": "2"}})).await.fails(404, "namespaces \"team\" not found");
    cluster.delete(left, json!({})).await.fails(404, "namespaces \"team\" not found");
    // With the default plugins, what is left of a namespace can be cleaned up.
    let plain = cluster.restart().await;
    plain.merge(left, json!({"data": {"a": "2"}})).await.ok();
    plain.delete(left, json!({})).await.ok();
}

#[tokio::test]
async fn before_1_37_the_default_plugins_refuse_an_update_without_a_namespace() {
    let cluster = Cluster::of_version(36, false).await;
    let team = "/api/v1/namespaces/team";
    let left = "/api/v1/namespaces/team/pods/a";
    cluster.post("/api/v1/namespaces", json!({"metadata": {"name": "team"}})).await.ok();
    cluster.post(&format!("{team}/pods"), pod("a")).await.ok();
    cluster.delete(team, json!({})).await.ok();
    cluster.merge(left, json!({"metadata": {"labels": {"a": "1"}}})).await.ok();

    cluster.put(&format!("{team}/finalize"), json!({"metadata": {"name": "team"}})).await.ok();
    let missing = "namespaces \"team\" not found";
    cluster.merge(left, json!({"metadata": {"labels": {"a": "2"}}})).await.fails(404, missing);
    cluster.merge(&format!("{left}/status"), json!({"status": {"message": "waiting"}})).await.fails(404, missing);
    cluster.delete(left, json!({})).await.ok();
}

#[tokio::test]
async fn images_of_volumes_are_always_pulled_and_older_pods_stay_updatable() {
    let earlier = Cluster::new().await;
    let containers = json!([{"name": "c", "image": "nginx:1"}]);
    earlier.post(PODS, pod_with("earlier", json!({"containers": containers}))).await.ok();
    let gateway = Gateway::start(Arc::new(earlier.store.clone()), enabling(&["AlwaysPullImages"])).await.unwrap();
    let cluster = Cluster { store: earlier.store.clone(), gateway };
    let volumes = json!([{"name": "v", "image": {"reference": "data:1", "pullPolicy": "Never"}}]);
    let made = cluster.post(PODS, pod_with("p", json!({"containers": containers, "volumes": volumes}))).await.ok();
    assert_eq!(made["spec"]["containers"][0]["imagePullPolicy"], "Always");
    assert_eq!(made["spec"]["volumes"][0]["image"]["pullPolicy"], "Always");
    assert!(made["spec"].get("initContainers").is_none());
    cluster.merge(&format!("{PODS}/earlier"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
}

#[tokio::test]
async fn an_extended_resource_is_tolerated_for_scheduling_only() {
    let cluster = Cluster::with(enabling(&["ExtendedResourceToleration"])).await;
    let containers = json!([{"name": "c", "image": "i", "resources": {"limits": {"example.com/gpu": "1"}}}]);
    let made = cluster.post(PODS, pod_with("p", json!({"containers": containers}))).await.ok();
    let wanted = json!({"key": "example.com/gpu", "operator": "Exists", "effect": "NoSchedule"});
    assert_eq!(made["spec"]["tolerations"][2], wanted);
}
