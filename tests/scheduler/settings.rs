//! The scheduler's configuration in `kelson dev`.

use std::process::Command;

use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::world;
use crate::cluster::{Cluster, KELSON, START};
use crate::poll;

const CONFIGURATION: &str = "
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- schedulerName: own
  plugins: {score: {enabled: [{name: ImageLocality, weight: 77}]}}
";

#[test]
fn a_profile_of_kelson_dev_schedules_reports_and_is_explained() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, CONFIGURATION).expect("written");
    let cluster = Cluster::dev(1, &["--scheduler-config", &file.path().display().to_string()]);
    let client = world::client(&cluster.kubeconfig);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let pod = world::pod("p", json!({}), json!({"schedulerName": "own"}));
    runtime.block_on(client.create::<Value>(&Gvr::PODS, "default", &pod)).expect("created");

    poll::until("the event of the profile", START, || {
        let events = client.get_path::<Value>("/api/v1/events", &[("fieldSelector", "reason=Scheduled")]);
        let events = runtime.block_on(events).expect("events");
        if events["items"][0]["reportingComponent"] == "own" { Ok(()) } else { Err(events.to_string()) }
    });
    let explain = |name: &str| {
        let output =
            Command::new(KELSON).args(["explain", "pod", name, "--kubeconfig"]).arg(&cluster.kubeconfig).output();
        format!("{output:?}")
    };
    poll::until("the weight of the profile", START, || {
        let text = explain("p");
        if text.contains("ImageLocality x77") { Ok(()) } else { Err(text) }
    });
    assert!(!explain("p").contains("no known profile"));

    let foreign = world::pod("foreign", json!({}), json!({"schedulerName": "other"}));
    runtime.block_on(client.create::<Value>(&Gvr::PODS, "default", &foreign)).expect("created");
    let text = explain("foreign");
    for part in ["scheduler other has no known profile, so these results are those of own", "ImageLocality x77"] {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}
