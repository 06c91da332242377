//! The nodes to which KAI's rules confine a pod in a queue, as node affinity.

use std::sync::Arc;

use kelson_sched::{GpuShare, NodeSelectorTerm, Operator, Pod, PodTemplate, Requirement};

use crate::gpu_sharing::nodes::{NO_MIG, NO_WHOLE_GPUS, mig_size};
use crate::model::Model;

fn lacks(key: &str) -> Requirement {
    Requirement { key: key.into(), operator: Operator::DoesNotExist, values: Vec::new() }
}

impl Model {
    /// Returns the pod with the affinity that it needs. Most clusters have no node that calls for any.
    pub(super) fn confined(&mut self, pod: Pod) -> Pod {
        let added = Vec::from_iter(self.mig_requirement(pod.class.template()));
        if added.is_empty() {
            return pod;
        }
        let mut template = PodTemplate::clone(pod.class.template());
        // An empty term matches no node, and has to stay so.
        template.required.iter_mut().for_each(|terms| terms.retain(|term| !term.is_empty()));
        for term in template.required.get_or_insert_with(|| vec![NodeSelectorTerm::default()]) {
            term.expressions.retain(|requirement| !added.contains(requirement));
            term.expressions.extend_from_slice(&added);
        }
        Pod { class: self.cluster.class(&Arc::new(template)), ..pod }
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
