//! The nodes to which KAI's rules confine a pod in a queue, as node affinity.

use std::sync::Arc;

use kelson_sched::{GpuShare, NodeSelectorTerm, Operator, Pod, PodResourceClaim, PodTemplate, Requirement};

use crate::gpu_sharing::nodes::{NO_MIG, NO_WHOLE_GPUS, mig_size};
use crate::model::Model;
use crate::queues::view::POOL_LABEL;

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
        if let Some(message) = conflict.or_else(|| self.foreign_claim(template, queue)) {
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

    /// Returns the message for a pod that names a claim for the GPUs of another queue.
    fn foreign_claim(&self, template: &PodTemplate, queue: &Arc<str>) -> Option<String> {
        template.claims.iter().find_map(|used| {
            let PodResourceClaim::Named(name) = used else { return None };
            let view = self.devices.claims.get(&(template.namespace.clone(), name.clone()))?;
            let owner = view.queue.as_ref().filter(|owner| *owner != queue)?;
            (self.queues.gpu_sizes.of_claim(&view.claim) > 0).then(|| {
                format!("queue {queue}: the claim {name} is labelled for the queue {owner}; use that or another claim.")
            })
        })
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
