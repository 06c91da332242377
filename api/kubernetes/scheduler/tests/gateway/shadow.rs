//! The shadow mode beside a running scheduler, with the rights of the ClusterRole in the manual.

use std::sync::Arc;

use bytes::Bytes;
use kelson_kube::User;
use kelson_scheduler::replay::{Method, Shadow, WorkloadReader, built_in_profile, compare};
use kelson_wire::kube::{Body, BoxError, Client, Gvr, Transport};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{DEADLINE, PACE, World, node_of};

const MANUAL: &str = include_str!("../../../../../docs/reference/replay.md");
const BINDINGS: Gvr = Gvr { resource: "clusterrolebindings", kind: "ClusterRoleBinding", ..Gvr::CLUSTER_ROLES };

/// Notes the method of each request.
struct Logged {
    inner: Arc<dyn Transport>,
    methods: Mutex<Vec<http::Method>>,
}

#[async_trait::async_trait]
impl Transport for Logged {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        self.methods.lock().push(request.method().clone());
        self.inner.call(request).await
    }
}

async fn grant_role(world: &World) {
    let text = MANUAL.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let role: Value = kelson_common::yaml::decode(text.as_bytes()).unwrap();
    assert!(role["rules"].as_array().unwrap().iter().all(|rule| rule["verbs"] == json!(["get", "list", "watch"])));
    let binding = json!({
        "apiVersion": BINDINGS.api_version(), "kind": BINDINGS.kind, "metadata": {"name": "reader"},
        "roleRef": {"apiGroup": BINDINGS.group, "kind": "ClusterRole", "name": role["metadata"]["name"]},
        "subjects": [{"kind": "User", "name": "reader"}],
    });
    let _: Value = world.client.create(&Gvr::CLUSTER_ROLES, "", &role).await.unwrap();
    let _: Value = world.client.create(&BINDINGS, "", &binding).await.unwrap();
}

#[tokio::test]
async fn a_shadow_only_reads_and_shows_where_a_pod_would_have_run() {
    let world = World::new().await;
    let inner = world.gateway.transport(User::new("reader", &["system:authenticated"]));
    let logged = Arc::new(Logged { inner, methods: Mutex::default() });
    let start = || Shadow::start(Client::new(logged.clone(), "shadow"), WorkloadReader::default());
    let refusal = start().await.err().unwrap();
    assert!(refusal.contains("has to list and watch nodes"), "{refusal}");

    world.node("n", 2000, json!({})).await;
    world.pod("resident", 1000, json!({"nodeName": "n"})).await;
    world.pod("foreign", 500, json!({"schedulerName": "absent"})).await;
    grant_role(&world).await;
    let mut pace = tokio::time::interval(PACE);
    let reader = Client::new(logged.clone(), "test");
    let granted = async {
        while reader.get::<Value>(&Gvr::NODES, "", "n").await.is_err() {
            pace.tick().await;
        }
    };
    tokio::time::timeout(DEADLINE, granted).await.unwrap();

    let shadow = start().await.unwrap();
    world.pod("late", 1000, json!({})).await;
    let scheduler = world.start();
    world.until("a binding", |pods| node_of(&pods["late"]) == "n" && shadow.bindings() == 1).await;
    scheduler.stop().await;
    let workload = shadow.finish(&|_| None).unwrap();

    let profiles = [("default".into(), built_in_profile("default").unwrap())];
    let report = compare(&workload, &profiles, Method::Timeline { speedup: 1.0 }, &[1], &mut |_| {}).unwrap();
    let nodes = |profile: usize| {
        let pods = &report.profiles[profile].runs[0].shadow.as_ref().unwrap().placements;
        Vec::from_iter(pods.iter().map(|pod| (pod.pod.as_str(), pod.node.as_deref())))
    };
    assert_eq!(nodes(0), [("default/foreign", None), ("default/late", Some("n"))]);
    assert_eq!(nodes(1), [("default/foreign", Some("n")), ("default/late", None)]);
    assert_eq!(report.notes, [""; 0], "the role allows all that a shadow reads");
    assert!(logged.methods.lock().iter().all(|method| method == http::Method::GET));
}
