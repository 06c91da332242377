//! Shared devices, binding conditions and extended resources that devices provide.

use std::collections::BTreeMap;

use kelson_wire::kube::{Gvr, ListParams, PatchKind};
use serde_json::{Value, json};

use super::{World, all_bound, condition_message, node_of};

const DRIVER: &str = "gpu.example.com";

fn resource(plural: &'static str) -> Gvr {
    Gvr { group: "resource.k8s.io", version: "v1", resource: plural, kind: "", namespaced: plural == "resourceclaims" }
}

impl World {
    pub(super) async fn device_object(&self, plural: &'static str, kind: &str, name: &str, spec: Value) {
        let namespace = if kind == "ResourceClaim" { "default" } else { "" };
        let object =
            json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let _: Value = self.client.create(&resource(plural), namespace, &object).await.unwrap();
    }

    /// Creates the node `n` with these devices.
    async fn with_devices(devices: Value) -> World {
        World::new().await.add_devices(devices).await
    }

    pub(super) async fn add_devices(self, devices: Value) -> World {
        self.node("n", 8_000, json!({})).await;
        let pool = json!({"name": "n", "generation": 1, "resourceSliceCount": 1});
        let slice = json!({"driver": DRIVER, "nodeName": "n", "pool": pool, "devices": devices});
        self.device_object("resourceslices", "ResourceSlice", "n", slice).await;
        self
    }

    pub(super) async fn class(&self, spec: Value) {
        self.device_object("deviceclasses", "DeviceClass", "gpu", spec).await;
    }

    /// Creates a claim for one device of the class, and a pod of the same name that uses it.
    async fn pod_with_claim(&self, name: &str, capacity: Value) {
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "capacity": capacity}});
        self.device_object("resourceclaims", "ResourceClaim", name, json!({"devices": {"requests": [request]}})).await;
        self.pod(name, 100, json!({"resourceClaims": [{"name": "c", "resourceClaimName": name}]})).await;
    }

    async fn claims(&self) -> Vec<Value> {
        self.client.list::<Value>(&resource("resourceclaims"), "", &ListParams::default()).await.unwrap().items
    }

    /// Sets a condition of the device `gpu-0` as soon as the claim is allocated.
    async fn report_device(&self, claim: &str, condition: &str) {
        let condition = json!({
            "type": condition, "status": "True", "reason": "Seen", "message": "by the driver",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let device = json!({"driver": DRIVER, "pool": "n", "device": "gpu-0", "conditions": [condition]});
        let claims = resource("resourceclaims");
        let patch = json!({"status": {"devices": [device]}});
        let mut pace = tokio::time::interval(super::PACE);
        let reported = async {
            while !self.claims().await.iter().any(|one| one["status"]["allocation"].is_object()) {
                pace.tick().await;
            }
            self.client.patch_status(&claims, "default", claim, PatchKind::Merge, &patch).await.unwrap();
        };
        tokio::time::timeout(super::DEADLINE, reported).await.unwrap();
    }
}

fn result(claim: &Value) -> &Value {
    &claim["status"]["allocation"]["devices"]["results"][0]
}

fn is_refused(pod: &Value) -> bool {
    condition_message(pod).contains("cannot allocate all claims")
}

#[tokio::test]
async fn claims_share_a_device_up_to_its_capacity() {
    let policy = json!({"default": "1Gi", "validRange": {"min": "1Gi", "step": "1Gi"}});
    let capacity = json!({"memory": {"value": "8Gi", "requestPolicy": policy}});
    let world =
        World::with_devices(json!([{"name": "gpu-0", "allowMultipleAllocations": true, "capacity": capacity}])).await;
    world.class(json!({})).await;
    let scheduler = world.start();
    for name in ["a", "b"] {
        world.pod_with_claim(name, json!({"requests": {"memory": "2500Mi"}})).await;
    }
    world.until("two shares fit", all_bound).await;
    world.pod_with_claim("c", json!({"requests": {"memory": "2500Mi"}})).await;
    world.until("the third share is refused", |pods| is_refused(&pods["c"])).await;
    let claims = world.claims().await;
    assert_eq!(result(&claims[0])["consumedCapacity"], json!({"memory": "3Gi"}));
    assert_ne!(result(&claims[0])["shareID"], result(&claims[1])["shareID"]);
    let freed = json!({"status": {"allocation": null, "reservedFor": null}});
    world.client.patch_status(&resource("resourceclaims"), "default", "a", PatchKind::Merge, &freed).await.unwrap();
    world.until("the freed share is used", all_bound).await;
    scheduler.stop().await;
}

#[tokio::test]
async fn a_pod_is_nominated_and_waits_for_the_binding_conditions_of_its_device() {
    let device = json!({"name": "gpu-0", "bindingConditions": ["attached"], "bindingFailureConditions": ["broken"]});
    let world = World::with_devices(json!([device])).await;
    world.class(json!({})).await;
    let scheduler = world.start();
    world.pod_with_claim("a", Value::Null).await;
    let is_nominated = |pods: &BTreeMap<String, Value>| pods["a"]["status"]["nominatedNodeName"] == "n";
    world.until("the pod is nominated", is_nominated).await;
    world.report_device("a", "broken").await;
    // The failed allocation is given up, and the next one begins without a status.
    world.until("the failure is reported", |pods| !condition_message(&pods["a"]).is_empty()).await;
    let mut pace = tokio::time::interval(super::PACE);
    let allocated_again = async {
        while !world.claims().await.iter().any(|one| result(one).is_object() && one["status"]["devices"].is_null()) {
            pace.tick().await;
        }
    };
    tokio::time::timeout(super::DEADLINE, allocated_again).await.unwrap();
    assert_eq!(node_of(&world.pods().await[0]), "");
    world.report_device("a", "attached").await;
    let pods = world.until("the pod is bound", all_bound).await;
    assert_eq!(pods["a"]["status"]["nominatedNodeName"], Value::Null);
    scheduler.stop().await;
}

fn container(name: &str, gpus: u32) -> Value {
    let amounts = json!({"example.com/gpu": gpus.to_string()});
    json!({"name": name, "image": "i", "resources": {"requests": amounts, "limits": amounts}})
}

#[tokio::test]
async fn an_extended_resource_gets_a_claim_when_a_class_provides_it() {
    let world =
        World::with_devices(json!([{"name": "gpu-0"}, {"name": "gpu-1"}, {"name": "gpu-2"}, {"name": "gpu-3"}])).await;
    let scheduler = world.start();
    let spec = json!({"initContainers": [container("first", 3)], "containers": [container("main", 1)]});
    world.pod("a", 0, spec).await;
    world.until("no node has it", |pods| condition_message(&pods["a"]).contains("Insufficient example.com/gpu")).await;
    world.class(json!({"extendedResourceName": "example.com/gpu"})).await;
    let pods = world.until("the class provides it", all_bound).await;
    let claims = world.claims().await;
    let status = &pods["a"]["status"]["extendedResourceClaimStatus"];
    let [claim] = claims.as_slice() else { panic!("{claims:?}") };
    assert_eq!(status["resourceClaimName"], claim["metadata"]["name"]);
    let mapping = |container: &str, position: u32| json!({"containerName": container, "resourceName": "example.com/gpu", "requestName": format!("container-{position}-request-0")});
    // The init container borrows the device of the main container.
    assert_eq!(status["requestMappings"], json!([mapping("main", 1), mapping("first", 1), mapping("first", 0)]));
    assert_eq!(claim["status"]["allocation"]["devices"]["results"].as_array().unwrap().len(), 3);
    assert_eq!(claim["status"]["reservedFor"][0]["uid"], pods["a"]["metadata"]["uid"]);
    for name in ["b", "c"] {
        world.pod(name, 0, json!({"containers": [container("main", 1)]})).await;
    }
    let one_of_two = |pods: &BTreeMap<String, Value>| {
        pods.values().filter(|pod| node_of(pod) == "n").count() == 2 && pods.values().any(is_refused)
    };
    world.until("one device was left", one_of_two).await;
    scheduler.stop().await;
}

#[tokio::test]
async fn the_claim_of_an_earlier_attempt_is_deleted_and_frees_its_device() {
    let world = World::with_devices(json!([{"name": "gpu-0"}])).await;
    world.class(json!({"extendedResourceName": "example.com/gpu"})).await;
    world.pod("a", 0, json!({"containers": [container("main", 1)]})).await;
    // The first scheduler is killed after it has allocated the claim.
    let gate = super::Gate::new(&world, "/binding", false);
    let first = world.start_on(gate.clone(), 1);
    gate.bindings(1).await;
    first.kill().await;
    let stale = world.claims().await.remove(0);
    let second = world.start();
    let pods = world.until("the pod is bound", all_bound).await;
    let names: Vec<Value> = world.claims().await.iter().map(|claim| claim["metadata"]["name"].clone()).collect();
    assert_eq!(names, [pods["a"]["status"]["extendedResourceClaimStatus"]["resourceClaimName"].clone()]);
    assert_ne!(names[0], stale["metadata"]["name"]);
    second.stop().await;
}

#[tokio::test]
async fn a_pod_that_ends_up_with_a_device_plugin_names_no_claim() {
    // From 1.37 the API server lets no client remove this status.
    let world = World::of_version(36).await.add_devices(json!([{"name": "gpu-0"}])).await;
    world.class(json!({"extendedResourceName": "example.com/gpu"})).await;
    world.pod("a", 0, json!({"containers": [container("main", 1)]})).await;
    let gate = super::Gate::new(&world, "/binding", false);
    let first = world.start_on(gate.clone(), 1);
    gate.bindings(1).await;
    first.kill().await;
    let advertised = json!({"status": {"allocatable": {"example.com/gpu": "1"}}});
    world.client.patch_status(&Gvr::NODES, "", "n", PatchKind::Merge, &advertised).await.unwrap();
    let second = world.start();
    let pods = world.until("the pod is bound", all_bound).await;
    assert_eq!(pods["a"]["status"]["extendedResourceClaimStatus"], Value::Null);
    assert_eq!(world.claims().await, [] as [Value; 0]);
    second.stop().await;
}
