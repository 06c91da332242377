//! The index entry of a key: its newest write ([`NewestVersion`]) and the revisions of older writes
//! ([`OlderVersions`]).
//!
//! The writer changes both in place while readers use them. A reader gets an [`Entry`]: the history of the key up to
//! the reader's revision.

mod newest;
mod older;

use std::marker::PhantomData;
use std::ops::Deref;

use crate::Revision;
pub(crate) use newest::NewestVersion;
#[cfg(test)]
pub(crate) use older::ALIVE;
pub(crate) use older::OlderVersions;

/// A write to add to the index.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Put {
        at: Revision,
        lease: i64,
        /// Size of the value in bytes.
        length: u32,
    },
    Delete {
        at: Revision,
    },
    /// A write that is loaded from the backend, with its metadata. `create` is 0 for a tombstone.
    Load {
        at: Revision,
        create: i64,
        version: i64,
        lease: i64,
        length: u32,
    },
}

impl Change {
    /// Revision of the write.
    pub fn at(self) -> Revision {
        match self {
            Change::Put { at, .. } | Change::Delete { at } | Change::Load { at, .. } => at,
        }
    }
}

/// The live version that a write replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreviousVersion {
    pub at: Revision,
    pub lease: i64,
}

/// The result of a write for its key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    pub create: i64,
    pub version: i64,
    pub before: Option<PreviousVersion>,
}

/// Metadata of a write. All fields are 0 for a tombstone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteInfo {
    pub create: i64,
    pub version: i64,
    pub lease: i64,
    /// Size of the value in bytes.
    pub length: u32,
}

/// The history of a key up to a revision.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    newest: Version,
    info: WriteInfo,
    /// Whether `info` is known. It is not if the write was replaced after the reader's revision.
    has_info: bool,
    /// Writes before the newest one. The array may also contain later writes.
    older: Option<OlderVersions>,
    _index: PhantomData<&'a NewestVersion>,
}

/// One write of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub at: Revision,
    pub tombstone: bool,
}

impl Default for Entry<'_> {
    /// The entry of a key that never existed.
    fn default() -> Self {
        Entry::new(Version { at: Revision::default(), tombstone: true }, Some(WriteInfo::default()), None)
    }
}

impl Deref for Entry<'_> {
    type Target = WriteInfo;

    fn deref(&self) -> &WriteInfo {
        &self.info
    }
}

impl<'a> Entry<'a> {
    fn new(newest: Version, info: Option<WriteInfo>, older: Option<OlderVersions>) -> Self {
        let has_info = info.is_some();
        let info = info.unwrap_or_default();
        Entry { newest, info, has_info, older, _index: PhantomData }
    }

    /// Whether the metadata of the write at `at` is known.
    pub fn has_info_of(self, at: Revision) -> bool {
        self.has_info && self.newest.at == at
    }

    /// The newest write.
    pub fn newest(self) -> Version {
        self.newest
    }

    pub fn is_live(self) -> bool {
        !self.newest.tombstone
    }

    /// Number of writes that a compaction can drop.
    pub fn garbage(self) -> u64 {
        self.versions() as u64 - u64::from(self.is_live())
    }

    /// Number of retained writes.
    pub fn versions(self) -> usize {
        1 + self.older.map_or(0, |older| older.partition(|at| at < self.newest.at))
    }

    /// The write at an index, oldest first.
    fn version(self, index: usize) -> Version {
        // The array may contain the newest write and later ones after the older writes.
        let older = self.older.and_then(|older| older.get(index));
        older.filter(|version| version.at < self.newest.at).unwrap_or(self.newest)
    }

    /// Number of writes up to and including `revision`.
    fn upto(self, revision: i64) -> usize {
        match self.older {
            _ if self.newest.at.main <= revision => self.versions(),
            Some(older) => older.partition(|at| at.main <= revision),
            None => 0,
        }
    }

    /// Revision of the write that is visible at `revision`; `None` if the key did not exist.
    pub fn visible(self, revision: i64) -> Option<Revision> {
        let version = match self.newest.at.main <= revision {
            true => self.newest,
            false => self.older?.last(|at| at.main <= revision)?,
        };
        (!version.tombstone).then_some(version.at)
    }

    /// Number of the oldest writes that a compaction at `revision` can drop: all writes before the visible one, and the
    /// visible one if it is a tombstone. All writes of `revision` itself are retained, because a watch may start there.
    pub fn dead(self, revision: i64) -> usize {
        let Some(last) = self.upto(revision).checked_sub(1) else { return 0 };
        let version = self.version(last);
        if version.at.main == revision {
            return self.upto(revision - 1);
        }
        last + usize::from(version.tombstone)
    }

    /// Whether a compaction at `revision` can drop any write.
    pub fn has_dead(self, revision: i64) -> bool {
        (self.older.is_some() || !self.is_live()) && self.dead(revision) > 0
    }

    /// The `count` oldest writes.
    pub fn oldest(self, count: usize) -> impl Iterator<Item = Version> + 'a {
        (0..count).map(move |index| self.version(index))
    }

    /// The writes that a compaction at `revision` retains, oldest first.
    pub fn kept(self, revision: i64) -> impl Iterator<Item = Version> + 'a {
        (self.dead(revision)..self.versions()).map(move |index| self.version(index))
    }

    /// Whether a compaction at `revision` retains the write at `at`.
    pub fn keeps(self, at: Revision, revision: i64) -> bool {
        self.kept(revision).map(|version| version.at).take_while(|kept| *kept <= at).any(|kept| kept == at)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn at(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    /// The history of one key outside of the tree.
    #[derive(Default)]
    struct Own(NewestVersion);

    impl Drop for Own {
        fn drop(&mut self) {
            free(self.0.older());
        }
    }

    fn free(older: Option<OlderVersions>) {
        if let Some(older) = older {
            // SAFETY: the array was replaced or its key was dropped, and no entry uses it afterwards.
            unsafe { older.free() };
        }
    }

    impl Own {
        fn write(&self, change: Change) -> Written {
            let (written, replaced) = self.0.write(change, 0);
            free(replaced);
            written
        }

        fn is(&self) -> Entry<'_> {
            self.0.read(i64::MAX)
        }

        fn trim(&self, revision: i64, dropped: &mut Vec<Revision>) -> bool {
            let dead = self.is().dead(revision);
            let versions = self.is().versions();
            dropped.extend((0..dead).map(|index| self.is().version(index).at));
            if dead > 0 && dead < versions {
                free(self.0.forget(versions - 1 - dead, 0));
            }
            dead == versions
        }
    }

    fn entry() -> Own {
        let entry = Own::default();
        entry.write(Change::Put { at: at(2), lease: 0, length: 1 });
        entry.write(Change::Put { at: at(4), lease: 9, length: 1 });
        entry.write(Change::Delete { at: at(6) });
        entry.write(Change::Put { at: at(8), lease: 0, length: 1 });
        entry
    }

    #[test]
    fn generations() {
        let entry = Own::default();
        let first = entry.write(Change::Put { at: at(2), lease: 0, length: 1 });
        assert_eq!((first.create, first.version, first.before), (2, 1, None));
        let second = entry.write(Change::Put { at: at(3), lease: 5, length: 1 });
        assert_eq!((second.create, second.version), (2, 2));
        assert_eq!(second.before, Some(PreviousVersion { at: at(2), lease: 0 }));
        let gone = entry.write(Change::Delete { at: at(4) });
        assert_eq!(gone.before, Some(PreviousVersion { at: at(3), lease: 5 }));
        assert!(!entry.is().is_live());
        let again = entry.write(Change::Put { at: at(5), lease: 0, length: 1 });
        assert_eq!((again.create, again.version, again.before), (5, 1, None));
    }

    #[test]
    fn every_revision_sees_its_version() {
        let seen: Vec<_> = (1..=9).map(|revision| entry().is().visible(revision).map_or(0, |at| at.main)).collect();
        assert_eq!(seen, [0, 2, 2, 4, 4, 0, 0, 8, 8]);
    }

    #[test]
    fn readers_do_not_see_later_writes() {
        let entry = entry();
        let copy = entry.0.copy();
        // The copy uses the same first array, like a replaced leaf of the tree.
        let mut arrays = Vec::new();
        for main in 9..30 {
            arrays.extend(entry.0.write(Change::Put { at: at(main), lease: 0, length: 1 }, 0).1);
            for seen in [entry.0.read(8), copy.read(8), copy.read(main)] {
                assert_eq!((seen.versions(), seen.newest().at, seen.garbage()), (4, at(8), 3));
                assert_eq!(seen.visible(100), Some(at(8)));
                assert_eq!((seen.visible(6), seen.visible(5)), (None, Some(at(4))));
                assert_eq!(seen.kept(4).count(), 3);
            }
            assert_eq!((entry.0.read(8).has_info_of(at(8)), copy.read(8).has_info_of(at(8))), (false, true));
            assert_eq!(entry.is().versions(), main as usize - 4);
        }
        assert!(arrays.len() > 1);
        arrays.into_iter().for_each(|array| free(Some(array)));
    }

    #[test]
    fn trimming_keeps_every_write_of_the_compacted_revision() {
        let entry = Own::default();
        for (main, sub) in [(2, 0), (4, 0), (4, 1), (5, 0)] {
            entry.write(Change::Put { at: Revision { main, sub }, lease: 0, length: 1 });
        }
        let mut dropped = Vec::new();
        assert!(!entry.trim(4, &mut dropped));
        assert_eq!(dropped, [at(2)]);
        assert!(!entry.trim(5, &mut dropped));
        assert_eq!(dropped, [at(2), at(4), Revision { main: 4, sub: 1 }]);
    }

    #[test]
    fn trimming_keeps_the_version_visible_at_the_compacted_revision() {
        for (revision, dropped_mains, empty) in [
            (1, vec![], false),
            (2, vec![], false),
            (4, vec![2], false),
            (5, vec![2], false),
            (6, vec![2, 4], false),
            (7, vec![2, 4, 6], false),
            (9, vec![2, 4, 6], false),
        ] {
            let entry = entry();
            let mut dropped = Vec::new();
            assert_eq!(entry.is().has_dead(revision), !dropped_mains.is_empty());
            assert_eq!(entry.trim(revision, &mut dropped), empty);
            assert_eq!(dropped.iter().map(|at| at.main).collect::<Vec<_>>(), dropped_mains, "at {revision}");
            assert_eq!(entry.is().versions(), 4 - dropped_mains.len());
            assert_eq!(entry.is().visible(9), Some(at(8)));
        }
        let deleted = entry();
        deleted.write(Change::Delete { at: at(10) });
        let mut dropped = Vec::new();
        assert!(!deleted.trim(10, &mut dropped), "a watch may start at the tombstone");
        assert!(deleted.trim(11, &mut dropped));
        assert_eq!(dropped.len(), 5);
    }
}
