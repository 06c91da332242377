//! An API server in this process, and a portal for it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body_util::BodyExt;
use kelson_kube::{Gateway, User};
use kelson_portal::{Config, Portal, StoreAccess, StoreFacts};
use kelson_wire::kube::{Body, BoxError, Kubeconfig, Transport, full};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::port::Port;
use super::region::RoundPrices;

/// A cluster without controllers: each test writes the status of its objects itself.
pub struct Cluster {
    user: Arc<LimitedUser>,
    gateway: Gateway,
    store: ModelStore,
    port: Port,
}

/// A user that may lose the right to read pods, as a role binding is removed.
struct LimitedUser {
    transport: Arc<dyn Transport>,
    is_limited: AtomicBool,
}

#[async_trait::async_trait]
impl Transport for LimitedUser {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        if self.is_limited.load(Ordering::Relaxed) && request.uri().path().contains("/pods") {
            let message =
                r#"pods is forbidden: User "ada" cannot list resource "pods" in API group "" at the cluster scope"#;
            let status =
                json!({"kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403, "message": message});
            return Ok(Response::builder().status(403).body(full(status.to_string()))?);
        }
        self.transport.call(request).await
    }
}

impl Cluster {
    pub async fn start() -> Cluster {
        let store = ModelStore::new();
        let gateway =
            Gateway::start(Arc::new(store.clone()), kelson_kube::Config::without_controllers()).await.unwrap();
        let transport = gateway.transport(User::new("ada", &["system:masters", "system:authenticated"]));
        Cluster {
            gateway,
            store,
            port: Port::new(),
            user: Arc::new(LimitedUser { transport, is_limited: AtomicBool::new(false) }),
        }
    }

    /// Takes away the right to read pods.
    pub fn limit(&self) {
        self.user.is_limited.store(true, Ordering::Relaxed);
    }

    pub async fn send(&self, method: Method, path: &str, body: Value) -> Value {
        let request = Request::builder().method(&method).uri(path).header(header::CONTENT_TYPE, "application/json");
        let answer = self.user.call(request.body(body.to_string().into()).unwrap()).await.unwrap();
        let status = answer.status();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        assert!(status.is_success(), "{method} {path}: {}", String::from_utf8_lossy(&body));
        serde_json::from_slice(&body).unwrap()
    }

    /// Creates a pod in the state that the kubelet would report.
    pub async fn pod(&self, name: &str, status: Value) {
        let spec = json!({"containers": [{"name": "app", "image": "app:1"}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec});
        let mut pod = self.send(Method::POST, "/api/v1/namespaces/default/pods", pod).await;
        pod["status"] = status;
        self.send(Method::PUT, &format!("/api/v1/namespaces/default/pods/{name}/status"), pod).await;
    }

    /// Creates a ready node with 4 CPUs, or makes it take no new pods.
    pub async fn node(&self, name: &str, is_cordoned: bool) {
        let labels = json!({"agentpool": "pool", "node.kubernetes.io/instance-type": "Standard_D4ds_v5"});
        let path = "/api/v1/nodes";
        let metadata = json!({"name": name, "labels": labels});
        if is_cordoned {
            let mut node = self.send(Method::GET, &format!("{path}/{name}"), Value::Null).await;
            node["spec"]["unschedulable"] = true.into();
            self.send(Method::PUT, &format!("{path}/{name}"), node).await;
            return;
        }
        let mut node =
            self.send(Method::POST, path, json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})).await;
        let room = json!({"cpu": "4", "memory": "16Gi", "pods": "110"});
        let ready = json!({"type": "Ready", "status": "True", "reason": "KubeletReady", "message": ""});
        node["status"] = json!({"allocatable": room, "capacity": room, "conditions": [ready]});
        self.send(Method::PUT, &format!("{path}/{name}/status"), node).await;
    }

    /// Serves a portal until the handle is aborted; returns the link that signs in.
    pub fn portal(&self) -> (String, SocketAddr, JoinHandle<()>) {
        self.portal_for("ada", self.user.clone())
    }

    /// The same for a user with the rights that RBAC gives this name.
    pub fn portal_of(&self, name: &str) -> (String, SocketAddr, JoinHandle<()>) {
        self.portal_for(name, self.gateway.transport(User::new(name, &["system:authenticated"])))
    }

    fn portal_for(&self, name: &str, user: Arc<dyn Transport>) -> (String, SocketAddr, JoinHandle<()>) {
        let config = Config {
            cluster: "test".into(),
            api: Kubeconfig::default(),
            region: None,
            explain: None,
            prices: Some(Arc::new(RoundPrices)),
            assets: None,
        };
        let portal = Portal::new(config);
        let access =
            StoreAccess { store: Arc::new(self.store.clone()), facts: Arc::new(StoreFacts::default), logs: None };
        let address = self.port.address();
        let link = format!("http://{address}{}", portal.sign_in_link(name, user, Some(access)));
        (link, address, self.port.serve(portal))
    }
}

/// Status of a pod that runs.
pub fn running() -> Value {
    let container = json!({"name": "app", "image": "app:1", "imageID": "", "ready": true, "restartCount": 0, "state": {"running": {}}});
    json!({"phase": "Running", "containerStatuses": [container], "conditions": [{"type": "Ready", "status": "True"}]})
}

/// Status of a pod that crashes again and again.
pub fn crashing(message: &str) -> Value {
    let ended = json!({"exitCode": 1, "reason": "Error", "message": message});
    let container = json!({"name": "app", "image": "app:1", "imageID": "", "ready": false, "restartCount": 7,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": ended}});
    json!({"phase": "Running", "containerStatuses": [container], "conditions": [{"type": "Ready", "status": "False"}]})
}
