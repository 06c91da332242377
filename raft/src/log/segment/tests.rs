//! Compares the log on disk with a log in memory, also after power cuts.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use proptest::prelude::*;

use super::*;
use crate::log::{disk::Record, memory::Content};

#[derive(Clone, Debug)]
enum Step {
    Put(Vec<usize>),
    Truncate(u64),
    Purge(u64),
    Note(u8),
    Compact,
    Reopen,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => prop::collection::vec(prop_oneof![0..600_usize, 4_000..30_000_usize], 1..4).prop_map(Step::Put),
        1 => (0..4_u64).prop_map(Step::Truncate),
        2 => (0..6_u64).prop_map(Step::Purge),
        1 => any::<u8>().prop_map(Step::Note),
        1 => Just(Step::Compact),
        1 => Just(Step::Reopen),
    ];
    prop::collection::vec(step, 1..40)
}

fn record(index: u64, seed: usize, length: usize) -> Vec<u8> {
    (0..length).map(|at| (at * 7 + seed * 31 + index as usize) as u8).collect()
}

fn halves(mut record: Vec<u8>) -> Record {
    let payload = record.split_off(record.len() / 2);
    Record { head: record, payload: payload.into() }
}

/// A log in a directory, and its model.
struct Pair {
    disk: SegmentDisk,
    model: Content,
    next: u64,
    first: u64,
}

impl Pair {
    fn new(dir: &Path) -> Pair {
        Pair { disk: SegmentDisk::open(dir).unwrap().with_fsync(false), model: Content::default(), next: 1, first: 1 }
    }

    fn write(&mut self, changes: &[LogChange], sync: bool) {
        self.disk.write(changes, sync).unwrap();
        changes.iter().for_each(|change| self.model.apply(change));
    }

    fn step(&mut self, step: &Step, seed: usize, dir: &Path) {
        match step {
            Step::Put(lengths) => {
                let puts: Vec<_> = (self.next..)
                    .zip(lengths)
                    .map(|(index, length)| LogChange::Put { index, record: halves(record(index, seed, *length)) })
                    .collect();
                self.next += puts.len() as u64;
                self.write(&puts, true);
            }
            Step::Truncate(back) => {
                self.next = self.next.saturating_sub(*back).max(self.first);
                self.write(&[LogChange::Truncate { from: self.next }], true);
            }
            Step::Purge(count) => {
                let upto = (self.first + count).min(self.next) - 1;
                self.first = upto + 1;
                let note = LogChange::Meta { name: Meta::Purged, record: upto.to_le_bytes().to_vec() };
                self.write(&[LogChange::Purge { upto }, note], false);
            }
            Step::Note(byte) => {
                self.write(&[LogChange::Meta { name: Meta::Vote, record: vec![*byte; 17] }], true);
            }
            Step::Compact => self.disk.compact().unwrap(),
            Step::Reopen => {
                // Flushes changes that wait for the next write, because the model does not know of them.
                self.write(&[LogChange::Meta { name: Meta::Committed, record: vec![1] }], true);
                self.disk = SegmentDisk::open(&dir.join("none")).unwrap();
                self.disk = SegmentDisk::open(dir).unwrap().with_fsync(false);
            }
        }
    }
}

fn content(disk: &SegmentDisk) -> Content {
    let mut content = Content::default();
    for name in METAS {
        if let Some(record) = disk.meta(name).unwrap() {
            content.apply(&LogChange::Meta { name, record: record.to_vec() });
        }
    }
    for (index, record) in disk.read(0..u64::MAX, usize::MAX).unwrap() {
        content.apply(&LogChange::Put { index, record: record.into() });
    }
    content
}

/// Copies the files of a log. Starts again if a spare file was renamed meanwhile.
fn copy(from: &Path, to: &Path) {
    let mut copied = Vec::new();
    while let Err(error) = copy_once(from, to, &mut copied) {
        assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");
        copied.drain(..).for_each(|file| fs::remove_file(file).unwrap());
    }
}

fn copy_once(from: &Path, to: &Path, copied: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            let file = to.join(entry.file_name());
            fs::copy(entry.path(), &file)?;
            copied.push(file);
        }
    }
    Ok(())
}

/// Files of a log: name, number in the content, and content.
type Image = Vec<(OsString, u64, Vec<u8>)>;

/// Reads the files of a log. Starts again if a spare file was renamed meanwhile.
fn image(dir: &Path) -> Image {
    loop {
        let read = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let file = entry.metadata()?;
            if !file.is_file() {
                return Ok(None);
            }
            Ok(Some((entry.file_name(), file.ino(), fs::read(entry.path())?)))
        };
        let all: io::Result<Vec<_>> = fs::read_dir(dir).unwrap().map(read).collect();
        match all {
            Ok(all) => return all.into_iter().flatten().collect(),
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}"),
        }
    }
}

/// Fills `torn` with the state after a power cut between `before` and `after`. Each differing sector is old or new,
/// according to `arrived`. A renamed spare file has its old content. Obsolete files still exist, because they are
/// removed only after the sync.
fn tear(before: &Image, after: &Image, torn: &Path, arrived: &[bool]) {
    let mut number = 0;
    for (name, _, bytes) in before {
        fs::write(torn.join(name), bytes).unwrap();
    }
    for (name, file, bytes) in after {
        let was = before.iter().find(|(_, other, _)| other == file);
        if was.is_some_and(|(old, ..)| old != name && old != spare::SPARE) {
            continue;
        }
        let mut bytes = bytes.clone();
        let nothing = Vec::new();
        let old = was.map_or(&nothing, |(_, _, old)| old);
        for (at, sector) in bytes.chunks_mut(SECTOR).enumerate() {
            let old = old.get(at * SECTOR..).map_or(&[][..], |old| &old[..old.len().min(sector.len())]);
            let keeps = *sector == *old || arrived[number % arrived.len()];
            number += usize::from(*sector != *old);
            if !keeps {
                sector.fill(0);
                sector[..old.len()].copy_from_slice(old);
            }
        }
        fs::write(torn.join(name), bytes).unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, max_shrink_iters: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn it_is_what_a_log_in_memory_is(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let mut pair = Pair::new(dir.path());
        for (seed, step) in steps.iter().enumerate() {
            pair.step(step, seed, dir.path());
            prop_assert_eq!(&content(&pair.disk), &pair.model, "after {:?}", step);
        }
        let files = fs::read_dir(dir.path()).unwrap().count();
        prop_assert!(files <= pair.disk.shared.read().files.len() + 3, "{} files", files);
    }

    /// Two power cuts during the last write. All earlier writes survive, and the last one survives completely or not at
    /// all.
    #[test]
    fn a_power_cut_takes_the_write_under_way_or_nothing(
        steps in steps(),
        last in prop::collection::vec(0..3_000_usize, 1..3),
        arrived in prop::collection::vec(any::<bool>(), 1..12),
        arrived_again in prop::collection::vec(any::<bool>(), 1..4),
    ) {
        let [dir, torn, again] = std::array::from_fn(|_| tempfile::tempdir().unwrap());
        let mut pair = Pair::new(dir.path());
        for (seed, step) in steps.iter().enumerate() {
            pair.step(step, seed, dir.path());
        }
        pair.step(&Step::Note(7), 0, dir.path());
        // No file may be prepared meanwhile.
        let preparation = pair.disk.writer.lock().preparation.take();
        drop(preparation.and_then(Preallocation::end));
        let before = image(dir.path());
        let old = pair.model.clone();
        pair.step(&Step::Put(last), 1, dir.path());
        tear(&before, &image(dir.path()), torn.path(), &arrived);

        let disk = SegmentDisk::open(torn.path()).unwrap().with_fsync(false);
        let found = content(&disk);
        prop_assert!(found == old || found == pair.model, "torn: {:?} of {:?}", arrived, steps);
        // A shorter frame is written over the torn one, and is torn too.
        drop(disk);
        let mut short = Pair { disk: SegmentDisk::open(torn.path()).unwrap(), model: found.clone(), ..pair };
        let before = image(torn.path());
        short.write(&[LogChange::Meta { name: Meta::Vote, record: vec![3; 600] }], true);
        tear(&before, &image(torn.path()), again.path(), &arrived_again);
        let disk = SegmentDisk::open(again.path()).unwrap();
        prop_assert!([&found, &short.model].contains(&&content(&disk)));
    }

    /// A flipped bit is detected or has no effect.
    #[test]
    fn a_flipped_bit_is_refused_or_changes_nothing(
        steps in steps(), file in any::<prop::sample::Index>(), at in any::<prop::sample::Index>(), bit in 0..8_u32,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let mut pair = Pair::new(dir.path());
        for (seed, step) in steps.iter().enumerate() {
            pair.step(step, seed, dir.path());
        }
        pair.step(&Step::Note(7), 0, dir.path());
        let model = pair.model.clone();
        let files = pair.disk.shared.read().files.len();
        let number = pair.disk.shared.read().files[file.index(files)].number;
        drop(pair);
        let path = dir.path().join(spare::file_name(number));
        let mut bytes = fs::read(&path).unwrap();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        fs::write(&path, bytes).unwrap();
        match SegmentDisk::open(dir.path()) {
            Ok(disk) => prop_assert_eq!(content(&disk), model, "byte {} of {}", at, path.display()),
            Err(error) => prop_assert!(error.to_string().contains(&path.display().to_string()), "{}", error),
        }
    }
}

fn puts(range: std::ops::RangeInclusive<u64>, length: usize) -> Vec<LogChange> {
    range.map(|index| LogChange::Put { index, record: halves(record(index, 0, length)) }).collect()
}

#[test]
fn purged_files_are_used_again_and_few_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SegmentDisk::open(dir.path()).unwrap().with_fsync(false);
    let names = || {
        let names = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.collect::<Vec<_>>()
    };
    let mut most = 0;
    for index in 1..=2_000 {
        disk.write(&puts(index..=index, 2_000), true).unwrap();
        if index % 100 == 0 {
            disk.write(&[LogChange::Purge { upto: index - 20 }], false).unwrap();
        }
        if index > 1_000 {
            most = most.max(disk.size());
        }
    }
    assert!(most < 5 * LARGEST, "{most}");
    assert!(names().len() < 5, "{:?}", names());
    assert!(disk.writer.lock().number >= 10);
    drop(disk);
    let disk = SegmentDisk::open(dir.path()).unwrap();
    // The last purge was still waiting for the next write.
    assert_eq!(disk.bounds().unwrap(), Some((1_881, 2_000)));
    assert_eq!(disk.read(1_990..1_991, 1).unwrap(), [(1_990, record(1_990, 0, 2_000).into())]);
}

#[test]
fn a_missing_file_is_noticed_and_a_leftover_one_is_not_in_the_way() {
    let [dir, copied] = std::array::from_fn(|_| tempfile::tempdir().unwrap());
    let disk = SegmentDisk::open(dir.path()).unwrap();
    for index in 1..=60 {
        disk.write(&puts(index..=index, 3_000), true).unwrap();
    }
    let name = |number| dir.path().join(spare::file_name(number));
    assert!(name(1).exists() && name(3).exists());
    fs::copy(name(1), copied.path().join("first")).unwrap();
    copy(dir.path(), copied.path());
    fs::remove_file(copied.path().join(spare::file_name(2))).unwrap();
    // The log now starts after entry 1, as after a purge.
    let cut = SegmentDisk::open(copied.path()).unwrap();
    assert!(cut.bounds().unwrap().unwrap().0 > 1 && cut.meta(Meta::Purged).unwrap().is_none());
    drop(cut);

    disk.write(&[LogChange::Purge { upto: 59 }], false).unwrap();
    disk.write(&puts(61..=61, 10), true).unwrap();
    assert!(!name(1).exists() && !name(2).exists());
    drop(disk);
    fs::copy(copied.path().join("first"), name(1)).unwrap();
    let disk = SegmentDisk::open(dir.path()).unwrap();
    assert_eq!(disk.bounds().unwrap(), Some((60, 61)));
    assert!(!name(1).exists());
}

#[test]
fn a_defragmentation_can_end_after_the_removal_of_any_old_file() {
    let [dir, old] = std::array::from_fn(|_| tempfile::tempdir().unwrap());
    let disk = SegmentDisk::open(dir.path()).unwrap().with_fsync(false);
    (1..=60).for_each(|index| disk.write(&puts(index..=index, 3_000), true).unwrap());
    copy(dir.path(), old.path());
    let expected = content(&disk);
    let last = disk.writer.lock().number;
    disk.compact().unwrap();
    drop(disk);
    assert!(last >= 3, "{last} files");
    for removed in 0..=last {
        let crashed = tempfile::tempdir().unwrap();
        copy(dir.path(), crashed.path());
        for name in (removed + 1..=last).map(spare::file_name) {
            fs::copy(old.path().join(&name), crashed.path().join(&name)).unwrap();
        }
        assert_eq!(content(&SegmentDisk::open(crashed.path()).unwrap()), expected, "{removed} files are removed");
    }
}

#[test]
fn a_write_that_fails_is_the_last() {
    for direct in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let disk = SegmentDisk::open(dir.path()).unwrap();
        disk.write(&puts(1..=1, 10), true).unwrap();
        // A read-only file.
        let read_only = || File::open(dir.path().join(spare::file_name(1))).unwrap();
        {
            let mut writer = disk.writer.lock();
            writer.file = Arc::new(read_only());
            writer.direct = DirectFile::of(direct.then(|| (1, read_only())));
        }
        let error = disk.write(&puts(2..=2, 10), true).unwrap_err().to_string();
        assert!(error.contains(&dir.path().display().to_string()), "{error}");
        assert!(disk.write(&puts(2..=2, 10), true).unwrap_err().to_string().contains("failed before"));
        assert!(disk.compact().is_err());
        assert_eq!(content(&disk), content(&SegmentDisk::open(dir.path()).unwrap()));
    }
}

#[test]
fn a_file_that_is_linked_or_about_to_be_is_not_used_again() {
    const LENGTH: usize = 20_000;
    for is_linked in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let disk = SegmentDisk::open(dir.path()).unwrap();
        let append = |index| disk.write(&puts(index..=index, LENGTH), true).unwrap();
        (1..=60).for_each(append);
        let commands = Bytes::from(record(0, 0, LENGTH));
        assert!(disk.locate(61, &commands).is_none());
        let located = disk.locate(40, &commands).unwrap();
        let path = dir.path().join(spare::file_name(disk.shared.read().index.place(40).unwrap().file));
        let file = File::open(&path).unwrap();
        let before = fs::read(&path).unwrap();
        assert_eq!(before.len() as u64, LARGEST, "it has the size for a reuse");
        if is_linked {
            fs::hard_link(&path, dir.path().join("link")).unwrap();
            drop(located);
        }

        for index in 61..120 {
            disk.write(&[LogChange::Purge { upto: index - 30 }], false).unwrap();
            append(index);
        }
        let mut after = vec![0; before.len()];
        file.read_exact_at(&mut after, 0).unwrap();
        assert!(!path.exists() && after == before);
    }
}

#[test]
fn a_torn_frame_in_a_linked_file_is_dropped_without_a_change_of_that_file() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SegmentDisk::open(dir.path()).unwrap();
    (1..=2).for_each(|index| disk.write(&puts(index..=index, 2000), true).unwrap());
    let end = disk.writer.lock().end;
    drop(disk);
    let link = dir.path().join("link");
    fs::hard_link(dir.path().join(spare::file_name(1)), &link).unwrap();
    spare::open(&link).unwrap().write_all_at(&[0; SECTOR], end - 2 * SECTOR as u64).unwrap();
    let before = fs::read(&link).unwrap();

    for last in 1..=3 {
        let disk = SegmentDisk::open(dir.path()).unwrap();
        assert_eq!(disk.bounds().unwrap(), Some((1, last)));
        disk.write(&puts(last + 1..=last + 1, 100), true).unwrap();
    }
    assert!(fs::read(&link).unwrap() == before);
}
