//! The gateway as its clients see it, on the model store.

mod access;
mod admission;
mod apply;
mod authorities;
mod beta;
mod bounds;
mod conversion;
mod crud;
mod custom;
mod definitions;
mod deletion;
mod enrollments;
mod features;
mod frequent_writes;
mod guards;
mod lists;
mod managed_fields;
mod outbound;
mod poll;
mod requests;
mod schemas;
mod services;
mod serving;
mod strategies;
mod tokens;
mod upgrade_check;
mod versions;
mod watches;
mod webhooks;
mod wire;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use kelson_tree::{Value, json};
use kelson_wire::kube::Body;
use kelson_wire::model::ModelStore;
use kelson_wire::store::Store;
use tokio::net::TcpSocket;

use crate::Config;
use crate::Gateway;
use crate::User;

/// How long anything in these tests may take.
const DEADLINE: Duration = Duration::from_secs(20);

/// A gateway on an empty model store.
struct Cluster {
    store: ModelStore,
    gateway: Gateway,
}

/// An address that refuses connections while the socket exists: it is bound and does not listen.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// An answer, read whole.
#[derive(Debug)]
struct Reply {
    code: StatusCode,
    headers: HeaderMap,
    body: Value,
    text: Bytes,
}

impl Reply {
    #[track_caller]
    fn ok(self) -> Value {
        assert!(self.code.is_success(), "{} {}", self.code, self.body);
        self.body
    }

    #[track_caller]
    fn fails(self, code: u16, message: &str) -> Value {
        assert_eq!((self.code.as_u16(), self.body["message"].as_str().unwrap_or("")), (code, message), "{}", self.body);
        assert_eq!(self.body["kind"], "Status");
        assert_eq!(self.body["code"], code);
        self.body
    }

    /// As `fails`, for a part of the message.
    #[track_caller]
    fn fails_with(self, code: u16, part: &str) {
        assert_eq!(self.code.as_u16(), code, "{}", self.body);
        assert!(self.body["message"].as_str().is_some_and(|message| message.contains(part)), "{}", self.body);
    }
}

impl Cluster {
    async fn new() -> Cluster {
        Cluster::with(Config::without_controllers()).await
    }

    /// With the defaults of Kubernetes 1.`minor`, and with its beta APIs if they are wanted.
    async fn of_version(minor: u32, has_beta: bool) -> Cluster {
        let features = crate::FeatureGates::new(minor, &[].into()).unwrap();
        let runtime_config = crate::RuntimeConfig::parse(&[("api/beta".into(), has_beta.to_string())].into()).unwrap();
        Cluster::with(Config { version: (1, minor, 0), features, runtime_config, ..Config::without_controllers() })
            .await
    }

    async fn with(config: Config) -> Cluster {
        let store = ModelStore::new();
        let gateway = Gateway::start(Arc::new(store.clone()), config).await.unwrap();
        Cluster { store, gateway }
    }

    /// Waits until the gateway has registered its own API versions, after which it writes nothing more by itself.
    async fn settled(self) -> Cluster {
        let groups = self.get("/apis").await.ok();
        let versions =
            groups["groups"].as_array().unwrap().iter().map(|group| group["versions"].as_array().unwrap().len());
        let wanted = 1 + versions.sum::<usize>();
        let services = "/apis/apiregistration.k8s.io/v1/apiservices";
        poll::until(async || self.get(services).await.ok()["items"].as_array().unwrap().len() == wanted).await;
        self
    }

    /// Another gateway on the same store.
    async fn restart(&self) -> Cluster {
        let store = self.store.clone();
        let gateway = Gateway::start(Arc::new(store.clone()), Config::without_controllers()).await.unwrap();
        Cluster { store, gateway }
    }

    async fn call(&self, request: Request<Bytes>) -> Reply {
        self.handle(&admin(), request).await
    }

    async fn call_as(&self, user: &User, method: Method, path: &str, body: &str) -> Reply {
        self.send_as(user, method, path, "application/json", body).await
    }

    async fn send_as(&self, user: &User, method: Method, path: &str, media: &str, body: &str) -> Reply {
        let request = Request::builder().method(method).uri(path).header("content-type", media);
        self.handle(user, request.body(Bytes::copy_from_slice(body.as_bytes())).unwrap()).await
    }

    /// Posts an empty object with more headers.
    async fn with_headers(&self, user: &User, path: &str, headers: &[(&str, &str)]) -> Reply {
        let request = Request::post(path).header("content-type", "application/json");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        self.handle(user, request.body(Bytes::from_static(b"{}")).unwrap()).await
    }

    async fn handle(&self, user: &User, request: Request<Bytes>) -> Reply {
        let response = tokio::time::timeout(DEADLINE, self.gateway.handle(user, request)).await.unwrap();
        let (parts, body) = response.into_parts();
        let text = tokio::time::timeout(DEADLINE, body.collect()).await.unwrap().unwrap().to_bytes();
        let body = serde_json::from_slice(&text).unwrap_or(Value::Null);
        Reply { code: parts.status, headers: parts.headers, body, text }
    }

    async fn send(&self, method: Method, path: &str, media: &str, body: impl Into<Bytes>) -> Reply {
        let request = Request::builder().method(method).uri(path).header("content-type", media);
        self.call(request.body(body.into()).unwrap()).await
    }

    async fn get(&self, path: &str) -> Reply {
        self.send(Method::GET, path, "", "").await
    }

    async fn get_as(&self, path: &str, accept: &str) -> Reply {
        let request = Request::get(path).header("accept", accept);
        self.call(request.body(Bytes::new()).unwrap()).await
    }

    async fn post(&self, path: &str, body: Value) -> Reply {
        self.send(Method::POST, path, "application/json", body.to_string()).await
    }

    async fn put(&self, path: &str, body: Value) -> Reply {
        self.send(Method::PUT, path, "application/json", body.to_string()).await
    }

    async fn merge(&self, path: &str, body: Value) -> Reply {
        self.send(Method::PATCH, path, "application/merge-patch+json", body.to_string()).await
    }

    async fn delete(&self, path: &str, body: Value) -> Reply {
        self.send(Method::DELETE, path, "application/json", body.to_string()).await
    }

    async fn watch(&self, path: &str) -> Events {
        let user = User::new("admin", &["system:masters"]);
        let request = Request::get(path).body(Bytes::new()).unwrap();
        let response = self.gateway.handle(&user, request).await;
        assert_eq!(response.status(), 200);
        Events { body: response.into_body(), buffer: BytesMut::new() }
    }

    /// What the store holds under a key.
    async fn stored(&self, key: &str) -> Option<Value> {
        let object = self.store.get(Bytes::copy_from_slice(key.as_bytes())).await.unwrap().object?;
        Some(serde_json::from_slice(&object.value).unwrap())
    }
}

fn admin() -> User {
    User::new("admin", &["system:masters", "system:authenticated"])
}

/// An open watch.
struct Events {
    body: Body,
    buffer: BytesMut,
}

impl Events {
    /// The next event, `None` at the end of the watch.
    async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(end + 1);
                return Some(serde_json::from_slice(&line).unwrap());
            }
            let frame = tokio::time::timeout(DEADLINE, self.body.frame()).await.expect("an event in time")?;
            self.buffer.extend_from_slice(&frame.unwrap().into_data().unwrap());
        }
    }

    /// Type, name and resource version of the next event.
    async fn brief(&mut self) -> (String, String) {
        let event = self.next().await.expect("an event");
        let text = |value: &Value| value.as_str().unwrap_or("").to_string();
        (text(&event["type"]), text(&event["object"]["metadata"]["name"]))
    }
}

/// An object of a built-in kind as a list has it.
fn list_item(object: &Value) -> Value {
    let mut fields = object.as_object().unwrap().clone();
    fields.retain(|name, _| name != "apiVersion" && name != "kind");
    fields.into()
}

fn config_map(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "1"}})
}

fn pod(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": "web"}},
        "spec": {"containers": [{"name": "c", "image": "nginx"}]},
    })
}

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const APPLY: &str = "application/apply-patch+yaml";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const PODS: &str = "/api/v1/namespaces/default/pods";
