//! Whether the owner of an evicted pod replaces it.

use kelson_objects::json_view;
use kelson_sched::queues::Tolerance;
use serde::de::IgnoredAny;

use crate::raw;

const DEFAULT_BACKOFF_LIMIT: i64 = 6;
/// The exit codes after SIGKILL and SIGTERM.
const SIGNAL_CODES: [i64; 2] = [137, 143];

/// Whether a label is that of the head of a Ray cluster. No replacement has its state, which is that of all workers.
pub fn marks_ray_head(key: &str, value: &str) -> bool {
    matches!((key, value), ("ray.io/node-type", "head") | ("ray.io/group", "headgroup"))
}

/// Whether a controller creates another pod if this one is deleted. A Job does so only within its tolerance.
pub fn is_replaced(meta: &raw::Meta<'_>, spec: &raw::PodSpec<'_>) -> bool {
    let Some(owner) = meta.owner_references.iter().find(|reference| reference.controller) else { return false };
    match (owner.api_version.as_str(), owner.kind.as_str()) {
        ("apps/v1", "ReplicaSet" | "StatefulSet" | "DaemonSet") | ("batch/v1", "Job") => true,
        ("v1", kind) => kind == "ReplicationController",
        _ => {
            // Operators of tasks, such as Argo's and Spark's, may take the loss of a pod for a failure.
            let is_task = matches!(spec.restart_policy.as_str(), "Never" | "OnFailure");
            !is_task && !meta.labels.0.iter().any(|(key, value)| marks_ray_head(key, value))
        }
    }
}

#[json_view]
pub struct RawJobSpec {
    pub active_deadline_seconds: Option<i64>,
    backoff_limit: Option<i64>,
    backoff_limit_per_index: Option<i64>,
    completions: Option<i64>,
    pod_failure_policy: Option<RawPolicy>,
}

#[json_view]
struct RawPolicy {
    rules: Vec<RawRule>,
}

#[json_view]
struct RawRule {
    action: Option<String>,
    on_exit_codes: Option<RawExitCodes>,
    on_pod_conditions: Vec<RawPattern>,
}

#[json_view]
struct RawExitCodes {
    operator: Option<String>,
    values: Vec<i64>,
}

#[json_view]
struct RawPattern {
    #[serde(rename = "type")]
    kind: Option<String>,
    status: Option<String>,
}

#[json_view]
pub struct RawJobStatus {
    failed: Option<i64>,
    succeeded: Option<i64>,
    uncounted_terminated_pods: Option<RawUncounted>,
}

#[json_view]
struct RawUncounted {
    failed: Vec<IgnoredAny>,
    succeeded: Vec<IgnoredAny>,
}

/// What the eviction of a pod does to its Job, from the mildest effect to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Ignored,
    Counted,
    Fatal,
}

impl RawRule {
    fn effect(&self) -> Effect {
        match self.action.as_deref() {
            Some("Ignore") => Effect::Ignored,
            Some("FailJob" | "FailIndex") => Effect::Fatal,
            _ => Effect::Counted,
        }
    }

    fn patterns(&self) -> impl Iterator<Item = (&str, &str)> {
        let patterns = self.on_pod_conditions.iter();
        patterns.map(|one| (one.kind.as_deref().unwrap_or_default(), one.status.as_deref().unwrap_or("True")))
    }

    fn must_match(&self) -> bool {
        self.patterns().any(|pattern| pattern == ("DisruptionTarget", "True"))
    }

    fn may_match(&self) -> bool {
        let has_signal = |codes: &RawExitCodes| {
            let is_in = codes.operator.as_deref() == Some("In");
            SIGNAL_CODES.iter().any(|code| codes.values.contains(code) == is_in)
        };
        let is_stopped = |pattern: (&str, &str)| {
            matches!(pattern, ("Ready" | "ContainersReady" | "PodReadyToStartContainers", "False"))
        };
        self.on_exit_codes.as_ref().is_some_and(has_signal) || self.patterns().any(is_stopped)
    }
}

impl RawJobSpec {
    /// The first rule that matches decides. This returns the worst that can be the first.
    fn effect(&self) -> Effect {
        let mut worst = Effect::Ignored;
        for rule in self.pod_failure_policy.iter().flat_map(|policy| &policy.rules) {
            if rule.must_match() {
                return worst.max(rule.effect());
            }
            if rule.may_match() {
                worst = worst.max(rule.effect());
            }
        }
        worst.max(Effect::Counted)
    }
}

/// How far a Job is from its failure and its completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobProgress {
    /// Number of failed pods that it survives if all are evicted ones. `None` if these do not count.
    limit: Option<i64>,
    has_deadline: bool,
    /// An evicted pod counts as failed, although no rule for `DisruptionTarget` asks for that.
    pub counts_by_default: bool,
    pub failed: i64,
    pub succeeded: usize,
    /// The pods that still have to succeed. `None` if the Job ends with its present pods.
    pub remaining: Option<usize>,
}

impl JobProgress {
    pub fn of(spec: &RawJobSpec, status: &RawJobStatus) -> JobProgress {
        let count = |number: i64| usize::try_from(number).unwrap_or(0);
        let uncounted = status.uncounted_terminated_pods.as_ref();
        let succeeded = count(status.succeeded.unwrap_or(0)) + uncounted.map_or(0, |pods| pods.succeeded.len());
        // All failures may be those of one index.
        let limit = spec.backoff_limit.into_iter().chain(spec.backoff_limit_per_index).min();
        let has_rule = spec.pod_failure_policy.iter().flat_map(|policy| &policy.rules).any(RawRule::must_match);
        JobProgress {
            counts_by_default: !has_rule,
            limit: match spec.effect() {
                Effect::Ignored => None,
                Effect::Counted => Some(limit.unwrap_or(DEFAULT_BACKOFF_LIMIT)),
                Effect::Fatal => Some(0),
            },
            has_deadline: spec.active_deadline_seconds.is_some(),
            failed: status.failed.unwrap_or(0).saturating_add(uncounted.map_or(0, |pods| pods.failed.len() as i64)),
            succeeded,
            remaining: spec.completions.map(|completions| count(completions).saturating_sub(succeeded)),
        }
    }

    /// Avoidable evictions leave half of the retries for the Job's own failures, and do not make it miss a deadline.
    pub fn tolerance(&self, least_failed: i64) -> Tolerance {
        let left = |limit: i64| limit.saturating_sub(self.failed.max(least_failed));
        let avoidable = if self.has_deadline { 0 } else { self.limit.map_or(i64::MAX, |limit| left(limit / 2)) };
        Tolerance::new(self.limit.map_or(i64::MAX, left), avoidable)
    }
}
