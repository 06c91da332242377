//! The index: a B-tree from keys to [`Entry`]s. Its single writer publishes states of it.
//!
//! A reader uses a published state without locks and without blocking the writer. Two mechanisms keep the state
//! unchanged. Data with a revision is changed in place, and readers recognize changes that are later than their state:
//! the newest write of a key (see [`history`](crate::history)) and the summary of a subtree. A write to an existing
//! key, the most frequent case in a large index, therefore copies nothing. When a key is added or removed, the nodes on
//! its path are copied, unless they were created after the last published state (see [`nodes`]).
//!
//! Each branch has a summary for every subtree: the number of live keys, the amount of garbage and the newest revision.
//! Counting a range is logarithmic except in subtrees with later writes, and compaction skips subtrees without garbage.

mod builder;
mod keys;
mod node;
mod nodes;
mod scan;
mod summary;
#[cfg(test)]
mod tests;
mod warm;

use std::ops::Deref;

use crate::Revision;
use crate::command::key::KeyRange;
use crate::history::{Change, Entry, Written};
pub(crate) use builder::{LeafBuilder, Subtree};
pub(crate) use keys::common_prefix;
use node::Node;
use nodes::{Link, Nodes, StateGuard};
pub(crate) use summary::Summary;

/// A range of keys, decoded from a [`KeyRange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Span<'a> {
    Key(&'a [u8]),
    /// Inclusive start and exclusive end; `None` has no end.
    Range(&'a [u8], Option<&'a [u8]>),
}

impl<'a> From<&'a KeyRange> for Span<'a> {
    fn from(range: &'a KeyRange) -> Span<'a> {
        match &range.end[..] {
            [] => Span::Key(&range.start),
            [0] => Span::Range(&range.start, None),
            end => Span::Range(&range.start, Some(end)),
        }
    }
}

impl Span<'_> {
    pub fn contains(&self, key: &[u8]) -> bool {
        match *self {
            Span::Key(own) => own == key,
            Span::Range(start, end) => start <= key && end.is_none_or(|end| key < end),
        }
    }
}

/// A state of the tree. The tree of the writer or a published state owns its nodes.
pub(crate) struct State {
    root: Link,
    summary: Summary,
    /// Later writes are not visible. The writer sees all writes.
    revision: i64,
}

/// The writer's tree.
pub(crate) struct Tree {
    state: State,
    /// Revision of the newest write.
    written: i64,
    nodes: Nodes,
}

/// A published state. It is immutable for its readers.
pub(crate) struct Published {
    state: State,
    _guard: StateGuard,
}

impl Default for Tree {
    fn default() -> Tree {
        let nodes = Nodes::default();
        let state = State { root: nodes.add(Node::default()), summary: Summary::default(), revision: i64::MAX };
        Tree { state, written: 0, nodes }
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        self.nodes.release(self.state.root);
    }
}

impl Deref for Tree {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl Deref for Published {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl Tree {
    /// Adds a write, and an entry for a new key. Its revision must be later than all published ones.
    pub fn write(&mut self, key: &[u8], change: Change) -> Written {
        let Tree { state, nodes, written: newest } = self;
        debug_assert!(change.at().main >= *newest);
        *newest = change.at().main;
        let (written, difference) = node::overwrite(nodes, state.root, key, change).unwrap_or_else(|| {
            let (written, difference, split) = node::insert(nodes, &mut state.root, key, change);
            if let Some(split) = split {
                state.root = nodes.add(Node::root_of(state.root, split));
            }
            (written, difference)
        });
        difference.add_to(&mut state.summary);
        written
    }

    /// Drops the versions of one key that a compaction at `revision` may drop, and adds them to `dropped`, oldest
    /// first.
    pub fn trim(&mut self, key: &[u8], revision: i64, dropped: &mut impl Extend<Revision>) {
        let Tree { state, nodes, .. } = self;
        node::trim(nodes, &mut state.root, key, revision, dropped).add_to(&mut state.summary);
        while let Some(only) = state.root.only_child() {
            nodes.retire(std::mem::replace(&mut state.root, only));
        }
    }

    /// Publishes the current state.
    pub fn publish(&mut self) -> Published {
        let State { root, summary, .. } = self.state;
        Published { state: State { root, summary, revision: self.written }, _guard: self.nodes.publish() }
    }
}

impl State {
    pub fn summary(&self) -> Summary {
        self.summary
    }

    pub fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.find(key).ok().map(|index| leaf.entry(index, self.revision)),
                Node::Branch(branch) => node = &branch.children[branch.child(key)].node,
            }
        }
    }

    /// Loads the index entries of these keys into the CPU caches. Returns the number of visited leaves. This is useful
    /// for many keys of a large tree.
    pub fn warm<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> usize {
        warm::warm(&self.root, keys)
    }

    /// Visits all entries in `span` in key order, including those of deleted keys, until `visit` returns `false`.
    pub fn visit<'a>(&'a self, span: Span, visit: &mut dyn FnMut(&[u8], Entry<'a>) -> bool) {
        match span {
            Span::Key(key) => {
                if let Some(entry) = self.get(key) {
                    visit(key, entry);
                }
            }
            Span::Range(start, end) => {
                scan::visit(&self.root, Some(start), end, self.revision, visit);
            }
        }
    }

    /// Number of keys in `span` that existed at `revision`. Logarithmic if there were no later writes.
    pub fn count(&self, span: Span, revision: i64) -> u64 {
        match span {
            Span::Key(key) => u64::from(self.get(key).is_some_and(|entry| entry.visible(revision).is_some())),
            Span::Range(start, Some(end)) if start >= end => 0,
            Span::Range(start, end) => scan::count(&self.root, Some(start), end, revision.min(self.revision)),
        }
    }

    /// Collects up to `limit` keys from `from` that a compaction at `revision` can trim. Visits at most `visits`
    /// entries. Returns the key to continue from; `None` at the end.
    pub fn find_dead(
        &self,
        from: &[u8],
        revision: i64,
        limit: usize,
        visits: usize,
        found: &mut Vec<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        if self.summary.garbage == 0 {
            return None;
        }
        scan::find_dead(&self.root, Some(from), &mut scan::DeadSearch { revision, limit, visits, found })
    }
}
