//! This machine as a host of clusters: a process for each control plane, and one for the VMs of each cluster.

mod backups;
mod clocks;
mod members;
mod restore;
mod sleep;
mod test_clusters;

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use kelson_clusters::cluster::AuthorizedRanges;
use kelson_clusters::logs::LogFolders;
use kelson_clusters::logs::collector::Content;
use kelson_clusters::pool::{RealVmPlan, SimulatedVm};
use kelson_clusters::region::{
    Address, BackupHost, ClockHost, ControlPlane, Host, HostError, SleepHost, TestClusterHost, async_trait,
};
use kelson_clusters::test_cluster::TestProfile;
use kelson_common::cidr::Ipv4Net;
use kelson_common::file::unless_absent;
use kelson_vm::{AddressBlocks, Supervisors, VmImage};
use kelson_wire::kube::Kubeconfig;
use parking_lot::Mutex;
use rustix::fs::statvfs;
use tokio::sync::watch;

use self::members::{Credentials, Members};
pub use self::restore::verify_backup;
use crate::clients::Clients;
use crate::files::{INTERNAL_KUBECONFIG, LOG_STORE, REGION_LOG, log_files, open_log, region_line};
use crate::kubectl;
use crate::member_list::MemberList;
use crate::node_start::NodeStart;
use crate::ports::Ports;
use crate::rotation::StagedRotation;
use crate::service::Service;

/// Free disk space that a new cluster needs, in bytes. The region's own store stops when it cannot write.
const ROOM: u64 = 64 << 20;

/// Runs the processes of clusters in folders of their own.
pub struct Machine {
    folder: PathBuf,
    real_vms: Supervisors,
    /// Whether new pools without a tag get real VMs.
    is_real_by_default: bool,
    /// The ranges of virtual networks that its clients are in.
    connected_networks: Vec<Ipv4Net>,
    /// Where the ports of shared clusters listen, and the name or address by which clients know that place.
    shared_address: Ipv4Addr,
    shared_host: String,
    clusters: Mutex<HashMap<String, Arc<Running>>>,
    /// By uid. They outlast the processes of a cluster, so that its port never opens without them.
    ranges: Mutex<HashMap<String, watch::Sender<AuthorizedRanges>>>,
    /// Those of the test clusters, by uid.
    profiles: Mutex<HashMap<String, TestProfile>>,
    /// By uid.
    clocks: Mutex<HashMap<String, Arc<clocks::ClusterClock>>>,
    /// Notified of each connection to a sleeping cluster.
    waiting: Arc<tokio::sync::Notify>,
    ports: Ports,
    address_blocks: AddressBlocks,
    /// Held while a backup is verified. That bounds the memory and the disk space.
    verification: tokio::sync::Mutex<()>,
}

/// The processes of one cluster.
#[derive(Default)]
struct Running {
    /// Held while they are changed.
    processes: tokio::sync::Mutex<Processes>,
    credentials: Mutex<Option<Credentials>>,
    /// The connections to its port, while that is open.
    clients: Mutex<std::sync::Weak<Clients>>,
    /// Whether it has slept since its last start.
    has_slept: std::sync::atomic::AtomicBool,
}

#[derive(Default)]
struct Processes {
    members: Option<Members>,
    /// What the members run as; `None` while they are changed.
    control_plane: Option<ControlPlane>,
    nodes: Option<Service>,
    /// From the start of the members until the nodes work.
    node_start: Option<NodeStart>,
}

fn failed(error: anyhow::Error) -> HostError {
    HostError(format!("{error:#}"))
}

impl Machine {
    /// `folder` gets a folder for each cluster. The region's own certificates are in `pki` beside it.
    /// `image` gives real VMs their programs. The ports of private clusters in `connected_networks` are opened.
    pub fn new(folder: PathBuf, image: VmImage, is_real_by_default: bool, connected_networks: Vec<Ipv4Net>) -> Machine {
        let ports = Ports::default();
        for cluster in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            // A list that cannot be read is reported when its cluster starts.
            ports.keep(MemberList::load(&cluster.path()).iter().flat_map(MemberList::ports));
        }
        Machine {
            folder,
            real_vms: Supervisors::new(image),
            is_real_by_default,
            connected_networks,
            shared_address: Ipv4Addr::LOCALHOST,
            shared_host: Ipv4Addr::LOCALHOST.to_string(),
            clusters: Mutex::default(),
            ranges: Mutex::default(),
            profiles: Mutex::default(),
            clocks: Mutex::default(),
            waiting: Arc::default(),
            ports,
            address_blocks: AddressBlocks::default(),
            verification: tokio::sync::Mutex::default(),
        }
    }

    /// Opens the ports of clusters at `address`, which may be 0.0.0.0, for clients that connect to `host`.
    #[must_use]
    pub fn shared_at(self, address: Ipv4Addr, host: String) -> Machine {
        Machine { shared_address: address, shared_host: host, ..self }
    }

    fn allows_real_vms(&self) -> bool {
        self.is_real_by_default || !self.real_vms.image().program_folders.is_empty()
    }

    fn cluster(&self, uid: &str) -> Arc<Running> {
        self.clusters.lock().entry(uid.into()).or_default().clone()
    }

    fn ranges(&self, uid: &str) -> watch::Sender<AuthorizedRanges> {
        self.ranges.lock().entry(uid.into()).or_default().clone()
    }

    fn profile(&self, uid: &str) -> TestProfile {
        self.profiles.lock().get(uid).cloned().unwrap_or_default()
    }

    /// The profile of a control plane, with its IPv6 ranges, and the listener and certificate that its address needs.
    fn serving_profile(&self, control_plane: &ControlPlane) -> TestProfile {
        let mut profile = self.profile(&control_plane.uid);
        profile.ipv6 = control_plane.ipv6.or(profile.ipv6);
        if !control_plane.address.is_local() {
            profile.api_server_address = Some(self.shared_address);
            profile.api_server_names.push(control_plane.address.host.clone());
        }
        profile
    }

    fn known_credentials(&self, uid: &str) -> Option<Credentials> {
        self.clusters.lock().get(uid)?.credentials.lock().clone()
    }

    fn folder(&self, uid: &str) -> PathBuf {
        self.folder.join(uid)
    }

    async fn start_members(&self, wanted: &ControlPlane) -> Result<Credentials> {
        let running = self.cluster(&wanted.uid);
        let folder = self.folder(&wanted.uid);
        let ranges = self.ranges(&wanted.uid).subscribe();
        let profile = self.serving_profile(wanted);
        let mut processes = running.processes.lock().await;
        let known = running.credentials.lock().clone();
        if let Some(credentials) = known.filter(|_| processes.control_plane.as_ref() == Some(wanted)) {
            return Ok(credentials);
        }
        if let Some(rotation) = StagedRotation::prepare(&folder, wanted, &profile).await? {
            if rotation.replaces_certificates {
                // No process can go on with the old certificates.
                *running.credentials.lock() = None;
                processes.stop().await;
            }
            rotation.commit(&folder)?;
        }
        let processes = &mut *processes;
        // The process of the simulated nodes has the range of pods as an argument.
        let has_new_range = processes.control_plane.as_ref().is_some_and(|old| old.pod_cidr != wanted.pod_cidr);
        if let Some(nodes) = processes.nodes.take_if(|_| has_new_range) {
            nodes.stop().await;
        }
        let members = match &mut processes.members {
            Some(members) => members,
            none => none.insert(Members::open(&folder, &profile, wanted.address.port, ranges).await?),
        };
        // Kubelets keep their addresses while running members are replaced.
        if !members.are_running() && processes.nodes.is_none() && processes.node_start.is_none() {
            processes.node_start = Some(NodeStart::begin(&folder)?);
        }
        *running.clients.lock() = Arc::downgrade(members.balancer().clients());
        processes.control_plane = None;
        // Those that run go on after a failure.
        let credentials = members.run(wanted, &profile, || self.ports.take()).await?;
        processes.control_plane = Some(wanted.clone());
        *running.credentials.lock() = Some(credentials.clone());
        running.has_slept.store(false, std::sync::atomic::Ordering::Relaxed);
        Ok(credentials)
    }

    /// Ends all processes in order.
    pub async fn shutdown(&self) {
        let all: Vec<String> = self.clusters.lock().keys().cloned().collect();
        futures_util::future::join_all(all.iter().map(|uid| self.stop(uid))).await;
    }
}

impl Processes {
    async fn stop(&mut self) {
        self.node_start = None;
        if let Some(nodes) = self.nodes.take() {
            nodes.stop().await;
        }
        self.control_plane = None;
        if let Some(mut members) = self.members.take() {
            members.end_processes().await;
        }
    }
}

#[async_trait]
impl Host for Machine {
    fn allocate_address(&self, _uid: &str, port: Option<u16>) -> Result<Address, HostError> {
        port.map_or_else(|| self.ports.take(), Ok).map(Address::loopback).map_err(failed)
    }

    fn shared_host(&self) -> Option<&str> {
        Some(&self.shared_host)
    }

    fn check_room(&self) -> Result<(), HostError> {
        // The first cluster makes the folder.
        let folder = self.folder.ancestors().find(|folder| folder.exists()).unwrap_or(&self.folder);
        let disk = statvfs(folder).map_err(|error| HostError(format!("{}: {error}", folder.display())))?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free >= ROOM {
            return Ok(());
        }
        let free = free >> 20;
        let needed = ROOM >> 20;
        Err(HostError(format!("{} has {free} MiB of free space and a cluster needs {needed}", folder.display())))
    }

    fn check_data(&self, control_plane: &ControlPlane) -> Result<(), HostError> {
        self.check_stores(control_plane).map_err(failed)
    }

    async fn start(&self, control_plane: &ControlPlane) -> Result<Kubeconfig, HostError> {
        Ok(self.start_members(control_plane).await.map_err(failed)?.internal)
    }

    async fn replace_lost_members(&self) {
        let all: Vec<Arc<Running>> = self.clusters.lock().values().cloned().collect();
        for running in all {
            // A cluster that is being changed has its turn later.
            let Ok(mut processes) = running.processes.try_lock() else { continue };
            let Processes { members: Some(members), control_plane: Some(wanted), .. } = &mut *processes else {
                continue;
            };
            if members.stop_for_replacement().await
                && let Err(error) = members.run(wanted, &self.serving_profile(wanted), || self.ports.take()).await
            {
                tracing::warn!("the lost member of cluster {} is not replaced yet: {error:#}", wanted.name);
            }
        }
    }

    fn credentials(&self, uid: &str) -> Option<Kubeconfig> {
        self.known_credentials(uid).map(|known| known.public).or_else(|| self.credentials_while_asleep(uid))
    }

    fn internal_credentials(&self, uid: &str) -> Option<Kubeconfig> {
        Some(self.known_credentials(uid)?.internal)
    }

    fn stored_credentials(&self, uid: &str) -> Option<Kubeconfig> {
        Kubeconfig::load(&self.folder(uid).join("kubeconfig")).ok()
    }

    fn asks_for_reviews(&self) -> bool {
        true
    }

    fn region_authority(&self) -> Result<String, HostError> {
        let file = self.folder.with_file_name("pki").join("ca.crt");
        std::fs::read_to_string(&file).map_err(|error| HostError(format!("cannot read {}: {error}", file.display())))
    }

    fn set_authorized_ranges(&self, uid: &str, ranges: AuthorizedRanges) -> Result<(), HostError> {
        self.ranges(uid).send_if_modified(|known| std::mem::replace(known, ranges.clone()) != ranges);
        Ok(())
    }

    fn is_connected_to(&self, address: Ipv4Addr) -> bool {
        self.connected_networks.iter().any(|range| range.contains(&address))
    }

    fn backup_host(&self) -> Option<&dyn BackupHost> {
        Some(self)
    }

    fn sleep_host(&self) -> Option<&dyn SleepHost> {
        Some(self)
    }

    fn clock_host(&self) -> Option<&dyn ClockHost> {
        Some(self)
    }

    fn test_host(&self) -> Option<&dyn TestClusterHost> {
        Some(self)
    }

    fn log(&self, uid: &str, component: &str, line: &str) {
        let line = region_line(component, line);
        let written =
            open_log(&self.folder(uid).join(REGION_LOG)).and_then(|mut file| Ok(file.write_all(line.as_bytes())?));
        if let Err(error) = written {
            tracing::debug!("{error:#}");
        }
    }

    async fn kubectl(&self, uid: &str, arguments: &[String]) -> Result<(i32, String), HostError> {
        let folder = self.folder(uid);
        kubectl::run(&folder, &folder.join(INTERNAL_KUBECONFIG), arguments).await.map_err(failed)
    }

    fn has_real_vms_by_default(&self) -> bool {
        self.is_real_by_default
    }

    fn check_real_vms(&self, count: usize) -> Result<(), HostError> {
        // A privileged pod can leave its sandbox, so a tenant's tag alone must not give it one.
        if !self.allows_real_vms() {
            return Err(HostError("the region allows no real VMs; start it with --vms real or --program-dir".into()));
        }
        self.real_vms.image().check(count).map_err(failed)
    }

    async fn set_real_vms(&self, uid: &str, plan: Option<RealVmPlan>) -> Result<(), HostError> {
        let folder = self.folder(uid);
        let Some(plan) = plan else { return self.real_vms.stop(&folder).await.map_err(failed) };
        self.known_credentials(uid).ok_or_else(|| HostError("the control plane was stopped meanwhile".into()))?;
        let kubeconfig = folder.join(INTERNAL_KUBECONFIG);
        self.real_vms.apply_with(&folder, &kubeconfig, plan, self.profile(uid)).await.map_err(failed)
    }

    fn reserve_public_address(&self, address: Ipv4Addr) -> bool {
        !self.allows_real_vms() || self.address_blocks.reserve(address)
    }

    fn is_routed_elsewhere(&self, uid: &str, address: Ipv4Addr) -> bool {
        self.allows_real_vms() && kelson_vm::is_routed_elsewhere(uid, address)
    }

    fn set_public_addresses(&self, uid: &str, addresses: &BTreeMap<String, Ipv4Addr>) -> Result<(), HostError> {
        kelson_vm::set_public_addresses(&self.folder(uid), addresses).map_err(failed)
    }

    async fn set_simulated_vms(&self, uid: &str, nodes: Vec<SimulatedVm>) -> Result<(), HostError> {
        let running = self.cluster(uid);
        let mut processes = running.processes.lock().await;
        let Some(control_plane) = &processes.control_plane else {
            return Err(HostError("the control plane was stopped meanwhile".into()));
        };
        let region = control_plane.location.clone();
        let pods = control_plane.pod_cidr.clone();
        let _starting = processes.node_start.take();
        if nodes.is_empty() && processes.nodes.is_none() {
            return Ok(());
        }
        let folder = self.folder(uid);
        let log = folder.join("nodes.log");
        let service = processes.nodes.get_or_insert_with(|| {
            let folder = folder.display().to_string();
            let arguments = ["cloud-nodes", "--folder", &folder, "--region", &region, "--pod-cidr", &pods];
            Service::new(arguments.map(String::from).to_vec(), log)
        });
        let settings = serde_json::to_string(&nodes).map_err(|error| HostError(error.to_string()))?;
        service.configure(settings).await.map_err(failed)
    }

    async fn stop(&self, uid: &str) {
        let running = self.clusters.lock().remove(uid);
        if let Err(error) = self.real_vms.stop(&self.folder(uid)).await {
            tracing::warn!("the real VMs of the cluster {uid}: {error:#}");
        }
        if let Some(running) = running {
            *running.credentials.lock() = None;
            running.processes.lock().await.stop().await;
        }
    }

    async fn delete(&self, uid: &str) -> Result<(), HostError> {
        self.stop(uid).await;
        self.ranges.lock().remove(uid);
        self.profiles.lock().remove(uid);
        let folder = self.folder(uid);
        // The folder lists what is left of real VMs.
        self.real_vms.stop(&folder).await.map_err(failed)?;
        let ports = MemberList::load(&folder).unwrap_or_default();
        let removed = unless_absent(std::fs::remove_dir_all(&folder));
        removed.map_err(|error| HostError(format!("cannot delete {}: {error}", folder.display())))?;
        self.ports.release(ports.ports());
        self.clocks.lock().remove(uid);
        Ok(())
    }
}

impl LogFolders for Machine {
    fn log_folder(&self, uid: &str) -> Option<PathBuf> {
        Some(self.folder(uid).join(LOG_STORE))
    }

    fn log_files(&self, uid: &str) -> Vec<(PathBuf, Content)> {
        log_files(&self.folder(uid))
    }

    fn workspaces_folder(&self) -> Option<PathBuf> {
        Some(self.folder.with_file_name("workspaces"))
    }
}
