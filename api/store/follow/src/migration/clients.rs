//! What a member does with its ports in each phase. Clients get the relay, etcd's API, or wait, on the same sockets.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kelson_common::failpoint;
use kelson_etcd::{AutoCompaction, Listener, ServerOptions, Serves, serve_all, serve_extended};
use kelson_raft::{Clock, Node};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::back::WayBack;
use super::back::members::Activity;
use super::monitor::Monitor;
use super::phase::{self, Phase};
use super::relay::{Relays, duplicate};
use crate::error::Result;

/// Time between two looks at the phase. It adds to a pause.
const PHASE_INTERVAL: Duration = Duration::from_millis(5);
/// The same for a member that serves, or has gone back. Both can last for months.
const IDLE_PHASE_INTERVAL: Duration = Duration::from_millis(25);

type Server = BoxFuture<'static, std::result::Result<(), kelson_etcd::Error>>;

/// The clock of leases. It runs only while the member serves, because clients cannot renew its leases otherwise.
#[derive(Default)]
pub(super) struct LeaseClock(Mutex<ClockState>);

#[derive(Default)]
struct ClockState {
    /// The time of the earlier runs.
    before: Duration,
    started: Option<Instant>,
}

impl LeaseClock {
    fn set_running(&self, is_running: bool) {
        let mut state = self.0.lock();
        let elapsed = state.started.map_or(Duration::ZERO, |started| started.elapsed());
        *state = ClockState { before: state.before + elapsed, started: is_running.then(Instant::now) };
    }
}

impl Clock for LeaseClock {
    fn now_ms(&self) -> u64 {
        let state = self.0.lock();
        let elapsed = state.started.map_or(Duration::ZERO, |started| started.elapsed());
        (state.before + elapsed).as_millis() as u64
    }
}

pub(super) struct Servers<'a> {
    pub node: &'a Node,
    pub monitor: &'a Arc<Monitor>,
    pub relays: &'a Relays,
    pub clock: &'a LeaseClock,
    pub back: &'a WayBack,
}

impl Servers<'_> {
    /// Follows the phase until `stop`. A server that ends finishes its requests while the next one begins.
    pub async fn run(
        &self,
        listeners: Vec<Listener>,
        mut options: ServerOptions,
        stop: CancellationToken,
    ) -> Result<()> {
        let passive =
            ServerOptions { auto_compaction: AutoCompaction::Off, corruption: Default::default(), ..options.clone() };
        let (peers, others): (Vec<_>, Vec<_>) =
            listeners.into_iter().partition(|listener| listener.serves == Serves::Peers);
        let mut servers = FuturesUnordered::new();
        servers.push(self.passive_server(peers, &passive, stop.child_token()));

        let mut entered = None;
        let mut stop_server = stop.child_token();
        while !stop.is_cancelled() {
            let phase = self.monitor.phase();
            if entered != Some(phase) {
                let serves = phase == Phase::Serving;
                if entered.is_none_or(|before| serves || before == Phase::Serving) {
                    stop_server.cancel();
                    stop_server = stop.child_token();
                    let wanted = others.iter().filter(|listener| serves || listener.serves == Serves::Metrics);
                    let wanted =
                        wanted.map(duplicate).collect::<io::Result<_>>().map_err(kelson_etcd::Error::Accept)?;
                    servers.push(match serves {
                        true => Box::pin(serve_all(self.node.clone(), wanted, options.clone(), stop_server.clone())),
                        false => self.passive_server(wanted, &passive, stop_server.clone()),
                    });
                    // Only a start compares the members. A cut-over does so before its pause.
                    options.corruption.start = false;
                }
                self.enter(phase).await?;
                entered = Some(phase);
            }

            let is_idle = matches!(phase, Phase::Serving | Phase::Relaying);
            tokio::select! {
                Some(ended) = servers.next() => ended?,
                () = sleep(if is_idle { IDLE_PHASE_INTERVAL } else { PHASE_INTERVAL }) => {}
            }
        }
        while let Some(ended) = servers.next().await {
            ended?;
        }
        Ok(())
    }

    /// A server for peers or metrics, which changes nothing in the store.
    fn passive_server(&self, listeners: Vec<Listener>, options: &ServerOptions, stop: CancellationToken) -> Server {
        Box::pin(serve_extended(self.node.clone(), listeners, options.clone(), self.monitor.clone(), stop))
    }

    async fn enter(&self, phase: Phase) -> Result<()> {
        self.clock.set_running(phase == Phase::Serving);
        let revision = self.node.reader().revision();
        let activity = match phase {
            Phase::Following => {
                self.relays.advertise(Some(self.node.clone()));
                self.relays.start();
                Activity::Relaying
            }
            Phase::Switching | Phase::Returning => {
                self.relays.stop().await;
                Activity::Waiting
            }
            Phase::Serving => {
                self.relays.stop().await;
                tracing::info!(revision, "serving in etcd's place");
                Activity::Serving
            }
            Phase::Relaying => {
                self.back.end();
                failpoint::check("migration-back/relay")?;
                self.relays.advertise(None);
                self.relays.start();
                tracing::info!(revision, "relaying to etcd for good: point the clients to it, and stop this member");
                // The other members may be gone at the next start, which must then find the commit by itself.
                phase::persist(self.node).await?;
                Activity::Relaying
            }
        };
        *self.monitor.activity.lock() = activity;
        Ok(())
    }
}
