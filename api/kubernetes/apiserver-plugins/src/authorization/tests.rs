use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::testing::{FakeHttp, kubeconfig};
use crate::webhook::HttpClient;

/// A webhook with these settings that answers by the name of the user.
fn webhook(mut settings: Value) -> Result<(Box<WebhookAuthorizer>, Arc<FakeHttp>), String> {
    let fake = FakeHttp::new(|_, review| match review["spec"]["user"].as_str().unwrap() {
        "failing" => Err(503),
        user => Ok(json!({"status": {"allowed": user.contains("allowed"), "denied": user.contains("denied")}})),
    });
    let folder = tempfile::tempdir().unwrap();
    settings["connectionInfo"] = json!({"type": "KubeConfigFile", "kubeConfigFile": kubeconfig(folder.path())});
    let required = [("timeout", "3s"), ("subjectAccessReviewVersion", "v1"), ("failurePolicy", "Deny")];
    for (name, value) in required.into_iter().chain([("matchConditionSubjectAccessReviewVersion", "v1")]) {
        settings.as_object_mut().unwrap().entry(name).or_insert(value.into());
    }
    let authorizers = json!([{"type": "RBAC", "name": "rbac"}, {"type": "Webhook", "name": "w", "webhook": settings}]);
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration", "authorizers": authorizers});
    match parse(&file.to_string(), &(fake.clone() as Arc<dyn HttpClient>), &Arc::default())?.pop() {
        Some(ConfiguredAuthorizer::Webhook(webhook)) => Ok((webhook, fake)),
        _ => panic!("the last authorizer is the webhook"),
    }
}

fn spec(user: &str) -> Value {
    json!({"user": user, "uid": "", "groups": ["g"], "extra": {}, "resourceAttributes": {"verb": "get", "name": ""}})
}

/// Whether the request is allowed, whether it is denied, and whether there is an error.
async fn ask(webhook: &WebhookAuthorizer, user: &str) -> [bool; 3] {
    let verdict = webhook.authorize(&spec(user)).await;
    [verdict.allowed, verdict.denied, !verdict.error.is_empty()]
}

#[tokio::test]
async fn answers_are_kept_and_failures_follow_the_policy() {
    let (strict, http) = webhook(json!({"cacheUnauthorizedRequests": false})).unwrap();
    for _ in 0..2 {
        assert_eq!(ask(&strict, "allowed").await, [true, false, false]);
        assert_eq!(ask(&strict, "denied").await, [false, true, false]);
        assert_eq!(ask(&strict, "failing").await, [false, true, true]);
    }
    assert_eq!(http.calls().len(), 5);
    assert_eq!(ask(&strict, "allowed and denied").await, [false, true, true]);
    let (lenient, http) =
        webhook(json!({"failurePolicy": "NoOpinion", "subjectAccessReviewVersion": "v1beta1"})).unwrap();
    assert_eq!(ask(&lenient, "failing").await, [false, false, true]);
    assert_eq!(
        http.calls()[0].1["spec"],
        json!({"user": "failing", "group": ["g"], "resourceAttributes": {"verb": "get"}})
    );
}

#[tokio::test]
async fn a_false_condition_skips_the_webhook_and_a_failing_one_counts_as_its_failure() {
    let conditions = ["request.user != 'allowed 1' || request.extra['x'] == []", "request.user != 'denied'"];
    let (hook, http) = webhook(json!({"matchConditions": conditions.map(|one| json!({"expression": one}))})).unwrap();
    assert_eq!(ask(&hook, "denied").await, [false, false, false]);
    assert_eq!(ask(&hook, "allowed 1").await, [false, true, true]);
    assert_eq!(ask(&hook, "allowed").await, [true, false, false]);
    assert_eq!(http.calls().len(), 1);
}

#[test]
fn mistakes_of_the_file_name_their_field() {
    for (settings, why) in [
        (json!({"timeout": "31s"}), "authorizers[1].timeout: Invalid value: \"31s\": must be > 0s and <= 30s"),
        (json!({"failurePolicy": "Allow"}), "authorizers[1].failurePolicy: Unsupported value"),
        (json!({"matchConditions": [{"expression": "request.user"}]}), "must evaluate to bool"),
        (json!({"matchConditions": [{"expression": "request.usr == ''"}]}), "undefined field 'usr'"),
        (json!({"matchCondition": []}), "unknown field `matchCondition`"),
    ] {
        let error = webhook(settings).err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}
