//! `kelson replay` on files and on a cluster, and the plugin `GPUPacking` in a running scheduler.

use std::path::Path;
use std::process::Command;

use kelson_wire::kube::{Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::world::{self, World, pod};
use crate::cluster::{KELSON, START};
use crate::poll;

const REPLAY_PAGE: &str = include_str!("../../docs/reference/replay.md");
const PACKING_PAGE: &str = include_str!("../../docs/reference/packing.md");

fn first_example(page: &str) -> &str {
    page.split("```").nth(1).and_then(|block| block.split_once('\n')).expect("a block of code").1
}

/// Runs a script in a folder. Returns its standard output, or its standard error if it fails.
fn shell(folder: &Path, script: &str) -> Result<String, String> {
    let mut command = Command::new("sh");
    command.args(["-ec", &format!("kelson() {{ \"$0\" \"$@\"; }}\n{script}"), KELSON]).current_dir(folder);
    let output = command.output().expect("a shell");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn the_example_of_the_manual_runs_and_names_stay_text() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let run = |script: &str| shell(folder.path(), script);
    let words = run(first_example(REPLAY_PAGE)).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("9-64 GPUs 7.5 h / 7.5 h 0 s / 0 s"), "{words}");

    std::fs::write(folder.path().join("<i>.yaml"), first_example(PACKING_PAGE)).expect("a file");
    std::fs::write(folder.path().join("odd.csv"), "arrival,duration,queue,<i>\n0,1h,<i>\u{1b},x\n").expect("a file");
    assert!(!run("kelson replay nodes.csv odd.csv -p '<i>.yaml' --plot odd.html").unwrap().contains('\u{1b}'));
    let page = run("cat odd.html").unwrap();
    assert!(page.contains("<polyline") && page.contains("&lt;i&gt;") && !page.contains("<i>") && !page.contains("NaN"));

    let fill = "kelson replay nodes.csv jobs.csv --fill 130 --seeds 3 -o json";
    assert_eq!(run(fill).unwrap(), run(fill).unwrap());
    assert!(run("kelson replay jobs.csv").unwrap_err().contains("no nodes: add"));
    assert!(run("kelson replay nodes.csv jobs.csv -p pack").unwrap_err().contains("neither a file nor one of default"));
}

#[test]
fn a_cluster_is_packed_explained_and_replayed() {
    let world = World::start();
    let client = &world.client;
    world.runtime.block_on(async {
        world::create_nodes(client, 3, "8").await;
        let gpus = json!({"status": {"allocatable": {"nvidia.com/gpu": "4"}}});
        for node in ["node-0", "node-1", "node-2"] {
            client
                .patch::<IgnoredAny>(&Gvr::NODES, "", node, "status", PatchKind::Merge, &gpus)
                .await
                .expect("patched");
            let container =
                json!({"name": "c", "image": "i", "resources": {"limits": {"cpu": "1", "nvidia.com/gpu": "1"}}});
            let pod = pod(&node.replace("node", "pod"), json!({}), json!({"containers": [container]}));
            client.create::<IgnoredAny>(&Gvr::PODS, "default", &pod).await.expect("created");
        }
    });
    let config = world.server.path("pki/packing.yaml");
    std::fs::write(&config, first_example(PACKING_PAGE)).expect("a file");
    let kubeconfig = world.server.path("pki/scheduler.kubeconfig");
    let mut scheduler = world::scheduler(&kubeconfig, &["--config", config.to_str().expect("text")]);
    scheduler.wait_until_ready(START);

    let kelson = |arguments: &str| -> Value {
        let script = format!("kelson {arguments} -o json --kubeconfig admin.kubeconfig");
        serde_json::from_str(&shell(&world.server.path("pki"), &script).unwrap()).expect("JSON")
    };
    let explained = ["pod-0", "pod-1", "pod-2"].map(|name| {
        poll::until("the pod is bound", 60, || {
            let explained = kelson(&format!("explain pod {name} --scheduler-config packing.yaml"));
            if explained["node"].is_string() { Ok(explained) } else { Err(explained) }
        })
    });
    let best = &explained[2]["nodes"][0];
    assert!(explained.iter().all(|pod| pod["node"] == best["node"]), "{explained:?}");
    assert!(best["scores"].as_array().unwrap().contains(&json!({"plugin": "GPUPacking", "score": 100, "weight": 2})));

    let report = kelson("replay --gpu-price 2");
    let costs = [0, 1].map(|profile| report["profiles"][profile]["runs"][0]["finalHourlyCost"].as_f64());
    assert_eq!(costs, [Some(24.0), Some(8.0)], "{report}");
}
