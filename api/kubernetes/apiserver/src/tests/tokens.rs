//! Tokens: those of service accounts, bootstrap tokens, and the audit log of requests.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::{HeaderValue, Method, header};
use kelson_tree::{Value, json};

use super::{Cluster, PODS, pod, poll};
use crate::auth::{ConnectionIdentity, TokenClaims};
use crate::{AuditConfig, AuditFormat, AuthenticationConfig, Config, User};

const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const TOKEN_REVIEWS: &str = "/apis/authentication.k8s.io/v1/tokenreviews";

fn config() -> Config {
    let authentication = AuthenticationConfig {
        service_account_issuers: vec!["https://issuer.test".into()],
        signing_key: Some(rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem()),
        static_tokens: "abc,ada,1,\"dev\"".into(),
        bootstrap_tokens: true,
        ..AuthenticationConfig::default()
    };
    Config { authentication, ..Config::without_controllers() }
}

impl Cluster {
    /// The user of a request with this bearer token; `None` for 401.
    async fn user_of(&self, token: &str) -> Option<User> {
        let (mut parts, ()) = http::Request::new(()).into_parts();
        if !token.is_empty() {
            parts.headers.insert(header::AUTHORIZATION, HeaderValue::from_str(&format!("Bearer {token}")).unwrap());
        }
        let gateway = &self.gateway.0;
        let found = gateway
            .access
            .authenticator
            .authenticate(&gateway.cluster, &ConnectionIdentity::default(), &mut parts)
            .await;
        assert!(found.is_err() || parts.headers.is_empty());
        found.ok().map(|user| (*user).clone())
    }

    async fn token(&self, spec: Value) -> (String, Value) {
        let answer = self.post(&format!("{ACCOUNTS}/robot/token"), json!({"spec": spec})).await.ok();
        (answer["status"]["token"].as_str().unwrap().to_string(), answer)
    }
}

#[tokio::test]
async fn tokens_live_as_long_as_what_they_are_bound_to() {
    let cluster = Cluster::with(config()).await;
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    let (token, answer) = cluster.token(json!({})).await;
    assert_eq!(answer["spec"]["audiences"], json!(["https://issuer.test"]));
    assert_eq!(answer["spec"]["expirationSeconds"], 3600);
    let user = cluster.user_of(&token).await.unwrap();
    assert_eq!(user.name, "system:serviceaccount:default:robot");
    assert_eq!(user.groups, ["system:serviceaccounts", "system:serviceaccounts:default", "system:authenticated"]);
    assert!(user.extra["authentication.kubernetes.io/credential-id"][0].starts_with("JTI="));

    let mut running = pod("p");
    running["spec"]["serviceAccountName"] = json!("robot");
    running["spec"]["nodeName"] = json!("n1");
    let uid = cluster.post(PODS, running).await.ok()["metadata"]["uid"].clone();
    let bound = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid});
    let (of_pod, _) = cluster.token(json!({"boundObjectRef": bound})).await;
    let user = cluster.user_of(&of_pod).await.unwrap();
    assert_eq!(user.extra["authentication.kubernetes.io/pod-name"], ["p"]);
    assert_eq!(user.extra["authentication.kubernetes.io/node-name"], ["n1"]);
    cluster.delete(&format!("{PODS}/p"), json!({"gracePeriodSeconds": 0})).await.ok();
    poll::until(async || cluster.user_of(&of_pod).await.is_none()).await;
    assert!(cluster.user_of(&token).await.is_some());

    cluster.delete(&format!("{ACCOUNTS}/robot"), json!({})).await.ok();
    poll::until(async || cluster.user_of(&token).await.is_none()).await;
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    assert!(cluster.user_of(&token).await.is_none(), "the new account has another uid");
}

#[tokio::test]
async fn only_the_extended_token_of_a_pod_outlives_the_longest_expiration() {
    for (is_extended, life_in_pod) in [(true, 365 * 24 * 3600), (false, 3607)] {
        let mut config = config();
        config.authentication.max_token_expiration = Duration::from_secs(7200);
        config.authentication.extend_token_expiration = is_extended;
        let cluster = Cluster::with(config).await;
        cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
        let mut running = pod("p");
        running["spec"]["serviceAccountName"] = json!("robot");
        cluster.post(PODS, running).await.ok();

        let bound = json!({"apiVersion": "v1", "kind": "Pod", "name": "p"});
        for (requested, life) in [(3607, life_in_pod), (9000, 7200)] {
            let (token, _) = cluster.token(json!({"boundObjectRef": bound, "expirationSeconds": requested})).await;
            let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap();
            let claims: TokenClaims = serde_json::from_slice(&payload).unwrap();
            assert_eq!(claims.exp.unwrap() - claims.iat.unwrap(), life);
        }
    }
}

#[tokio::test]
async fn a_wrong_uid_causes_a_warning_where_it_is_not_refused() {
    let features = crate::FeatureGates::new(33, &[].into()).unwrap();
    let cluster = Cluster::with(Config { version: (1, 33, 0), features, ..config() }).await;
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    let reply = cluster.post(&format!("{ACCOUNTS}/robot/token"), json!({"metadata": {"uid": "1"}, "spec": {}})).await;
    assert!(reply.headers[header::WARNING].to_str().unwrap().contains("token request (1) does not match"));
    reply.ok();
}

#[tokio::test]
async fn the_date_since_which_tokens_are_tracked_is_created_and_repaired() {
    let path = "/api/v1/namespaces/kube-system/configmaps/kube-apiserver-legacy-service-account-token-tracking";
    let cluster = Cluster::with(Config { keep_interval: Duration::from_millis(50), ..config() }).await;
    let has_date = async || cluster.get(path).await.body["data"]["since"].as_str().is_some_and(|date| date.len() == 10);
    poll::until(async || has_date().await).await;
    cluster.merge(path, json!({"data": {"since": "never"}})).await.ok();
    poll::until(async || has_date().await).await;
}

#[tokio::test]
async fn token_requests_are_checked() {
    let cluster = Cluster::with(config()).await;
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    let path = format!("{ACCOUNTS}/robot/token");
    let ask = async |spec: Value| cluster.post(&path, json!({"spec": spec})).await;
    ask(json!({"expirationSeconds": 60})).await.fails(
        422,
        "TokenRequest.authentication.k8s.io \"\" is invalid: spec.expirationSeconds: Invalid value: 60: may not specify a \
         duration less than 10 minutes",
    );
    let reference =
        |kind: &str, name: &str| json!({"boundObjectRef": {"apiVersion": "v1", "kind": kind, "name": name}});
    ask(reference("Pod", "none")).await.fails(404, "pods \"none\" not found");
    ask(reference("ConfigMap", "a")).await.fails(400, "cannot bind token to object of type /v1, Kind=ConfigMap");
    let webhook =
        json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "name": "a"});
    let attestations = json!({"admissionReviewAPIGroups": ["apps"]});
    ask(json!({"boundObjectRef": webhook})).await.fails_with(422, "require exactly one admissionReviewAPIGroups");
    ask(json!({"boundObjectRef": webhook, "audiences": ["a", "b"]})).await.fails_with(422, "must be length 1");
    let mut other_group = reference("MutatingWebhookConfiguration", "a");
    other_group["attestations"] = attestations.clone();
    ask(other_group).await.fails_with(422, "attestations may only be specified");
    ask(json!({"boundObjectRef": webhook, "audiences": ["a"], "attestations": attestations})).await.fails(
        400,
        "cannot bind token to object of type admissionregistration.k8s.io/v1, Kind=MutatingWebhookConfiguration \
         (feature gate APIServerWebhookAuthenticationToken is disabled)",
    );
    cluster.post(PODS, pod("p")).await.ok();
    ask(reference("Pod", "p")).await.fails(
        400,
        "cannot bind token for serviceaccount \"robot\" to pod running with different serviceaccount name.",
    );
    let absent = cluster.post(&format!("{ACCOUNTS}/none/token"), json!({})).await;
    absent.fails(404, "serviceaccounts \"none\" not found");
}

#[tokio::test]
async fn token_reviews_name_user_and_audience() {
    let cluster = Cluster::with(config()).await;
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    let (token, _) = cluster.token(json!({"audiences": ["vault"]})).await;
    assert!(cluster.user_of(&token).await.is_none(), "the token is for others");
    let review = async |spec: Value| cluster.post(TOKEN_REVIEWS, json!({"spec": spec})).await.ok()["status"].clone();
    let status = review(json!({"token": token, "audiences": ["vault", "x"]})).await;
    assert_eq!((&status["authenticated"], &status["audiences"]), (&json!(true), &json!(["vault"])));
    assert_eq!(status["user"]["username"], "system:serviceaccount:default:robot");
    let status = review(json!({"token": token})).await;
    let why = "[invalid bearer token, token audiences [\"vault\"] is invalid for the target audiences \
               [\"https://issuer.test\"]]";
    assert_eq!(status, json!({"user": {}, "error": why}));
    assert_eq!(review(json!({"token": "x"})).await["error"], "invalid bearer token");
    cluster
        .post(TOKEN_REVIEWS, json!({"spec": {}}))
        .await
        .fails(400, "token is required for TokenReview in authentication");
    let keys = cluster.get("/openid/v1/jwks").await;
    assert_eq!(keys.headers[header::CONTENT_TYPE], "application/jwk-set+json");
    assert_eq!(keys.ok()["keys"][0]["alg"], "ES256");
    let found = cluster.get("/.well-known/openid-configuration").await.ok();
    assert_eq!(found["issuer"], "https://issuer.test");
    assert_eq!(found["id_token_signing_alg_values_supported"], json!(["ES256"]));
}

#[tokio::test]
async fn other_tokens_have_their_users() {
    let cluster = Cluster::with(config()).await;
    assert_eq!(cluster.user_of("").await, Some(User::anonymous()));
    let ada = cluster.user_of("abc").await.unwrap();
    assert_eq!((&*ada.name, &*ada.uid, &ada.groups[0][..]), ("ada", "1", "dev"));
    assert_eq!(cluster.user_of("abd").await, None);
    let token = "abcdef.0123456789abcdef";
    assert_eq!(cluster.user_of(token).await, None);
    let data = |text: &str| json!(STANDARD.encode(text));
    let secret = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token", "data": {
        "token-id": data("abcdef"), "token-secret": data("0123456789abcdef"), "usage-bootstrap-authentication": data("true")}});
    cluster.post("/api/v1/namespaces/kube-system/secrets", secret).await.ok();
    let node = cluster.user_of(token).await.unwrap();
    assert_eq!(node.name, "system:bootstrap:abcdef");
    assert_eq!(node.groups, ["system:bootstrappers", "system:authenticated"]);
}

#[tokio::test]
async fn the_audit_log_tells_what_happened() {
    let folder = tempfile::tempdir().unwrap();
    let log_path = folder.path().join("audit.log");
    let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\nrules:\n\
                  - {level: None, users: ['system:apiserver']}\n- {level: RequestResponse, resources: [{group: '', resources: [configmaps]}]}\n\
                  - {level: Metadata}\n";
    let audit = AuditConfig {
        policy: policy.into(),
        log_path: log_path.clone(),
        log_format: AuditFormat::Json,
        max_age_days: 0,
        max_backups: 0,
        max_size_mb: 0,
    };
    let cluster = Cluster::with(Config { audit: Some(audit), ..Config::without_controllers() }).await;
    let created = cluster.post(super::MAPS, super::config_map("a")).await;
    let id = created.headers["audit-id"].to_str().unwrap().to_string();
    created.ok();
    let own = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    cluster.with_headers(&super::admin(), own, &[("impersonate-user", "bob")]).await.ok();
    let mut watch = cluster.watch(&format!("{}?watch=1&resourceVersion=0", super::MAPS)).await;
    watch.next().await;
    drop(watch);
    let text = std::fs::read_to_string(&log_path).unwrap();
    let events: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let [create, review, started, complete] = &events[..] else { panic!("{text}") };
    assert_eq!(
        (&create["verb"], &create["auditID"], &create["stage"]),
        (&json!("create"), &json!(id), &json!("ResponseComplete"))
    );
    assert_eq!((&create["requestObject"]["data"]["a"], &create["responseStatus"]["code"]), (&json!("1"), &json!(201)));
    assert!(create["responseObject"]["metadata"]["uid"].is_string());
    assert_eq!(create["annotations"]["authorization.k8s.io/decision"], "allow");
    assert_eq!(create["objectRef"]["resource"], "configmaps");
    assert_eq!(
        (&review["user"]["username"], &review["impersonatedUser"]["username"]),
        (&json!("admin"), &json!("bob"))
    );
    assert_eq!(review["requestObject"], Value::Null);
    assert_eq!((&started["stage"], &complete["stage"]), (&json!("ResponseStarted"), &json!("ResponseComplete")));
}

#[tokio::test]
async fn a_node_gets_the_audiences_of_the_drivers_of_its_volumes() {
    let cluster = Cluster::with(Config { enabled_admission_plugins: vec!["NodeRestriction".into()], ..config() }).await;
    let pods = "/api/v1/namespaces/default/pods";
    let drivers = "/apis/storage.k8s.io/v1/csidrivers";
    cluster.post(ACCOUNTS, json!({"metadata": {"name": "robot"}})).await.ok();
    let spec = json!({
        "nodeName": "n", "serviceAccountName": "robot", "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "azureFile": {"secretName": "s", "shareName": "s"}}],
    });
    let uid = cluster.post(pods, json!({"metadata": {"name": "p"}, "spec": spec})).await.ok()["metadata"]["uid"].take();
    // A list waits for the cache, which admission reads.
    cluster.get(pods).await.ok();
    let node = User::new("system:node:n", &["system:nodes"]);
    let path = format!("{ACCOUNTS}/robot/token");
    let ask = async |audience: &str| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid});
        let body = json!({"spec": {"audiences": [audience], "boundObjectRef": pod}}).to_string();
        cluster.send_as(&node, Method::POST, &path, "application/json", &body).await
    };
    ask("files").await.fails_with(403, r#"csidriver.storage.k8s.io "file.csi.azure.com" not found"#);
    let driver =
        json!({"metadata": {"name": "file.csi.azure.com"}, "spec": {"tokenRequests": [{"audience": "files"}]}});
    cluster.post(drivers, driver).await.ok();
    cluster.get(drivers).await.ok();
    ask("files").await.ok();
    ask("other").await.fails_with(403, "is not authorized to request tokens for audience");
}

#[tokio::test]
async fn a_restart_does_not_open_to_anonymous_users_what_was_closed_with_discovery() {
    let cluster = Cluster::new().await;
    let binding = |name: &str| format!("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:{name}");
    let kept = json!({"metadata": {"annotations": {"rbac.authorization.kubernetes.io/autoupdate": "false"}}});
    let discovery = cluster.merge(&binding("discovery"), kept).await.ok();
    cluster.delete(&binding("public-info-viewer"), json!({})).await.ok();
    let restored = cluster.restart().await.get(&binding("public-info-viewer")).await.ok();
    assert_eq!(restored["subjects"], discovery["subjects"]);
}
