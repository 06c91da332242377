//! Compares the tree with an ordered map. The trees are deep enough to split and merge at every level.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::node::FANOUT;
use super::*;
use crate::history::{self, NewestVersion, Version, WriteInfo};

/// Miri is slow.
const CASES: u32 = if cfg!(miri) { 2 } else { 60 };

#[derive(Clone, Debug)]
enum Step {
    Put(u16),
    /// Two puts of a key in one transaction.
    Twice(u16),
    Delete(u16),
    /// Holds the current state and compares it from then on.
    Snapshot,
    /// Compacts at this fraction (of 255) of all revisions.
    Compact(u8),
}

fn key(number: u16) -> Vec<u8> {
    // Common prefixes of different lengths, and keys that are prefixes of other keys.
    format!("/registry/{}", &format!("{number:05}")[..3 + number as usize % 3]).into_bytes()
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..400u16).prop_map(Step::Put),
        3 => (0..400u16).prop_map(Step::Twice),
        10 => (0..400u16).prop_map(Step::Delete),
        1 => Just(Step::Snapshot),
        1 => any::<u8>().prop_map(Step::Compact),
    ]
}

/// All writes of each key with their metadata.
type Model = BTreeMap<Vec<u8>, Vec<(Revision, WriteInfo)>>;

/// Adds the same write to the tree and the model.
fn write(tree: &mut Tree, model: &mut Model, key: &[u8], at: Revision, put: bool) {
    let writes = model.entry(key.to_vec()).or_default();
    let before = writes.last().map_or(WriteInfo::default(), |(_, known)| *known);
    // The values depend on the revision, so that a mixture of two writes is detected.
    let lease = at.main * 3;
    let length = at.main as u32 * 5 + at.sub;
    let create = if before.create == 0 { at.main } else { before.create };
    let known =
        if put { WriteInfo { create, version: before.version + 1, lease, length } } else { WriteInfo::default() };
    writes.push((at, known));
    let written = tree.write(key, if put { Change::Put { at, lease, length } } else { Change::Delete { at } });
    assert_eq!((written.create, written.version), (known.create, known.version));
}

fn visible(model: &Model, revision: i64) -> Vec<(Vec<u8>, i64)> {
    let at = model.iter().filter_map(|(key, writes)| {
        let (at, known) = writes.iter().rfind(|(at, _)| at.main <= revision)?;
        (known.create != 0).then(|| (key.clone(), at.main))
    });
    at.collect()
}

/// A held state with its expected content.
struct Kept {
    state: Published,
    model: Model,
    revision: i64,
    compacted: i64,
}

impl Kept {
    fn check(&self) {
        let Kept { state, model, revision, compacted } = self;
        let mut model = model.clone();
        state.visit(Span::Range(b"", None), &mut |key, entry| {
            let writes = model.remove(key).expect("it was written");
            let (at, known) = *writes.last().expect("it was written");
            assert_eq!(entry.newest(), Version { at, tombstone: known.create == 0 });
            assert!(!entry.has_info_of(at) || *entry == known);
            assert_eq!(entry.garbage(), entry.versions() as u64 - u64::from(entry.is_live()));
            assert_eq!(entry.kept(*compacted).map(|version| version.at).collect::<Vec<_>>(), kept(&writes, *compacted));
            true
        });
        // Missing keys must be compacted.
        assert!(model.values().all(|writes| kept(writes, *compacted).is_empty()));
        let live = visible(&self.model, *revision).len() as u64;
        assert_eq!((state.summary().live, state.count(Span::Range(b"", None), i64::MAX)), (live, live));
    }
}

/// The writes of a key that a compaction retains.
fn kept(writes: &[(Revision, WriteInfo)], compacted: i64) -> Vec<Revision> {
    let last = writes.iter().rposition(|(at, _)| at.main <= compacted);
    let first = match last.map(|last| (last, writes[last])) {
        None => 0,
        Some((_, (at, _))) if at.main == compacted => writes.partition_point(|(at, _)| at.main < compacted),
        Some((last, (_, known))) => last + usize::from(known.create == 0),
    };
    writes[first..].iter().map(|(at, _)| *at).collect()
}

#[test]
fn any_keys_of_any_tree_can_be_prefetched() {
    for keys in [0, 1, FANOUT as u16, 400] {
        let mut tree = Tree::default();
        for number in 0..keys {
            let at = Revision { main: i64::from(number) + 2, sub: 0 };
            tree.write(&key(number), Change::Put { at, lease: 0, length: 0 });
        }
        let wanted: Vec<Vec<u8>> = (0..500).step_by(7).map(key).chain([Vec::new(), vec![0xff; 100]]).collect();
        for count in [0, 1, 16, 17, wanted.len()] {
            let leaves = tree.warm(wanted[..count].iter().map(Vec::as_slice));
            assert_eq!(leaves, count, "of {keys} keys");
        }
    }
}

fn check(tree: &State, model: &Model, revision: i64, from: &[u8], until: &[u8]) {
    let within = |key: &[u8]| from <= key && key < until;
    let expected: Vec<_> = visible(model, revision).into_iter().filter(|(key, _)| within(key)).collect();
    let mut seen = Vec::new();
    let span = Span::Range(from, Some(until));
    tree.visit(span, &mut |key, entry| {
        seen.extend(entry.visible(revision).map(|at| (key.to_vec(), at.main)));
        true
    });
    assert_eq!(seen, expected);
    assert_eq!(tree.count(span, revision), expected.len() as u64);
    for (key, main) in &expected {
        assert_eq!(tree.get(key).and_then(|entry| entry.visible(revision)).map(|at| at.main), Some(*main));
    }
}

/// Panics if the summary does not match the exact one.
fn same(summary: Summary, exact: Summary) {
    assert_eq!((summary.live, summary.garbage), (exact.live, exact.garbage));
    assert!(summary.newest >= exact.newest);
}

/// Returns the depth of the tree. Panics if leaves have different depths, nodes are too large or summaries are wrong.
fn shape(node: &Node) -> usize {
    assert!(node.len() <= FANOUT);
    match node {
        Node::Leaf(leaf) => {
            assert!(leaf.is_sound());
            0
        }
        Node::Branch(branch) => {
            assert_eq!(branch.keys.len() + 1, branch.children.len());
            let depths: Vec<usize> = branch.children.iter().map(|child| shape(&child.node)).collect();
            assert!(depths.windows(2).all(|pair| pair[0] == pair[1]));
            for child in &branch.children {
                same(child.summary(), child.node.summary());
                assert!(child.node.len() > 0);
            }
            depths[0] + 1
        }
    }
}

impl Tree {
    /// Panics like [`shape`].
    pub fn check_shape(&self) {
        shape(&self.root);
        same(self.summary(), self.root.summary());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn like_an_ordered_map(steps in vec(step(), 1..600), bounds in vec((0..400u16, 0..400u16), 4)) {
        let mut tree = Tree::default();
        let mut model = Model::new();
        let mut held: Vec<Kept> = Vec::new();
        let mut revision = 1;
        let mut compacted = 0;
        for step in steps {
            match step {
                Step::Put(number) | Step::Twice(number) => {
                    revision += 1;
                    for sub in 0..if matches!(step, Step::Twice(_)) { 2 } else { 1 } {
                        write(&mut tree, &mut model, &key(number), Revision { main: revision, sub }, true);
                    }
                }
                Step::Delete(number) => {
                    let lives = tree.get(&key(number)).is_some_and(Entry::is_live);
                    prop_assert_eq!(lives, visible(&model, revision).iter().any(|(other, _)| *other == key(number)));
                    if lives {
                        revision += 1;
                        write(&mut tree, &mut model, &key(number), Revision { main: revision, sub: 0 }, false);
                    }
                }
                Step::Snapshot => {
                    held.iter().for_each(Kept::check);
                    held.truncate(4);
                    held.insert(0, Kept { state: tree.publish(), model: model.clone(), revision, compacted });
                }
                Step::Compact(share) => {
                    compacted = compacted.max(revision * i64::from(share) / 255);
                    let mut from = Some(Vec::new());
                    while let Some(start) = from {
                        let mut dead = Vec::new();
                        from = tree.find_dead(&start, compacted, 3, 7, &mut dead);
                        prop_assert!(dead.len() <= 3);
                        dead.iter().for_each(|key| tree.trim(key, compacted, &mut Vec::new()));
                    }
                    shape(&tree.root);
                    held.iter().for_each(Kept::check);
                }
            }
        }
        let depth = shape(&tree.root);
        prop_assert!(depth < 8, "depth {}", depth);
        same(tree.summary(), tree.root.summary());
        for (one, other) in bounds {
            for at in [revision, (revision + compacted) / 2, compacted] {
                check(&tree, &model, at.max(compacted), &key(one.min(other)), &key(one.max(other)));
            }
            for Kept { state, model, revision, compacted } in &held {
                for at in [*revision, (revision + compacted) / 2, *compacted] {
                    check(state, model, at, &key(one.min(other)), &key(one.max(other)));
                }
            }
        }
        held.push(Kept { state: tree.publish(), model: model.clone(), revision, compacted });
        // Deleting and compacting everything leaves an empty tree.
        let all: Vec<Vec<u8>> = visible(&model, revision).into_iter().map(|(key, _)| key).collect();
        for key in &all {
            revision += 1;
            tree.write(key, Change::Delete { at: Revision { main: revision, sub: 0 } });
        }
        let mut dead = Vec::new();
        prop_assert_eq!(tree.find_dead(b"", revision + 1, usize::MAX, usize::MAX, &mut dead), None);
        dead.iter().for_each(|key| tree.trim(key, revision + 1, &mut Vec::new()));
        prop_assert_eq!((tree.summary().live, tree.summary().garbage, tree.root.len()), (0, 0, 0));
        held.iter().for_each(Kept::check);
    }
}

/// Each key with the revision of its last put, if it exists.
type Puts = Vec<(Vec<u8>, Option<i64>)>;

/// Number of nodes and arrays that this thread's trees have allocated.
fn alive() -> isize {
    nodes::ALIVE.get() + history::ALIVE.get()
}

/// Number of nodes of a tree.
fn nodes(node: &Node) -> isize {
    match node {
        Node::Leaf(_) => 1,
        Node::Branch(branch) => 1 + branch.children.iter().map(|child| nodes(&child.node)).sum::<isize>(),
    }
}

/// Number of keys with an array of older writes.
fn arrays(node: &Node) -> isize {
    match node {
        Node::Leaf(leaf) => leaf.newest.iter().filter_map(NewestVersion::older).count() as isize,
        Node::Branch(branch) => branch.children.iter().map(|child| arrays(&child.node)).sum(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: CASES, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_node_is_freed_with_the_last_state_that_contains_it(
        steps in vec((step(), 0..6_usize), 1..if cfg!(miri) { 60 } else { 400 }),
        writer_first in any::<bool>(),
    ) {
        let before = alive();
        let mut tree = Tree::default();
        // The held states with their expected content.
        let all = |state: &State| {
            let mut all = Vec::new();
            state.visit(Span::Range(b"", None), &mut |key, entry| {
                all.push((key.to_vec(), entry.visible(i64::MAX).map(|at| at.main)));
                true
            });
            all
        };
        let mut held: [Option<(Published, Puts)>; 6] = Default::default();
        let mut revision = 1;
        for (step, place) in steps {
            match step {
                Step::Put(number) | Step::Twice(number) | Step::Delete(number) => {
                    revision += 1;
                    let at = Revision { main: revision, sub: 0 };
                    tree.write(&key(number), Change::Put { at, lease: 0, length: 0 });
                }
                Step::Snapshot => {}
                Step::Compact(share) => {
                    for number in 0..u16::from(share) {
                        if tree.get(&key(number)).is_some_and(Entry::is_live) {
                            revision += 1;
                            tree.write(&key(number), Change::Delete { at: Revision { main: revision, sub: 0 } });
                        }
                        tree.trim(&key(number), revision + 1, &mut Vec::new());
                    }
                }
            }
            if revision % 3 == 0 {
                let expected = all(&tree);
                held[place] = Some((tree.publish(), expected));
            }
            for (state, expected) in held.iter().flatten() {
                prop_assert_eq!(&all(state), expected);
            }
        }
        if writer_first {
            drop(tree);
            for (state, expected) in held.iter().flatten() {
                prop_assert_eq!(&all(state), expected);
            }
        } else {
            held = Default::default();
            // The next publication frees the objects of the state before the last one.
            tree.publish();
            tree.publish();
            prop_assert_eq!(alive() - before, nodes(&tree.root) + arrays(&tree.root));
            drop(tree);
        }
        drop(held);
        prop_assert_eq!(alive(), before);
    }
}

#[test]
fn a_held_state_keeps_only_its_own_nodes() {
    let before = nodes::ALIVE.get();
    let arrays = history::ALIVE.get();
    let mut tree = Tree::default();
    let write = |tree: &mut Tree, main: i64| {
        let at = Revision { main, sub: 0 };
        tree.write(&key((main * 7 % 400) as u16), Change::Put { at, lease: 0, length: 0 });
    };
    (2..1000).for_each(|main| write(&mut tree, main));
    let held = tree.publish();
    let own = nodes(&held.root);
    for main in 1000..if cfg!(miri) { 1100 } else { 3000 } {
        write(&mut tree, main);
        if main % 5 == 0 {
            // This copies the leaf of the key.
            tree.trim(&key((main * 7 % 400) as u16), main - 500, &mut Vec::new());
        }
        let newest = tree.publish();
        // The nodes of the held state, of the newest state, and of the state before it that were replaced since.
        let path = 8;
        let alive = nodes::ALIVE.get() - before;
        assert!(alive <= own + nodes(&newest.root) + path, "{alive} nodes");
        // The array of each key, and the smaller ones that it had in the same leaf.
        let alive = history::ALIVE.get() - arrays;
        assert!(alive <= 400 * 3, "{alive} arrays");
    }
}

#[test]
fn ascending_keys_fill_their_leaves() {
    let mut tree = Tree::default();
    for number in 0..1000u32 {
        let change = Change::Put { at: Revision { main: i64::from(number) + 2, sub: 0 }, lease: 0, length: 0 };
        tree.write(format!("{number:06}").as_bytes(), change);
    }
    fn leaves(node: &Node) -> usize {
        match node {
            Node::Leaf(_) => 1,
            Node::Branch(branch) => branch.children.iter().map(|child| leaves(&child.node)).sum(),
        }
    }
    assert!(leaves(&tree.root) <= 1000 / FANOUT + 1);
}

#[test]
fn huge_keys_do_not_share_a_node() {
    let mut tree = Tree::default();
    for number in 0..20u8 {
        let key = vec![number; 100 << 10];
        tree.write(&key, Change::Put { at: Revision { main: i64::from(number) + 2, sub: 0 }, lease: 0, length: 0 });
    }
    fn heaviest(node: &Node) -> usize {
        match node {
            Node::Leaf(leaf) => leaf.keys.key_bytes(),
            Node::Branch(branch) => {
                let below = branch.children.iter().map(|child| heaviest(&child.node)).max().unwrap_or(0);
                below.max(branch.keys.key_bytes())
            }
        }
    }
    assert!(heaviest(&tree.root) <= 100 << 10);
    assert_eq!(tree.count(Span::Range(b"", None), 100), 20);
}
