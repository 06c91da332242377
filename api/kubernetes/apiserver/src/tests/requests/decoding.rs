//! Subresources and frequent writes read bodies and encode responses by the rules of all other writes.

use super::*;
use crate::pki::Authority;
use crate::protobuf;
use crate::request::negotiation::PROTOBUF;

pub(super) const NAMESPACE: &str = "/api/v1/namespaces/default";

/// A cluster that signs tokens, with a Pod, a ReplicationController and a ServiceAccount called `a`.
pub(super) async fn with_objects() -> Cluster {
    let mut config = Config::without_controllers();
    config.authentication.service_account_issuers = vec!["https://issuer.example".into()];
    config.authentication.signing_key = Some(Authority::ephemeral().unwrap().service_account_key().unwrap());
    let cluster = Cluster::with(config).await;

    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod("a")["spec"]});
    let controller = json!({"metadata": {"name": "a"}, "spec": {"template": template}});
    cluster.post(&format!("{NAMESPACE}/replicationcontrollers"), controller).await.ok();
    cluster.post(&format!("{NAMESPACE}/serviceaccounts"), named("a")).await.ok();
    cluster.post(PODS, pod("a")).await.ok();
    // A consistent read waits for the cache, without which a write would not begin with its object.
    cluster.get(PODS).await.ok();
    cluster
}

/// Method, path and a valid body of each write that sends another kind than that of its resource.
fn exchanges() -> [(Method, String, Value); 6] {
    let binding = json!({"metadata": {"name": "a"}, "target": {"name": "n"}});
    let scale = json!({"metadata": {"name": "a"}, "spec": {"replicas": 2}});
    [
        (Method::POST, "pods/a/binding", binding.clone()),
        (Method::POST, "bindings", binding),
        (Method::POST, "pods/a/eviction", named("a")),
        (Method::POST, "serviceaccounts/a/token", named("a")),
        (Method::PUT, "replicationcontrollers/a/scale", scale.clone()),
        (Method::PATCH, "replicationcontrollers/a/scale", scale),
    ]
    .map(|(method, path, body)| (method, format!("{NAMESPACE}/{path}"), body))
}

async fn write(cluster: &Cluster, method: &Method, path: &str, body: String, accept: &str) -> Reply {
    let media = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header("content-type", media).header("accept", accept);
    cluster.call(request.body(body.into()).unwrap()).await
}

#[tokio::test]
async fn unknown_and_duplicate_fields_of_subresources_follow_field_validation() {
    let cluster = with_objects().await;
    for (method, path, body) in exchanges() {
        let text = body.to_string().replacen('{', r#"{"extra":1,"kind":null,"kind":null,"#, 1);
        let send = async |query: &str| {
            write(&cluster, &method, &format!("{path}?dryRun=All{query}"), text.clone(), "application/json").await
        };
        let warnings = |reply: Reply| (reply.code.is_success(), reply.headers.get_all("warning").iter().count());

        assert_eq!(warnings(send("").await), (true, 2), "{method} {path}");
        assert_eq!(warnings(send("&fieldValidation=Ignore").await), (true, 0), "{method} {path}");
        let code = if method == Method::PATCH { 422 } else { 400 };
        send("&fieldValidation=Strict").await.fails_with(code, r#"unknown field "extra""#);
        send("&fieldValidation=Other").await.fails_with(422, "fieldValidation");
        send(&format!("&fieldManager={}", "m".repeat(129))).await.fails_with(422, "fieldManager");
    }
}

#[tokio::test]
async fn a_subresource_refuses_the_body_of_another_object_kind_or_version() {
    let cluster = with_objects().await;
    for (method, path, body) in exchanges().into_iter().filter(|(method, ..)| method != Method::PATCH) {
        let mut changes = vec![
            json!({"kind": "Secret"}),
            json!({"apiVersion": "apps/v1"}),
            json!({"metadata": {"name": "a", "namespace": "other"}}),
            json!({"metadata": {"name": "a", "creationTimestamp": ""}}),
        ];
        changes.extend((!path.ends_with("/token")).then(|| json!({"metadata": {}})));
        for change in changes {
            let mut changed = body.clone();
            changed.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
            let reply = write(&cluster, &method, &path, changed.to_string(), "application/json").await;
            assert_eq!(reply.code, 400, "{path} {change}: {}", reply.body);
        }
    }

    let binding = format!("{PODS}/a/binding");
    assert_eq!(cluster.post(&binding, json!(["v1", "Binding", ["a"], ["v1", "Node", "n"]])).await.code, 400);
    cluster.post(&binding, named("a")).await.fails(500, "target.name: Required value");
}

#[tokio::test]
async fn each_write_is_answered_in_the_accepted_encoding() {
    for accept in [PROTOBUF, "application/yaml"] {
        let cluster = with_objects().await;
        let lease = |second: u8| json!({"renewTime": format!("2026-01-01T00:00:0{second}.000000Z")});
        let mut renewal = cluster.post(LEASES, json!({"metadata": {"name": "a"}, "spec": lease(1)})).await.ok();
        renewal["spec"] = lease(2);
        cluster.get(LEASES).await.ok();
        let event = json!({"metadata": {"name": "a"}, "involvedObject": {"namespace": "default"}, "count": 1});

        let dry_runs = exchanges().map(|(method, path, body)| (method, format!("{path}?dryRun=All"), body));
        let frequent = [
            exchanges()[0].clone(),
            (Method::PATCH, format!("{PODS}/a/status"), json!({"status": {"phase": "Running"}})),
            (Method::PUT, format!("{LEASES}/a"), renewal),
            (Method::POST, format!("{NAMESPACE}/events"), event),
            (Method::DELETE, format!("{LEASES}/a"), json!({})),
        ];
        for (method, path, body) in dry_runs.into_iter().chain(frequent) {
            let reply = write(&cluster, &method, &path, body.to_string(), accept).await;
            assert!(reply.code.is_success(), "{path}: {:?}", reply.text);
            assert_eq!(reply.headers["content-type"], accept, "{path}");
            assert!(accept != PROTOBUF || protobuf::decode(&reply.text).is_ok(), "{path}");
        }
    }
}

#[tokio::test]
async fn an_eviction_of_the_beta_version_is_read_from_protobuf() {
    let cluster = with_objects().await;
    let eviction = b"k8s\0\x0a\x1a\x0a\x0epolicy/v1beta1\x12\x08Eviction\x12\x05\x0a\x03\x0a\x01a";
    let request = Request::post(format!("{PODS}/a/eviction")).header("content-type", PROTOBUF);
    let reply = cluster.call(request.body(eviction.to_vec().into()).unwrap()).await;
    assert_eq!(reply.code, 201, "{}", reply.body);
    assert_eq!(cluster.get(&format!("{PODS}/a")).await.code, 404);
}

#[tokio::test]
async fn a_time_must_have_the_layout_of_its_field() {
    let cluster = Cluster::new().await;
    let lease = |time: &str| json!({"metadata": {"name": "l"}, "spec": {"renewTime": format!("2026-01-01{time}")}});
    let mut stored = cluster.post(LEASES, lease("T01:00:00.000000+01:00")).await.ok();
    assert_eq!(stored["spec"]["renewTime"], "2026-01-01T00:00:00.000000Z");

    for (time, why) in [
        ("T00:00:09Z", r#"cannot parse "Z" as ".000000""#),
        ("T00:00:09.123Z", r#"cannot parse ".123Z" as ".000000""#),
        ("T00:00:09.123456789Z", r#"cannot parse "789Z" as "Z07:00""#),
        ("T00:00:09.000000z", r#"cannot parse "z" as "Z07:00""#),
        ("t00:00:09.000000Z", r#"as "T""#),
    ] {
        cluster.post(LEASES, lease(time)).await.fails_with(400, why);
        cluster.merge(&format!("{LEASES}/l"), lease(time)).await.fails_with(422, why);
        stored["spec"] = lease(time)["spec"].take();
        cluster.put(&format!("{LEASES}/l"), stored.clone()).await.fails_with(400, why);
    }

    // A field of whole seconds takes any number of decimals.
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {}, "firstTimestamp": "2026-01-01T00:00:09.5Z"});
    assert_eq!(
        cluster.post(&format!("{NAMESPACE}/events"), event).await.ok()["firstTimestamp"],
        "2026-01-01T00:00:09Z"
    );
}

#[tokio::test]
async fn json_that_is_no_unicode_gets_replacement_characters() {
    let cluster = Cluster::new().await;
    let object = &b"{\"metadata\":{\"name\":\"a\"},\"data\":{\"cut\":\"1 \xe2\x82\"}}"[..];
    let created = cluster.send(Method::POST, MAPS, "application/json", object).await.ok();
    assert_eq!(created["data"]["cut"], "1 \u{fffd}\u{fffd}");

    let path = format!("{MAPS}/a");
    let change = r#"{"data":{"half":"\ud83d"}}"#;
    let patched = cluster.send(Method::PATCH, &path, "application/merge-patch+json", change).await.ok();
    assert_eq!(patched["data"]["half"], "\u{fffd}");

    let outside_of_a_string = &b"{\"metadata\":{\"name\":\"b\"}\xff}"[..];
    assert_eq!(cluster.send(Method::POST, MAPS, "application/json", outside_of_a_string).await.code, 400);
}
