//! API objects, reduced to the fields that agents use.

use std::sync::{Arc, OnceLock};

use kelson_objects::json_view;
use kelson_wire::keyed;
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{Affinity, Keyed, ObjectMeta, Toleration};
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::plan::variables::EnvPlan;
use crate::status_digest::StatusDigest;

macro_rules! view {
    ($($(#[$doc:meta])* $name:ident { $($(#[$attr:meta])* $field:ident: $type:ty,)* })*) => {
        $($(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $name {
            $(#[serde(deserialize_with = "null_default")] $(#[$attr])* pub $field: $type,)*
        })*
    };
}

view! {
    /// A Pod.
    Pod {
        metadata: ObjectMeta,
        spec: PodSpec,
        status: PodStatus,
        /// Hash of the labels, annotations and finalizers, and of all fields of the spec that can change.
        #[serde(skip)] digest: Option<u64>,
        #[serde(skip)] status_digest: StatusDigest,
    }
    /// `spec` of a pod.
    PodSpec {
        node_name: String,
        init_containers: Vec<Container>,
        containers: Vec<Container>,
        restart_policy: String,
        termination_grace_period_seconds: Option<i64>,
        active_deadline_seconds: Option<i64>,
        node_selector: StringMap,
        affinity: Affinity,
        tolerations: Vec<Toleration>,
        host_network: bool,
        hostname: String,
        readiness_gates: Vec<ReadinessGate>,
        overhead: StringMap,
        resources: Resources,
        volumes: Vec<Volume>,
        service_account_name: String,
        priority: i64,
        os: Option<Named>,
        security_context: SecurityContext,
        subdomain: String,
        #[serde(rename = "setHostnameAsFQDN")] set_hostname_as_fqdn: bool,
        ephemeral_containers: Vec<Container>,
        host_aliases: Vec<IgnoredAny>,
        dns_config: DnsConfig,
    }
    DnsConfig { nameservers: Vec<IgnoredAny>, searches: Vec<IgnoredAny>, }
    /// A volume of a pod. Only the source of its type is set.
    Volume {
        name: String,
        config_map: Option<ObjectSource>,
        secret: Option<ObjectSource>,
        projected: Option<ProjectedSource>,
        #[serde(rename = "downwardAPI")] downward_api: Option<DownwardApi>,
        persistent_volume_claim: Option<ClaimSource>,
        ephemeral: Option<IgnoredAny>,
        host_path: Option<HostPathSource>,
        empty_dir: Option<IgnoredAny>,
        csi: Option<CsiSource>,
    }
    /// Of a pod or a container.
    SecurityContext { run_as_non_root: Option<bool>, run_as_user: Option<i64>, sysctls: Vec<Named>, }
    Named { name: String, }
    CsiSource { driver: String, }
    HostPathSource { path: String, }
    /// Reference to a ConfigMap or Secret. In volumes the name of a Secret is `secretName`.
    ObjectSource { name: String, secret_name: String, items: Vec<KeyPath>, optional: bool, default_mode: Option<i64>, }
    KeyPath { key: String, path: String, mode: Option<i64>, }
    ProjectedSource { sources: Vec<Projection>, default_mode: Option<i64>, }
    Projection {
        config_map: Option<ObjectSource>,
        secret: Option<ObjectSource>,
        #[serde(rename = "downwardAPI")] downward_api: Option<DownwardApi>,
        service_account_token: Option<TokenSource>,
        cluster_trust_bundle: Option<BundleSource>,
    }
    BundleSource {
        path: String,
        name: String,
        signer_name: String,
        label_selector: Option<kelson_wire::kube::LabelSelector>,
        optional: bool,
    }
    TokenSource { path: String, audience: String, expiration_seconds: Option<i64>, }
    DownwardApi { items: Vec<DownwardItem>, default_mode: Option<i64>, }
    DownwardItem {
        path: String,
        mode: Option<i64>,
        field_ref: Option<FieldRef>,
        resource_field_ref: Option<ResourceFieldRef>,
    }
    ClaimSource { claim_name: String, }
    /// A container of a pod.
    Container {
        name: String,
        image: String,
        command: Vec<String>,
        args: Vec<String>,
        env: Arc<Variables>,
        env_from: Vec<EnvFromSource>,
        volume_mounts: Vec<VolumeMount>,
        image_pull_policy: String,
        restart_policy: String,
        restart_policy_rules: Vec<RestartRule>,
        ports: Vec<Port>,
        resources: Resources,
        resize_policy: Vec<ResizePolicy>,
        liveness_probe: Option<Probe>,
        readiness_probe: Option<Probe>,
        startup_probe: Option<Probe>,
        lifecycle: Lifecycle,
        stdin: bool,
        security_context: SecurityContext,
    }
    EnvVar { name: String, value: String, value_from: EnvSource, }
    EnvSource {
        field_ref: Option<FieldRef>,
        resource_field_ref: Option<ResourceFieldRef>,
        config_map_key_ref: Option<KeyRef>,
        secret_key_ref: Option<KeyRef>,
    }
    RestartRule { action: String, exit_codes: ExitCodes, }
    ExitCodes { operator: String, values: Vec<i32>, }
    ResizePolicy { resource_name: String, restart_policy: String, }
    KeyRef { name: String, key: String, optional: bool, }
    EnvFromSource { prefix: String, config_map_ref: Option<KeyRef>, secret_ref: Option<KeyRef>, }
    ResourceFieldRef { container_name: String, resource: String, divisor: String, }
    VolumeMount { name: String, mount_path: String, sub_path: String, sub_path_expr: String, read_only: bool, }
    FieldRef { field_path: String, }
    Port { container_port: i64, host_port: i64, protocol: String, #[serde(rename = "hostIP")] host_ip: String, }
    Resources { requests: StringMap, limits: StringMap, }
    Probe {
        initial_delay_seconds: Option<i64>,
        period_seconds: Option<i64>,
        success_threshold: Option<i64>,
        failure_threshold: Option<i64>,
        exec: Option<Exec>,
        http_get: Option<HttpGet>,
    }
    Exec { command: Vec<String>, }
    HttpGet { path: String, }
    Lifecycle { post_start: Option<Hook>, pre_stop: Option<Hook>, }
    Hook { exec: Option<Exec>, sleep: Option<Sleep>, }
    Sleep { seconds: i64, }
    ReadinessGate { condition_type: String, }
    /// Status of a pod, for adoption after a restart.
    PodStatus {
        phase: String,
        reason: String,
        start_time: Option<String>,
        #[serde(rename = "podIP")] pod_ip: String,
        conditions: Vec<Condition>,
        init_container_statuses: Vec<ContainerStatus>,
        container_statuses: Vec<ContainerStatus>,
    }
    Condition { r#type: String, status: String, last_transition_time: Option<String>, }
    ContainerStatus {
        name: String,
        image: String,
        /// The API server does not validate this field, so it can be negative.
        restart_count: i64,
        ready: bool,
        started: Option<bool>,
        state: ContainerState,
        last_state: ContainerState,
    }
    ContainerState { running: Option<RunningState>, terminated: Option<TerminatedState>, waiting: Option<WaitingState>, }
    RunningState { started_at: Option<String>, }
    WaitingState { reason: String, }
    TerminatedState { exit_code: i32, reason: String, started_at: Option<String>, finished_at: Option<String>, }
    /// A Node.
    Node { metadata: ObjectMeta, spec: NodeSpec, status: NodeStatus, }
    NodeSpec { #[serde(rename = "podCIDR")] pod_cidr: String, taints: Vec<Taint>, }
    Taint { key: String, value: String, effect: String, }
    NodeStatus {
        conditions: Vec<Condition>,
        capacity: StringMap,
        allocatable: StringMap,
        addresses: Vec<NodeAddress>,
        daemon_endpoints: DaemonEndpoints,
        node_info: NodeInfo,
        volumes_attached: Vec<AttachedVolume>,
        volumes_in_use: Vec<String>,
    }
    NodeAddress { r#type: String, address: String, }
    DaemonEndpoints { kubelet_endpoint: DaemonEndpoint, }
    DaemonEndpoint { #[serde(rename = "Port")] port: i64, }
    NodeInfo {
        kubelet_version: String,
        kernel_version: String,
        os_image: String,
        operating_system: String,
        architecture: String,
    }
    AttachedVolume { name: String, }
}

/// `env` of a container. Pods that arrive as trees share equal ones, and with them their plan.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct Variables {
    pub list: Vec<EnvVar>,
    /// Set by the first container whose plan follows from the list alone.
    #[serde(skip)]
    pub plan: OnceLock<EnvPlan>,
}

impl PartialEq for Variables {
    fn eq(&self, other: &Variables) -> bool {
        self.list == other.list
    }
}

impl NodeStatus {
    /// Whether the condition of this type is `True`, or `False` if `holds` is not set.
    pub fn has_condition(&self, kind: &str, holds: bool) -> bool {
        let wanted = if holds { "True" } else { "False" };
        self.conditions.iter().any(|condition| condition.r#type == kind && condition.status == wanted)
    }
}

/// Object on its way from a watch to the state machine. The content can be taken once, and the reflector's cache keeps
/// only the name and versions, so that objects are not stored twice.
pub(crate) struct TakeOnce<T> {
    meta: ObjectMeta,
    object: Mutex<Option<Box<T>>>,
}

/// Returns the metadata that a reflector's cache needs.
pub(crate) fn identity(full: &ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: full.name.clone(),
        namespace: full.namespace.clone(),
        uid: full.uid.clone(),
        resource_version: full.resource_version.clone(),
        ..ObjectMeta::default()
    }
}

keyed!(Node);

impl<T> TakeOnce<T> {
    /// Returns the object on the first call.
    pub fn take(&self) -> Option<Box<T>> {
        self.object.lock().take()
    }
}

impl<'de, T: Keyed> Deserialize<'de> for TakeOnce<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let object = Box::new(T::deserialize(deserializer)?);
        Ok(TakeOnce { meta: identity(T::meta(&object)), object: Mutex::new(Some(object)) })
    }
}

impl<T: Keyed> Keyed for TakeOnce<T> {
    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }
}

/// Answer to a write.
#[json_view]
pub struct Written {
    pub metadata: WrittenMeta,
    pub status: WrittenStatus,
}

/// Metadata of the answer.
#[json_view]
pub struct WrittenMeta {
    pub uid: Arc<str>,
    pub resource_version: Arc<str>,
}

/// Status in the answer. It shows whether the API server kept the status of a new object.
#[json_view]
pub struct WrittenStatus {
    pub conditions: Vec<serde::de::IgnoredAny>,
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{Extreme, kind, sample};

    use super::*;

    #[test]
    fn views_accept_extreme_values_of_the_api_types() {
        for extreme in Extreme::ALL {
            let object = |name| sample(kind("", "v1", name).unwrap(), extreme).to_string();
            serde_json::from_str::<Pod>(&object("Pod")).unwrap();
            serde_json::from_str::<TakeOnce<Node>>(&object("Node")).unwrap();
        }
    }
}
