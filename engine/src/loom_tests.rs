//! Checks all interleavings of one writer with readers and watchers, up to a number of preemptions, on the real engine.
//!
//! `make loom` runs them. Loom reports a lost wake-up as a deadlock. The tests assert everything else.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::task::{Context, Wake, Waker};

use bytes::Bytes;
use loom::sync::{Condvar, Mutex};
use loom::thread;

use crate::command::range::RangeRequest;
use crate::command::{Op, Put, Txn};
use crate::history::Change;
use crate::record::Record;
use crate::sync::AtomicI64;
use crate::tree::{Span, State, Tree};
use crate::watch::event::Event;
use crate::watch::event_ring::RingWriter;
use crate::{
    Applied, Command, Engine, EngineOptions, Error, KeyRange, MemoryBackend, Reader, Revision, WatchPoll, WatchSpec,
    Watcher,
};

/// Checks all interleavings with at most this number of preemptions.
fn model(preemptions: usize, case: impl Fn() + Send + Sync + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions);
    builder.max_branches = 10_000;
    builder.check(case);
}

/// Blocks a task until it is woken. A missing wake-up is a deadlock.
#[derive(Default)]
struct Bell {
    rung: Mutex<bool>,
    changed: Condvar,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        *self.rung.lock().unwrap() = true;
        self.changed.notify_one();
    }
}

impl Bell {
    fn wait(&self) {
        let mut rung = self.rung.lock().unwrap();
        while !*rung {
            rung = self.changed.wait(rung).unwrap();
        }
        *rung = false;
    }
}

/// The writer with the index of its last entry.
struct Writer {
    engine: Engine,
    index: u64,
}

impl Writer {
    /// Creates an engine without caches whose ring has at most `ring_events` events.
    fn new(ring_events: usize) -> Writer {
        let options = EngineOptions { cache_bytes: 0, ring_events, ..EngineOptions::default() };
        Writer { engine: Engine::open_with(Arc::new(MemoryBackend::new()), options).unwrap(), index: 0 }
    }

    fn apply(&mut self, command: Command) {
        self.index += 1;
        let applied = Applied { term: 1, node: 1, index: self.index };
        self.engine.apply(applied, &[command], &[]).unwrap().remove(0).unwrap();
    }

    fn put(&mut self, key: &'static str) {
        self.apply(Command::Put(put(key, "value")));
    }

    fn watch(&self, range: KeyRange, start_revision: i64) -> Watcher {
        let spec = WatchSpec { range, start_revision, no_put: false, no_delete: false, prev_kv: false };
        self.engine.reader().watch(spec)
    }
}

fn put(key: &'static str, value: &'static str) -> Put {
    Put { key: Bytes::from_static(key.as_bytes()), value: Bytes::from_static(value.as_bytes()), ..Put::default() }
}

fn one(key: &'static str) -> KeyRange {
    KeyRange { start: Bytes::from_static(key.as_bytes()), end: Bytes::new() }
}

fn all() -> KeyRange {
    KeyRange { start: Bytes::from_static(b"\0"), end: Bytes::from_static(b"\0") }
}

/// Polls until the events with the revisions `expected` (ascending) have arrived, each exactly once. The progress must
/// never exceed the delivered events.
fn receive(watcher: &mut Watcher, max_events: usize, expected: &[i64]) {
    let bell = Arc::new(Bell::default());
    let waker = Waker::from(bell.clone());
    let mut seen = 0;
    loop {
        // The first revision that is still missing.
        let missing = |seen: usize| expected.get(seen).copied().unwrap_or(i64::MAX);
        match watcher.poll(&mut Context::from_waker(&waker), max_events) {
            WatchPoll::Events { events, revision } => {
                for event in events.iter() {
                    assert_eq!(Some(&event.revision()), expected.get(seen), "after {seen} events");
                    seen += 1;
                }
                assert!(revision < missing(seen), "it says that {revision} is delivered");
                assert!(watcher.progress() < missing(seen));
            }
            WatchPoll::Idle { synced_to } => {
                assert!(synced_to < missing(seen), "{synced_to} passed over an event");
                assert!(watcher.progress() < missing(seen), "progress passed over an event");
                if seen == expected.len() {
                    return;
                }
                bell.wait();
            }
            end => panic!("{end:?}"),
        }
        if seen == expected.len() {
            return;
        }
    }
}

fn read(reader: &Reader, revision: i64) -> Result<(i64, Vec<(Bytes, Bytes)>), Error> {
    let request = RangeRequest::whole(all(), revision);
    let (current, response) = reader.range(&request)?;
    assert_eq!(response.count as usize, response.kvs.len());
    Ok((current, response.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect()))
}

/// Two keys always change together, in the index and in the values, at every readable revision.
#[test]
fn loom_readers_see_complete_states_in_order() {
    model(2, || {
        let mut writer = Writer::new(8);
        let reader = writer.engine.reader();
        let write = |value| {
            let ops = vec![Op::Put(put("a", value)), Op::Put(put("b", value))];
            Command::Txn(Txn { compares: vec![], success: ops, failure: vec![] })
        };
        writer.apply(write("2"));
        let writing = thread::spawn(move || {
            writer.apply(write("3"));
            writer.apply(write("4"));
        });
        let mut last = 2;
        for _ in 0..2 {
            let seen = reader.revision();
            assert!(seen >= last, "the revision went from {last} back to {seen}");
            let (current, pairs) = read(&reader, 0).unwrap();
            assert!(current >= seen, "{seen} was published, {current} is read");
            let value = Bytes::from(current.to_string());
            assert_eq!(pairs, [("a".into(), value.clone()), ("b".into(), value)]);
            assert_eq!(read(&reader, 2).unwrap().1, [("a".into(), "2".into()), ("b".into(), "2".into())]);
            assert!(reader.applied().unwrap().index as i64 >= current - 1);
            last = current;
        }
        writing.join().unwrap();
        assert_eq!(reader.revision(), 4);
    });
}

/// Every read returns a complete state or the error that its revision was compacted.
#[test]
fn loom_reads_during_a_compaction_are_never_partial() {
    model(2, || {
        let mut writer = Writer::new(8);
        let reader = writer.engine.reader();
        for _ in 0..3 {
            writer.put("a");
        }
        let writing = thread::spawn(move || {
            writer.apply(Command::Compact { revision: 4 });
            while writer.engine.compaction_step().unwrap() {}
        });
        for revision in [3, 0] {
            match read(&reader, revision) {
                Ok((current, pairs)) => assert_eq!((current, pairs.len()), (4, 1)),
                Err(error) => assert_eq!((error, revision, reader.compacted_revision()), (Error::Compacted, 3, 4)),
            }
        }
        writing.join().unwrap();
        assert_eq!(read(&reader, 3), Err(Error::Compacted));
        assert_eq!(read(&reader, 4).unwrap().1.len(), 1);
    });
}

fn event(main: i64) -> Arc<Event> {
    let record = Record { create: main, version: 1, lease: 0, previous: None, key: b"k", value: b"" };
    Arc::new(Event::of(Revision { main, sub: 0 }, &record.encode()).unwrap())
}

/// A reader of the ring follows the writer while segments are dropped. No event is torn, skipped or repeated. If its
/// position was dropped, the reader notices it, and the ring does not start that early any more.
#[test]
fn loom_ring_readers_skip_nothing_and_detect_dropped_segments() {
    model(3, || {
        const LAST: i64 = 6;
        let mut writer = RingWriter::new(1, 2, 1 << 20);
        let ring = writer.reader();
        let published = Arc::new(AtomicI64::new(1));
        let mut position = ring.find(2).expect("nothing is dropped yet");
        let writing = thread::spawn({
            let published = published.clone();
            move || {
                for main in 2..=LAST {
                    writer.append(event(main));
                    published.store(main, Release);
                    writer.shrink(|_| ());
                }
                writer
            }
        });
        let mut next = 2;
        for _ in 0..3 {
            let revision = published.load(Acquire);
            let found = position.read(revision, &mut |event| {
                // A position found for a revision starts at the beginning of its segment.
                if event.revision() >= next {
                    assert_eq!(event.revision(), next);
                    next += 1;
                }
                true
            });
            if found.is_some() {
                assert!(next > revision, "{revision} was published and {next} not found");
                continue;
            }
            match ring.find(next) {
                Some(found) => position = found,
                // The position was dropped. The history continues from here, and the ring can be used again later.
                None => {
                    assert!(published.load(Acquire) > next);
                    break;
                }
            }
        }
        drop(writing.join().unwrap());
    });
}

/// The watcher registers its waker during a publication. It finds the event in its second check, or it is woken.
#[test]
fn loom_arming_while_the_writer_publishes() {
    model(3, || {
        let mut writer = Writer::new(8);
        let mut watcher = writer.watch(one("k"), 0);
        let writing = thread::spawn(move || {
            writer.put("k");
            writer.put("k");
        });
        receive(&mut watcher, 9, &[2, 3]);
        writing.join().unwrap();
    });
}

/// Events of other keys advance the progress of the watcher, but never past an event of its own range.
#[test]
fn loom_progress_advances_past_other_keys() {
    model(3, || {
        let mut writer = Writer::new(1);
        let mut watcher = writer.watch(one("k"), 0);
        let writing = thread::spawn(move || {
            writer.put("other");
            writer.put("k");
            writer.put("other");
        });
        receive(&mut watcher, 9, &[3]);
        writing.join().unwrap();
        let bell = Arc::new(Bell::default());
        let polled = watcher.poll(&mut Context::from_waker(&Waker::from(bell)), 9);
        assert!(matches!(polled, WatchPoll::Idle { synced_to: 4 }), "{polled:?}");
    });
}

/// A watcher whose filter rejects the event that woke it waits again. A matching event still wakes it.
#[test]
fn loom_a_filtered_event_does_not_end_the_wait() {
    model(2, || {
        let mut writer = Writer::new(8);
        let spec = WatchSpec { range: one("k"), start_revision: 0, no_put: true, no_delete: false, prev_kv: false };
        let mut watcher = writer.engine.reader().watch(spec);
        let writing = thread::spawn(move || {
            writer.put("k");
            let range = one("k");
            writer.apply(Command::DeleteRange(crate::command::DeleteRange { range, prev_kv: false }));
        });
        receive(&mut watcher, 9, &[3]);
        writing.join().unwrap();
    });
}

/// A watcher reaches the end of the history while the ring drops events.
#[test]
fn loom_a_watcher_moves_from_history_to_the_ring() {
    model(3, || {
        let mut writer = Writer::new(1);
        for _ in 0..3 {
            writer.put("k");
        }
        // The ring starts after the watcher's start revision, so the watcher reads history first.
        let mut watcher = writer.watch(all(), 2);
        let writing = thread::spawn(move || {
            for _ in 0..3 {
                writer.put("k");
            }
        });
        receive(&mut watcher, 2, &[2, 3, 4, 5, 6, 7]);
        writing.join().unwrap();
    });
}

/// The ring drops events that a watcher at the newest revision is about to read. The watcher continues with the
/// history.
#[test]
fn loom_the_ring_drops_unread_events() {
    model(3, || {
        let mut writer = Writer::new(1);
        let mut watcher = writer.watch(all(), 0);
        writer.put("k");
        receive(&mut watcher, 1, &[2]);
        let writing = thread::spawn(move || {
            for _ in 0..4 {
                writer.put("k");
            }
        });
        receive(&mut watcher, 1, &[3, 4, 5, 6]);
        writing.join().unwrap();
    });
}

/// A compaction during a read of the history ends the watch, or the read was complete.
#[test]
fn loom_compaction_overtakes_a_watch() {
    model(2, || {
        let mut writer = Writer::new(1);
        for _ in 0..4 {
            writer.put("k");
        }
        let mut watcher = writer.watch(all(), 2);
        let writing = thread::spawn(move || {
            writer.apply(Command::Compact { revision: 5 });
            while writer.engine.compaction_step().unwrap() {}
        });
        let waker = Waker::from(Arc::new(Bell::default()));
        let mut next = 2;
        while next <= 5 {
            match watcher.poll(&mut Context::from_waker(&waker), 2) {
                WatchPoll::Events { events, revision } => {
                    for event in events.iter() {
                        assert_eq!(event.revision(), next);
                        next += 1;
                    }
                    assert_eq!(revision, next - 1);
                }
                WatchPoll::Compacted { compact_revision } => {
                    assert!(compact_revision == 5 && next < 5, "ended at {next}");
                    break;
                }
                other => panic!("{other:?}"),
            }
        }
        writing.join().unwrap();
    });
}

/// A streamed range that starts during a compaction is complete.
#[test]
fn loom_a_compaction_waits_for_listings() {
    model(2, || {
        let mut writer = Writer::new(8);
        writer.put("a");
        let reader = writer.engine.reader();
        let writing = thread::spawn(move || {
            writer.put("a");
            writer.apply(Command::Compact { revision: 3 });
            writer.engine.compaction_step().unwrap();
        });
        let request = RangeRequest::whole(all(), 0);
        let listing = reader.listing(&request, 0, &|_, value| value).unwrap().unwrap();
        let mut seen = 0;
        listing
            .read(&mut |head, _| {
                seen = head.mod_revision;
                true
            })
            .unwrap();
        assert_eq!(seen, listing.revision);
        drop(listing);
        writing.join().unwrap();
    });
}

/// A watcher leaves its group while another watcher of the group is woken.
#[test]
fn loom_a_watcher_ends_while_its_group_is_woken() {
    model(2, || {
        let mut writer = Writer::new(8);
        let mut watcher = writer.watch(all(), 0);
        let mut neighbour = writer.watch(all(), 0);
        let waker = Waker::from(Arc::new(Bell::default()));
        assert!(matches!(neighbour.poll(&mut Context::from_waker(&waker), 9), WatchPoll::Idle { .. }));
        let writing = thread::spawn(move || writer.put("k"));
        let leaving = thread::spawn(move || drop(neighbour));
        receive(&mut watcher, 9, &[2]);
        writing.join().unwrap();
        leaving.join().unwrap();
    });
}

/// Two watchers of one range share their batches. Each receives every event exactly once.
#[test]
fn loom_watchers_of_one_range_share_batches() {
    model(2, || {
        let mut writer = Writer::new(8);
        let mut watcher = writer.watch(all(), 0);
        let mut neighbour = writer.watch(all(), 0);
        let writing = thread::spawn(move || {
            writer.put("k");
            writer.put("k");
        });
        let receiving = thread::spawn(move || receive(&mut neighbour, 9, &[2, 3]));
        receive(&mut watcher, 9, &[2, 3]);
        receiving.join().unwrap();
        writing.join().unwrap();
    });
}

/// Loom detects access to freed nodes, and nodes that are never freed.
#[test]
fn loom_nodes_are_freed_after_their_last_reader() {
    model(3, || {
        let mut tree = Tree::default();
        let write = |tree: &mut Tree, main| {
            tree.write(b"key", Change::Put { at: Revision { main, sub: 0 }, lease: 0, length: 0 });
            tree.publish()
        };
        let seen = |state: &State| state.get(b"key").map(|entry| entry.newest().at.main);
        let first = write(&mut tree, 2);
        let second = write(&mut tree, 3);
        let looking = thread::spawn(move || {
            assert_eq!(seen(&second), Some(3));
            drop(second);
            assert_eq!(seen(&first), Some(2));
        });
        for main in 4..6 {
            assert_eq!(seen(&write(&mut tree, main)), Some(main));
        }
        let last = tree.publish();
        drop(tree);
        assert_eq!(seen(&last), Some(5));
        looking.join().unwrap();
    });
}

/// A key is overwritten while a reader uses the previous state. The array of older writes fills up, is replaced, and is
/// freed after the last access.
#[test]
fn loom_an_entry_changes_while_an_older_state_is_read() {
    model(2, || {
        let mut tree = Tree::default();
        let put = |tree: &mut Tree, main| {
            tree.write(b"key", Change::Put { at: Revision { main, sub: 0 }, lease: main, length: main as u32 });
        };
        put(&mut tree, 2);
        let state = tree.publish();
        let looking = thread::spawn(move || {
            let at = Revision { main: 2, sub: 0 };
            let entry = state.get(b"key").expect("it was there");
            assert_eq!((entry.newest().at, entry.is_live(), entry.visible(9)), (at, true, Some(at)));
            if entry.has_info_of(at) {
                assert_eq!((entry.create, entry.version, entry.lease, entry.length), (2, 1, 2, 2));
            }
            assert_eq!(entry.versions(), 1);
        });
        put(&mut tree, 3);
        put(&mut tree, 4);
        tree.publish();
        tree.publish();
        looking.join().unwrap();
    });
}

/// Keys are deleted and created again while a reader counts the keys of the previous state.
#[test]
fn loom_counts_belong_to_their_revision() {
    model(3, || {
        let mut tree = Tree::default();
        let write = |tree: &mut Tree, key: u8, main, put| {
            let at = Revision { main, sub: 0 };
            tree.write(&[key], if put { Change::Put { at, lease: 0, length: 0 } } else { Change::Delete { at } });
        };
        // More keys than a leaf has in tests.
        (0..7).for_each(|key| write(&mut tree, key, i64::from(key) + 2, true));
        let state = tree.publish();
        let looking = thread::spawn(move || assert_eq!(state.count(Span::Range(&[1], None), 8), 6));
        write(&mut tree, 6, 9, false);
        tree.publish();
        write(&mut tree, 6, 10, true);
        looking.join().unwrap();
    });
}
