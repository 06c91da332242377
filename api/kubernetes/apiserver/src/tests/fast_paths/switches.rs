//! Each fast path against admission that declares nothing, and against the general path.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::admission::{self, Action, Step, Table};
use crate::cluster::ClusterState;
use crate::fast_path::{FastPath, FastPaths};

const NODES: &str = "/api/v1/nodes";
const EVENTS: &str = "/api/v1/namespaces/default/events";

impl Cluster {
    async fn with_paths(config: Config, off: &str, table: fn(&ClusterState) -> Table) -> Cluster {
        let store = ModelStore::new();
        let fast_paths = FastPaths::without(off).unwrap();
        let gateway =
            Gateway::open(Arc::new(store.clone()), config, Default::default(), fast_paths, table).await.unwrap();
        Cluster { store, gateway }.settled().await
    }

    /// The counter of each fast path, by its name.
    async fn taken(&self) -> BTreeMap<String, u64> {
        let metrics = String::from_utf8(self.get("/metrics").await.text.to_vec()).unwrap();
        let series = metrics.lines().filter_map(|line| line.strip_prefix("kelson_fast_path_writes_total{path=\""));
        let samples = series.filter_map(|line| line.split_once("\"} "));
        samples.map(|(name, count)| (name.into(), count.parse().unwrap())).collect()
    }

    /// Sends a write after a consistent read of its collection, which waits for the cache.
    async fn write(&self, write: &Write) -> Reply {
        self.get(write.collection).await.ok();
        let is_patch = write.method == Method::PATCH;
        let media = if is_patch { write.patch_type } else { "application/json" };
        let path = format!("{}{}", write.collection, write.rest);
        self.send_as(&write.user, write.method.clone(), &path, media, &write.body.to_string()).await
    }
}

#[derive(Debug)]
struct Write {
    user: User,
    method: Method,
    collection: &'static str,
    rest: String,
    body: Value,
    patch_type: &'static str,
}

fn write(method: Method, collection: &'static str, rest: impl Into<String>, body: Value) -> Write {
    Write { user: admin(), method, collection, rest: rest.into(), body, patch_type: "application/merge-patch+json" }
}

fn owned_pod(image: &str) -> Value {
    let mut body = generated();
    body["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "K", "name": "o", "uid": "1"}]);
    body["spec"]["containers"][0]["image"] = image.into();
    body
}

/// A pod whose container may start again only after one exit code. Its status depends on that, and not on its program.
fn restarting_pod(name: &str, exit_code: u32) -> Value {
    let mut body = pod(name);
    body["spec"]["containers"] = json!([{
        "name": "c", "image": "nginx", "args": ["\"}]"], "env": [{"name": "a"}], "readinessProbe": {"grpc": {"port": 1}},
        "restartPolicy": "Never",
        "restartPolicyRules": [{"action": "Restart", "exitCodes": {"operator": "In", "values": [exit_code]}}],
    }]);
    body
}

fn binding(pod: &str, node: &str) -> Write {
    let body = json!({"metadata": {"name": pod}, "target": {"name": node}});
    write(Method::POST, PODS, format!("/{pod}/binding"), body)
}

fn event(name: &str, count: u32) -> Write {
    let about = json!({"kind": "Pod", "name": "p", "namespace": "default"});
    write(Method::POST, EVENTS, "", json!({"metadata": {"name": name}, "involvedObject": about, "count": count}))
}

fn new_lease(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"holderIdentity": "a", "renewTime": "2026-01-01T00:00:00.000000Z"}})
}

fn new_node(name: &str) -> Value {
    let status = json!({
        "addresses": [{"type": "Hostname", "address": name}], "capacity": {"cpu": "2"}, "nodeInfo": {"osImage": "a"},
        "conditions": [{"type": "Ready", "status": "True"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": 1}},
    });
    json!({"metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": "z"}}, "status": status})
}

/// A patch of one or two parts of a node, of which some are invalid.
fn node_patch(name: &str, number: u32, random: &mut StdRng) -> Write {
    let address = json!({"type": "InternalIP", "address": format!("10.0.0.{number}")});
    let parts = [
        json!({"spec": {"taints": [{"key": format!("k{number}"), "effect": "NoSchedule"}]}}),
        json!({"spec": {"taints": null, "unschedulable": number == 0}}),
        json!({"spec": {"podCIDR": format!("10.{number}.0.0/24")}}),
        json!({"spec": {"unschedulable": "yes"}}),
        json!({"metadata": {"labels": {"a": (number > 0).then(|| number.to_string())}}}),
        json!({"metadata": {"labels": {"a": "not valid"}}}),
        json!({"metadata": {"annotations": {"a": number.to_string()}}}),
        json!({"status": {"conditions": [{"type": format!("T{number}"), "status": "True"}]}}),
        json!({"status": {"conditions": null}}),
        json!({"status": {"$setElementOrder/conditions": [{"type": "T2"}, {"type": "T1"}, {"type": "T0"}]}}),
        json!({"status": {"images": [{"names": [format!("i{number}")]}]}}),
        json!({"status": {"images": []}}),
        json!({"status": {"capacity": {"cpu": number.to_string()}}}),
        json!({"status": {"capacity": {"pods": "-1"}}}),
        json!({"status": {"allocatable": null}}),
        json!({"status": {"addresses": [address]}}),
        json!({"status": {"addresses": [address, address]}}),
        json!({"status": {"nodeInfo": {"bootID": number.to_string()}}}),
        json!({"status": {"phase": (number > 0).then_some("Running"), "colour": "red"}}),
        json!({"status": {"$patch": "replace", "phase": "Pending"}}),
        json!({"status": {"$retainKeys": ["nodeInfo"]}}),
        json!({"status": null}),
    ];
    let mut patch = parts.choose(random).unwrap().clone();
    for (name, part) in parts.choose(random).unwrap().as_object().unwrap().iter().take(number as usize / 2) {
        patch[name] = part.clone();
    }
    let subresource = if patch.get("status").is_some() != random.random_ratio(1, 6) { "/status" } else { "" };
    let rest = format!("/{name}{subresource}?fieldManager=m{}", random.random_range(0..3));
    let patch_types = ["application/merge-patch+json", "application/strategic-merge-patch+json"];
    Write { patch_type: patch_types[random.random_range(0..2)], ..write(Method::PATCH, NODES, rest, patch) }
}

async fn renewal(cluster: &Cluster, name: &str, microsecond: u32) -> Write {
    let present = cluster.get(&format!("{LEASES}/{name}")).await;
    let mut lease = if present.code == 200 { present.body } else { new_lease(name) };
    lease["spec"]["renewTime"] = format!("2026-01-01T00:00:00.{microsecond:06}Z").into();
    write(Method::PUT, LEASES, format!("/{name}"), lease)
}

/// Creates what a path needs, and returns a write that takes it.
async fn prepare(cluster: &Cluster, path: FastPath) -> Write {
    let name = format!("{path:?}").to_lowercase();
    cluster.post(PODS, pod(&name)).await.ok();
    match path {
        FastPath::RepeatedPod => {
            cluster.post(PODS, owned_pod("nginx")).await.ok();
            write(Method::POST, PODS, "", owned_pod("nginx"))
        }
        FastPath::Binding => binding(&name, "n"),
        FastPath::Status => write(Method::PATCH, PODS, format!("/{name}/status"), json!({"status": {"reason": "R"}})),
        FastPath::Deletion => write(Method::DELETE, PODS, format!("/{name}"), json!({})),
        FastPath::Event => event(&name, 1),
        FastPath::Lease => {
            cluster.post(LEASES, new_lease(&name)).await.ok();
            renewal(cluster, &name, 1).await
        }
        FastPath::ManagedFields => write(Method::POST, MAPS, "", config_map(&name)),
        FastPath::Members => {
            cluster.post(NODES, new_node(&name)).await.ok();
            write(Method::PATCH, NODES, format!("/{name}"), json!({"spec": {"unschedulable": true}}))
        }
    }
}

/// The plugin refuses only while this is set. Before, it admits the objects that a fast path begins with.
static IS_REFUSING: AtomicBool = AtomicBool::new(false);

/// The built-in plugins, and one without declarations in a phase.
fn with_refusal<const PHASE: usize>(cluster: &ClusterState) -> Table {
    let refuse = Action::Check(|attributes, object| match IS_REFUSING.load(Ordering::Relaxed) {
        true => Err(attributes.forbidden(object, "the new plugin refuses")),
        false => Ok(()),
    });
    let mut table = admission::table(cluster);
    table[PHASE].push(Step::when(true, refuse));
    table
}

#[tokio::test]
async fn no_fast_path_gets_past_a_plugin_that_refuses_everything() {
    let usual = Cluster::with_paths(Config::without_controllers(), "", admission::table).await;
    for (path, name) in FastPath::ALL {
        let write = prepare(&usual, path).await;
        let before = usual.taken().await[name];
        usual.write(&write).await.ok();
        assert!(usual.taken().await[name] > before, "{name}");
    }

    let tables: [fn(&ClusterState) -> Table; 3] = [with_refusal::<0>, with_refusal::<1>, with_refusal::<2>];
    for table in tables {
        let guarded = Cluster::with_paths(Config::without_controllers(), "", table).await;
        for (path, name) in FastPath::ALL {
            let write = prepare(&guarded, path).await;
            IS_REFUSING.store(true, Ordering::Relaxed);
            let reply = guarded.write(&write).await;
            IS_REFUSING.store(false, Ordering::Relaxed);

            assert_eq!((name, guarded.taken().await[name]), (name, 0));
            reply.fails_with(403, "the new plugin refuses");
        }
    }
}

#[tokio::test]
async fn the_switch_turns_off_the_paths_that_it_names() {
    let cluster = Cluster::with_paths(Config::without_controllers(), "lease, binding", admission::table).await;
    for (path, name) in FastPath::ALL {
        cluster.write(&prepare(&cluster, path).await).await.ok();
        assert_eq!(cluster.taken().await[name] == 0, matches!(name, "lease" | "binding"), "{name}");
    }

    let refusal = FastPaths::without("status,leases").err().unwrap();
    assert!(refusal.starts_with("KELSON_FAST_PATHS_OFF: the fast path \"leases\" is unknown"), "{refusal}");
}

/// A write to one of a few objects, so that many meet an object in a state that refuses them.
async fn random_write(cluster: &Cluster, random: &mut StdRng) -> Write {
    let name = format!("o{}", random.random_range(0..4));
    let node = format!("n{}", random.random_range(0..2));
    let number: u32 = random.random_range(0..3);
    let mut chosen = match random.random_range(0..18) {
        0 => write(Method::POST, PODS, "", owned_pod(&format!("image-{number}"))),
        1 | 2 => write(Method::POST, PODS, "", restarting_pod(&name, number)),
        3 | 4 => binding(&name, &node),
        5 | 6 => {
            let statuses = [
                json!({"phase": "Running", "podIP": format!("10.0.0.{number}")}),
                json!({"conditions": [{"type": "Ready", "status": "True", "reason": node}]}),
                json!({"conditions": null, "message": node}),
                json!({"phase": "Succeeded"}),
                json!({"containerStatuses": [{"name": "c", "state": {"terminated": {"exitCode": number}}}]}),
                json!({"containerStatuses": [{"name": "c", "state": {"running": {}}}]}),
                json!({"qosClass": "Guaranteed"}),
                json!({"colour": "red"}),
            ];
            write(Method::PATCH, PODS, format!("/{name}/status"), json!({"status": statuses.choose(random)}))
        }
        7 => {
            let changes =
                [json!({"labels": {"a": node}}), json!({"finalizers": ["a.io/b"]}), json!({"finalizers": null})];
            write(
                Method::PATCH,
                PODS,
                format!("/{name}?fieldManager=m{number}"),
                json!({"metadata": changes.choose(random)}),
            )
        }
        8 => {
            let options = [json!({}), json!({"gracePeriodSeconds": 0}), json!({"preconditions": {"uid": "other"}})];
            let collection = if number == 0 { EVENTS } else { PODS };
            write(Method::DELETE, collection, format!("/{name}"), json!(options.choose(random)))
        }
        9 => event(&name, number),
        10 | 11 => {
            let mut renewal = renewal(cluster, &name, number).await;
            renewal.rest.push_str(if random.random_ratio(1, 6) { "?fieldManager=other" } else { "" });
            renewal
        }
        _ => node_patch(&node, number, random),
    };
    if random.random_ratio(1, 5) {
        chosen.user = User::new(&format!("system:node:{node}"), &["system:nodes", "system:masters"]);
    }
    chosen
}

/// What clients and the store see of each write of a seed, without times and random values.
async fn transcript(cluster: &Cluster, seed: u64) -> Vec<String> {
    let varying = r#"[0-9-]{10}T[0-9:]{8}Z|[0-9a-f-]{36}|(web|access)-[a-z0-9]{5}|resourceVersion[\\":]+[0-9]+"#;
    let varying = regex::Regex::new(varying).unwrap();
    let plain = |mut object: Value| {
        // Times decide about the order of entries.
        if let Some(Value::Array(entries)) = object.pointer_mut("/metadata/managedFields") {
            entries.sort_by_key(|entry| ["manager", "subresource"].map(|name| entry[name].to_string()));
        }
        let text = varying.replace_all(&object.to_string(), "").into_owned();
        if !object["message"].as_str().is_some_and(|message| message.contains("fieldsV1")) {
            return text;
        }
        // A refusal quotes them in that order.
        let mut parts: Vec<&str> = text.split([',', '[', ']']).collect();
        parts.sort_unstable();
        parts.join(",")
    };

    let mut random = StdRng::seed_from_u64(seed);
    let mut seen = Vec::new();
    for _ in 0..375 {
        let write = random_write(cluster, &mut random).await;
        let reply = cluster.write(&write).await;
        let named = write.rest.split(['/', '?']).nth(1).or(reply.body["metadata"]["name"].as_str());
        let resource = write.collection.rsplit('/').next().unwrap();
        let prefix = if resource == "nodes" { "minions".into() } else { format!("{resource}/default") };
        let stored = cluster.stored(&format!("/registry/{prefix}/{}", named.unwrap_or_default())).await;

        let request = format!("{} {resource}{} by {}", write.method, write.rest, write.user.name);
        let response = format!("{} {:?} {}", reply.code, warnings(&reply.headers), plain(reply.body));
        seen.push(format!("{request}: {response}, stored {}", plain(stored.unwrap_or_default())));
    }
    seen
}

/// Compares two transcripts of a seed, which is also the number of further admission plugins.
async fn compare_transcripts(seed: usize) {
    let plugins = ["NodeRestriction", "NamespaceExists", "OwnerReferencesPermissionEnforcement"].map(String::from);
    let mut transcripts = Vec::new();
    for off in ["", "all"] {
        let config = Config { enabled_admission_plugins: plugins[..seed].to_vec(), ..Config::default() };
        let cluster = Cluster::with_paths(config, off, admission::table).await;
        cluster.post(NODES, new_node("n0")).await.ok();
        cluster.post(NODES, json!({"metadata": {"name": "n1"}})).await.ok();
        cluster.get(NODES).await.ok();
        let account = json!({"metadata": {"name": "default"}});
        cluster.post("/api/v1/namespaces/default/serviceaccounts", account).await.ok();
        transcripts.push(transcript(&cluster, seed as u64).await);

        for (name, count) in cluster.taken().await {
            // The last plugin asks for the rights of the user for each write.
            let is_admitted_alone = matches!(name.as_str(), "repeated_pod" | "members") && seed == plugins.len();
            let is_taken = off.is_empty() && !is_admitted_alone;
            assert_eq!(count > 0, is_taken, "seed {seed}, {name}");
        }
    }
    for (fast, general) in transcripts[0].iter().zip(&transcripts[1]) {
        assert_eq!(fast, general, "seed {seed}");
    }
}

#[tokio::test]
async fn random_writes_end_alike_with_and_without_the_fast_paths() {
    compare_transcripts(0).await;
}

#[tokio::test]
async fn random_writes_end_alike_when_nodes_are_restricted() {
    compare_transcripts(1).await;
}

#[tokio::test]
async fn random_writes_end_alike_when_namespaces_must_exist() {
    compare_transcripts(2).await;
}

#[tokio::test]
async fn random_writes_end_alike_when_owners_are_checked() {
    compare_transcripts(3).await;
}
