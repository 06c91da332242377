//! Panics and long work, which a store with a hook puts into the gateway's own tasks.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{FutureExt, StreamExt};
use kelson_wire::store::{Change, Changes, Got, ListOptions, Listed, StoreError, Written};

use super::*;

/// Gets the operation and the key. `put` precedes a write, `written` follows it, and `event` precedes its delivery.
type Hook = Arc<dyn Fn(&str, &[u8]) -> Result<(), StoreError> + Send + Sync>;

pub(super) struct HookedStore(pub ModelStore, pub Hook);

#[async_trait::async_trait]
impl Store for HookedStore {
    async fn get(&self, key: Bytes) -> Result<Got, StoreError> {
        self.0.get(key).await
    }

    async fn list(&self, prefix: Bytes, options: ListOptions) -> Result<Listed, StoreError> {
        self.0.list(prefix, options).await
    }

    async fn count(&self, prefix: Bytes) -> Result<(i64, i64), StoreError> {
        self.0.count(prefix).await
    }

    async fn put(&self, key: Bytes, value: Bytes, expected: i64, lease: i64) -> Result<Written, StoreError> {
        (self.1)("put", &key)?;
        let written = self.0.put(key.clone(), value, expected, lease).await?;
        (self.1)("written", &key).map(|()| written)
    }

    async fn delete(&self, key: Bytes, expected: i64) -> Result<Written, StoreError> {
        self.0.delete(key, expected).await
    }

    async fn watch(&self, prefix: Bytes, start_revision: i64) -> Result<Changes, StoreError> {
        let hook = self.1.clone();
        Ok(Box::pin(self.0.watch(prefix, start_revision).await?.map(move |changes| {
            for change in changes.iter().flatten() {
                if let Change::Put { object, .. } = change {
                    hook("event", &object.key)?;
                }
            }
            changes
        })))
    }

    async fn request_progress(&self) -> Result<(), StoreError> {
        self.0.request_progress().await
    }

    async fn compact(&self, revision: i64) -> Result<(), StoreError> {
        self.0.compact(revision).await
    }

    async fn grant_lease(&self, ttl: i64) -> Result<i64, StoreError> {
        self.0.grant_lease(ttl).await
    }
}

/// A cluster that calls `hook` for one operation on keys that end with `name`.
async fn hooked(
    config: Config,
    (operation, name): (&'static str, &'static str),
    hook: impl Fn() + Send + Sync + 'static,
) -> Cluster {
    let store = ModelStore::new();
    let hook: Hook = Arc::new(move |called, key| {
        if called == operation && key.ends_with(name.as_bytes()) {
            hook();
        }
        Ok(())
    });
    let gateway = Gateway::start(Arc::new(HookedStore(store.clone(), hook)), config).await.unwrap();
    Cluster { store, gateway }
}

#[tokio::test]
async fn a_panic_in_a_request_gives_500_and_frees_its_seat() {
    let config = Config { max_writes: 1, ..Config::without_controllers() };
    let cluster = hooked(config, ("put", "/faulty"), || panic!("a planted fault")).await;
    let message = "This request caused apiserver to panic. Look in the logs for details.";
    cluster.post(MAPS, config_map("faulty")).await.fails(500, message);
    let request = Request::post(MAPS).body(Bytes::from(config_map("faulty").to_string())).unwrap();
    assert_eq!(cluster.gateway.transport(admin()).call(request).await.unwrap().status(), 500);
    cluster.post(MAPS, config_map("sound")).await.ok();
    let metrics = String::from_utf8(cluster.get("/metrics").await.text.to_vec()).unwrap();
    assert!(metrics.contains("kelson_panics_total{component=\"apiserver\"} "), "{metrics}");
    let labels = r#"group="",resource="configmaps",scope="resource",subresource="",verb="POST",version="v1"} 2"#;
    assert!(metrics.contains(&format!(r#"{{code="500",component="apiserver",dry_run="",{labels}"#)), "{metrics}");
}

#[tokio::test]
async fn an_object_that_the_store_finds_too_large_is_written_again_without_its_entries() {
    let store = ModelStore::new();
    let refuses = Arc::new(AtomicBool::new(false));
    let next_is_refused = refuses.clone();
    let hook: Hook = Arc::new(move |called, key| {
        let is_refused = called == "put" && key.ends_with(b"-large") && next_is_refused.swap(false, Ordering::Relaxed);
        if is_refused { Err(StoreError::Rejected("etcdserver: request is too large".into())) } else { Ok(()) }
    });
    let hooked = Arc::new(HookedStore(store.clone(), hook));
    let cluster = Cluster { gateway: Gateway::start(hooked, Config::without_controllers()).await.unwrap(), store };
    cluster.post(MAPS, config_map("old-large")).await.ok();
    for (method, path, media, name) in [
        (Method::POST, MAPS.to_owned(), "application/json", "new-large"),
        (Method::PATCH, format!("{MAPS}/old-large"), "application/merge-patch+json", "old-large"),
    ] {
        refuses.store(true, Ordering::Relaxed);
        let body = json!({"metadata": {"name": name}, "data": {"a": "2"}});
        cluster.send(method, &path, media, body.to_string()).await.ok();
        let stored = cluster.stored(&format!("/registry/configmaps/default/{name}")).await.unwrap();
        assert_eq!((&stored["data"], stored["metadata"].get("managedFields")), (&body["data"], None));
    }
}

#[tokio::test]
async fn only_a_write_that_has_not_reached_the_store_is_repeated() {
    let store = ModelStore::new();
    let failing = Arc::new(parking_lot::Mutex::new(None));
    let next = failing.clone();
    let hook: Hook = Arc::new(move |called, key| {
        let lost = StoreError::Unavailable("connection lost".into());
        match next.lock().take_if(|operation: &mut &str| *operation == called && key.ends_with(b"/held")) {
            Some("written") => Err(lost.of_sent_write()),
            Some(_) => Err(lost),
            None => Ok(()),
        }
    });
    let hooked = Arc::new(HookedStore(store.clone(), hook));
    let cluster = Cluster { gateway: Gateway::start(hooked, Config::without_controllers()).await.unwrap(), store };
    let finalizers = ["example.com/a", "example.com/b", "example.com/c"];
    cluster.post(MAPS, json!({"metadata": {"name": "held", "finalizers": finalizers}})).await.ok();
    // The cache has the object after a list.
    cluster.get(MAPS).await.ok();
    for (operation, may_be_repeated, left) in [("put", true, &finalizers[..]), ("written", false, &finalizers[1..])] {
        *failing.lock() = Some(operation);
        let patch = Request::patch(format!("{MAPS}/held")).header("content-type", "application/json-patch+json");
        let patch = patch.body(Bytes::from_static(br#"[{"op":"remove","path":"/metadata/finalizers/0"}]"#));
        let response = cluster.gateway.handle(&admin(), patch.unwrap()).await;
        assert_eq!(
            (response.status().as_u16(), response.headers().contains_key("retry-after")),
            (503, may_be_repeated)
        );
        let stored = cluster.stored("/registry/configmaps/default/held").await.unwrap();
        assert_eq!(stored["metadata"]["finalizers"], json!(left), "{operation}");
    }
}

#[tokio::test]
async fn a_pod_whose_generated_name_is_taken_gets_another_one() {
    let store = ModelStore::new();
    let is_taken = AtomicBool::new(false);
    let other = store.clone();
    let hook: Hook = Arc::new(move |called, key| {
        if called == "put" && key.starts_with(b"/registry/pods/") && !is_taken.swap(true, Ordering::Relaxed) {
            other.put(Bytes::copy_from_slice(key), pod("other").to_string().into(), 0, 0).now_or_never().unwrap()?;
        }
        Ok(())
    });
    let hooked = Arc::new(HookedStore(store.clone(), hook));
    let cluster = Cluster { gateway: Gateway::start(hooked, Config::without_controllers()).await.unwrap(), store };
    let body = json!({"metadata": {"generateName": "web-"}, "spec": pod("")["spec"]});
    let reply = cluster.post(PODS, body).await;
    assert_eq!(String::from_utf8_lossy(&reply.text).matches("managedFields").count(), 1);
    assert_eq!(reply.ok()["status"]["phase"], "Pending");
    assert_eq!(cluster.get(PODS).await.ok()["items"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_deletion_succeeds_if_another_write_follows_the_marks_of_its_pod() {
    const KEY: &str = "/registry/pods/default/p";
    for between in ["changed", "removed", "replaced"] {
        let store = ModelStore::new();
        let other = store.clone();
        let hook: Hook = Arc::new(move |called, key| {
            if called != "written" || key != KEY.as_bytes() {
                return Ok(());
            }
            let stored = other.get(Bytes::from(KEY)).now_or_never().unwrap()?.object.unwrap();
            let value: Value = serde_json::from_slice(&stored.value).unwrap();
            if value["metadata"]["deletionTimestamp"].is_null() {
                return Ok(());
            }
            let mut successor = pod("p");
            successor["metadata"]["uid"] = json!("other");
            let write = match between {
                "changed" => other.put(stored.key, stored.value, stored.mod_revision, 0),
                "removed" => other.delete(stored.key, stored.mod_revision),
                _ => other.put(stored.key, successor.to_string().into(), stored.mod_revision, 0),
            };
            write.now_or_never().unwrap().map(drop)
        });
        let hooked = Arc::new(HookedStore(store.clone(), hook));
        let cluster = Cluster { gateway: Gateway::start(hooked, Config::without_controllers()).await.unwrap(), store };
        let created = cluster.post(PODS, pod("p")).await.ok();

        let options = json!({"preconditions": {"resourceVersion": created["metadata"]["resourceVersion"]}});
        let gone = cluster.delete(&format!("{PODS}/p"), options).await.ok();
        assert_eq!(gone["metadata"]["uid"], created["metadata"]["uid"], "{between}");
        assert_eq!(cluster.stored(KEY).await.is_some(), between == "replaced", "{between}");
    }
}

#[tokio::test]
async fn a_pod_is_removed_if_the_store_has_no_room_for_its_marks() {
    for refusal in [StoreError::NoSpace, StoreError::Rejected("etcdserver: request is too large".into())] {
        let store = ModelStore::new();
        let exists = AtomicBool::new(false);
        let hook: Hook = Arc::new(move |called, key| {
            let is_pod = called == "put" && key.starts_with(b"/registry/pods/");
            if is_pod && exists.swap(true, Ordering::Relaxed) { Err(refusal.clone()) } else { Ok(()) }
        });
        let hooked = Arc::new(HookedStore(store.clone(), hook));
        let cluster = Cluster { gateway: Gateway::start(hooked, Config::without_controllers()).await.unwrap(), store };
        cluster.post(PODS, pod("p")).await.ok();

        cluster.delete(&format!("{PODS}/p"), json!({})).await.ok();
        assert_eq!(cluster.stored("/registry/pods/default/p").await, None);
    }
}

#[tokio::test]
async fn a_watch_cache_goes_on_after_a_panic() {
    let has_panicked = AtomicBool::new(false);
    let once = move || assert!(has_panicked.swap(true, Ordering::Relaxed), "a planted fault");
    let cluster = hooked(Config::without_controllers(), ("event", "/faulty"), once).await;
    cluster.post(MAPS, config_map("faulty")).await.ok();
    poll::until(async || cluster.get(&format!("{MAPS}/faulty?resourceVersion=0")).await.code == 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn work_on_a_large_object_does_not_block_other_requests() {
    let (entered, mut has_entered) = tokio::sync::mpsc::unbounded_channel();
    let (release, released) = std::sync::mpsc::channel();
    let released = parking_lot::Mutex::new(released);
    let block = move || {
        entered.send(()).unwrap();
        released.lock().recv_timeout(DEADLINE).expect("/livez is answered meanwhile");
    };
    let cluster = hooked(Config::without_controllers(), ("put", "/large"), block).await.started().await;
    let spawn = |request: Request<Bytes>| {
        let gateway = cluster.gateway.clone();
        tokio::spawn(async move { gateway.handle(&admin(), request).await.status() })
    };
    let large = json!({"metadata": {"name": "large"}, "data": {"a": "x".repeat(100_000)}}).to_string();
    let create = Request::post(MAPS).body(Bytes::from(large));
    let patch = Request::patch(format!("{MAPS}/large")).header("content-type", "application/merge-patch+json");
    for request in [create, patch.body(Bytes::from_static(br#"{"data":{"b":"c"}}"#))] {
        let long = spawn(request.unwrap());
        has_entered.recv().await.unwrap();
        assert_eq!(spawn(Request::get("/livez").body(Bytes::new()).unwrap()).await.unwrap(), 200);
        release.send(()).unwrap();
        assert!(long.await.unwrap().is_success());
        // The cache has the object after a list.
        cluster.get(MAPS).await.ok();
    }
}
