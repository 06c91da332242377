//! CronJobs.

use kelson_wire::kube::ObjectMeta;
use kelson_wire::kube::meta::null_default;
use serde::{Deserialize, Serialize};

use super::Template;

/// A CronJob.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct CronJob {
    pub metadata: ObjectMeta,
    pub spec: CronJobSpec,
    pub status: CronJobStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct CronJobSpec {
    pub schedule: String,
    /// Name in the time zone database. `None` for UTC.
    pub time_zone: Option<String>,
    /// Time after the scheduled time until which a Job can still be started.
    pub starting_deadline_seconds: Option<i64>,
    /// `Forbid`, `Replace`, or `Allow`, which is the default.
    pub concurrency_policy: String,
    pub suspend: Option<bool>,
    /// `JobTemplateSpec` as received.
    pub job_template: Template,
    pub successful_jobs_history_limit: Option<i64>,
    pub failed_jobs_history_limit: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct CronJobStatus {
    /// Unfinished Jobs.
    #[serde(deserialize_with = "null_default")]
    pub active: Vec<JobReference>,
    pub last_schedule_time: Option<String>,
    /// Completion time of the latest successful Job.
    pub last_successful_time: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct JobReference {
    pub api_version: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource_version: String,
}
