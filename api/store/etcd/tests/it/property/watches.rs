//! The model of the watches of one stream.

use std::collections::BTreeMap;

use kelson_wire::pb::etcdserverpb::WatchCreateRequest;

use super::model::{Change, Store};
use crate::scenario::parse;
use crate::scenario::render;

struct Watch {
    create: WatchCreateRequest,
    /// The next revision to deliver.
    next: i64,
    /// The watch ended because its start was compacted. Its id stays in use.
    over: bool,
}

#[derive(Default)]
pub struct Watches {
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
}

impl Watches {
    pub fn create(&mut self, store: &Store, create: WatchCreateRequest) -> Vec<String> {
        let refused = |reason: &str| vec![format!("-1: created canceled reason={reason:?}")];
        if create.start_revision < 0 {
            return refused("etcdserver: mvcc: required revision has been compacted");
        }
        let first = parse::first_key(&create);
        if !create.range_end.is_empty() && create.range_end != "\0" && first >= create.range_end {
            return refused("mvcc: watcher range is empty");
        }
        let id = if create.watch_id == 0 {
            while self.watches.contains_key(&self.next_id) {
                self.next_id += 1;
            }
            self.next_id += 1;
            self.next_id - 1
        } else if self.watches.contains_key(&create.watch_id) {
            return refused("mvcc: duplicate watch ID provided on the WatchStream");
        } else {
            create.watch_id
        };
        let next = if create.start_revision == 0 { store.revision + 1 } else { create.start_revision };
        self.watches.insert(id, Watch { create, next, over: false });
        vec![format!("{id}: created rev={}", store.revision)]
    }

    pub fn cancel(&mut self, id: i64) -> Vec<String> {
        match self.watches.remove(&id) {
            Some(_) => vec![format!("{id}: canceled")],
            None => Vec::new(),
        }
    }

    /// The watches that have not ended.
    pub fn open(&self) -> impl Iterator<Item = &WatchCreateRequest> {
        self.watches.values().filter(|watch| !watch.over).map(|watch| &watch.create)
    }

    /// Returns all events that were not delivered yet.
    pub fn run_steps(&mut self, store: &Store) -> Vec<String> {
        let mut output = Vec::new();
        for (id, watch) in self.watches.iter_mut().filter(|(_, watch)| !watch.over) {
            if watch.next < store.compacted {
                watch.over = true;
                output.push(format!("{id}: canceled compacted={}", store.compacted));
                continue;
            }
            let new = store.changes.iter().filter(|change| change.revision >= watch.next);
            let actual = new.filter(|change| watch.delivers(change)).map(|change| watch.line(change, store.compacted));
            output.extend(actual.map(|actual| format!("{id}: {actual}")));
            watch.next = watch.next.max(store.revision + 1);
        }
        output
    }
}

impl Watch {
    fn delivers(&self, change: &Change) -> bool {
        parse::delivers(&self.create, &change.now.key, change.deleted)
    }

    fn line(&self, change: &Change, compacted: i64) -> String {
        let kind = if change.deleted { "delete" } else { "put" };
        // The previous version is read at the previous revision, which may be compacted.
        let before = change.before.as_ref().filter(|_| self.create.prev_kv && change.revision > compacted);
        let before = before.map_or(String::new(), |before| format!(" was {}", render::kv(before)));
        format!("{kind} {}{before}", render::kv(&change.now))
    }
}
