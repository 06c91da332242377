//! Finds the Services of a pod and the pods of a Service by their labels, without a look at the whole namespace.

use std::hash::BuildHasher;
use std::sync::Arc;

use kelson_wire::kube::informer::Index;
use rustc_hash::FxBuildHasher;

use super::routes;
use crate::context::ControllerContext;
use crate::pod_labels::PodsByLabels;
use crate::view::{Pod, Service};

/// Hash of a namespace with one label. A collision only adds candidates, which are compared with the selector.
type LabelHash = u64;

fn label_hash(namespace: &str, label: (&String, &String)) -> LabelHash {
    FxBuildHasher.hash_one((namespace, label))
}

fn label_hashes(pod: &Pod) -> impl Iterator<Item = LabelHash> {
    pod.labels.iter().map(|label| label_hash(&pod.metadata.namespace, label))
}

fn selector_hashes(service: &Service) -> impl Iterator<Item = LabelHash> {
    service.spec.selector.iter().map(|label| label_hash(&service.metadata.namespace, label))
}

pub(super) struct Selection {
    /// Each Service under one label of its selector.
    services: Arc<Index<LabelHash, Service>>,
    pods: Arc<PodsByLabels>,
}

impl Selection {
    /// Must be called before handlers that use it are added.
    pub(super) fn new(context: &ControllerContext) -> Selection {
        Selection {
            services: context.services.index(|service| selector_hashes(service).next()),
            pods: context.pods_by_labels.clone(),
        }
    }

    /// Returns the Services that select the pod.
    pub(super) fn services_of(&self, pod: &Pod) -> impl Iterator<Item = Arc<Service>> {
        label_hashes(pod).flat_map(|label| self.services.get(&label)).filter(|service| {
            service.metadata.namespace == pod.metadata.namespace && routes::selects(service, &pod.labels)
        })
    }

    /// Returns the pods that the Service selects and that are or will be able to receive traffic.
    pub(super) fn pods_of(&self, service: &Service) -> Vec<Arc<Pod>> {
        routes::selected(service, self.pods.matching(&service.metadata.namespace, &service.spec.selector))
    }
}
