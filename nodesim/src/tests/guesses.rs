//! Guessed results, the settings of the simulation, and the kubelet's checks of a spec.

use kelson_wire::kube::{Gvr, ListParams};
use serde_json::{Value, json};

use super::gateway::{Cluster, condition, quick};
use super::poll;
use crate::{LogCollector, simulation_config_map};

const NODE: &str = "node-00000";
pub(super) const GUESSED: &str = "kelson.dev/Guessed";

pub(super) fn job(image: &str, command: &[&str]) -> Value {
    json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": image, "command": command}]})
}

pub(super) fn script(text: &str) -> Value {
    job("busybox", &["sh", "-ec", text])
}

pub(super) fn state(pod: &Value) -> &Value {
    &pod["status"]["containerStatuses"][0]["state"]
}

async fn configure(cluster: &Cluster, map: &Value) {
    let _ = cluster.client.delete(&Gvr::CONFIG_MAPS, "kube-system", "kelson-simulation", &json!({})).await;
    cluster.client.create::<Value>(&Gvr::CONFIG_MAPS, "kube-system", map).await.unwrap();
}

pub(super) async fn shows(cluster: &Cluster, name: &str, text: &str) -> Value {
    cluster.wait(name, text, |pod| pod["status"].to_string().contains(text)).await
}

#[tokio::test]
async fn a_guess_shows_in_status_and_log_and_the_strict_setting_fails_it() {
    let cases = [
        (job("python", &["python", "-c", "raise SystemExit(3)"]), Some("`python`")),
        (job("busybox", &["wget", "http://example.com"]), Some("`wget`")),
        (job("example.com/app", &[]), Some("the entry point")),
        (job("redis", &["redis-cli", "ping"]), Some("`redis-cli`")),
        (script("echo a; nc -z db.example 1; echo b"), Some("`nc`")),
        (script("test $(curl -w '%{http_code}' example.com) = 200"), Some("`curl`")),
        (script("test -f /etc/app.conf"), Some("`test`")),
        (script("false; echo on"), Some("`set -e`")),
        (script("P=hunter2; $P"), Some("`$...`")),
        (script("touch /tmp/a; test -f /tmp/a || curl web; false || exit 3"), None),
        (job("nginx", &["nginx", "-g", "daemon off;"]), None),
        (job("pause", &[]), None),
    ];
    for is_strict in [false, true] {
        let cluster = Cluster::new().await;
        configure(&cluster, &simulation_config_map(&json!({"strict": is_strict})).unwrap()).await;
        let (handle, end) = cluster.simulate(quick(1)).await;
        for (index, (spec, _)) in cases.iter().enumerate() {
            cluster.pod(&format!("p{index}"), NODE, spec.clone()).await;
        }

        for (index, (spec, guess)) in cases.iter().enumerate() {
            let name = format!("p{index}");
            let is_refused = is_strict && guess.is_some();
            let pod = shows(&cluster, &name, if is_refused { "\"Failed\"" } else { "startedAt" }).await;
            assert_eq!(condition(&pod, GUESSED) == "True", guess.is_some(), "{spec}");
            assert_eq!(state(&pod)["terminated"]["reason"] == "NotSimulated", is_refused, "{spec}");

            let log = LogCollector::new(0).collect(&handle);
            let first = log.iter().find(|line| line.source.pod == name);
            let named = first.and_then(|line| line.text.strip_prefix("kelson: ")?.split_once(" of image"));
            assert_eq!(named.map(|(what, _)| what), *guess, "{spec}");
        }
        end().await;
    }
}

#[tokio::test]
async fn a_stated_behavior_replaces_the_guess_and_outlasts_a_restart() {
    let cluster = Cluster::new().await;
    let images = json!([
        {"image": "app", "command": "migrate*", "behavior": "job", "exitCode": 3, "seconds": 0, "log": ["no table"]},
        {"image": "app:old", "behavior": "missing"},
        {"image": "app", "behavior": "server"},
    ]);
    configure(&cluster, &simulation_config_map(&json!({"strict": true, "images": images})).unwrap()).await;
    let (_, end) = cluster.simulate(quick(1)).await;
    let mut loaded = job("app:invalid", &[]);
    loaded["containers"][0]["imagePullPolicy"] = json!("Never");
    let cases = [
        ("job", job("app:1", &["migrate", "up"]), "\"exitCode\":3"),
        ("old", job("app:old", &[]), "ImagePull"),
        ("loaded", loaded, "\"running\""),
    ];
    for (name, spec, expected) in cases {
        cluster.pod(name, NODE, spec).await;
        assert_ne!(condition(&shows(&cluster, name, expected).await, GUESSED), "True");
    }
    cluster.pod("other", NODE, job("other", &[])).await;
    shows(&cluster, "other", "\"exitCode\":125").await;
    end().await;

    let (handle, end) = cluster.simulate(quick(1)).await;
    poll::until("both logs", async || {
        let log: String = LogCollector::new(0).collect(&handle).into_iter().map(|line| line.text).collect();
        if log.contains("no table") && log.contains("simulation.strict fails") { Ok(()) } else { Err(log) }
    })
    .await;
    end().await;
}

#[tokio::test]
async fn no_container_starts_until_a_mistake_in_the_settings_is_corrected() {
    let cluster = Cluster::new().await;
    let mistaken = json!({"metadata": {"name": "kelson-simulation"}, "data": {"simulation.yaml": "strikt: true"}});
    configure(&cluster, &mistaken).await;
    let (_, end) = cluster.simulate(quick(1)).await;
    cluster.pod("web", NODE, job("nginx", &[])).await;
    shows(&cluster, "web", "kelson-simulation: simulation.strikt: unknown field").await;

    configure(&cluster, &simulation_config_map(&json!({})).unwrap()).await;
    shows(&cluster, "web", "\"running\"").await;
    end().await;
}

#[tokio::test]
async fn a_spec_gets_the_checks_of_a_kubelet() {
    let cluster = Cluster::new().await;
    configure(&cluster, &simulation_config_map(&json!({"images": [{"image": "named", "user": "app"}]})).unwrap()).await;
    let (_, end) = cluster.simulate(quick(1)).await;
    let secured = |image: &str, context: Value| json!({"securityContext": context, "containers": [{"name": "c", "image": image}]});
    let sysctl = |name: &str| secured("nginx", json!({"sysctls": [{"name": name, "value": "1"}]}));
    let mounting = |value: &str| {
        let mount = json!({"name": "v", "mountPath": "/v", "subPathExpr": "$(A)"});
        let container =
            json!({"name": "c", "image": "nginx", "env": [{"name": "A", "value": value}], "volumeMounts": [mount]});
        json!({"containers": [container], "volumes": [{"name": "v"}]})
    };
    let containers = json!([{"name": "c", "image": "nginx"}]);
    let cases = [
        (secured("app", json!({"runAsNonRoot": true, "runAsUser": 0})), "runAsUser breaks non-root policy"),
        (secured("nginx", json!({"runAsNonRoot": true})), "image will run as root"),
        (secured("named", json!({"runAsNonRoot": true})), "non-numeric user (app)"),
        (secured("nginx", json!({"runAsNonRoot": true, "runAsUser": 1})), "\"running\""),
        (secured("bitnami/nginx", json!({"runAsNonRoot": true})), "\"running\""),
        (sysctl("kernel.msgmax"), "SysctlForbidden"),
        (sysctl("net/ipv4/tcp_syncookies"), "\"running\""),
        (json!({"os": {"name": "windows"}, "containers": containers}), "PodOSNotSupported"),
        (mounting(""), "missing value for A"),
        (mounting("/etc"), "must not be an absolute path"),
        (mounting("a/../.."), "must not contain '..'"),
        (mounting("a..b"), "\"running\""),
    ];
    for (index, (spec, _)) in cases.iter().enumerate() {
        cluster.pod(&format!("p{index}"), NODE, spec.clone()).await;
    }
    let long = json!({"setHostnameAsFQDN": true, "subdomain": "s".repeat(34), "containers": containers});
    cluster.pod("long", NODE, long.clone()).await;
    cluster.pod("fit", NODE, long).await;

    for (index, (_, expected)) in cases.iter().enumerate() {
        shows(&cluster, &format!("p{index}"), expected).await;
    }
    shows(&cluster, "fit", "\"running\"").await;
    poll::until("the event of the sandbox", async || {
        let events = cluster.client.list::<Value>(&Gvr::EVENTS, "default", &ListParams::default()).await.unwrap();
        let text = json!(events.items).to_string();
        if text.contains("65 characters requested") { Ok(()) } else { Err(text) }
    })
    .await;
    shows(&cluster, "long", "ContainerCreating").await;
    end().await;
}
