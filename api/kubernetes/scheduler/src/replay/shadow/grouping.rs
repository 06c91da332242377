//! The PodGroups that the pod grouper would have written.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_wire::kube::{Gvr, Keyed};
use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::grouper::derivation::derive;
use crate::grouper::terms::{POD_GROUP, SUBGROUP};
use crate::grouper::workload::Workload;
use crate::kinds::{QUEUED_GROUPS, namespaced};
use crate::pod_groups::view::PodGroupView;
use crate::replay::job::{ClusterPod, Membership};
use crate::replay::objects::{Objects, view};

/// The owners that are watched only for their gangs and labels. A chain of owners ends before any other kind.
pub(super) const OWNER_KINDS: [Gvr; 14] = [
    Gvr::DEPLOYMENTS,
    Gvr::CRON_JOBS,
    namespaced("jobset.x-k8s.io", "v1alpha2", "jobsets", "JobSet"),
    namespaced("leaderworkerset.x-k8s.io", "v1", "leaderworkersets", "LeaderWorkerSet"),
    namespaced("ray.io", "v1", "rayclusters", "RayCluster"),
    namespaced("ray.io", "v1", "rayjobs", "RayJob"),
    namespaced("ray.io", "v1", "rayservices", "RayService"),
    namespaced("kubeflow.org", "v1", "pytorchjobs", "PyTorchJob"),
    namespaced("kubeflow.org", "v1", "tfjobs", "TFJob"),
    namespaced("kubeflow.org", "v1", "xgboostjobs", "XGBoostJob"),
    namespaced("kubeflow.org", "v1", "jaxjobs", "JAXJob"),
    namespaced("kubeflow.org", "v2beta1", "mpijobs", "MPIJob"),
    namespaced("trainer.kubeflow.org", "v1alpha1", "trainjobs", "TrainJob"),
    namespaced("argoproj.io", "v1alpha1", "workflows", "Workflow"),
];
/// Longest chain of owners. References can form a cycle.
const MAX_OWNERS: usize = 8;

pub(super) fn owns_pods(gvr: &Gvr) -> bool {
    [Gvr::JOBS, Gvr::REPLICA_SETS, Gvr::STATEFUL_SETS].contains(gvr) || OWNER_KINDS.contains(gvr)
}

pub(super) struct Groups<'a> {
    /// By uid.
    owners: FxHashMap<Arc<str>, Workload>,
    seen: &'a Objects,
    /// By namespace and name.
    pub derived: BTreeMap<(Arc<str>, String), Arc<PodGroupView>>,
}

impl<'a> Groups<'a> {
    /// Pods are among the owners, because the leader of a LeaderWorkerSet owns the StatefulSet of its workers.
    pub fn new<'b>(owners: impl Iterator<Item = &'b str>, seen: &'a Objects) -> Groups<'a> {
        let decoded = owners.filter_map(|text| Workload::decode(text).ok());
        Groups {
            owners: decoded.map(|owner| (owner.meta.uid.clone(), owner)).collect(),
            seen,
            derived: BTreeMap::new(),
        }
    }

    /// Sets the membership of a pod, and the queue of its group.
    pub fn assign(&mut self, pod: &mut ClusterPod) {
        let Some(own) = self.owners.get(pod.object.metadata().uid()) else { return };
        let owner_of = |object: &&Workload| self.owners.get(object.owner()?.uid.as_str());
        let chain: Vec<&Workload> = std::iter::successors(Some(own), owner_of).skip(1).take(MAX_OWNERS).collect();
        let grouping = match derive(own, &chain) {
            Ok(Some(grouping)) if !grouping.is_plain => grouping,
            Ok(_) => return,
            Err(refusal) => {
                pod.membership = Membership::Refused(refusal.to_string().into());
                return;
            }
        };
        // The grouper of the cluster has written it.
        if self.seen.get(&QUEUED_GROUPS, &own.meta.namespace, &grouping.name).is_some() {
            return;
        }

        let mut object = grouping.pod_group();
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.insert("uid".into(), grouping.name.as_str().into());
        }
        let Ok(group) = view::<PodGroupView>(&object) else { return };
        pod.queue = group.terms.queue.as_deref().unwrap_or(&pod.queue).into();
        self.derived.insert((own.meta.namespace.clone(), grouping.name.clone()), group);
        let subgroup = grouping.subgroup().map(|name| (SUBGROUP, name.into()));
        pod.membership = Membership::Derived { annotation: (POD_GROUP, grouping.name.clone()), label: subgroup };
    }
}
