//! The writer: it applies committed commands in log order, stores the changes and publishes them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::alarm::Alarms;
use crate::auth::Auth;
use crate::backend::logged::LoggedEntry;
use crate::backend::{Batch, Space};
use crate::command::{Command, Outcome};
use crate::compaction::Compaction;
use crate::read::decision::{DecisionCheck, needs_values};
use crate::read::hash;
use crate::snapshot::{RecordSource, SharedState, Snapshot};
use crate::stored_state::{STATE, State, meta_key};
use crate::tree::Tree;
use crate::watch::event::Event;
use crate::watch::event_ring::RingWriter;
use crate::{Applied, Error, Reader, Revision};

/// Number of keys and older versions above which most of the index is outside the CPU caches.
const WARM_MIN_ENTRIES: u64 = 1 << 18;

/// Memory limits of the engine, in addition to the index.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Most bytes of records cached for reads, which is reached only if reads miss the cache. The least recently used
    /// records are evicted first, and replaced versions as soon as their event has left the ring.
    pub cache_bytes: u64,
    /// Blocks of consecutive records cached for large ranges, in bytes. Random blocks are evicted.
    pub runs_bytes: usize,
    /// Number of events kept for watchers. Watchers that are further behind read the history.
    pub ring_events: usize,
    /// Largest size of these events in bytes, which is reached only if watchers fall behind. The cache shares their
    /// keys and values.
    pub ring_bytes: usize,
    /// Event batches that one watcher has read and that other watchers of the same range can reuse, in bytes. The
    /// oldest batches are evicted first; watchers that come later read for themselves.
    pub shelf_bytes: usize,
}

impl Default for EngineOptions {
    fn default() -> EngineOptions {
        EngineOptions {
            cache_bytes: 32 << 20,
            runs_bytes: 128 << 20,
            ring_events: 1 << 15,
            ring_bytes: 32 << 20,
            shelf_bytes: 8 << 20,
        }
    }
}

/// Whether the outcomes of an entry contain the keys and values that its commands ask for. The changes of the state
/// and the refusals are the same in both cases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responses {
    /// A client waits for the outcomes.
    Complete,
    /// No client of this member waits. Ranges in transactions are empty, and previous values are missing.
    WithoutReads,
}

/// The state machine. Each backend has one.
pub struct Engine {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) ring: RingWriter,
    pub(crate) tree: Tree,
    pub(crate) revision: i64,
    /// Revision of the last compaction; -1 before the first.
    pub(crate) compacted: i64,
    pub(crate) applied: Option<Applied>,
    pub(crate) auth: Arc<Auth>,
    /// Index of the current entry.
    pub(crate) index: u64,
    /// Number of writes in the current transaction.
    pub(crate) sub: u32,
    /// Records of the current entries in ascending order. The backend does not have them yet.
    pub(crate) pending: Vec<(Revision, Bytes)>,
    /// The place of the current entry in the log, if it is known.
    pub(crate) logged: Option<LoggedEntry>,
    pub(crate) events: Vec<Arc<Event>>,
    pub(crate) batch: Batch,
    pub(crate) alarms: Alarms,
    pub(crate) compaction: Option<Compaction>,
    /// Revisions that the index has dropped and the backend still has. The revisions of each key are in ascending
    /// order.
    pub(crate) dropped: VecDeque<Revision>,
    /// Why a value that only the response of the current command needs could not be read.
    pub(crate) unread: Option<String>,
    pub(crate) failed: bool,
}

impl Engine {
    /// Position of the last applied entry; `None` for a new store.
    pub fn applied(&self) -> Option<Applied> {
        self.applied
    }

    /// Returns a handle for reads and watches.
    pub fn reader(&self) -> Reader {
        Reader { shared: Arc::clone(&self.shared) }
    }

    /// Returns the metadata that [`Engine::apply`] stored under `name`.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails.
    pub fn meta(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.shared.backend.get(Space::Meta, &meta_key(name))
    }

    /// Names the place in the log of the commands that are applied next. Their values are not written again if they are
    /// slices of the entry, as after [`Command::decode`].
    pub fn set_next_entry(&mut self, entry: Option<LoggedEntry>) {
        self.logged = entry;
    }

    /// Reads the values on which the effects of the next commands can depend. Nothing changes, so after an error the
    /// caller can repair them and try again, which it cannot after an error of [`Engine::apply`].
    ///
    /// # Errors
    /// [`Error::Storage`] if one of them cannot be read.
    pub fn check_decidable(&self, commands: &[Command]) -> Result<(), Error> {
        let check = DecisionCheck { tree: &self.tree, auth: &self.auth, shared: &self.shared };
        commands.iter().filter(|command| needs_values(command)).try_for_each(|command| check.command(command))
    }

    /// Applies the commands of one or more entries. One atomic write stores the changes, the position `applied` of the
    /// last entry, and the named values in `meta`. Then the new revision is published and the watchers receive their
    /// events.
    ///
    /// A refused command changes nothing; the result has its error at the same position. An [`Error::Storage`] there
    /// means that the command was carried out, and that a value for its response could not be read.
    ///
    /// # Errors
    /// [`Error::OutOfOrder`] for entries that were already applied; nothing changes. [`Error::Storage`] when the
    /// backend failed: all later calls fail, and the store has to be opened again.
    pub fn apply(
        &mut self,
        applied: Applied,
        commands: &[Command],
        meta: &[(&'static str, Bytes)],
    ) -> Result<Vec<Result<Outcome, Error>>, Error> {
        self.apply_with(applied, commands, meta, || ())
    }

    /// [`Engine::apply`] with a callback between the execution of the commands and the write, to measure both.
    ///
    /// # Errors
    /// As [`Engine::apply`].
    pub fn apply_with(
        &mut self,
        applied: Applied,
        commands: &[Command],
        meta: &[(&'static str, Bytes)],
        staged: impl FnOnce(),
    ) -> Result<Vec<Result<Outcome, Error>>, Error> {
        self.apply_for(Responses::Complete, applied, commands, meta, staged)
    }

    /// [`Engine::apply_with`] that reads only what `responses` needs.
    ///
    /// # Errors
    /// As [`Engine::apply`].
    pub fn apply_for(
        &mut self,
        responses: Responses,
        applied: Applied,
        commands: &[Command],
        meta: &[(&'static str, Bytes)],
        staged: impl FnOnce(),
    ) -> Result<Vec<Result<Outcome, Error>>, Error> {
        self.check_failed()?;
        if let Some(last) = self.applied.filter(|last| *last >= applied) {
            return Err(Error::OutOfOrder { index: applied.index, applied: last.index });
        }
        // An early return leaves a partly applied state, so the engine stays failed.
        self.failed = true;
        self.index = applied.index;
        self.warm(commands);
        let mut outcomes = Vec::with_capacity(commands.len());
        for command in commands {
            match self.execute(command, responses == Responses::Complete) {
                Err(Error::Storage(fatal)) => return Err(self.shared.failed_read(fatal)),
                outcome => outcomes.push(self.unread.take().map_or(outcome, |why| Err(incomplete_response(&why)))),
            }
        }
        self.applied = Some(applied);
        for (name, blob) in meta {
            self.batch.put(Space::Meta, &meta_key(name), blob.clone());
        }
        self.run_compaction(Compaction::DURING_APPLY);
        staged();
        self.commit()?;
        self.failed = false;
        Ok(outcomes)
    }

    /// Loads the index entries of the next commands into the CPU caches, if the index is large.
    fn warm(&self, commands: &[Command]) {
        let keys = self.tree.summary().live + self.tree.summary().garbage;
        if keys >= WARM_MIN_ENTRIES && commands.len() > 1 {
            self.tree.warm(commands.iter().filter_map(first_key));
        }
    }

    pub(crate) fn check_failed(&self) -> Result<(), Error> {
        match self.failed {
            true => Err(Error::Storage("writing failed before; open the store anew".into())),
            false => Ok(()),
        }
    }

    /// Writes the current batch and publishes the new state.
    pub(crate) fn commit(&mut self) -> Result<(), Error> {
        let mut batch = std::mem::take(&mut self.batch);
        batch.changes.reserve(self.pending.len() + 1);
        for (at, record) in &self.pending {
            batch.put(Space::Revisions, &at.to_bytes(), record.clone());
        }
        let state = State { applied: self.applied, revision: self.revision, compacted: self.compacted };
        batch.put(Space::Meta, STATE, state.encode());
        let measure = self.shared.size.count_write(&batch, self.revision);
        match self.logged.take() {
            Some(entry) => self.shared.backend.write_logged(batch, &entry)?,
            None => self.shared.backend.write(batch)?,
        }
        if measure {
            self.shared.size.measure(&*self.shared.backend);
        }
        for (at, record) in self.pending.drain(..) {
            self.shared.cache.insert(at, record);
        }
        self.publish();
        Ok(())
    }

    fn publish(&mut self) {
        for event in &self.events {
            self.ring.append(Arc::clone(event));
        }
        let before = self.shared.snapshot.load().compacted;
        // Auth is published before the keys. A reader that sees a key written after a permission was revoked must also
        // see the revocation.
        let auth_changed = !Arc::ptr_eq(&self.shared.auth.load(), &self.auth);
        if auth_changed {
            self.shared.auth.store(self.auth.clone());
        }
        self.shared.snapshot.store(Arc::new(Snapshot {
            tree: self.tree.publish(),
            revision: self.revision,
            compacted: self.compacted,
            applied: self.applied,
            alarms: Arc::clone(self.alarms.list()),
        }));
        // Watchers read the previous version of an event. Afterwards only reads of old revisions do, which are rare.
        let cache = &self.shared.cache;
        self.ring.shrink(|event| event.outdated().for_each(|at| cache.remove(at)));
        if self.compacted != before {
            self.compaction = Some(Compaction::default());
        }
        let wakers = self.shared.watchers.notify(&self.events, self.revision);
        self.events.clear();
        wakers.into_iter().for_each(std::task::Waker::wake);
        if auth_changed {
            self.shared.listeners.wake();
        }
    }

    /// Makes all applied entries durable and returns the last position. [`Reader::flush`] does the same from another
    /// thread.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails.
    pub fn flush(&self) -> Result<Option<Applied>, Error> {
        self.reader().flush()
    }

    /// Hash of everything that clients can read: retained history, leases and revisions. It is equal on all members
    /// that applied the same entries, regardless of the progress of compaction. It reads the whole store.
    ///
    /// # Errors
    /// [`Error::Storage`] when the backend fails.
    pub fn state_hash(&self) -> Result<u64, Error> {
        hash::state(&self.shared).map(|(hash, _)| hash)
    }
}

fn incomplete_response(why: &str) -> Error {
    Error::Storage(format!("the request was carried out, but its response cannot be read: {why}"))
}

/// The first key that a command looks up.
fn first_key(command: &Command) -> Option<&[u8]> {
    match command.plain() {
        Command::Put(put) => Some(&put.key),
        Command::DeleteRange(delete) => Some(&delete.range.start),
        Command::Txn(txn) => txn.compares.first().map(|compare| &compare.range.start[..]),
        _ => None,
    }
}

/// The writer also reads its own uncommitted records.
impl RecordSource for Engine {
    fn record(&self, at: Revision) -> Result<Option<Bytes>, Error> {
        match self.pending.binary_search_by_key(&at, |(at, _)| *at) {
            Ok(index) => Ok(Some(self.pending[index].1.clone())),
            Err(_) => self.shared.record(at),
        }
    }

    fn records(&self, at: &[Revision]) -> Result<Vec<Option<Bytes>>, Error> {
        if self.pending.is_empty() {
            return self.shared.records(at);
        }
        at.iter().map(|&at| self.record(at)).collect()
    }
}
