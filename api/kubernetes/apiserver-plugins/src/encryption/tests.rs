use std::sync::atomic::{AtomicU8, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use kelson_wire::grpc::frame;
use kelson_wire::model::ModelStore;
use prost::Message;
use serde_json::{Value, json};

use super::plugin::{KeyRequest, KeyResponse, StatusResponse};
use super::*;
use crate::testing::grpc_server;

const SECRETS: &str = "/registry/secrets/";
const KEY: Bytes = Bytes::from_static(b"/registry/secrets/default/a");

fn file(resources: Value) -> String {
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
        .to_string()
}

fn for_secrets(providers: &[&Value]) -> String {
    file(json!([{"resources": ["secrets"], "providers": providers}]))
}

/// A provider whose key has this length, and the bytes 0, 1, 2 and so on.
fn local(algorithm: &str, length: u8) -> Value {
    json!({algorithm: {"keys": [{"name": format!("k{length}"), "secret": STANDARD.encode(Vec::from_iter(0..length))}]}})
}

async fn open(store: &ModelStore, text: String) -> Result<EncryptedStore, String> {
    let builtin = ["secrets", "configmaps", "pods"].map(|name| (name.to_string(), name.to_string()));
    let keys = Arc::new(ResourceKeys::new("/registry/".into(), builtin));
    EncryptedStore::new(Arc::new(store.clone()), keys, &ConfigFile::from_text(text), false, Arc::default()).await
}

async fn value(store: &dyn Store, key: Bytes) -> Result<Bytes, String> {
    Ok(store.get(key).await.map_err(|error| error.to_string())?.object.unwrap().value)
}

async fn replace(store: &dyn Store, raw: &ModelStore, value: impl Into<Bytes>) {
    let revision = raw.get(KEY).await.unwrap().object.map_or(0, |object| object.mod_revision);
    store.put(KEY, value.into(), revision, 0).await.unwrap();
}

/// A plugin whose key is one byte, which it combines with the data.
fn plugin(socket: &std::path::Path, key: Arc<AtomicU8>) -> impl Drop + use<> {
    grpc_server(socket, move |method, message| {
        let request = KeyRequest::decode(message).unwrap();
        let current = key.load(Ordering::Relaxed);
        if method.ends_with("/Status") {
            return frame(&StatusResponse { version: "v2".into(), healthz: "ok".into(), key_id: current.to_string() });
        }
        let key: u8 = request.key_id.parse().unwrap_or(current);
        let data = request.data.iter().map(|byte| byte ^ key).collect();
        frame(&KeyResponse { data, key_id: key.to_string(), ..KeyResponse::default() })
    })
}

fn kms(socket: &std::path::Path) -> Value {
    json!({"kms": {"apiVersion": "v2", "name": "p", "endpoint": format!("unix://{}", socket.display()), "timeout": "1m"}})
}

#[tokio::test]
async fn values_that_kube_apiserver_encrypted_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let raw = ModelStore::new();
    let socket = folder.path().join("s");
    let _plugin = plugin(&socket, Arc::new(AtomicU8::new(1)));
    let aes = [16, 24, 32].into_iter().flat_map(|length| [local("aescbc", length), local("aesgcm", length)]);
    let providers: Vec<_> = aes.chain([local("secretbox", 32), kms(&socket)]).collect();
    let store = open(&raw, for_secrets(&providers.iter().collect::<Vec<_>>())).await.unwrap();
    let recorded: Vec<_> = include_str!("recorded.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(recorded.len(), providers.len());
    for line in recorded {
        replace(&raw, &raw, STANDARD.decode(line).unwrap()).await;
        let plain = value(&store, KEY).await.unwrap();
        assert!(plain.starts_with(b"k8s\0") && plain.windows(7).any(|part| part == b"hunter2"), "{line}");
    }
}

#[tokio::test]
async fn each_provider_hides_a_value_and_the_authenticated_ones_notice_changes() {
    for (algorithm, length) in [("aescbc", 16), ("aesgcm", 24), ("aesgcm", 32), ("secretbox", 32)] {
        let raw = ModelStore::new();
        let store = open(&raw, for_secrets(&[&local(algorithm, length)])).await.unwrap();
        replace(&store, &raw, "hunter2").await;
        let stored = value(&raw, KEY).await.unwrap();
        assert!(stored.starts_with(format!("k8s:enc:{algorithm}:v1:k{length}:").as_bytes()));
        assert!(!stored.windows(7).any(|part| part == b"hunter2"));
        assert_eq!(value(&store, KEY).await.unwrap(), "hunter2");
        let other = Bytes::from_static(b"/registry/secrets/default/b");
        raw.put(other.clone(), stored.clone(), 0, 0).await.unwrap();
        assert_eq!(value(&store, other).await.is_err(), algorithm == "aesgcm", "only GCM binds a value to its key");
        for length in 0..stored.len() {
            replace(&raw, &raw, stored.slice(..length)).await;
            assert!(value(&store, KEY).await.is_err(), "{algorithm} {length}");
        }
        replace(&raw, &raw, "{}").await;
        assert_eq!(value(&store, KEY).await.unwrap_err(), "no matching prefix found");
    }
}

#[tokio::test]
async fn names_precede_wildcards() {
    let raw = ModelStore::new();
    let identity = json!({"identity": {}});
    let rule = |name: &str, provider: &Value| json!({"resources": [name], "providers": [provider]});
    let rules = [rule("pods", &identity), rule("*.", &local("aesgcm", 16)), rule("*.*", &local("aescbc", 16))];
    let store = open(&raw, file(json!(rules))).await.unwrap();
    for (key, beginning) in [
        ("/registry/pods/a/b", "{}"),
        ("/registry/configmaps/a/b", "k8s:enc:aesgcm"),
        ("/registry/acme.io/gadgets/b", "k8s:enc:aescbc"),
        ("/registry/masterleases/b", "{}"),
    ] {
        store.put(key.into(), "{}".into(), 0, 0).await.unwrap();
        assert!(value(&raw, key.into()).await.unwrap().starts_with(beginning.as_bytes()), "{key}");
    }
    for (text, why) in [
        (file(json!([rules[1], rules[0]])), "resource \"pods\" is masked by earlier rule \"*.\""),
        (file(json!([rule("*", &identity)])), "use '*.' to encrypt"),
        (for_secrets(&[&local("secretbox", 16)]), "\"REDACTED\": secret is not of the expected length, got 16"),
        (for_secrets(&[&json!({"kms": {"name": "p", "endpoint": "unix:///s"}})]), "KMSv1 is deprecated"),
        (for_secrets(&[&json!({"aescbc": {"keys": "hunter2"}})]), "invalid type: string, expected"),
    ] {
        let error = open(&raw, text).await.err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn a_new_key_makes_old_values_stale_and_a_missing_one_hides_them_until_it_is_added() {
    let raw = ModelStore::new();
    let old = local("aescbc", 16);
    let new = local("aescbc", 32);
    replace(&open(&raw, for_secrets(&[&old])).await.unwrap(), &raw, "{}").await;
    let store = open(&raw, for_secrets(&[&new])).await.unwrap();
    let listed = async || store.list(SECRETS.into(), ListOptions::default()).await.unwrap().objects[0].value.clone();
    assert_eq!(listed().await, "k8s:enc:");
    let mut changes = store.watch(SECRETS.into(), 0).await.unwrap();
    store.reload(&for_secrets(&[&new, &old])).await.unwrap();
    assert!(matches!(changes.next().await, Some(Err(StoreError::Compacted { .. }))), "the cache lists again");
    assert!(listed().await == "{}" && store.is_stale(KEY).await.unwrap());
    replace(&store, &raw, "{}").await;
    assert!(!store.is_stale(KEY).await.unwrap());
}

#[tokio::test]
async fn a_kms_plugin_is_needed_for_seeds_and_its_new_key_makes_values_stale() {
    let folder = tempfile::tempdir().unwrap();
    let raw = ModelStore::new();
    let socket = folder.path().join("s");
    let key = Arc::new(AtomicU8::new(1));
    let text = for_secrets(&[&kms(&socket)]);
    let without = open(&raw, text.clone()).await.unwrap();
    assert!(matches!(&without.health().await[..], [(name, Err(_))] if name == "kms-providers"));
    without.failed_check.lock().as_mut().unwrap().0 += Duration::from_secs(3600);
    let repeated = without.health().await.remove(0).1.unwrap_err();
    assert!(repeated.starts_with("kms-provider-0: ") && !repeated.contains("failed to perform"), "{repeated}");
    assert!(without.put(KEY, "{}".into(), 0, 0).await.is_err());
    let _plugin = plugin(&socket, key.clone());
    let first = open(&raw, text.clone()).await.unwrap();
    replace(&first, &raw, "{}").await;
    assert!(value(&raw, KEY).await.unwrap().starts_with(b"k8s:enc:kms:v2:p:") && !first.is_stale(KEY).await.unwrap());
    key.store(2, Ordering::Relaxed);
    let second = open(&raw, text).await.unwrap();
    assert!(value(&second, KEY).await.unwrap() == "{}" && second.is_stale(KEY).await.unwrap());
    std::fs::remove_file(&socket).unwrap();
    replace(&second, &raw, "[]").await;
    assert_eq!(value(&second, KEY).await.unwrap(), "[]");
    assert!(value(&first, KEY).await.unwrap_err().starts_with("failed to decrypt DEK"));
}
