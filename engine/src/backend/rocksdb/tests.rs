//! Tests of the database.

use super::*;

fn batch(pairs: &[(Space, &str, Option<&str>)]) -> Batch {
    let mut batch = Batch::default();
    for &(space, key, value) in pairs {
        match value {
            Some(value) => batch.put(space, key.as_bytes(), Bytes::copy_from_slice(value.as_bytes())),
            None => batch.delete(space, key.as_bytes()),
        }
    }
    batch
}

#[test]
fn writes_are_readable_and_survive_after_a_flush() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("deep/state");
    {
        let backend = Database::open(&path).unwrap();
        let first = [(Space::Meta, "m", Some("1")), (Space::Revisions, "a", Some("2"))];
        backend.write(batch(&first)).unwrap();
        backend.flush().unwrap();
        backend.write(batch(&[(Space::Revisions, "b", Some("3")), (Space::Meta, "m", None)])).unwrap();
        assert_eq!(backend.get(Space::Meta, b"m").unwrap(), None);
        let keys = ["b", "x", "a"].map(|key| SpaceKey::from_slice(key.as_bytes()));
        let found = backend.multi_get(Space::Revisions, &keys).unwrap();
        assert_eq!(found, [Some("3".into()), None, Some("2".into())]);
        backend.flush().unwrap();
        assert!(backend.size_bytes() > 0);
    }
    let backend = Database::open(&path).unwrap();
    let scan = |start: &[u8], end| {
        let mut seen = Vec::new();
        let visit = &mut |key: &[u8], _: &[u8]| {
            seen.push(key.to_vec());
            Ok(true)
        };
        backend.scan(Space::Revisions, start, end, visit).unwrap();
        seen
    };
    assert_eq!(scan(b"", None), [b"a", b"b"]);
    assert_eq!(scan(b"a", Some(b"b")), [b"a"]);
    assert_eq!(scan(b"aa", None), [b"b"]);
}

#[test]
fn small_and_large_batches_keep_their_order() {
    let dir = tempfile::tempdir().unwrap();
    let large = "x".repeat(MAX_BUFFERED_BYTES);
    let written = [("a", "1"), ("b", "1"), ("a", "2"), ("c", &large), ("b", "2"), ("c", "3"), ("a", "3")];
    let mut expected = std::collections::BTreeMap::new();
    for reads in [true, false] {
        let backend = Database::open(dir.path()).unwrap();
        for (key, value) in written {
            backend.write(batch(&[(Space::Revisions, key, Some(value))])).unwrap();
            expected.insert(key, value);
            if reads {
                let found = backend.get(Space::Revisions, key.as_bytes()).unwrap();
                assert_eq!(found.as_deref(), Some(value.as_bytes()));
            }
        }
        drop(backend);
        let backend = Database::open(dir.path()).unwrap();
        for (key, value) in &expected {
            let found = backend.get(Space::Revisions, key.as_bytes()).unwrap();
            assert_eq!(found.as_deref(), Some(value.as_bytes()));
        }
    }
}

#[test]
fn memtables_can_be_enlarged_while_the_database_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let backend = Database::open(dir.path()).unwrap();
    let family = backend.family(Space::Revisions).unwrap();
    let value = "x".repeat(MemtableSize::SMALL.bytes / 4);
    let entries_after_six_writes = || {
        for key in ["a", "b", "c", "d", "e", "f"] {
            backend.write(batch(&[(Space::Revisions, key, Some(&value))])).unwrap();
        }
        backend.db.property_int_value_cf(family, "rocksdb.num-entries-active-mem-table").unwrap().unwrap()
    };
    assert!(entries_after_six_writes() < 6);
    backend.resize_memtables(MemtableSize::LARGE).unwrap();
    backend.flush().unwrap();
    assert_eq!(entries_after_six_writes(), 6);
}

#[test]
fn only_reads_of_buffered_keys_write_the_buffer() {
    let dir = tempfile::tempdir().unwrap();
    let backend = Database::open(dir.path()).unwrap();
    let count = |start: &[u8], end: &[u8]| {
        let mut seen = 0;
        let visit = &mut |_: &[u8], _: &[u8]| {
            seen += 1;
            Ok(true)
        };
        backend.scan(Space::Revisions, start, Some(end), visit).unwrap();
        seen
    };
    let key = |key: &str| SpaceKey::from_slice(key.as_bytes());
    let reads: [&dyn Fn(bool) -> bool; 3] = [
        &|overlaps| backend.get(Space::Revisions, if overlaps { b"m" } else { b"a" }).unwrap().is_some(),
        &|overlaps| {
            backend.multi_get(Space::Revisions, &[key("a"), key(if overlaps { "m" } else { "z" })]).unwrap()[1]
                .is_some()
        },
        &|overlaps| count(b"a", if overlaps { b"n" } else { b"m" }) == 1,
    ];
    for read in reads {
        backend.write(batch(&[(Space::Revisions, "m", Some("1"))])).unwrap();
        assert!(!read(false) && backend.has_buffered.load(Ordering::Relaxed));
        assert!(read(true) && !backend.has_buffered.load(Ordering::Relaxed));
    }
}

#[test]
fn a_pinned_view_is_consistent_and_delays_no_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let backend = Database::open(dir.path()).unwrap();
    let all = |view: &dyn backend::View, space| {
        let mut seen = Vec::new();
        let visit = &mut |key: &[u8], value: &[u8]| {
            seen.push((String::from_utf8_lossy(key).into_owned(), String::from_utf8_lossy(value).into_owned()));
            Ok(true)
        };
        view.scan(space, b"", None, visit).unwrap();
        seen
    };
    let old = [(Space::Revisions, "a", Some("1")), (Space::Revisions, "b", Some("1")), (Space::Leases, "l", Some("1"))];
    let new = [(Space::Revisions, "a", None), (Space::Revisions, "c", Some("2")), (Space::Leases, "l", Some("2"))];
    for flushed in [false, true] {
        backend.write(batch(&old)).unwrap();
        backend.write(batch(&[(Space::Revisions, "c", None)])).unwrap();
        if flushed {
            backend.flush().unwrap();
        }
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut read = |view: &dyn backend::View| {
            backend.write(batch(&new)).unwrap();
            Space::ALL.into_iter().try_for_each(|space| backend.compact(space, None, true)).unwrap();
            assert_eq!(backend.db.property_int_value("rocksdb.num-snapshots"), Ok(Some(0)));
            for _ in 0..2 {
                assert_eq!(all(view, Space::Revisions), [pair("a", "1"), pair("b", "1")]);
                assert_eq!(all(view, Space::Leases), [pair("l", "1")]);
            }
            assert_eq!(view.get(Space::Revisions, b"b").unwrap(), Some("1".into()));
            assert_eq!(view.get(Space::Revisions, b"aa").unwrap(), None);
            let mut seen = 0;
            let visit = &mut |_: &[u8], _: &[u8]| {
                seen += 1;
                assert!(matches!(view.get(Space::Revisions, b"a"), Err(Error::Storage(_))));
                Ok(true)
            };
            view.scan(Space::Revisions, b"", Some(b"b"), visit)?;
            assert_eq!(seen, 1);
            Ok(())
        };
        backend.pinned(&mut read).unwrap();
        assert_eq!(all(&backend, Space::Revisions), [pair("b", "1"), pair("c", "2")]);
    }
}

#[test]
fn errors_name_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let _open = Database::open(dir.path()).unwrap();
    let Err(Error::Storage(text)) = Database::open(dir.path()) else { panic!("opened twice") };
    assert!(text.contains(&dir.path().display().to_string()) && text.contains("another process"), "{text}");
    let file = dir.path().join("file");
    std::fs::write(&file, "x").unwrap();
    let Err(Error::Storage(text)) = Database::open(&file) else { panic!("opened a file") };
    assert!(text.contains(&file.display().to_string()), "{text}");
}

#[test]
fn a_damaged_block_in_any_keyspace_fails_its_compaction_and_the_health() {
    for space in Space::ALL {
        let dir = tempfile::tempdir().unwrap();
        let backend = Database::open(dir.path()).unwrap();
        backend.write(batch(&[(space, "key", Some("a value in the first block of its file"))])).unwrap();
        backend.flush().unwrap();
        assert_eq!(backend.failure(), None);
        let files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
        let table = files.into_iter().find(|path| path.extension().is_some_and(|end| end == "sst")).unwrap();
        let file = std::fs::OpenOptions::new().write(true).open(&table).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 20).unwrap();
        let error = backend.compact(space, None, true).unwrap_err().to_string();
        for text in [error, backend.failure().unwrap()] {
            assert!(text.contains(table.to_str().unwrap()) && text.contains(remedy::REPLACE), "{text}");
        }
    }
}

#[test]
fn an_engine_is_the_same_after_reopening() {
    use crate::{Applied, Command, Engine, command::Put};
    use std::sync::Arc;
    let dir = tempfile::tempdir().unwrap();
    let open = || Engine::open(Arc::new(Database::open(dir.path()).unwrap())).unwrap();
    let mut engine = open();
    let mut position = Applied { term: 1, node: 1, index: 0 };
    let mut apply = |engine: &mut Engine, command| {
        position.index += 1;
        engine.apply(position, &[command], &[]).unwrap().remove(0).unwrap();
    };
    apply(&mut engine, Command::LeaseGrant { id: 5, ttl: 60 });
    for number in 0..2000 {
        let key = format!("key/{:03}", number % 500).into();
        let lease = if number % 2 == 0 { 5 } else { 0 };
        apply(&mut engine, Command::Put(Put { key, value: vec![7; 300].into(), lease, ..Put::default() }));
    }
    assert_eq!(engine.flush().unwrap(), engine.applied());
    apply(&mut engine, Command::Compact { revision: 1500 });
    apply(&mut engine, Command::Put(Put { key: "last".into(), ..Put::default() }));
    let hash = engine.state_hash().unwrap();
    let applied = engine.applied();
    drop(engine);
    let mut engine = open();
    assert_eq!((engine.state_hash().unwrap(), engine.applied()), (hash, applied));
    while engine.compaction_step().unwrap() {}
    assert_eq!((engine.state_hash().unwrap(), engine.reader().key_count()), (hash, 501));
    assert_eq!(engine.reader().lease(5).unwrap().keys.len(), 250);
}
