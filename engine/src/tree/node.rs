//! Nodes of the index and changes along one path.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::keys::{Keys, common_prefix};
use super::nodes::{Link, Nodes};
use super::summary::Summary;
use crate::Revision;
use crate::history::{Change, Entry, NewestVersion, OlderVersions, Written};
use crate::sync::{AtomicI64, AtomicValues, fence};

/// Maximum number of keys of a leaf and of children of a branch. It is small in tests, so that trees are deep.
pub(super) const FANOUT: usize = if cfg!(test) { 6 } else { 32 };
/// A node with more bytes of keys is split early, so that copies of nodes with long keys stay small.
pub(super) const MAX_KEY_BYTES: usize = 32 << 10;

pub(super) enum Node {
    Leaf(Leaf),
    Branch(Branch),
}

/// Keys and their newest writes, in the same order.
#[derive(Default)]
pub(super) struct Leaf {
    pub keys: Keys,
    pub newest: Vec<NewestVersion>,
}

/// Children and the keys between them. A separator is less than or equal to all keys of its right child.
pub(super) struct Branch {
    pub keys: Keys,
    pub children: Vec<Child>,
}

/// A subtree and its summary. The writer changes the summary in place: it stores `newest` first, so a reader whose
/// `newest` is not too late also has valid counts.
pub(super) struct Child {
    pub node: Link,
    /// Number of live keys and amount of garbage.
    counts: AtomicValues<2>,
    newest: AtomicI64,
}

/// The right part of a split node, and the separator.
pub(super) struct Split {
    separator: Vec<u8>,
    right: Link,
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(Leaf::default())
    }
}

impl Leaf {
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.find(key)
    }

    /// Whether the arrays have equal lengths.
    #[cfg(test)]
    pub fn is_sound(&self) -> bool {
        self.newest.len() == self.keys.len()
    }

    /// The history of a key up to `revision`.
    pub fn entry(&self, index: usize, revision: i64) -> Entry<'_> {
        self.newest[index].read(revision)
    }

    /// Drops the versions of one key that a compaction at `revision` may drop, and the key if nothing is left. Returns
    /// the number of dropped writes and the replaced array of older ones. `state` is the unpublished state.
    fn trim(
        &mut self,
        index: usize,
        revision: i64,
        state: u64,
        dropped: &mut impl Extend<Revision>,
    ) -> (usize, Option<OlderVersions>) {
        let entry = self.entry(index, i64::MAX);
        let dead = entry.dead(revision);
        let versions = entry.versions();
        dropped.extend(entry.oldest(dead).map(|version| version.at));
        if dead == versions {
            self.keys.remove(index);
            (dead, self.newest.remove(index).older())
        } else if dead > 0 {
            (dead, self.newest[index].forget(versions - 1 - dead, state))
        } else {
            (0, None)
        }
    }
}

impl Branch {
    /// Index of the child that contains `key`.
    pub fn child(&self, key: &[u8]) -> usize {
        self.keys.upper_bound(key)
    }
}

fn counts(live: u64, garbage: u64) -> [i64; 2] {
    [live, garbage].map(u64::cast_signed)
}

impl Child {
    pub fn of(node: Link) -> Child {
        Child::with(node, node.summary())
    }

    fn with(node: Link, Summary { live, garbage, newest }: Summary) -> Child {
        Child { node, counts: AtomicValues::new(counts(live, garbage)), newest: AtomicI64::new(newest) }
    }

    /// Only the writer calls this.
    fn copy(&self) -> Child {
        Child::with(self.node, self.summary())
    }

    /// The current summary. Only the writer calls this.
    pub fn summary(&self) -> Summary {
        let [live, garbage] = self.counts.load().map(i64::cast_unsigned);
        Summary { live, garbage, newest: self.newest.load(Relaxed) }
    }

    /// Number of live keys at `revision`; `None` if there were later writes.
    pub fn live(&self, revision: i64) -> Option<u64> {
        let [live, _] = self.counts.load();
        fence(Acquire);
        (self.newest.load(Relaxed) <= revision).then_some(live.cast_unsigned())
    }

    fn change(&self, difference: &Difference) {
        let mut summary = self.summary();
        difference.add_to(&mut summary);
        self.newest.store(summary.newest, Relaxed);
        fence(Release);
        self.counts.store(counts(summary.live, summary.garbage));
    }
}

impl Node {
    pub fn root_of(left: Link, split: Split) -> Node {
        let mut keys = Keys::default();
        keys.insert(0, &split.separator);
        Node::Branch(Branch { keys, children: vec![Child::of(left), Child::of(split.right)] })
    }

    pub fn only_child(&self) -> Option<Link> {
        match self {
            Node::Branch(Branch { children, .. }) if children.len() == 1 => Some(children[0].node),
            _ => None,
        }
    }

    /// The current summary. Only the writer calls this.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        match self {
            Node::Leaf(leaf) => {
                for entry in leaf.newest.iter().map(|newest| newest.read(i64::MAX)) {
                    summary.live += u64::from(entry.is_live());
                    summary.garbage += entry.garbage();
                    summary.newest = summary.newest.max(entry.newest().at.main);
                }
            }
            Node::Branch(branch) => branch.children.iter().for_each(|child| summary.add(child.summary())),
        }
        summary
    }

    /// Number of keys of a leaf, or of children of a branch.
    pub fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.newest.len(),
            Node::Branch(branch) => branch.children.len(),
        }
    }

    pub fn keys(&self) -> &Keys {
        match self {
            Node::Leaf(leaf) => &leaf.keys,
            Node::Branch(branch) => &branch.keys,
        }
    }

    /// Copies the node. A leaf gets capacity for `more` keys.
    pub fn copy(&self, more: usize) -> Node {
        match self {
            Node::Leaf(leaf) => {
                let mut newest = Vec::with_capacity(leaf.newest.len() + more);
                newest.extend(leaf.newest.iter().map(NewestVersion::copy));
                Node::Leaf(Leaf { keys: leaf.keys.clone(), newest })
            }
            Node::Branch(branch) => Node::Branch(Branch {
                keys: branch.keys.clone(),
                children: branch.children.iter().map(Child::copy).collect(),
            }),
        }
    }

    fn is_overfull(&self) -> bool {
        self.len() > FANOUT || (self.len() > 1 && self.keys().key_bytes() > MAX_KEY_BYTES)
    }

    /// Splits a node that is too large. `at` is the position of the new key. If it is the last one, ascending inserts
    /// are likely: the left node stays full.
    fn split(&mut self, at: usize, nodes: &Nodes) -> Option<Split> {
        if !self.is_overfull() {
            return None;
        }
        let middle = if at + 1 == self.len() { at } else { self.len() / 2 };
        match self {
            Node::Leaf(leaf) => {
                let separator = separator(&leaf.keys.get(middle - 1), leaf.keys.get(middle));
                let keys = leaf.keys.split_off(middle);
                let newest = leaf.newest.split_off(middle);
                leaf.newest.shrink_to_fit();
                Some(Split { separator, right: nodes.add(Node::Leaf(Leaf { keys, newest })) })
            }
            Node::Branch(branch) => {
                let keys = branch.keys.split_off(middle);
                let separator = branch.keys.get(middle - 1);
                branch.keys.remove(middle - 1);
                let children = branch.children.split_off(middle);
                branch.children.shrink_to_fit();
                Some(Split { separator, right: nodes.add(Node::Branch(Branch { keys, children })) })
            }
        }
    }

    /// Appends the content of the right sibling. `separator` is the key between them.
    fn append_right(&mut self, right: &Node, separator: &[u8]) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(right)) => {
                left.keys.append(&right.keys);
                left.newest.extend(right.newest.iter().map(NewestVersion::copy));
            }
            (Node::Branch(left), Node::Branch(right)) => {
                left.keys.insert(left.keys.len(), separator);
                left.keys.append(&right.keys);
                left.children.extend(right.children.iter().map(Child::copy));
            }
            _ => unreachable!("siblings have the same height"),
        }
    }
}

/// The shortest key that is greater than `left` and not greater than `right`.
pub(super) fn separator(left: &[u8], mut right: Vec<u8>) -> Vec<u8> {
    right.truncate(common_prefix(left, &right) + 1);
    right
}

/// The change of the summaries on the path of a write.
#[derive(Default)]
pub(super) struct Difference {
    live: i64,
    garbage: i64,
    newest: i64,
}

impl Difference {
    /// The difference that a write makes.
    fn of(written: &Written, at: Revision, had_entry: bool) -> Difference {
        let lived = i64::from(written.before.is_some());
        let lives = i64::from(written.create != 0);
        // The replaced write is garbage, unless it was a tombstone, which already counted. The new write is garbage if
        // it is a tombstone.
        let garbage = if had_entry { lived } else { 0 } + 1 - lives;
        Difference { live: lives - lived, garbage, newest: at.main }
    }

    pub fn add_to(&self, summary: &mut Summary) {
        summary.live = summary.live.wrapping_add_signed(self.live);
        summary.garbage = summary.garbage.wrapping_add_signed(self.garbage);
        summary.newest = summary.newest.max(self.newest);
    }
}

/// Adds a write to an existing entry in place; `None` if the key has no entry.
pub(super) fn overwrite(nodes: &mut Nodes, link: Link, key: &[u8], change: Change) -> Option<(Written, Difference)> {
    match &*link {
        Node::Leaf(leaf) => {
            let index = leaf.find(key).ok()?;
            let (written, replaced) = leaf.newest[index].write(change, link.state());
            if let Some(older) = replaced {
                nodes.retire(older);
            }
            Some((written, Difference::of(&written, change.at(), true)))
        }
        Node::Branch(branch) => {
            let child = &branch.children[branch.child(key)];
            let (written, difference) = overwrite(nodes, child.node, key, change)?;
            child.change(&difference);
            Some((written, difference))
        }
    }
}

/// Adds the first write of a key.
pub(super) fn insert(
    nodes: &mut Nodes,
    link: &mut Link,
    key: &[u8],
    change: Change,
) -> (Written, Difference, Option<Split>) {
    let state = nodes.now();
    let node = nodes.make_mut(link, 1);
    match node {
        Node::Leaf(leaf) => {
            let index = leaf.keys.lower_bound(key);
            let newest = NewestVersion::default();
            let (written, _) = newest.write(change, state);
            leaf.keys.insert(index, key);
            if leaf.newest.len() == leaf.newest.capacity() {
                leaf.newest.reserve_exact(4);
            }
            leaf.newest.insert(index, newest);
            (written, Difference::of(&written, change.at(), false), node.split(index, nodes))
        }
        Node::Branch(branch) => {
            let index = branch.child(key);
            let child = &mut branch.children[index];
            let (written, difference, split) = insert(nodes, &mut child.node, key, change);
            let Some(split) = split else {
                child.change(&difference);
                return (written, difference, None);
            };
            *child = Child::of(child.node);
            branch.keys.insert(index, &split.separator);
            branch.children.insert(index + 1, Child::of(split.right));
            (written, difference, node.split(index + 1, nodes))
        }
    }
}

/// Trims the history of one key. Removes empty nodes and merges small ones on the path.
pub(super) fn trim(
    nodes: &mut Nodes,
    link: &mut Link,
    key: &[u8],
    revision: i64,
    dropped: &mut impl Extend<Revision>,
) -> Difference {
    let state = nodes.now();
    match nodes.make_mut(link, 0) {
        Node::Leaf(leaf) => {
            let Ok(index) = leaf.find(key) else { return Difference::default() };
            let (dead, replaced) = leaf.trim(index, revision, state, dropped);
            if let Some(older) = replaced {
                nodes.retire(older);
            }
            Difference { garbage: -(dead as i64), ..Difference::default() }
        }
        Node::Branch(branch) => {
            let index = branch.child(key);
            let child = &mut branch.children[index];
            let difference = trim(nodes, &mut child.node, key, revision, dropped);
            child.change(&difference);
            let length = child.node.len();
            if length == 0 {
                nodes.retire(branch.children.remove(index).node);
                if !branch.children.is_empty() {
                    branch.keys.remove(index.saturating_sub(1));
                }
            } else if length < FANOUT.div_ceil(4) {
                merge(nodes, branch, index);
            }
            difference
        }
    }
}

/// Merges a child with a sibling if the result is not too full.
fn merge(nodes: &mut Nodes, branch: &mut Branch, index: usize) {
    let left = if index > 0 { index - 1 } else { index };
    let Some(right) = branch.children.get(left + 1) else { return };
    let first = &branch.children[left].node;
    let second = &right.node;
    if first.len() + second.len() > FANOUT * 3 / 4
        || first.keys().key_bytes() + second.keys().key_bytes() > MAX_KEY_BYTES / 2
    {
        return;
    }
    let right = branch.children.remove(left + 1);
    let separator = branch.keys.get(left);
    branch.keys.remove(left);
    let child = &mut branch.children[left];
    nodes.make_mut(&mut child.node, 0).append_right(&right.node, &separator);
    let mut summary = child.summary();
    summary.add(right.summary());
    *child = Child::with(child.node, summary);
    nodes.retire(right.node);
}
