//! Objects that cannot be decoded or converted are errors, and never absent ones.

use super::super::outbound::Webhook;
use super::*;

const KEY: &str = "/registry/secrets/default/b";
const ENCRYPTED: &str = "k8s:enc:aescbc:v1:key1:0123456789abcdef";

#[tokio::test]
async fn an_undecodable_object_fails_the_lists_that_would_contain_it() {
    let cluster = Cluster::new().await;
    for name in ["a", "b"] {
        cluster.post(SECRETS, named(name)).await.ok();
    }
    let sound = cluster.stored(KEY).await.unwrap().to_string();
    for damaged in [ENCRYPTED, r#"{"metadata":{"name":"b"},"data":{"a":""}"#] {
        plant(&cluster.store, KEY, damaged).await;
        let version = cluster.store.revision();
        for cluster in [&cluster, &cluster.restart().await] {
            let exact = format!("?resourceVersion={version}&resourceVersionMatch=Exact");
            let get = format!("/b?resourceVersion={version}");
            for rest in ["", "/b", "?resourceVersion=0", "?labelSelector=a", &exact, &get, "?watch=1&timeoutSeconds=1"]
            {
                let reply = cluster.get(&format!("{SECRETS}{rest}")).await;
                assert_eq!(reply.code, 500, "{rest}");
                assert!(reply.body["message"].as_str().unwrap().contains(KEY), "{}", reply.body);
            }
            assert_eq!(cluster.delete(SECRETS, json!({})).await.code, 500);
            cluster.get("/api/v1/namespaces/kube-system/secrets").await.ok();
            cluster.get(&format!("{SECRETS}?fieldSelector=metadata.name%3Da")).await.ok();
        }
        plant(&cluster.store, KEY, sound.clone()).await;
        assert_eq!(cluster.get(SECRETS).await.ok()["items"].as_array().unwrap().len(), 2);
    }
    plant(&cluster.store, KEY, ENCRYPTED).await;
    remove(&cluster.store, KEY).await;
    assert_eq!(cluster.get(SECRETS).await.ok()["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn from_1_37_the_error_of_a_list_names_up_to_100_corrupt_objects() {
    let older = Cluster::of_version(36, false).await;
    plant(&older.store, KEY, ENCRYPTED).await;
    older.get(SECRETS).await.fails_with(500, "Internal error occurred: unable to transform key");

    let cluster = Cluster::new().await;
    for number in 0..=100 {
        plant(&cluster.store, &format!("{KEY}{number:03}"), "{").await;
    }
    cluster.get(&format!("{SECRETS}/b000")).await.fails_with(500, "StorageError: corrupt object");

    let status = cluster.get(SECRETS).await.body;
    assert_eq!(status["reason"], "StorageReadError");
    let (last, causes) = status["details"]["causes"].as_array().unwrap().split_last().unwrap();
    assert_eq!(causes.len(), 100);
    assert_eq!(causes[99]["field"], format!("{KEY}099"));
    assert_eq!(last["reason"], "FieldValueTooMany");
}

#[tokio::test]
async fn errors_name_the_key_with_the_prefix_of_the_store() {
    let cluster = Cluster::with(Config { store_prefix: "/own".into(), ..Config::without_controllers() }).await;
    let key = "/own/secrets/default/b";
    plant(&cluster.store, key, "{").await;
    assert_eq!(cluster.get(SECRETS).await.body["details"]["causes"][0]["field"], key);
    let cached = format!("/b?resourceVersion={}", cluster.store.revision());
    for rest in
        ["/b", &cached, "?watch=1&timeoutSeconds=1", "?watch=1&timeoutSeconds=1&fieldSelector=metadata.name%3Db"]
    {
        cluster.get(&format!("{SECRETS}{rest}")).await.fails_with(500, key);
    }

    let quota = "/own/resourcequotas/default/a";
    plant(&cluster.store, quota, "{").await;
    // The watch waits until the cache has the change.
    cluster.get("/api/v1/resourcequotas?watch=1&timeoutSeconds=1").await.fails_with(500, quota);
    cluster.post(MAPS, config_map("a")).await.fails_with(500, quota);
}

#[tokio::test]
async fn an_undecodable_object_ends_watches_and_is_not_reported_as_deleted() {
    let cluster = Cluster::new().await;
    cluster.post(SECRETS, named("b")).await.ok();
    let mut events = cluster.watch(&format!("{SECRETS}?watch=1")).await;
    assert_eq!(events.brief().await.0, "ADDED");
    plant(&cluster.store, KEY, ENCRYPTED).await;
    assert_eq!(events.brief().await.0, "ERROR");
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn writes_are_refused_while_a_restriction_is_unknown() {
    let cluster = Cluster::new().await;
    let elsewhere = "/api/v1/namespaces/kube-public/configmaps?dryRun=All";
    for (key, is_global) in [("validatingwebhookconfigurations/a", true), ("resourcequotas/default/a", false)] {
        let key = format!("/registry/{key}");
        plant(&cluster.store, &key, ENCRYPTED).await;
        let cluster = cluster.restart().await;
        let refused = cluster.post(MAPS, config_map("a")).await;
        assert!(refused.code == 500 && refused.body["message"].as_str().unwrap().contains(&key), "{}", refused.body);
        assert_eq!(cluster.post(elsewhere, config_map("a")).await.code == 500, is_global);
        cluster.get(MAPS).await.ok();
        remove(&cluster.store, &key).await;
        poll::until(async || cluster.post(&format!("{MAPS}?dryRun=All"), config_map("a")).await.code == 201).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_conversion_ends_a_watch_and_drops_no_event() {
    let cluster = Cluster::new().await;
    let webhook = Webhook::start(&["127.0.0.1"]).await;
    let mut definition = definition("example.com", "servers", "Server", &["v1", "v2"]);
    let client = json!({"url": format!("https://{}/convert", webhook.address), "caBundle": webhook.bundle()});
    definition["spec"]["conversion"] =
        json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client}});
    cluster.post(DEFINITIONS, definition).await.ok();
    let path = |version: &str| format!("/apis/example.com/{version}/namespaces/default/servers");
    let create = async |name: &str| {
        let server = json!({"apiVersion": "example.com/v1", "kind": "Server", "metadata": {"name": name}, "spec": {"hostPort": "a:1"}});
        cluster.post(&path("v1"), server).await.ok();
    };
    let mut events = cluster.watch(&format!("{}?watch=1", path("v2"))).await;
    create("first").await;
    assert_eq!(events.brief().await, ("ADDED".into(), "first".into()));
    // The webhook refuses this name.
    create("bad").await;
    create("last").await;
    let error = events.next().await.unwrap();
    assert_eq!((&error["type"], &error["object"]["code"]), (&json!("ERROR"), &json!(500)), "{error}");
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn an_unsafe_deletion_needs_its_own_right_and_removes_only_what_cannot_be_read() {
    let options = || json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    let path = format!("{SECRETS}/b");
    let older = Cluster::of_version(36, false).await;
    plant(&older.store, KEY, ENCRYPTED).await;
    assert_eq!(older.delete(&path, options()).await.code, 500);

    let cluster = Cluster::new().await;
    let user =
        user_with(&cluster, "ada", json!({"apiGroups": [""], "resources": ["secrets"], "verbs": ["delete"]})).await;
    cluster.post(SECRETS, named("b")).await.ok();
    cluster.delete(&path, options()).await.fails_with(409, "the object is decodable");
    plant(&cluster.store, KEY, ENCRYPTED).await;
    plant(&cluster.store, &format!("{KEY}2"), ENCRYPTED).await;
    let refused = cluster.call_as(&user, Method::DELETE, &path, &options().to_string()).await;
    refused.fails_with(403, "unsafe-delete-ignore-read-errors");
    cluster.delete(SECRETS, options()).await.fails_with(422, "DELETECOLLECTION");
    let mut graceful = options();
    graceful["gracePeriodSeconds"] = 1.into();
    cluster.delete(&path, graceful).await.fails_with(422, "together with .gracePeriodSeconds");
    let mut dry_run = options();
    dry_run["dryRun"] = json!(["All"]);
    cluster.delete(&path, dry_run).await.ok();
    cluster.delete(&path, options()).await.ok();
    assert_eq!(cluster.delete(&path, options()).await.code, 404, "the longer key is another object");

    plant(&cluster.store, "/registry/validatingwebhookconfigurations/a", ENCRYPTED).await;
    let cluster = cluster.restart().await;
    cluster.delete("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/a", options()).await.ok();
    cluster.post(MAPS, config_map("a")).await.ok();
}
