//! Test clusters have nodes of any shape, label and number. The limits of AKS hold only for its own clusters.

use http::Method;
use kelson_commands::region::RegionClient;
use kelson_wire::kube::{Gvr, ListParams, quantity};
use serde_json::{Value, json};

use super::{User, succeeds};
use crate::poll;
use crate::scheduler::world::client;

const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";

const POOLS: &str = "
pools:
- {name: tiny, nodes: 1, vmSize: Standard_D4ds_v5}
- {name: huge, nodes: 1, cpus: 1000, memory: 12Ti, gpus: 72, maxPods: 1000, zones: [us-east-1a]}
- {name: odd, nodes: 1, gpus: 77}
- {name: listed, nodes: 1, gpus: 4}
";

/// The nodes with these labels, in the cluster of the file `config`.
fn nodes(user: &User, selector: &str) -> Vec<Value> {
    let params = ListParams { label_selector: selector.into(), ..ListParams::default() };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(client(&user.path("config")).list(&Gvr::NODES, "", &params)).expect("nodes").items
}

/// CPUs, MiB of memory and GPUs of each of these nodes.
fn shapes(user: &User, selector: &str) -> Vec<[i64; 3]> {
    let shape = |node: &Value| {
        let amount = |name: &str| node["status"]["capacity"][name].as_str().and_then(quantity::units).unwrap_or(0);
        [amount("cpu"), amount("memory") >> 20, amount("nvidia.com/gpu")]
    };
    nodes(user, selector).iter().map(shape).collect()
}

#[test]
fn nodes_have_the_shapes_and_labels_of_the_file_and_the_flags() {
    let user = User::new();
    std::fs::write(user.path("cluster.yaml"), POOLS).expect("a file");
    let label = format!("{INSTANCE_TYPE}=t2.nano");
    let flags = format!("--node-cpus 1 --node-memory 512Mi --node-gpus 3 --node-label {label}");
    succeeds(&mut user.kelson(&format!("cluster create a --config cluster.yaml --kubeconfig config {flags}")));

    assert_eq!(shapes(&user, &label), [[1, 512, 3]]);
    assert_ne!(nodes(&user, &label)[0]["status"]["allocatable"]["memory"].as_str().and_then(quantity::units), Some(0));
    assert_eq!(shapes(&user, "topology.kubernetes.io/zone=us-east-1a"), [[1000, 12 << 20, 72]]);
    assert_eq!(
        nodes(&user, "agentpool=huge")[0]["status"]["capacity"]["pods"].as_str().and_then(quantity::units),
        Some(1000)
    );
    assert_eq!(shapes(&user, "agentpool=odd"), [[4, 16 << 10, 77]]);
    let listed = &nodes(&user, "agentpool=listed")[0];
    assert_eq!(listed["status"]["capacity"]["nvidia.com/gpu"], "4");
    assert!(listed["metadata"]["labels"][INSTANCE_TYPE].as_str().expect("a size").starts_with("Standard_N"));

    // The next command starts the region again, from its stored pools.
    succeeds(&mut user.kelson("cloud --stop"));
    succeeds(&mut user.kelson("cluster scale a --nodepool tiny --nodes 2"));
    assert_eq!(shapes(&user, &label), [[1, 512, 3]; 2]);
}

#[test]
fn a_plain_cluster_has_the_newest_version_and_nothing_of_a_cloud() {
    let user = User::new();
    let pools = "pools: [{name: web, nodes: 1, zones: [2]}, {name: gpu, gpus: 4, minNodes: 1, maxNodes: 2}]";
    std::fs::write(user.path("cluster.yaml"), pools).expect("a file");
    succeeds(&mut user.kelson("cluster create a --plain --config cluster.yaml --kubeconfig config"));
    // The next command starts the region again, from its stored profile.
    succeeds(&mut user.kelson("cloud --stop"));
    succeeds(&mut user.kelson("cluster scale a --nodepool web --nodes 2"));

    let all = nodes(&user, "");
    let names: Vec<_> = all.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
    assert_eq!(names, ["gpu-000000", "web-000000", "web-000001"]);
    assert_eq!(all[0]["status"]["nodeInfo"]["kubeletVersion"], format!("v{}", kelson_kube::KubernetesVersion::NEWEST));
    assert_eq!(shapes(&user, "kelson.dev/pool=gpu"), [[4, 16 << 10, 4]]);
    assert_eq!(nodes(&user, "topology.kubernetes.io/zone=zone-2").len(), 2);

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let classes: Vec<Value> = runtime
        .block_on(client(&user.path("config")).list(&Gvr::STORAGE_CLASSES, "", &ListParams::default()))
        .expect("storage classes")
        .items;
    let mut system_pods = Vec::new();
    for gvr in [Gvr::DEPLOYMENTS, Gvr::DAEMON_SETS] {
        let workloads: Vec<Value> = runtime
            .block_on(client(&user.path("config")).list(&gvr, "kube-system", &ListParams::default()))
            .expect("system workloads")
            .items;
        assert!(!workloads.is_empty());
        system_pods.extend(workloads.iter().map(|workload| workload["spec"]["template"].clone()));
    }
    let printed = |command: &str| {
        let output = user.kelson(command).output().expect("kelson starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let seen = format!("{} {} {} {}", json!(all), json!(classes), json!(system_pods), printed("cluster list"));
    for word in ["azure", "microsoft", "aks-", "westus2", "Standard_", "RESOURCE GROUP", "LOCATION"] {
        assert!(!seen.contains(word), "{word} in {seen}");
    }
    let invoice: Value = serde_json::from_str(&printed("cluster cost -o json")).expect("JSON");
    assert_eq!(invoice["lines"], json!([]));
}

#[test]
fn a_plain_cluster_refuses_the_settings_of_a_cloud() {
    let user = User::new();
    for flag in ["--location eastus", "--node-vm-size Standard_D4ds_v5", "--real"] {
        let output = user.kelson(&format!("cluster create a --plain {flag}")).output().expect("kelson starts");
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains("a plain cluster has"), "{flag}: {message}");
    }
}

#[test]
fn a_cluster_of_kind_has_an_instance_type_and_shapes() {
    let user = User::new();
    let config = json!({
        "kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4",
        "nodes": [{"role": "control-plane"}, {"role": "worker", "labels": {INSTANCE_TYPE: "m5.large"}}],
    });
    std::fs::write(user.path("kind.yaml"), config.to_string()).expect("a file");
    std::fs::write(user.path("more.yaml"), "pools: [{name: more, nodes: 1, cpus: 3, memory: 5Gi}]").expect("a file");
    let mut create = user.kelson("kind create cluster --config kind.yaml --kubeconfig config");
    succeeds(create.env("KELSON_KIND_NODES", "simulated").env("KELSON_KIND_CLUSTER_FILE", "more.yaml"));

    assert_eq!(nodes(&user, &format!("{INSTANCE_TYPE}=m5.large"))[0]["metadata"]["name"], "kind-worker");
    assert_eq!(shapes(&user, "kelson.dev/pool=more"), [[3, 5 << 10, 0]]);
    assert!(nodes(&user, "agentpool").is_empty(), "a node of kind has no label of AKS");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_pool_has_more_than_1000_nodes() {
    let user = User::new();
    // Their CPUs also exceed the quota of the region.
    succeeds(&mut user.kelson("cluster create big --nodes 1200 --node-cpus 64 --kubeconfig config"));
    assert_eq!(nodes(&user, "").len(), 1200);
    succeeds(&mut user.kelson("cluster scale big --nodes 1250"));
    assert_eq!(shapes(&user, ""), [[64, 16 << 10, 0]; 1250]);
}

#[test]
fn a_mistake_in_a_pool_is_named_without_the_terms_of_azure() {
    let user = User::new();
    succeeds(&mut user.kelson("cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0"));
    for (pool, expected) in [
        ("labels: {'a b': c}", "a b"),
        ("taints: ['a=b:Never']", "a=b:Never"),
        ("zones: ['a b']", "a b"),
        ("name: Not_Valid", "lowercase"),
        ("minNodes: 3, maxNodes: 2", "maxNodes"),
        ("gpus: 1, vmSize: Standard_D4ds_v5", "gpus is 1, but Standard_D4ds_v5 has 0"),
    ] {
        std::fs::write(user.path("cluster.yaml"), format!("pools: [{{{pool}}}]")).expect("a file");
        let error = user.refusal("cluster create a --config cluster.yaml");
        let terms = ["aks", "azure", "agent", "(invalid"];
        assert!(error.contains(expected), "{pool}: {error}");
        assert!(!terms.iter().any(|term| error.to_lowercase().contains(term)), "{pool}: {error}");
    }
}

#[test]
fn the_limits_of_aks_hold_in_the_resource_manager() {
    let user = User::new();
    succeeds(&mut user.kelson("cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0"));

    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let region = RegionClient::connect(&user.path("home/.local/share/kelson/cloud")).await.expect("the region");
        region.call(Method::PUT, "/resourceGroups/a", Some(&json!({"location": "eastus"}))).await.expect("a group");
        for (field, value, expected) in [
            ("count", json!(1001), "1 to 1000 nodes"),
            ("vmSize", json!("8cpu-32gi"), "SkuNotAvailable"),
            ("nodeLabels", json!({INSTANCE_TYPE: "m5.large"}), INSTANCE_TYPE),
            ("availabilityZones", json!(["us-east-1a"]), "zone"),
            ("maxPods", json!(1000), "250"),
        ] {
            let pool = json!({"name": "system", "mode": "System", field: value});
            let cluster = json!({
                "location": "eastus", "identity": {"type": "SystemAssigned"},
                "properties": {"agentPoolProfiles": [pool]},
            });
            let path = "/resourceGroups/a/providers/Microsoft.ContainerService/managedClusters/a";
            let error = region.call(Method::PUT, path, Some(&cluster)).await.expect_err(field).to_string();
            assert!(error.contains(expected), "{field}: {error}");
        }
    });
}

#[test]
fn a_given_quota_also_limits_test_clusters() {
    let user = User::new();
    succeeds(&mut user.kelson("cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0 --core-quota 8"));
    let error = user.refusal("cluster create a --nodes 3 --node-cpus 3");
    assert!(error.contains("quota requested 9, remaining 8"), "{error}");
}

#[test]
fn a_label_that_a_pool_no_longer_replaces_gets_its_default_back() {
    let user = User::new();
    std::fs::write(user.path("cluster.yaml"), "pools: [{name: p, nodes: 1, cpus: 2, memory: 4Gi}]").expect("a file");
    let label = format!("--node-label {INSTANCE_TYPE}=t2.nano");
    succeeds(&mut user.kelson(&format!("cluster create a --config cluster.yaml --kubeconfig config {label}")));

    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let region = RegionClient::connect(&user.path("home/.local/share/kelson/cloud")).await.expect("the region");
        let path = "/resourceGroups/default/providers/Microsoft.ContainerService/managedClusters/a/agentPools/p";
        region.call(Method::PUT, path, Some(&json!({"properties": {"nodeLabels": {}}}))).await.expect("a change");
    });
    poll::until("the default label", 60, || nodes(&user, &format!("{INSTANCE_TYPE}=2cpu-4gi")).pop().ok_or(()));
}
