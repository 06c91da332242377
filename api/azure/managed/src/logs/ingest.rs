//! Rows of what a cluster says: lines of its control plane, audit records, events, pods and nodes.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::record::Record;
use kelson_kql::{TICKS_PER_SECOND, Ticks, Value, parse_datetime};

/// The cluster that rows belong to.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Id in the Resource Manager API.
    pub id: String,
    pub name: String,
}

impl Cluster {
    /// `/subscriptions/{subscription}/resourceGroups/{group}/...`: a part by its place.
    fn part(&self, at: usize) -> &str {
        self.id.split('/').nth(at).unwrap_or_default()
    }

    fn diagnostics(&self, time: Ticks, category: &str, text: &str) -> Record {
        Record::new("AzureDiagnostics", time)
            .text("Category", category)
            .text("log_s", text)
            .text("Resource", self.name.to_uppercase())
            .text("ResourceGroup", self.part(4).to_uppercase())
            .text("ResourceId", self.id.to_uppercase())
            .text("ResourceProvider", "MICROSOFT.CONTAINERSERVICE")
            .text("ResourceType", "MANAGEDCLUSTERS")
            .text("SubscriptionId", self.part(2))
            .text("OperationName", "Microsoft.ContainerService/managedClusters/diagnosticLogs/Read")
    }

    /// A line of a control plane component (`kube-apiserver`, `cluster-autoscaler`), once for each of the two tables
    /// that queries look in.
    pub fn control_plane(&self, time: Ticks, category: &str, level: &str, text: &str) -> [Record; 2] {
        let diagnostics = self.diagnostics(time, category, text).text("pod_s", category).text("Level", level);
        let own = Record::new("AKSControlPlane", time)
            .text("Category", category)
            .text("Level", level)
            .text("Message", text)
            .text("PodName", category)
            .text("Stream", "stderr");
        [diagnostics.text("stream_s", "stderr"), own]
    }

    /// An audit record (`audit.k8s.io/v1`, `Event`). Reads go to `kube-audit` alone, changes to `kube-audit-admin`,
    /// too.
    pub fn audit(&self, time: Ticks, event: &Json) -> Vec<Record> {
        let text = event.to_string();
        let is_change = !["get", "list", "watch"].contains(&event["verb"].as_str().unwrap_or_default());
        let mut records = Vec::new();
        for (table, category) in [("AKSAudit", "kube-audit"), ("AKSAuditAdmin", "kube-audit-admin")] {
            if table == "AKSAuditAdmin" && !is_change {
                continue;
            }
            records.push(self.diagnostics(time, category, &text).text("pod_s", "kube-apiserver"));
            let mut record = Record::new(table, time).text("PodName", "kube-apiserver");
            for (column, field) in [
                ("Verb", "verb"),
                ("Level", "level"),
                ("Stage", "stage"),
                ("AuditId", "auditID"),
                ("RequestUri", "requestURI"),
                ("UserAgent", "userAgent"),
            ] {
                record = record.text(column, text_of(&event[field]));
            }
            for (column, field) in [
                ("User", "user"),
                ("ObjectRef", "objectRef"),
                ("ResponseStatus", "responseStatus"),
                ("SourceIps", "sourceIPs"),
                ("Annotations", "annotations"),
                ("RequestObject", "requestObject"),
                ("ResponseObject", "responseObject"),
            ] {
                record = record.with(column, Value::dynamic(event[field].clone()));
            }
            let received = record.with("RequestReceivedTime", time_of(&event["requestReceivedTimestamp"]));
            records.push(received.with("StageReceivedTime", time_of(&event["stageTimestamp"])));
        }
        records
    }

    /// A Kubernetes event (`v1`, `Event`).
    pub fn event(&self, time: Ticks, event: &Json) -> Record {
        let object = &event["involvedObject"];
        let source = &event["source"];
        let component = source["component"].as_str().or(event["reportingComponent"].as_str()).unwrap_or_default();
        let count = event["count"].as_f64().unwrap_or(1.0);
        let seen = |field: &str| match time_of(&event[field]) {
            Value::Null => time_of(&event["eventTime"]),
            seen => seen,
        };
        self.named(Record::new("KubeEvents", time))
            .text("Reason", text_of(&event["reason"]))
            .text("Name", text_of(&object["name"]))
            .text("Namespace", text_of(&object["namespace"]))
            .text("Message", text_of(&event["message"]))
            .text("KubeEventType", text_of(&event["type"]))
            .text("ObjectKind", text_of(&object["kind"]))
            .with("Count", Value::Real(count))
            .with("FirstSeen", seen("firstTimestamp"))
            .with("LastSeen", seen("lastTimestamp"))
            .text("Computer", text_of(&source["host"]))
            .text("SourceComponent", component)
    }

    pub(super) fn named(&self, record: Record) -> Record {
        record.text("ClusterId", &self.id).text("ClusterName", &self.name)
    }

    /// The state of a pod (`v1`, `Pod`): one row for each container, at least one.
    pub fn pod(&self, time: Ticks, pod: &Json) -> Vec<Record> {
        let metadata = &pod["metadata"];
        let status = &pod["status"];
        let uid = text_of(&metadata["uid"]);
        let owner = metadata["ownerReferences"].as_array().and_then(|owners| owners.first()).unwrap_or(&Json::Null);
        let is_terminating = !metadata["deletionTimestamp"].is_null();
        let phase = if is_terminating { "Terminating" } else { text_of(&status["phase"]) };
        let statuses = status["containerStatuses"].as_array().map(Vec::as_slice).unwrap_or_default();
        let restarts = statuses.iter().filter_map(|status| status["restartCount"].as_i64()).sum();
        let labels = Json::Array(vec![metadata["labels"].clone()]).to_string();
        let base = self
            .named(Record::new("KubePodInventory", time))
            .text("Name", text_of(&metadata["name"]))
            .text("Namespace", text_of(&metadata["namespace"]))
            .text("Computer", text_of(&pod["spec"]["nodeName"]))
            .text("PodStatus", phase)
            .text("PodUid", uid)
            .text("ControllerName", text_of(&owner["name"]))
            .text("ControllerKind", text_of(&owner["kind"]))
            .with("PodRestartCount", Value::Long(restarts))
            .text("PodLabel", labels)
            .text("PodIp", text_of(&status["podIP"]))
            .with("PodStartTime", time_of(&status["startTime"]))
            .with("PodCreationTimeStamp", time_of(&metadata["creationTimestamp"]));
        let containers = statuses.iter().map(|container| container_row(base.clone(), uid, container));
        if statuses.is_empty() { vec![base.clone()] } else { containers.collect() }
    }

    /// The state of a node (`v1`, `Node`).
    pub fn node(&self, time: Ticks, node: &Json) -> Record {
        let metadata = &node["metadata"];
        let info = &node["status"]["nodeInfo"];
        let conditions = node["status"]["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
        let is_true = |condition: &&Json| condition["status"] == "True";
        let status: Vec<&str> =
            conditions.iter().filter(is_true).map(|condition| text_of(&condition["type"])).collect();
        let ready = conditions.iter().find(|condition| condition["type"] == "Ready").unwrap_or(&Json::Null);
        let labels = Json::Array(vec![metadata["labels"].clone()]).to_string();
        self.named(Record::new("KubeNodeInventory", time))
            .text("Computer", text_of(&metadata["name"]))
            .text("Labels", labels)
            .text("Status", status.join(","))
            .text("KubeletVersion", text_of(&info["kubeletVersion"]))
            .text("KubeProxyVersion", text_of(&info["kubeProxyVersion"]))
            .text("KubernetesProviderID", text_of(&node["spec"]["providerID"]))
            .text("OperatingSystem", text_of(&info["osImage"]))
            .with("CreationTimeStamp", time_of(&metadata["creationTimestamp"]))
            .with("LastTransitionTimeReady", time_of(&ready["lastTransitionTime"]))
    }

    /// A line that a container wrote, for both generations of the log table.
    pub fn container_line(&self, line: &ContainerLine) -> [Record; 2] {
        let time = i64::try_from(line.time).unwrap_or(i64::MAX).saturating_mul(TICKS_PER_SECOND / 1000);
        // A line that is a JSON object can be asked for its fields.
        let message = serde_json::from_str(&line.text).ok().filter(Json::is_object);
        let message = message.unwrap_or_else(|| (&*line.text).into());
        let new = Record::new("ContainerLogV2", time)
            .text("PodNamespace", &line.namespace)
            .text("PodName", &line.pod)
            .text("ContainerName", &line.container)
            .with("LogMessage", Value::dynamic(message))
            .text("ContainerId", &line.container_id)
            .text("Computer", &line.node)
            .text("LogSource", &line.stream);
        let old = Record::new("ContainerLog", time)
            .text("ContainerID", &line.container_id)
            .text("LogEntry", &line.text)
            .text("LogEntrySource", &line.stream)
            .text("Computer", &line.node);
        [new, old]
    }

    /// A measurement of a node, or of a container if `container` is its pod's uid and its name.
    pub fn counter(&self, time: Ticks, node: &str, container: Option<(&str, &str)>, name: &str, value: f64) -> Record {
        let (object, instance) = match container {
            Some((uid, container)) => ("K8SContainer", format!("{}/{uid}/{container}", self.id)),
            None => ("K8SNode", format!("{}/{node}", self.id)),
        };
        Record::new("Perf", time)
            .text("ObjectName", object)
            .text("CounterName", name)
            .text("InstanceName", instance)
            .text("Computer", node)
            .with("CounterValue", Value::Real(value))
    }
}

/// A line of a container's log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ContainerLine<'l> {
    /// Milliseconds since 1970.
    pub time: u64,
    #[serde(borrow)]
    pub namespace: Cow<'l, str>,
    #[serde(borrow)]
    pub pod: Cow<'l, str>,
    #[serde(borrow)]
    pub container: Cow<'l, str>,
    #[serde(borrow)]
    pub container_id: Cow<'l, str>,
    #[serde(borrow)]
    pub node: Cow<'l, str>,
    /// `stdout` or `stderr`.
    #[serde(borrow)]
    pub stream: Cow<'l, str>,
    #[serde(borrow)]
    pub text: Cow<'l, str>,
}

fn container_row(base: Record, uid: &str, container: &Json) -> Record {
    let state = container["state"].as_object().and_then(|state| state.iter().next());
    let (state, details) = state.map_or(("", &Json::Null), |(state, details)| (state.as_str(), details));
    let last = container["lastState"].as_object().and_then(|state| state.keys().next()).map_or("", String::as_str);
    let id = text_of(&container["containerID"]);
    base.text("ContainerName", format!("{uid}/{}", text_of(&container["name"])))
        .text("ContainerID", id.split_once("://").map_or(id, |(_, id)| id))
        .with("ContainerRestartCount", container["restartCount"].as_i64().map_or(Value::Null, Value::Long))
        .text("ContainerStatus", state)
        .text("ContainerStatusReason", text_of(&details["reason"]))
        .text("ContainerLastStatus", last)
        .with("ContainerStartTime", time_of(&details["startedAt"]))
}

pub(super) fn text_of(json: &Json) -> &str {
    json.as_str().unwrap_or_default()
}

pub(super) fn time_of(json: &Json) -> Value {
    json.as_str().and_then(parse_datetime).map_or(Value::Null, Value::Time)
}
