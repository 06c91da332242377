//! The names of kube-controller-manager's controllers, and their selection with `--controllers`.

use Availability::{Absent, Default, Optional};

/// Whether a controller runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// `*` selects it.
    Default,
    /// Only its name selects it.
    Optional,
    /// Kelson does not have it, for this reason. Its name is accepted.
    Absent(&'static str),
}

/// A controller of kube-controller-manager.
#[derive(Debug)]
pub struct ControllerName {
    pub name: &'static str,
    /// Earlier name that is still accepted. Empty if there is none.
    pub alias: &'static str,
    /// Service account in `kube-system` with the rights of the controller. Empty if it has those of the manager.
    pub account: &'static str,
    pub availability: Availability,
}

impl ControllerName {
    /// Returns the controller with a name or alias.
    pub fn find(name: &str) -> Option<&'static ControllerName> {
        CONTROLLERS.iter().find(|controller| controller.is_named(name))
    }

    fn is_named(&self, name: &str) -> bool {
        self.name == name || !name.is_empty() && self.alias == name
    }

    /// Whether a value of `--controllers` selects this controller. The first entry with its name decides.
    pub fn is_selected(&self, selection: &[String]) -> bool {
        match selection.iter().find(|entry| self.is_named(entry.strip_prefix('-').unwrap_or(entry))) {
            Some(entry) => !entry.starts_with('-'),
            None => self.availability == Default && selection.iter().any(|entry| entry == "*"),
        }
    }
}

const fn row(
    name: &'static str,
    alias: &'static str,
    account: &'static str,
    availability: Availability,
) -> ControllerName {
    ControllerName { name, alias, account, availability }
}

const GATED: Availability = Absent("its feature gate is off in Kubernetes 1.37");
const CLOUD: Availability = Absent("it belongs to a cloud-controller-manager");

/// All controllers of kube-controller-manager 1.37.
#[rustfmt::skip]
pub const CONTROLLERS: &[ControllerName] = &[
    row("bootstrap-signer-controller", "bootstrapsigner", "bootstrap-signer", Optional),
    row("certificatesigningrequest-approving-controller", "csrapproving", "certificate-controller", Default),
    row("certificatesigningrequest-cleaner-controller", "csrcleaner", "certificate-controller", Default),
    row("certificatesigningrequest-signing-controller", "csrsigning", "certificate-controller", Default),
    row("cloud-node-lifecycle-controller", "cloud-node-lifecycle", "", CLOUD),
    row("clusterrole-aggregation-controller", "clusterrole-aggregation", "clusterrole-aggregation-controller", Default),
    row("cronjob-controller", "cronjob", "cronjob-controller", Default),
    row("daemonset-controller", "daemonset", "daemon-set-controller", Default),
    row("deployment-controller", "deployment", "deployment-controller", Default),
    row("device-taint-eviction-controller", "", "device-taint-eviction-controller", Default),
    row("disruption-controller", "disruption", "disruption-controller", Default),
    row("endpoints-controller", "endpoint", "endpoint-controller", Default),
    row("endpointslice-controller", "endpointslice", "endpointslice-controller", Default),
    row("endpointslice-mirroring-controller", "endpointslicemirroring", "endpointslicemirroring-controller", Default),
    row("ephemeral-volume-controller", "ephemeral-volume", "ephemeral-volume-controller", Default),
    row("garbage-collector-controller", "garbagecollector", "generic-garbage-collector", Default),
    row("horizontal-pod-autoscaler-controller", "horizontalpodautoscaling", "horizontal-pod-autoscaler", Default),
    row("job-controller", "job", "job-controller", Default),
    row("kube-apiserver-serving-clustertrustbundle-publisher-controller", "", "kube-apiserver-serving-clustertrustbundle-publisher", Default),
    row("legacy-serviceaccount-token-cleaner-controller", "legacy-service-account-token-cleaner", "legacy-service-account-token-cleaner", Default),
    row("namespace-controller", "namespace", "namespace-controller", Default),
    row("node-ipam-controller", "nodeipam", "node-controller", Default),
    row("node-lifecycle-controller", "nodelifecycle", "node-controller", Default),
    row("node-route-controller", "route", "", CLOUD),
    row("persistentvolume-attach-detach-controller", "attachdetach", "attachdetach-controller", Default),
    row("persistentvolume-binder-controller", "persistentvolume-binder", "persistent-volume-binder", Default),
    row("persistentvolume-expander-controller", "persistentvolume-expander", "expand-controller", Default),
    row("persistentvolume-protection-controller", "pv-protection", "pv-protection-controller", Default),
    row("persistentvolumeclaim-protection-controller", "pvc-protection", "pvc-protection-controller", Default),
    row("pod-garbage-collector-controller", "podgc", "pod-garbage-collector", Default),
    row("podcertificaterequest-cleaner-controller", "", "podcertificaterequestcleaner", Default),
    row("podgroup-protection-controller", "", "podgroup-protection-controller", Default),
    row("replicaset-controller", "replicaset", "replicaset-controller", Default),
    row("replicationcontroller-controller", "replicationcontroller", "replication-controller", Default),
    row("resourceclaim-controller", "resource-claim-controller", "resource-claim-controller", Default),
    row("resourcepoolstatusrequest-controller", "", "", GATED),
    row("resourcequota-controller", "resourcequota", "resourcequota-controller", Default),
    row("root-ca-certificate-publisher-controller", "root-ca-cert-publisher", "root-ca-cert-publisher", Default),
    row("selinux-warning-controller", "", "", Absent("conflicts of SELinux labels are not reported")),
    row("service-cidr-controller", "", "service-cidrs-controller", Default),
    row("service-lb-controller", "service", "", CLOUD),
    row("serviceaccount-controller", "serviceaccount", "service-account-controller", Default),
    row("serviceaccount-token-controller", "serviceaccount-token", "", Default),
    row("statefulset-controller", "statefulset", "statefulset-controller", Default),
    row("storage-version-migrator-controller", "svm", "storage-version-migrator-controller", Default),
    row("storageversion-garbage-collector-controller", "storage-version-gc", "", GATED),
    row("taint-eviction-controller", "", "node-controller", Default),
    row("token-cleaner-controller", "tokencleaner", "token-cleaner", Optional),
    row("ttl-after-finished-controller", "ttl-after-finished", "ttl-after-finished-controller", Default),
    row("ttl-controller", "ttl", "ttl-controller", Default),
    row("validatingadmissionpolicy-status-controller", "", "", Absent("Kelson's API server writes this status")),
    row("volumeattributesclass-protection-controller", "", "volumeattributesclass-protection-controller", Default),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_entry_with_a_name_or_alias_decides() {
        let selects = |name: &str, selection: &str| {
            ControllerName::find(name).unwrap().is_selected(&selection.split(',').map(String::from).collect::<Vec<_>>())
        };
        assert!(selects("job", "*") && selects("job", "job-controller") && selects("job", "job,-job"));
        assert!(!selects("job", "*,-job") && !selects("job", "cronjob") && !selects("taint-eviction-controller", ""));
        assert!(!selects("tokencleaner", "*") && selects("tokencleaner", "*,tokencleaner"));
        assert!(ControllerName::find("").is_none());
    }
}
