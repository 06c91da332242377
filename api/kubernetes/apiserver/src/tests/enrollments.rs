//! The credentials of nodes of an earlier release, and the role `kube-apiserver`, where no credential has a source.

use std::sync::Arc;

use http::Method;
use kelson_tree::{Value, json};

use super::{Cluster, poll};
use crate::auth::{BoundObject, ClientCertificate, ConnectionIdentity, KubernetesClaims, TokenClaims};
use crate::server::revocation::end_if_unused;
use crate::{AuthenticationConfig, Config, User};

const ACCOUNTS: &str = "/api/v1/namespaces/kube-system/serviceaccounts";
const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const NODES: &str = "/api/v1/nodes";

/// A cluster with the real nodes `a` and `b`, as an earlier release has left it, and their shared token.
async fn earlier_cluster(is_server: bool) -> (Cluster, String) {
    let authentication = AuthenticationConfig {
        service_account_issuers: vec!["https://issuer.test".into()],
        signing_key: Some(rcgen::KeyPair::generate().unwrap().serialize_pem()),
        ..AuthenticationConfig::default()
    };
    let config = Config {
        authentication,
        component_roles: is_server,
        exclusive_nodes: is_server,
        enabled_admission_plugins: vec!["NodeRestriction".into()],
        ..Config::without_controllers()
    };
    let cluster = Cluster::with(config).await;
    for name in ["a", "b"] {
        let node = json!({"metadata": {"name": name, "labels": {"kelson.dev/containers": "real"}}});
        let uid = cluster.post(NODES, node).await.ok()["metadata"]["uid"].clone();
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": name, "uid": uid});
        let metadata = json!({"name": format!("node-password-{name}"), "ownerReferences": [owner]});
        cluster.post(SECRETS, json!({"metadata": metadata})).await.ok();
    }

    let account = cluster.post(ACCOUNTS, json!({"metadata": {"name": "kube-proxy"}})).await.ok();
    let uid = account["metadata"]["uid"].as_str().unwrap().into();
    let serviceaccount = BoundObject { name: "kube-proxy".into(), uid };
    let kubernetes = KubernetesClaims { namespace: "kube-system".into(), serviceaccount, ..Default::default() };
    let claims = TokenClaims { jti: "1".into(), kubernetes: Some(kubernetes), ..TokenClaims::default() };
    let signer = cluster.gateway.0.access.authenticator.service_accounts.as_ref().unwrap();
    let shared = signer.issue(claims).await.unwrap();
    (cluster, shared)
}

/// The user of a certificate without an enrollment.
fn kubelet(node: &str) -> User {
    let mut user = User::new(&format!("system:node:{node}"), &["system:nodes", "system:authenticated"]);
    user.extra.insert("authentication.kubernetes.io/credential-id".into(), vec!["X509SHA256=00".into()]);
    user
}

async fn accepts_certificate(cluster: &Cluster, user: User) -> bool {
    let certificate = ClientCertificate::User(Arc::new(user));
    let connection = ConnectionIdentity { certificate, ..ConnectionIdentity::default() };
    let (mut parts, ()) = http::Request::new(()).into_parts();
    let state = &cluster.gateway.0;
    state.access.authenticator.authenticate(&state.cluster, &connection, &mut parts).await.is_ok()
}

async fn user_of(cluster: &Cluster, token: &str) -> Option<User> {
    let state = &cluster.gateway.0;
    let authenticator = &state.access.authenticator;
    let found = authenticator.token(&state.cluster, token, &authenticator.audiences).await;
    found.ok().map(|found| User::clone(&found.user))
}

async fn proxy_token(cluster: &Cluster, requester: &User) -> String {
    let path = format!("{ACCOUNTS}/kube-proxy/token");
    let answer = cluster.call_as(requester, Method::POST, &path, r#"{"spec": {}}"#).await.ok();
    answer["status"]["token"].as_str().unwrap().into()
}

async fn set_own_token(cluster: &Cluster, node: &str, value: Value) {
    let patch = json!({"metadata": {"annotations": {"kelson.dev/own-token": value}}});
    cluster.merge(&format!("{NODES}/{node}"), patch).await.ok();
}

#[tokio::test]
async fn shared_tokens_work_until_the_last_node_has_its_own_and_never_again() {
    let (cluster, shared) = earlier_cluster(true).await;
    let state = &cluster.gateway.0.cluster;
    let own = proxy_token(&cluster, &kubelet("a")).await;
    let requested = proxy_token(&cluster, &super::admin()).await;
    set_own_token(&cluster, "a", "true".into()).await;
    end_if_unused(state).await.unwrap();
    let renewed = proxy_token(&cluster, &user_of(&cluster, &shared).await.unwrap()).await;
    assert!(user_of(&cluster, &renewed).await.is_some());

    set_own_token(&cluster, "b", "true".into()).await;
    poll::until(async || end_if_unused(state).await.is_ok() && user_of(&cluster, &shared).await.is_none()).await;
    set_own_token(&cluster, "b", Value::Null).await;
    end_if_unused(state).await.unwrap();
    assert_eq!(user_of(&cluster, &renewed).await, None);
    assert!(user_of(&cluster, &own).await.is_some() && user_of(&cluster, &requested).await.is_some());
}

#[tokio::test]
async fn a_certificate_of_an_earlier_release_ends_with_its_node() {
    let (cluster, _) = earlier_cluster(true).await;
    assert!(accepts_certificate(&cluster, kubelet("a")).await);
    cluster.delete(&format!("{NODES}/a"), json!({})).await.ok();
    poll::until(async || !accepts_certificate(&cluster, kubelet("a")).await).await;

    // The garbage collector deletes the record, and a request that was authenticated earlier arrives.
    cluster.delete(&format!("{SECRETS}/node-password-a"), json!({})).await.ok();
    let late = cluster.call_as(&kubelet("a"), Method::POST, NODES, r#"{"metadata": {"name": "a"}}"#).await;
    late.fails_with(403, "the node a was deleted");
    assert!(accepts_certificate(&cluster, kubelet("b")).await);
}

#[tokio::test]
async fn without_the_roles_of_kelson_credentials_last_as_in_kubernetes() {
    let (cluster, shared) = earlier_cluster(false).await;
    cluster.delete(&format!("{NODES}/a"), json!({})).await.ok();
    set_own_token(&cluster, "b", "true".into()).await;
    let enrolled = User { uid: "kelson-enrollment:1".into(), ..kubelet("a") };
    assert!(accepts_certificate(&cluster, enrolled.clone()).await);
    cluster.call_as(&enrolled, Method::POST, NODES, r#"{"metadata": {"name": "a"}}"#).await.ok();

    let path = format!("{ACCOUNTS}/kube-proxy/token");
    assert_eq!(cluster.call_as(&kubelet("b"), Method::POST, &path, r#"{"spec": {}}"#).await.code, 403);
    for token in [shared, proxy_token(&cluster, &super::admin()).await] {
        assert_eq!(user_of(&cluster, &token).await.unwrap().extra.len(), 1, "only the ID of the credential");
    }
}
