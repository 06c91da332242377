//! Conditions of a terminating namespace.

use std::collections::BTreeMap;

use kelson_wire::kube::{Gvr, ObjectMeta};

use crate::discovery::ApiResources;
use crate::error::Error;
use crate::view::{Condition, Seconds, condition, rfc3339};

/// Remaining content of a namespace.
#[derive(Default)]
pub(super) struct Remains {
    resources: BTreeMap<String, usize>,
    finalizers: BTreeMap<String, usize>,
    failures: Vec<String>,
}

impl Remains {
    pub(super) fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    /// Adds the remaining objects of a resource.
    pub(super) fn add<'a>(&mut self, gvr: &Gvr, objects: impl Iterator<Item = &'a ObjectMeta>) {
        let mut count = 0;
        for object in objects {
            count += 1;
            for finalizer in &object.finalizers {
                *self.finalizers.entry(finalizer.clone()).or_default() += 1;
            }
        }
        if count > 0 {
            *self.resources.entry(format!("{}.{}", gvr.resource, gvr.group)).or_default() += count;
        }
    }

    /// Records a failed deletion.
    pub(super) fn failed(&mut self, error: &Error) {
        self.failures.push(error.to_string());
    }

    /// Whether the namespace is empty and nothing has failed.
    pub(super) fn is_empty(&self) -> bool {
        self.resources.is_empty() && self.failures.is_empty()
    }
}

/// Returns the message for the group versions that could not be discovered, if there are any.
pub(super) fn discovery_failure(served: &ApiResources) -> Option<String> {
    let failures: Vec<_> = served.failures().iter().map(|(name, reason)| format!("{name}: {reason}")).collect();
    let count = failures.len();
    let reasons = failures.join(", ");
    let what = "unable to retrieve the complete list of server APIs";
    (count > 0).then(|| format!("Discovery failed for some groups, {count} failing: {what}: {reasons}"))
}

/// Updates the conditions. The transition time changes only with the status. `discovery` is the message of a failed
/// discovery.
pub(super) fn update(
    before: &[Condition],
    remains: &Remains,
    discovery: Option<String>,
    now: Seconds,
) -> Vec<Condition> {
    let counted = |counts: &BTreeMap<String, usize>, verb: &str| {
        counts.iter().map(|(what, count)| format!("{what} {verb} {count} resource instances")).collect::<Vec<_>>()
    };
    let count = remains.failures.len();
    let failed = (count > 0)
        .then(|| format!("Failed to delete all resource types, {count} remaining: {}", remains.failures.join(", ")));
    let content = counted(&remains.resources, "has");
    let content = (!content.is_empty()).then(|| format!("Some resources are remaining: {}", content.join(", ")));
    let finalizers = counted(&remains.finalizers, "in");
    let finalizers = (!finalizers.is_empty())
        .then(|| format!("Some content in the namespace has finalizers remaining: {}", finalizers.join(", ")));
    let rows = [
        (
            "NamespaceDeletionDiscoveryFailure",
            discovery,
            "DiscoveryFailed",
            "ResourcesDiscovered",
            "All resources successfully discovered",
        ),
        (
            "NamespaceDeletionGroupVersionParsingFailure",
            None,
            "GroupVersionParsingFailed",
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
        ),
        (
            "NamespaceDeletionContentFailure",
            failed,
            "ContentDeletionFailed",
            "ContentDeleted",
            "All content successfully deleted, may be waiting on finalization",
        ),
        (
            "NamespaceContentRemaining",
            content,
            "SomeResourcesRemain",
            "ContentRemoved",
            "All content successfully removed",
        ),
        (
            "NamespaceFinalizersRemaining",
            finalizers,
            "SomeFinalizersRemain",
            "ContentHasNoFinalizers",
            "All content-preserving finalizers finished",
        ),
    ];
    let mut conditions: Vec<Condition> =
        before.iter().filter(|old| rows.iter().all(|row| row.0 != old.kind)).cloned().collect();
    for (kind, problem, bad, good, fine) in rows {
        let (status, reason) = if problem.is_some() { ("True", bad) } else { ("False", good) };
        let old = condition(before, kind).filter(|old| old.status == status && old.reason == reason);
        let since = old.and_then(|old| old.last_transition_time.clone()).unwrap_or_else(|| rfc3339(now));
        conditions.push(Condition::new(kind, status, reason, problem.unwrap_or_else(|| fine.to_string()), since));
    }
    conditions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn says_what_is_left_and_keeps_transition_times() {
        let mut remains = Remains::default();
        assert!(remains.is_empty());
        let object = ObjectMeta { finalizers: vec!["example.com/hold".into()], ..ObjectMeta::default() };
        remains.add(&Gvr::PODS, [&object, &ObjectMeta::default()].into_iter());
        remains.add(&Gvr::JOBS, [].into_iter());
        let first = update(&[], &remains, None, 100);
        let message = |conditions: &[Condition], kind: &str| condition(conditions, kind).unwrap().message.clone();
        assert_eq!(
            message(&first, "NamespaceContentRemaining"),
            "Some resources are remaining: pods. has 2 resource instances"
        );
        assert_eq!(
            message(&first, "NamespaceFinalizersRemaining"),
            "Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances"
        );
        assert_eq!(update(&first, &remains, None, 200), first);
        let later = update(&first, &Remains::default(), None, 300);
        assert_eq!(condition(&later, "NamespaceContentRemaining").unwrap().status, "False");
        assert_eq!(condition(&later, "NamespaceContentRemaining").unwrap().last_transition_time, Some(rfc3339(300)));
        remains.failed(&Error::Invalid("x".into()));
        assert!(!remains.is_empty());
    }
}
