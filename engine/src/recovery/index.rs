//! Builds the index from the records with a parallel merge sort.
//!
//! Records are stored by revision, so inserting them one by one would visit the leaves at random. Each thread instead
//! sorts ranges of revisions into runs, and then merges one range of keys from all runs into leaves.
//!
//! Invariant: with any number of threads, the index has the entries that inserts in the order of revisions give.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use super::run::{Run, RunWriter};
use crate::backend::Backend;
use crate::history::WriteInfo;
use crate::record::Record;
use crate::stored_state::State;
use crate::tree::{LeafBuilder, Subtree, Tree};
use crate::{Error, Revision};

/// Size of the store in bytes for each thread. A small store is loaded by the calling thread alone.
const BYTES_PER_THREAD: u64 = 8 << 20;
const MAX_THREADS: u64 = 8;
/// Ranges of revisions for each further thread, both before and after the compacted revision. Records are dense after
/// it, and spread in any way before it.
const RANGES_PER_THREAD: i64 = 32;

/// Number of threads that load a store of `bytes` bytes.
pub(super) fn thread_count(bytes: u64) -> usize {
    match (bytes / BYTES_PER_THREAD).min(MAX_THREADS) as usize {
        0 | 1 => 1,
        wanted => thread::available_parallelism().map_or(1, |cores| wanted.min(cores.get())),
    }
}

pub(super) fn load(backend: &dyn Backend, state: State, threads: usize) -> Result<Tree, Error> {
    let revisions = revision_splits(state, threads);
    let next = AtomicUsize::new(0);
    let mut runs = Vec::new();
    // After an error no thread takes a further range.
    let sort = |_| sort_ranges(backend, &revisions, &next).inspect_err(|_| next.store(revisions.len() + 1, Relaxed));
    for sorted in in_parallel(threads, &sort) {
        runs.extend(sorted?);
    }

    let mut samples: Vec<&[u8]> = runs.iter().flat_map(Run::samples).collect();
    samples.sort_unstable();
    let keys: Vec<&[u8]> =
        (1..threads).filter_map(|part| samples.get(samples.len() * part / threads).copied()).collect();
    let leaves = in_parallel(keys.len() + 1, &|part| merge(&runs, range(&keys, part)));
    Ok(Tree::from_leaves(leaves.into_iter().flatten().collect()))
}

/// The results of `work` for `0..count`. The calling thread does the first part, and each one that gets no thread.
fn in_parallel<T: Send>(count: usize, work: &(dyn Fn(usize) -> T + Sync)) -> Vec<T> {
    thread::scope(|scope| {
        let spawn = |part| thread::Builder::new().name("kelson-load".into()).spawn_scoped(scope, move || work(part));
        let others: Vec<_> = (1..count).map(spawn).collect();
        let mut results = vec![work(0)];
        results.extend(others.into_iter().zip(1..).map(|(spawned, part)| match spawned {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(part),
        }));
        results
    })
}

/// One of the ranges into which the ascending `splits` divide all keys: its start, and its exclusive end.
fn range(splits: &[impl AsRef<[u8]>], index: usize) -> (&[u8], Option<&[u8]>) {
    (splits[..index].last().map_or(&[], AsRef::as_ref), splits.get(index).map(AsRef::as_ref))
}

fn revision_splits(state: State, threads: usize) -> Vec<[u8; Revision::BYTES]> {
    let count = (threads as i64 - 1) * RANGES_PER_THREAD;
    let compacted = state.compacted.max(0);
    let divide = |from: i64, to: i64| (0..count).map(move |index| from + (to.max(from) - from) / count * index);
    let mains = divide(0, compacted).chain(divide(compacted, state.revision));
    let mut splits: Vec<_> = mains.map(|main| Revision { main, sub: 0 }.to_bytes()).collect();
    splits.dedup();
    splits
}

/// Sorts the ranges of revisions that this thread takes from `next`.
fn sort_ranges(backend: &dyn Backend, splits: &[[u8; Revision::BYTES]], next: &AtomicUsize) -> Result<Vec<Run>, Error> {
    let mut writer = RunWriter::default();
    for index in std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|index| *index <= splits.len()) {
        let (start, end) = range(splits, index);
        backend.scan_records(start, end, &mut |key, stored| {
            let at = Revision::from_bytes(key).filter(|at| at.main > 0);
            let at = at.ok_or_else(|| Error::Storage("the store is damaged: unreadable revision".into()))?;
            let Record { create, version, lease, key, value, .. } = Record::decode(stored.head())?;
            let length = (value.len() + stored.unread_bytes()) as u32;
            writer.push(key, at, WriteInfo { create, version, lease, length });
            Ok(true)
        })?;
    }
    Ok(writer.finish())
}

fn merge(runs: &[Run], (start, end): (&[u8], Option<&[u8]>)) -> Vec<Subtree> {
    let mut leaves = LeafBuilder::new(start);
    let mut cursors: BinaryHeap<_> = runs.iter().filter_map(|run| run.seek(start)).map(Box::new).map(Reverse).collect();
    while let Some(mut first) = cursors.peek_mut().filter(|first| end.is_none_or(|end| first.0.key[..] < *end)) {
        leaves.push(&first.0.key, first.0.change);
        if !first.0.advance() {
            PeekMut::pop(first);
        }
    }
    leaves.finish()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::backend::{Batch, MemoryBackend, Space};
    use crate::history::Change;
    use crate::tree::Span;

    /// Keys that repeat, are prefixes of each other, end with zeros, differ around the end of a digit, or fill a node.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let length = prop_oneof![60 => 0..3_usize, 40 => 6..9_usize, 1 => Just(40_000)];
        let part = (prop::sample::select(&[0, 1, 0xff][..]), length).prop_map(|(byte, length)| [byte].repeat(length));
        vec(part, 1..4).prop_map(|parts| [b"/".to_vec(), parts.concat()].concat())
    }

    fn assert_equal(loaded: &Tree, inserted: &Tree) {
        loaded.check_shape();
        assert_eq!(
            (loaded.summary().live, loaded.summary().garbage),
            (inserted.summary().live, inserted.summary().garbage)
        );
        inserted.visit(Span::Range(b"", None), &mut |key, expected| {
            let found = loaded.get(key).expect("the key");
            assert_eq!(*found, *expected);
            assert!(found.kept(0).eq(expected.kept(0)));
            assert_eq!(loaded.count(Span::Range(key, None), 150), inserted.count(Span::Range(key, None), 150));
            true
        });
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_loaded_index_equals_an_inserted_one_also_after_further_changes(
            writes in vec((key(), 0..4_i64, any::<Option<i64>>(), 0..200_u32), 0..400),
            later in vec(key(), 30),
            threads in 1..5_usize,
            compacted in -1..400_i64,
        ) {
            let mut inserted = Tree::default();
            let mut batch = Batch::default();
            let mut at = Revision { main: 2, sub: 0 };
            for (key, gap, lease, length) in &writes {
                at = Revision { main: at.main + gap, sub: if *gap == 0 { at.sub + 1 } else { 0 } };
                let change = lease.map_or(Change::Delete { at }, |lease| Change::Put { at, lease, length: *length });
                let crate::history::Written { create, version, .. } = inserted.write(key, change);
                let value = &vec![0; *length as usize];
                let record = Record { create, version, lease: lease.unwrap_or(0), previous: None, key, value };
                batch.put(Space::Revisions, &at.to_bytes(), record.encode());
            }
            let backend = MemoryBackend::new();
            backend.write(batch).unwrap();

            let mut loaded = load(&backend, State { applied: None, revision: at.main, compacted }, threads).unwrap();
            assert_eq!(loaded.summary(), inserted.summary());
            assert_equal(&loaded, &inserted);

            for tree in [&mut loaded, &mut inserted] {
                let _reader = tree.publish();
                for (key, main) in later.iter().zip(at.main + 1..) {
                    tree.write(key, Change::Put { at: Revision { main, sub: 0 }, lease: 0, length: 1 });
                }
                writes.iter().for_each(|(key, ..)| tree.trim(key, compacted, &mut Vec::new()));
            }
            assert_equal(&loaded, &inserted);
        }
    }

    #[test]
    fn a_damaged_record_in_any_range_fails_the_load() {
        for main in [0, 2, 500, 1000, 2000] {
            let mut batch = Batch::default();
            batch.put(Space::Revisions, &Revision { main, sub: 0 }.to_bytes(), "?".into());
            let backend = MemoryBackend::new();
            backend.write(batch).unwrap();
            assert!(load(&backend, State { applied: None, revision: 1000, compacted: 500 }, 3).is_err(), "{main}");
        }
    }
}
