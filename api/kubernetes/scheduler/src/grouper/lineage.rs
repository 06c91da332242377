//! What the view of a pod keeps for the pod grouper, and what the grouper says about a pod.

use std::sync::Arc;

use kelson_wire::kube::OwnerReference;
use kelson_wire::kube::meta::StringMap;

use crate::grouper::terms::{self, Refusal};
use crate::raw;

/// Reason of `PodScheduled` for a pod that the grouper holds back. Further nodes would not help.
pub const WAITING_FOR_WORKLOAD: &str = "WaitingForWorkload";

/// Whether the terms of a pod's workload are in force.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// They are being read or written. The pod waits without a report.
    #[default]
    Undecided,
    Ready,
    /// The pod waits with this message.
    Held(Arc<str>),
}

/// The owner of a pod, and the annotations that decide its group. Siblings share it.
#[derive(Debug, PartialEq)]
pub struct Lineage {
    pub owner: Option<OwnerReference>,
    pub annotations: StringMap,
    /// Why the pod's own terms keep it waiting in a profile with queues.
    pub refusal: Option<Arc<str>>,
    /// The grouper has to read the owners before the pod is scheduled.
    pub needs_verdict: bool,
}

impl Lineage {
    /// `None` for a pod that has nothing of this. `has_foreign_group`: it is in a group of another API than KAI's.
    pub fn of(meta: &raw::Meta<'_>, has_foreign_group: bool) -> Option<Arc<Lineage>> {
        let named = &meta.annotations;
        let mut annotations = named.others.0.clone();
        for (key, value) in [
            (terms::POD_GROUP, &named.pod_group),
            (terms::TOPOLOGY, &named.topology),
            (terms::REQUIRED_LEVEL, &named.required_level),
            (terms::PREFERRED_LEVEL, &named.preferred_level),
        ] {
            if !value.is_empty() {
                annotations.insert(key.into(), value.to_string());
            }
        }

        let references = &meta.owner_references;
        let reference = references.iter().find(|one| one.controller).or(references.first());
        // A mirror pod belongs to its node.
        let reference = reference.filter(|one| !(one.api_version == "v1" && one.kind == "Node"));
        let owner = reference.map(|one| OwnerReference {
            api_version: one.api_version.to_string(),
            kind: one.kind.to_string(),
            name: one.name.to_string(),
            uid: one.uid.to_string(),
            ..OwnerReference::default()
        });
        let refusal = check(meta, &annotations, owner.is_some()).err().map(|why| format!("{why}.").into());
        if owner.is_none() && refusal.is_none() && annotations.is_empty() {
            return None;
        }

        let is_skipped = annotations.get(terms::SKIP).is_some_and(|value| value == "true");
        let has_users_group = !named.pod_group.is_empty() && !named.pod_group.starts_with("pg-");
        // Only a PodGroup can have a delay, so this is the one case in which a pod without an owner gets one.
        let may_need_group = owner.is_some() || annotations.contains_key(terms::PREEMPTION_DELAY);
        let needs_verdict = may_need_group && !is_skipped && !has_users_group && !has_foreign_group;
        Some(Arc::new(Lineage { owner, annotations, refusal, needs_verdict }))
    }
}

fn check(meta: &raw::Meta<'_>, annotations: &StringMap, has_owner: bool) -> Result<(), Refusal> {
    for (key, value) in &meta.labels.0 {
        terms::check_label(key, value)?;
    }
    for (key, value) in annotations {
        terms::check_annotation(key, value)?;
        if key.starts_with(terms::LEGACY_MIG) && value.parse::<i64>().is_ok() {
            return Err(Refusal(format!(
                "the annotation {key} gives the pod no device; request that resource in its place"
            )));
        }
        if !has_owner && (key == terms::MIN_MEMBER || terms::SEGMENT_TERMS.contains(&key.as_str())) {
            return Err(terms::misplaced(key));
        }
    }
    Ok(())
}
