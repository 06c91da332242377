//! The failures of the work that a region does for its clusters in the background.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::error::ClusterResult;

/// Work that is tried again until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Task {
    ControlPlane,
    Vms,
    Backups,
    Webhooks,
    NodeCleanup,
    LoadBalancers,
    AutomaticUpgrades,
    Autoscaler,
    LogDelivery,
    CsiNodes,
    VolumeBilling,
    NodeRepair,
}

impl Task {
    pub const ALL: [Task; 12] = [
        Task::ControlPlane,
        Task::Vms,
        Task::Backups,
        Task::Webhooks,
        Task::NodeCleanup,
        Task::LoadBalancers,
        Task::AutomaticUpgrades,
        Task::Autoscaler,
        Task::LogDelivery,
        Task::CsiNodes,
        Task::VolumeBilling,
        Task::NodeRepair,
    ];

    /// Its name in documents and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Task::ControlPlane => "control-plane",
            Task::Vms => "vms",
            Task::Backups => "backups",
            Task::Webhooks => "webhooks",
            Task::NodeCleanup => "node-cleanup",
            Task::LoadBalancers => "load-balancers",
            Task::AutomaticUpgrades => "automatic-upgrades",
            Task::Autoscaler => "autoscaler",
            Task::LogDelivery => "log-delivery",
            Task::CsiNodes => "csi-nodes",
            Task::VolumeBilling => "volume-billing",
            Task::NodeRepair => "node-repair",
        }
    }
}

/// The errors of the tasks whose last attempt has failed, by the uid of the cluster.
#[derive(Default)]
pub struct Failures(Mutex<HashMap<(String, Task), String>>);

impl Failures {
    /// Records the result of an attempt.
    pub fn record<T>(&self, uid: &str, task: Task, result: &ClusterResult<T>) {
        let key = (uid.to_owned(), task);
        match result {
            Ok(_) => self.0.lock().remove(&key),
            Err(error) => self.0.lock().insert(key, error.message.clone()),
        };
    }

    pub fn get(&self, uid: &str, task: Task) -> Option<String> {
        self.0.lock().get(&(uid.to_owned(), task)).cloned()
    }

    /// For a cluster that is stopped or deleted.
    pub fn forget(&self, uid: &str) {
        self.0.lock().retain(|(cluster, _), _| cluster != uid);
    }
}
