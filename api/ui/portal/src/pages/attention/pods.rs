//! Pods that need attention, as one entry for each workload and state.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kelson_wire::kube::OwnerReference;

use super::entry::{Entry, GRACE, Share, Step, Survey};
use crate::cause::Cause;
use crate::request::Request;
use crate::resource::Resource;
use crate::status::StatusLevel;
use crate::table::{Row, Snapshot};

/// The workload of a pod. A pod without an owner stands for itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Workload<'a> {
    namespace: &'a str,
    api_version: &'a str,
    kind: &'a str,
    name: &'a str,
}

/// Pods of one workload in the same state.
struct Group<'a> {
    level: StatusLevel,
    /// The youngest of them.
    sample: &'a Row,
    count: usize,
}

/// Adds the entries and the counts of pods. `owners` has the owners of ReplicaSets, by `namespace/name`.
pub fn survey<'a>(
    request: &'a Request,
    resource: &'a Resource,
    pods: &Snapshot,
    owners: &HashMap<String, Arc<OwnerReference>>,
    survey: &mut Survey<'a>,
) {
    let scope = request.namespaces();
    let mut groups: BTreeMap<(Workload, String), Group> = BTreeMap::new();
    let mut namespaces: BTreeMap<&str, Share> = BTreeMap::new();
    for row in pods.in_scope(&scope) {
        let trouble = judge(pods.cell(row, "Status"), pods.cell(row, "Ready"), request.now - row.created);
        namespaces.entry(&row.namespace).or_default().add(trouble.is_none());
        let Some((level, state)) = trouble else { continue };
        let group = groups.entry((workload(row, owners), state)).or_insert(Group { level, sample: row, count: 0 });
        group.count += 1;
        if row.created > group.sample.created {
            group.sample = row;
        }
    }
    let mut totals: HashMap<Workload, usize> = groups.keys().map(|(workload, _)| (*workload, 0)).collect();
    if !totals.is_empty() {
        for row in pods.in_scope(&scope) {
            totals.entry(workload(row, owners)).and_modify(|total| *total += 1);
        }
    }
    for ((workload, state), group) in &groups {
        let pod = group.sample;
        // The owner of a static pod is its node.
        let owner = request.resources.of_kind(workload.api_version, workload.kind).filter(|owner| owner.namespaced);
        let mut entry = match owner {
            Some(owner) => Entry::new(group.level, state, owner, workload.namespace, workload.name),
            None => Entry::of_row(group.level, state, resource, pod),
        };
        let tab =
            |id, label| Step { id, label, url: format!("{}?tab={id}", resource.object_url(&pod.namespace, &pod.name)) };
        if group.level == StatusLevel::Trouble {
            entry.steps.insert(0, tab("logs", "Logs"));
        } else if pods.cell(pod, "Node") == "<none>" && request.shared.config.explain.is_some() {
            entry.steps.insert(0, tab("placement", "Why"));
        }
        entry.affected = Some(Share { part: group.count, total: totals.get(workload).copied().unwrap_or(group.count) });
        entry.cause =
            Cause { since: Some(pod.created), object: resource.object(&pod.namespace, &pod.name), ..Cause::default() };
        survey.entries.push(entry);
    }
    let sum = |of: fn(&Share) -> usize| namespaces.values().map(of).sum();
    survey.pods = Some(Share { part: sum(|share| share.part), total: sum(|share| share.total) });
    survey.namespaces = namespaces.into_iter().map(|(name, share)| (name.into(), share)).collect();
}

fn workload<'a>(pod: &'a Row, owners: &'a HashMap<String, Arc<OwnerReference>>) -> Workload<'a> {
    let namespace = &*pod.namespace;
    let Some(owner) = &pod.owner else {
        return Workload { namespace, api_version: "v1", kind: "Pod", name: &pod.name };
    };
    let above = owners.get(&format!("{namespace}/{}", owner.name)).filter(|_| owner.kind == "ReplicaSet");
    let owner = above.unwrap_or(owner);
    Workload { namespace, api_version: &owner.api_version, kind: &owner.kind, name: &owner.name }
}

/// Whether a pod needs attention, from its columns `Status` and `Ready` and its age in seconds.
fn judge(status: &str, ready: &str, age: i64) -> Option<(StatusLevel, String)> {
    let is_ready = ready.split_once('/').is_none_or(|(ready, all)| ready == all);
    match StatusLevel::of(status) {
        StatusLevel::Trouble => Some((StatusLevel::Trouble, status.trim_start_matches("Init:").into())),
        // A pod that was just created waits for the scheduler.
        StatusLevel::Risk if age > 2 => Some((StatusLevel::Risk, status.into())),
        StatusLevel::Progress if age > GRACE && status != "Terminating" => Some((StatusLevel::Risk, "Starting".into())),
        StatusLevel::Fine if status == "Running" && !is_ready && age > GRACE => {
            Some((StatusLevel::Risk, "Not ready".into()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_that_need_attention_are_listed() {
        let state = |status, ready, age| judge(status, ready, age).map(|(level, state)| (level, state.to_string()));
        assert_eq!(state("Running", "1/1", 999), None);
        assert_eq!(state("Completed", "0/1", 999), None);
        assert_eq!(state("ContainerCreating", "0/1", 5), None, "it is just starting");
        assert_eq!(state("Pending", "0/1", 1), None, "the scheduler has not seen it");
        assert_eq!(state("Pending", "0/1", 5), Some((StatusLevel::Risk, "Pending".into())));
        assert_eq!(state("Running", "1/2", 99), Some((StatusLevel::Risk, "Not ready".into())));
        assert_eq!(state("ContainerCreating", "0/1", 99), Some((StatusLevel::Risk, "Starting".into())));
        assert_eq!(state("Init:CrashLoopBackOff", "0/1", 5), Some((StatusLevel::Trouble, "CrashLoopBackOff".into())));
    }
}
