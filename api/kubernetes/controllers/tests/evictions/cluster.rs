//! An API server with controllers and a scheduler in this process. No kubelet runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelson_kube::{Gateway, User};
use kelson_scheduler::{QUEUE_MANIFESTS, Settings, configuration};
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams, PatchKind};
use kelson_wire::model::ModelStore;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The queues with their quotas of GPUs.
pub const QUOTAS: [(&str, u64); 3] = [("a", 12), ("b", 8), ("guests", 0)];
/// A policy refuses the binding of each pod whose name begins with this.
pub const REFUSED: &str = "refused";
const NAMESPACE: &str = "default";
const GPU: &str = "nvidia.com/gpu";
const QUEUE: &str = "kai.scheduler/queue";
const QUEUES: Gvr = cluster_wide("scheduling.run.ai", "v2", "queues", "Queue");
const POLICIES: Gvr =
    cluster_wide("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies", "ValidatingAdmissionPolicy");
const POLICY_BINDINGS: Gvr =
    Gvr { resource: "validatingadmissionpolicybindings", kind: "ValidatingAdmissionPolicyBinding", ..POLICIES };
/// What the scheduler needs of its manifests.
const INSTALLED: [Gvr; 4] = [
    cluster_wide("apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition"),
    cluster_wide("scheduling.k8s.io", "v1", "priorityclasses", "PriorityClass"),
    cluster_wide("rbac.authorization.k8s.io", "v1", "clusterroles", "ClusterRole"),
    cluster_wide("rbac.authorization.k8s.io", "v1", "clusterrolebindings", "ClusterRoleBinding"),
];

const fn cluster_wide(group: &'static str, version: &'static str, resource: &'static str, kind: &'static str) -> Gvr {
    Gvr { group, version, resource, kind, namespaced: false }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Reclaim,
    Move,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodState {
    pub uid: String,
    pub workload: String,
    pub has_owner: bool,
    pub queue: String,
    pub gpus: u64,
    pub node: String,
    pub nominated: String,
    pub is_terminating: bool,
    /// That of its deletion.
    pub grace_seconds: Option<u64>,
    pub evicted_for: Option<Cause>,
}

fn text(object: &Value, pointer: &str) -> String {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().into()
}

fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|one| one["type"] == kind && one["status"] == "True")
}

impl PodState {
    fn of(pod: &Value) -> PodState {
        let cause = |condition| match text(condition, "/message") {
            message if message.contains("reclaiming") => Cause::Reclaim,
            message if message.contains("moving") => Cause::Move,
            _ => Cause::Other,
        };
        PodState {
            uid: text(pod, "/metadata/uid"),
            workload: text(pod, "/metadata/labels/workload"),
            has_owner: pod["metadata"]["ownerReferences"].is_array(),
            queue: text(&pod["metadata"]["labels"][QUEUE], ""),
            gpus: text(&pod["spec"]["containers"][0]["resources"]["limits"][GPU], "").parse().unwrap(),
            node: text(pod, "/spec/nodeName"),
            nominated: text(pod, "/status/nominatedNodeName"),
            is_terminating: pod["metadata"]["deletionTimestamp"].is_string(),
            grace_seconds: pod["metadata"]["deletionGracePeriodSeconds"].as_u64(),
            evicted_for: condition(pod, "DisruptionTarget").map(cause),
        }
    }
}

/// Returns a preemptible pod that terminates until [`Cluster::end_pod`].
pub fn pod(workload: &str, queue: &str, gpus: u64) -> Value {
    let container = json!({"name": "c", "image": "i", "resources": {"limits": {GPU: gpus.to_string()}}});
    json!({
        "metadata": {"name": workload, "labels": {"workload": workload, QUEUE: queue}},
        "spec": {"priorityClassName": "train", "terminationGracePeriodSeconds": 3600, "containers": [container]},
    })
}

/// Repeats a request for a kind or a policy that takes effect a moment after its creation.
async fn until_accepted(request: impl AsyncFn() -> Result<(), ApiError>) {
    let mut pace = tokio::time::interval(crate::PACE);
    let began = pace.tick().await;
    while let Err(error) = request().await {
        assert!(began.elapsed() < crate::DEADLINE, "{error}");
        pace.tick().await;
    }
}

pub struct Cluster {
    gateway: Gateway,
    client: Client,
    shutdown: CancellationToken,
    scheduler: Option<JoinHandle<()>>,
}

impl Cluster {
    pub async fn start() -> Cluster {
        let config = kelson_kube::Config::without_controllers();
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
        let client = Client::new(gateway.transport(User::new("admin", &["system:masters"])), "test");
        let mut cluster = Cluster { gateway, client, shutdown: CancellationToken::new(), scheduler: None };
        for manifest in QUEUE_MANIFESTS.split("---\n") {
            let object: Value = kelson_common::yaml::decode(manifest.as_bytes()).unwrap();
            if let Some(gvr) = INSTALLED.iter().find(|gvr| object["kind"] == gvr.kind) {
                cluster.client.create::<IgnoredAny>(gvr, "", &object).await.unwrap();
            }
        }
        for (name, quota) in QUOTAS {
            let gpu = json!({"quota": quota, "limit": -1, "overQuotaWeight": 1});
            cluster.create(&QUEUES, json!({"name": name}), json!({"resources": {"gpu": gpu}})).await;
        }
        cluster.refuse_bindings().await;

        let controllers = kelson_controllers::Config {
            controllers: ["job", "replicaset"].map(|name| format!("{name}-controller")).into(),
            job_pod_failure_backoff: Duration::ZERO,
            ..kelson_controllers::Config::default()
        };
        tokio::spawn(kelson_controllers::run(cluster.client.clone(), controllers, cluster.shutdown.clone()));
        cluster.restart_scheduler().await;
        cluster
    }

    async fn refuse_bindings(&self) {
        let rule =
            json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods/binding"]});
        let validation = json!({"expression": format!("!object.metadata.name.startsWith('{REFUSED}')")});
        let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
        self.create(&POLICIES, json!({"name": REFUSED}), policy).await;
        let binding = json!({"policyName": REFUSED, "validationActions": ["Deny"]});
        self.create(&POLICY_BINDINGS, json!({"name": REFUSED}), binding).await;
        let binding =
            json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": REFUSED}, "target": {"name": "n"}});
        until_accepted(async || {
            match self.client.dry_run_create_sub(&Gvr::PODS, NAMESPACE, REFUSED, "binding", &binding).await {
                Err(error) if error.code() == 422 => Ok(()),
                answer => answer,
            }
        })
        .await;
    }

    /// Kills the scheduler, and starts one with the rights that the manifests grant.
    pub async fn restart_scheduler(&mut self) {
        self.kill_scheduler().await;
        let profile = json!({"plugins": {"multiPoint": {"enabled": [{"name": "Queues"}]}}});
        let file =
            json!({"apiVersion": configuration::VERSION, "kind": "KubeSchedulerConfiguration", "profiles": [profile]});
        let (file, extensions) = configuration::read_extended(file, |text| Err(text.into())).unwrap();
        let mut settings = Settings::from_file(&file, extensions);
        settings.config.seed = 1;
        settings.config.workers = 1;
        settings.config.waits.initial_backoff = 100;
        settings.config.waits.max_backoff = 400;
        let user = User::new("system:kube-scheduler", &["system:authenticated"]);
        let client = Client::new(self.gateway.transport(user), "scheduler");
        let metrics = settings.new_metrics();
        let run = kelson_scheduler::run_configured(client, settings, metrics, self.shutdown.clone());
        self.scheduler = Some(tokio::spawn(run));
    }

    pub async fn kill_scheduler(&mut self) {
        if let Some(task) = self.scheduler.take() {
            task.abort();
            assert!(task.await.is_err_and(|error| error.is_cancelled()));
        }
    }

    pub async fn stop(&mut self) {
        self.kill_scheduler().await;
        self.shutdown.cancel();
    }

    pub async fn create(&self, gvr: &Gvr, metadata: Value, spec: Value) {
        let object = json!({"apiVersion": gvr.api_version(), "kind": gvr.kind, "metadata": metadata, "spec": spec});
        let namespace = if gvr.namespaced { NAMESPACE } else { "" };
        until_accepted(async || self.client.create::<IgnoredAny>(gvr, namespace, &object).await.map(drop)).await;
    }

    pub async fn add_node(&self, name: &str, gpus: u64) {
        self.create(&Gvr::NODES, json!({"name": name}), json!({})).await;
        let amounts = json!({"cpu": "8", "memory": "8Gi", "pods": "110", GPU: gpus.to_string()});
        let status = json!({"status": {"capacity": amounts, "allocatable": amounts}});
        self.client.patch_status(&Gvr::NODES, "", name, PatchKind::Merge, &status).await.unwrap();
    }

    /// Deletes a node, or a workload with its pods.
    pub async fn delete(&self, gvr: &Gvr, name: &str) {
        let namespace = if gvr.namespaced { NAMESPACE } else { "" };
        ignore_absence(self.client.delete(gvr, namespace, name, &json!({"propagationPolicy": "Background"})).await);
        for (pod, _) in self.pods().await.iter().filter(|(_, pod)| pod.workload == name) {
            self.end_pod(pod).await;
        }
    }

    /// Does what a kubelet does when the containers of a terminating pod have ended.
    pub async fn end_pod(&self, name: &str) {
        let status = json!({"status": {"phase": "Failed"}});
        ignore_absence(self.client.patch_status(&Gvr::PODS, NAMESPACE, name, PatchKind::Merge, &status).await);
        ignore_absence(self.client.delete(&Gvr::PODS, NAMESPACE, name, &json!({"gracePeriodSeconds": 0})).await);
    }

    pub async fn list(&self, gvr: &Gvr) -> Vec<Value> {
        self.client.list(gvr, NAMESPACE, &ListParams::default()).await.unwrap().items
    }

    pub async fn pods(&self) -> BTreeMap<String, PodState> {
        self.list(&Gvr::PODS).await.iter().map(|pod| (text(pod, "/metadata/name"), PodState::of(pod))).collect()
    }

    pub async fn failed_jobs(&self) -> Vec<String> {
        let has_failed = |job: &&Value| condition(job, "FailureTarget").or(condition(job, "Failed")).is_some();
        self.list(&Gvr::JOBS).await.iter().filter(has_failed).map(|job| text(job, "/metadata/name")).collect()
    }
}

#[track_caller]
fn ignore_absence(answer: Result<(), ApiError>) {
    assert!(answer.as_ref().err().is_none_or(ApiError::is_not_found), "{answer:?}");
}
