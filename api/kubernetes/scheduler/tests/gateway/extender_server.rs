//! An HTTP server that answers as an extender, and a scheduler that is configured by a file.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use http_body_util::BodyExt;
use kelson_kube::pki::ServerTls;
use kelson_scheduler::{Settings, configuration};
use kelson_wire::kube::{Body, full};
use kelson_wire::serve::{ConnectionLimits, ResponseFuture};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{Running, World};

pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<(String, Value)>>>,
}

impl Server {
    /// `answer` gets the verb and the arguments. A number as its result is a status code. With `tls`, clients need a
    /// certificate.
    pub async fn start<F: Future<Output = Value> + Send + 'static>(
        tls: Option<ServerTls>,
        answer: impl Fn(&str, Value) -> F + Send + Sync + 'static,
    ) -> Server {
        Server::serve(tls, Arc::new(move |verb, arguments| answer(verb, arguments).boxed())).await
    }

    /// A server without TLS that answers at once.
    pub async fn plain(answer: impl Fn(&str, Value) -> Value + Send + Sync + 'static) -> Server {
        Server::start(None, move |verb, arguments| std::future::ready(answer(verb, arguments))).await
    }

    async fn serve(tls: Option<ServerTls>, answer: Handler) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let server =
            Server { url: format!("{scheme}://{}/v1/", listener.local_addr().unwrap()), requests: Arc::default() };
        let requests = server.requests.clone();
        let service = move |request: http::Request<Body>| -> ResponseFuture {
            let requests = requests.clone();
            let answer = answer.clone();
            Box::pin(async move {
                assert_eq!(request.headers()["content-type"], "application/json");
                let verb = request.uri().path().strip_prefix("/v1/").unwrap().to_string();
                let arguments: Value = serde_json::from_slice(&request.collect().await.unwrap().to_bytes()).unwrap();
                requests.lock().push((verb.clone(), arguments.clone()));
                // Like a handler in Go, the work outlives its connection.
                let result = tokio::spawn(answer(&verb, arguments)).await.unwrap_or_default();
                let status = result.as_u64().unwrap_or(200) as u16;
                let body = result.as_str().map_or_else(|| result.to_string(), String::from);
                http::Response::builder().status(status).body(full(body)).unwrap()
            })
        };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let limits = ConnectionLimits::default();
                let Some(tls) = &tls else {
                    tokio::spawn(limits.serve_http1(stream, service.clone(), CancellationToken::new()));
                    continue;
                };
                if let Ok((stream, Some(_))) = tls.accept(stream).await {
                    tokio::spawn(limits.serve_http1(stream, service.clone(), CancellationToken::new()));
                }
            }
        });
        server
    }

    /// The arguments of the requests for a verb so far.
    pub fn requests(&self, verb: &str) -> Vec<Value> {
        self.requests.lock().iter().filter(|(have, _)| have == verb).map(|(_, sent)| sent.clone()).collect()
    }

    /// Its entry in `extenders`, with these verbs and further fields.
    pub fn entry(&self, verbs: &[&str], more: Value) -> Value {
        let mut entry = json!({"urlPrefix": self.url, "nodeCacheCapable": true, "httpTimeout": "5m"});
        verbs.iter().for_each(|verb| entry[format!("{verb}Verb")] = json!(verb));
        entry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        entry
    }
}

type Handler = Arc<dyn Fn(&str, Value) -> futures_util::future::BoxFuture<'static, Value> + Send + Sync>;

/// The settings of a file with these fields, and short backoffs.
pub fn settings(mut file: Value) -> Settings {
    file["apiVersion"] = configuration::VERSION.into();
    file["kind"] = "KubeSchedulerConfiguration".into();
    let (file, extensions) = configuration::read_extended(file, |_| Ok(Duration::ZERO)).unwrap();
    let mut settings = Settings::from_file(&file, extensions);
    settings.config.waits.initial_backoff = 20;
    settings.config.waits.max_backoff = 200;
    settings
}

pub fn start(world: &World, settings: Settings) -> Running {
    let metrics = settings.new_metrics();
    let shutdown = CancellationToken::new();
    let running = kelson_scheduler::run_configured(world.client.clone(), settings, metrics.clone(), shutdown.clone());
    Running { metrics, shutdown, task: tokio::spawn(running) }
}
