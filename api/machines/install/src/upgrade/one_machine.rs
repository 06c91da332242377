//! The steps on one machine: upload, drain, install, wait, uncordon, record.

use anyhow::{Context, Result, ensure};
use kelson_process::progress::during;

use super::drain;
use super::options::{EmptyDirs, UpgradeOptions};
use super::survey::{Target, kubernetes_version};
use super::workloads::Workloads;
use crate::remote::cluster::{API_PATIENCE, ClusterApi, check_servers, is_ready, retry};
use crate::remote::machine::ClusterLock;
use crate::remote::packages::{Package, Release};
use crate::remote::step;

pub struct MachineUpgrade<'a> {
    pub api: &'a ClusterApi,
    pub options: &'a UpgradeOptions,
    pub empty_dirs: EmptyDirs,
    pub lock: &'a ClusterLock,
    pub target: &'a Target,
    /// The nodes that this command has upgraded.
    pub upgraded: Vec<&'a str>,
    /// Whether the server must come back with the version to which the cluster has moved.
    pub changes_kubernetes: bool,
}

impl MachineUpgrade<'_> {
    pub async fn run(&self, packages: &[Package]) -> Result<()> {
        let machine = &self.target.machine;
        let name = &machine.name;
        let kubelet = step(name, "preparing", machine.stage(packages)).await?;
        let mut workloads = Workloads::default();
        if let Err(error) = self.vacate(&mut workloads).await {
            // The next command discards the files in any case.
            let _ = machine.discard().await;
            // The machine is unchanged, so it can take pods again.
            if !self.target.facts.is_unfinished
                && let Err(cause) = self.set_cordon(false).await
            {
                eprintln!("{name} may still be cordoned: {cause:#}");
            }
            return Err(error);
        }

        step(name, if packages.is_empty() { "restarting" } else { "installing" }, machine.activate(packages)).await?;
        step(name, "waiting until it is ready", machine.watch_start(self.until_ready(kubelet))).await?;
        self.set_cordon(false).await.with_context(|| format!("{name}: uncordoning"))?;
        machine.finish(packages, None).await.with_context(|| name.clone())?;
        if workloads.is_empty() {
            return Ok(());
        }

        let check = async || {
            // A cordon of the user can keep them away for good.
            if self.api.node(name).await?.spec().unschedulable() { Ok(()) } else { workloads.check(self.api).await }
        };
        step(name, "waiting for the evicted pods", during(name, retry(self.options.ready_timeout, check))).await
    }

    /// All that precedes the first change of the machine.
    async fn vacate(&self, workloads: &mut Workloads) -> Result<()> {
        let name = &self.target.machine.name;
        if self.target.needs_drain(self.options) {
            step(name, "checking the others", self.until_others_are_ready()).await?;
            *workloads = retry(API_PATIENCE, async || Workloads::on(self.api, name).await).await?;
            step(name, "draining", during(name, self.drain())).await?;
        }
        // A drain can take minutes, so the check that protects the quorum comes after it.
        step(name, "checking the quorum", self.until_others_are_ready()).await
    }

    async fn drain(&self) -> Result<()> {
        let name = &self.target.machine.name;
        self.set_cordon(true).await?;
        // Without a kubelet no pod ends, and only the installation can bring it back.
        if self.target.facts.is_unfinished && !self.target.node.as_ref().is_some_and(is_ready) {
            return Ok(());
        }
        drain::check_losses(self.api, name, self.options, self.empty_dirs).await?;
        drain::evict(self.api, name, self.options.drain_timeout).await
    }

    async fn set_cordon(&self, is_wanted: bool) -> Result<()> {
        if self.target.node.is_none() {
            return Ok(());
        }
        retry(API_PATIENCE, async || drain::set_cordon(self.api, &self.target.machine.name, is_wanted).await).await
    }

    /// A release that fails only after a while must not reach all machines.
    async fn until_others_are_ready(&self) -> Result<()> {
        let check = async || {
            let nodes = self.api.real_nodes().await?;
            for name in &self.upgraded {
                ensure!(nodes.get(*name).is_none_or(is_ready), "{name} is no longer Ready since its upgrade");
            }
            check_servers(&self.api.status().await?, |name| name == self.target.machine.name)
        };
        retry(self.options.ready_timeout, check).await?;
        self.lock.check()
    }

    async fn until_ready(&self, kubelet: Option<Release>) -> Result<()> {
        let name = &self.target.machine.name;
        let limit = self.options.ready_timeout;
        if self.target.machine.is_server {
            retry(limit, async || check_servers(&self.api.status().await?, |other| other != name)).await?;
        }
        if self.changes_kubernetes {
            let check = async || {
                let (version, behind) = kubernetes_version(self.api).await?;
                ensure!(!behind.contains(name), "it does not serve Kubernetes {version}: it has not restarted");
                Ok(())
            };
            retry(API_PATIENCE, check).await?;
        }
        if self.target.node.is_some() {
            self.api.wait_for_node(name, kubelet, limit).await?;
        }
        Ok(())
    }
}
