//! A gateway on a store in memory that takes the requests of a fuzzer, and the properties of its responses.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::mem::ManuallyDrop;
use std::sync::{Arc, Once};

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use kelson_tree::{Value, json};
use kelson_wire::model::ModelStore;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::runtime::{Builder, Runtime};

use super::choices::Choices;
use super::objects::{self, NAME};
use super::requests::{self, ACCEPTS};
use crate::registry::Resource;
use crate::{Config, Gateway, User};

/// Inputs for one gateway. A start takes as long as many inputs, and the store keeps its history.
const INPUTS: usize = 500;
/// Requests of one input at most.
const MAX_REQUESTS: usize = 12;
/// Messages with the code 500 that are no faults: those of Kubernetes for some malformed writes, and that of a gateway
/// that cannot call kubelets.
const EXPECTED: [&str; 13] = [
    "cannot merge lists without merge key",
    "does not contain declared merge key",
    "expected a []interface {}",
    "failed to convert new object",
    "failed to create typed patch object",
    "list element types are not identical",
    "merging lists cannot yet be specified",
    "no credentials for kubelets",
    "resourceVersion should not be set",
    "the scale of a custom resource cannot be applied",
    "the spec replicas field",
    "The order in patch list",
    "unknown patch type",
];
/// Kubernetes returns the field errors of a Binding with the code 500.
const EXPECTED_FOR_BINDINGS: [&str; 6] = [
    "metadata.annotations: Invalid value",
    "metadata.annotations: Too long",
    "metadata.labels: Invalid value",
    "target.kind: Unsupported value",
    "target.name: Invalid value",
    "target.name: Required value",
];

thread_local! {
    /// The runtime has one thread, so each task of the gateway runs on this one.
    static RUNNING: RefCell<Option<ManuallyDrop<(Cluster, Runtime)>>> = const { RefCell::new(None) };
    /// Panics on this thread, also those that the gateway or the runtime catches.
    static PANICS: Cell<usize> = const { Cell::new(0) };
}

struct Cluster {
    gateway: Gateway,
    resources: Vec<Arc<Resource>>,
    inputs: usize,
    /// The requests of this input, for the report of a failure.
    sent: Vec<String>,
}

/// Sends the requests of one input, and deletes what they have stored.
pub fn run(choices: &mut Choices<'_>) {
    static COUNT_PANICS: Once = Once::new();
    COUNT_PANICS.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            previous(panic);
        }));
    });
    PANICS.set(0);
    let (mut cluster, runtime) = RUNNING.take().map(ManuallyDrop::into_inner).unwrap_or_else(|| {
        let runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
        (runtime.block_on(Cluster::start()), runtime)
    });
    runtime.block_on(cluster.exercise(choices));
    if cluster.inputs < INPUTS {
        // The end of a thread may destroy the state of the runtime first, so the last gateway is never dropped.
        RUNNING.set(Some(ManuallyDrop::new((cluster, runtime))));
    }
}

impl Cluster {
    async fn start() -> Cluster {
        let gateway = Gateway::start(Arc::new(ModelStore::new()), Config::without_controllers()).await;
        let mut cluster =
            Cluster { gateway: gateway.expect("a start"), resources: Vec::new(), inputs: 0, sent: Vec::new() };
        let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let (code, created) = cluster.send(Method::POST, definitions, &objects::definition()).await;
        cluster.expect(code == StatusCode::CREATED, &created);
        let mut resources: Vec<_> =
            cluster.gateway.0.cluster.catalog.load().served().map(|one| one.resource.clone()).collect();
        resources.sort_by_key(|resource| requests::collection(resource));
        // These have the most code of their own.
        let frequent = resources.iter().filter(|resource| matches!(resource.kind.as_str(), "Pod" | "Thing"));
        let frequent: Vec<_> = frequent.cycle().take(24).cloned().collect();
        cluster.resources = [frequent, resources].concat();
        cluster
    }

    #[track_caller]
    fn expect(&self, holds: bool, response: &[u8]) {
        let response = String::from_utf8_lossy(response);
        assert!(holds && PANICS.get() == 0, "the response {response:.1000}\nafter\n{}", self.sent.join("\n"));
    }

    async fn call(&mut self, request: Request<Bytes>, in_process: bool) -> (StatusCode, Bytes) {
        let body = String::from_utf8_lossy(request.body());
        self.sent.push(format!("{} {} {:?} {body:.3000}", request.method(), request.uri(), request.headers()));
        let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
        let is_binding = request.uri().path().contains("/binding");
        let user = User::new("admin", &["system:masters", "system:authenticated"]);
        let response = match in_process {
            true => self.gateway.transport(user).call(request).await.expect("a response"),
            false => self.gateway.handle(&user, request).await,
        };
        let code = response.status();
        let body = match is_watch && code.is_success() {
            true => Bytes::new(),
            false => response.into_body().collect().await.expect("a whole body").to_bytes(),
        };
        let has_any = |messages: &[&str]| messages.iter().any(|text| String::from_utf8_lossy(&body).contains(text));
        let is_expected = || has_any(&EXPECTED) || is_binding && has_any(&EXPECTED_FOR_BINDINGS);
        self.expect(code != StatusCode::INTERNAL_SERVER_ERROR || is_expected(), &body);
        (code, body)
    }

    async fn send(&mut self, method: Method, path: &str, body: &Value) -> (StatusCode, Bytes) {
        let media = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header("content-type", media);
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        self.call(request.body(body).expect("a valid request"), false).await
    }

    /// An object or a list; null if there is none.
    async fn get(&mut self, path: &str) -> Value {
        let (code, body) = self.send(Method::GET, path, &Value::Null).await;
        let value = serde_json::from_slice(&body);
        self.expect(code == StatusCode::NOT_FOUND || code == StatusCode::OK && value.is_ok(), &body);
        value.ok().filter(|_| code == StatusCode::OK).unwrap_or_default()
    }

    async fn names(&mut self, collection: &str) -> BTreeSet<String> {
        let list = self.get(collection).await;
        let items = list["items"].as_array().into_iter().flatten();
        items.filter_map(|item| item["metadata"]["name"].as_str()).map(String::from).collect()
    }

    async fn exercise(&mut self, choices: &mut Choices<'_>) {
        self.inputs += 1;
        self.sent.clear();
        let resource = choices.pick(&self.resources).clone();
        let collection = requests::collection(&resource);
        let is_stored = !resource.unstored && !requests::names_servers(&resource);
        let before = if is_stored { self.names(&collection).await } else { BTreeSet::new() };
        if !choices.one_in(4) {
            self.call(requests::first(&resource), false).await;
        }
        for _ in 0..MAX_REQUESTS {
            if choices.0.is_empty() {
                break;
            }
            let current = if is_stored { self.get(&format!("{collection}/{NAME}")).await } else { Value::Null };
            let request = requests::next(choices, &resource, &current);
            self.call(request, choices.one_in(3)).await;
        }
        if is_stored {
            for name in self.names(&collection).await.difference(&before) {
                let path = format!("{collection}/{}", utf8_percent_encode(name, NON_ALPHANUMERIC));
                self.read_in_every_form(&path).await;
                self.delete(&resource, &path).await;
            }
        }
    }

    async fn read_in_every_form(&mut self, path: &str) {
        for accept in ACCEPTS {
            let request = Request::get(path).header("accept", accept).body(Bytes::new()).expect("a valid request");
            let (code, body) = self.call(request, false).await;
            self.expect(code == StatusCode::OK, &body);
        }
    }

    /// Deletes an object, and removes its finalizers as their controllers would.
    async fn delete(&mut self, resource: &Resource, path: &str) {
        let options = json!({"gracePeriodSeconds": 0, "propagationPolicy": "Background"});
        let (code, body) = self.send(Method::DELETE, path, &options).await;
        self.expect(code.is_success(), &body);
        let (_, mut last) = self.send(Method::PATCH, path, &json!({"metadata": {"finalizers": null}})).await;
        let mut left = self.get(path).await;
        if resource.is("", "namespaces") && left.is_object() {
            left["spec"] = json!({});
            (_, last) = self.send(Method::PUT, &format!("{path}/finalize"), &left).await;
            left = self.get(path).await;
        }
        self.expect(left.is_null(), &last);
    }
}
