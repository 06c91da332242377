//! The keys of a snapshot at its last revision, and a copy of them with other values. Only the keys are in memory.

use std::collections::HashMap;
use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result};
use bytes::Bytes;
use kelson_bolt::schema::{self, At, KeyValue, Parts, Saver};
use kelson_bolt::{Db, Writer};

/// A snapshot without its history. All methods block.
pub struct LatestKeys {
    db: Db,
    parts: Parts,
    /// The last write of each key that exists.
    writes: HashMap<Box<[u8]>, At>,
    revision: i64,
}

impl LatestKeys {
    /// Reads all writes once.
    pub fn index(db: Db) -> Result<LatestKeys> {
        let parts = schema::parts(&db)?;
        let mut writes = HashMap::new();
        let mut revision = parts.compacted().max(1);
        schema::writes(&db, |at, pair| {
            revision = revision.max(at.main);
            // etcd's restore writes an empty key to raise the revision.
            if at.tombstone || pair.key.is_empty() {
                writes.remove(pair.key);
            } else {
                writes.insert(Box::from(pair.key), at);
            }
            anyhow::Ok(())
        })?;
        Ok(LatestKeys { db, parts, writes, revision })
    }

    /// Makes copies name no release. etcd refuses the file of a later one, and takes such a file for one of 3.5.
    #[must_use]
    pub fn for_any_release(mut self) -> LatestKeys {
        self.parts.cluster_version.clear();
        self.parts.storage_version.clear();
        self.parts.members.clear();
        self
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.writes.contains_key(key)
    }

    /// Whether the store had the alarm CORRUPT.
    pub fn is_corrupt(&self) -> bool {
        const CORRUPT: u64 = 2;
        self.parts.alarms.iter().any(|alarm| alarm.kind == CORRUPT)
    }

    /// Visits each key once, in the order of the revisions.
    pub fn visit(&self, mut visit: impl FnMut(At, KeyValue<'_>) -> Result<()>) -> Result<()> {
        schema::writes(
            &self.db,
            |at, pair| if self.writes.get(pair.key) == Some(&at) { visit(at, pair) } else { Ok(()) },
        )
    }

    /// Writes the pages of a compacted snapshot to an unnamed file in `folder`. `convert` gets each key with its value,
    /// and returns the new value, or `None` to leave the key out. The keys of `added` must be new.
    ///
    /// Revisions and leases stay. Alarms, users and roles belong to the earlier store, and do not.
    pub fn copy(
        &self,
        folder: &Path,
        mut convert: impl FnMut(&[u8], &[u8]) -> Result<Option<Bytes>>,
        added: &[(&[u8], &[u8])],
    ) -> Result<File> {
        let file = tempfile::tempfile_in(folder).with_context(|| format!("cannot write in {}", folder.display()))?;
        let last = self.revision.checked_add(i64::from(!added.is_empty())).context("the revision is too large")?;
        let parts = Parts {
            alarms: Vec::new(),
            auth_enabled: false,
            users: Vec::new(),
            roles: Vec::new(),
            scheduled_compact: last,
            finished_compact: last,
            ..self.parts.clone()
        };
        let mut saver = Saver::new(Writer::new(file, folder.join("snapshot"))?, parts)?;

        self.visit(|at, pair| match convert(pair.key, pair.value)? {
            Some(value) => Ok(saver.write(at, &KeyValue { value: &value, ..pair })?),
            None => Ok(()),
        })?;
        for (sub, &(key, value)) in (0..).zip(added) {
            let pair = KeyValue { key, value, create_revision: last, mod_revision: last, version: 1, lease: 0 };
            saver.write(At { main: last, sub, tombstone: false }, &pair)?;
        }
        schema::leases(&self.db, |lease| saver.lease(&lease))?;
        Ok(saver.finish()?.0)
    }
}
