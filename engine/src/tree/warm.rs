//! Loads the index entries of a batch of writes into the CPU caches.
//!
//! In a large index, a write mostly waits for memory, one node after another. The paths of different keys are
//! independent: this module follows several paths level by level, so that their memory accesses overlap.

use std::hint::black_box;
use std::iter::zip;

use super::node::Node;
use crate::history::{NewestVersion, OlderVersions};

/// Number of paths that are followed together. It is close to the number of memory accesses that a core can have in
/// flight.
const GROUP: usize = 16;

/// Visits the leaves of the keys. Returns the number of visits.
pub(super) fn warm<'a>(root: &Node, mut keys: impl Iterator<Item = &'a [u8]>) -> usize {
    let mut leaves = 0;
    loop {
        let mut group: [&[u8]; GROUP] = [&[]; GROUP];
        let count = zip(&mut group, keys.by_ref()).map(|(place, key)| *place = key).count();
        if count == 0 {
            return leaves;
        }
        leaves += walk(root, &group[..count]);
    }
}

/// Each round loads the data that the next one needs for all paths.
fn walk(root: &Node, keys: &[&[u8]]) -> usize {
    let mut nodes = [root; GROUP];
    let nodes = &mut nodes[..keys.len()];
    loop {
        nodes.iter().for_each(|node| node.keys().prefetch());
        let mut leaves = 0;
        let mut newest = [None; GROUP];
        for ((node, key), newest) in zip(zip(&mut *nodes, keys), &mut newest) {
            match node {
                Node::Branch(branch) => *node = &branch.children[branch.child(key)].node,
                Node::Leaf(leaf) => {
                    leaves += 1;
                    *newest = leaf.newest.get(leaf.keys.lower_bound(key));
                }
            }
        }
        // All leaves have the same depth.
        if leaves > 0 {
            let older = newest.map(|newest| newest.and_then(NewestVersion::older));
            older.into_iter().flatten().for_each(|older| _ = black_box(OlderVersions::state(older)));
            return leaves;
        }
    }
}
