//! Members with a damaged value in a segment.

use std::{collections::HashMap, fs, io::Write, sync::Arc};

use kelson_engine::{
    Command, Outcome, RocksBackend,
    command::{Compare, CompareResult, CompareTarget, KeyRange, Op, Put, RangeRequest, Txn},
};
use tempfile::TempDir;

use super::Cluster;
use crate::{
    Error, Node,
    healing::scrubber,
    tests::{
        dump,
        poll::{eventually, insist},
        put, write,
    },
};

const THREE: [u64; 3] = [1, 2, 3];
const MARKER: &str = "the value of the victim. ";

fn victim() -> KeyRange {
    KeyRange { start: "victim".into(), end: "".into() }
}

/// Writes the key `decided` with the result of a comparison that holds on a sound member.
fn compare_victim() -> Command {
    let target = CompareTarget::Value(MARKER.repeat(40).into());
    let decide =
        |value: &'static str| vec![Op::Put(Put { key: "decided".into(), value: value.into(), ..Put::default() })];
    let compares = vec![Compare { range: victim(), result: CompareResult::Equal, target }];
    Command::Txn(Txn { compares, success: decide("equal"), failure: decide("different") })
}

/// Proposes a command that may be repeated, however often the leader changes.
async fn commit(node: &Node, command: Command) -> Outcome {
    insist("a write is answered", (), async || node.propose(command.clone()).await.map_err(drop)).await.unwrap()
}

async fn scrub(node: &Node) {
    scrubber::pass(&node.inner.handles.healing, u64::MAX).await.unwrap();
}

/// A cluster whose members have the key `victim` in a segment, and in no cache.
struct Damageable {
    cluster: Cluster,
    /// The directories of each member's state, ending with the present one.
    states: HashMap<u64, Vec<TempDir>>,
}

impl Damageable {
    async fn new(ids: &[u64]) -> Damageable {
        let mut store = Damageable { cluster: Cluster::found(&[], |config| config).await, states: HashMap::new() };
        store.cluster.founders = ids.to_vec();
        for id in ids {
            store.start(*id).await;
        }
        let leader = store.cluster.node(store.cluster.leader(ids).await);
        commit(&leader, put("victim", MARKER.repeat(40))).await;
        let has_value = |id: &u64| store.cluster.node(*id).reader().revision() == leader.reader().revision();
        eventually("all have the value", || ids.iter().all(has_value)).await;

        for id in ids {
            store.restart(*id).await;
        }
        store.cluster.leader(ids).await;
        store
    }

    /// Starts a member on a copy of its last state, which the handles of the stopped node keep locked.
    async fn start(&mut self, id: u64) -> Node {
        let state = tempfile::tempdir().unwrap();
        let states = self.states.entry(id).or_default();
        for file in states.last().into_iter().flat_map(|last| fs::read_dir(last).unwrap()) {
            let file = file.unwrap();
            fs::copy(file.path(), state.path().join(file.file_name())).unwrap();
        }
        // This backend writes segments itself, because the log is in memory.
        let backend = RocksBackend::open_aside(state.path()).unwrap().with_segments_from(0);
        states.push(state);
        *self.cluster.media.entry(id).or_default().backend.lock() = Some(Arc::new(backend));
        self.cluster.start(id).await.unwrap()
    }

    async fn restart(&mut self, id: u64) -> Node {
        self.cluster.stop(id).await.unwrap();
        self.start(id).await
    }

    /// Damages the value at a member. A second call undoes that.
    fn flip(&self, id: u64) {
        let segment = self.states[&id].last().unwrap().path().join("000001.val");
        let mut bytes = fs::read(&segment).unwrap();
        // A repeated put has left further versions.
        bytes.iter_mut().step_by(500).for_each(|byte| *byte = !*byte);
        fs::OpenOptions::new().write(true).open(&segment).unwrap().write_all(&bytes).unwrap();
    }

    async fn assert_equal(&self, ids: &[u64]) {
        let nodes: Vec<Node> = ids.iter().map(|id| self.cluster.node(*id)).collect();
        let is_whole = |node: &Node| node.integrity().damaged == 0 && node.status().failure.is_none();
        let is_level = |node: &Node| node.reader().revision() == nodes[0].reader().revision();
        eventually("the members are whole", || nodes.iter().all(|node| is_whole(node) && is_level(node))).await;
        assert!(nodes.iter().all(|node| dump(node) == dump(&nodes[0])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_with_the_same_damaged_value_get_it_from_the_third() {
    let store = Damageable::new(&THREE).await;
    for id in [1, 2] {
        store.flip(id);
    }
    scrub(&store.cluster.node(1)).await;
    // The second member learns of its damage when the first asks for the value.
    for id in [1, 2] {
        eventually("the value is repaired", || store.cluster.node(id).integrity().repaired_values > 0).await;
    }
    store.assert_equal(&THREE).await;
    store.cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_waits_for_the_damaged_value_that_it_must_compare() {
    let store = Damageable::new(&THREE).await;
    let leader = store.cluster.leader(&THREE).await;
    store.flip(leader);
    let outcome = commit(&store.cluster.node(leader % 3 + 1), compare_victim()).await;
    assert!(matches!(outcome, Outcome::Txn { response, .. } if response.succeeded));
    store.assert_equal(&THREE).await;
    assert_eq!(store.cluster.node(leader).integrity().repaired_values, 1);
    store.cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_needs_a_whole_state_if_the_others_have_compacted_the_value_that_it_must_compare() {
    let mut store = Damageable::new(&THREE).await;
    store.cluster.stop(3).await.unwrap();
    store.flip(3);
    let node = store.cluster.node(store.cluster.leader(&[1, 2]).await);
    commit(&node, compare_victim()).await;
    let revision = write(&node, "victim", "new").await;
    node.propose(Command::Compact { revision }).await.unwrap();
    for id in [1, 2] {
        let node = store.cluster.node(id);
        eventually("the history is compacted", || node.reader().compacted_revision() == revision).await;
        node.compaction_done().await.unwrap();
    }
    // A restart drops the copy in the cache.
    for id in [1, 2] {
        store.restart(id).await;
    }

    let state = store.start(3).await.reader().clone();
    eventually("the value is given up", || state.damage().lasting.is_some()).await;
    let decided = KeyRange { start: "decided".into(), end: "".into() };
    assert_eq!(state.range(&RangeRequest::whole(decided, 0)).unwrap().1.count, 0);
    store.cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_value_earlier_releases_cannot_supply_gives_up_the_lead_until_it_is_repaired() {
    let mut store = Damageable::new(&THREE).await;
    let damaged = store.cluster.leader(&THREE).await;
    store.cluster.net.speak(damaged, 4);
    store.flip(damaged);
    let node = store.cluster.node(damaged);
    scrub(&node).await;
    let others: Vec<u64> = THREE.into_iter().filter(|id| *id != damaged).collect();
    let successor = store.cluster.leader(&others).await;
    assert!(node.status().failure.is_some() && node.liveness_failure().is_none());

    // A leader that stops hands over to any member. The damaged one does not keep the lead.
    store.cluster.stop(successor).await.unwrap();
    let third = others.iter().copied().find(|id| *id != successor).unwrap();
    eventually("the sound member leads", || store.cluster.node(third).is_leader()).await;

    store.cluster.net.speak(damaged, u8::MAX);
    store.start(successor).await;
    store.assert_equal(&THREE).await;
    store.cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_all_damaged_keep_a_leader_and_refuse_only_what_none_can_decide() {
    let mut store = Damageable::new(&THREE).await;
    THREE.into_iter().for_each(|id| store.flip(id));
    for id in THREE {
        let refused = store.cluster.node(id).propose(compare_victim()).await;
        assert!(matches!(refused, Err(Error::Engine(kelson_engine::Error::Storage(_)))), "{refused:?}");
    }
    let first = store.cluster.leader(&THREE).await;
    store.cluster.net.isolate(first, &THREE);
    let others: Vec<u64> = THREE.into_iter().filter(|id| *id != first).collect();
    let second = store.cluster.leader(&others).await;
    commit(&store.cluster.node(second), put("other", "1")).await;

    store.cluster.net.heal();
    store.cluster.stop(first).await.unwrap();
    store.flip(first);
    store.start(first).await;
    store.assert_equal(&THREE).await;
    store.cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_member_names_the_damaged_key_and_is_whole_after_its_overwrite_and_a_compaction() {
    let mut store = Damageable::new(&[1]).await;
    store.flip(1);
    let node = store.cluster.node(1);
    let logged = node.status().index;
    assert!(matches!(node.propose(compare_victim()).await, Err(Error::Engine(kelson_engine::Error::Storage(_)))));
    assert_eq!(node.status().index, logged, "an entry that nothing can decide is in the log");
    assert_eq!(node.damaged_keys().as_deref(), Some("Damaged keys: \"victim\" (revision 2)"));
    assert!(node.status().failure.is_some_and(|failure| !failure.contains("victim")));

    let node = store.restart(1).await;
    scrub(&node).await;
    let revision = write(&node, "victim", "new").await;
    assert!(node.damaged_keys().is_some_and(|keys| keys.contains("an old version")));
    node.propose(Command::Compact { revision }).await.unwrap();
    store.assert_equal(&[1]).await;
    store.cluster.end().await;
}
