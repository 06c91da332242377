//! Builds a sound store from what can be read of a damaged one.
//!
//! These invariants hold:
//!
//! 1. No file of the damaged store changes.
//! 2. Each value of the result was written under its key.
//! 3. A key whose newest value is damaged is left out and named. It does not get an earlier value.
//! 4. A command is applied only if its result does not depend on anything that is lost.
//! 5. Every other difference to the undamaged store is covered by a note.

mod survey;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use self::survey::{Files, Survey};
use crate::alarm::Alarms;
use crate::backend::{Backend, RocksBackend, Space};
use crate::command::{CompareTarget, DeleteRange, Op, Put, Txn};
use crate::{
    AlarmAction, Applied, Command, Engine, Error, Importer, KeyRange, LeaseTime, RangeRequest, Reader, Responses,
    Write, auth, lease, rebase_checkpoint,
};

/// Stands for a damaged value until the end, so that the revisions and the lease of its key can still be compared.
const LOST_VALUE: &[u8] = b"\0kelson: the value of this key is lost\0";
/// TTL in seconds of a lease of which only its keys are left.
const LOST_LEASE_TTL: i64 = 3600;

/// What a salvaged store lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Losses {
    /// The last revision that was recovered.
    pub revision: i64,
    /// Keys that are left out, because their value is damaged.
    pub lost_keys: Vec<Bytes>,
    /// Keys, or the first keys of ranges, that commands may have changed which are not applied.
    pub outdated_keys: Vec<Bytes>,
    /// Sentences about losses whose keys are unknown.
    pub notes: Vec<String>,
}

/// A new store with the newest version of each key, to which the rest of the log can be applied.
pub struct SalvagedState {
    engine: Engine,
    backend: Arc<dyn Backend>,
    next_index: Option<u64>,
    /// The revision before the first applied command. Earlier ones cannot be read.
    first_revision: i64,
    /// If records are missing: the keys that were written after the last of them.
    certain_keys: Option<HashSet<Box<[u8]>>>,
    has_all_leases: bool,
    losses: Losses,
}

impl SalvagedState {
    /// A store without keys in the new directory `scratch`, for a log that has all entries.
    ///
    /// # Errors
    /// [`Error::Storage`] if it cannot be written.
    pub fn empty(scratch: &Path) -> Result<SalvagedState, Error> {
        SalvagedState::of(Arc::new(RocksBackend::open(scratch)?))
    }

    fn of(backend: Arc<dyn Backend>) -> Result<SalvagedState, Error> {
        let engine = Engine::open(backend.clone())?;
        Ok(SalvagedState {
            first_revision: engine.revision,
            engine,
            backend,
            next_index: Some(0),
            certain_keys: None,
            has_all_leases: true,
            losses: Losses::default(),
        })
    }

    /// Copies the backend in `path` to the new directory `scratch`. `has_entry` returns whether the log has an index.
    ///
    /// # Errors
    /// [`Error::Storage`] if `scratch` cannot be written, or `path` cannot be read for another reason than damage.
    pub fn read(path: &Path, scratch: &Path, has_entry: &dyn Fn(u64) -> bool) -> Result<SalvagedState, Error> {
        let files = Files::open(path, &scratch.join("tables"))?;
        let position = files.position();
        let next_index = position.and_then(|state| state.applied).map_or(0, |applied| applied.index + 1);
        // An earlier position is as good as the last one if the log continues it.
        let limit = position.filter(|_| has_entry(next_index)).map_or(i64::MAX, |state| state.revision);
        let mut survey = files.survey(limit);
        let stored_revision = position.map_or(1, |state| state.revision);
        let revision = stored_revision.max(survey.last);
        let is_compacted = position.is_some_and(|state| state.compacted == revision);
        if survey.last < revision && !is_compacted && survey.gaps.last().is_none_or(|gap| *gap.end() < revision) {
            survey.gaps.push(survey.last + 1..=revision);
        }

        let backend: Arc<dyn Backend> = Arc::new(RocksBackend::open(scratch.join("copy"))?);
        let mut importer = Importer::new(backend.clone(), revision)?;
        let mut losses = Losses { notes: describe(&files, &survey, revision), ..Losses::default() };
        losses.lost_keys = copy_keys(&files, &survey, &mut importer)?;
        let has_all_leases = copy_leases(&files, &survey, &mut importer, &mut losses.notes)?;
        let has_all_metadata = copy_metadata(&files, &mut importer, &mut losses.notes);
        importer.finish(revision, revision, Applied { term: 1, node: 1, index: 1 }, &[])?;

        let certain_keys = survey.gaps.iter().map(|gap| *gap.end()).max().map(|lost| {
            survey.newest.into_iter().filter(|(_, version)| version.at.main > lost).map(|(key, _)| key).collect()
        });
        Ok(SalvagedState {
            next_index: (stored_revision == revision).then_some(next_index),
            certain_keys,
            has_all_leases: has_all_leases && has_all_metadata,
            losses,
            ..SalvagedState::of(backend)?
        })
    }

    /// Index of the first log entry that the state lacks; `None` if that is unknown.
    pub fn next_index(&self) -> Option<u64> {
        self.next_index
    }

    /// Whether anything of the damaged state could not be read.
    pub fn has_losses(&self) -> bool {
        self.losses != Losses::default()
    }

    /// Applies the next command of the log. Returns `false` and changes nothing if its result depends on lost data.
    /// Later commands must not be applied then, because their revisions would be unknown.
    ///
    /// # Errors
    /// [`Error::Storage`] if the new store fails.
    pub fn apply(&mut self, command: &Command) -> Result<bool, Error> {
        let is_decidable = match command.plain() {
            Command::Put(put) => self.can_put(put),
            Command::DeleteRange(delete) => self.is_certain(&delete.range),
            Command::Txn(txn) => self.can_decide(txn),
            Command::LeaseRevoke { .. } => self.certain_keys.is_none() && self.has_all_leases,
            _ => true,
        };
        if is_decidable {
            // The command may have been refused in the damaged store too.
            let _refused = self.execute(command)?;
        }
        Ok(is_decidable)
    }

    /// Removes the lost keys and all alarms. Raises the revision by `bump` and compacts everything before it, so that
    /// watchers list again and never meet a revision twice.
    ///
    /// # Errors
    /// [`Error::Storage`] if the new store fails.
    pub fn finish(mut self, bump: i64) -> Result<(Reader, Losses), Error> {
        let mut losses = std::mem::take(&mut self.losses);
        losses.revision = self.engine.revision;
        losses.lost_keys.retain(|key| self.has_lost_value(key));

        let reader = self.engine.reader();
        let alarms = reader.alarms();
        let cleared = alarms.iter().map(|alarm| Command::Alarm {
            action: AlarmAction::Deactivate,
            member: alarm.member,
            alarm: alarm.kind,
        });
        let deleted =
            losses.lost_keys.iter().map(|key| Command::DeleteRange(DeleteRange { range: only(key), prev_kv: false }));
        for command in cleared.chain(deleted) {
            self.execute(&reader.by_system(command))?.map_or(Ok(()), Err)?;
        }

        let revision = self.engine.revision.max(losses.revision.saturating_add(bump));
        rebase_checkpoint(&*self.backend, self.next_position(), revision, &[])?;
        drop((reader, self.engine));
        Ok((Engine::open(self.backend)?.reader(), losses))
    }

    /// Returns the reason for which the command is refused, if it is.
    fn execute(&mut self, command: &Command) -> Result<Option<Error>, Error> {
        let commands = std::slice::from_ref(command);
        let outcomes = self.engine.apply_for(Responses::WithoutReads, self.next_position(), commands, &[], || ())?;
        Ok(outcomes.into_iter().find_map(Result::err))
    }

    fn next_position(&self) -> Applied {
        Applied { term: 1, node: 1, index: self.engine.applied().map_or(1, |applied| applied.index + 1) }
    }

    fn can_put(&self, put: &Put) -> bool {
        let knows_lease = put.lease == 0 || self.has_all_leases || self.engine.reader().lease(put.lease).is_some();
        let needs_key = put.ignore_value || put.ignore_lease;
        knows_lease && (!needs_key || self.is_certain(&only(&put.key)))
    }

    fn can_decide(&self, txn: &Txn) -> bool {
        let can_compare = txn.compares.iter().all(|compare| {
            let compares_value = matches!(compare.target, CompareTarget::Value(_));
            let is_lost = |key: &Bytes| contains(&compare.range, key) && self.has_lost_value(key);
            self.is_certain(&compare.range) && !(compares_value && self.losses.lost_keys.iter().any(is_lost))
        });
        let can_run = |op: &Op| match op {
            // A read of a compacted revision fails the transaction.
            Op::Range(read) => read.revision <= 0 || read.revision >= self.first_revision,
            Op::Put(put) => self.can_put(put),
            Op::DeleteRange(delete) => self.is_certain(&delete.range),
            Op::Txn(nested) => self.can_decide(nested),
        };
        can_compare && txn.success.iter().chain(&txn.failure).all(can_run)
    }

    /// Whether no missing record can have changed a key of the range last.
    fn is_certain(&self, range: &KeyRange) -> bool {
        self.certain_keys.as_ref().is_none_or(|keys| range.end.is_empty() && keys.contains(&range.start[..]))
    }

    fn has_lost_value(&self, key: &Bytes) -> bool {
        let read = self.engine.reader().range(&RangeRequest::whole(only(key), 0));
        read.map_or(true, |(_, found)| found.kvs.iter().any(|found| found.value == LOST_VALUE))
    }
}

/// Adds the keys that a command can put or delete. A range counts as its first key.
pub fn written_keys(command: &Command, keys: &mut BTreeSet<Bytes>) {
    match command.plain() {
        Command::Put(put) => keys.extend([put.key.clone()]),
        Command::DeleteRange(delete) => keys.extend([delete.range.start.clone()]),
        Command::Txn(txn) => written_by_txn(txn, keys),
        _ => {}
    }
}

fn written_by_txn(txn: &Txn, keys: &mut BTreeSet<Bytes>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(put) => keys.extend([put.key.clone()]),
            Op::DeleteRange(delete) => keys.extend([delete.range.start.clone()]),
            Op::Txn(nested) => written_by_txn(nested, keys),
            Op::Range(_) => {}
        }
    }
}

fn only(key: &Bytes) -> KeyRange {
    KeyRange { start: key.clone(), end: Bytes::new() }
}

fn contains(range: &KeyRange, key: &Bytes) -> bool {
    match &range.end[..] {
        [] => *key == range.start,
        [0] => *key >= range.start,
        _ => (&range.start..&range.end).contains(&key),
    }
}

fn describe(files: &Files, survey: &Survey, revision: i64) -> Vec<String> {
    let refusal = files.refusal.iter().map(|cause| format!("The state was read without its list of tables ({cause})."));
    let gaps = survey.gaps.iter().map(|gap| {
        let first = *gap.start();
        let last = revision.min(*gap.end()).max(first);
        let earlier = survey.newest.values().filter(|version| version.create != 0 && version.at.main <= last).count();
        format!(
            "Writes of the revisions {first} to {last} are lost, and their keys are unknown. Keys that they created \
             are missing. Each of the {earlier} keys with a mod revision up to {last} may have an earlier value, or \
             may have been deleted."
        )
    });
    refusal.chain(gaps).collect()
}

/// Returns the keys whose value is lost, in order.
fn copy_keys(files: &Files, survey: &Survey, importer: &mut Importer) -> Result<Vec<Bytes>, Error> {
    let mut live: Vec<_> = survey.newest.iter().filter(|(_, version)| version.create != 0).collect();
    live.sort_unstable_by_key(|(_, version)| version.at);
    let mut lost = BTreeSet::new();
    for (key, found) in live {
        let value = files.value(found.at);
        if value.is_none() {
            lost.insert(Bytes::copy_from_slice(key));
        }
        importer.write(&Write {
            at: found.at,
            tombstone: false,
            key,
            value: value.as_deref().unwrap_or(LOST_VALUE),
            create_revision: found.create,
            version: found.version,
            lease: found.lease,
        })?;
    }
    Ok(lost.into_iter().collect())
}

/// Returns whether all leases are known.
fn copy_leases(
    files: &Files,
    survey: &Survey,
    importer: &mut Importer,
    notes: &mut Vec<String>,
) -> Result<bool, Error> {
    let (found, is_certain) = files.metadata(|metadata| {
        let mut leases = BTreeMap::new();
        metadata.scan(Space::Leases, &[], None, &mut |key, value| {
            leases.extend(key.try_into().ok().map(i64::from_be_bytes).zip(lease::decode(value)));
            Ok(true)
        })?;
        Ok(leases)
    });
    let mut leases = found.unwrap_or_default();
    let known = leases.len();
    for version in survey.newest.values().filter(|version| version.lease != 0) {
        leases.entry(version.lease).or_insert((LOST_LEASE_TTL, 0));
    }
    let unknown = leases.len() - known;
    if !is_certain || unknown > 0 {
        notes.push(format!("Leases may be lost. {unknown} that keys refer to have got a TTL of {LOST_LEASE_TTL} s."));
    }

    for (id, (ttl, remaining)) in leases {
        importer.lease(LeaseTime { id, ttl, remaining })?;
    }
    Ok(is_certain && unknown == 0)
}

/// Copies the alarms, users and roles. Returns whether all of them are known.
fn copy_metadata(files: &Files, importer: &mut Importer, notes: &mut Vec<String>) -> bool {
    let (found, is_certain) = files.metadata(|metadata| Ok((Alarms::load(metadata)?, auth::load(metadata)?)));
    if let Some((alarms, auth)) = found {
        alarms.list().iter().for_each(|alarm| importer.alarm(*alarm));
        importer.auth(&auth);
    }
    if !is_certain {
        let note = "Users and roles may be outdated or lost, and authentication may be off. If the store used it, check \
                    `etcdctl auth status` and the users before clients can connect.";
        notes.push(note.to_owned());
    }
    is_certain
}
