//! The member that copies etcd's changes, adds the other members, and carries out the cut-over.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kelson_common::failpoint;
use kelson_raft::{Change as MemberChange, Member, Node};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::control::{CutOver, CutOverReport, Response, command_line};
use super::evidence::{self, Evidence};
use super::journal::{Commit, Journal};
use super::phase::{self, Phase};
use super::preflight::Preflight;
use super::progress::{Progress, START_AGAIN};
use super::replica::{Replica, settle};
use super::{compare, fence, recopy};
use crate::change::Change;
use crate::error::{Error, Result};
use crate::feed::{Feed, ends_round};
use crate::source::{LOG_INTERVAL, Source, SourceOptions};

/// Pause between two rounds, and after a failure.
const ROUND_PAUSE: Duration = Duration::from_millis(250);
/// The fence follows the first round that is this short, or the last of this many.
const SHORT_ROUND: Duration = Duration::from_millis(50);
const MAX_CATCH_UP_ROUNDS: usize = 10;
/// Time after a start or a failure in which the request for a fence may still take effect.
const LATE_FENCE: Duration = Duration::from_secs(15);
/// Time between two requests for changes of users, outside of a cut-over.
const AUTH_INTERVAL: Duration = Duration::from_secs(10);
/// Time for ending the pause when the member stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

type Responder = oneshot::Sender<Response<CutOverReport>>;
pub(super) type CutOverRequest = (CutOver, Responder);

pub(super) struct Coordinator {
    pub node: Node,
    pub options: SourceOptions,
    pub members: Vec<Member>,
    pub preflight: Arc<Preflight>,
    pub quota_bytes: u64,
    pub data_dir: PathBuf,
    pub journal: Journal,
    /// Whether etcd may have a fence of this run.
    pub has_fenced: bool,
    pub progress: Arc<Mutex<Progress>>,
    /// Cancelled when a new copy waits for the next start of the member.
    pub replaced: CancellationToken,
}

/// How a cut-over has ended the copying on one connection.
enum CutOverEnd {
    Serving,
    Failed,
}

/// The copying on one connection. It ends with the first error.
struct Session {
    source: Source,
    feed: Feed,
    replica: Replica,
    /// During a cut-over, the keys that have changed since their comparison.
    changed: Option<Vec<Bytes>>,
}

impl Coordinator {
    /// Runs until the members serve, or until `stop`. That ends a pause without a commit.
    pub async fn run(mut self, requests: mpsc::Receiver<CutOverRequest>, stop: CancellationToken) {
        stop.run_until_cancelled(self.coordinate(requests)).await;
        let source = self.progress.lock().source.clone();
        let Some(source) = source.filter(|_| self.has_fenced && self.journal.commit.is_none()) else { return };
        let ended = tokio::join!(
            timeout(STOP_TIMEOUT, fence::remove(&source, self.journal.owner)),
            timeout(STOP_TIMEOUT, Phase::Following.enter(&self.node))
        );
        if !matches!(ended, (Ok(Ok(())), Ok(Ok(())))) {
            tracing::warn!("the pause of the cut-over may last: start this member again to end it");
        }
    }

    async fn coordinate(&mut self, mut requests: mpsc::Receiver<CutOverRequest>) {
        loop {
            let ended = match self.journal.commit {
                Some(commit) => self.resume(commit, false).await.map(|_| CutOverEnd::Serving),
                None => self.follow(&mut requests).await,
            };
            let error = match ended {
                Ok(CutOverEnd::Serving) => return,
                Ok(CutOverEnd::Failed) => continue,
                Err(error) => error,
            };
            let source = self.progress.lock().source.clone();
            if let (Error::Diverged(_), Some(source)) = (&error, source)
                && self.is_overtaken(&source).await
            {
                // The next session copies etcd again.
                sleep(ROUND_PAUSE).await;
                continue;
            }
            self.record_divergence(&error);
            let text = describe(&error);
            if self.progress.lock().failure.replace(text.clone()).as_ref() != Some(&text) {
                tracing::warn!("the migration is interrupted: {text}");
            }
            // A request must not wait for the end of a failure, and then take effect unattended.
            if let Ok((request, response)) = requests.try_recv() {
                let answer = match self.journal.commit {
                    Some(commit) if request.is_etcd_gone && !response.is_closed() => {
                        self.resume(commit, true).await.map_err(|error| describe(&error))
                    }
                    Some(_) => Err(text),
                    None => Err(format!("no cut-over was begun: {text}")),
                };
                let serves = answer.is_ok();
                let _ = response.send(answer);
                if serves {
                    return;
                }
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn follow(&mut self, requests: &mut mpsc::Receiver<CutOverRequest>) -> Result<CutOverEnd> {
        let source = self.options.connect(Some(self.journal.cluster)).await?;
        self.progress.lock().source = Some(source.clone());
        // This comes first, because it needs no quorum of the new cluster.
        fence::remove(&source, self.journal.owner).await?;
        settle(&self.node).await?;
        Phase::Following.enter(&self.node).await?;
        if self.is_overtaken(&source).await {
            let error = tokio::select! {
                error = self.copy_again(&source) => error,
                () = refuse_all(requests) => Error::Failed("the member stops".into()),
            };
            return Err(error);
        }

        let replica = Replica::new(self.node.clone());
        let feed = Feed::open(source.clone(), replica.position(self.journal.auth), &self.data_dir).await?;
        let mut session = Session { source, feed, replica, changed: None };
        let mut logged: Option<Instant> = None;
        let begun = Instant::now();
        let mut auth_due = begun;
        let mut expects_late_fence = true;
        loop {
            if Instant::now() < auth_due {
                session.feed.skip_auth();
            } else {
                auth_due = Instant::now() + AUTH_INTERVAL;
            }
            let before = self.node.reader().revision();
            let lag = self.round(&mut session).await?;
            if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
                logged = Some(Instant::now());
                let revision = self.node.reader().revision();
                tracing::info!(revision, "lag-revisions" = revision - before, ?lag, "following etcd");
            }
            self.add_members().await?;

            if let Ok(Some((request, response))) = timeout(ROUND_PAUSE, requests.recv()).await {
                let (answer, ended) = match self.cut_over(&mut session, request, &response).await {
                    Ok(report) => (Ok(report), CutOverEnd::Serving),
                    Err(error) => {
                        self.record_divergence(&error);
                        let text = self.roll_back(&session.source, &error).await;
                        tracing::warn!("{text}");
                        (Err(text), CutOverEnd::Failed)
                    }
                };
                let _ = response.send(answer);
                return Ok(ended);
            }
            // The requests of a failed cut-over can take effect late. Each check is an entry in etcd's log.
            if expects_late_fence {
                expects_late_fence = begun.elapsed() < LATE_FENCE;
                fence::remove(&session.source, self.journal.owner).await?;
                self.has_fenced &= expects_late_fence;
            }
            Phase::Following.enter(&self.node).await?;
        }
    }

    /// Whether etcd has compacted changes that the copy lacks. A compaction at the next revision counts too: before
    /// etcd 3.4.34 and 3.5.16 it removes the deletions of that revision.
    async fn is_overtaken(&self, source: &Source) -> bool {
        source.has_compacted(self.node.reader().revision()).await
    }

    /// Makes a new copy, and has the member start from it. Returns only after a failure.
    async fn copy_again(&mut self, source: &Source) -> Error {
        if let Err(error) = self.stage_copy(source).await {
            return Error::Failed(format!("{}, and a new copy has failed: {error}", recopy::OVERTAKEN));
        }
        self.replaced.cancel();
        std::future::pending().await
    }

    async fn stage_copy(&mut self, source: &Source) -> Result<()> {
        let pause = recopy::pause(self.journal.copies);
        let plan = format!("{}: etcd is copied again after a pause of {} s", recopy::OVERTAKEN, pause.as_secs());
        tracing::warn!("{plan}");
        {
            let mut progress = self.progress.lock();
            progress.is_copying = true;
            progress.divergence = None;
            // The reason of a failed attempt stays visible during the pause.
            progress.failure.take_if(|failure| !failure.starts_with(recopy::OVERTAKEN));
            progress.failure.get_or_insert(plan);
        }
        sleep(pause).await;

        // An attempt that ends the process counts too.
        self.save(Journal { copies: recopy::count_attempt(self.journal.copies), ..self.journal })?;
        self.progress.lock().copies = self.journal.copies.total;
        self.progress.lock().failure = Some(format!("{}: etcd is being copied again", recopy::OVERTAKEN));
        fence::expect_alarms(source, None).await?;
        recopy::stage(source, &self.data_dir, self.journal).await
    }

    /// Copies all that etcd has now, and returns the time that this took.
    async fn round(&mut self, session: &mut Session) -> Result<Duration> {
        let begun = Instant::now();
        loop {
            let batch = session.feed.next().await?;
            failpoint::check("migration-copy/apply")?;
            session.replica.apply(&batch).await?;
            if let Some(changed) = &mut session.changed {
                for change in &batch {
                    if let Change::Transaction(transaction) = change {
                        changed.extend(transaction.writes.iter().map(|write| Bytes::copy_from_slice(&write.key)));
                    }
                }
                match compare::keys(&session.source, self.node.reader(), changed).await {
                    // The keys are compared with the next batch. etcd's last revision is never compacted.
                    Err(error) if error.is_compacted() => {}
                    compared => compared.map(|()| changed.clear())?,
                }
            }
            if ends_round(&batch) {
                break;
            }
        }

        let auth = session.feed.position().auth;
        if auth != self.journal.auth {
            self.save(Journal { auth, ..self.journal })?;
        }
        let mut progress = self.progress.lock();
        progress.synced = Some(begun);
        progress.failure = None;
        progress.is_copying = false;
        Ok(begun.elapsed())
    }

    /// Adds the missing members as learners, and promotes those that have started.
    async fn add_members(&self) -> Result<()> {
        let present = self.node.members();
        for Member { id, peer_urls, .. } in self.members.iter().cloned() {
            match present.iter().find(|member| member.id == id) {
                None => {
                    failpoint::check("migration-copy/add-member")?;
                    phase::persist(&self.node).await?;
                    self.node.change_members(MemberChange::Add { id, peer_urls, learner: true }).await?;
                }
                Some(member) if member.is_learner && !member.name.is_empty() => {
                    failpoint::check("migration-copy/promote")?;
                    if let Err(error) = self.node.change_members(MemberChange::Promote { id }).await {
                        tracing::debug!("{} stays a learner for now: {error}", member.name);
                    }
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    async fn cut_over(
        &mut self,
        session: &mut Session,
        request: CutOver,
        command: &Responder,
    ) -> Result<CutOverReport> {
        let CutOver { max_pause, keeps_etcd, is_etcd_gone, .. } = request;
        if is_etcd_gone {
            return Err(Error::Failed("no cut-over is interrupted: leave out --etcd-is-gone".into()));
        }
        self.check_readiness()?;
        fence::expect_alarms(&session.source, None).await?;
        phase::persist(&self.node).await?;
        let compared_keys = self.compare_all(session).await?;
        if self.journal.has_diverged {
            self.save(Journal { has_diverged: false, ..self.journal })?;
        }
        self.progress.lock().divergence = None;
        // This follows the comparison, which can take minutes in which clients connect.
        let notes = self.run_preflight(session, request).await?;
        let leader = if keeps_etcd { None } else { Some(fence::leader(&self.options, self.journal.cluster).await?) };
        session.feed.reread_leases();
        for _ in 0..MAX_CATCH_UP_ROUNDS {
            if self.round(session).await? <= SHORT_ROUND {
                break;
            }
        }
        if command.is_closed() {
            return Err(Error::Failed("the cut-over was cancelled".into()));
        }

        tracing::info!("stopping etcd's writes");
        let paused = Instant::now();
        let late = |_| {
            Error::Failed(format!("the last changes took more than {max_pause:?}: try again, or raise --max-pause"))
        };
        let revision = timeout(max_pause, self.drain(session)).await.map_err(late)??;
        failpoint::check("cut-over/commit")?;
        self.save(Journal { commit: Some(Commit { revision, keeps_etcd }), ..self.journal })?;
        tracing::info!(revision, "committed the cut-over");
        let retired = match leader {
            Some(leader) => fence::retire(&leader).await,
            None => Err(kept()),
        };
        let warning = self.complete(retired).await?;
        Ok(CutOverReport { revision, compared_keys, pause_seconds: paused.elapsed().as_secs_f64(), warning, notes })
    }

    fn check_readiness(&self) -> Result<()> {
        let present = self.node.members();
        let votes = |wanted: &Member| present.iter().any(|member| member.id == wanted.id && !member.is_learner);
        if let Some(missing) = self.members.iter().find(|member| !votes(member)) {
            return Err(Error::Failed(format!("the member {} has not caught up: start it, or wait", missing.name)));
        }
        let bytes = self.node.reader().in_use_bytes();
        if bytes >= self.quota_bytes {
            return Err(Error::Failed(format!("the copy has {bytes} bytes: raise --quota-backend-bytes")));
        }
        Ok(())
    }

    /// Compares all members and all keys while the copy goes on. Returns the number of keys.
    async fn compare_all(&mut self, session: &mut Session) -> Result<u64> {
        tracing::info!(keys = self.node.reader().key_count(), "comparing the copy with etcd");
        session.changed = Some(Vec::new());
        let node = self.node.clone();
        let dial = self.preflight.dial.clone();
        let source = session.source.clone();
        let comparison = tokio::spawn(async move {
            compare::members(&node, &*dial).await?;
            compare::all_keys(&source, node.reader(), &|| 0).await
        });
        self.copy_during(session, comparison).await
    }

    async fn run_preflight(&mut self, session: &mut Session, request: CutOver) -> Result<Vec<String>> {
        let preflight = self.preflight.clone();
        let source = session.source.clone();
        self.copy_during(session, tokio::spawn(async move { preflight.check(&source, request).await })).await
    }

    /// Goes on copying until `task` ends, so that no compaction of etcd overtakes the copy.
    async fn copy_during<T>(&mut self, session: &mut Session, task: JoinHandle<Result<T>>) -> Result<T> {
        let mut task = AbortOnDropHandle::new(task);
        loop {
            self.round(session).await?;
            if let Ok(result) = timeout(ROUND_PAUSE, &mut task).await {
                return result?;
            }
        }
    }

    /// Stops etcd's writes, and copies and compares the last ones. Returns etcd's last revision.
    async fn drain(&mut self, session: &mut Session) -> Result<i64> {
        self.has_fenced = true;
        let fence = fence::raise(&session.source, self.journal.owner).await?;
        self.round(session).await?;
        failpoint::check("cut-over/switch")?;
        Phase::Switching.enter(&self.node).await?;

        let source = &session.source;
        let mut theirs = session.feed.position().clone();
        (theirs.revision, theirs.auth, ()) =
            tokio::try_join!(source.revision(), source.auth_version(), fence::expect_alarms(source, Some(fence)))?;
        compare::positions(&session.replica.position(self.journal.auth), &theirs)?;
        Ok(theirs.revision)
    }

    /// Lets etcd go on after a failed cut-over, unless that is committed. Returns the text for the operator.
    async fn roll_back(&self, source: &Source, error: &Error) -> String {
        let error = describe(error);
        if self.journal.commit.is_some() {
            return format!("the cut-over is committed, and is completed as soon as possible: {error}");
        }
        match fence::remove(source, self.journal.owner).await {
            Ok(()) => format!("the cut-over has failed, and etcd goes on: {error}"),
            Err(_) => format!("the cut-over has failed, and etcd goes on as soon as this member reaches it: {error}"),
        }
    }

    /// Continues a committed cut-over after a crash or a failure.
    async fn resume(&mut self, commit: Commit, is_etcd_gone: bool) -> Result<CutOverReport> {
        let begun = Instant::now();
        let Commit { revision, keeps_etcd } = commit;
        let report = |warning| CutOverReport {
            revision,
            compared_keys: 0,
            pause_seconds: begun.elapsed().as_secs_f64(),
            warning,
            notes: Vec::new(),
        };
        settle(&self.node).await?;
        if !Phase::of(self.node.reader()).is_before_cut_over() {
            return Ok(report(None));
        }

        // No member has served yet. If an operator has disarmed the alarm meanwhile, etcd has the newer data.
        let evidence = match evidence::gather(&self.options, self.journal, revision).await {
            Err(why) if !is_etcd_gone => {
                return Err(Error::Failed(format!(
                    "the committed cut-over waits, because etcd may have taken writes since: start etcd's members, \
                     or run `{}` if they are lost for good ({why})",
                    command_line("cut-over --etcd-is-gone", &self.data_dir)
                )));
            }
            evidence => evidence,
        };
        // The commit may be written but not synced.
        self.save(self.journal)?;
        let retired = match evidence {
            Ok(Evidence::GoneOn) => {
                self.save(Journal { commit: None, ..self.journal })?;
                return Err(Error::Failed(
                    "etcd has gone on since the cut-over was interrupted: repeat the cut-over".into(),
                ));
            }
            Ok(Evidence::Retired) => Ok(()),
            Ok(Evidence::Fenced(_)) if keeps_etcd => Err(kept()),
            Ok(Evidence::Fenced(source)) if source.is_leader => fence::retire(&source).await,
            Ok(Evidence::Fenced(_)) => Err(Error::Failed("its leader is not among the endpoints that answer".into())),
            Err(why) => Err(why),
        };
        self.complete(retired).await.map(report)
    }

    /// Lets the members serve. Returns a warning unless etcd is `retired`.
    async fn complete(&self, retired: Result<()>) -> Result<Option<String>> {
        let warning = retired.err().map(|why| format!("stop etcd now: it may answer reads with old data ({why})"));
        failpoint::check("cut-over/serve")?;
        Phase::Serving.enter(&self.node).await?;
        if let Some(warning) = &warning {
            tracing::warn!("{warning}");
        }
        self.progress.lock().warning.clone_from(&warning);
        Ok(warning)
    }

    /// Keeps a diverged copy unready although later changes fit, also after a restart.
    fn record_divergence(&mut self, error: &Error) {
        let Error::Diverged(_) = error else { return };
        self.progress.lock().divergence = Some(describe(error));
        if !self.journal.has_diverged
            && let Err(error) = self.save(Journal { has_diverged: true, ..self.journal })
        {
            tracing::warn!("cannot record that the copy differs: {error}");
        }
    }

    fn save(&mut self, journal: Journal) -> Result<()> {
        let saved = journal.save(&self.data_dir);
        // A failed write may have replaced the file. The fence must stay if the file has a commit.
        self.journal = match saved {
            Ok(()) => journal,
            Err(_) => Journal::load(&self.data_dir).ok().flatten().unwrap_or(journal),
        };
        self.progress.lock().is_undecided = self.journal.commit.is_none();
        saved
    }
}

/// A request must not wait for the end of a copy, and then take effect unattended.
async fn refuse_all(requests: &mut mpsc::Receiver<CutOverRequest>) {
    while let Some((_, response)) = requests.recv().await {
        let _ = response.send(Err(format!("no cut-over was begun: {}, so wait for the new copy", recopy::OVERTAKEN)));
    }
}

fn kept() -> Error {
    Error::Failed("--keep-etcd is set".into())
}

fn describe(error: &Error) -> String {
    match error {
        Error::Diverged(_) => format!("{error}: {START_AGAIN}"),
        _ => error.to_string(),
    }
}
