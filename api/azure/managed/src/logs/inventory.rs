//! Rows of what a cluster is at one moment: measurements, images, volumes and deployments.
//!
//! Names and units are those of Azure's Container insights.

use serde_json::{Value as Json, json};

use super::ingest::{Cluster, text_of, time_of};
use super::record::Record;
use kelson_kql::{Ticks, Value};
use kelson_wire::kube::quantity;

/// Counters of resources, by the name of the resource: what it is called in `Perf`, and whether it is counted in
/// thousandths of a core, which are reported as billionths.
const RESOURCES: [(&str, [&str; 2], bool); 2] =
    [("cpu", ["cpu", "NanoCores"], true), ("memory", ["memory", "Bytes"], false)];

fn list(json: &Json) -> &[Json] {
    json.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// An amount in the unit of its counter.
fn amount(text: &Json, is_cpu: bool) -> Option<f64> {
    let text = text.as_str()?;
    if is_cpu { Some(quantity::millis(text)? as f64 * 1e6) } else { quantity::units(text).map(|units| units as f64) }
}

/// Requests of the containers of a pod, in the units of [`RESOURCES`].
pub fn requests(pod: &Json) -> [f64; 2] {
    let containers = list(&pod["spec"]["containers"]);
    RESOURCES.map(|(resource, _, is_cpu)| {
        containers.iter().filter_map(|one| amount(&one["resources"]["requests"][resource], is_cpu)).sum()
    })
}

impl Cluster {
    /// Size and use of a node. `used` is what its pods use, in billionths of a core and bytes.
    pub fn node_counters(&self, time: Ticks, node: &Json, used: [f64; 2]) -> Vec<Record> {
        let name = text_of(&node["metadata"]["name"]);
        let mut records = Vec::new();
        let mut add = |counter: String, value: f64| records.push(self.counter(time, name, None, &counter, value));
        for ((resource, [what, unit], is_cpu), used) in RESOURCES.into_iter().zip(used) {
            for (kind, field) in [("Capacity", "capacity"), ("Allocatable", "allocatable")] {
                if let Some(value) = amount(&node["status"][field][resource], is_cpu) {
                    add(format!("{what}{kind}{unit}"), value);
                }
            }
            if is_cpu {
                add("cpuUsageNanoCores".into(), used);
            } else {
                add("memoryRssBytes".into(), used);
                add("memoryWorkingSetBytes".into(), used);
            }
        }
        records
    }

    /// Use, requests and limits of the running containers of a pod. A simulated container uses what it requests.
    pub fn pod_counters(&self, time: Ticks, pod: &Json) -> Vec<Record> {
        let node = text_of(&pod["spec"]["nodeName"]);
        let uid = text_of(&pod["metadata"]["uid"]);
        let mut records = Vec::new();
        if pod["status"]["phase"] != "Running" {
            return records;
        }
        for container in list(&pod["spec"]["containers"]) {
            let name = text_of(&container["name"]);
            let mut add =
                |counter: &str, value: f64| records.push(self.counter(time, node, Some((uid, name)), counter, value));
            for (resource, [what, unit], is_cpu) in RESOURCES {
                let request = amount(&container["resources"]["requests"][resource], is_cpu);
                let limit = amount(&container["resources"]["limits"][resource], is_cpu);
                for (kind, value) in [("Request", request), ("Limit", limit)] {
                    if let Some(value) = value {
                        add(&format!("{what}{kind}{unit}"), value);
                    }
                }
                let used = request.unwrap_or(0.0);
                if is_cpu {
                    add("cpuUsageNanoCores", used);
                } else {
                    add("memoryRssBytes", used);
                    add("memoryWorkingSetBytes", used);
                }
            }
        }
        records
    }

    /// Containers of a pod with their images.
    pub fn containers(&self, time: Ticks, pod: &Json) -> Vec<Record> {
        let statuses = list(&pod["status"]["containerStatuses"]);
        let row = |status: &Json| {
            let image = text_of(&status["image"]);
            let (repository, tag) = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((image, ""));
            let state = status["state"].as_object().and_then(|state| state.iter().next());
            let (state, details) = state.map_or(("", &Json::Null), |(state, details)| (state.as_str(), details));
            let state = match (state, details["exitCode"].as_i64()) {
                ("terminated", Some(0)) => "Stopped",
                ("terminated", _) => "Failed",
                ("running", _) => "Running",
                _ => "Waiting",
            };
            let id = text_of(&status["containerID"]);
            let (registry, repository) = repository.rsplit_once('/').unwrap_or(("", repository));
            let name = format!("{}/{}", text_of(&pod["metadata"]["uid"]), text_of(&status["name"]));
            Record::new("ContainerInventory", time)
                .text("Image", repository)
                .text("ImageTag", tag)
                .text("Repository", registry)
                .text("ImageID", text_of(&status["imageID"]))
                .text("ContainerState", state)
                .text("Name", name)
                .text("Computer", text_of(&pod["spec"]["nodeName"]))
                .text("ContainerID", id.split_once("://").map_or(id, |(_, id)| id))
                .text("ContainerHostname", text_of(&pod["metadata"]["name"]))
                .with("ExitCode", details["exitCode"].as_i64().map_or(Value::Null, Value::Long))
                .with("CreatedTime", time_of(&pod["metadata"]["creationTimestamp"]))
                .with("StartedTime", time_of(&details["startedAt"]))
                .with("FinishedTime", time_of(&details["finishedAt"]))
        };
        statuses.iter().map(row).collect()
    }

    /// A persistent volume (`v1`, `PersistentVolume`).
    pub fn volume(&self, time: Ticks, volume: &Json) -> Record {
        let spec = &volume["spec"];
        let source = spec.as_object().into_iter().flatten().find(|(_, value)| {
            value.is_object() && {
                // What else is an object there describes no source.
                value.get("driver").is_some() || value.get("path").is_some() || value.get("server").is_some()
            }
        });
        let modes: Vec<&str> = list(&spec["accessModes"]).iter().map(text_of).collect();
        let claim = &spec["claimRef"];
        self.named(Record::new("KubePVInventory", time))
            .text("PVName", text_of(&volume["metadata"]["name"]))
            .text("PVStatus", text_of(&volume["status"]["phase"]))
            .text("PVStorageClassName", text_of(&spec["storageClassName"]))
            .text("PVType", source.map_or("", |(kind, _)| kind))
            .text("PVAccessModes", modes.join(","))
            .text("PVCName", text_of(&claim["name"]))
            .text("PVCNamespace", text_of(&claim["namespace"]))
            .with("PVCapacityBytes", amount(&spec["capacity"]["storage"], false).map_or(Value::Null, Value::Real))
            .with("PVCreationTimeStamp", time_of(&volume["metadata"]["creationTimestamp"]))
            .with("PVTypeInfo", source.map_or(Value::Null, |(_, details)| Value::dynamic(details.clone())))
    }

    /// The ready replicas of a deployment (`apps/v1`, `Deployment`), as Container insights reports the state of
    /// workloads.
    pub fn deployment(&self, time: Ticks, deployment: &Json) -> Record {
        let metadata = &deployment["metadata"];
        let status = &deployment["status"];
        let count = |value: &Json| value.as_i64().unwrap_or(0);
        let tags = json!({
            "container.azm.ms/clusterId": self.id,
            "container.azm.ms/clusterName": self.name,
            "deployment": metadata["name"],
            "k8sNamespace": metadata["namespace"],
            "creationTime": metadata["creationTimestamp"],
            "deploymentStrategy": deployment["spec"]["strategy"]["type"],
            "spec_replicas": count(&deployment["spec"]["replicas"]),
            "status_replicas": count(&status["replicas"]),
            "status_replicas_available": count(&status["availableReplicas"]),
            "status_replicas_updated": count(&status["updatedReplicas"]),
        });
        Record::new("InsightsMetrics", time)
            .text("Name", "kube_deployment_status_replicas_ready")
            .text("Namespace", "container.azm.ms/kubestate")
            .text("Origin", "container.azm.ms")
            .text("Tags", tags.to_string())
            .with("Val", Value::Real(count(&status["readyReplicas"]) as f64))
    }

    /// A sign of life of a Ready node.
    pub fn heartbeat(&self, time: Ticks, node: &Json) -> Option<Record> {
        let is_ready = |condition: &Json| condition["type"] == "Ready" && condition["status"] == "True";
        let status = &node["status"];
        let address = list(&status["addresses"]).iter().find(|address| address["type"] == "InternalIP");
        list(&status["conditions"]).iter().any(is_ready).then(|| {
            let os = if status["nodeInfo"]["operatingSystem"] == "windows" { "Windows" } else { "Linux" };
            Record::new("Heartbeat", time)
                .text("Computer", text_of(&node["metadata"]["name"]))
                .text("OSType", os)
                .text("Version", text_of(&status["nodeInfo"]["kubeletVersion"]))
                .text("Category", "Azure Monitor Agent")
                .text("ComputerIP", address.map_or("", |address| text_of(&address["address"])))
        })
    }
}
