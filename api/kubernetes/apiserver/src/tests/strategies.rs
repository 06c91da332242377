//! Strategies and validation that access control relies on.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use kelson_kinds::validate;
use kelson_tree::{Value, json};
use kelson_wire::store::Store as _;
use rcgen::{CertificateParams, KeyPair};

use super::{Cluster, PODS, Reply, pod, poll};
use crate::User;

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
const REGISTRATION: &str = "/apis/admissionregistration.k8s.io/v1";

fn merged(object: Value, changes: &Value) -> Value {
    kelson_kinds::patch::merge(object, changes.clone()).unwrap()
}

fn is_invalid(reply: &Reply, cause: &str) -> bool {
    reply.code == 422 && reply.body["message"].as_str().is_some_and(|message| message.contains(cause))
}

#[track_caller]
fn assert_invalid(reply: &Reply, cause: &str) {
    assert!(is_invalid(reply, cause), "{} {}, and not {cause}", reply.code, reply.body);
}

/// Gives a new user the rules in all namespaces, and waits until the user may use the path.
async fn user_with(cluster: &Cluster, name: &str, rules: Value, readable: &str) -> User {
    let group = "/apis/rbac.authorization.k8s.io/v1";
    cluster.post(&format!("{group}/clusterroles"), json!({"metadata": {"name": name}, "rules": rules})).await.ok();
    let binding = json!({"metadata": {"name": name}, "subjects": [{"kind": "User", "name": name}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name}});
    cluster.post(&format!("{group}/clusterrolebindings"), binding).await.ok();
    let user = User::new(name, &["system:authenticated"]);
    poll::until(async || cluster.call_as(&user, Method::GET, readable, "").await.code == 200).await;
    user
}

async fn merge_as(cluster: &Cluster, user: &User, path: &str, body: &Value) -> Reply {
    cluster.send_as(user, Method::PATCH, path, "application/merge-patch+json", &body.to_string()).await
}

/// Runs the cases of one section of `strategies.yaml`, and reports all that end otherwise.
async fn run_cases(section: &str) {
    let all = validate::parse_strict_yaml(include_bytes!("strategies.yaml")).unwrap().0;
    let cluster = Cluster::new().await;
    let mut wrong = Vec::new();
    let cases = all[section].as_array().unwrap();
    for (at, case) in cases.iter().enumerate() {
        let base = &all["bases"][case["base"].as_str().unwrap()];
        let path = base["path"].as_str().unwrap();
        let name = format!("case-{at}");
        let mut object = merged(base["object"].clone(), case.get("create").unwrap_or(&json!({})));
        object["metadata"]["name"] = name.as_str().into();
        let mut reply = cluster.post(path, object).await;
        if let Some(status) = case.get("status") {
            cluster.merge(&format!("{path}/{name}/status"), json!({"status": status})).await.ok();
        }
        if let Some(update) = case.get("update") {
            reply.ok();
            let subresource = case["through"].as_str().map(|name| format!("/{name}")).unwrap_or_default();
            reply = cluster.merge(&format!("{path}/{name}{subresource}"), update.clone()).await;
        }
        let is_right = match case["error"].as_str() {
            Some(cause) => is_invalid(&reply, cause),
            None => {
                let holds =
                    |(at, value): (&kelson_tree::Text, &Value)| reply.body.pointer(at).unwrap_or(&Value::Null) == value;
                reply.code.is_success() && case["result"].as_object().unwrap().iter().all(holds)
            }
        };
        if !is_right {
            wrong.push(format!("{case}\n  {} {}", reply.code, reply.body["message"]));
        }
    }
    assert!(wrong.is_empty(), "{} of {} cases:\n{}", wrong.len(), cases.len(), wrong.join("\n"));
}

#[tokio::test]
async fn pods_that_could_reach_beyond_their_sandbox_are_refused() {
    run_cases("new pods").await;
}

#[tokio::test]
async fn an_admitted_pod_keeps_what_it_was_admitted_with() {
    run_cases("changed pods").await;
}

#[tokio::test]
async fn volumes_and_claims_keep_their_storage() {
    run_cases("storage").await;
}

#[tokio::test]
async fn addresses_of_the_node_itself_are_refused_in_any_spelling() {
    run_cases("addresses").await;
}

#[tokio::test]
async fn quotas_budgets_roles_and_jobs_mean_what_they_say() {
    run_cases("limits").await;
}

#[tokio::test]
async fn a_status_changes_only_what_its_writer_owns() {
    run_cases("statuses").await;
}

fn signing_request(name: &str) -> Value {
    let request = CertificateParams::default().serialize_request(&KeyPair::generate().unwrap()).unwrap();
    json!({"metadata": {"name": name}, "spec": {
        "signerName": "example.com/signer", "usages": ["client auth"], "request": STANDARD.encode(request.pem().unwrap()),
    }})
}

fn conditions(kinds: &[&str]) -> Value {
    let conditions: Vec<Value> = kinds.iter().map(|kind| json!({"type": kind, "status": "True"})).collect();
    json!({"status": {"conditions": conditions}})
}

#[tokio::test]
async fn the_spec_of_a_signing_request_never_changes() {
    let cluster = Cluster::new().await;
    let created = cluster.post(REQUESTS, signing_request("a")).await.ok();
    let mut other = signing_request("a");
    other["spec"]["username"] = "bob".into();
    for subresource in ["", "/approval", "/status"] {
        let changed = cluster.merge(&format!("{REQUESTS}/a{subresource}"), other.clone()).await.ok();
        assert_eq!(changed["spec"], created["spec"], "{subresource}");
    }
}

#[tokio::test]
async fn only_the_approval_decides_a_signing_request_and_only_once() {
    let cluster = Cluster::new().await;
    cluster.post(REQUESTS, signing_request("a")).await.ok();
    let approval = format!("{REQUESTS}/a/approval");
    let status = format!("{REQUESTS}/a/status");
    let reply = cluster.merge(&status, conditions(&["Approved"])).await;
    assert_invalid(&reply, "updates may not add a condition of type \"Approved\"");
    let denied = cluster.merge(&approval, conditions(&["Denied"])).await.ok();
    assert!(denied["status"]["conditions"][0]["lastTransitionTime"].is_string(), "{denied}");
    let reply = cluster.merge(&approval, conditions(&["Approved"])).await;
    assert_invalid(&reply, "updates may not remove a condition of type \"Denied\"");
    let reply = cluster.merge(&approval, conditions(&["Denied", "Approved"])).await;
    assert_invalid(&reply, "Approved and Denied conditions are mutually exclusive");
    let withdrawn = json!({"status": {"conditions": [{"type": "Denied", "status": "False"}]}});
    assert_invalid(&cluster.merge(&approval, withdrawn.clone()).await, "Unsupported value: \"False\"");
    assert_eq!(cluster.merge(&status, withdrawn).await.ok()["status"], denied["status"]);
}

#[tokio::test]
async fn a_certificate_is_issued_once() {
    let cluster = Cluster::new().await;
    cluster.post(REQUESTS, signing_request("a")).await.ok();
    let path = format!("{REQUESTS}/a/status");
    let with = |text: &str| json!({"status": {"certificate": STANDARD.encode(text)}});
    let issued = || with(&CertificateParams::default().self_signed(&KeyPair::generate().unwrap()).unwrap().pem());
    assert_invalid(&cluster.merge(&path, with("none")).await, "must contain at least one CERTIFICATE PEM block");
    cluster.merge(&path, issued()).await.ok();
    assert_invalid(&cluster.merge(&path, issued()).await, "updates may not modify existing certificate content");
}

#[tokio::test]
async fn a_signing_request_proves_its_key_and_names_a_signer() {
    let cluster = Cluster::new().await;
    let request = CertificateParams::default().serialize_request(&KeyPair::generate().unwrap()).unwrap();
    let mut der = request.der().to_vec();
    *der.last_mut().unwrap() ^= 1;
    let label = "CERTIFICATE REQUEST";
    let forged = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der));
    for (spec, cause) in [
        (json!({"request": STANDARD.encode(forged)}), "verification"),
        (json!({"request": STANDARD.encode("text")}), "PEM block type must be CERTIFICATE REQUEST"),
        (json!({"signerName": "example.com/*"}), "validating label \"*\""),
        (json!({"signerName": "kubernetes.io/legacy-unknown"}), "the legacy signerName is not allowed"),
        (json!({"usages": ["everything"]}), "spec.usages[0]: Unsupported value"),
    ] {
        assert_invalid(&cluster.post(REQUESTS, merged(signing_request("a"), &json!({"spec": spec}))).await, cause);
    }
    // Kubelets name their requests with capitals and underscores.
    cluster.post(REQUESTS, signing_request("node-csr-A_b")).await.ok();
}

fn claim(name: &str, is_admin: bool) -> Value {
    json!({"metadata": {"name": name}, "spec": {"devices": {"requests": [
        {"name": "r", "exactly": {"deviceClassName": "gpu", "adminAccess": is_admin}}]}}})
}

fn allocation(is_admin: bool) -> Value {
    json!({"status": {"allocation": {"devices": {"results": [
        {"request": "r", "driver": "gpu.example.com", "pool": "p", "device": "d", "adminAccess": is_admin}]}}}})
}

#[tokio::test]
async fn admin_access_to_devices_needs_a_label_on_the_namespace() {
    const CAUSE: &str = "adminAccess: Forbidden: admin access to devices requires the";
    let cluster = Cluster::new().await;
    let templates = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates";
    let template = json!({"metadata": {"name": "t"}, "spec": {"spec": claim("t", true)["spec"]}});
    assert_invalid(&cluster.post(CLAIMS, claim("a", true)).await, CAUSE);
    assert_invalid(&cluster.post(templates, template.clone()).await, CAUSE);
    cluster.post(CLAIMS, claim("b", false)).await.ok();
    assert_invalid(&cluster.merge(&format!("{CLAIMS}/b/status"), allocation(true)).await, CAUSE);
    let label = |value: Value| json!({"metadata": {"labels": {"resource.kubernetes.io/admin-access": value}}});
    cluster.merge("/api/v1/namespaces/default", label("true".into())).await.ok();
    cluster.post(CLAIMS, claim("a", true)).await.ok();
    cluster.post(templates, template).await.ok();
    cluster.merge(&format!("{CLAIMS}/a/status"), allocation(true)).await.ok();
    // What was granted can still be changed and released.
    cluster.merge("/api/v1/namespaces/default", label(Value::Null)).await.ok();
    cluster.merge(&format!("{CLAIMS}/a"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    cluster.merge(&format!("{CLAIMS}/a/status"), json!({"status": {"allocation": null}})).await.ok();
}

#[tokio::test]
async fn a_driver_reports_only_its_own_devices_and_allocates_none() {
    let cluster = Cluster::new().await;
    cluster.post(CLAIMS, claim("a", false)).await.ok();
    let path = format!("{CLAIMS}/a/status");
    let rules = |driver: &str| {
        json!([
            {"apiGroups": ["resource.k8s.io"], "verbs": ["get", "patch"], "resources": ["resourceclaims/status"]},
            {"apiGroups": ["resource.k8s.io"], "verbs": ["arbitrary-node:patch"], "resources": ["resourceclaims/driver"],
             "resourceNames": [driver]},
        ])
    };
    let own = user_with(&cluster, "own", rules("gpu.example.com"), &path).await;
    let other = user_with(&cluster, "other", rules("nic.example.com"), &path).await;
    assert_invalid(&merge_as(&cluster, &own, &path, &allocation(false)).await, "resourceclaims/binding");
    cluster.merge(&path, allocation(false)).await.ok();
    let report = json!({"status": {"devices": [{"driver": "gpu.example.com", "pool": "p", "device": "d"}]}});
    assert_invalid(&merge_as(&cluster, &other, &path, &report).await, "resourceclaims/driver");
    merge_as(&cluster, &own, &path, &report).await.ok();
    let released = cluster.merge(&path, json!({"status": {"allocation": null}})).await.ok();
    assert_eq!(released["status"], json!({}));
}

#[tokio::test]
async fn a_policy_uses_only_parameters_that_its_author_may_read() {
    let cluster = Cluster::new().await;
    let rules = json!([
        {"apiGroups": ["admissionregistration.k8s.io"], "verbs": ["*"], "resources": ["*"]},
        {"apiGroups": [""], "verbs": ["get"], "resources": ["configmaps"]},
    ]);
    let ada = user_with(&cluster, "ada", rules, &format!("{REGISTRATION}/validatingadmissionpolicies")).await;
    let mutation =
        json!({"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'test', path: '/a'}]"}});
    for (kind, of_policy, of_binding) in [
        ("validating", json!({"validations": [{"expression": "true"}]}), json!({"validationActions": ["Deny"]})),
        ("mutating", json!({"mutations": [mutation], "reinvocationPolicy": "Never"}), json!({})),
    ] {
        let policy = |name: &str, parameters: &str| {
            let spec = json!({"paramKind": {"apiVersion": "v1", "kind": parameters}, "matchConstraints": {"resourceRules": [
                {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["limitranges"]}]}});
            json!({"metadata": {"name": name}, "spec": merged(spec, &of_policy)})
        };
        let binding = |policy: &str| {
            let spec = json!({"policyName": policy,
                "paramRef": {"name": "s", "namespace": "kube-system", "parameterNotFoundAction": "Deny"}});
            json!({"metadata": {"name": "b"}, "spec": merged(spec, &of_binding)})
        };
        let policies = format!("{REGISTRATION}/{kind}admissionpolicies");
        let bindings = format!("{REGISTRATION}/{kind}admissionpolicybindings");
        let post = async |path: &str, body: Value| cluster.call_as(&ada, Method::POST, path, &body.to_string()).await;
        assert_invalid(&post(&policies, policy("secrets", "Secret")).await, "spec.paramKind: Forbidden");
        post(&policies, policy("maps", "ConfigMap")).await.ok();
        let reply = merge_as(&cluster, &ada, &format!("{policies}/maps"), &policy("maps", "Secret")).await;
        assert_invalid(&reply, "spec.paramKind: Forbidden");
        cluster.post(&policies, policy("secrets", "Secret")).await.ok();
        let labels = json!({"metadata": {"labels": {"a": "b"}}});
        merge_as(&cluster, &ada, &format!("{policies}/secrets"), &labels).await.ok();
        assert_invalid(&post(&bindings, binding("secrets")).await, "on the object referenced by paramRef");
        assert_invalid(&post(&bindings, binding("absent")).await, "unable to get policy absent");
        post(&bindings, binding("maps")).await.ok();
        let reply = merge_as(&cluster, &ada, &format!("{bindings}/b"), &binding("secrets")).await;
        assert_invalid(&reply, "spec.paramRef: Forbidden");
    }
}

#[tokio::test]
async fn finalizers_of_custom_resources_need_no_domain() {
    let cluster = Cluster::new().await;
    let finalizers = json!({"metadata": {"finalizers": ["finalizer.example.com"]}});
    let definition = json!({"metadata": {"name": "things.example.com"}, "spec": {
        "group": "example.com", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
    }});
    cluster.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", merged(definition, &finalizers)).await.ok();
    let things = "/apis/example.com/v1/things";
    poll::until(async || cluster.get(things).await.code == 200).await;
    let thing = json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}});
    cluster.post(things, merged(thing, &finalizers)).await.ok();
    cluster.merge(&format!("{things}/a"), json!({"metadata": {"finalizers": ["other"]}})).await.ok();
    assert_invalid(&cluster.post(PODS, merged(pod("a"), &finalizers)).await, "nor is it fully qualified");
}

#[tokio::test]
async fn a_generated_namespace_has_its_own_name_as_a_label() {
    let cluster = Cluster::new().await;
    let copy = json!({"metadata": {"generateName": "copy-", "labels": {"kubernetes.io/metadata.name": "default"}}});
    let metadata = &cluster.post("/api/v1/namespaces", copy).await.ok()["metadata"];
    assert_eq!(metadata["labels"]["kubernetes.io/metadata.name"], metadata["name"]);
}

#[tokio::test]
async fn an_object_from_before_a_rule_can_change_and_cannot_get_worse() {
    let cluster = Cluster::new().await;
    let path = "/api/v1/namespaces/default/podtemplates";
    let volume = |name: &str| json!({"name": name, "gitRepo": {"repository": "r", "directory": "../x"}});
    let mut stored = cluster.post(path, json!({"metadata": {"name": "new"}, "template": pod("a")})).await.ok();
    stored["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    stored["metadata"]["name"] = "old".into();
    stored["template"]["spec"]["volumes"] = json!([volume("a")]);
    cluster.store.put("/registry/podtemplates/default/old".into(), stored.to_string().into(), 0, 0).await.unwrap();
    let path = format!("{path}/old");
    cluster.merge(&path, json!({"template": {"spec": {"hostname": "other"}}})).await.ok();
    let reply = cluster.merge(&path, json!({"template": {"spec": {"volumes": [volume("a"), volume("b")]}}})).await;
    assert_invalid(&reply, "is invalid: template.spec.volumes[1].gitRepo.directory");
    cluster.delete(&path, json!({})).await.ok();
}

#[tokio::test]
async fn a_refusal_has_a_bounded_number_of_causes() {
    let cluster = Cluster::new().await;
    let reply = cluster.post(PODS, merged(pod("a"), &json!({"metadata": {"finalizers": vec![""; 2000]}}))).await;
    assert_eq!(reply.body["details"]["causes"].as_array().map(Vec::len), Some(1000));
}

#[tokio::test]
async fn subresources_of_a_pod_check_the_metadata_that_they_do_not_reset() {
    let cluster = Cluster::new().await;
    cluster.post(PODS, pod("a")).await.ok();
    for subresource in ["ephemeralcontainers", "resize"] {
        let path = format!("{PODS}/a/{subresource}");
        let refused = cluster.merge(&path, json!({"metadata": {"deletionGracePeriodSeconds": 5}})).await;
        assert_invalid(&refused, "metadata.deletionGracePeriodSeconds: Invalid value: 5: field is immutable");
        assert_invalid(&cluster.merge(&path, json!({"metadata": {"uid": "other"}})).await, "metadata.uid");
        let written = cluster.merge(&path, json!({"metadata": {"generateName": subresource, "labels": null}})).await;
        let metadata = &written.ok()["metadata"];
        assert_eq!((&metadata["generateName"], &metadata["labels"]["app"]), (&json!(subresource), &json!("web")));
    }
}

#[tokio::test]
async fn an_empty_patch_of_a_bound_pod_writes_nothing() {
    let cluster = Cluster::new().await;
    // A query selects the generic handler.
    for (name, query) in [("a", ""), ("b", "?fieldManager=m")] {
        let path = format!("{PODS}/{name}");
        cluster.post(PODS, pod(name)).await.ok();
        let binding = json!({"metadata": {"name": name}, "target": {"name": "n"}});
        cluster.post(&format!("{path}/binding{query}"), binding).await.ok();
        let bound = cluster.get(&path).await.ok();
        assert_eq!(cluster.merge(&path, json!({})).await.ok(), bound);
    }
}

#[tokio::test]
async fn the_status_of_a_priority_level_ignores_all_metadata() {
    let cluster = Cluster::new().await;
    let levels = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations";
    let spec = json!({"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}});
    cluster.post(levels, json!({"metadata": {"name": "a"}, "spec": spec})).await.ok();
    let metadata =
        json!({"deletionGracePeriodSeconds": 5, "deletionTimestamp": "2026-01-01T00:00:00Z", "generateName": "a-"});
    let written = cluster.merge(&format!("{levels}/a/status"), json!({"metadata": metadata})).await.ok();
    assert!(metadata.as_object().unwrap().keys().all(|name| written["metadata"][name].is_null()), "{written}");
}
