//! Event sources of the watches on a stream.
//!
//! Watches with the same range and options that start at the same revision share a source, for example when several
//! parts of a program watch one prefix. The source is polled once for all of them.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::task::Waker;

use kelson_engine::{Reader, WatchSpec, Watcher};
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::batch_size::BatchSize;
use super::ready::{ReadyQueue, SourceWaker};
use crate::auth::WatchIdentity;

/// Maximum number of watches per source. The events of one poll are buffered for all of them, so this bounds the memory
/// of a stream.
const SHARED: usize = 16;

/// One watch.
pub(super) struct Watch {
    pub id: i64,
    /// Identity whose permissions apply.
    pub identity: WatchIdentity,
    pub fragment: bool,
    pub progress_notify: bool,
}

pub(super) struct Source {
    pub watcher: Watcher,
    pub wake_handle: Arc<SourceWaker>,
    pub waker: Waker,
    pub size: BatchSize,
    /// Never empty.
    pub watches: Vec<Watch>,
    /// Whether events were sent since the last progress notification.
    pub sent: bool,
    /// Whether the last poll may have left events. A source is not polled while the client does not read.
    pub behind: bool,
}

impl Source {
    /// Returns the revision that the source has reached, if a watch from `revision` on can share it.
    fn suits(&self, spec: &WatchSpec, revision: i64) -> Option<i64> {
        let own = self.watcher.spec();
        let delivered = self.watcher.progress();
        let place = delivered >= revision
            && (spec.start_revision == 0 || spec.start_revision == delivered + 1)
            // A source that starts at a later revision has no progress until then.
            && (own.start_revision <= delivered || own.start_revision == spec.start_revision);
        let same = WatchSpec { start_revision: own.start_revision, ..spec.clone() } == *own;
        (place && same && !self.behind && self.watches.len() < SHARED).then_some(delivered)
    }
}

/// All watches of a stream. Clients choose their watch ids; colliding ids slow down only their own stream.
#[derive(Default)]
pub(super) struct Sources {
    sources: FxHashMap<u64, Source>,
    /// Source of each watch, by watch id.
    watches: FxHashMap<i64, u64>,
    /// Newest source for each kind of watch, by hash.
    newest: FxHashMap<u64, u64>,
    next: u64,
}

impl Sources {
    /// Number of watches.
    pub fn watches(&self) -> usize {
        self.watches.len()
    }

    /// Whether the id is in use.
    pub fn has(&self, id: i64) -> bool {
        self.watches.contains_key(&id)
    }

    pub fn get_mut(&mut self, source: u64) -> Option<&mut Source> {
        self.sources.get_mut(&source)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Source> {
        self.sources.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Source> {
        self.sources.values_mut()
    }

    /// Adds a watch with a free id. Returns the revision after which its events start, if it starts now.
    pub fn add(&mut self, watch: Watch, spec: WatchSpec, reader: &Reader, ready: &Arc<ReadyQueue>) -> i64 {
        let revision = reader.revision();
        let kind = kind(&spec);
        if let Some(number) = self.newest.get(&kind)
            && let Some(source) = self.sources.get_mut(number)
            && let Some(delivered) = source.suits(&spec, revision)
        {
            self.watches.insert(watch.id, *number);
            source.watches.push(watch);
            return delivered;
        }
        let number = self.next;
        self.next += 1;
        let watcher = reader.watch(spec);
        let delivered = watcher.progress();
        let wake_handle = SourceWaker::new(number, ready.clone());
        wake_handle.enqueue();
        let waker = Waker::from(wake_handle.clone());
        self.watches.insert(watch.id, number);
        self.newest.insert(kind, number);
        let size = BatchSize::default();
        let watches = vec![watch];
        self.sources.insert(number, Source { watcher, wake_handle, waker, size, watches, sent: false, behind: false });
        delivered
    }

    /// Removes a watch. Returns whether its source was behind; `None` for an unknown id.
    pub fn remove(&mut self, id: i64) -> Option<bool> {
        let number = self.watches.remove(&id)?;
        let source = self.sources.get_mut(&number)?;
        source.watches.retain(|watch| watch.id != id);
        let behind = source.behind;
        if source.watches.is_empty() {
            let kind = kind(source.watcher.spec());
            self.sources.remove(&number);
            if self.newest.get(&kind) == Some(&number) {
                self.newest.remove(&kind);
            }
        }
        Some(behind)
    }
}

/// Hash of everything that watches on one source have in common, except the start revision.
fn kind(spec: &WatchSpec) -> u64 {
    let range = (&spec.range.start, &spec.range.end);
    FxBuildHasher.hash_one((range, spec.no_put, spec.no_delete, spec.prev_kv))
}

#[cfg(test)]
mod tests {
    use std::task::Context;

    use kelson_engine::command::{Command, KeyRange, Put};
    use kelson_engine::{Applied, Engine, MemoryBackend, WatchPoll};

    use super::*;

    struct Stream {
        engine: Engine,
        sources: Sources,
        ready: Arc<ReadyQueue>,
        next: i64,
    }

    impl Stream {
        fn new() -> Self {
            let engine = Engine::open(Arc::new(MemoryBackend::default())).unwrap();
            Self { engine, sources: Sources::default(), ready: Arc::default(), next: 0 }
        }

        /// Writes one key and returns its revision.
        fn put(&mut self) -> i64 {
            let put = Command::Put(Put { key: "k".into(), value: "v".into(), ..Put::default() });
            let revision = self.engine.reader().revision();
            let applied = Applied { term: 1, node: 1, index: revision as u64 };
            self.engine.apply(applied, &[put], &[]).unwrap();
            revision + 1
        }

        /// Adds a watch. Returns its source and the revision that the source has reached.
        fn add(&mut self, change: impl FnOnce(&mut WatchSpec)) -> (u64, i64) {
            let range = KeyRange { start: "k".into(), end: "l".into() };
            let mut spec = WatchSpec { range, start_revision: 0, no_put: false, no_delete: false, prev_kv: false };
            change(&mut spec);
            let watch =
                Watch { id: self.next, identity: WatchIdentity::default(), fragment: false, progress_notify: false };
            self.next += 1;
            let delivered = self.sources.add(watch, spec, &self.engine.reader(), &self.ready);
            (self.sources.watches[&(self.next - 1)], delivered)
        }

        /// Polls until there are no more events.
        fn poll(&mut self) {
            while let Some(source) = self.ready.pop() {
                let Some(source) = self.sources.get_mut(source) else { continue };
                source.wake_handle.clear_queued();
                let task = &mut Context::from_waker(&source.waker);
                while matches!(source.watcher.poll(task, 100), WatchPoll::Events { .. }) {}
            }
        }
    }

    #[test]
    fn equal_watches_from_one_revision_share_a_source() {
        let mut stream = Stream::new();
        let revision = stream.put();
        let (first, delivered) = stream.add(|_| {});
        assert_eq!(delivered, revision);
        assert_eq!(stream.add(|_| {}), (first, revision));
        assert_eq!(stream.add(|spec| spec.start_revision = revision + 1), (first, revision));
        for change in [
            |spec: &mut WatchSpec| spec.start_revision = 1,
            |spec: &mut WatchSpec| spec.start_revision = 100,
            |spec: &mut WatchSpec| spec.no_put = true,
            |spec: &mut WatchSpec| spec.no_delete = true,
            |spec: &mut WatchSpec| spec.prev_kv = true,
            |spec: &mut WatchSpec| spec.range.end = "m".into(),
        ] {
            assert_ne!(stream.add(change).0, first);
        }
        let (future, _) = stream.add(|spec| spec.start_revision = 100);
        assert_ne!(stream.add(|_| {}).0, future, "it begins now");
        let (next, _) = stream.add(|spec| spec.start_revision = revision + 1);
        assert_eq!(stream.add(|spec| spec.start_revision = revision + 1).0, next, "as after a lost connection");
    }

    #[test]
    fn a_watch_gets_no_events_from_before_its_start() {
        let mut stream = Stream::new();
        let (first, _) = stream.add(|_| {});
        stream.poll();
        let revision = stream.put();
        // The first source has not delivered this event yet.
        let (second, delivered) = stream.add(|_| {});
        assert_eq!((first == second, delivered), (false, revision));
        stream.poll();
        assert_eq!(stream.add(|_| {}), (second, revision));
    }

    #[test]
    fn a_source_has_so_many_watches_and_ends_with_the_last() {
        let mut stream = Stream::new();
        let (first, _) = stream.add(|_| {});
        let shared = (1..SHARED).filter(|_| stream.add(|_| {}).0 == first).count();
        assert_eq!(shared, SHARED - 1);
        assert_ne!(stream.add(|_| {}).0, first);
        for id in 0..=SHARED as i64 {
            assert_eq!(stream.sources.iter().count(), if id < SHARED as i64 { 2 } else { 1 });
            assert_eq!(stream.sources.remove(id), Some(false));
            assert_eq!(stream.sources.remove(id), None);
        }
        let Sources { sources, watches, newest, .. } = &stream.sources;
        assert!(sources.is_empty() && watches.is_empty() && newest.is_empty());
    }
}
