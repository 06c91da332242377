//! The writes that components repeat most, which share the most between requests.

mod life_cycles;
mod random;

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::BodyExt;
use kelson_tree::{Value, json};
use kelson_wire::kube::Transport;
use kelson_wire::store::Written;

use super::*;

/// Calls the gateway as a component in the same process.
struct Component(Arc<dyn Transport>);

impl Component {
    fn new(cluster: &Cluster) -> Component {
        Component(cluster.gateway.transport(admin()))
    }

    async fn send(&self, method: Method, path: &str, media: &str, body: &Value) -> (u16, Value) {
        let request = Request::builder().method(method).uri(path).header("content-type", media);
        let response = self.0.call(request.body(Bytes::from(body.to_string())).unwrap()).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let mut answer: Value = serde_json::from_slice(&body).unwrap();
        // Other clients, with whose answers these are compared, also get the nulls.
        if answer["kind"] == "Pod" {
            let ty = kelson_kinds::schema::kind("", "v1", "Pod").unwrap();
            kelson_kinds::nulls::add(&mut answer, ty, kelson_kinds::versions::current());
        }
        (parts.status.as_u16(), answer)
    }

    async fn create(&self, body: &Value) -> Value {
        let (code, created) = self.send(Method::POST, PODS, "application/json", body).await;
        assert_eq!(code, 201, "{created}");
        created
    }
}

/// A pod without what differs between two of them.
fn plain(pod: &Value) -> Value {
    let mut plain = pod.clone();
    let metadata = plain["metadata"].as_object_mut().unwrap();
    for field in ["name", "uid", "creationTimestamp", "resourceVersion"] {
        assert!(metadata.remove(field).is_some_and(|value| value.as_str().is_some_and(|text| !text.is_empty())));
    }
    if let Some(entries) = plain["metadata"]["managedFields"].as_array_mut() {
        entries.iter_mut().for_each(|entry| assert!(entry["time"].take().is_string()));
        entries.sort_by_key(Value::to_string);
    }
    let text = plain.to_string();
    // The volume of the token has a random name.
    let volume = plain["spec"]["volumes"][0]["name"].as_str().map(String::from);
    match volume {
        Some(volume) => serde_json::from_str(&text.replace(&volume, "token")).unwrap(),
        None => plain,
    }
}

fn generated() -> Value {
    let mut body = pod("");
    body["metadata"] = json!({"generateName": "web-", "labels": {"app": "web"}});
    body["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "0.5"}});
    body
}

#[tokio::test]
async fn pods_from_one_body_differ_by_name_uid_and_time() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    let general = plain(&cluster.post(PODS, generated()).await.ok());
    let mut names = std::collections::HashSet::new();
    for _ in 0..5 {
        let created = component.create(&generated()).await;
        assert_eq!(plain(&created), general);
        assert!(names.insert(created["metadata"]["name"].clone()) && names.insert(created["metadata"]["uid"].clone()));
        let name = created["metadata"]["name"].as_str().unwrap();
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        assert_eq!(cluster.get(&format!("{PODS}/{name}")).await.ok(), created);
    }
}

#[tokio::test]
async fn gated_pods_from_one_body_have_their_own_time_in_their_condition() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    let mut body = generated();
    body["spec"]["schedulingGates"] = json!([{"name": "example.com/quota"}]);
    let first = component.create(&body).await;
    poll::until(async || first["metadata"]["creationTimestamp"] != kelson_wire::kube::timestamp::now()).await;

    let second = component.create(&body).await;
    assert_eq!(second["status"]["conditions"][0]["lastTransitionTime"], second["metadata"]["creationTimestamp"]);
}

#[tokio::test]
async fn pods_from_one_body_follow_what_admission_reads() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    for _ in 0..3 {
        assert_eq!(component.create(&generated()).await["spec"]["priority"], 0);
    }
    let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "usual"},
        "value": 7, "globalDefault": true});
    cluster.post("/apis/scheduling.k8s.io/v1/priorityclasses", class).await.ok();
    for _ in 0..3 {
        assert_eq!(component.create(&generated()).await["spec"]["priority"], 7);
    }
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "l"},
        "spec": {"limits": [{"type": "Container", "max": {"cpu": "100m"}}]}});
    cluster.post("/api/v1/namespaces/default/limitranges", range).await.ok();
    let (code, refused) = component.send(Method::POST, PODS, "application/json", &generated()).await;
    assert_eq!(code, 403, "{refused}");
}

#[tokio::test]
async fn a_status_in_process_is_patched_like_any_other() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    let condition = |kind: &str, status: &str| json!({"type": kind, "status": status, "lastProbeTime": null});
    for (how, directive) in [("strategic-merge-patch", "$patch"), ("merge-patch", "reason")] {
        let media = format!("application/{how}+json");
        let ours = component.create(&generated()).await;
        let theirs = component.create(&generated()).await;
        let path = |pod: &Value| format!("{PODS}/{}/status", pod["metadata"]["name"].as_str().unwrap());
        for pod in [&ours, &theirs] {
            let status = json!({"status": {"phase": "Unknown", "hostIP": "10.1.0.9", "message": "kept"}});
            cluster.merge(&format!("{}?fieldManager=other", path(pod)), status).await.ok();
        }
        for status in [
            json!({"phase": "Running", "podIP": "10.0.0.1", "conditions": [condition("Ready", "False")], "x": 1}),
            json!({"conditions": [condition("Initialized", "True"), condition("Ready", "True")], "hostIP": "10.1.0.1"}),
            json!({"conditions": [{"type": "Ready", "status": "True", directive: "delete"}], "podIP": null}),
            json!({"containerStatuses": [{"name": "c", "ready": true, "restartCount": 0, "image": "i", "imageID": ""}]}),
            json!({"phase": "Running"}),
            json!({"podIP": "10.0.0.2", "podIPs": null, "hostIP": null, "conditions": null}),
            json!({"qosClass": null, "reason": "Test"}),
        ] {
            // A consistent read waits for the cache, without which the write would not begin with its object.
            cluster.get(PODS).await.ok();
            let patch = |pod: &Value| json!({"metadata": {"uid": pod["metadata"]["uid"]}, "status": status});
            let (code, patched) = component.send(Method::PATCH, &path(&ours), &media, &patch(&ours)).await;
            let slow = cluster.send(Method::PATCH, &general(&path(&theirs)), &media, patch(&theirs).to_string()).await;
            assert_eq!((code, plain(&patched)), (200, plain(&slow.ok())), "{how} {status}");
            let name = ours["metadata"]["name"].as_str().unwrap();
            assert_eq!(cluster.get(&format!("{PODS}/{name}")).await.ok(), patched);
        }
        let other = json!({"metadata": {"uid": "other"}, "status": {"phase": "Failed"}});
        assert_eq!(component.send(Method::PATCH, &path(&ours), &media, &other).await.0, 422);
        let absent = format!("{PODS}/none/status");
        assert_eq!(component.send(Method::PATCH, &absent, &media, &json!({"status": {}})).await.0, 404);
    }
}

#[tokio::test]
async fn updates_with_an_outdated_cache_end_as_with_a_current_one() {
    let cluster = Cluster::new().await.settled().await;
    let path = format!("{MAPS}/m");
    let merge = |value: &str| json!({"data": {"a": value}});
    for (number, case) in ["patch", "repeated value", "version", "old version", "gone"].into_iter().enumerate() {
        cluster.post(MAPS, config_map("m")).await.ok();
        // A consistent read waits for the cache.
        let old = cluster.get(&path).await.ok();
        cluster.get(MAPS).await.ok();
        // Another API server writes. This runtime has one thread, so the cache does not know before the next request.
        let key = "/registry/configmaps/default/m";
        let stored = cluster.store.get(key.into()).await.unwrap().object.unwrap();
        let text = String::from_utf8(stored.value.to_vec()).unwrap().replace(r#""a":"1""#, r#""a":"2","b":"3""#);
        let written = cluster.store.put(key.into(), text.into(), stored.mod_revision, 0).await.unwrap();
        let Written::Done { revision } = written else { panic!("{written:?}") };
        let mut new = old.clone();
        new["data"] = json!({"a": "4"});
        match number {
            0 => assert_eq!(cluster.merge(&path, merge("4")).await.ok()["data"], json!({"a": "4", "b": "3"})),
            1 => assert_eq!(cluster.merge(&path, merge("1")).await.ok()["data"], json!({"a": "1", "b": "3"})),
            2 => {
                new["metadata"]["resourceVersion"] = revision.to_string().into();
                assert_eq!(cluster.put(&path, new).await.ok()["data"], json!({"a": "4"}));
            }
            3 => {
                // The same text as before, which would otherwise be no write.
                let refused = cluster.put(&path, old).await;
                assert_eq!((refused.code.as_u16(), &refused.body["reason"]), (409, &json!("Conflict")), "{case}");
            }
            _ => {
                cluster.store.delete(key.into(), revision).await.unwrap();
                assert_eq!(cluster.merge(&path, merge("1")).await.code, 404, "{case}");
                continue;
            }
        }
        cluster.delete(&path, json!({})).await.ok();
    }
}

/// The path with an option that changes nothing, and that only the general path takes.
fn general(path: &str) -> String {
    format!("{path}?fieldValidation=Warn")
}

/// Status code and warnings of a request in process.
async fn outcome(component: &Component, method: Method, path: &str, media: &str, body: &str) -> (u16, Vec<String>) {
    let request = Request::builder().method(method).uri(path).header("content-type", media);
    let response = component.0.call(request.body(Bytes::from(body.to_string())).unwrap()).await.unwrap();
    (response.status().as_u16(), warnings(response.headers()))
}

fn warnings(headers: &HeaderMap) -> Vec<String> {
    headers.get_all("warning").iter().map(|warning| warning.to_str().unwrap().to_string()).collect()
}

#[tokio::test]
async fn a_status_in_process_is_checked_like_any_other() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    let replicas = json!({"metadata": {"name": "r"},
        "spec": {"selector": {"app": "web"}, "template": {"metadata": pod("")["metadata"], "spec": pod("")["spec"]}}});
    let controllers = "/api/v1/namespaces/default/replicationcontrollers";
    cluster.post(controllers, replicas).await.ok();
    cluster.post(PODS, pod("p")).await.ok();
    let of_pod = format!("{PODS}/p/status");
    let of_controller = format!("{controllers}/r/status");
    for (path, patch, code, warned) in [
        (&of_pod, r#"{"status":{"qosClass":"Guaranteed"}}"#, 422, 0),
        (&of_pod, r#"{"status":{"podIPs":[{"ip":"none"}]}}"#, 422, 0),
        (&of_pod, r#"{"status":{"colour":"red"}}"#, 200, 1),
        (&of_pod, r#"{"status":{"reason":"a","reason":"b"}}"#, 200, 1),
        (&of_controller, r#"{"status":{"replicas":1,"readyReplicas":2}}"#, 422, 0),
    ] {
        // A consistent read waits for the cache.
        cluster.get(PODS).await.ok();
        let ours = outcome(&component, Method::PATCH, path, "application/merge-patch+json", patch).await;
        let theirs = cluster.send(Method::PATCH, &general(path), "application/merge-patch+json", patch).await;
        assert_eq!(ours, (theirs.code.as_u16(), warnings(&theirs.headers)), "{patch}");
        assert_eq!((ours.0, ours.1.len()), (code, warned), "{patch}");
    }
}

#[tokio::test]
async fn a_status_that_only_the_cache_has_is_written() {
    let cluster = Cluster::new().await.settled().await;
    let component = Component::new(&cluster);
    cluster.post(PODS, pod("p")).await.ok();
    cluster.get(PODS).await.ok();
    // This runtime has one thread, so the cache does not know of the write before the next request.
    let key = "/registry/pods/default/p";
    let stored = cluster.store.get(key.into()).await.unwrap().object.unwrap();
    let text = String::from_utf8(stored.value.to_vec()).unwrap().replace("Pending", "Unknown");
    cluster.store.put(key.into(), text.into(), stored.mod_revision, 0).await.unwrap();
    let patch = json!({"status": {"phase": "Pending"}});
    component.send(Method::PATCH, &format!("{PODS}/p/status"), "application/merge-patch+json", &patch).await;
    assert_eq!(cluster.stored(key).await.unwrap()["status"]["phase"], "Pending");
}

#[tokio::test]
async fn pods_from_one_body_have_their_warnings_and_their_own_token_volumes() {
    let cluster = Cluster::with(Config::default()).await.settled().await;
    cluster.post("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "default"}})).await.ok();
    let component = Component::new(&cluster);
    let mut body = generated();
    body["spec"]["colour"] = json!("red");
    let theirs = cluster.post(PODS, body.clone()).await;
    assert_eq!(warnings(&theirs.headers).len(), 1);
    let mut volumes = std::collections::HashSet::new();
    for _ in 0..4 {
        let ours = outcome(&component, Method::POST, PODS, "application/json", &body.to_string()).await;
        assert_eq!(ours, (201, warnings(&theirs.headers)));
        let created = component.create(&body).await;
        assert_eq!(plain(&created), plain(&theirs.body));
        assert!(volumes.insert(created["spec"]["volumes"][0]["name"].to_string()));
    }
}

#[tokio::test]
async fn a_usual_binding_ends_like_any_other() {
    let times = regex::Regex::new(r"[0-9-]{10}T[0-9:]{8}Z").unwrap();
    let cluster = Cluster::new().await.settled().await;
    for case in ["created", "applied", "terminating"] {
        cluster.post("/api/v1/namespaces", json!({"metadata": {"name": case}})).await.ok();
        let pods = format!("/api/v1/namespaces/{case}/pods");
        for name in ["a", "b"] {
            let path = format!("{pods}/{name}?fieldManager=m");
            let media = "application/apply-patch+yaml";
            match case {
                "applied" => cluster.send(Method::PATCH, &path, media, pod(name).to_string()).await.ok(),
                _ => cluster.post(&pods, pod(name)).await.ok(),
            };
        }
        if case == "terminating" {
            cluster.delete("/api/v1/namespaces/terminating", json!({})).await.ok();
        }
        cluster.get(&pods).await.ok();
        let mut results = Vec::new();
        for (name, path) in [("a", format!("{pods}/a/binding")), ("b", general(&format!("{pods}/b/binding")))] {
            let code = cluster.post(&path, json!({"metadata": {"name": name}, "target": {"name": "n"}})).await.code;
            let bound = plain(&cluster.get(&format!("{pods}/{name}")).await.ok()).to_string();
            results.push((code, times.replace_all(&bound, "").into_owned()));
        }
        assert_eq!(results[0], results[1], "{case}");
    }
}
