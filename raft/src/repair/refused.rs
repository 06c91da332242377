//! Repairs a data directory before its node starts, in the steps of [`next_step`].

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kelson_engine::{
    Engine, MemoryBackend,
    backend::remedy::{self, Cause, Failure},
};
use tokio::time::Instant;

use super::{
    decision::{Damage, LogCondition, Others, Refusal, StateCondition, Step, next_step},
    peer_list::PeerList,
    sources::{Requirement, SOLE_VOTER, Sources, commits_alone},
};
use crate::{
    Config, Data, Error,
    codec::{self, Identity},
    healing::{Repair, count_repair},
    log::{
        self,
        disk::{LogChange, Meta},
        runs::{Chain, Run},
        segment::{LogRemains, Mark},
    },
    node::Inner,
    peer::{DirStaging, Receiving, Staging},
    runtime::task::blocking,
    start::on_own_thread,
    state::applied::{log_id, membership},
    storage::{
        NodeStorage,
        dir::{self, DataDir},
        fs,
        state_files::StateFiles,
    },
    types::{LocalVote, LogId},
};

/// Time for which a refused start waits for other members that can repair it. A running transfer is not ended.
const PATIENCE: Duration = Duration::from_secs(if cfg!(any(test, feature = "sim")) { 3 } else { 30 });
const PAUSE: Duration = Duration::from_millis(200);
/// The remedy for a member whose files may have the only copy of a write.
const SALVAGE: &str = "write all that can be read into a snapshot (kelson snapshot salvage), move the data aside, \
                       restore that snapshot or a backup, and add the other members again with empty data directories";

/// Starts a node, and repairs its data if necessary.
///
/// # Errors
/// The refusal if it is not for damage, or the member has no others. A remedy if these cannot repair it safely.
#[inline(never)]
pub(crate) fn start(config: Config) -> BoxFuture<'static, Result<Inner, Error>> {
    Box::pin(async move {
        // An earlier run has found damage that a start may not read. If no member helps now, the running node tries on.
        if matches!(&config.data, Data::Dir(path) if dir::is_marked_damaged(path))
            && let Some(survey) = Survey::take(&config, Damage::State).await
            && survey.others() != Others::None
            && !survey.dir.has_received()
            && let Err(reason) = survey.repair(&config, Duration::ZERO).await
        {
            tracing::warn!("the damaged state is not replaced yet: {reason}");
        }
        // Only the replay of a repaired log can show that the state is damaged too.
        let mut repaired = None;
        loop {
            let refusal = match on_own_thread(config.clone(), NodeStorage::open).await {
                Ok(inner) => return Ok(inner),
                Err(refusal) => refusal,
            };
            if repaired == refusal.damage || repaired == Some(Damage::State) {
                return Err(refusal.error);
            }
            repaired = refusal.damage;
            repair(&config, refusal).await?;
        }
    })
}

pub(crate) async fn repair(config: &Config, Refusal { error, damage }: Refusal) -> Result<(), Error> {
    let Some(damage) = damage else { return Err(error) };
    let Some(survey) = Survey::take(config, damage).await else { return Err(error) };
    if survey.next_step() == Step::Stop && survey.others() == Others::None {
        return Err(error);
    }
    let text = error.to_string();
    let cause = remedy::cause(text.strip_prefix("storage: ").unwrap_or(&text));
    tracing::error!("the member repairs its data: {cause}");
    #[cfg(feature = "sim")]
    crate::sim::repairs(cause);
    let deleted_mark = Some(survey.dir.log_end()).filter(|mark| survey.log.is_some() && !fs::exists(mark));
    survey.repair(config, PATIENCE).await.map_err(|reason| {
        // A failure of this member's own disk has its remedy already.
        let advice = match &reason[..] {
            SOLE_VOTER => [remedy::SEPARATOR, SALVAGE].concat(),
            _ if reason.contains(remedy::SEPARATOR) => String::new(),
            _ => format!(
                "{}start the other members, and then this one again. If they cannot help, {}",
                remedy::SEPARATOR,
                remedy::REPLACE
            ),
        };
        let otherwise = deleted_mark.map_or_else(String::new, |mark| {
            format!(". If you have only deleted {}, create it again as an empty file", mark.display())
        });
        Error::Storage(format!("{cause}. It cannot be repaired now: {reason}{advice}{otherwise}"))
    })
}

/// What is left in a locked data directory.
struct Survey {
    dir: DataDir,
    /// `None` without others that can be asked.
    list: Option<PeerList>,
    /// `None` if the log is sound.
    log: Option<DamagedLog>,
    state: StateCondition,
    applied: Option<LogId>,
    /// What another state must have.
    requirement: Requirement,
}

struct DamagedLog {
    dir: PathBuf,
    remains: LogRemains,
    identity: Bytes,
    /// See [`LogRemains::promises`].
    promises: Option<(Option<LocalVote>, Option<LogId>)>,
}

impl Survey {
    /// `None` if the directory must not be repaired: it is that of another member or release, or cannot be read.
    async fn take(config: &Config, damage: Damage) -> Option<Survey> {
        let config = config.clone();
        blocking(move || Survey::read(&config, damage)).await.ok()?
    }

    fn read(config: &Config, damage: Damage) -> Option<Survey> {
        let Data::Dir(path) = &config.data else { return None };
        let dir = DataDir::open(path).ok()?;
        let mut survey = Survey {
            list: PeerList::read(path),
            dir,
            log: None,
            state: StateCondition::Lost,
            applied: None,
            requirement: Requirement::default(),
        };
        let owner = match damage {
            Damage::State => survey.read_sound_log(config)?,
            Damage::Log => survey.read_damaged_log(config)?,
        };
        let is_own = config.keep_ids || owner == Identity { cluster: config.cluster_id, node: config.node_id };
        let is_listed = survey.list.as_ref().is_none_or(|list| list.identity == owner);
        survey.list.take_if(|_| config.dial.is_none() || config.force_new_cluster);
        (is_own && is_listed).then_some(survey)
    }

    /// Returns the owner of the log.
    fn read_sound_log(&mut self, config: &Config) -> Option<Identity> {
        // A log that is absent may be on a disk that is not mounted.
        let inspected = match self.dir.inspect_log(config) {
            Ok(inspected) => inspected?,
            Err(refusal) => return refusal.damage.and_then(|_| self.read_damaged_log(config)),
        };
        let disk = inspected.disk();
        if log::verify(disk).is_err() {
            return self.read_damaged_log(config);
        }
        self.requirement = Requirement { applied: log::purged(disk).ok()?, committed: log::committed(disk).ok()? };
        log::identity(disk).ok()?
    }

    /// Also reads the state. Returns the owner of the log.
    fn read_damaged_log(&mut self, config: &Config) -> Option<Identity> {
        let dir = self.dir.log_of(config);
        let remains = LogRemains::read(&dir, Mark::read(&self.dir.log_end()).ok()?).ok();
        let remains = remains.filter(|remains| !remains.has_other_format)?;
        let identity =
            remains.identity().or_else(|| Some(codec::encode_identity(self.list.as_ref()?.identity).into()))?;
        let owner = codec::decode_identity(&identity).ok()?;

        match self.examine_state() {
            Ok(engine) => {
                self.applied = engine.applied().map(log_id);
                if self.applied >= remains.purged {
                    self.state = StateCondition::Sound;
                }
                self.list = self.list.take().or_else(|| {
                    let snapshot = engine.imported().ok()?.unwrap_or(0);
                    Some(PeerList { identity: owner, snapshot, membership: membership(&engine).ok()? })
                });
                self.list.take_if(|list| !list.has_others());
            }
            Err(failure) if failure.cause == Cause::Damage => {}
            Err(_) => return None,
        }
        self.requirement = Requirement { applied: remains.purged, committed: self.applied };
        // Without the mark, the intact frames may be only the beginning of the log.
        let promises = remains.promises().filter(|_| self.list.is_none() || fs::exists(self.dir.log_end()));
        #[cfg(feature = "sim")]
        let promises = promises.filter(|_| !crate::sim::planted(crate::sim::Bug::DamagedLogWaits));
        // The others would refuse it as new. It may also be an emptied member, so they must say what it has promised.
        let (identity, promises) = match self.others() {
            Others::Voters if remains.may_have_taken_part() => (codec::encode_identity(owner).into(), None),
            _ => (identity, promises),
        };
        self.log = Some(DamagedLog { dir, remains, identity, promises });
        Some(owner)
    }

    fn examine_state(&self) -> Result<Engine, Failure> {
        Engine::examine(
            StateFiles::examine(&self.dir.newest_state())?.unwrap_or_else(|| Arc::new(MemoryBackend::new())),
        )
    }

    fn others(&self) -> Others {
        match &self.list {
            None => Others::None,
            Some(list) if commits_alone(&list.membership, list.identity.node) => Others::Learners,
            Some(_) => Others::Voters,
        }
    }

    fn next_step(&self) -> Step {
        let log = match &self.log {
            None => LogCondition::Sound,
            Some(DamagedLog { promises: None, .. }) => LogCondition::LacksVote,
            Some(log) if log.all_entries(self.applied).is_some() => LogCondition::Complete,
            Some(_) => LogCondition::LacksEntries,
        };
        next_step(log, self.state, self.others())
    }

    /// Repeats the steps that need other members for `patience`. The error is that of the last attempt.
    async fn repair(mut self, config: &Config, patience: Duration) -> Result<(), String> {
        let reachable = config.dial.clone().zip(self.list.clone());
        let mut sources = reachable.map(|(dial, list)| Sources::new(dial, list, config.life));
        let deadline = Instant::now() + patience;
        loop {
            let outcome = match (self.next_step(), &mut sources) {
                (Step::Start, _) => return Ok(()),
                (Step::RewriteLog, _) => break,
                (Step::ReplayLog, _) => return self.clear_state().await.map_err(|error| error.to_string()),
                (Step::AskVoters, Some(sources)) => self.ask_voters(sources).await,
                (Step::FetchState, Some(sources)) => self.fetch_state(sources).await,
                (Step::Stop, _) | (_, None) => return Err(SOLE_VOTER.to_owned()),
            };
            match outcome {
                Ok(()) => {}
                // No member supplies a state, but the log is sound and has never been purged.
                Err(reason) if self.log.is_none() && self.requirement.applied.is_none() => {
                    tracing::warn!("no state has come from another member: {reason}");
                    self.state = StateCondition::OnlyInLog;
                }
                Err(reason) if Instant::now() >= deadline => return Err(reason),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
        // After a crash before this step the log is refused again, and the repair is repeated.
        let rewrite = move || {
            self.log.as_ref().map_or(Ok(()), |log| log.rewrite(self.applied))?;
            // An empty mark is not a deleted one. The start fills it.
            fs::OpenOptions::new().write(true).create(true).truncate(false).open(self.dir.log_end()).map(drop)
        };
        let rewritten = blocking(rewrite).await;
        rewritten.flatten().map_err(|error| Cause::of(&error).explain(format!("a new log cannot be written: {error}")))
    }

    /// The result stays valid: the member promises nothing while it does not run.
    async fn ask_voters(&mut self, sources: &mut Sources) -> Result<(), String> {
        let round = sources.ask().await;
        let promises = sources.promises(&round)?;
        if let Some(log) = &mut self.log {
            log.promises = Some((Some(promises.vote), promises.last));
        }
        Ok(())
    }

    fn staging(&self) -> Result<DirStaging, Error> {
        Ok(DirStaging { path: self.dir.path().to_owned(), files: StateFiles::from_environment()? })
    }

    async fn clear_state(&self) -> Result<(), Error> {
        let staging = self.staging()?;
        blocking(move || staging.keep(staging.begin()?)).await.map_err(Error::storage)??;
        tracing::info!("the damaged state is built again from the log");
        count_repair(Repair::State);
        Ok(())
    }

    async fn fetch_state(&mut self, sources: &mut Sources) -> Result<(), String> {
        let round = sources.ask().await;
        let source = sources.choose(round, self.requirement)?;
        let applied = source.applied;
        let staging = Arc::new(self.staging().map_err(|error| error.to_string())?);
        sources.fetch(source, staging, &Receiving::default()).await?;
        tracing::info!("the damaged state is replaced by that of another member");
        count_repair(Repair::State);
        // The state may be newer than its offer. The start adapts the log to it.
        (self.state, self.applied) = (StateCondition::Sound, Some(applied));
        Ok(())
    }
}

impl DamagedLog {
    /// The entries after a state at `applied`, if none is lost.
    fn all_entries(&self, applied: Option<LogId>) -> Option<Run> {
        let (_, last) = self.promises?;
        let Some(last) = last.filter(|last| Some(*last) > applied) else { return Some(Vec::new()) };
        let mut chain = Chain::new(applied, last);
        chain.search(&self.remains.runs);
        chain.finish()
    }

    fn rewrite(&self, applied: Option<LogId>) -> std::io::Result<()> {
        let (vote, last) = self.promises.unwrap_or_default();
        let (entries, lost) = match self.all_entries(applied) {
            Some(entries) => (entries, None),
            None => (self.remains.after(applied).to_vec(), last),
        };
        let committed = entries.iter().map(|entry| entry.id).rfind(|id| self.remains.is_committed(*id));
        let records = [
            (Meta::Identity, Some(self.identity.to_vec())),
            (Meta::Vote, vote.as_ref().map(codec::encode_vote)),
            (Meta::Purged, applied.as_ref().map(codec::encode_log_id)),
            (Meta::Committed, committed.as_ref().map(codec::encode_log_id)),
            (Meta::Lost, lost.as_ref().map(codec::encode_log_id)),
        ];
        let records = records.into_iter().filter_map(|(name, record)| Some(LogChange::Meta { name, record: record? }));
        let changes: Vec<LogChange> = records.chain(entries.iter().map(|entry| entry.put())).collect();
        self.remains.replace(&self.dir, &changes)?;
        if lost.is_none() {
            tracing::info!("the damaged log is repaired: it has lost no entry that the state lacks");
            count_repair(Repair::Log);
        }
        Ok(())
    }
}
