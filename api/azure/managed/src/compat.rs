//! The released traits of a host, which have local ports and folders, and their adapter to `kelson_clusters`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kelson_clusters::cluster::kubernetes::Kubernetes;
use kelson_clusters::cluster::{AuthorizedRanges, Rotations};
use kelson_clusters::logs::LogFolders;
use kelson_clusters::logs::collector::Content;
use kelson_clusters::pool::{NodeSpec, RealVmPlan, SimulatedVm};
use kelson_clusters::region::{
    self, Address, BackupHost, ClockHost, HostError, PortUse, ReviewService, TestClusterHost,
};
use kelson_wire::kube::Kubeconfig;

/// A control plane that is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlPlane {
    /// Names its folder.
    pub uid: String,
    /// Id of the cluster in the Resource Manager API.
    pub id: String,
    /// Name of the cluster, for messages.
    pub name: String,
    /// Port of the API server.
    pub port: u16,
    /// Kubernetes version, `1.35.0`.
    pub version: String,
    /// Region that its nodes are in.
    pub location: String,
    /// Range of Service addresses, `10.0.0.0/16`.
    pub service_cidr: String,
    /// Range of pod addresses.
    pub pod_cidr: String,
    /// The part of it for real nodes, if the cluster has a pool of them.
    pub real_pod_cidr: Option<String>,
    /// Processes that run it, each with an API server and a part of the store: 1 or 3.
    pub members: usize,
    /// Issuer of its service account tokens, where that is not the default one.
    pub issuer: Option<String>,
    /// Where its API servers ask about tokens and rights, if it has Entra ID login.
    pub reviews: Option<ReviewService>,
    /// The host replaces certificates or keys whenever one of the counts changes.
    pub rotations: Rotations,
}

/// Runs the processes of clusters. Every method can be repeated: what is as it should be stays.
#[async_trait::async_trait]
pub trait Host: Send + Sync + 'static {
    /// A port that is free now.
    ///
    /// # Errors
    /// If there is none.
    fn free_port(&self) -> Result<u16, HostError>;

    /// Checks that there is room for another cluster.
    ///
    /// # Errors
    /// If there is not, with what is missing.
    fn check_room(&self) -> Result<(), HostError> {
        Ok(())
    }

    /// Checks that a control plane that has run before still has its data. It would start empty otherwise.
    ///
    /// # Errors
    /// If it has not, with the remedy.
    fn check_data(&self, _control_plane: &ControlPlane) -> Result<(), HostError> {
        Ok(())
    }

    /// Runs a control plane, restarted whenever it ends, and returns [`Host::internal_credentials`] once its API
    /// servers respond. One that runs with other settings is replaced, member by member; its data stay.
    ///
    /// # Errors
    /// If it does not start, with the reason that it gave.
    async fn start(&self, control_plane: &ControlPlane) -> Result<Kubeconfig, HostError>;

    /// Credentials of a cluster's administrator, if its control plane was started.
    fn credentials(&self, uid: &str) -> Option<Kubeconfig>;

    /// The same for the region's own clients, which authorized ranges do not apply to.
    fn internal_credentials(&self, uid: &str) -> Option<Kubeconfig> {
        self.credentials(uid)
    }

    /// [`Host::credentials`] of a stopped cluster, if the host keeps them.
    fn stored_credentials(&self, _uid: &str) -> Option<Kubeconfig> {
        None
    }

    /// A client of the API server that these credentials are for.
    ///
    /// # Errors
    /// If they cannot be used.
    fn connect(&self, credentials: &Kubeconfig) -> Result<Kubernetes, HostError> {
        Kubernetes::new(credentials).map_err(|error| HostError(error.message))
    }

    /// The certificate authority of the region's own API, PEM. Clusters with Entra ID login or workload identity call
    /// that API.
    ///
    /// # Errors
    /// If this host does not connect clusters to the region.
    fn region_authority(&self) -> Result<String, HostError> {
        Err(HostError("this host has no Entra ID login and no workload identity".into()))
    }

    /// Whether its API servers ask [`ControlPlane::reviews`]. Without that no cluster has Entra ID login.
    fn asks_for_reviews(&self) -> bool {
        false
    }

    /// Limits the addresses from which clients reach a cluster, also for open connections. The region calls it before
    /// each [`Host::start`].
    ///
    /// # Errors
    /// If this host cannot enforce the ranges.
    fn set_authorized_ranges(&self, _uid: &str, ranges: AuthorizedRanges) -> Result<(), HostError> {
        if ranges.is_open() { Ok(()) } else { Err(HostError("this host cannot enforce authorized IP ranges".into())) }
    }

    /// Whether the clients on its machine are connected to the virtual networks with this address, as by a VPN.
    fn is_connected_to(&self, _address: Ipv4Addr) -> bool {
        false
    }

    /// Its backups, if it keeps any. Restores and forks need them.
    fn backup_host(&self) -> Option<&dyn BackupHost> {
        None
    }

    /// Its sleeping clusters, if it can wake them.
    fn sleep_host(&self) -> Option<&dyn SleepHost> {
        None
    }

    /// The clocks of its clusters, if it can advance them.
    fn clock_host(&self) -> Option<&dyn ClockHost> {
        None
    }

    /// Its test clusters, if it runs any.
    fn test_host(&self) -> Option<&dyn TestClusterHost> {
        None
    }

    /// Where the logs of a cluster are, if they are kept.
    fn log_folder(&self, _uid: &str) -> Option<PathBuf> {
        None
    }

    /// The files that fill the logs of a cluster, in the order that its collector has.
    fn log_files(&self, _uid: &str) -> Vec<(PathBuf, Content)> {
        Vec::new()
    }

    /// Where workspaces keep their logs. Without it, they have only what [`Host::log_folder`] still has.
    fn workspaces_folder(&self) -> Option<PathBuf> {
        None
    }

    /// Adds a line to the logs of a cluster, if they are kept. `component` is that of the line in queries, such as
    /// `cluster-autoscaler`.
    fn log(&self, _uid: &str, _component: &str, _line: &str) {}

    /// Runs kubectl on a cluster whose control plane was started. Returns its exit code and what it printed. The
    /// arguments name no files, programs or servers.
    ///
    /// # Errors
    /// If there is no kubectl on this machine.
    async fn kubectl(&self, uid: &str, arguments: &[String]) -> Result<(i32, String), HostError>;

    /// Whether new pools without a tag get real VMs.
    fn has_real_vms_by_default(&self) -> bool {
        false
    }

    /// Checks that it can run `count` real VMs, those of all clusters together.
    ///
    /// # Errors
    /// If it cannot, with what is needed.
    fn check_real_vms(&self, _count: usize) -> Result<(), HostError> {
        Err(HostError("this host only simulates VMs".into()))
    }

    /// Like [`Host::set_nodes`], for the real VMs. `None`: the cluster has no pool of them.
    ///
    /// # Errors
    /// If a VM does not boot.
    async fn set_real_vms(&self, _uid: &str, plan: Option<RealVmPlan>) -> Result<(), HostError> {
        plan.map_or(Ok(()), |plan| self.check_real_vms(plan.vms.len()))
    }

    /// Routes these public addresses, by the UID of their Service, and no others to the real VMs of a cluster.
    ///
    /// # Errors
    /// If they cannot be stored.
    fn set_public_addresses(&self, _uid: &str, _addresses: &BTreeMap<String, Ipv4Addr>) -> Result<(), HostError> {
        Ok(())
    }

    /// Makes these the simulated VMs of a cluster whose control plane was started, and returns when they are. A VM with
    /// the same name and another time of creation is a new one.
    ///
    /// # Errors
    /// If the process that simulates them fails.
    async fn set_nodes(&self, uid: &str, nodes: Vec<NodeSpec>) -> Result<(), HostError>;

    /// [`Host::set_nodes`] with what the VMs boot with. The region calls this one, and the default drops that part.
    ///
    /// # Errors
    /// If the process that simulates them fails.
    async fn set_simulated_vms(&self, uid: &str, vms: Vec<SimulatedVm>) -> Result<(), HostError> {
        self.set_nodes(uid, vms.into_iter().map(|vm| vm.node).collect()).await
    }

    /// Ends the processes of a cluster. Its data stay.
    async fn stop(&self, uid: &str);

    /// Ends the processes of a cluster and deletes its data.
    ///
    /// # Errors
    /// If the folder cannot be deleted.
    async fn delete(&self, uid: &str) -> Result<(), HostError>;
}

/// Keeps the ports of clusters open while these have no process. [`Host::start`] ends that.
#[async_trait::async_trait]
pub trait SleepHost: Send + Sync {
    /// Ends the processes of a cluster, and opens its port if that is closed. New connections wait. With `min_idle`,
    /// does nothing and returns `false` unless the port has been idle for that long.
    async fn sleep(&self, control_plane: &ControlPlane, min_idle: Option<Duration>) -> Result<bool, HostError>;

    /// How the port of the cluster with this uid is used.
    fn port_use(&self, uid: &str) -> PortUse;

    /// Returns when a client has connected to a sleeping cluster since the last return.
    async fn client_waits(&self);
}

impl From<&region::ControlPlane> for ControlPlane {
    fn from(wanted: &region::ControlPlane) -> ControlPlane {
        let wanted = wanted.clone();
        ControlPlane {
            port: wanted.address.port,
            uid: wanted.uid,
            id: wanted.id,
            name: wanted.name,
            version: wanted.version,
            location: wanted.location,
            service_cidr: wanted.service_cidr,
            pod_cidr: wanted.pod_cidr,
            real_pod_cidr: wanted.real_pod_cidr,
            members: wanted.members,
            issuer: wanted.issuer,
            reviews: wanted.reviews,
            rotations: wanted.rotations,
        }
    }
}

/// Runs clusters on a [`Host`], at the loopback address.
pub(crate) struct HostAdapter(pub Arc<dyn Host>);

#[async_trait::async_trait]
impl region::Host for HostAdapter {
    fn allocate_address(&self, _uid: &str, port: Option<u16>) -> Result<Address, HostError> {
        port.map_or_else(|| self.0.free_port(), Ok).map(Address::loopback)
    }

    fn check_room(&self) -> Result<(), HostError> {
        self.0.check_room()
    }

    fn check_data(&self, control_plane: &region::ControlPlane) -> Result<(), HostError> {
        self.0.check_data(&control_plane.into())
    }

    async fn start(&self, control_plane: &region::ControlPlane) -> Result<Kubeconfig, HostError> {
        self.0.start(&control_plane.into()).await
    }

    fn credentials(&self, uid: &str) -> Option<Kubeconfig> {
        self.0.credentials(uid)
    }

    fn internal_credentials(&self, uid: &str) -> Option<Kubeconfig> {
        self.0.internal_credentials(uid)
    }

    fn stored_credentials(&self, uid: &str) -> Option<Kubeconfig> {
        self.0.stored_credentials(uid)
    }

    fn connect(&self, credentials: &Kubeconfig) -> Result<Kubernetes, HostError> {
        self.0.connect(credentials)
    }

    fn region_authority(&self) -> Result<String, HostError> {
        self.0.region_authority()
    }

    fn asks_for_reviews(&self) -> bool {
        self.0.asks_for_reviews()
    }

    fn set_authorized_ranges(&self, uid: &str, ranges: AuthorizedRanges) -> Result<(), HostError> {
        self.0.set_authorized_ranges(uid, ranges)
    }

    fn is_connected_to(&self, address: Ipv4Addr) -> bool {
        self.0.is_connected_to(address)
    }

    fn backup_host(&self) -> Option<&dyn BackupHost> {
        self.0.backup_host()
    }

    fn sleep_host(&self) -> Option<&dyn region::SleepHost> {
        self.0.sleep_host().and(Some(self))
    }

    fn clock_host(&self) -> Option<&dyn ClockHost> {
        self.0.clock_host()
    }

    fn test_host(&self) -> Option<&dyn TestClusterHost> {
        self.0.test_host()
    }

    fn log(&self, uid: &str, component: &str, line: &str) {
        self.0.log(uid, component, line)
    }

    async fn kubectl(&self, uid: &str, arguments: &[String]) -> Result<(i32, String), HostError> {
        self.0.kubectl(uid, arguments).await
    }

    fn has_real_vms_by_default(&self) -> bool {
        self.0.has_real_vms_by_default()
    }

    fn check_real_vms(&self, count: usize) -> Result<(), HostError> {
        self.0.check_real_vms(count)
    }

    fn set_public_addresses(&self, uid: &str, addresses: &BTreeMap<String, Ipv4Addr>) -> Result<(), HostError> {
        self.0.set_public_addresses(uid, addresses)
    }

    async fn set_real_vms(&self, uid: &str, plan: Option<RealVmPlan>) -> Result<(), HostError> {
        self.0.set_real_vms(uid, plan).await
    }

    async fn set_simulated_vms(&self, uid: &str, vms: Vec<SimulatedVm>) -> Result<(), HostError> {
        self.0.set_simulated_vms(uid, vms).await
    }

    async fn stop(&self, uid: &str) {
        self.0.stop(uid).await
    }

    async fn delete(&self, uid: &str) -> Result<(), HostError> {
        self.0.delete(uid).await
    }
}

#[async_trait::async_trait]
impl region::SleepHost for HostAdapter {
    async fn sleep(&self, control_plane: &region::ControlPlane, min_idle: Option<Duration>) -> Result<bool, HostError> {
        let Some(host) = self.0.sleep_host() else { return Ok(false) };
        host.sleep(&control_plane.into(), min_idle).await
    }

    fn port_use(&self, uid: &str) -> PortUse {
        self.0.sleep_host().map_or(PortUse::Closed, |host| host.port_use(uid))
    }

    async fn client_waits(&self) {
        match self.0.sleep_host() {
            Some(host) => host.client_waits().await,
            None => std::future::pending().await,
        }
    }
}

impl LogFolders for HostAdapter {
    fn log_folder(&self, uid: &str) -> Option<PathBuf> {
        self.0.log_folder(uid)
    }

    fn log_files(&self, uid: &str) -> Vec<(PathBuf, Content)> {
        self.0.log_files(uid)
    }

    fn workspaces_folder(&self) -> Option<PathBuf> {
        self.0.workspaces_folder()
    }
}
