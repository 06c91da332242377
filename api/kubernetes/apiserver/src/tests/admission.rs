//! The plugins of admission, as clients notice them.

use super::*;

/// Defaults of kube-apiserver, as where controllers run.
async fn complete() -> Cluster {
    let cluster = Cluster::with(Config::default()).await;
    let account = json!({"metadata": {"name": "default"}});
    cluster.post("/api/v1/namespaces/default/serviceaccounts", account).await.ok();
    cluster
}

async fn label_namespace(cluster: &Cluster, labels: Value) -> Reply {
    cluster.merge("/api/v1/namespaces/default", json!({"metadata": {"labels": labels}})).await
}

fn warnings(reply: &Reply) -> Vec<&str> {
    reply.headers.get_all("warning").iter().map(|value| value.to_str().unwrap()).collect()
}

#[tokio::test]
async fn a_new_pod_gets_what_plugins_add() {
    let cluster = complete().await;
    let made = cluster.post(PODS, pod("p")).await.ok();
    assert_eq!(made["spec"]["serviceAccountName"], "default");
    assert_eq!(made["spec"]["priority"], 0);
    assert_eq!(made["spec"]["preemptionPolicy"], "PreemptLowerPriority");
    let tolerations = made["spec"]["tolerations"].as_array().unwrap();
    assert_eq!(tolerations.len(), 2);
    assert_eq!(tolerations[0]["tolerationSeconds"], 300);
    let mount = &made["spec"]["containers"][0]["volumeMounts"][0];
    assert_eq!(mount["mountPath"], "/var/run/secrets/kubernetes.io/serviceaccount");
    assert_eq!(mount["name"], made["spec"]["volumes"][0]["name"]);
    let sources = made["spec"]["volumes"][0]["projected"]["sources"].as_array().unwrap();
    assert_eq!(sources[0]["serviceAccountToken"]["expirationSeconds"], 3607);
    let mut plain = pod("q");
    plain["spec"]["automountServiceAccountToken"] = json!(false);
    assert!(cluster.post(PODS, plain).await.ok()["spec"].get("volumes").is_none());
    let mut lost = pod("r");
    lost["spec"]["serviceAccountName"] = json!("nobody");
    let message = "pods \"r\" is forbidden: error looking up service account default/nobody: serviceaccount \"nobody\" \
                   not found";
    cluster.post(PODS, lost).await.fails(403, message);
}

#[tokio::test]
async fn priorities_come_from_their_classes() {
    let cluster = Cluster::new().await;
    let classes = "/apis/scheduling.k8s.io/v1/priorityclasses";
    cluster.post(classes, json!({"metadata": {"name": "high"}, "value": 1000, "preemptionPolicy": "Never"})).await.ok();
    let mut high = pod("high");
    high["spec"]["priorityClassName"] = json!("high");
    let made = cluster.post(PODS, high.clone()).await.ok();
    assert_eq!((&made["spec"]["priority"], &made["spec"]["preemptionPolicy"]), (&json!(1000), &json!("Never")));
    high["metadata"]["name"] = json!("other");
    high["spec"]["priorityClassName"] = json!("none");
    let message = "pods \"other\" is forbidden: no PriorityClass with name none was found";
    cluster.post(PODS, high).await.fails(403, message);
    cluster.post(classes, json!({"metadata": {"name": "usual"}, "value": 5, "globalDefault": true})).await.ok();
    let made = cluster.post(PODS, pod("usual")).await.ok();
    assert_eq!((&made["spec"]["priority"], &made["spec"]["priorityClassName"]), (&json!(5), &json!("usual")));
}

#[tokio::test]
async fn limit_ranges_fill_in_and_refuse() {
    let cluster = Cluster::new().await;
    let limits = json!([{
        "type": "Container", "max": {"cpu": "1"}, "min": {"cpu": "100m"},
        "default": {"cpu": "500m"}, "defaultRequest": {"cpu": "200m"},
    }]);
    let range = json!({"metadata": {"name": "limits"}, "spec": {"limits": limits}});
    cluster.post("/api/v1/namespaces/default/limitranges", range).await.ok();
    let made = cluster.post(PODS, pod("p")).await.ok();
    let resources = &made["spec"]["containers"][0]["resources"];
    assert_eq!(*resources, json!({"limits": {"cpu": "500m"}, "requests": {"cpu": "200m"}}));
    assert!(made["metadata"]["annotations"]["kubernetes.io/limit-ranger"].as_str().unwrap().contains("cpu request"));
    let mut large = pod("large");
    large["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "2"}});
    let message = "pods \"large\" is forbidden: maximum cpu usage per Container is 1, but limit is 2";
    cluster.post(PODS, large).await.fails(403, message);
}

#[tokio::test]
async fn a_quota_holds_against_concurrent_requests() {
    let cluster = Cluster::new().await;
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let quota = json!({"metadata": {"name": "few"}, "spec": {"hard": {"configmaps": "3", "pods": "1"}}});
    let made = cluster.post(quotas, quota).await.ok();
    let status = json!({"status": crate::admission::initial_status(&made)});
    cluster.merge(&format!("{quotas}/few/status"), status).await.ok();
    let names: Vec<String> = (0..10).map(|number| format!("m{number}")).collect();
    let replies = futures_util::future::join_all(names.iter().map(|name| cluster.post(MAPS, config_map(name)))).await;
    assert_eq!(replies.iter().filter(|reply| reply.code == 201).count(), 3);
    let refused = replies.iter().find(|reply| reply.code == 403).unwrap();
    let text = refused.body["message"].as_str().unwrap();
    let want = "exceeded quota: few, requested: configmaps=1, used: configmaps=3, limited: configmaps=3";
    assert!(text.ends_with(want), "{text}");
    // A dry run is judged and not charged.
    let reply = cluster.post(&format!("{PODS}?dryRun=All"), pod("p")).await;
    assert_eq!(reply.code, 201);
    cluster.post(PODS, pod("p")).await.ok();
    assert_eq!(cluster.post(PODS, pod("q")).await.code, 403);
    assert_eq!(cluster.get(&format!("{quotas}/few")).await.ok()["status"]["used"]["pods"], "1");
}

#[tokio::test]
async fn a_claim_is_charged_to_the_quota_of_an_extended_resource() {
    const GPUS: &str = "requests.example.com/gpu";
    let cluster = Cluster::new().await;
    let classes = "/apis/resource.k8s.io/v1/deviceclasses";
    let claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "example.com/gpu"}});
    cluster.post(classes, class).await.ok();
    let quota = cluster.post(quotas, json!({"metadata": {"name": "gpus"}, "spec": {"hard": {GPUS: "3"}}})).await.ok();
    let status = json!({"status": crate::admission::initial_status(&quota)});
    cluster.merge(&format!("{quotas}/gpus/status"), status).await.ok();
    let mut user = pod("p");
    user["spec"]["containers"][0]["resources"] = json!({"limits": {"example.com/gpu": "2"}});
    let uid = cluster.post(PODS, user).await.ok()["metadata"]["uid"].take();

    let create = async |metadata: Value, count: i64| {
        // A list is as new as the last write; admission reads the same cache.
        for path in [classes, claims, PODS] {
            cluster.get(path).await.ok();
        }
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "count": count}});
        cluster.post(claims, json!({"metadata": metadata, "spec": {"devices": {"requests": [request]}}})).await
    };
    let of_pod = |name: &str| {
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid, "controller": true});
        let annotations = json!({"resource.kubernetes.io/extended-resource-claim": "true"});
        json!({"name": name, "annotations": annotations, "ownerReferences": [owner]})
    };
    let exceeded = format!("exceeded quota: gpus, requested: {GPUS}=2, used: {GPUS}=2, limited: {GPUS}=3");
    create(of_pod("first"), 2).await.ok();
    create(of_pod("second"), 2).await.fails_with(403, &exceeded);
    create(json!({"name": "direct"}), 2).await.fails_with(403, &exceeded);
    create(json!({"name": "direct"}), 1).await.ok();
    assert_eq!(cluster.get(&format!("{quotas}/gpus")).await.ok()["status"]["used"][GPUS], "3");
}

#[tokio::test]
async fn pod_security_refuses_and_warns() {
    let cluster = Cluster::new().await;
    let labels =
        json!({"pod-security.kubernetes.io/enforce": "baseline", "pod-security.kubernetes.io/warn": "restricted"});
    label_namespace(&cluster, labels).await.ok();
    let mut host = pod("host");
    host["spec"]["hostNetwork"] = json!(true);
    let message =
        "pods \"host\" is forbidden: violates PodSecurity \"baseline:latest\": host namespaces (hostNetwork=true)";
    cluster.post(PODS, host).await.fails(403, message);
    let reply = cluster.post(PODS, pod("p")).await;
    assert_eq!(reply.code, 201, "{}", reply.body);
    let found = warnings(&reply);
    assert!(
        found[0].contains("would violate PodSecurity \\\"restricted:latest\\\": allowPrivilegeEscalation != false"),
        "{found:?}"
    );
    // A list is as new as the last write; admission reads the same cache.
    cluster.get(PODS).await.ok();
    let reply = label_namespace(&cluster, json!({"pod-security.kubernetes.io/enforce": "restricted"})).await;
    let found = warnings(&reply);
    assert!(
        found[0].contains("existing pods in namespace \\\"default\\\" violate the new PodSecurity enforce level"),
        "{found:?}"
    );
    let reply = label_namespace(&cluster, json!({"pod-security.kubernetes.io/enforce": "none"})).await;
    assert_eq!(reply.code, 422, "{}", reply.body);
}

#[tokio::test]
async fn new_objects_get_classes_taints_and_finalizers() {
    let cluster = complete().await;
    let node = cluster.post("/api/v1/nodes", json!({"metadata": {"name": "n"}})).await.ok();
    assert_eq!(node["spec"]["taints"], json!([{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]));
    let class = |name: &str| {
        json!({"metadata": {"name": name, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
               "provisioner": "example.com/disk"})
    };
    cluster.post("/apis/storage.k8s.io/v1/storageclasses", class("usual")).await.ok();
    let claim = json!({"metadata": {"name": "c"}, "spec": {"accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}}}});
    let claims = "/api/v1/namespaces/default/persistentvolumeclaims";
    let claim = cluster.post(claims, claim).await.ok();
    assert_eq!(claim["spec"]["storageClassName"], "usual");
    assert_eq!(claim["metadata"]["finalizers"], json!(["kubernetes.io/pvc-protection"]));
    let larger = json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}});
    let refused = cluster.merge(&format!("{claims}/c"), larger).await;
    assert!(matches!(refused.code.as_u16(), 403 | 422), "{}", refused.body);
}

#[tokio::test]
async fn system_namespaces_stay() {
    let cluster = Cluster::new().await;
    let message = "namespaces \"default\" is forbidden: this namespace may not be deleted";
    cluster.delete("/api/v1/namespaces/default", json!({})).await.fails(403, message);
}

#[tokio::test]
async fn a_policy_refuses_what_its_expressions_say() {
    let cluster = Cluster::new().await;
    let group = "/apis/admissionregistration.k8s.io/v1";
    let rules = json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"],
                        "resources": ["configmaps"]}]);
    let policy = json!({"metadata": {"name": "few"}, "spec": {
        "matchConstraints": {"resourceRules": rules},
        "variables": [{"name": "count", "expression": "has(object.data) ? object.data.size() : 0"}],
        "validations": [{"expression": "variables.count < 2", "messageExpression": "'has ' + string(variables.count)"}],
    }});
    let made = cluster.post(&format!("{group}/validatingadmissionpolicies"), policy).await.ok();
    assert_eq!(made["status"], json!({"observedGeneration": 1, "typeChecking": {}}));
    let binding = json!({"metadata": {"name": "few"}, "spec": {"policyName": "few", "validationActions": ["Deny"]}});
    cluster.post(&format!("{group}/validatingadmissionpolicybindings"), binding).await.ok();
    let mut map = config_map("a");
    cluster.post(MAPS, map.clone()).await.ok();
    map["metadata"]["name"] = json!("b");
    map["data"]["b"] = json!("2");
    let message =
        "configmaps \"b\" is forbidden: ValidatingAdmissionPolicy 'few' with binding 'few' denied request: has 2";
    cluster.post(MAPS, map).await.fails(422, message);
    let reply = cluster.merge(&format!("{MAPS}/a"), json!({"data": {"c": "3"}})).await;
    assert_eq!(reply.code, 422, "{}", reply.body);
}

#[tokio::test]
async fn a_policy_changes_objects() {
    let cluster = Cluster::new().await;
    let group = "/apis/admissionregistration.k8s.io/v1";
    let rules =
        json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}]);
    let label = "Object{metadata: Object.metadata{labels: {'by': 'policy'}}}";
    let patch = "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('x/y'), value: 'z'}]";
    let policy = json!({"metadata": {"name": "label"}, "spec": {
        "matchConstraints": {"resourceRules": rules}, "reinvocationPolicy": "Never",
        "mutations": [
            {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": label}},
            {"patchType": "JSONPatch", "jsonPatch": {"expression": patch}},
        ],
    }});
    cluster.post(&format!("{group}/mutatingadmissionpolicies"), policy).await.ok();
    let binding = json!({"metadata": {"name": "label"}, "spec": {"policyName": "label"}});
    cluster.post(&format!("{group}/mutatingadmissionpolicybindings"), binding).await.ok();
    let made = cluster.post(MAPS, config_map("a")).await;
    let made = made.ok();
    assert_eq!(made["metadata"]["labels"], json!({"by": "policy", "x/y": "z"}));

    let owners = "Object{metadata: Object.metadata{ownerReferences: [Object.metadata.ownerReferences{uid: 'u'}]}}";
    let mutations = json!([{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": owners}}]);
    let path = format!("{group}/mutatingadmissionpolicies/label");
    cluster.merge(&path, json!({"spec": {"mutations": mutations}})).await.ok();
    let message = "policy 'label' with binding 'label' denied request: error applying patch: invalid \
                   ApplyConfiguration: may not mutate atomic arrays, maps or structs: .metadata.ownerReferences[0]";
    cluster.post(MAPS, config_map("b")).await.fails(403, message);
}

#[tokio::test]
async fn broken_configurations_are_refused() {
    let cluster = Cluster::new().await;
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    let hook = json!({
        "name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"url": "http://127.0.0.1/x"},
        "matchConditions": [{"name": "c", "expression": "... [] bad expression"}],
    });
    let reply = cluster.post(path, json!({"metadata": {"name": "w"}, "webhooks": [hook]})).await;
    assert_eq!(reply.code, 422);
    let text = reply.body["message"].as_str().unwrap();
    assert!(text.contains("'https' is the only allowed URL scheme") && text.contains("compilation failed"), "{text}");
}

#[tokio::test]
async fn privileged_containers_can_be_forbidden() {
    let cluster = Cluster::with(Config { allows_privileged: false, ..Config::without_controllers() }).await;
    let spec = |privileged: bool| {
        let second = json!({"name": "b", "image": "i", "securityContext": {"privileged": privileged}});
        json!({"containers": [{"name": "a", "image": "i"}, second]})
    };
    let refusal = |kind: &str, path: &str| {
        format!(
            "{kind} \"p\" is invalid: {path}.containers[1].securityContext.privileged: Forbidden: disallowed by \
             cluster policy"
        )
    };
    let post = async |resource: &str, object: Value| {
        let path = format!("/api/v1/namespaces/default/{resource}");
        cluster.send(Method::POST, &path, "application/json", object.to_string()).await
    };
    post("pods", json!({"metadata": {"name": "p"}, "spec": spec(true)})).await.fails(422, &refusal("Pod", "spec"));
    post("podtemplates", json!({"metadata": {"name": "p"}, "template": {"spec": spec(false)}})).await.ok();
    let patch = json!({"template": {"spec": spec(true)}}).to_string();
    let path = "/api/v1/namespaces/default/podtemplates/p";
    let patched = cluster.send(Method::PATCH, path, "application/merge-patch+json", patch).await;
    patched.fails(422, &refusal("PodTemplate", "template.spec"));
}

#[tokio::test]
async fn an_app_armor_annotation_that_becomes_a_field_is_warned_about() {
    let cluster = Cluster::new().await.settled().await;
    let annotations = json!({"container.apparmor.security.beta.kubernetes.io/c": "unconfined"});
    let spec = json!({"containers": [{"name": "c", "image": "a"}]});
    let pod = json!({"metadata": {"name": "p", "annotations": annotations}, "spec": spec});
    let reply = cluster.post("/api/v1/namespaces/default/pods", pod).await;
    assert_eq!(reply.code, 201);
    assert!(warnings(&reply).iter().any(|warning| warning.contains("deprecated since v1.30")));
}
