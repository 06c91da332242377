//! The command: it finds the machines, prints the report, and starts the steps.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use futures_util::future::LocalBoxFuture;
use kelson_process::progress::count;
use serde_json::Value;

use super::machine::{Bundle, Machine};
use super::protocol::{Facts, Finding, Member, Operation, Phase, Record, Risk};
use super::steps::{Machines, Steps};
use crate::remote::machine::ClusterLock;
use crate::remote::ssh::{Destination, Ssh, SshOptions};
use crate::remote::step;

/// The flags of `kelson adopt`.
pub struct AdoptOptions {
    /// A machine of the control plane; `None` for this one.
    pub machine: Option<Destination>,
    pub dry_run: bool,
    pub revert: bool,
    pub ready_timeout: Duration,
    pub max_pause: Duration,
    pub ignore_clients: bool,
    pub host: Vec<(String, Destination)>,
    pub ssh: SshOptions,
}

/// Adopts a cluster, or gives it back.
pub fn run(options: AdoptOptions) -> LocalBoxFuture<'static, Result<()>> {
    run_accepting(options, Vec::new())
}

/// As [`run`], but the `accepted` risks do not block the adoption.
#[inline(never)]
pub fn run_accepting(options: AdoptOptions, accepted: Vec<Risk>) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let bundle = Bundle::of_this_program()?;
        let mut cluster = ControlPlane::default();
        let ended = match cluster.survey(&options, &bundle).await {
            Ok(()) => cluster.change(&options, &accepted).await,
            failed => failed,
        };
        // Without the lock, another command may be using the copy.
        if cluster.hosts.is_empty() || cluster.lock.is_some() {
            for machine in &cluster.machines {
                if let Err(error) = machine.prune().await {
                    eprintln!("{}: cannot delete unused copies of Kelson: {error:#}", machine.name());
                }
            }
        }
        ended
    })
}

/// The lists are sorted by the names of the members.
#[derive(Default)]
struct ControlPlane {
    machines: Vec<Machine>,
    facts: Vec<Facts>,
    members: Vec<Member>,
    hosts: BTreeMap<String, String>,
    lock: Option<ClusterLock>,
}

impl ControlPlane {
    async fn survey(&mut self, options: &AdoptOptions, bundle: &Bundle) -> Result<()> {
        let reach = |name: &str, destination: Destination| {
            Machine::new(name, Ssh { options: options.ssh.clone(), destination }, bundle, options.ready_timeout)
        };
        let entry = options.machine.clone().unwrap_or(Destination::LOCAL);
        self.machines.push(reach(&entry.to_string(), entry.clone()));
        let first = inspect(&self.machines[0], bundle).await?;
        self.hosts = self.machines[0].call(Operation::ListMembers, &[]).await?;
        for (name, _) in &options.host {
            ensure!(self.hosts.contains_key(name), "--host {name}: the store has no member of this name");
        }

        self.machines.clear();
        for (name, host) in &self.hosts {
            let destination = match options.host.iter().find(|(named, _)| named == name) {
                Some((_, destination)) => destination.clone(),
                None if *name == first.member.name => entry.clone(),
                None => entry.with_host(host).map_err(anyhow::Error::msg).with_context(|| host.clone())?,
            };
            self.machines.push(reach(name, destination));
        }
        self.lock = Some(self.machines.first().context("the store lists no members")?.lock().await?);

        for machine in &self.machines {
            let facts = inspect(machine, bundle).await?;
            let name = machine.name();
            let found = &facts.member.name;
            ensure!(name == found, "the address of {name} leads to {found}: name the right one with --host");
            self.members.push(facts.member.clone());
            self.facts.push(facts);
        }
        Ok(())
    }

    async fn change(&self, options: &AdoptOptions, accepted: &[Risk]) -> Result<()> {
        let records = self.facts.iter().filter_map(|facts| facts.record.as_ref());
        let recorded = records.max_by_key(|record| record.phase);
        let phase = recorded.map(|record| record.phase);
        if matches!(phase, Some(Phase::Adopted | Phase::GoingBack)) {
            for Facts { member, has_data, .. } in &self.facts {
                ensure!(
                    *has_data,
                    "{} has no data of Kelson's store: remove its member with `etcdctl member remove`, or delete \
                     /etc/kubernetes/kelson on all machines if the cluster was created anew",
                    member.name
                );
            }
        }
        if options.revert && phase.is_none() {
            println!("The control plane is kubeadm's: there is nothing to revert.");
            return Ok(());
        }
        if !options.revert {
            self.report(phase, accepted).await?;
        }
        if options.dry_run {
            return Ok(());
        }

        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        let record = Record {
            phase: phase.unwrap_or(Phase::Copying),
            started: recorded.map_or(now, |record| record.started),
            hosts: self.hosts.clone(),
        };
        let &AdoptOptions { ready_timeout, max_pause, ignore_clients, .. } = options;
        let mut steps = Steps { machines: self, record, ready_timeout, max_pause, ignores_clients: ignore_clients };
        let ended = if options.revert { steps.revert().await } else { steps.adopt().await };
        ended.map_err(|error| {
            anyhow::anyhow!("{error:#}\nRun `kelson adopt` to continue, or `kelson adopt --revert` to roll back.")
        })?;

        if options.revert {
            println!("The control plane runs etcd and Kubernetes' programs again.");
        } else {
            println!("The control plane runs Kelson.");
            println!("Run `kelson adopt --revert` before `kubeadm upgrade` or `kubeadm join --control-plane`.");
        }
        Ok(())
    }

    /// Fails if there is a blocker. An adoption that has begun has passed the checks of the machines and the objects.
    async fn report(&self, phase: Option<Phase>, accepted: &[Risk]) -> Result<()> {
        let mut findings: BTreeMap<Finding, Vec<&str>> = BTreeMap::new();
        for (position, machine) in self.machines.iter().enumerate() {
            let mut checks = vec![("checking flags and files", Operation::CheckPrograms)];
            if phase.is_none() {
                checks.push(("checking health, ports and disk", Operation::CheckMachine));
            }
            if phase.is_none() && position == 0 {
                checks.push(("rehearsing on a copy of the data", Operation::CheckCluster));
            }
            for (what, check) in checks {
                let found: Vec<Finding> = step(machine.name(), what, machine.call(check, &self.members)).await?;
                for finding in found {
                    findings.entry(finding).or_default().push(machine.name());
                }
            }
            if self.facts[position].minor != self.facts[0].minor {
                let text = format!("Kubernetes is not 1.{}: finish the upgrade", self.facts[0].minor);
                findings.entry(Finding::Blocker(text)).or_default().push(machine.name());
            }
        }
        if let [only] = &self.machines[..] {
            let text = "the API is down while the only API server restarts, twice in each direction";
            findings.insert(Finding::Warning(text.into()), vec![only.name()]);
        }

        let names: Vec<&str> = self.machines.iter().map(Machine::name).collect();
        let state = match phase {
            None => "not adopted",
            Some(Phase::Copying | Phase::CuttingOver) => "the adoption has begun",
            Some(Phase::Adopted) => "Kelson's store has the data",
            Some(Phase::GoingBack | Phase::Returned) => "the way back has begun",
        };
        println!("Kubernetes 1.{} on {}: {state}", self.facts[0].minor, names.join(", "));
        for (finding, names) in &findings {
            println!("{}", finding.line(&names.join(", "), accepted));
        }
        let blockers = findings.keys().filter(|finding| finding.blocks(accepted)).count();
        ensure!(blockers == 0, "the report has {}, so nothing was changed", count(blockers as u64, "blocker"));
        println!("Nothing blocks the adoption.");
        Ok(())
    }

    fn check_lock(&self) -> Result<()> {
        self.lock.as_ref().context("the cluster is not locked")?.check()
    }
}

async fn inspect(machine: &Machine, bundle: &Bundle) -> Result<Facts> {
    let name = machine.name();
    machine.install(bundle).await.with_context(|| name.to_owned())?;
    let facts: Result<Facts, String> = machine.call(Operation::Inspect, &[]).await.with_context(|| name.to_owned())?;
    facts.inspect_err(|why| println!("blocker: {name}: {why}")).ok().context("the report has a blocker")
}

#[async_trait::async_trait(?Send)]
impl Machines for ControlPlane {
    async fn call(&self, machine: usize, operation: Operation) -> Result<Value> {
        self.check_lock()?;
        self.machines[machine].call(operation, &self.members).await
    }

    async fn send_snapshot(&self, machine: usize) -> Result<()> {
        self.check_lock()?;
        let target = &self.facts[machine].snapshot;
        self.machines[0].send_snapshot(&self.facts[0].snapshot, &self.machines[machine], target).await
    }
}
