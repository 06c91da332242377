//! The newest write of a key, stored in a leaf of the index. The writer changes it in place while others read.
//!
//! A reader has a published state with a revision and must not see later writes. The protocol needs no lock and no
//! retry:
//!
//! - The writer first adds the current write to the older ones, then stores the new `main` revision, then the other
//!   fields.
//! - A reader first reads the other fields, then `main`. If `main` is not later than the reader's revision, the other
//!   fields are not later either, because a later `main` is always stored first. Otherwise the reader finds its write
//!   among the older ones.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::older::{ArrayHeader, OlderVersions};
use super::{Change, Entry, PreviousVersion, Version, WriteInfo, Written};
use crate::Revision;
use crate::sync::{AtomicI64, AtomicPtr, AtomicValues, fence};

/// The newest write. `create` is 0 for a tombstone.
#[derive(Default)]
pub(crate) struct NewestVersion {
    main: AtomicI64,
    /// Create revision, version, lease, and a combined number: the sub revision in the low 32 bits and the size of the
    /// value in the high 32 bits.
    info: AtomicValues<4>,
    older: AtomicPtr<ArrayHeader>,
}

impl NewestVersion {
    /// Returns the history as it was at `revision`.
    #[inline]
    pub fn read(&self, revision: i64) -> Entry<'_> {
        let [create, version, lease, tail] = self.info.load();
        fence(Acquire);
        let main = self.main.load(Relaxed);
        if main > revision {
            return self.read_older(revision);
        }
        let newest = Version { at: Revision { main, sub: tail as u32 }, tombstone: create == 0 };
        let info = WriteInfo { create, version, lease, length: (tail as u64 >> 32) as u32 };
        Entry::new(newest, Some(info), self.older())
    }

    /// Returns the history when the newest write is later than `revision`.
    #[cold]
    fn read_older(&self, revision: i64) -> Entry<'_> {
        // This makes the older writes visible that were stored before `main`.
        fence(Acquire);
        let older = self.older();
        let newest = older.and_then(|older| older.last(|at| at.main <= revision));
        match newest {
            Some(newest) => Entry::new(newest, None, older),
            None => Entry::default(),
        }
    }

    /// The array of older writes.
    pub fn older(&self) -> Option<OlderVersions> {
        OlderVersions::from_raw(self.older.load(Acquire))
    }

    /// Copies the write for another leaf. Both share the older writes. Only the writer calls this.
    pub fn copy(&self) -> NewestVersion {
        NewestVersion {
            main: AtomicI64::new(self.main.load(Relaxed)),
            info: AtomicValues::new(self.info.load()),
            older: AtomicPtr::new(self.older.load(Relaxed)),
        }
    }

    /// Adds a write. Only the writer calls this. `state` is the first state that contains the leaf. Returns the array
    /// of older writes if it was replaced.
    pub fn write(&self, change: Change, state: u64) -> (Written, Option<OlderVersions>) {
        let now = self.read(i64::MAX);
        let before = now.is_live().then(|| PreviousVersion { at: now.newest().at, lease: now.lease });
        let mut replaced = None;
        if now.newest().at.main != 0
            && let Some(grown) = OlderVersions::grow(now.older, now.newest(), state)
        {
            replaced = now.older;
            self.older.store(OlderVersions::into_raw(Some(grown)), Release);
        }
        let (at, create, version, lease, length) = match change {
            Change::Put { at, lease, length } if before.is_some() => (at, now.create, now.version + 1, lease, length),
            Change::Put { at, lease, length } => (at, at.main, 1, lease, length),
            Change::Delete { at } => (at, 0, 0, 0, 0),
            Change::Load { at, create, version, lease, length } => (at, create, version, lease, length),
        };
        fence(Release);
        self.main.store(at.main, Relaxed);
        fence(Release);
        let tail = u64::from(at.sub) | u64::from(length) << 32;
        self.info.store([create, version, lease, tail.cast_signed()]);
        (Written { create, version, before }, replaced)
    }

    /// Drops the oldest writes and retains `left` of the older ones. Returns the replaced array. Only the writer calls
    /// this, for a leaf of the unpublished state `state`.
    pub fn forget(&self, left: usize, state: u64) -> Option<OlderVersions> {
        let entry = self.read(i64::MAX);
        let older = entry.older?;
        let all = entry.versions() - 1;
        let trimmed = (left > 0).then(|| older.copy(all - left, all, state));
        self.older.store(OlderVersions::into_raw(trimmed), Release);
        Some(older)
    }
}
