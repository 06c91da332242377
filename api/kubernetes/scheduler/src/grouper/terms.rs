//! The labels and annotations of KAI, and which of them Kelson supports.

use std::fmt;

use kelson_common::duration::GoDuration;
use kelson_wire::kube::meta::StringMap;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

pub const PREFIX: &str = "kai.scheduler/";

pub const QUEUE: &str = "kai.scheduler/queue";
pub const PRIORITY_CLASS: &str = "priorityClassName";
pub const PREEMPTIBILITY: &str = "kai.scheduler/preemptibility";
/// Start of the annotations by which old workloads request instances of MIG.
pub const LEGACY_MIG: &str = "nvidia.com/mig-";
pub const NODE_POOL: &str = "kai.scheduler/node-pool";
pub const SUBGROUP: &str = "kai.scheduler/subgroup-name";
const TASK_PRIORITY: &str = "kai.scheduler/task-priority";
/// A label or annotation of a pod that its PodGroup gets too.
pub const USER: &str = "user";

pub const POD_GROUP: &str = "pod-group-name";
pub const SKIP: &str = "kai.scheduler/skip-podgrouper";
pub const MIN_MEMBER: &str = "kai.scheduler/batch-min-member";
pub const STALENESS: &str = "kai.scheduler/staleness-grace-period";
pub const PREEMPTION_DELAY: &str = "kai.scheduler/preemption-delay";
pub const TOPOLOGY: &str = "kai.scheduler/topology";
pub const REQUIRED_LEVEL: &str = "kai.scheduler/topology-required-placement";
pub const PREFERRED_LEVEL: &str = "kai.scheduler/topology-preferred-placement";
pub const SEGMENT_SIZE: &str = "kai.scheduler/segment-size";
pub const SEGMENT_REQUIRED_LEVEL: &str = "kai.scheduler/segment-topology-required-placement";
pub const SEGMENT_PREFERRED_LEVEL: &str = "kai.scheduler/segment-topology-preferred-placement";
/// Marks the PodGroups that a grouper has written.
pub const TOP_OWNER: &str = "kai.scheduler/top-owner-metadata";
/// The size of the group of a LeaderWorkerSet's pod.
pub const GROUP_SIZE: &str = "leaderworkerset.sigs.k8s.io/size";

pub const SEGMENT_TERMS: [&str; 3] = [SEGMENT_SIZE, SEGMENT_REQUIRED_LEVEL, SEGMENT_PREFERRED_LEVEL];
const LABELS: [&str; 5] = [QUEUE, PREEMPTIBILITY, NODE_POOL, SUBGROUP, TASK_PRIORITY];
const ANNOTATIONS: [&str; 10] = [
    PREEMPTION_DELAY,
    SKIP,
    MIN_MEMBER,
    STALENESS,
    TOPOLOGY,
    REQUIRED_LEVEL,
    PREFERRED_LEVEL,
    SEGMENT_SIZE,
    SEGMENT_REQUIRED_LEVEL,
    SEGMENT_PREFERRED_LEVEL,
];
/// Annotations in which KAI's components note what they have done. They ask for nothing.
const RECORDS: [&str; 6] = [
    TOP_OWNER,
    "kai.scheduler/last-start-timestamp",
    "kai.scheduler/last-eviction-timestamp",
    "kai.scheduler/stale-podgroup-timestamp",
    "kai.scheduler/numa-placement-predicted",
    "kai.scheduler/numa-placement-observed",
];

/// Why a pod waits until its workload is changed, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal(pub String);

impl Refusal {
    /// Names the object that has to be changed.
    pub fn of(self, kind: &str, name: &str) -> Refusal {
        Refusal(format!("{kind} {name}: {self}"))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Refuses a label of KAI that would have no effect.
pub fn check_label(key: &str, value: &str) -> Result<(), Refusal> {
    let why = match key {
        PREEMPTIBILITY if !matches!(value, "" | "preemptible" | "non-preemptible") => {
            format!("the label {key} is {value:?}; set it to preemptible or non-preemptible")
        }
        _ if !key.starts_with(PREFIX) || LABELS.contains(&key) => return Ok(()),
        _ if ANNOTATIONS.contains(&key) => format!("{key} is set as a label; make it an annotation"),
        _ => format!("the label {key} is not supported; remove it"),
    };
    Err(Refusal(why))
}

/// Refuses an annotation of KAI that would have no effect.
pub fn check_annotation(key: &str, value: &str) -> Result<(), Refusal> {
    let is_duration = || GoDuration::parse(value).is_ok_and(|time| key == STALENESS || time.non_negative().is_some());
    let why = match key {
        STALENESS | PREEMPTION_DELAY if !is_duration() => {
            format!("the annotation {key} is {value:?}; set it to a duration such as 90s")
        }
        _ if !key.starts_with(PREFIX) || ANNOTATIONS.contains(&key) || RECORDS.contains(&key) => return Ok(()),
        _ if LABELS.contains(&key) => format!("{key} is set as an annotation; make it a label"),
        _ => format!("the annotation {key} is not supported; remove it"),
    };
    Err(Refusal(why))
}

/// Refuses an annotation that only other kinds of workloads have.
pub fn misplaced(key: &str) -> Refusal {
    let kinds = if key == MIN_MEMBER { "a Job or JobSet" } else { "a LeaderWorkerSet or PyTorchJob" };
    Refusal(format!("the annotation {key} applies only to {kinds}; remove it, or create a PodGroup"))
}

/// Parses the value of a label or annotation that is a count or an index of at least `least`.
pub fn number(key: &str, value: &str, least: i32) -> Result<i64, Refusal> {
    match value.parse::<i32>() {
        Ok(number) if number >= least => Ok(number.into()),
        _ => Err(Refusal(format!("{key} is {value:?}; set it to a whole number of at least {least}"))),
    }
}

/// The annotations of a pod that the grouper reads. Others are not kept.
#[derive(Debug, Default)]
pub struct KeptAnnotations(pub StringMap);

impl<'de> Deserialize<'de> for KeptAnnotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KeptAnnotations, D::Error> {
        struct KeptVisitor;
        impl<'de> Visitor<'de> for KeptVisitor {
            type Value = KeptAnnotations;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("annotations")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<KeptAnnotations, A::Error> {
                let mut kept = StringMap::new();
                while let Some(key) = map.next_key::<String>()? {
                    if key.starts_with(PREFIX) || key.starts_with(LEGACY_MIG) || key == USER || key == GROUP_SIZE {
                        kept.insert(key, map.next_value::<Option<String>>()?.unwrap_or_default());
                    } else {
                        map.next_value::<IgnoredAny>()?;
                    }
                }
                Ok(KeptAnnotations(kept))
            }
        }
        deserializer.deserialize_map(KeptVisitor)
    }
}
