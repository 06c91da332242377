//! Calls of tests and Jobs to Services.

use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::gateway::{Cluster, condition, quick};
use super::guesses::{GUESSED, job, script, shows, state};
use super::poll;
use crate::{Handle, LogCollector};

const NODE: &str = "node-00000";

impl Cluster {
    async fn service(&self, name: &str, mut spec: Value) {
        spec["ports"] = json!([{"name": "http", "port": 80}, {"name": "other", "port": 81}]);
        let service = json!({"metadata": {"name": name}, "spec": spec});
        self.client.create::<Value>(&Gvr::SERVICES, "default", &service).await.unwrap();
    }

    /// Adds an endpoint for the port 80 of a Service.
    async fn endpoint(&self, service: &str, is_ready: bool) {
        let slice = json!({
            "metadata": {"generateName": "slice-", "labels": {"kubernetes.io/service-name": service}},
            "addressType": "IPv4", "ports": [{"name": "http", "port": 8080}],
            "endpoints": [{"addresses": ["192.0.2.1"], "conditions": {"ready": is_ready}}],
        });
        self.client.create::<Value>(&Gvr::ENDPOINT_SLICES, "default", &slice).await.unwrap();
    }
}

fn log(handle: &Handle, pod: &str) -> String {
    let lines = LogCollector::new(0).collect(handle);
    lines.into_iter().filter(|line| line.source.pod == pod).map(|line| line.text + "\n").collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_fails_if_its_service_cannot_answer_and_is_guessed_otherwise() {
    let cluster = Cluster::new().await;
    for (name, is_ready) in [("up", true), ("down", false)] {
        cluster.service(name, json!({})).await;
        cluster.endpoint(name, is_ready).await;
    }
    cluster.service("headless", json!({"clusterIP": "None"})).await;
    cluster.service("outside", json!({"type": "ExternalName", "externalName": "example.com"})).await;
    let mut aliased = script("wget alias");
    aliased["hostAliases"] = json!([{"ip": "192.0.2.1", "hostnames": ["alias"]}]);
    let mut entry_point = job("curlimages/curl", &[]);
    entry_point["containers"][0]["args"] = json!(["-s", "down"]);

    // `None` stands for a guessed success.
    let cases = [
        (job("busybox", &["wget", "down:80"]), Some(1)),
        (job("probe", &["grpc_health_probe", "-addr=down.default:80"]), Some(2)),
        (entry_point, Some(7)),
        (script("curl missing.default.svc.cluster.local"), Some(6)),
        (script("curl up:81"), Some(7)),
        (script("curl up:82"), Some(7)),
        (script("nc -z headless 5432"), Some(1)),
        (script("curl -s down/api | grep version"), Some(1)),
        (script("curl down >/dev/null; echo reached"), Some(7)),
        (script("BODY=$(curl down); echo reached"), Some(7)),
        (script("test $(curl -w '%{http_code}' down) = 200"), Some(1)),
        (script("if curl down | grep version; then exit 3; fi; ! wget down"), Some(0)),
        (script("for i in 1 2; do wget down && exit 0; done; exit 4"), Some(4)),
        (script("curl -s up.default/api | grep version"), None),
        (script("wget outside; wget example.com; wget localhost:80; wget $HOSTNAME; wget 192.0.2.1"), None),
        (aliased, None),
    ];
    let (handle, stop) = cluster.simulate(quick(1)).await;
    for (index, (spec, _)) in cases.iter().enumerate() {
        cluster.pod(&format!("p{index}"), NODE, spec.clone()).await;
    }

    for (index, (spec, known_code)) in cases.iter().enumerate() {
        let pod = shows(&cluster, &format!("p{index}"), "exitCode").await;
        assert_eq!(state(&pod)["terminated"]["exitCode"], known_code.unwrap_or(0), "{spec}");
        assert_eq!(condition(&pod, GUESSED) == "True", known_code.is_none(), "{spec}");
    }
    assert_eq!(
        log(&handle, "p0"),
        "kelson: cannot connect to down:80: the Service default/down has no ready endpoint\n"
    );
    stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_waits_for_a_service_continues_when_that_has_an_endpoint() {
    let cluster = Cluster::new().await;
    let (handle, stop) = cluster.simulate(quick(1)).await;
    cluster.pod("waits", NODE, script("until nc -z db 80; do echo again; done; echo connected")).await;
    let has_failed = async || Some(log(&handle, "waits")).filter(|log| log.contains("again")).ok_or_else(String::new);
    poll::until("a failed call", has_failed).await;
    assert_ne!(condition(&shows(&cluster, "waits", "\"running\"").await, GUESSED), "True");

    cluster.service("db", json!({})).await;
    cluster.endpoint("db", true).await;
    assert_eq!(condition(&shows(&cluster, "waits", "Succeeded").await, GUESSED), "True");
    let log = log(&handle, "waits");
    assert!(log.contains("default/db does not exist\nagain\n") && log.ends_with("connected\n"), "{log}");
    stop().await;
}
