//! The settings that only test clusters have. `tests/suites/clusters/real_nodes.py` tests those of real nodes.

use std::sync::Arc;

use http::Method;
use kelson_commands::region::RegionClient;
use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig, ListParams};
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::{User, succeeds};
use crate::cluster::START;
use crate::poll;
use crate::scheduler::world::client;

const CLUSTER: &str = "
kubernetesVersion: v1.33.12
featureGates: {JobManagedBy: false, ImageVolume: true}
runtimeConfig: {autoscaling/v1: false}
apiServerFlags: {default-not-ready-toleration-seconds: 77}
controllerManagerFlags: {controllers: '*,-daemonset-controller'}
schedulerFlags: {config: SCHEDULER}
serviceCidr: 10.96.0.0/16
simulation: {calls: fail}
pools:
- {name: control-plane, nodes: 2, nodeName: main, labels: {node-role.kubernetes.io/control-plane: ''}}
";

const SCHEDULER: &str = "
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles: [{schedulerName: default-scheduler}, {schedulerName: second}]
";

#[test]
fn gates_flags_names_and_any_patch_version_hold_through_a_restart_and_an_upgrade() {
    let user = User::new();
    let cluster = CLUSTER.replace("SCHEDULER", &user.path("scheduler.yaml").display().to_string());
    for (name, text) in [("cluster.yaml", cluster.as_str()), ("scheduler.yaml", SCHEDULER)] {
        std::fs::write(user.path(name), text).expect("a file");
    }
    let created = user.json("cluster create e2e-1.33 --config cluster.yaml --kubeconfig config -o json");
    assert!(!created.to_string().contains("scheduler.yaml"), "tenants see no path of the machine: {created}");
    succeeds(&mut user.kelson("cloud --stop"));
    succeeds(&mut user.kelson("cluster list"));

    let client = client(&user.path("config"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let get = |path: &str| runtime.block_on(client.get_path::<Value>(path, &[]));
    let has_version = |version: &str| {
        let found = poll::until("the cluster answers", START, || get("/version"));
        assert!(found["gitVersion"].as_str().expect("a version").starts_with(version), "{found}");
    };
    has_version("v1.33.12");
    assert!(get("/apis/autoscaling/v1/horizontalpodautoscalers").expect_err("the API is off").is_not_found());
    assert_eq!(get("/api/v1/namespaces/default/services/kubernetes").expect("it")["spec"]["clusterIP"], "10.96.0.1");
    get("/api/v1/namespaces/kube-system/configmaps/kelson-simulation").expect("the settings of the simulation");

    let spec = json!({
        "schedulerName": "second", "hostnameOverride": "newer", "containers": [{"name": "web", "image": "nginx"}],
        "volumes": [{"name": "data", "image": {"reference": "data"}}],
    });
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
    let stored: Value = runtime.block_on(client.create(&Gvr::PODS, "default", &pod)).expect("a pod");
    assert_eq!(stored["spec"]["hostnameOverride"], Value::Null, "1.33 lacks the gate");
    assert_eq!(stored["spec"]["volumes"][0]["image"]["reference"], "data", "the file turns the gate on");
    assert_eq!(stored["spec"]["tolerations"][0]["tolerationSeconds"], 77);
    poll::until("the second profile binds the pod", START, || {
        let pod = get("/api/v1/namespaces/default/pods/web").expect("the pod");
        if pod["spec"]["nodeName"].is_string() { Ok(()) } else { Err(pod) }
    });

    succeeds(&mut user.kelson("cluster upgrade e2e-1.33 --kubernetes-version v1.34.9"));
    has_version("v1.34.9");
    let of_role = ListParams { label_selector: "node-role.kubernetes.io/control-plane".into(), ..Default::default() };
    let nodes = runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &of_role)).expect("nodes").items;
    assert_eq!(Value::from_iter(nodes.iter().map(|node| node["metadata"]["name"].clone())), json!(["main", "main-2"]));
    assert_eq!(nodes[0]["status"]["nodeInfo"]["kubeletVersion"], "v1.34.9");
    assert!(user.refusal("cluster upgrade e2e-1.33 --kubernetes-version 1.35").contains("JobManagedBy"));
    assert!(user.refusal("cluster load e2e-1.33 cluster.yaml").contains("--real"));

    succeeds(&mut user.kelson("cluster export-logs e2e-1.33 logs"));
    let exported = |name: &str| std::fs::read_to_string(user.path("logs").join(name)).expect(name);
    assert_eq!(exported("nodes.jsonl").lines().count(), 2);
    assert!(exported("nodes.jsonl").lines().all(|line| line.contains(r#""kind":"Node""#)));
    assert!(exported("audit.log").contains("/api/v1/namespaces/default/pods"));
    let pods = exported("pods.jsonl");
    assert!(pods.contains("coredns") && !pods.contains("kube-proxy"), "only the DaemonSet controller is off");
    assert!(!user.path("logs/kubeconfig").exists() && !user.path("logs/pki").exists());

    succeeds(&mut user.kelson("cluster delete e2e-1.33"));
    assert_eq!(user.traces(), Vec::<String>::new());
}

#[test]
fn a_mistake_in_the_file_is_named_before_anything_starts() {
    let user = User::new();
    let absent_config = format!("schedulerFlags: --config {}", user.path("absent.yaml").display());
    for (text, expected) in [
        ("kubernetesVersion: v1.32.1", "Choose 1.33 to 1.37"),
        ("featureGates: {Nonsense: true}", "featureGates: unrecognized feature gate: Nonsense"),
        ("runtimeConfig: {batch/v2alpha1: true}", "batch/v2alpha1 has no effect"),
        ("apiServerFlags: {secure-port: 1}", "decides secure-port itself"),
        ("apiServerFlags: {tls-min-version: VersionTLS13}", "decides tls-min-version itself"),
        ("controllerManagerFlags: {nonsense: 1}", "controllerManagerFlags: unknown flag"),
        ("schedulerFlags: {config: absent.yaml}", absent_config.as_str()),
        ("apiServerNames: ['a b']", "must be an IP address or a host name"),
        ("simulation: {strikt: true}", "strikt"),
        ("pools: [{nodeName: a}, {nodeName: a}]", "another pool has the name a"),
        ("pools: [{real: true, mounts: [{hostPath: absent, nodePath: /a}]}]", "mounts[0]: hostPath"),
        ("pools: [{real: true, mounts: [{hostPath: home, nodePath: /a/../..}]}]", "without `..`"),
        ("pools: [{real: true, mounts: [{hostPath: home, nodePath: /var}]}]", "would hide the node's own files"),
        ("pools: [{real: true, mounts: [{hostPath: home, nodePath: /usr/absent}]}]", "is read-only in a node"),
        ("pools: [{real: true, kubeletFlags: {root-dir: a}}]", "kubeletFlags: Kelson decides root-dir"),
    ] {
        std::fs::write(user.path("cluster.yaml"), text).expect("a file");
        let error = user.refusal("cluster create a --config cluster.yaml");
        assert!(error.contains(expected) && !error.contains("starting"), "{text}: {error}");
    }
}

#[test]
fn the_flags_of_other_tools_are_refused_with_the_right_form() {
    let user = User::new();
    std::fs::write(user.path("cluster.yaml"), "pools: [{nodes: 1}]").expect("a file");
    std::fs::write(user.path("untyped.yaml"), "metadata: {name: a}").expect("a file");
    for (line, expected) in [
        ("cluster create a -f cluster.yaml", "pass it only with --config"),
        ("cluster create a -f untyped.yaml", "apiVersion and kind must be set"),
        ("cluster create --name a", "write the name without '--name'"),
        ("cluster delete --name a", "write the name without '--name'"),
    ] {
        let error = user.refusal(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn the_api_server_has_its_address_and_names_and_the_store_its_quota() {
    let user = User::new();
    let file = "{apiServerAddress: 127.0.0.2, apiServerNames: [docker], pools: [{nodes: 1}], \
                store: {unsafeNoFsync: true, quotaBackendBytes: 8000000}}";
    std::fs::write(user.path("cluster.yaml"), file).expect("a file");
    succeeds(&mut user.kelson("cluster create a --config cluster.yaml --kubeconfig config"));
    let mut config = Kubeconfig::load(&user.path("config")).expect("a kubeconfig");
    assert!(config.server.starts_with("https://127.0.0.2:"), "{}", config.server);

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    config.server = config.server.replace("127.0.0.2", "127.0.0.1");
    for (name, is_served) in [("docker", true), ("other", false)] {
        config.options.tls_server_name = name.into();
        let client = Client::new(Arc::new(Https::new(&config).expect("a transport")), "test");
        assert_eq!(runtime.block_on(client.get_path::<Value>("/version", &[])).is_ok(), is_served, "{name}");
    }

    let client = client(&user.path("config"));
    // The store would compress a regular or repeated text.
    let create = |seed: u64| {
        let text = Alphanumeric.sample_string(&mut StdRng::seed_from_u64(seed), 500_000);
        let large = json!({"metadata": {"generateName": "large-"}, "data": {"text": text}});
        runtime.block_on(client.create::<Value>(&Gvr::CONFIG_MAPS, "default", &large)).err()
    };
    let error = (0..100).find_map(create).expect("the quota ends the writes");
    assert!(error.to_string().contains("space exceeded"), "{error}");
    succeeds(&mut user.kelson("cluster delete a"));
}

#[test]
fn a_request_alone_gives_a_cluster_no_profile() {
    let user = User::new();
    succeeds(&mut user.kelson("cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0"));
    let folder = user.path("home/.local/share/kelson/cloud");
    std::fs::write(folder.join("other"), "{}").expect("a file");

    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let region = RegionClient::connect(&folder).await.expect("the region");
        region.call(Method::PUT, "/resourceGroups/a", Some(&json!({"location": "eastus"}))).await.expect("a group");
        let path = "/resourceGroups/a/providers/Microsoft.ContainerService/managedClusters/a";
        for profile in [json!({}), json!("{}"), json!("../other"), json!(folder.join("other"))] {
            let error = region.call(Method::PUT, path, Some(&json!({"kelsonTestProfile": profile}))).await;
            assert!(error.expect_err("a refusal").to_string().contains("no such profile"), "{profile}");
        }
    });
    assert!(folder.join("other").exists());
}
