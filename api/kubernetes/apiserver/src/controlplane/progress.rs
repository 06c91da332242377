//! The steps of a gateway's start, which the health paths report as kube-apiserver's post-start hooks.
//!
//! As there, a finished step stays finished: a later fault of its controller is no reason to restart the server.

use std::sync::atomic::{AtomicU32, Ordering};

/// A step that the part of the gateway with that job reports.
#[derive(Clone, Copy)]
pub enum Step {
    /// The plugins have their settings, and the caches that they read.
    Admission,
    /// The watch caches of the built-in resources are complete.
    Caches,
    /// The stored CustomResourceDefinitions are served.
    Definitions,
    /// The addresses and node ports of Services have been checked once.
    Allocations,
    /// The default roles and bindings are stored, and decisions follow them.
    Roles,
    /// The system's PriorityClasses are stored.
    PriorityClasses,
    /// The default FlowSchemas and priority levels are stored.
    FlowDefaults,
    /// The APIServices of the built-in group versions are stored. They are available from their creation.
    Registration,
    /// This and the following steps are finished when their controllers have begun to run.
    FlowController,
    DefinitionController,
    NamespaceController,
    EndpointController,
    TrustController,
    ApiServiceController,
}

/// The names of the checks, and the step behind each.
pub const CHECKS: [(&str, Step); 23] = [
    ("poststarthook/start-apiserver-admission-initializer", Step::Admission),
    ("poststarthook/generic-apiserver-start-informers", Step::Caches),
    ("poststarthook/priority-and-fairness-config-consumer", Step::FlowController),
    ("poststarthook/priority-and-fairness-filter", Step::FlowController),
    ("poststarthook/start-apiextensions-informers", Step::Caches),
    ("poststarthook/start-apiextensions-controllers", Step::DefinitionController),
    ("poststarthook/crd-informer-synced", Step::Definitions),
    ("poststarthook/start-system-namespaces-controller", Step::NamespaceController),
    ("poststarthook/start-cluster-authentication-info-controller", Step::TrustController),
    ("poststarthook/storage-readiness", Step::Caches),
    ("poststarthook/start-service-ip-repair-controllers", Step::Allocations),
    ("poststarthook/rbac/bootstrap-roles", Step::Roles),
    ("poststarthook/scheduling/bootstrap-system-priority-classes", Step::PriorityClasses),
    ("poststarthook/priority-and-fairness-config-producer", Step::FlowDefaults),
    ("poststarthook/bootstrap-controller", Step::EndpointController),
    ("poststarthook/start-kube-aggregator-informers", Step::Caches),
    ("poststarthook/apiservice-status-local-available-controller", Step::ApiServiceController),
    ("poststarthook/apiservice-status-remote-available-controller", Step::ApiServiceController),
    ("poststarthook/apiservice-registration-controller", Step::ApiServiceController),
    ("poststarthook/apiservice-discovery-controller", Step::ApiServiceController),
    ("poststarthook/kube-apiserver-autoregistration", Step::ApiServiceController),
    ("autoregister-completion", Step::Registration),
    ("poststarthook/apiservice-openapi-controller", Step::ApiServiceController),
];

/// The finished steps, one bit for each.
#[derive(Default)]
pub struct StartProgress(AtomicU32);

impl StartProgress {
    pub fn finish(&self, step: Step) {
        self.0.fetch_or(1 << step as u32, Ordering::Release);
    }

    pub fn is_finished(&self, step: Step) -> bool {
        self.0.load(Ordering::Acquire) & (1 << step as u32) != 0
    }

    /// Finishes `step` if `work` succeeds.
    pub async fn attempt<E>(&self, step: Step, work: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        work.await.inspect(|()| self.finish(step))
    }
}
