//! Bulk loading: builds a tree bottom-up from writes in the order of their keys. Each node is allocated once.

use std::iter::zip;

use super::keys::Keys;
use super::node::{Branch, Child, FANOUT, Leaf, MAX_KEY_BYTES, Node, separator};
use super::nodes::Nodes;
use super::{State, Tree, common_prefix};
use crate::history::{Change, NewestVersion};

/// A subtree that is in no tree yet. It leaks unless [`Tree::from_leaves`] gets it.
pub(crate) struct Subtree {
    /// Greater than the keys of earlier subtrees, and not greater than those of this one.
    lower_bound: Vec<u8>,
    child: Child,
}

/// Builds the leaves for one range of keys. Builders of different ranges are independent.
pub(crate) struct LeafBuilder {
    nodes: Nodes,
    leaves: Vec<Subtree>,
    /// The open leaf. Only the first `newest.len()` keys are valid; the others keep their allocations.
    keys: [Vec<u8>; FANOUT],
    newest: Vec<NewestVersion>,
    key_bytes: usize,
    lower_bound: Vec<u8>,
}

impl LeafBuilder {
    /// A builder for the range that begins at `start`.
    pub fn new(start: &[u8]) -> LeafBuilder {
        LeafBuilder {
            nodes: Nodes::default(),
            leaves: Vec::new(),
            keys: Default::default(),
            newest: Vec::with_capacity(FANOUT),
            key_bytes: 0,
            lower_bound: start.to_vec(),
        }
    }

    /// Adds a write. Writes ascend by key, and those of one key by revision.
    pub fn push(&mut self, key: &[u8], change: Change) {
        let last = self.keys[..self.newest.len()].last();
        if last.is_none_or(|last| last != key) {
            let is_full = self.newest.len() == FANOUT
                || !fit_in_node(&self.keys[0], key, self.newest.len() + 1, self.key_bytes + key.len());
            if let Some(last) = last.filter(|_| is_full) {
                let next = separator(last, key.to_vec());
                self.close_leaf();
                self.lower_bound = next;
            }
            key.clone_into(&mut self.keys[self.newest.len()]);
            self.key_bytes += key.len();
            self.newest.push(NewestVersion::default());
        }

        if let (_, Some(replaced)) = self.newest[self.newest.len() - 1].write(change, self.nodes.now()) {
            self.nodes.retire(replaced);
        }
    }

    fn close_leaf(&mut self) {
        let newest = std::mem::replace(&mut self.newest, Vec::with_capacity(FANOUT));
        let leaf = Leaf { keys: Keys::from_sorted(&self.keys[..newest.len()]), newest };
        let child = Child::of(self.nodes.add(Node::Leaf(leaf)));
        self.leaves.push(Subtree { lower_bound: std::mem::take(&mut self.lower_bound), child });
        self.key_bytes = 0;
    }

    pub fn finish(mut self) -> Vec<Subtree> {
        if !self.newest.is_empty() {
            self.close_leaf();
        }
        self.leaves
    }
}

impl Tree {
    /// The tree with these leaves, which ascend by key.
    pub fn from_leaves(mut level: Vec<Subtree>) -> Tree {
        // All nodes belong to the first state, also those that a `LeafBuilder` has added.
        let nodes = Nodes::default();
        while level.len() > 1 {
            level = parents(level, &nodes);
        }
        let Some(Subtree { child, .. }) = level.pop() else { return Tree::default() };
        let summary = child.summary();
        Tree { state: State { root: child.node, summary, revision: i64::MAX }, written: summary.newest, nodes }
    }
}

/// Whether a node has room for `count` ascending keys with `bytes` bytes in all. It stores their common prefix once.
fn fit_in_node(first: &[u8], last: &[u8], count: usize, bytes: usize) -> bool {
    bytes <= MAX_KEY_BYTES || bytes - (count - 1) * common_prefix(first, last) <= MAX_KEY_BYTES
}

/// Builds the next higher level. Each branch but the last has at least two children, however long their keys are.
fn parents(level: Vec<Subtree>, nodes: &Nodes) -> Vec<Subtree> {
    let mut parents = Vec::new();
    let mut level = level.into_iter();
    while let Some(first) = level.next() {
        let mut key_bytes = 0;
        let fitting = zip(1..FANOUT, level.as_slice()).take_while(|(index, sibling)| {
            key_bytes += sibling.lower_bound.len();
            *index == 1 || fit_in_node(&level.as_slice()[0].lower_bound, &sibling.lower_bound, *index, key_bytes)
        });
        let count = fitting.count();

        let mut separators = Vec::with_capacity(count);
        let mut children = Vec::with_capacity(count + 1);
        children.push(first.child);
        for sibling in level.by_ref().take(count) {
            separators.push(sibling.lower_bound);
            children.push(sibling.child);
        }
        let branch = Node::Branch(Branch { keys: Keys::from_sorted(&separators), children });
        parents.push(Subtree { lower_bound: first.lower_bound, child: Child::of(nodes.add(branch)) });
    }
    parents
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::Revision;

    #[test]
    fn keys_with_a_long_common_prefix_fill_their_nodes() {
        let mut builder = LeafBuilder::new(b"");
        for number in 0..FANOUT * FANOUT {
            let key = [&[b'/'; MAX_KEY_BYTES * 2 / 3][..], &number.to_be_bytes()].concat();
            builder.push(&key, Change::Put { at: Revision { main: 2, sub: number as u32 }, lease: 0, length: 1 });
        }
        let leaves = builder.finish();
        assert_eq!(leaves.len(), FANOUT);

        let tree = Tree::from_leaves(leaves);
        tree.check_shape();
        assert_eq!(tree.state.root.len(), FANOUT);
    }
}
