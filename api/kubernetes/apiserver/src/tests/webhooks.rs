//! Admission webhooks, with HTTPS servers of these tests.

use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::body::Incoming;
use kelson_wire::kube::full;
use tokio::net::TcpListener;

use super::outbound::Webhook;
use super::*;

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";

/// A webhook server that remembers the requests of its reviews.
#[derive(Clone)]
pub(super) struct Hook {
    url: String,
    bundle: String,
    seen: Arc<Mutex<Vec<Value>>>,
}

impl Hook {
    /// `answer` makes the response of a review from its request.
    pub async fn start(answer: fn(&Value) -> Value) -> Hook {
        let seen = Arc::<Mutex<Vec<Value>>>::default();
        let requests = seen.clone();
        let handler = move |request: Request<Incoming>| {
            let seen = requests.clone();
            async move {
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let review: Value = serde_json::from_slice(&body).unwrap();
                let mut response = answer(&review["request"]);
                response["uid"] = review["request"]["uid"].clone();
                seen.lock().unwrap().push(review["request"].clone());
                let review = json!({"apiVersion": review["apiVersion"], "kind": "AdmissionReview",
                    "response": response});
                Ok(http::Response::new(full(review.to_string())))
            }
        };
        let server = Webhook::with_handler(&["127.0.0.1"], handler).await;
        Hook { url: format!("https://{}/review", server.address), bundle: server.bundle(), seen }
    }

    pub fn client_config(&self) -> Value {
        json!({"url": self.url, "caBundle": self.bundle})
    }

    /// A configuration of this webhook alone. `more` are further fields of it.
    pub async fn register(&self, cluster: &Cluster, kind: &str, resources: &[&str], more: Value) {
        let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": resources});
        let mut hook = json!({
            "name": "hook.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": self.client_config(), "rules": [rule],
        });
        hook.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let configuration = json!({"metadata": {"generateName": "hook-"}, "webhooks": [hook]});
        cluster.post(&format!("{GROUP}/{kind}webhookconfigurations"), configuration).await.ok();
    }

    /// The request of the last review since the previous call; null if there was none.
    pub fn take_last(&self) -> Value {
        std::mem::take(&mut *self.seen.lock().unwrap()).pop().unwrap_or_default()
    }

    fn operations(&self) -> Vec<String> {
        let seen = self.seen.lock().unwrap();
        seen.iter().map(|request| request["operation"].as_str().unwrap().to_string()).collect()
    }
}

pub(super) fn patch(operations: &Value) -> Value {
    json!({"allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(operations.to_string())})
}

#[tokio::test]
async fn a_webhook_refuses_and_warns() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|request| match request["name"].as_str() {
        Some("bad") => json!({"allowed": false, "status": {"message": "too bad", "code": 418, "reason": "Teapot"}}),
        Some("plain") => json!({"allowed": false}),
        _ => json!({"allowed": true, "warnings": ["mind the gap"], "auditAnnotations": {"a": "b"}}),
    });
    let hook = hook.await;
    hook.register(&cluster, "validating", &["configmaps"], json!({})).await;
    let made = cluster.post(MAPS, config_map("good")).await;
    assert_eq!(made.code, 201, "{}", made.body);
    assert_eq!(made.headers["warning"], "299 - \"mind the gap\"");
    let message = "admission webhook \"hook.example.com\" denied the request: too bad";
    cluster.post(MAPS, config_map("bad")).await.fails(418, message);
    let message = "admission webhook \"hook.example.com\" denied the request without explanation";
    cluster.post(MAPS, config_map("plain")).await.fails(400, message);
    cluster.merge(&format!("{MAPS}/good"), json!({"data": {"b": "2"}})).await.ok();
    cluster.delete(&format!("{MAPS}/good"), json!({})).await.ok();
    assert_eq!(hook.operations(), ["CREATE", "CREATE", "CREATE", "UPDATE", "DELETE"]);
    let seen = hook.seen.lock().unwrap();
    assert_eq!(seen[0]["resource"], json!({"group": "", "version": "v1", "resource": "configmaps"}));
    assert_eq!(seen[0]["userInfo"]["username"], "admin");
    assert_eq!(seen[0]["object"]["data"]["a"], "1");
    assert_eq!((&seen[3]["object"]["data"]["b"], &seen[3]["oldObject"]["data"]), (&json!("2"), &json!({"a": "1"})));
    assert_eq!((&seen[4]["object"], &seen[4]["oldObject"]["data"]["b"]), (&Value::Null, &json!("2")));
}

#[tokio::test]
async fn webhooks_change_objects_one_after_another() {
    let cluster = Cluster::new().await;
    let first = Hook::start(|request| {
        let seen = request["object"]["data"]["b"].as_str().unwrap_or("none");
        patch(&json!([{"op": "add", "path": "/metadata/labels", "value": {"second": seen}}]))
    });
    let first = first.await;
    let second = Hook::start(|_| patch(&json!([{"op": "add", "path": "/data/b", "value": "2"}]))).await;
    first.register(&cluster, "mutating", &["configmaps"], json!({"reinvocationPolicy": "IfNeeded"})).await;
    second.register(&cluster, "mutating", &["configmaps"], json!({})).await;
    let made = cluster.post(MAPS, config_map("a")).await.ok();
    assert_eq!(made["data"]["b"], "2");
    // Names of configurations are random here, so that either may be first. The one that asks is called again.
    assert_eq!(made["metadata"]["labels"]["second"], "2");
    assert_eq!(second.operations().len(), 1);
}

#[tokio::test]
async fn conditions_and_selectors_choose_requests() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| json!({"allowed": false})).await;
    let chosen = json!({
        "objectSelector": {"matchLabels": {"check": "yes"}},
        "matchConditions": [{"name": "not-skipped", "expression": "object.metadata.name != 'skip-me'"}],
    });
    hook.register(&cluster, "validating", &["configmaps"], chosen).await;
    cluster.post(MAPS, config_map("free")).await.ok();
    let labelled = |name: &str| {
        let mut map = config_map(name);
        map["metadata"]["labels"] = json!({"check": "yes"});
        map
    };
    cluster.post(MAPS, labelled("skip-me")).await.ok();
    assert_eq!(cluster.post(MAPS, labelled("other")).await.code, 400);
    assert_eq!(hook.operations().len(), 1);
}

#[tokio::test]
async fn a_hook_for_another_version_sees_that_version() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    let rule = json!([{"apiGroups": ["autoscaling"], "apiVersions": ["v1"], "operations": ["CREATE"],
                       "resources": ["horizontalpodautoscalers"]}]);
    hook.register(&cluster, "validating", &["none"], json!({"rules": rule})).await;
    let scaler = json!({"metadata": {"name": "h"}, "spec": {"maxReplicas": 3,
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}}});
    cluster.post("/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers", scaler).await.ok();
    let seen = hook.seen.lock().unwrap();
    assert_eq!((&seen[0]["kind"]["version"], &seen[0]["requestKind"]["version"]), (&json!("v1"), &json!("v2")));
    assert_eq!(seen[0]["object"]["apiVersion"], "autoscaling/v1");
}

#[tokio::test]
async fn an_unreachable_webhook_follows_its_failure_policy() {
    let cluster = Cluster::new().await;
    let (_reserved, closed) = closed_port();
    let mut hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.url = format!("https://{closed}/x");
    hook.register(&cluster, "validating", &["configmaps"], json!({"failurePolicy": "Ignore"})).await;
    cluster.post(MAPS, config_map("a")).await.ok();
    hook.register(&cluster, "mutating", &["configmaps"], json!({"failurePolicy": "Fail"})).await;
    let refused = cluster.post(MAPS, config_map("b")).await;
    assert_eq!(refused.code, 500);
    let text = refused.body["message"].as_str().unwrap();
    assert!(
        text.starts_with(
            "Internal error occurred: failed calling webhook \"hook.example.com\": failed to call webhook: Post"
        ),
        "{text}"
    );
    // The configurations themselves are exempt, so that they can always be removed.
    cluster.delete(&format!("{GROUP}/mutatingwebhookconfigurations"), json!({})).await.ok();
    cluster.post(MAPS, config_map("b")).await.ok();
}

#[tokio::test]
async fn a_dry_run_calls_only_webhooks_without_side_effects() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|request| json!({"allowed": request["dryRun"] == json!(true)})).await;
    hook.register(&cluster, "validating", &["configmaps"], json!({"sideEffects": "NoneOnDryRun"})).await;
    let reply = cluster.post(&format!("{MAPS}?dryRun=All"), config_map("a")).await;
    assert_eq!(reply.code, 201, "{}", reply.body);
    assert_eq!(cluster.post(MAPS, config_map("a")).await.code, 400);
}

#[tokio::test]
async fn reviews_are_admitted_like_other_objects() {
    let cluster = Cluster::of_version(36, false).await;
    let hook = Hook::start(|request| json!({"allowed": request["object"]["spec"]["user"] != "eve"})).await;
    hook.register(&cluster, "validating", &["subjectaccessreviews", "localsubjectaccessreviews"], json!({})).await;
    let review =
        |user: &str| json!({"spec": {"user": user, "resourceAttributes": {"verb": "get", "resource": "pods"}}});
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    cluster.post(path, review("ada")).await.ok();
    assert_eq!(cluster.post(path, review("eve")).await.code, 400);
    assert_eq!(hook.operations(), ["CREATE", "CREATE"]);
    // A namespace need not exist.
    let mut local = review("ada");
    local["spec"]["resourceAttributes"]["namespace"] = json!("nowhere");
    cluster.post("/apis/authorization.k8s.io/v1/namespaces/nowhere/localsubjectaccessreviews", local).await.ok();
}

#[tokio::test]
async fn the_name_in_a_review_is_that_of_the_request() {
    let cluster = Cluster::of_version(36, false).await;
    cluster.post(MAPS, config_map("one")).await.ok();
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.register(&cluster, "validating", &["configmaps", "selfsubjectreviews"], json!({})).await;
    cluster.delete(&format!("{MAPS}?fieldSelector=metadata.name%3Done"), json!({})).await.ok();
    cluster.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", json!({"metadata": {"name": "me"}})).await.ok();
    let seen = hook.seen.lock().unwrap();
    assert_eq!((&seen[0]["name"], &seen[0]["oldObject"]["metadata"]["name"]), (&Value::Null, &json!("one")));
    assert_eq!(seen[1]["name"], "me");
}

#[tokio::test]
async fn a_request_ends_at_the_timeout_of_its_client() {
    let cluster = Cluster::new().await;
    // It accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.url = format!("https://{}", silent.local_addr().unwrap());
    hook.register(&cluster, "validating", &["configmaps"], json!({"failurePolicy": "Ignore"})).await;
    assert_eq!(cluster.post(&format!("{MAPS}?timeout=50ms"), config_map("late")).await.code, 504);
    let message = "invalid timeout specified in the request URL - time: invalid duration \"soon\"";
    cluster.get(&format!("{MAPS}?timeout=soon")).await.fails(400, message);
}

#[tokio::test]
async fn a_webhook_without_rules_is_called_for_nothing() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| json!({"allowed": false})).await;
    for kind in ["mutating", "validating"] {
        hook.register(&cluster, kind, &[], json!({"rules": []})).await;
    }
    cluster.post(MAPS, config_map("a")).await.ok();
    assert_eq!(hook.operations(), [""; 0]);
}

#[tokio::test]
async fn a_patch_is_an_update_for_webhooks() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.register(&cluster, "validating", &["configmaps"], json!({})).await;
    cluster.merge(&format!("{MAPS}/a?fieldManager=m"), json!({"data": {"b": "2"}})).await.ok();
    let wanted = json!({"apiVersion": "meta.k8s.io/v1", "kind": "UpdateOptions", "fieldManager": "m"});
    assert_eq!(hook.seen.lock().unwrap()[0]["options"], wanted);
}

#[tokio::test]
async fn a_denial_counts_even_if_its_patch_is_unusable() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| json!({"allowed": false, "patchType": "JSONPatch", "patch": STANDARD.encode("[")}));
    hook.await.register(&cluster, "mutating", &["configmaps"], json!({"failurePolicy": "Ignore"})).await;
    assert_eq!(cluster.post(MAPS, config_map("a")).await.code, 400);
}

#[tokio::test]
async fn a_patch_that_is_no_list_is_a_failure_of_the_webhook() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| patch(&json!({"op": "remove", "path": "/data"}))).await;
    hook.register(&cluster, "mutating", &["configmaps"], json!({})).await;
    assert_eq!(cluster.post(MAPS, config_map("a")).await.code, 500);
}

#[tokio::test]
async fn a_webhook_cannot_move_an_object_to_another_namespace() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| patch(&json!([{"op": "add", "path": "/metadata/namespace", "value": "kube-system"}])));
    hook.await.register(&cluster, "mutating", &["configmaps"], json!({})).await;
    let message = "the namespace of the provided object does not match the namespace sent on the request";
    cluster.post(MAPS, config_map("a")).await.fails(400, message);
}

#[tokio::test]
async fn a_connection_uses_the_options_that_were_admitted() {
    let cluster = Cluster::new().await;
    cluster.post(PODS, pod("p")).await.ok();
    let hook = Hook::start(|_| patch(&json!([{"op": "add", "path": "/container", "value": "admitted"}]))).await;
    hook.register(&cluster, "mutating", &["pods/exec"], json!({})).await;
    let reply = cluster.get(&format!("{PODS}/p/exec?container=c&command=ls&stdout=1")).await;
    reply.fails(400, "container admitted is not valid for pod p");
}

#[tokio::test]
async fn the_secrets_of_an_account_are_checked_after_the_last_webhook() {
    let cluster = Cluster::with(Config::default()).await;
    let annotations = json!({"kubernetes.io/enforce-mountable-secrets": "true"});
    let account = json!({"metadata": {"name": "default", "annotations": annotations}});
    cluster.post("/api/v1/namespaces/default/serviceaccounts", account).await.ok();
    // The first round changes the pod, so that the built-in plugins add a toleration and a second round follows.
    let hook = Hook::start(|request| match request["object"]["metadata"]["labels"].get("seen") {
        None => patch(&json!([
            {"op": "add", "path": "/metadata/labels/seen", "value": "1"},
            {"op": "remove", "path": "/spec/tolerations"},
        ])),
        Some(_) => patch(&json!([{"op": "add", "path": "/spec/imagePullSecrets", "value": [{"name": "s"}]}])),
    });
    hook.await.register(&cluster, "mutating", &["pods"], json!({"reinvocationPolicy": "IfNeeded"})).await;
    let message = "pods \"p\" is forbidden: imagePullSecrets[0].name=\"s\" is not allowed because service account \
                   default does not reference that imagePullSecret";
    cluster.post(PODS, pod("p")).await.fails(403, message);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_is_not_called_with_an_object_that_could_not_be_converted() {
    let cluster = Cluster::new().await;
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    let (_reserved, closed) = closed_port();
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let version = |name: &str| json!({"name": name, "served": true, "storage": name == "v1", "schema": schema});
    let client = json!({"url": format!("https://{closed}/"), "caBundle": hook.bundle});
    let definition = json!({"metadata": {"name": "things.example.com"}, "spec": {
        "group": "example.com", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [version("v1"), version("v2")],
        "conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client}},
    }});
    cluster.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await.ok();
    let rule = json!({"apiGroups": ["example.com"], "apiVersions": ["v2"], "operations": ["*"], "resources": ["*"]});
    hook.register(&cluster, "validating", &[], json!({"rules": [rule]})).await;
    let thing = json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}});
    assert_eq!(cluster.post("/apis/example.com/v1/things", thing).await.code, 500);
    assert_eq!(hook.operations(), [""; 0]);
}

#[tokio::test]
async fn a_validating_webhook_sees_a_new_object_as_it_is_stored() {
    for expression in ["object.metadata.name == 'a'", "has(object.metadata.managedFields)"] {
        let cluster = Cluster::new().await;
        let hook = Hook::start(|_| json!({"allowed": true})).await;
        let conditions = json!({"matchConditions": [{"name": "c", "expression": expression}]});
        hook.register(&cluster, "validating", &["configmaps"], conditions).await;
        let mut made = cluster.post(MAPS, config_map("a")).await.ok();
        made["metadata"].as_object_mut().unwrap().remove("resourceVersion");
        assert!(made["metadata"]["managedFields"].is_array());
        assert_eq!(hook.take_last()["object"], made, "{expression}");
    }
}
