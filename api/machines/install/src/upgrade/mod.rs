//! `kelson server upgrade`: new packages for the servers of a cluster and then for its workers, over SSH.
//!
//! Invariants:
//!
//! 1. Nothing changes before all machines have passed their checks, or after the first failure.
//! 2. One machine is taken out of service at a time, and only while all other servers are ready.
//! 3. No worker is ahead of a server, and no kubelet ahead of the cluster's Kubernetes version.
//! 4. Pods leave only by eviction, and only a cordon of an upgrade is ended.
//! 5. The progress is on the machines and their Nodes, so the command continues after an end at any point.

mod drain;
mod one_machine;
mod options;
mod order;
mod survey;
#[cfg(test)]
mod tests;
mod workloads;

use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use futures_util::{StreamExt, stream};
use http::Method;
use kelson_kubectl::kubeconfig::SearchPath;
use kelson_process::progress::during;
use kelson_process::{client, output};
use kelson_server::{ClusterStatus, DataDir};
use kelson_wire::url::format_url;

use crate::remote::cluster::{API_PATIENCE, ClusterApi, check_servers, retry};
use crate::remote::machine::{ClusterLock, check_distinct};
use crate::remote::packages::{PackageKind, Packages, Release};
use crate::remote::{CONCURRENCY, step};
use one_machine::MachineUpgrade;
pub use options::{EmptyDirs, UpgradeOptions};
use survey::{KUBERNETES_PATH, MOVE_CHECK_PATH, Target, check_kubelet};

struct ClusterUpgrade {
    api: ClusterApi,
    options: UpgradeOptions,
    empty_dirs: EmptyDirs,
    lock: ClusterLock,
    targets: Vec<Target>,
    /// The Kubernetes version to which the cluster has yet to move.
    move_to: Option<Release>,
    needs_backup: bool,
}

/// One round over the machines.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// The package `kelson` on the servers, so that all know the next Kubernetes version.
    BeforeMove,
    Everything,
}

/// Prints the plan and carries it out. `dir` has the default kubeconfig if this machine is a server.
pub async fn run(options: UpgradeOptions, dir: &DataDir) -> Result<()> {
    run_with(options, EmptyDirs::Refuse, dir).await
}

/// As [`run`], which refuses to delete `emptyDir` volumes.
pub async fn run_with(options: UpgradeOptions, empty_dirs: EmptyDirs, dir: &DataDir) -> Result<()> {
    let plan = async {
        let packages = Packages::read(&options.packages)?;
        let (api, status) = connect(&options, dir).await?;
        ClusterUpgrade::plan(options, empty_dirs, &packages, api, status).await
    };
    let mut upgrade = plan.await.map_err(|error| anyhow!("{error:#}\nnothing was changed"))?;
    upgrade.print_table();
    if !upgrade.targets.iter().any(Target::is_pending) {
        println!("nothing to upgrade");
        return Ok(());
    }
    if upgrade.servers().count() < 3 && upgrade.servers().any(Target::is_pending) {
        println!("with fewer than three servers, the API is unavailable while one restarts");
    }
    upgrade.print_interruptions().await.map_err(|error| anyhow!("{error:#}\nnothing was changed"))?;
    if upgrade.options.dry_run {
        return Ok(());
    }

    let ended = upgrade.execute().await;
    upgrade.print_table();
    ended.map_err(|error| anyhow!("{error:#}\nthe upgrade has stopped; the same command continues it"))
}

async fn connect(options: &UpgradeOptions, dir: &DataDir) -> Result<(ClusterApi, ClusterStatus)> {
    let names_another = options.context.is_some() || std::env::var_os("KUBECONFIG").is_some();
    let of_server = Some(dir.admin_kubeconfig()).filter(|file| file.exists() && !names_another);
    let file = options.kubeconfig.clone().or(of_server);
    let context = options.context.clone();
    let server = options.server.clone();
    let load = move || {
        let mut loaded = SearchPath::new(file.as_deref()).rest_config(context.as_deref(), None)?;
        if let Some(url) = &server {
            loaded.config.server.clone_from(url);
        }
        anyhow::Ok(loaded)
    };
    let url = load()?.config.server;

    let api = ClusterApi::new("kelson-upgrade", Box::new(move || client::transport(&load()?)));
    let remedy = "--kubeconfig takes the admin.kubeconfig of a `kelson server`, and --server the URL of one that runs";
    let status = api.status().await.with_context(|| format!("{url} lists no servers ({remedy})"))?;
    Ok((api, status))
}

/// Lets the servers check the move. Those of earlier releases do so only when it is made.
async fn check_move(api: &ClusterApi, version: Release) -> Result<()> {
    api.call_if_served::<String>(Method::GET, &format_url!(MOVE_CHECK_PATH, "/{}", version)).await.map(drop)
}

impl ClusterUpgrade {
    async fn plan(
        mut options: UpgradeOptions,
        empty_dirs: EmptyDirs,
        packages: &Packages,
        api: ClusterApi,
        status: ClusterStatus,
    ) -> Result<ClusterUpgrade> {
        let nodes = retry(API_PATIENCE, async || api.real_nodes().await).await?;
        if nodes.len() == 1 && !options.no_drain {
            println!("the only node is not drained: its pods have no other place");
            options.no_drain = true;
        }
        let mut targets = survey::targets(&status, &nodes, &options)?;
        let lock = targets.first().context("the cluster has no servers")?.machine.lock().await?;

        let inspections = targets.iter_mut().map(async |target| {
            let inspected = target.inspect(&api, packages, &options, empty_dirs).await;
            inspected.err().map(|error| format!("{}: {error:#}", target.machine.name))
        });
        let findings = stream::iter(inspections).buffered(CONCURRENCY).filter_map(std::future::ready);
        let findings: Vec<String> = during("checking the machines", findings.collect()).await;
        ensure!(findings.is_empty(), "{}", findings.join("\n"));
        check_distinct(targets.iter().map(|target| (&target.machine, &target.facts)))?;
        check_servers(&status, |name| targets.iter().any(|one| one.machine.name == name && one.facts.is_unfinished))?;

        let (present, behind) = retry(API_PATIENCE, async || survey::kubernetes_version(&api).await).await?;
        let wanted = options.to_kubernetes.map_or(present, |version| Release(1, version.minor, version.patch));
        ensure!(wanted.may_follow(present), "Kubernetes {present} cannot go back, or skip a minor version to {wanted}");
        let move_to = Some(wanted).filter(|wanted| *wanted != present);
        if move_to.is_some() {
            ensure!(behind.is_empty(), "finish the earlier move first, with --to-kubernetes {present}");
            if !packages.has(PackageKind::Kelson) {
                let offered = api.client.get_path::<serde::de::IgnoredAny>(KUBERNETES_PATH, &[]).await;
                offered.context("the servers' release cannot move the cluster: add the package kelson")?;
            }
            for (name, node) in &nodes {
                let kubelet = Release::parse(node.status().node_info().kubelet_version());
                let older = kubelet.filter(|kubelet| *kubelet < wanted);
                older.map_or(Ok(()), |kubelet| check_kubelet(kubelet, wanted)).with_context(|| name.clone())?;
            }
        }
        for server in targets.iter_mut().filter(|target| target.machine.is_server) {
            server.is_behind = move_to.is_some() || behind.contains(&server.machine.name);
        }

        // The backups of repeated attempts would displace the one that the earlier release can restore.
        let servers = || targets.iter().filter(|target| target.machine.is_server);
        let lacking = servers().filter(|server| server.missing_of(PackageKind::Kelson).is_some()).count();
        let is_beginning = lacking == servers().count() || (lacking == 0 && move_to.is_some());
        let needs_backup = is_beginning && !options.no_backup && !servers().any(|server| server.facts.is_unfinished);

        // Only the new release can check the flags for a version that it brings.
        if move_to.is_some() && lacking == 0 && !servers().any(|server| server.facts.is_unfinished) {
            check_move(&api, wanted).await?;
        }

        targets.sort_by_key(|target| target.candidate(&status).rank());
        let upgrade = ClusterUpgrade { api, options, empty_dirs, lock, targets, move_to, needs_backup };
        upgrade.try_packages(wanted).await?;
        println!("Kubernetes {present}{}", move_to.map(|wanted| format!(" moves to {wanted}")).unwrap_or_default());
        Ok(upgrade)
    }

    /// Runs the program of each file on the first machine that needs it.
    async fn try_packages(&self, kubernetes: Release) -> Result<()> {
        let mut tried = std::collections::BTreeSet::new();
        for Target { machine, missing, .. } in &self.targets {
            for package in missing.iter().filter(|package| tried.insert(&package.digest)) {
                let what = format!("trying {}", package.path.display());
                let version = step(&machine.name, &what, machine.try_package(package)).await?;
                if package.kind == PackageKind::Node {
                    check_kubelet(version, kubernetes)?;
                }
            }
        }
        Ok(())
    }

    fn servers(&self) -> impl Iterator<Item = &Target> {
        self.targets.iter().filter(|target| target.machine.is_server)
    }

    async fn back_up(&self) -> Result<()> {
        retry(API_PATIENCE, async || self.api.status().await).await?;
        let made = during("backup", self.api.post::<String>("/kelson/v1/backups")).await;
        println!("backup {}", made.context("the backup failed (use --no-backup to continue without one)")?);
        if self.servers().all(|server| server.missing_of(PackageKind::Kelson).is_none()) {
            println!("keep a copy of it: its server deletes its oldest backups");
        }
        Ok(())
    }

    async fn execute(&mut self) -> Result<()> {
        if self.needs_backup {
            self.back_up().await?;
        } else if !self.options.no_backup && self.move_to.is_none() {
            println!("no backup is made: the servers keep their release, or their upgrade has begun");
        }

        if let Some(version) = self.move_to {
            self.run_pass(Pass::BeforeMove).await?;
            // The upgrade may have begun long ago, or by other means.
            if !self.needs_backup && !self.options.no_backup {
                retry(API_PATIENCE, async || check_move(&self.api, version).await).await?;
                self.back_up().await?;
            }
            let path = format_url!(KUBERNETES_PATH, "/{}", version);
            let record = retry(API_PATIENCE, async || self.api.post::<()>(&path).await);
            step("cluster", &format!("moving to Kubernetes {version}"), record).await?;
            self.move_to = None;
        }
        self.run_pass(Pass::Everything).await
    }

    async fn run_pass(&mut self, pass: Pass) -> Result<()> {
        let is_due = |target: &Target| match pass {
            Pass::Everything => target.is_pending(),
            Pass::BeforeMove => {
                target.machine.is_server
                    && (target.facts.is_unfinished || target.missing_of(PackageKind::Kelson).is_some())
            }
        };
        let total = self.targets.iter().filter(|target| is_due(target)).count();
        for number in 1..=total {
            // The leader can change at any time.
            let status = retry(API_PATIENCE, async || self.api.status().await).await?;
            let due = self.targets.iter().enumerate().filter(|(_, target)| is_due(target));
            let Some((index, target)) = due.min_by_key(|(_, target)| target.candidate(&status).rank()) else { break };
            let missing = target.missing.iter().cloned();
            let (packages, later): (Vec<_>, Vec<_>) =
                missing.partition(|one| pass == Pass::Everything || one.kind == PackageKind::Kelson);

            let started = Instant::now();
            let upgraded = self.targets.iter().filter(|other| other.spent.is_some());
            let upgraded = upgraded.map(|other| other.machine.name.as_str()).collect();
            let changes_kubernetes = target.is_behind && self.move_to.is_none();
            let ClusterUpgrade { ref api, ref options, empty_dirs, ref lock, .. } = *self;
            let upgrade = MachineUpgrade { api, options, empty_dirs, lock, target, upgraded, changes_kubernetes };
            let ended = upgrade.run(&packages).await;

            let target = &mut self.targets[index];
            *target.spent.get_or_insert_default() += started.elapsed();
            target.has_failed = ended.is_err();
            ended?;
            target.facts.release =
                target.missing_of(PackageKind::Kelson).map(|new| new.release).or(target.facts.release);
            target.facts.is_unfinished = false;
            target.missing = later;
            target.is_behind &= pass == Pass::BeforeMove;
            eprintln!("{}: done ({number} of {total})", target.machine.name);
        }
        Ok(())
    }

    /// A drain is not refused for these, because the cluster's way to forbid it is a disruption budget.
    async fn print_interruptions(&self) -> Result<()> {
        let mut has_any = false;
        for Target { machine, .. } in self.targets.iter().filter(|target| target.needs_drain(&self.options)) {
            let stopped = retry(API_PATIENCE, async || workloads::only_on(&self.api, &machine.name).await).await?;
            if !stopped.is_empty() {
                println!("the drain of {} evicts all ready replicas of {}", machine.name, stopped.join(", "));
                has_any = true;
            }
        }
        if has_any {
            println!(
                "to keep them available, add replicas on other nodes and a PodDisruptionBudget, or use --no-drain"
            );
        }
        Ok(())
    }

    fn print_table(&self) {
        let mut table = output::table(["NAME", "ROLE", "HOST", "VERSION", "STATE", "TIME", "TO DO"]);
        for target in &self.targets {
            let Target { machine, facts, .. } = target;
            let state = match target.is_pending() {
                true if target.has_failed => "failed",
                true if facts.is_unfinished => "unfinished",
                true => "pending",
                false if target.spent.is_some() => "upgraded",
                false => "current",
            };
            let mut steps = Vec::from_iter(target.needs_drain(&self.options).then(|| "drain".to_owned()));
            steps.extend(target.missing.iter().map(|package| format!("{} {}", package.kind.name(), package.release)));
            steps.extend(target.is_pending().then(|| "restart".to_owned()));
            table.add_row([
                machine.name.clone(),
                if machine.is_server { "server" } else { "worker" }.into(),
                machine.ssh.destination.to_string(),
                facts.release.map_or_else(|| "unknown".into(), |release| release.to_string()),
                state.into(),
                target.spent.map(|spent| format!("{} s", spent.as_secs())).unwrap_or_default(),
                steps.join(", "),
            ]);
        }
        for name in &self.options.skip {
            table.add_row([name.as_str(), "worker", "", "", "skipped"]);
        }
        println!("{table}");
    }
}
