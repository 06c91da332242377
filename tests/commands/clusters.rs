//! `kelson cluster` without a region that a user has started.

use kelson_wire::kube::{Gvr, ListParams};
use serde_json::Value;

use super::{User, package, succeeds};
use crate::cluster::START;
use crate::poll;
use crate::scheduler::world::client;

const THEIRS: &str = "apiVersion: v1
kind: Config
clusters: [{name: work, cluster: {server: 'https://work.invalid'}}]
users: [{name: me, user: {token: precious}}]
contexts: [{name: work, context: {cluster: work, user: me}}]
current-context: work
";

const CLUSTER: &str = "
pools:
- {nodes: 1}
- {name: gpu, nodes: 2, gpus: 1, zones: [1, 2], taints: ['sku=gpu:NoSchedule'], labels: {team: ml}}
manifests: [objects]
";

/// Each object needs the one before it. `on` is true for kubectl.
const OBJECTS: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {lit: {type: boolean}}}}}
---
{apiVersion: example.test/v1, kind: Widget, metadata: {name: first}, lit: on}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop}, spec: {containers: [{name: web, image: nginx}]}}
";

fn parsed(text: &str) -> Value {
    kelson_common::yaml::to_json(text.as_bytes()).expect("YAML").value
}

/// Ten clusters of a package; a debug build needs too much CPU time for so many.
#[test]
fn named_clusters_come_and_go_and_leave_nothing_behind() {
    let user = User::new();
    let count = if package(".tar.gz").is_some() { 10 } else { 2 };
    let names: Vec<String> = (0..count).map(|number| format!("test{number}")).collect();
    let all_at_once = |command: &str| {
        std::thread::scope(|scope| {
            for name in &names {
                let mut command = user.kelson(&command.replace("NAME", name));
                scope.spawn(move || succeeds(&mut command));
            }
        });
    };
    assert_eq!(user.json("cluster list -o json"), Value::Array(Vec::new()));
    all_at_once("cluster create NAME --nodes 1");
    let listed = user.json("cluster list -o json");
    let mut listed: Vec<_> = listed.as_array().expect("a list").iter().filter_map(|one| one["name"].as_str()).collect();
    listed.sort_unstable();
    assert_eq!(listed, names);
    for name in &names {
        assert_eq!(user.json(&format!("stack ls --context {name} -o json")), Value::Array(Vec::new()));
    }
    assert!(user.refusal("cluster delete test0 tset1").contains("no cluster tset1; did you mean test1?"));
    for line in ["cluster stop nope", "logs nope", "stack ls --context nope", "chaos lost nope", "cluster list -g nope"]
    {
        assert!(!user.refusal(line).is_empty(), "{line}");
    }
    let error = user.refusal("cluster create test0");
    assert!(error.contains("already exists") && error.contains("kelson cluster delete test0"), "{error}");
    all_at_once("cluster delete NAME");
    assert_eq!(user.traces(), Vec::<String>::new());
    assert!(!user.path("home/.local/share/kelson").exists());
}

#[test]
fn a_file_describes_pools_and_objects_and_the_cluster_outlives_its_region() {
    let user = User::new();
    std::fs::create_dir_all(user.path("project/objects")).expect("a folder");
    for (name, text) in [("project/cluster.yaml", CLUSTER), ("project/objects/all.yaml", OBJECTS), ("config", THEIRS)] {
        std::fs::write(user.path(name), text).expect("a file");
    }
    let created = user.json("cluster create gpu --config project/cluster.yaml --kubeconfig config -o json");
    assert_eq!(created["properties"]["provisioningState"], "Succeeded");
    succeeds(&mut user.kelson("cloud --stop"));
    assert_eq!(user.json("cluster list -o json")[0]["name"], "gpu");

    let client = client(&user.path("config"));
    let of_team = ListParams { label_selector: "team=ml".into(), ..ListParams::default() };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let list = || runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &of_team));
    let nodes = poll::until("the cluster runs again", START, list).items;
    let zone = |at: usize| &nodes[at]["metadata"]["labels"]["topology.kubernetes.io/zone"];
    assert!(nodes.len() == 2 && zone(0) != zone(1), "{nodes:?}");
    assert_eq!(nodes[0]["status"]["allocatable"]["nvidia.com/gpu"], "1");
    assert!(nodes[0]["spec"]["taints"].as_array().expect("taints").iter().any(|taint| taint["key"] == "sku"));
    let widget = client.get_path::<Value>("/apis/example.test/v1/namespaces/default/widgets/first", &[]);
    assert_eq!(runtime.block_on(widget).expect("the widget")["lit"], true);
    runtime.block_on(client.get::<Value>(&Gvr::PODS, "shop", "web")).expect("the pod");

    succeeds(&mut user.kelson("cluster delete --all"));
    let unset = THEIRS.replace("current-context: work", "current-context: ''");
    assert_eq!(parsed(&std::fs::read_to_string(user.path("config")).expect("the kubeconfig")), parsed(&unset));
    assert_eq!(user.traces(), Vec::<String>::new());
}

#[test]
fn a_creation_that_fails_leaves_nothing_behind() {
    let user = User::new();
    let typo = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, date: {a: b}}";
    for (name, text) in [("typo.yaml", typo), ("config", THEIRS)] {
        std::fs::write(user.path(name), text).expect("a file");
    }
    for (line, expected) in [
        ("cluster create work --kubeconfig config", "has a cluster \"work\" at https://work.invalid"),
        ("cluster create a/b", "a name consists of"),
        ("cluster create a --node-vm-size none", "SkuNotAvailable"),
        ("cluster create a --nodes 1 -f typo.yaml", "typo.yaml: ConfigMap settings"),
        ("cluster delete a", "there is no cluster"),
    ] {
        let error = user.refusal(line);
        assert!(error.contains(expected), "{line}: {error}");
        assert_eq!(user.traces(), Vec::<String>::new(), "{line}");
    }
    succeeds(&mut user.kelson("cluster delete a --ignore-not-found"));
}

#[test]
fn commands_neither_end_nor_delete_a_region_that_a_user_has_started() {
    let user = User::new();
    let start = "cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0";
    assert!(succeeds(&mut user.kelson(start)).ends_with("ready\n"));
    assert!(user.refusal(start).contains("a region is already running on"));
    user.refusal("cluster create a --node-vm-size none");
    succeeds(&mut user.kelson("cloud --stop"));
    assert!(user.refusal("cloud --stop").contains("no region runs"));
    assert!(user.path("home/.local/share/kelson/cloud/region").exists());
}

#[test]
fn paths_in_the_flags_of_a_cluster_file_are_relative_to_it() {
    let user = User::new();
    let cluster = "{pools: [nodes: 1], schedulerFlags: {config: scheduler.yaml}, apiServerFlags: \
                   {audit-policy-file: policy.yaml, audit-log-path: audit.log, runtime-config: batch/v1=true}}";
    let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [level: Metadata]";
    let scheduler = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration";
    std::fs::create_dir(user.path("project")).expect("a folder");
    for (name, text) in [("cluster.yaml", cluster), ("policy.yaml", policy), ("scheduler.yaml", scheduler)] {
        std::fs::write(user.path("project").join(name), text).expect("a file");
    }
    succeeds(&mut user.kelson("cluster create test --config project/cluster.yaml"));
    poll::until("the audit log exists", START, || user.path("project/audit.log").metadata());
}
