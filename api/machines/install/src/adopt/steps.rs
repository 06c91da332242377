//! The order of the operations, in both directions.
//!
//! Only the [`Phase`] is remembered. A repeated command runs all operations of that phase again, and those that are
//! done change nothing.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use kelson_common::failpoint;
use serde_json::Value;

use super::protocol::{Layout, Operation, Phase, Record};
use crate::remote::cluster::retry;
use crate::remote::step;

/// A cut-over that exceeds its pause, for example because a disk stalls, changes nothing and is tried again.
const CUT_OVER_ATTEMPTS: usize = 3;

/// The machines, by their positions in the order of their names. The first one coordinates both migrations.
#[async_trait::async_trait(?Send)]
pub trait Machines {
    async fn call(&self, machine: usize, operation: Operation) -> Result<Value>;
    /// Copies the snapshot of the first machine to another one.
    async fn send_snapshot(&self, machine: usize) -> Result<()>;
}

pub struct Steps<'a> {
    pub machines: &'a dyn Machines,
    pub record: Record,
    pub ready_timeout: Duration,
    pub max_pause: Duration,
    pub ignores_clients: bool,
}

impl Steps<'_> {
    pub async fn adopt(&mut self) -> Result<()> {
        failpoint::check("adopt/record")?;
        match self.settle().await? {
            Phase::Copying => self.copy_and_cut_over().await?,
            Phase::Adopted => {}
            _ => bail!("the cluster is on its way back to etcd: finish that with `kelson adopt --revert`"),
        }

        // Its last member still answers some reads, so etcd stops everywhere before a client uses its port again.
        failpoint::check("adopt/stop-etcd")?;
        self.on_each("stopping etcd", Operation::StopEtcd).await?;
        failpoint::check("adopt/store")?;
        self.switch(Layout::Adopted, "moving the store to the pod and the ports of etcd").await
    }

    async fn copy_and_cut_over(&mut self) -> Result<()> {
        failpoint::check("adopt/follow")?;
        self.on(0, "checking that the image of etcd has a tool for the way back", Operation::CheckImage).await?;
        self.on_each("starting a member that copies etcd", Operation::Follow).await?;
        self.on(0, "waiting for the copy", Operation::AwaitCopy).await?;
        failpoint::check("adopt/programs")?;
        self.switch(Layout::Relayed, "replacing the API server, the controller manager and the scheduler").await?;

        let cut_over = Operation::CutOver { max_pause: self.max_pause, ignores_clients: self.ignores_clients };
        let mut attempts = 0;
        loop {
            self.on(0, "waiting for the copy", Operation::AwaitCopy).await?;
            self.enter(Phase::CuttingOver).await?;
            failpoint::check("adopt/cut-over")?;
            let Err(error) = self.on(0, "comparing all keys, and cutting over to Kelson", cut_over.clone()).await
            else {
                return self.enter(Phase::Adopted).await;
            };
            if self.settle().await.with_context(|| format!("{error:#}"))? == Phase::Adopted {
                return Ok(());
            }
            attempts += 1;
            if attempts == CUT_OVER_ATTEMPTS {
                return Err(error);
            }
            eprintln!("{error:#}");
        }
    }

    pub async fn revert(&mut self) -> Result<()> {
        if self.settle().await? == Phase::Adopted {
            failpoint::check("adopt-revert/store")?;
            self.on_each("making sure that etcd is stopped", Operation::StopEtcd).await?;
            self.switch(Layout::Leaving, "starting Kubernetes' programs, and freeing the ports of etcd").await?;

            self.enter(Phase::GoingBack).await?;
            if let Err(error) = self.go_back().await
                && self.settle().await.with_context(|| format!("{error:#}"))? == Phase::Adopted
            {
                // A client that finds its port must not write to the incomplete copy.
                self.on_each("stopping etcd", Operation::StopEtcd).await.with_context(|| format!("{error:#}"))?;
                return Err(error);
            }
        }

        self.enter(Phase::Returned).await?;
        failpoint::check("adopt-revert/programs")?;
        self.switch(Layout::Original, "restoring the original manifests").await?;
        failpoint::check("adopt-revert/stop-store")?;
        self.on_each("stopping Kelson's member", Operation::StopMember).await?;
        failpoint::check("adopt-revert/clean-up")?;
        self.on_each("deleting Kelson's data", Operation::CleanUp).await
    }

    async fn go_back(&self) -> Result<()> {
        failpoint::check("adopt-revert/start-etcd")?;
        self.on(0, "taking a snapshot for etcd", Operation::PrepareBack).await?;
        for (machine, name) in self.record.hosts.keys().enumerate().skip(1) {
            step(name, "receiving the snapshot", self.machines.send_snapshot(machine)).await?;
        }
        self.on_each("restoring the snapshot, and starting etcd", Operation::StartEtcd(self.record.started)).await?;

        failpoint::check("adopt-revert/cut-over")?;
        let go_back = Operation::GoBack { max_pause: self.max_pause };
        let attempt = || self.on(0, "comparing all keys, and cutting over to etcd", go_back.clone());
        for _ in 1..CUT_OVER_ATTEMPTS {
            let Err(error) = attempt().await else { return Ok(()) };
            eprintln!("{error:#}");
        }
        attempt().await
    }

    /// Finds out which store has the data, and records that on all machines.
    async fn settle(&mut self) -> Result<Phase> {
        let mut phase = self.record.phase;
        if matches!(phase, Phase::CuttingOver | Phase::GoingBack) {
            let asked = self.machines.call(0, Operation::Settle(phase));
            phase = serde_json::from_value(step(self.name(0), "asking which store has the data", asked).await?)?;
        }
        self.enter(phase).await?;
        Ok(phase)
    }

    async fn enter(&mut self, phase: Phase) -> Result<()> {
        self.record.phase = phase;
        for (machine, name) in self.record.hosts.keys().enumerate() {
            self.machines.call(machine, Operation::Record(self.record.clone())).await.with_context(|| name.clone())?;
        }
        Ok(())
    }

    /// Changes one machine after the other. Those that are down go first, and none goes down while another one is.
    async fn switch(&self, layout: Layout, what: &str) -> Result<()> {
        let mut ready = Vec::new();
        let mut down = Vec::new();
        let mut without_store = Vec::new();
        for machine in 0..self.record.hosts.len() {
            if self.machines.call(machine, Operation::CheckReady).await.is_ok() {
                ready.push(machine);
            } else if self.machines.call(machine, Operation::CheckStore).await.is_ok() {
                down.push(machine);
            } else {
                without_store.push(machine);
            }
        }

        // The quorum may need the member of a machine on which only another program is down.
        for machine in without_store.into_iter().chain(down) {
            self.on(machine, what, Operation::Switch(layout)).await?;
        }
        for machine in ready {
            for other in (0..self.record.hosts.len()).filter(|other| *other != machine) {
                let check = async || self.machines.call(other, Operation::CheckReady).await;
                retry(self.ready_timeout, check).await.with_context(|| format!("{} is not ready", self.name(other)))?;
            }
            self.on(machine, what, Operation::Switch(layout)).await?;
        }
        Ok(())
    }

    async fn on_each(&self, what: &str, operation: Operation) -> Result<()> {
        for machine in 0..self.record.hosts.len() {
            self.on(machine, what, operation.clone()).await?;
        }
        Ok(())
    }

    async fn on(&self, machine: usize, what: &str, operation: Operation) -> Result<()> {
        let name = self.name(machine);
        if let Value::String(result) = step(name, what, self.machines.call(machine, operation)).await? {
            eprintln!("{name}: {result}");
        }
        Ok(())
    }

    fn name(&self, machine: usize) -> &str {
        self.record.hosts.keys().nth(machine).map_or("", String::as_str)
    }
}
