//! Sleeping clusters on this machine: each is two listening sockets of the region's process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kelson_clusters::region::{ControlPlane, Host, HostError, PortUse, SleepHost, async_trait};
use kelson_wire::kube::Kubeconfig;

use super::members::Members;
use super::{Machine, failed};
use crate::clients::Clients;

impl Machine {
    fn clients(&self, uid: &str) -> Option<Arc<Clients>> {
        self.clusters.lock().get(uid)?.clients.lock().upgrade()
    }

    /// The administrator's credentials are on disk, so a request for them neither wakes a cluster nor waits for it.
    pub(super) fn credentials_while_asleep(&self, uid: &str) -> Option<Kubeconfig> {
        self.clusters.lock().get(uid).filter(|running| running.has_slept.load(Ordering::Relaxed))?;
        self.stored_credentials(uid)
    }
}

#[async_trait]
impl SleepHost for Machine {
    async fn sleep(&self, control_plane: &ControlPlane, min_idle: Option<Duration>) -> Result<bool, HostError> {
        let uid = &control_plane.uid;
        let running = self.cluster(&control_plane.uid);
        let mut processes = running.processes.lock().await;
        let processes = &mut *processes;
        let members = match &mut processes.members {
            Some(members) => members,
            none => {
                let profile = self.serving_profile(control_plane);
                let ranges = self.ranges(uid).subscribe();
                let opened = Members::open(&self.folder(uid), &profile, control_plane.address.port, ranges).await;
                none.insert(opened.map_err(failed)?)
            }
        };
        if !members.balancer().suspend(min_idle, self.waiting.clone()) {
            return Ok(false);
        }
        running.has_slept.store(true, Ordering::Relaxed);
        *running.clients.lock() = Arc::downgrade(members.balancer().clients());
        (*running.credentials.lock(), processes.control_plane) = (None, None);
        if let Some(nodes) = processes.nodes.take() {
            // Their requests would wait for the cluster to wake, and their state is in the store.
            nodes.kill().await;
        }
        members.end_processes().await;
        Ok(true)
    }

    fn port_use(&self, uid: &str) -> PortUse {
        self.clients(uid).map_or(PortUse::Closed, |clients| clients.port_use())
    }

    async fn client_waits(&self) {
        self.waiting.notified().await;
    }
}
