//! Redeploys a stack of the release 3b11171f. `earlier/objects.json` is what it made of `earlier/compose.yaml`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kelson_commands::stack::apply::KINDS;
use kelson_wire::kube::Gvr;
use serde_json::Value;

use super::{deploy, stack};
use crate::cluster::Cluster;

const COMPOSE: &str = include_str!("earlier/compose.yaml");

fn earlier_stack() -> Cluster {
    let cluster = Cluster::dev(0, &[]);
    // kubectl would rewrite the annotation.
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = crate::scheduler::world::client(&cluster.kubeconfig);
        let objects: Vec<Value> = serde_json::from_str(include_str!("earlier/objects.json")).expect("JSON");
        for mut object in objects {
            let applied = object.to_string();
            object["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = applied.into();
            let gvr = KINDS.iter().find(|gvr| object["kind"] == gvr.kind).unwrap_or(&Gvr::NAMESPACES);
            client.create::<Value>(gvr, if gvr.namespaced { "shop" } else { "" }, &object).await.expect("an object");
        }
    });

    let folder = cluster.folder.path();
    fs::create_dir(folder.join("site")).expect("a folder");
    fs::write(folder.join("site/index.html"), "hello\n").expect("a file");
    fs::set_permissions(folder.join("site/index.html"), fs::Permissions::from_mode(0o644)).expect("a mode");
    fs::write(folder.join("variables"), "PASSWORD=pa$word").expect("a file");
    cluster
}

#[test]
fn services_of_an_earlier_release_keep_their_pods_until_they_change() {
    let cluster = earlier_stack();
    let file = cluster.folder.path().join("compose.yaml");
    let lines: Vec<&str> = COMPOSE.lines().filter(|line| !line.contains("{image: a,")).collect();
    let unchanged = lines.join("\n");
    let new_config = unchanged.replace("a=1", "a=2");
    let new_image = new_config.replace("seed:1", "seed:2");
    for (text, job, web) in [
        (unchanged, "unchanged", "unchanged"),
        (new_config, "unchanged", "configured"),
        (new_image, "replaced", "unchanged"),
    ] {
        let printed = deploy(&cluster, &file, &text, &[]);
        for line in [format!("job/seed {job}"), format!("deployment/web {web}"), "secret/key unchanged".into()] {
            assert!(printed.contains(&line) && !printed.contains(" deleted\n"), "{line}\n{printed}");
        }
    }
}

#[test]
fn a_harmful_change_of_meaning_needs_consent() {
    let cluster = earlier_stack();
    let file = cluster.folder.path().join("compose.yaml");
    fs::write(&file, COMPOSE).expect("a Compose file");
    fs::set_permissions(file.with_file_name("site/index.html"), fs::Permissions::from_mode(0o600)).expect("a mode");
    let error = stack(&cluster, &["deploy", "-c", &file.display().to_string(), "shop"]).expect_err("refused");
    for risk in ["limited: it would run", "cache: its anonymous", "of PASSWORD", "/part would", "/site would"] {
        assert!(error.contains(risk) && !error.contains("configured"), "{risk}\n{error}");
    }
    assert!(deploy(&cluster, &file, COMPOSE, &["--migrate"]).contains("job/limited replaced"));
    assert!(deploy(&cluster, &file, COMPOSE, &[]).contains("job/limited unchanged"));
}
