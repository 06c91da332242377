//! The machines of a cluster, and the checks before the first change.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kelson_objects::core::Node;
use kelson_objects::{Map, json_object};
use kelson_server::ClusterStatus;
use kelson_server::cordon::has_own_cordon;

use super::drain;
use super::options::{EmptyDirs, UpgradeOptions};
use super::order::Candidate;
use crate::remote::cluster::{ClusterApi, is_ready};
use crate::remote::machine::{MachineFacts, RemoteMachine};
use crate::remote::packages::{Package, PackageKind, Packages, Release};
use crate::remote::ssh::Ssh;

pub const KUBERNETES_PATH: &str = "/kelson/v1/kubernetes";
pub const MOVE_CHECK_PATH: &str = "/kelson/v1/kubernetes-check";
/// A kubelet may be so many minor versions older than the API server, and never newer.
const MAX_KUBELET_SKEW: u32 = 3;

/// A machine, and what remains to be done on it.
pub struct Target {
    pub machine: RemoteMachine,
    /// As it was at the beginning; `None` for a server with `--no-node`.
    pub node: Option<Node>,
    /// ID of a server's store member.
    member_id: Option<String>,
    /// Its address in the cluster.
    address: Option<IpAddr>,
    pub facts: MachineFacts,
    pub missing: Vec<Package>,
    /// Whether this server still serves an earlier Kubernetes version than the cluster has.
    pub is_behind: bool,
    /// Time that this command has spent on it.
    pub spent: Option<Duration>,
    pub has_failed: bool,
}

impl Target {
    pub fn is_pending(&self) -> bool {
        !self.missing.is_empty() || self.is_behind || self.facts.is_unfinished
    }

    pub fn missing_of(&self, kind: PackageKind) -> Option<&Package> {
        self.missing.iter().find(|package| package.kind == kind)
    }

    /// A restart without new programs disturbs no pod.
    pub fn needs_drain(&self, options: &UpgradeOptions) -> bool {
        self.node.is_some() && !options.no_drain && !self.missing.is_empty()
    }

    pub fn candidate(&self, status: &ClusterStatus) -> Candidate {
        let is_leader = status.servers.iter().any(|server| server.name == self.machine.name && server.role == "leader");
        // A command that ends during a drain leaves a cordon, and no record on the machine.
        let is_cordoned = self.spent.is_none() && self.node.as_ref().is_some_and(has_own_cordon);
        let is_unfinished = self.facts.is_unfinished || is_cordoned;
        Candidate { is_server: self.machine.is_server, is_leader, is_unfinished }
    }

    /// Finds what the machine lacks, and checks that it can be upgraded.
    pub async fn inspect(
        &mut self,
        api: &ClusterApi,
        packages: &Packages,
        options: &UpgradeOptions,
        empty_dirs: EmptyDirs,
    ) -> Result<()> {
        self.facts = self.machine.facts().await?;
        self.check_identity()?;
        let is_needed = |kind: &PackageKind| *kind == PackageKind::Kelson || self.node.is_some();
        let kinds: Vec<_> = PackageKind::ALL.into_iter().filter(is_needed).filter(|kind| packages.has(*kind)).collect();
        self.missing = self.facts.missing(packages, &kinds)?;

        let Target { machine, facts, .. } = &*self;
        let has_manager = options.restart_command.is_some() || facts.unit_state.is_some();
        ensure!(has_manager, "it has no systemd: use --restart-command");
        // A failed installation can leave any state, and the earlier release may repair it.
        if !facts.is_unfinished {
            let is_active = options.restart_command.is_some() || facts.unit_state.as_deref() == Some("active");
            ensure!(is_active, "the unit {} is not active: start it, or use --restart-command", machine.unit());
            ensure!(self.node.as_ref().is_none_or(is_ready), "the node is not Ready: repair it, or --skip a worker");
            let present = facts.release.context("it has no kelson that runs in /usr/bin or /usr/local/bin")?;
            if let Some(wrong) = self.missing.iter().find(|package| !package.release.may_follow(present)) {
                bail!("it has Kelson {present}: {} would go back, or skip a minor release", wrong.release);
            }
        }
        if self.needs_drain(options) {
            drain::check_losses(api, &machine.name, options, empty_dirs).await?;
        }
        Ok(())
    }

    /// A private address can lead to another machine here than in the node's own network.
    fn check_identity(&self) -> Result<()> {
        let has = |address: Option<IpAddr>| address.is_some_and(|address| self.facts.addresses.contains(&address));
        let is_same = match &self.node {
            _ if self.machine.is_server && self.facts.member_id.is_some() => self.facts.member_id == self.member_id,
            Some(node) => {
                has(internal_address(node))
                    && (!is_ready(node) || node.status().node_info().boot_id() == self.facts.boot_id)
            }
            None => has(self.address),
        };
        let RemoteMachine { name, ssh, .. } = &self.machine;
        ensure!(is_same, "{} is another machine: use --host {name}=HOST", ssh.destination);
        Ok(())
    }
}

fn internal_address(node: &Node) -> Option<IpAddr> {
    node.status().addresses().iter().find(|address| address.r#type() == "InternalIP")?.address().parse().ok()
}

/// The servers and then the workers, each sorted by name.
pub fn targets(
    status: &ClusterStatus,
    nodes: &BTreeMap<String, Node>,
    options: &UpgradeOptions,
) -> Result<Vec<Target>> {
    let is_server = |name: &String| status.servers.iter().any(|server| server.name == *name);
    for name in &options.skip {
        ensure!(nodes.contains_key(name) && !is_server(name), "--skip: {name} is not a worker of this cluster");
    }
    for (name, _) in &options.host {
        ensure!(nodes.contains_key(name) || is_server(name), "--host: {name} is not a machine of this cluster");
    }

    let host = |url: &str| Some(url.parse::<http::Uri>().ok()?.host()?.trim_matches(['[', ']']).to_owned());
    let servers = status.servers.iter().map(|server| (&server.name, host(&server.url)));
    let workers = nodes.iter().filter(|(name, _)| !is_server(name) && !options.skip.contains(name));
    let workers = workers.map(|(name, node)| (name, internal_address(node).map(|address| address.to_string())));
    let target = |(name, address): (&String, Option<String>)| {
        let given = options.host.iter().rfind(|(other, _)| other == name).map(|(_, destination)| destination.clone());
        let destination = given.or_else(|| address.as_ref()?.parse().ok());
        let destination = destination.with_context(|| format!("{name} has no address: use --host {name}=HOST"))?;
        let ssh = Ssh { options: options.ssh.clone(), destination };
        let restart_command = options.restart_command.clone();
        Ok(Target {
            machine: RemoteMachine { name: name.clone(), is_server: is_server(name), ssh, restart_command },
            node: nodes.get(name).cloned(),
            member_id: status.servers.iter().find(|server| server.name == *name).map(|server| server.id.clone()),
            address: address.and_then(|address| address.parse().ok()),
            facts: MachineFacts::default(),
            missing: Vec::new(),
            is_behind: false,
            spent: None,
            has_failed: false,
        })
    };
    servers.chain(workers).map(target).collect()
}

/// The fields of [`KUBERNETES_PATH`] and of `/version`.
#[json_object]
struct VersionDocument {
    git_version: String,
    servers: Map<String>,
}

/// The Kubernetes version of the cluster, and the servers that serve another one until their next start.
pub async fn kubernetes_version(api: &ClusterApi) -> Result<(Release, Vec<String>)> {
    let document: VersionDocument = match api.client.get_path(KUBERNETES_PATH, &[]).await {
        // Earlier releases lack the route.
        Err(error) if error.is_not_found() => api.client.get_path("/version", &[]).await?,
        answered => answered?,
    };
    let version = Release::parse(document.git_version()).context("the cluster does not report a Kubernetes version")?;
    let behind = document.servers().iter().filter(|(_, served)| Release::parse(served) != Some(version));
    Ok((version, behind.map(|(name, _)| name.into()).collect()))
}

/// Checks a kubelet against Kubernetes' version skew policy.
pub fn check_kubelet(kubelet: Release, cluster: Release) -> Result<()> {
    let minor = kubelet.1;
    ensure!(
        minor <= cluster.1,
        "the kubelet {kubelet} is newer than the cluster's Kubernetes {cluster}: add --to-kubernetes 1.{minor}, or \
         leave out the package kelson-node"
    );
    let is_recent = cluster.1 - minor <= MAX_KUBELET_SKEW;
    ensure!(is_recent, "the kubelet {kubelet} is too old for Kubernetes {cluster}: install a newer kelson-node first");
    Ok(())
}
