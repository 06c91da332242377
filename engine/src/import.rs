//! Creates a state with the revisions of another store in an empty backend.
//!
//! The input is not trusted. An impossible history is refused with the record that shows the problem.

use std::sync::Arc;

use bytes::Bytes;

use crate::auth::Auth;
use crate::backend::{Backend, Batch, Space};
use crate::history::Change;
use crate::lease::{LeaseTime, MAX_LEASE_TTL};
use crate::read::export::Write;
use crate::record::Record;
use crate::stored_state::{FORMAT, FORMAT_VERSION, STATE, State, meta_key};
use crate::tree::Tree;
use crate::{Alarm, Applied, Engine, Error, Revision, auth, lease};

/// Maximum size in bytes and maximum number of records of one batch.
const BATCH_BYTES: usize = 4 << 20;
const BATCH_RECORDS: usize = 4096;

/// Name of the metadata that contains the digest of the imported data.
const DIGEST: &str = "imported";

/// Receives all writes in order of their revisions, then the other data, then [`Importer::finish`]. The backend has no
/// valid state before `finish` returns. All keys are in memory, as in a running store.
pub struct Importer {
    backend: Arc<dyn Backend>,
    /// The history is incomplete up to this revision; -1 if it is complete.
    compacted: i64,
    tree: Tree,
    last: Revision,
    writes: u64,
    batch: Batch,
    bytes: usize,
    /// CRC-32 of all data written to the backend.
    digest: crc32fast::Hasher,
}

impl Importer {
    /// Starts an import into an empty backend. Up to revision `compacted` (0: none) only the visible writes are
    /// required.
    ///
    /// # Errors
    /// [`Error::Import`] when the backend is not empty; [`Error::Storage`].
    pub fn new(backend: Arc<dyn Backend>, compacted: i64) -> Result<Importer, Error> {
        for space in Space::ALL {
            let mut empty = true;
            backend.scan(space, &[], None, &mut |_, _| {
                empty = false;
                Ok(false)
            })?;
            if !empty {
                return Err(Error::Import("there is a state already".to_owned()));
            }
        }
        let compacted = if compacted > 0 { compacted } else { -1 };
        let tree = Tree::default();
        let last = Revision { main: 1, sub: 0 };
        let batch = Batch::default();
        let digest = crc32fast::Hasher::new();
        Ok(Importer { backend, compacted, tree, last, writes: 0, batch, bytes: 0, digest })
    }

    /// Adds the next write.
    ///
    /// # Errors
    /// [`Error::Import`] for a write that cannot follow the previous ones; [`Error::Storage`].
    pub fn write(&mut self, write: &Write) -> Result<(), Error> {
        let invalid = |reason: String| {
            let Revision { main, sub } = write.at;
            Err(Error::Import(format!("revision {main}, write {sub} (key \"{}\"): {reason}", write.key.escape_ascii())))
        };
        if let Err(reason) = self.check_order(write.at) {
            return invalid(reason);
        }
        if write.key.is_empty() {
            return invalid("it has no key".to_owned());
        }
        let Write { at, create_revision, version, lease, .. } = *write;
        let change = match write.tombstone {
            true => Change::Load { at, create: 0, version: 0, lease: 0, length: 0 },
            false => Change::Load { at, create: create_revision, version, lease, length: write.value.len() as u32 },
        };
        // The state of the key before the write. It is always known after the compacted revision.
        let entry = self.tree.get(write.key).map(|entry| (entry.is_live(), entry.create, entry.version));
        let known = at.main > self.compacted || entry.is_some();
        let lived = entry.filter(|(live, ..)| *live);
        let wanted = match (write.tombstone, lived) {
            (true, None) if known => return invalid("it deletes a key that does not exist".to_owned()),
            (true, _) => None,
            (false, Some((_, create, version))) => Some((create, version + 1)),
            (false, None) if known => Some((at.main, 1)),
            (false, None) => None,
        };
        if !write.tombstone {
            if !(1..=at.main).contains(&create_revision) || version < 1 {
                return invalid(format!("created at {create_revision} and version {version} cannot be"));
            }
            if let Some((create, expected)) = wanted.filter(|wanted| *wanted != (create_revision, version)) {
                return invalid(format!(
                    "it was created at {create_revision} and is version {version}, and should be {create} and {expected}"
                ));
            }
        }
        let previous = self.tree.write(write.key, change).before.map(|before| before.at);
        let record = Record {
            create: if write.tombstone { 0 } else { create_revision },
            version: if write.tombstone { 0 } else { version },
            lease: if write.tombstone { 0 } else { lease },
            previous,
            key: write.key,
            value: if write.tombstone { &[] } else { write.value },
        };
        let record = record.encode();
        self.bytes += record.len();
        self.batch.put(Space::Revisions, &at.to_bytes(), record);
        self.last = at;
        self.writes += 1;
        self.write_batch(BATCH_BYTES, BATCH_RECORDS)
    }

    /// Checks the revision of the next write. The error has the reason.
    fn check_order(&self, at: Revision) -> Result<(), String> {
        let first = self.writes == 0;
        let last = self.last;
        if at.main < 2 || (!first && at <= last) {
            return Err(format!("it does not follow revision {}, write {}", last.main, last.sub));
        }
        if at.main <= self.compacted {
            return Ok(());
        }
        // The history after the compacted revision has no gaps.
        let (next, due) = match last.main < self.compacted {
            true => (self.compacted + 1, 0),
            false if at.main == last.main => (last.main, last.sub + 1),
            false => (last.main + 1, 0),
        };
        match at.main == next && at.sub == due {
            true => Ok(()),
            false => Err(format!("revision {next}, write {due} is missing before it")),
        }
    }

    /// Adds a lease.
    ///
    /// # Errors
    /// [`Error::Import`] for the id 0 or an impossible TTL; [`Error::Storage`].
    pub fn lease(&mut self, lease: LeaseTime) -> Result<(), Error> {
        let LeaseTime { id, ttl, remaining } = lease;
        if id == 0 || ttl > MAX_LEASE_TTL || remaining > ttl.max(0) || remaining < 0 {
            return Err(Error::Import(format!("lease {id:x}: {ttl} s granted and {remaining} s left cannot be")));
        }
        self.batch.put(Space::Leases, &id.to_be_bytes(), lease::encode(ttl, remaining));
        self.write_batch(BATCH_BYTES, BATCH_RECORDS)
    }

    /// Adds an active alarm.
    pub fn alarm(&mut self, alarm: Alarm) {
        self.batch.put(Space::Meta, &alarm.to_key(), Bytes::new());
    }

    /// Sets the users and roles. The last call wins.
    pub fn auth(&mut self, auth: &Auth) {
        auth::store_all(auth, &mut self.batch);
    }

    /// Revision of the newest write; 1 if there is none.
    pub fn revision(&self) -> i64 {
        self.last.main
    }

    /// Number of writes added.
    pub fn writes(&self) -> u64 {
        self.writes
    }

    fn write_batch(&mut self, bytes: usize, records: usize) -> Result<(), Error> {
        if self.bytes >= bytes || self.batch.changes.len() >= records {
            self.bytes = 0;
            for change in &self.batch.changes {
                self.digest.update(&change.key);
                self.digest.update(change.value.as_deref().unwrap_or_default());
            }
            self.backend.write(std::mem::take(&mut self.batch))?;
        }
        Ok(())
    }

    /// Completes the state with its revision, position and metadata, and makes it durable. `revision` can be greater
    /// than that of the newest write only if everything up to it is compacted.
    ///
    /// # Errors
    /// [`Error::Import`] for a revision or compaction that does not match the writes; [`Error::Storage`].
    pub fn finish(
        mut self,
        revision: i64,
        compacted: i64,
        applied: Applied,
        meta: &[(&'static str, Bytes)],
    ) -> Result<(), Error> {
        let compacted = if compacted > 0 { compacted } else { -1 };
        let last = self.last.main;
        let fits = revision == last || (revision > last && compacted == revision);
        if !fits || compacted > revision || compacted < self.compacted {
            return Err(Error::Import(format!(
                "revision {revision}, compacted at {compacted}, does not fit a newest write at {last}"
            )));
        }
        self.write_batch(0, 0)?;
        self.digest.update(&revision.to_le_bytes());
        self.digest.update(&compacted.to_le_bytes());
        // The digest contains the revision, so two snapshots of one store always have different digests.
        let digest = u64::from(self.digest.finalize()) << 32 | u64::from(revision as u32);
        let mut batch = Batch::default();
        batch.put(Space::Meta, &meta_key(DIGEST), Bytes::copy_from_slice(&digest.to_le_bytes()));
        batch.put(Space::Meta, FORMAT, Bytes::from_static(FORMAT_VERSION));
        batch.put(Space::Meta, STATE, State { applied: Some(applied), revision, compacted }.encode());
        for (name, blob) in meta {
            batch.put(Space::Meta, &meta_key(name), blob.clone());
        }
        self.backend.write(batch)?;
        self.backend.flush()
    }
}

impl Engine {
    /// Digest of the data that an [`Importer`] created this state from. Equal data has equal digests. `None` for a
    /// state that was not imported, or that was imported by a version without digests.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn imported(&self) -> Result<Option<u64>, Error> {
        let Some(blob) = self.meta(DIGEST)? else { return Ok(None) };
        let digest = blob[..].try_into().map(u64::from_le_bytes);
        digest.map(Some).map_err(|_| Error::Storage("the digest of what was imported is corrupted".to_owned()))
    }
}
