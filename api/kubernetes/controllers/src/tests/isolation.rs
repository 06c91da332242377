//! A panic for one object, or a resource that cannot be listed, does not affect the others.

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Transport};
use kelson_wire::panics;
use parking_lot::Mutex;

use super::*;
use crate::controller::Queued;
use crate::view::PartialObject;

/// Records its runs, and panics for the key `default/bad`.
struct FaultyController {
    queue: WorkQueue,
    runs: Mutex<Vec<(String, Instant)>>,
}

impl FaultyController {
    fn runs_of(&self, key: &str) -> Vec<Instant> {
        self.runs.lock().iter().filter(|(each, _)| each == key).map(|(_, at)| *at).collect()
    }
}

queued!(FaultyController, "faulty controller");

impl Controller for FaultyController {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        self.runs.lock().push((key.to_string(), Instant::now()));
        assert_ne!(&**key, "default/bad");
        Ok(None)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_in_a_handler_or_a_run_skips_one_object() {
    let client = api_server().await;
    let controller = Arc::new(FaultyController { queue: WorkQueue::new(Duration::ZERO), runs: Mutex::default() });
    let informer = Informer::<PartialObject>::new(Gvr::SECRETS);
    let queued = controller.clone();
    informer.on_change(|delta| assert_ne!(&*delta.latest().metadata.name, "bad"));
    informer.on_change(move |delta| queued.queue.add(delta.latest().metadata.key().into()));
    let mut tasks = JoinSet::new();
    start(controller.clone(), 1, &mut tasks, &CancellationToken::new());
    tasks.spawn(informer.run(client.clone()));
    for name in ["bad", "good"] {
        create(&client, &Gvr::SECRETS, json!({"metadata": {"name": name}})).await;
    }
    let attempts = poll::until("a second attempt", async || {
        let bad = controller.runs_of("default/bad");
        let good = controller.runs_of("default/good");
        if bad.len() >= 2 && good.len() == 1 { Ok(bad) } else { Err((bad, good)) }
    })
    .await;
    assert!(attempts[1] - attempts[0] >= Duration::from_secs(1), "the object has a backoff");
    assert!(panics::count(FaultyController::NAME) >= 1);
    assert!(crate::metrics().contains("kelson_panics_total{component=\"informer\"}"));
}

/// Fails all requests for Secrets and Services, as an API server does that cannot decode one of each.
struct Unlistable(Arc<dyn Transport>);

#[async_trait::async_trait]
impl Transport for Unlistable {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        if ["/api/v1/secrets", "/api/v1/services"].contains(&request.uri().path()) {
            return Ok(http::Response::builder().status(500).body(kelson_wire::kube::full("{}"))?);
        }
        self.0.call(request).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resource_that_cannot_be_listed_holds_back_only_its_readers() {
    let gateway =
        Gateway::start(Arc::new(ModelStore::new()), kelson_kube::Config::without_controllers()).await.unwrap();
    let transport = Unlistable(gateway.transport(User::new("controllers", &["system:masters"])));
    let cluster = Cluster::on(Client::new(Arc::new(transport), "test"), 1, Config::default()).await;
    cluster.create(&Gvr::DEPLOYMENTS, deployment(2)).await;
    cluster.until(&Gvr::DEPLOYMENTS, "web", |found| is_rolled_out(found, 2)).await;
}
