//! What users may do: the default policy, roles and bindings, kubelets, impersonation.

use http::Method;
use kelson_tree::{Value, json};

use super::{Cluster, MAPS, PODS, Reply, config_map, pod, poll};
use crate::{Config, User};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
const CLUSTER_ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const CLUSTER_BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/subjectaccessreviews";

fn ada() -> User {
    User::new("ada", &["system:authenticated"])
}

fn role(name: &str, verbs: &str, resources: &str, names: &[&str]) -> Value {
    let list = |text: &str| text.split(',').map(String::from).collect::<Vec<_>>();
    json!({"metadata": {"name": name}, "rules": [
        {"apiGroups": [""], "verbs": list(verbs), "resources": list(resources), "resourceNames": names}]})
}

fn binding(name: &str, kind: &str, role: &str, user: &str) -> Value {
    json!({"metadata": {"name": name}, "subjects": [{"kind": "User", "name": user}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role}})
}

impl Cluster {
    async fn read_as(&self, user: &User, path: &str) -> Reply {
        self.call_as(user, Method::GET, path, "").await
    }

    async fn post_as(&self, user: &User, path: &str, body: Value) -> Reply {
        self.call_as(user, Method::POST, path, &body.to_string()).await
    }

    /// Asks whether a user may do something; the answer's status.
    async fn review(&self, user: &str, groups: &[&str], verb: &str, what: &str) -> Value {
        let mut spec = json!({"user": user, "groups": groups});
        if what.starts_with('/') && !what.contains(':') {
            spec["nonResourceAttributes"] = json!({"verb": verb, "path": what});
        } else {
            // `namespace/group:resource/subresource#name`
            let (what, name) = what.split_once('#').unwrap_or((what, ""));
            let (place, resource) = what.split_once(':').unwrap_or(("/", what));
            let (namespace, group) = place.split_once('/').unwrap_or((place, ""));
            let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
            spec["resourceAttributes"] = json!({"verb": verb, "namespace": namespace, "group": group,
                "resource": resource, "subresource": subresource, "name": name});
        }
        self.post(REVIEWS, json!({"spec": spec})).await.ok()["status"].clone()
    }
}

/// Decisions that follow from kube-apiserver's default roles and bindings.
#[tokio::test]
async fn the_default_policy_decides_as_upstream() {
    let cluster = Cluster::new().await;
    const USER: &[&str] = &["system:authenticated"];
    const ANYBODY: &[&str] = &["system:unauthenticated"];
    const ACCOUNT: &[&str] = &["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"];
    for (user, groups, verb, what, wanted) in [
        ("kubernetes-admin", &["system:masters"][..], "delete", "nodes", true),
        ("kubernetes-admin", &["system:masters"], "get", "/metrics", true),
        ("ada", USER, "get", "/version", true),
        ("ada", USER, "get", "/apis/apps/v1", true),
        ("ada", USER, "get", "/openapi/v3", true),
        ("ada", USER, "get", "/metrics", false),
        ("ada", USER, "create", "/authorization.k8s.io:selfsubjectaccessreviews", true),
        ("ada", USER, "create", "/authentication.k8s.io:selfsubjectreviews", true),
        ("ada", USER, "create", "/authorization.k8s.io:subjectaccessreviews", false),
        ("ada", USER, "list", "default/:pods", false),
        ("ada", USER, "get", "/.well-known/openid-configuration", false),
        ("system:anonymous", ANYBODY, "get", "/healthz", true),
        ("system:anonymous", ANYBODY, "get", "/version", true),
        ("system:anonymous", ANYBODY, "get", "/api", false),
        ("system:anonymous", ANYBODY, "list", "pods", false),
        ("system:serviceaccount:default:default", ACCOUNT, "get", "/openid/v1/jwks", true),
        ("system:serviceaccount:default:default", ACCOUNT, "get", "default/:secrets#a", false),
        ("prometheus", &["system:monitoring"], "get", "/metrics", true),
        ("system:kube-scheduler", USER, "create", "default/:pods/binding", true),
        ("system:kube-scheduler", USER, "patch", "default/:pods/status", true),
        ("system:kube-scheduler", USER, "update", "persistentvolumes", true),
        ("system:kube-scheduler", USER, "create", "default/:pods", false),
        ("system:kube-scheduler", USER, "update", "kube-system/coordination.k8s.io:leases#kube-scheduler", true),
        ("system:kube-scheduler", USER, "update", "default/coordination.k8s.io:leases#other", false),
        ("system:kube-controller-manager", USER, "list", "/acme.io:gadgets", true),
        ("system:kube-controller-manager", USER, "create", "default/:serviceaccounts/token", true),
        ("system:kube-controller-manager", USER, "delete", "default/:pods", false),
        ("system:kube-proxy", USER, "watch", "/discovery.k8s.io:endpointslices", true),
        (
            "system:serviceaccount:kube-system:deployment-controller",
            ACCOUNT,
            "create",
            "default/apps:replicasets",
            true,
        ),
        ("system:serviceaccount:kube-system:deployment-controller", ACCOUNT, "delete", "default/:secrets", false),
        (
            "system:serviceaccount:kube-system:bootstrap-signer",
            ACCOUNT,
            "update",
            "kube-public/:configmaps#cluster-info",
            true,
        ),
        (
            "system:serviceaccount:kube-system:bootstrap-signer",
            ACCOUNT,
            "update",
            "kube-public/:configmaps#other",
            false,
        ),
        ("system:node:a", &["system:nodes"], "get", "/:nodes#a", true),
        ("system:node:a", &["system:nodes"], "get", "/:nodes#b", false),
        ("system:node:a", &["system:nodes"], "list", "/:secrets", false),
    ] {
        let status = cluster.review(user, groups, verb, what).await;
        assert_eq!(status["allowed"], wanted, "{user} {verb} {what}: {status}");
    }
    let status = cluster.review("ada", USER, "get", "/version").await;
    let reason = "RBAC: allowed by ClusterRoleBinding \"system:discovery\" of ClusterRole \"system:discovery\" to Group \
                  \"system:authenticated\"";
    let other = reason.replace("system:discovery", "system:public-info-viewer");
    assert!(status["reason"] == reason || status["reason"] == *other, "{status}");
}

#[tokio::test]
async fn roles_open_what_they_name() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    cluster.post(MAPS, config_map("b")).await.ok();
    let refused = cluster.read_as(&ada(), MAPS).await.fails(
        403,
        "configmaps is forbidden: User \"ada\" cannot list resource \"configmaps\" in API group \"\" in the namespace \
         \"default\"",
    );
    assert_eq!((&refused["reason"], &refused["details"]), (&json!("Forbidden"), &json!({"kind": "configmaps"})));
    let refused = cluster.read_as(&ada(), "/metrics").await;
    let refused = refused.fails(403, "forbidden: User \"ada\" cannot get path \"/metrics\"");
    assert_eq!(refused["details"], json!({}));
    let scale = "/apis/apps/v1/namespaces/default/deployments/web/scale";
    cluster.call_as(&ada(), Method::PATCH, scale, "{}").await.fails(
        403,
        "deployments.apps \"web\" is forbidden: User \"ada\" cannot patch resource \"deployments/scale\" in API group \
         \"apps\" in the namespace \"default\"",
    );
    // Whether a resource exists does not matter.
    cluster.read_as(&ada(), "/apis/acme.io/v1/gadgets").await.fails(
        403,
        "gadgets.acme.io is forbidden: User \"ada\" cannot list resource \"gadgets\" in API group \"acme.io\" at the \
         cluster scope",
    );

    cluster.post(BINDINGS, binding("one", "Role", "reader", "ada")).await.ok();
    let message = "configmaps \"a\" is forbidden: User \"ada\" cannot get resource \"configmaps\" in API group \"\" in \
                   the namespace \"default\": rbac: RBAC: role.rbac.authorization.k8s.io \"reader\" not found";
    let a = format!("{MAPS}/a");
    poll::until(async || cluster.read_as(&ada(), &a).await.body["message"] == message).await;
    cluster.post(ROLES, role("reader", "get,list", "configmaps", &["a"])).await.ok();
    poll::until(async || cluster.read_as(&ada(), &a).await.code == 200).await;
    assert_eq!(cluster.read_as(&ada(), &format!("{MAPS}/b")).await.code, 403);
    assert_eq!(cluster.read_as(&ada(), MAPS).await.code, 403);
    assert_eq!(cluster.read_as(&ada(), &format!("{MAPS}?fieldSelector=metadata.name%3Da")).await.code, 200);
    cluster.delete(&format!("{BINDINGS}/one"), json!({})).await.ok();
    poll::until(async || cluster.read_as(&ada(), &a).await.code == 403).await;
}

#[tokio::test]
async fn nobody_grants_more_than_they_have() {
    let cluster = Cluster::new().await;
    cluster.post(BINDINGS, binding("edit", "ClusterRole", "system:aggregate-to-admin", "ada")).await.ok();
    cluster.post(BINDINGS, binding("view", "ClusterRole", "system:aggregate-to-view", "ada")).await.ok();
    let get = |name: &str| role(name, "get", "pods", &[]);
    poll::until(async || cluster.post_as(&ada(), ROLES, get("own")).await.code == 201).await;
    let refused = cluster.post_as(&ada(), ROLES, role("more", "get,delete,create", "pods", &[])).await;
    let message = "roles.rbac.authorization.k8s.io \"more\" is forbidden: user \"ada\" (groups=[\"system:authenticated\"]) \
                   is attempting to grant RBAC permissions not currently held:\n{APIGroups:[\"\"], Resources:[\"pods\"], \
                   Verbs:[\"delete\" \"create\"]}";
    refused.fails(403, message);

    let admin = binding("takeover", "ClusterRole", "cluster-admin", "ada");
    let refused = cluster.post_as(&ada(), BINDINGS, admin.clone()).await;
    assert_eq!(refused.code, 403, "{}", refused.body);
    let missing = cluster.post_as(&ada(), BINDINGS, binding("x", "ClusterRole", "none", "ada")).await;
    missing.fails(404, "rolebindings.rbac.authorization.k8s.io \"none\" not found");
    let path = format!("{ROLES}/own");
    let change = json!({"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["*"]}]}).to_string();
    let refused = cluster.send_as(&ada(), Method::PATCH, &path, "application/merge-patch+json", &change).await;
    assert_eq!(refused.code, 403, "{}", refused.body);

    // The verb `bind` allows it.
    let binder = json!({"metadata": {"name": "binder"}, "rules": [{"apiGroups": ["rbac.authorization.k8s.io"],
        "resources": ["clusterroles"], "verbs": ["bind"], "resourceNames": ["cluster-admin"]}]});
    cluster.post(CLUSTER_ROLES, binder).await.ok();
    cluster.post(BINDINGS, binding("binder", "ClusterRole", "binder", "ada")).await.ok();
    poll::until(async || cluster.post_as(&ada(), BINDINGS, admin.clone()).await.code == 201).await;
}

#[tokio::test]
async fn a_restart_restores_the_default_policy() {
    let cluster = Cluster::new().await;
    let discovery = format!("{CLUSTER_ROLES}/system:discovery");
    cluster.merge(&discovery, json!({"rules": []})).await.ok();
    cluster.delete(&format!("{CLUSTER_BINDINGS}/cluster-admin"), json!({})).await.ok();
    let basic = format!("{CLUSTER_BINDINGS}/system:basic-user");
    let protect = json!({"metadata": {"annotations": {"rbac.authorization.kubernetes.io/autoupdate": "false"}}});
    cluster.merge(&basic, protect).await.ok();
    cluster.merge(&basic, json!({"subjects": null})).await.ok();
    let again = cluster.restart().await;
    assert_eq!(again.get(&discovery).await.ok()["rules"].as_array().unwrap().len(), 11);
    again.get(&format!("{CLUSTER_BINDINGS}/cluster-admin")).await.ok();
    assert_eq!(again.get(&basic).await.ok()["subjects"], Value::Null);
}

#[tokio::test]
async fn kubelets_reach_what_their_pods_need() {
    let cluster = Cluster::new().await;
    let kubelet = User::new("system:node:n1", &["system:nodes", "system:authenticated"]);
    let secrets = "/api/v1/namespaces/default/secrets";
    for name in ["used", "other"] {
        cluster.post(secrets, json!({"metadata": {"name": name}})).await.ok();
    }
    let mut with_secret = pod("p");
    with_secret["spec"]["nodeName"] = json!("n1");
    with_secret["spec"]["volumes"] = json!([{"name": "s", "secret": {"secretName": "used"}}]);
    cluster.post(PODS, with_secret).await.ok();
    let used = format!("{secrets}/used");
    poll::until(async || cluster.read_as(&kubelet, &used).await.code == 200).await;
    cluster.read_as(&kubelet, &format!("{secrets}/other")).await.fails(
        403,
        "secrets \"other\" is forbidden: User \"system:node:n1\" cannot get resource \"secrets\" in API group \"\" in the \
         namespace \"default\": node: no relationship found between node 'n1' and this object",
    );
    let other = User::new("system:node:n2", &["system:nodes", "system:authenticated"]);
    assert_eq!(cluster.read_as(&other, &used).await.code, 403);
    assert_eq!(cluster.read_as(&kubelet, "/api/v1/pods?fieldSelector=spec.nodeName%3Dn1").await.code, 200);
    assert_eq!(cluster.read_as(&kubelet, "/api/v1/pods").await.code, 403);
    cluster.delete(&format!("{PODS}/p"), json!({"gracePeriodSeconds": 0})).await.ok();
    poll::until(async || cluster.read_as(&kubelet, &used).await.code == 403).await;
}

#[tokio::test]
async fn kubelets_write_only_what_is_theirs() {
    let enabled_admission_plugins = vec!["NodeRestriction".into()];
    let cluster = Cluster::with(Config { enabled_admission_plugins, ..Config::without_controllers() }).await;
    let kubelet = User::new("system:node:n1", &["system:nodes", "system:authenticated"]);
    let nodes = "/api/v1/nodes";
    let node = |name: &str, label: &str| json!({"metadata": {"name": name, "labels": {label: "1"}}});
    cluster
        .post_as(&kubelet, nodes, node("n2", "a"))
        .await
        .fails(403, "nodes \"n2\" is forbidden: node \"n1\" is not allowed to modify node \"n2\"");
    cluster.post_as(&kubelet, nodes, node("n1", "kubernetes.io/x")).await.fails(
        403,
        "nodes \"n1\" is forbidden: node \"n1\" is not allowed to set the following labels: kubernetes.io/x",
    );
    cluster.post_as(&kubelet, nodes, node("n1", "kubernetes.io/os")).await.ok();
    let taint = json!({"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}]}}).to_string();
    let patch = "application/merge-patch+json";
    cluster
        .send_as(&kubelet, Method::PATCH, "/api/v1/nodes/n1", patch, &taint)
        .await
        .fails(403, "nodes \"n1\" is forbidden: node \"n1\" is not allowed to modify taints");
    cluster.post_as(&kubelet, PODS, pod("p")).await.fails(
        403,
        "pods \"p\" is forbidden: pod does not have \"kubernetes.io/config.mirror\" annotation, node \"n1\" can only create \
         mirror pods",
    );
    for (name, place) in [("own", "n1"), ("other", "n2")] {
        let mut bound = pod(name);
        bound["spec"]["nodeName"] = json!(place);
        cluster.post(PODS, bound).await.ok();
    }
    let status = json!({"status": {"phase": "Running"}}).to_string();
    let path = |name: &str| format!("{PODS}/{name}/status");
    cluster.send_as(&kubelet, Method::PATCH, &path("own"), patch, &status).await.ok();
    assert_eq!(cluster.send_as(&kubelet, Method::PATCH, &path("other"), patch, &status).await.code, 403);
    let delete =
        async |name: &str| cluster.call_as(&kubelet, Method::DELETE, &format!("{PODS}/{name}"), "{}").await.code;
    assert_eq!((delete("other").await.as_u16(), delete("own").await.as_u16()), (403, 200));
}

#[tokio::test]
async fn an_update_that_creates_needs_the_right_to_create() {
    let cluster = Cluster::new().await;
    let leases = json!({"metadata": {"name": "leases"}, "rules": [
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["update"]}]});
    cluster.post(ROLES, leases).await.ok();
    cluster.post(BINDINGS, binding("leases", "Role", "leases", "ada")).await.ok();
    let path = "/apis/coordination.k8s.io/v1/namespaces/default/leases/a";
    let lease = json!({"metadata": {"name": "a"}}).to_string();
    let refused = cluster.call_as(&ada(), Method::PUT, path, &lease).await;
    refused.fails(
        403,
        "leases.coordination.k8s.io \"a\" is forbidden: User \"ada\" cannot create resource \"leases\" in API group \
         \"coordination.k8s.io\" in the namespace \"default\"",
    );
    let created = cluster.put(path, json!({"metadata": {"name": "a"}})).await.ok();
    cluster.call_as(&ada(), Method::PUT, path, &created.to_string()).await.ok();
}

#[tokio::test]
async fn reviews_answer_about_the_sender() {
    let cluster = Cluster::new().await;
    let own = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let mut user = ada();
    user.extra.insert("scope".into(), vec!["a".into()]);
    let answer = cluster.post_as(&user, own, json!({})).await.ok();
    let info = json!({"username": "ada", "groups": ["system:authenticated"], "extra": {"scope": ["a"]}});
    assert_eq!(answer["status"]["userInfo"], info);
    let rules = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
    let answer = cluster.post_as(&user, rules, json!({"spec": {"namespace": "default"}})).await.ok();
    assert_eq!(answer["status"]["incomplete"], false);
    let found = answer["status"]["resourceRules"].as_array().unwrap();
    assert!(found.iter().any(|rule| rule["resources"] == json!(["selfsubjectreviews"])), "{answer}");
    cluster.post_as(&user, rules, json!({"spec": {}})).await.fails(400, "no namespace on request");

    let access = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let answer = cluster
        .post_as(&user, access, json!({"spec": {"resourceAttributes": {"verb": "get", "resource": "pods"}}}))
        .await
        .ok();
    assert_eq!(answer["status"], json!({"allowed": false}));
    let both = json!({"spec": {"resourceAttributes": {}, "nonResourceAttributes": {"path": "/", "verb": "get"}}});
    let refused = cluster.post_as(&user, access, both).await;
    assert_eq!(refused.code, 422);
    assert_eq!(refused.body["details"]["causes"][0]["field"], "spec");
    let local = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews";
    let review = json!({"spec": {"user": "ada", "resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}});
    assert_eq!(cluster.post(local, review).await.ok()["status"]["allowed"], false);
    assert_eq!(cluster.get(access).await.code, 405);
}

#[tokio::test]
async fn requests_are_served_as_the_impersonated_user() {
    let cluster = Cluster::new().await;
    let own = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let headers = [("impersonate-user", "bob"), ("impersonate-group", "dev")];
    let answer = cluster.with_headers(&super::admin(), own, &headers).await.ok();
    assert_eq!(answer["status"]["userInfo"], json!({"username": "bob", "groups": ["dev", "system:authenticated"]}));
    let refused = cluster.with_headers(&ada(), own, &headers).await;
    refused.fails(
        403,
        "selfsubjectreviews.authentication.k8s.io is forbidden: User \"ada\" cannot impersonate-on:user-info:create resource \
         \"selfsubjectreviews\" in API group \"authentication.k8s.io\" at the cluster scope",
    );
}
