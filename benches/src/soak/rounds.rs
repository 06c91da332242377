//! The course of a soak. A round kills a member, starts it again, checks all data, compacts, and measures.
//!
//! Member 0 is never killed: a restart would hide a leak of memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kelson_wire::pb::etcdserverpb::{
    CompactionRequest, CompactionResponse, MoveLeaderRequest, StatusRequest, StatusResponse,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::audit::{audit, current_revision};
use super::client::{ClusterClient, MEMBERS, OUT_OF_RANGE, Target};
use super::leases::{HOLDERS, run_holder};
use super::report::{Round, Totals};
use super::traffic::{Traffic, WRITERS, WriteMix};
use crate::connection_pool::LoadThread;
use crate::report::figures::mib;
use crate::store::server::{Footprint, Server};
use crate::{Error, Method, frame};

/// The part of a round for which the killed member is down, as a divisor.
const DOWN: u32 = 6;
/// The shortest part of a round in which latencies are measured, as a divisor. A slow round is extended for it.
const MEASURED: u32 = 3;
/// Time between two checks that the members run.
const SUPERVISION: Duration = Duration::from_millis(250);

pub struct Soak<'a> {
    server: &'a mut Server,
    stop: &'a CancellationToken,
    traffic: Arc<Traffic>,
    /// Writers and holders of leases. Like the watches, they end only with an error.
    writers: JoinSet<Result<()>>,
    watches: JoinSet<Result<()>>,
    thread: LoadThread,
    began: Instant,
    /// The revision of the last check. The next round compacts up to it.
    audited: i64,
}

impl<'a> Soak<'a> {
    /// Writes the cold keys to an empty store, and starts all clients.
    pub fn start(server: &'a mut Server, mix: WriteMix, stop: &'a CancellationToken) -> Result<Soak<'a>> {
        let traffic = Arc::new(Traffic::new(server.urls())?);
        let mut soak = Soak {
            server,
            stop,
            traffic: traffic.clone(),
            writers: JoinSet::new(),
            watches: JoinSet::new(),
            thread: LoadThread::start()?,
            began: Instant::now(),
            audited: 0,
        };
        for member in 0..MEMBERS {
            let traffic = traffic.clone();
            soak.watches.spawn_on(async move { traffic.run_watch(member).await }, &soak.thread.handle);
        }
        soak.supervise(traffic.create_cold_keys(mix))?;
        soak.audited = soak.supervise(audit(&traffic))?;

        let began = Instant::now();
        soak.began = began;
        for writer in 0..WRITERS as u64 {
            let traffic = traffic.clone();
            soak.writers.spawn_on(async move { traffic.run_writer(mix, writer, began).await }, &soak.thread.handle);
        }
        for holder in 0..HOLDERS as u64 {
            let traffic = traffic.clone();
            soak.writers.spawn_on(async move { run_holder(&traffic, holder).await }, &soak.thread.handle);
        }
        Ok(soak)
    }

    /// Runs round `number`, counted from 1. The victims take turns, and are made the leader in every second turn.
    pub fn round(&mut self, number: u32, interval: Duration) -> Result<Round> {
        let traffic = self.traffic.clone();
        let began = Instant::now();
        let victims = MEMBERS - 1;
        let killed = 1 + number as usize % victims;
        let should_lead = (number as usize / victims).is_multiple_of(2);
        let was_leader = self.supervise(prepare_victim(&traffic.client, killed, should_lead))?;
        self.server.kill(killed)?;
        self.pause(interval / DOWN)?;

        let restarted = Instant::now();
        self.server.respawn(killed)?;
        self.supervise(current_revision(&traffic, killed)).with_context(|| format!("restarting member {killed}"))?;
        let restart_seconds = restarted.elapsed().as_secs_f64();
        let audited = self.supervise(audit(&traffic))?;

        let before = self.server.footprints()?;
        let mut latencies = traffic.latencies.lock();
        latencies.since = Instant::now();
        latencies.histogram.reset();
        drop(latencies);
        self.supervise(compact(&traffic.client, self.audited))?;
        self.audited = audited;
        self.pause(interval.saturating_sub(began.elapsed()).max(interval / MEASURED))?;

        let after = self.server.footprints()?;
        let cpu_seconds = |members: &[Footprint]| members.iter().map(|member| member.usage.cpu_seconds).sum::<f64>();
        let mut latencies = traffic.latencies.lock();
        ensure!(!latencies.histogram.is_empty(), "no write was acknowledged although all members ran");
        Ok(Round {
            seconds: self.began.elapsed().as_secs_f64(),
            killed,
            was_leader,
            restart_seconds,
            rss_mib: std::array::from_fn(|member| mib(after[member].usage.rss_bytes)),
            disk_mib: std::array::from_fn(|member| mib(after[member].disk_bytes)),
            cores: (cpu_seconds(&after) - cpu_seconds(&before)) / latencies.since.elapsed().as_secs_f64(),
            p99_ms: latencies.histogram.value_at_quantile(0.99) as f64 / 1e3,
            longest_ms: std::mem::take(&mut latencies.longest).as_secs_f64() * 1e3,
        })
    }

    /// Ends the writers, and checks their last writes.
    pub fn finish(&mut self) -> Result<()> {
        self.writers.abort_all();
        while let Some(ended) = self.thread.handle.block_on(self.writers.join_next()) {
            match ended {
                Err(error) if error.is_cancelled() => {}
                ended => ended??,
            }
        }
        let traffic = self.traffic.clone();
        self.supervise(audit(&traffic)).map(drop)
    }

    pub fn totals(&self) -> Totals {
        *self.traffic.totals.lock()
    }

    fn pause(&mut self, duration: Duration) -> Result<()> {
        self.supervise(async {
            tokio::time::sleep(duration).await;
            Ok(())
        })
    }

    /// Runs a step, unless a client fails, a member ends or the user interrupts.
    fn supervise<T>(&mut self, step: impl Future<Output = Result<T>>) -> Result<T> {
        let Soak { server, stop, writers, watches, thread, .. } = self;
        thread.handle.block_on(async {
            let mut step = pin!(step);
            loop {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => bail!("interrupted"),
                    Some(ended) = watches.join_next() => ended??,
                    Some(ended) = writers.join_next() => ended??,
                    result = &mut step => return result,
                    () = tokio::time::sleep(SUPERVISION) => server.check("by itself")?,
                }
            }
        })
    }
}

/// Returns the ID of a member, and whether it leads.
async fn role(client: &ClusterClient, member: usize) -> Result<(u64, bool)> {
    let status: StatusResponse = client.call(Target::Only(member), Method::Status.path(), &StatusRequest {}).await?;
    let id = status.header.context("a status has no header")?.member_id;
    Ok((id, id == status.leader))
}

/// Moves the leadership to the victim or to member 0, and returns whether the victim leads.
async fn prepare_victim(client: &ClusterClient, victim: usize, should_lead: bool) -> Result<bool> {
    let successor = if should_lead { victim } else { 0 };
    let request = frame(&MoveLeaderRequest { target_id: role(client, successor).await?.0 });
    for member in (0..MEMBERS).filter(|member| *member != successor) {
        // A transfer can lose against an election. The round then kills the victim in its present role.
        if role(client, member).await?.1
            && let Err(error) = client.attempt(member, "/etcdserverpb.Maintenance/MoveLeader", request.clone()).await
        {
            eprintln!("the leadership did not move to member {successor}: {error}");
        }
    }
    Ok(role(client, victim).await?.1)
}

async fn compact(client: &ClusterClient, revision: i64) -> Result<()> {
    let request = CompactionRequest { revision, physical: false };
    match client.call::<CompactionResponse>(Target::Any(0), Method::Compact.path(), &request).await {
        // An earlier attempt has taken effect.
        Err(Error::Status { code: OUT_OF_RANGE, message, .. }) if message.contains("compacted") => Ok(()),
        response => response.map(drop).context("compacting"),
    }
}
