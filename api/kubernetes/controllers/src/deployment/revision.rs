//! Revision numbers and annotations of ReplicaSets, for `kubectl rollout history`.

use kelson_wire::kube::meta::StringMap;

use super::planner::{DESIRED, MAX, Planner, ReplicaSetPlan};
use crate::view::Deployment;

/// Annotation: revision of a ReplicaSet, or current revision of a Deployment.
pub(super) const REVISION: &str = "deployment.kubernetes.io/revision";
/// Annotation: earlier revisions of a ReplicaSet that was rolled back to.
const HISTORY: &str = "deployment.kubernetes.io/revision-history";
/// Maximum length of the revision history, in bytes.
const MAX_HISTORY: usize = 2000;

/// Annotation of a Deployment with the revision to roll back to.
pub(super) const ROLLBACK_TO: &str = "deprecated.deployment.rollback.to";
/// Annotations that are not copied to ReplicaSets.
pub(super) const OWN: [&str; 6] =
    ["kubectl.kubernetes.io/last-applied-configuration", REVISION, HISTORY, DESIRED, MAX, ROLLBACK_TO];

/// Returns the revision of a ReplicaSet, or 0.
pub(super) fn of(member: &ReplicaSetPlan) -> i64 {
    member.number(REVISION).unwrap_or(0)
}

/// Returns the next revision: the highest revision of the older ReplicaSets plus 1.
pub(super) fn next(planner: &Planner) -> i64 {
    planner.old().into_iter().map(|at| of(&planner.members[at])).max().unwrap_or(0) + 1
}

/// Returns the annotations that ReplicaSets copy from the Deployment.
pub(super) fn inherited(deployment: &Deployment) -> StringMap {
    let annotations = deployment.metadata.annotations.iter();
    annotations.filter(|(name, _)| !OWN.contains(&name.as_str())).map(|(n, v)| (n.clone(), v.clone())).collect()
}

/// Updates the annotations of the current ReplicaSet. After a rollback the earlier revision is added to its history.
pub(super) fn annotate(deployment: &Deployment, member: &mut ReplicaSetPlan, revision: i64) {
    for (name, value) in inherited(deployment) {
        member.annotate(&name, &value);
    }
    let before = of(member);
    if before >= revision {
        return;
    }
    if before > 0 {
        let earlier = member.annotation(HISTORY).filter(|text| !text.is_empty());
        let mut history: Vec<String> = earlier.iter().flat_map(|text| text.split(',')).map(str::to_string).collect();
        history.push(before.to_string());
        while history.len() > 1 && history.iter().map(|entry| entry.len() + 1).sum::<usize>() > MAX_HISTORY {
            history.remove(0);
        }
        member.annotate(HISTORY, &history.join(","));
    }
    member.annotate(REVISION, &revision.to_string());
}
