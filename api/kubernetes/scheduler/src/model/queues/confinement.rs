//! The nodes to which KAI's rules confine a pod in a queue, as node affinity.

use std::sync::Arc;

use kelson_sched::{GpuShare, NodeSelectorTerm, Operator, Pod, PodId, PodResourceClaim, PodTemplate, Requirement};
use kelson_wire::kube::Keyed;

use crate::devices::Key;
use crate::devices::view::ResourceClaimView;
use crate::gpu_sharing::nodes::{NO_MIG, NO_WHOLE_GPUS, mig_size};
use crate::model::Model;
use crate::queues::view::POOL_LABEL;

/// Most entries of `status.reservedFor` of a claim.
const MAX_CONSUMERS: usize = 256;

fn lacks(key: &str) -> Requirement {
    Requirement { key: key.into(), operator: Operator::DoesNotExist, values: Vec::new() }
}

/// Returns why a pod can start on no node, whatever is free.
pub(super) fn refusal(pod: &Pod) -> Option<Arc<str>> {
    GpuShare::of(pod.class.template()).filter(|share| share.devices == 0)?.obstacle
}

impl Model {
    /// Returns the pod with the affinity that it needs in a queue. Most clusters have no node that calls for any.
    /// `named_pool` is the label of its job.
    pub(super) fn confined(&mut self, pod: Pod, queue: &Arc<str>, named_pool: Option<&Arc<str>>) -> Pod {
        let template = pod.class.template();
        let pool = self.queues.core.queue(queue).and_then(|queue| queue.spec.pool.as_ref());
        let conflict = named_pool.filter(|named| Some(*named) != pool && self.queues.statuses.contains_key(queue));
        let conflict = conflict.map(|named| {
            format!("queue {queue}: the queue is not in the node pool {named}; give both the same label {POOL_LABEL}.")
        });
        if let Some(message) = conflict.or_else(|| self.unusable_claim(&pod, queue)) {
            let mut template = PodTemplate::clone(template);
            GpuShare::refused(&message).add_to(&mut template);
            return Pod { class: self.cluster.class(&Arc::new(template)), ..pod };
        }

        let added = Vec::from_iter(self.pool_requirement(pool).into_iter().chain(self.mig_requirement(template)));
        if added.is_empty() {
            return pod;
        }
        let mut template = PodTemplate::clone(template);
        // An empty term matches no node, and has to stay so.
        template.required.iter_mut().for_each(|terms| terms.retain(|term| !term.is_empty()));
        for term in template.required.get_or_insert_with(|| vec![NodeSelectorTerm::default()]) {
            term.expressions.retain(|requirement| !added.contains(requirement));
            term.expressions.extend_from_slice(&added);
        }
        Pod { class: self.cluster.class(&Arc::new(template)), ..pod }
    }

    /// Returns the message for a pod that names a claim for the GPUs of another queue, or one that is full.
    fn unusable_claim(&self, pod: &Pod, queue: &Arc<str>) -> Option<String> {
        let template = pod.class.template();
        template.claims.iter().find_map(|used| {
            let PodResourceClaim::Named(name) = used else { return None };
            let key = (template.namespace.clone(), name.clone());
            let view = self.devices.claims.get(&key)?;
            let problem = match &view.queue {
                Some(owner) if owner != queue && self.queues.gpu_sizes.of_claim(&view.claim) > 0 => {
                    format!("is labelled for the queue {owner}")
                }
                _ if self.is_claim_full(pod.id, &key, view) => format!("can have only {MAX_CONSUMERS} consumers"),
                _ => return None,
            };
            Some(format!("queue {queue}: the claim {name} {problem}; use another claim."))
        })
    }

    /// Whether the API server would refuse to reserve a claim for a waiting pod and the rest of its gang.
    fn is_claim_full(&self, id: PodId, key: &Key, claim: &ResourceClaimView) -> bool {
        if self.pods.get(&id).is_some_and(|pod| self.group_of_claim(&pod.view, claim).is_some()) {
            return false;
        }
        let is_new = |id: &PodId| {
            let uid = self.pods.get(id).map(|pod| &pod.view.meta().uid);
            self.cluster.placed(*id).is_none() && uid.is_some_and(|uid| !claim.is_reserved_for(uid))
        };
        let entry = self.pod_groups.entry_of(id);
        let group = entry.and_then(|entry| self.pod_groups.get(entry));
        let missing = group.map_or(0, |group| self.gang_minimum(group).saturating_sub(group.placed.len()));
        let room = MAX_CONSUMERS.saturating_sub(claim.reserved_for.len());
        if missing.max(1) <= room || !is_new(&id) {
            return false;
        }
        let members = self.devices.claim_users.of(key).filter(|user| self.pod_groups.entry_of(*user) == entry);
        members.filter(is_new).nth(room).is_some()
    }

    fn pool_requirement(&self, pool: Option<&Arc<str>>) -> Option<Requirement> {
        match pool {
            Some(name) => {
                Some(Requirement { key: POOL_LABEL.into(), operator: Operator::In, values: vec![name.clone()] })
            }
            None => self.gpu_sharing.restrictions.0.contains_key(POOL_LABEL).then(|| lacks(POOL_LABEL)),
        }
    }

    fn mig_requirement(&self, template: &PodTemplate) -> Option<Requirement> {
        let resources = &template.requests.resources;
        let label = if resources.extended.iter().any(|(name, count)| *count > 0 && mig_size(name).is_some()) {
            NO_MIG
        } else if resources.extended(GpuShare::RESOURCE) > 0 {
            NO_WHOLE_GPUS
        } else {
            return None;
        };
        self.gpu_sharing.restrictions.0.contains_key(label).then(|| lacks(label))
    }
}
