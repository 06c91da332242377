//! Webhooks for tokens, authorization and audit.

use std::convert::Infallible;

use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use kelson_wire::kube::full;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::*;
use crate::auth::ConnectionIdentity;
use crate::{AuditMode, AuditWebhookConfig, AuthenticationConfig, AuthorizationMode, AuthorizationWebhookConfig};
use crate::{ConfigFile, Credentials, Endpoint, TokenWebhookConfig};

/// A webhook that wants a token, and the documents that it has got. `answer` gives a status, or null for a failure.
async fn webhook(answer: fn(&Value) -> Value) -> (Endpoint, Arc<Mutex<Vec<Value>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let documents = Arc::new(Mutex::new(Vec::new()));
    let received = documents.clone();
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let received = received.clone();
        async move {
            assert!(request.uri() == "/hook" && request.headers()["authorization"] == "Bearer secret");
            let document = serde_json::from_slice(&request.collect().await.unwrap().to_bytes()).unwrap();
            let status = answer(&document);
            received.lock().push(document);
            let response = http::Response::builder().status(if status.is_null() { 503 } else { 200 });
            Ok::<_, Infallible>(response.body(full(json!({"status": status}).to_string())).unwrap())
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let server = hyper::server::conn::http1::Builder::new();
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
        }
    });
    let credentials = Credentials { token: "secret".into(), ..Credentials::default() };
    (Endpoint { url, credentials, ..Endpoint::default() }, documents)
}

#[tokio::test]
async fn a_webhook_allows_denies_or_leaves_a_request_to_the_next_authorizer() {
    let (endpoint, reviews) = webhook(|review| match review["spec"]["resourceAttributes"]["resource"].as_str() {
        Some("pods" | "users") => json!({"allowed": true}),
        Some("secrets") => json!({"denied": true, "reason": "no Secrets"}),
        Some("services") => Value::Null,
        _ => json!({}),
    })
    .await;
    let authorization_webhook = Some(AuthorizationWebhookConfig::new(endpoint));
    let authorization_modes = vec![AuthorizationMode::Webhook, AuthorizationMode::Rbac];
    let cluster =
        Cluster::with(Config { authorization_webhook, authorization_modes, ..Config::without_controllers() }).await;
    let rule = json!({"apiGroups": [""], "resources": ["configmaps", "secrets"], "verbs": ["list"]});
    let ada = user_with(&cluster, "ada", rule).await;
    let list =
        async |rest: &str| cluster.call_as(&ada, Method::GET, &format!("/api/v1/namespaces/default/{rest}"), "").await;
    for (rest, code) in [("pods?labelSelector=a%3Db", 200), ("configmaps", 200), ("endpoints", 403), ("services", 500)]
    {
        assert_eq!(list(rest).await.code, code, "{rest}");
    }
    assert!(list("secrets").await.body["message"].as_str().unwrap().ends_with(": no Secrets"));
    let selector = json!({"requirements": [{"key": "a", "operator": "In", "values": ["b"]}]});
    assert_eq!(reviews.lock()[0]["spec"]["resourceAttributes"]["labelSelector"], selector);
    let review = json!({"spec": {"user": "ada", "resourceAttributes": {"verb": "get", "resource": "secrets"}}});
    let status = &cluster.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", review).await.ok()["status"];
    assert_eq!(*status, json!({"allowed": false, "denied": true, "reason": "no Secrets"}));
    // Impersonation asks the webhook, too, and blocks no thread: this runtime has only one.
    let own = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let user = cluster.with_headers(&ada, own, &[("impersonate-user", "bob")]).await.ok();
    assert_eq!(user["status"]["userInfo"]["username"], "bob");
    let file = |kind: &str| {
        let authorizers = json!([{"type": kind, "name": kind.to_lowercase()}]);
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration", "authorizers": authorizers})
    };
    assert!(cluster.gateway.replace_authorization(&file("AlwaysAllow").to_string()).await.is_err());
    cluster.gateway.replace_authorization(&file("RBAC").to_string()).await.unwrap();
    assert_eq!([list("secrets").await.code, list("pods").await.code], [200, 403]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_check_within_a_request_waits_for_the_webhook_and_keeps_its_failure() {
    let answer = |review: &Value| match review["spec"]["nonResourceAttributes"]["path"].as_str() {
        Some("/open") => json!({"allowed": true}),
        _ => Value::Null,
    };
    let authorization_webhook = Some(AuthorizationWebhookConfig::new(webhook(answer).await.0));
    let authorization_modes = vec![AuthorizationMode::Webhook];
    let cluster =
        Cluster::with(Config { authorization_webhook, authorization_modes, ..Config::without_controllers() }).await;
    let user = User::new("ada", &[]);
    for (path, is_allowed) in [("/open", true), ("/broken", false)] {
        let asked = crate::auth::Attributes { user: &user, verb: "get", path, resource: None };
        let verdict = cluster.gateway.0.access.authorizer.evaluate_blocking(&asked);
        assert_eq!([verdict.allowed, verdict.error.is_empty()], [is_allowed; 2], "{path}");
    }
}

#[tokio::test]
async fn a_webhook_names_the_user_of_a_token_and_a_file_limits_anonymous_requests() {
    let answer = |review: &Value| json!({"authenticated": review["spec"]["token"] == "t", "user": {"username": "ada"}});
    let token_webhook =
        TokenWebhookConfig { endpoint: webhook(answer).await.0, version: "v1".into(), cache_ttl: DEADLINE };
    let file = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n\
                anonymous: {enabled: true, conditions: [{path: /livez}]}";
    let token_webhook = Some(token_webhook);
    let file = Some(ConfigFile::from_text(file));
    let authentication = AuthenticationConfig { token_webhook, file, ..AuthenticationConfig::default() };
    let cluster = Cluster::with(Config { authentication, ..Config::without_controllers() }).await;
    let user = async |path: &str, token: &str| {
        let mut parts =
            Request::get(path).header("authorization", format!("Bearer {token}")).body(()).unwrap().into_parts().0;
        let server = &cluster.gateway.0;
        let connection = ConnectionIdentity::default();
        server.access.authenticator.authenticate(&server.cluster, &connection, &mut parts).await.ok()
    };
    assert_eq!(*user("/api", "t").await.unwrap(), User::new("ada", &["system:authenticated"]));
    assert_eq!(*user("/livez", "").await.unwrap(), User::anonymous());
    assert_eq!([user("/livez", "other").await, user("/version", "").await], [None, None]);
}

#[tokio::test]
async fn a_strict_audit_webhook_gets_each_event_before_the_response_or_fails_the_request() {
    let (endpoint, lists) =
        webhook(|list| if list["items"][0]["verb"] == "create" { Value::Null } else { json!({}) }).await;
    let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, users: [admin]}]";
    let config =
        AuditWebhookConfig { mode: AuditMode::BlockingStrict, ..AuditWebhookConfig::new(endpoint, policy.into()) };
    let cluster = Cluster::with(Config { audit_webhook: Some(config), ..Config::without_controllers() }).await;
    cluster.get(MAPS).await.ok();
    let stages: Vec<_> = lists.lock().iter().map(|list| list["items"][0]["stage"].clone()).collect();
    assert_eq!(stages, ["RequestReceived", "ResponseComplete"]);
    cluster.post(MAPS, config_map("a")).await.fails(500, "Internal error occurred: failed to store audit event");
    assert_eq!(cluster.get(&format!("{MAPS}/a")).await.code, 404);
}
