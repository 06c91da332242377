//! PodGroups of Kubernetes, with the rights of the role `system:kube-scheduler`.

use std::sync::Arc;

use kelson_kube::{FeatureGates, Gate, Gateway, RuntimeConfig, User};
use kelson_scheduler::{Attempt, Config, Features, Metrics};
use kelson_wire::kube::{Client, Gvr, ListParams};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{DEADLINE, PACE, Running, World, admin, all_bound, node_of};

const GROUPS: Gvr =
    Gvr { group: "scheduling.k8s.io", version: "v1beta1", resource: "podgroups", kind: "PodGroup", namespaced: true };

fn gates() -> FeatureGates {
    let gates = ["DRAWorkloadResourceClaims", "GenericWorkload", "TopologyAwareWorkloadScheduling"]
        .map(|name| (name.to_owned(), true));
    FeatureGates::new(37, &gates.into()).unwrap()
}

impl World {
    async fn with_groups() -> World {
        let mut config = kelson_kube::Config::without_controllers();
        config.features = gates();
        config.runtime_config = RuntimeConfig::parse(&[(GROUPS.api_version(), "true".into())].into()).unwrap();
        config.disabled_admission_plugins.push("Priority".into());
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
        World { client: Client::new(gateway.transport(admin()), "test"), gateway }
    }

    fn start_with_groups(&self) -> Running {
        let user = User::new("system:kube-scheduler", &["system:authenticated"]);
        let client = Client::new(self.gateway.transport(user), "scheduler");
        let features = Features::new(37, |name| gates().is_on(Gate::named(name).unwrap()));
        let shutdown = CancellationToken::new();
        let metrics = Metrics::new("default-scheduler");
        let run = kelson_scheduler::run_with(client, Config::default(), features, metrics.clone(), shutdown.clone());
        Running { metrics, shutdown, task: tokio::spawn(run) }
    }

    /// Creates pods of one CPU, and then their PodGroup.
    async fn gang(&self, name: &str, size: usize, mut spec: Value, claims: Value) {
        for at in 0..size {
            let group = json!({"podGroupName": name});
            let pod = json!({
                "schedulingGroup": group, "priority": spec["priority"], "resourceClaims": claims,
                "terminationGracePeriodSeconds": 0,
            });
            self.pod(&format!("{name}-{at}"), 1_000, pod).await;
        }
        spec["schedulingPolicy"] = json!({"gang": {"minCount": size}});
        let group =
            json!({"apiVersion": GROUPS.api_version(), "kind": "PodGroup", "metadata": {"name": name}, "spec": spec});
        let _: Value = self.client.create(&GROUPS, "default", &group).await.unwrap();
    }

    /// Waits until `count` objects have a text in their JSON.
    async fn until_listed(&self, gvr: &Gvr, text: &str, count: usize) {
        let mut pace = tokio::time::interval(PACE);
        let mut seen: Vec<Value> = Vec::new();
        let reached = async {
            while seen.iter().filter(|object| object.to_string().contains(text)).count() != count {
                pace.tick().await;
                seen = self.client.list(gvr, "default", &ListParams::default()).await.unwrap().items;
            }
        };
        assert!(tokio::time::timeout(DEADLINE, reached).await.is_ok(), "{text}: {}", json!(seen));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gang_preempts_a_whole_gang_for_one_domain_and_the_api_shows_why() {
    let world = World::with_groups().await;
    world.node("large", 2_000, json!({})).await;
    let scheduler = world.start_with_groups();
    world.gang("low", 3, json!({"priority": 1, "disruptionMode": {"all": {}}}), Value::Null).await;
    world.until_listed(&GROUPS, "minCount (3) cannot be satisfied: 2 scheduled, 0 remaining", 1).await;
    world.node("small", 1_000, json!({})).await;
    world.until("the first gang is bound", all_bound).await;

    let spec = json!({"priority": 2, "schedulingConstraints": {"topology": [{"key": "host"}]}});
    world.gang("high", 2, spec, Value::Null).await;
    world.until("only the second gang runs", |pods| pods.values().map(node_of).eq(["large"; 2])).await;
    world.until_listed(&GROUPS, r#""status":"True""#, 2).await;
    world.until_listed(&Gvr::EVENTS, "Preempted by podgroup", 3).await;
    assert!(scheduler.metrics.text().contains("scheduler_workload_preemption_victims_sum 3"));
    scheduler.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_members_of_a_gang_share_a_claim_from_their_first_attempt() {
    let world = World::with_groups().await.add_devices(json!([{"name": "gpu-0"}])).await;
    world.node("other", 8_000, json!({})).await;
    world.class(json!({})).await;
    let requests = json!([{"name": "r", "exactly": {"deviceClassName": "gpu"}}]);
    world.device_object("resourceclaims", "ResourceClaim", "shared", json!({"devices": {"requests": requests}})).await;
    world.gang("g", 3, json!({}), json!([{"name": "c", "resourceClaimName": "shared"}])).await;
    let scheduler = world.start_with_groups();
    world.until("the gang is at its device", |pods| pods.values().all(|pod| node_of(pod) == "n")).await;
    assert_eq!(scheduler.metrics.attempts(Attempt::Error), 0);
    scheduler.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_of_a_group_is_reserved_for_the_group_and_not_for_its_members() {
    let world = World::with_groups().await.add_devices(json!([{"name": "gpu-0"}])).await;
    world.class(json!({})).await;
    let requests = json!([{"name": "r", "exactly": {"deviceClassName": "gpu"}}]);
    world.device_object("resourceclaims", "ResourceClaim", "shared", json!({"devices": {"requests": requests}})).await;
    let entries = json!([{"name": "c", "resourceClaimName": "shared"}]);
    world.gang("g", 3, json!({"resourceClaims": entries}), entries.clone()).await;
    let scheduler = world.start_with_groups();
    world.until("the gang is at its device", |pods| pods.values().all(|pod| node_of(pod) == "n")).await;

    let group: Value = world.client.get(&GROUPS, "default", "g").await.unwrap();
    let claim: Value = world.client.get(&Gvr::RESOURCE_CLAIMS, "default", "shared").await.unwrap();
    let uid = &group["metadata"]["uid"];
    let consumer = json!({"apiGroup": GROUPS.group, "resource": "podgroups", "name": "g", "uid": uid});
    assert_eq!(claim["status"]["reservedFor"], json!([consumer]));
    scheduler.stop().await;
}
