//! Jobs.

use kelson_wire::kube::meta::null_default;
use kelson_wire::kube::{LabelSelector, ObjectMeta};
use serde::{Deserialize, Serialize};

use super::Template;
use super::fields::Condition;

/// A Job.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Job {
    pub metadata: ObjectMeta,
    pub spec: JobSpec,
    pub status: JobStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct JobSpec {
    pub parallelism: Option<i64>,
    pub completions: Option<i64>,
    pub backoff_limit: Option<i64>,
    pub active_deadline_seconds: Option<i64>,
    pub ttl_seconds_after_finished: Option<i64>,
    /// Failures after which a completion index fails. Only for indexed Jobs.
    pub backoff_limit_per_index: Option<i64>,
    /// Number of failed indexes beyond which the Job fails.
    pub max_failed_indexes: Option<i64>,
    pub pod_failure_policy: Option<PodFailurePolicy>,
    pub success_policy: Option<SuccessPolicy>,
    /// `Failed`: terminating pods are replaced after they have finished. `TerminatingOrFailed`: at once.
    pub pod_replacement_policy: Option<String>,
    /// Controller of the Job. `None` for the Job controller of the control plane.
    pub managed_by: Option<String>,
    pub suspend: Option<bool>,
    /// `Indexed`, or `NonIndexed`, which is the default.
    pub completion_mode: String,
    pub selector: LabelSelector,
    pub template: Template,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct PodFailurePolicy {
    #[serde(deserialize_with = "null_default")]
    pub rules: Vec<PodFailurePolicyRule>,
}

/// Rule with a requirement on exit codes, or on conditions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct PodFailurePolicyRule {
    /// `Count`, `Ignore`, `FailIndex` or `FailJob`.
    pub action: String,
    pub on_exit_codes: Option<ExitCodeRequirement>,
    #[serde(deserialize_with = "null_default")]
    pub on_pod_conditions: Vec<ConditionPattern>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ExitCodeRequirement {
    /// `None` for all containers.
    pub container_name: Option<String>,
    /// `In` or `NotIn`.
    pub operator: String,
    #[serde(deserialize_with = "null_default")]
    pub values: Vec<i64>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ConditionPattern {
    #[serde(rename = "type")]
    pub kind: String,
    /// Empty for `True`.
    pub status: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct SuccessPolicy {
    #[serde(deserialize_with = "null_default")]
    pub rules: Vec<SuccessPolicyRule>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct SuccessPolicyRule {
    /// Indexes in the format of `status.completedIndexes`. `None` for all.
    pub succeeded_indexes: Option<String>,
    pub succeeded_count: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct JobStatus {
    pub active: i64,
    pub ready: Option<i64>,
    pub terminating: Option<i64>,
    pub succeeded: i64,
    pub failed: i64,
    pub start_time: Option<String>,
    pub completion_time: Option<String>,
    pub completed_indexes: String,
    /// Only with `backoffLimitPerIndex`.
    pub failed_indexes: Option<String>,
    pub uncounted_terminated_pods: Option<Uncounted>,
    #[serde(deserialize_with = "null_default")]
    pub conditions: Vec<Condition>,
}

/// Finished pods with the tracking finalizer. They are not counted yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Uncounted {
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub succeeded: Vec<String>,
    #[serde(deserialize_with = "null_default", skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<String>,
}
