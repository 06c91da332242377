//! The parts of a server that Prometheus scrapes.

/// A part of the server that is a program of its own in Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Component {
    Controllers,
    Scheduler,
    Store,
}

impl Component {
    pub(super) const ALL: [Component; 3] = [Component::Controllers, Component::Scheduler, Component::Store];

    /// The name of that program, which is the `job` in Prometheus.
    pub(super) fn name(self) -> &'static str {
        match self {
            Component::Controllers => "kube-controller-manager",
            Component::Scheduler => "kube-scheduler",
            Component::Store => "etcd",
        }
    }

    pub(super) fn default_port(self) -> u16 {
        match self {
            Component::Controllers => 10257,
            Component::Scheduler => 10259,
            // Not kubeadm's 2381, which is the usual --peer-port of a second server on the machine.
            Component::Store => 10281,
        }
    }

    pub(super) fn flag(self) -> &'static str {
        match self {
            Component::Controllers => "--kube-controller-manager-arg secure-port",
            Component::Scheduler => "--kube-scheduler-arg secure-port",
            Component::Store => "--store-metrics-port",
        }
    }
}
