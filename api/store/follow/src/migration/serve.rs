//! A member during a migration: its servers, its coordinator and its commands.

use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use kelson_etcd::{Listener, ServerOptions};
use kelson_raft::{Config, Data, Member, Node};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::back::members::Target;
use super::back::{WayBack, decision};
use super::clients::{LeaseClock, Servers};
use super::control::{self, CutOver, CutOverReport, MigrationStatus, Request, Response};
use super::coordinator::{Coordinator, CutOverRequest};
use super::etcd_flags::Restrictions;
use super::journal::Journal;
use super::monitor::Monitor;
use super::phase::{self, Phase};
use super::preflight::{Preflight, Settings};
use super::progress::Progress;
use super::recopy::ClusterDial;
use super::relay::Relays;
use crate::error::{Error, Result};
use crate::source::SourceOptions;

/// Time between two checks of whether the cut-over is complete.
const CLEAN_UP_INTERVAL: Duration = Duration::from_millis(20);
/// Most commands that are answered at the same time.
const MAX_COMMANDS: usize = 16;
/// Time in which a command must send its request, and etcd its revision for a status.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);

/// One run of a member that takes part in a migration.
pub struct Migration {
    source: SourceOptions,
    requires_certificates: bool,
    restriction: Option<String>,
    restrictions: Restrictions,
    relays: Option<Relays>,
    members: Vec<Member>,
    quota_bytes: u64,
    data_dir: PathBuf,
    dial: Arc<ClusterDial>,
    clock: Arc<LeaseClock>,
    replaced: CancellationToken,
}

impl Migration {
    /// Prepares `config` for the migration. The first of `members` is the coordinator; a member that only goes back
    /// has none. A copy that exceeds `quota_bytes` gets no cut-over. With `requires_certificates`, clients are relayed
    /// only to members of etcd that require them too.
    ///
    /// # Errors
    /// If `config` has no directory or cannot reach other members.
    pub fn new(
        source: SourceOptions,
        members: Vec<Member>,
        quota_bytes: u64,
        requires_certificates: bool,
        config: &mut Config,
    ) -> Result<Migration> {
        let (Data::Dir(data_dir), Some(dial)) = (config.data.clone(), config.dial.clone()) else {
            return Err(Error::Failed("a migration needs a data directory and connections to peers".into()));
        };
        let clock = Arc::new(LeaseClock::default());
        config.clock = clock.clone();
        let dial = Arc::new(ClusterDial::new(dial));
        config.dial = Some(dial.clone());
        Ok(Migration {
            source,
            requires_certificates,
            restriction: None,
            restrictions: Restrictions::default(),
            relays: None,
            members,
            quota_bytes,
            data_dir,
            dial,
            clock,
            replaced: CancellationToken::new(),
        })
    }

    /// Uses relays that go on between two runs, instead of its own.
    pub fn with_relays(self, relays: Relays) -> Migration {
        Migration { relays: Some(relays), ..self }
    }

    /// Names a flag that restricts the member's clients, and that would not hold for relayed ones.
    pub fn with_restriction(self, flag: Option<&str>) -> Migration {
        Migration { restriction: flag.map(Into::into), ..self }
    }

    /// Sets the restrictions that the cut-over compares with etcd's.
    pub fn with_restrictions(self, restrictions: Restrictions) -> Migration {
        Migration { restrictions, ..self }
    }

    /// Ends when a [`Replacement`](super::Replacement) waits. The caller then stops the member, and starts it again.
    pub fn replaced(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.replaced.clone().cancelled_owned())
    }

    fn monitor(&self, node: &Node, options: &ServerOptions, journal: Option<Journal>) -> Monitor {
        let preflight = Preflight {
            node: node.clone(),
            dial: self.dial.inner.clone(),
            options: self.source.clone(),
            settings: Settings::new(options, self.quota_bytes, self.requires_certificates, &self.restrictions),
            surveying: Default::default(),
        };
        let target = Target {
            options: self.source.clone(),
            requires_certificates: self.requires_certificates,
            restriction: self.restriction.clone().or(self.restrictions.flags().first().map(|flag| format!("--{flag}"))),
        };
        Monitor {
            preflight: Arc::new(preflight),
            progress: Arc::new(Mutex::new(journal.map(Progress::of).unwrap_or_default())),
            cluster: node.status().cluster_id,
            target,
            activity: Mutex::default(),
            has_gone_back: AtomicBool::new(false),
        }
    }

    /// Takes the place of [`kelson_etcd::serve_all`].
    ///
    /// # Errors
    /// As that function, and if the files of the migration are unusable.
    #[inline(never)]
    pub fn serve(
        mut self,
        node: Node,
        listeners: Vec<Listener>,
        options: ServerOptions,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let commands = control::listen(&self.data_dir)?;
            let journal = Journal::load(&self.data_dir)?;
            let relays = match self.relays.take() {
                Some(relays) => relays,
                None => Relays::new(&self.source, self.requires_certificates, &listeners, options.max_connections)
                    .map_err(kelson_etcd::Error::Accept)?,
            };
            let monitor = Arc::new(self.monitor(&node, &options, journal));
            self.dial.restrict_to(monitor.phase().is_before_cut_over().then_some(monitor.cluster));
            let polling = self.members.first().filter(|_| journal.is_none()).map(|coordinator| {
                let poll =
                    monitor.clone().poll_coordinator(coordinator.clone(), self.data_dir.clone(), self.replaced.clone());
                AbortOnDropHandle::new(tokio::spawn(poll))
            });
            let (requests, received) = mpsc::channel(1);
            let stop_coordinator = stop.child_token();
            let (running, ended) = oneshot::channel::<()>();
            let coordinator = journal.map(|journal| {
                let coordinator = Coordinator {
                    node: node.clone(),
                    options: self.source.clone(),
                    members: self.members.clone(),
                    preflight: monitor.preflight.clone(),
                    quota_bytes: self.quota_bytes,
                    data_dir: self.data_dir.clone(),
                    journal,
                    has_fenced: false,
                    progress: monitor.progress.clone(),
                    replaced: self.replaced.clone(),
                };
                let run = coordinator.run(received, stop_coordinator.clone());
                AbortOnDropHandle::new(tokio::spawn(async move {
                    run.await;
                    drop(running);
                }))
            });

            let back = WayBack::new(&node, &self.source, &self.dial.inner, &self.data_dir, self.quota_bytes);
            let member = MigratingMember { migration: self, node, monitor, requests, relays, back: Arc::new(back) };
            let servers = Servers {
                node: &member.node,
                monitor: &member.monitor,
                relays: &member.relays,
                clock: &member.migration.clock,
                back: &member.back,
            };
            let mut clean_up = pin!(member.clean_up(coordinator));
            let served = tokio::select! {
                served = servers.run(listeners, options, stop) => served,
                Err(error) = &mut clean_up => Err(error),
                () = member.answer_all(commands) => Ok(()),
                () = decision::end_abandoned_pauses(&member.node) => Ok(()),
            };
            // The next run opens the same files, so no task may keep the node.
            member.relays.release_node();
            member.back.end();
            if let Some(polling) = polling {
                polling.abort();
                let _ = polling.await;
            }
            // The coordinator may have a fence to remove.
            stop_coordinator.cancel();
            let _ = ended.await;
            served
        })
    }
}

struct MigratingMember {
    migration: Migration,
    node: Node,
    monitor: Arc<Monitor>,
    requests: mpsc::Sender<CutOverRequest>,
    relays: Relays,
    back: Arc<WayBack>,
}

impl MigratingMember {
    /// After the cut-over, makes the data directory that of an ordinary member.
    async fn clean_up(&self, coordinator: Option<AbortOnDropHandle<()>>) -> Result<()> {
        let has_journal = coordinator.is_some();
        if let Some(coordinator) = coordinator {
            coordinator.await?;
        }
        while self.monitor.phase().is_before_cut_over() {
            sleep(CLEAN_UP_INTERVAL).await;
        }
        self.migration.dial.restrict_to(None);
        if self.migration.source.is_target() {
            return Ok(());
        }
        phase::persist(&self.node).await?;
        // The member serves by now, which this failure must not end.
        if has_journal && let Err(error) = Journal::remove(&self.migration.data_dir) {
            let warning = format!("{error}: start this member once more with the same command");
            tracing::warn!("{warning}");
            self.monitor.progress.lock().warning.get_or_insert(warning);
            return Ok(());
        }
        if self.monitor.phase() == Phase::Serving {
            tracing::info!("the migration is complete: `kelson store` can start this member from now on");
        }
        Ok(())
    }

    async fn answer_all(&self, listener: UnixListener) {
        let accepted = stream::poll_fn(move |context| listener.poll_accept(context).map(Some));
        let answer = |accepted: io::Result<(UnixStream, _)>| async move {
            match accepted {
                // A command that has ended needs no response.
                Ok((stream, _)) => _ = self.answer(stream).await,
                Err(_) => sleep(COMMAND_TIMEOUT).await,
            }
        };
        accepted.for_each_concurrent(MAX_COMMANDS, answer).await;
    }

    async fn answer(&self, mut stream: UnixStream) -> io::Result<()> {
        match timeout(COMMAND_TIMEOUT, control::receive(&mut stream)).await?? {
            Request::Status => control::send(&mut stream, &Response::Ok(self.status().await)).await,
            Request::CutOver(request) => respond(&mut stream, self.cut_over(request)).await,
            Request::PrepareBack => {
                respond(&mut stream, async { self.back.prepare(self.confirmed_phase().await?).await }).await
            }
            Request::GoBack(request) => {
                respond(&mut stream, async { self.back.run(self.confirmed_phase().await?, request).await }).await
            }
        }
    }

    /// A restarted or isolated member may have missed the commit of the way back. It must not advise deleting etcd's
    /// data then.
    async fn confirmed_phase(&self) -> Response<Phase> {
        if self.monitor.phase() == Phase::Serving {
            self.node.read_barrier().await.map_err(|error| {
                format!("it is unknown which side has the current data ({error}): start the other members first")
            })?;
        }
        Ok(self.monitor.phase())
    }

    fn coordinator(&self) -> &str {
        self.migration.members.first().map_or("", |member| &member.name)
    }

    async fn cut_over(&self, request: CutOver) -> Response<CutOverReport> {
        const COMPLETE: &str = "the cut-over is complete already";
        if self.monitor.phase() == Phase::Relaying {
            return Err("these members have gone back to etcd: a new move needs new data directories".into());
        }
        if !self.monitor.phase().is_before_cut_over() {
            return Err(COMPLETE.into());
        }
        if self.requests.is_closed() {
            return Err(format!("run the cut-over on the member {}, which copies from etcd", self.coordinator()));
        }
        let (respond, response) = oneshot::channel();
        self.requests.try_send((request, respond)).map_err(|_| "another cut-over is running")?;
        response.await.map_err(|_| COMPLETE)?
    }

    async fn status(&self) -> MigrationStatus {
        let phase = self.monitor.phase();
        let Progress { source, synced, warning, copies, is_copying, .. } = self.monitor.progress.lock().clone();
        let revision = self.node.reader().revision();
        let etcd_revision = match source.filter(|_| phase.is_before_cut_over()) {
            Some(source) => timeout(COMMAND_TIMEOUT, source.revision()).await.ok().and_then(Result::ok),
            None => None,
        };
        let present = self.node.members();
        let back = self.back.status();
        MigrationStatus {
            phase: phase.name().into(),
            coordinator: self.coordinator().into(),
            revision,
            etcd_revision,
            lag_seconds: synced.filter(|_| phase.is_before_cut_over()).map(|synced| synced.elapsed().as_secs_f64()),
            voters: present.iter().filter(|member| !member.is_learner).count(),
            members: if phase.is_before_cut_over() { self.migration.members.len() } else { present.len() },
            relayed_connections: self.relays.connections(),
            error: self.monitor.problem().or(warning.filter(|_| phase == Phase::Serving && back.is_none())),
            has_preflight: true,
            copies,
            is_copying: is_copying && phase.is_before_cut_over(),
            back,
        }
    }
}

/// Cancels `work` when the command ends.
async fn respond<T: Serialize>(stream: &mut UnixStream, work: impl Future<Output = Response<T>>) -> io::Result<()> {
    tokio::select! {
        response = work => control::send(stream, &response).await,
        () = control::closed(stream) => {
            tracing::info!("the command has ended: its work goes on only if the writes are stopped");
            Ok(())
        }
    }
}
