//! Members with files whose state or log is damaged.

use std::{
    collections::HashMap,
    fs, io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kelson_engine::Command;
use openraft::EntryPayload;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::{DEADLINE, config, dump, eventually, put};
use crate::{
    Change, Config, Connection, Data, Dial, Dialing, Error, Member, Node, codec,
    log::{
        self,
        disk::{Disk, LogChange, Meta},
        segment::SegmentDisk,
    },
    repair::{
        decision::{Damage, Refusal},
        refused,
    },
    types::{LogEntry, LogId},
};

const MEMBERS: [u64; 3] = [1, 2, 3];

/// The running members by their peer URL.
#[derive(Default)]
struct Pipes(Mutex<HashMap<String, Node>>);

impl Dial for Pipes {
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a> {
        Box::pin(async move {
            let (near, far) = tokio::io::duplex(1 << 16);
            // A clone of the node could outlive its stop on this thread, and keep its files locked.
            self.0.lock().get(url).ok_or(io::ErrorKind::ConnectionRefused)?.accept(Box::new(far));
            Ok(Box::new(near) as Box<dyn Connection>)
        })
    }
}

struct Cluster {
    dir: TempDir,
    pipes: Arc<Pipes>,
    founders: &'static [u64],
}

fn url(id: u64) -> String {
    format!("http://member{id}:2380")
}

impl Cluster {
    async fn empty(founders: &'static [u64]) -> Cluster {
        let cluster = Cluster { dir: tempfile::tempdir().unwrap(), pipes: Arc::default(), founders };
        for id in founders {
            cluster.start(*id).await.unwrap();
        }
        for id in founders {
            cluster.node(*id).joined().await.unwrap();
        }
        cluster
    }

    /// Three members that have written `old/0` to `old/29`, and have purged the first of these entries.
    async fn found() -> Cluster {
        let cluster = Cluster::empty(&MEMBERS).await;
        cluster.write(1, "old", 30).await;
        cluster.agree(30).await;
        for id in MEMBERS {
            cluster.node(id).defragment().await.unwrap();
            eventually("a list of peers", || cluster.path(id).join("peers").exists()).await;
        }
        cluster
    }

    fn path(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn config(&self, id: u64) -> Config {
        let joins = !self.founders.contains(&id);
        let founder = |id| Member { id, name: format!("member{id}"), peer_urls: vec![url(id)], ..Member::default() };
        Config {
            node_id: id,
            cluster_id: 77,
            name: format!("member{id}"),
            peer_urls: vec![url(id)],
            client_urls: vec![format!("http://member{id}:2379")],
            founders: self.founders.iter().copied().filter(|_| !joins).map(founder).collect(),
            joins,
            heartbeat: Duration::from_millis(20),
            election: Duration::from_millis(300),
            request_timeout: Duration::from_secs(2),
            snapshot_entries: 20,
            kept_flushes: 2,
            dial: Some(self.pipes.clone()),
            data: Data::Dir(self.path(id)),
            ..config()
        }
    }

    async fn start(&self, id: u64) -> Result<(), Error> {
        let node = Node::open(self.config(id)).await?;
        self.pipes.0.lock().insert(url(id), node);
        Ok(())
    }

    fn node(&self, id: u64) -> Node {
        self.pipes.0.lock()[&url(id)].clone()
    }

    async fn stop(&self, id: u64) -> Result<(), Error> {
        let node = self.pipes.0.lock().remove(&url(id)).expect("a running member");
        node.shutdown().await
    }

    /// Stops idle members, and leaves their files as they were before.
    async fn kill(&self, ids: &[u64]) {
        let paths = |id: &u64| ["", "log", "state"].map(|folder| files(&self.path(*id).join(folder), "")).concat();
        let content = |path: PathBuf| Some((fs::read(&path).ok()?, path));
        let before: Vec<_> = ids.iter().flat_map(paths).filter_map(content).collect();
        for id in ids {
            self.stop(*id).await.unwrap();
            paths(id).iter().filter(|path| path.is_file()).for_each(|path| fs::remove_file(path).unwrap());
        }
        before.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    }

    /// Like [`Cluster::end`], for members that may be about to restart.
    async fn stop_all(self) {
        for id in self.founders {
            self.stop(*id).await.unwrap_or_else(|error| assert_eq!(error, Error::Replaced));
        }
    }

    async fn write(&self, id: u64, prefix: &str, count: usize) {
        let node = self.node(id);
        let writing = async {
            for number in 0..count {
                while node.propose(put(format!("{prefix}/{number}"), "value")).await.is_err() {
                    node.joined().await.unwrap();
                }
            }
        };
        tokio::time::timeout(DEADLINE, writing).await.expect("a quorum");
    }

    /// Waits until all running members have the same `count` keys. A member that has received a state or collected
    /// its entries asks for a restart, which it gets here as in the product.
    async fn agree(&self, count: usize) {
        for _ in 0..=MEMBERS.len() {
            let nodes: Vec<Node> = self.pipes.0.lock().values().cloned().collect();
            let equal = eventually("equal states", || {
                let states: Vec<_> = self.pipes.0.lock().values().map(dump).collect();
                states.iter().all(|state| state.len() == count && *state == states[0])
            });
            let ends = futures_util::future::select_all(nodes.iter().map(|node| Box::pin(node.stopped())));
            let id = tokio::select! {
                _ = equal => return,
                (_, at, _) = ends => nodes[at].status().member_id,
            };
            drop(nodes);
            println!("member {id} has stopped");
            assert_eq!(self.stop(id).await, Err(Error::Replaced));
            self.start(id).await.unwrap();
        }
        panic!("the members keep restarting");
    }

    async fn end(self) {
        let nodes: Vec<Node> = self.pipes.0.lock().drain().map(|(_, node)| node).collect();
        for node in nodes {
            node.shutdown().await.unwrap();
        }
    }
}

/// The files of a directory whose names contain `part`, the oldest first.
pub(super) fn files(dir: &Path, part: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|file| file.unwrap());
    let named = all.filter(|file| file.file_name().to_string_lossy().contains(part));
    let mut paths: Vec<PathBuf> = named.map(|file| file.path()).collect();
    paths.sort();
    paths
}

pub(super) fn flip(path: &Path, at: usize) {
    let byte = fs::read(path).unwrap()[at] ^ 0x10;
    fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(&[byte], at as u64).unwrap();
}

/// The file of a member's log that has `text`, and its position there.
fn find(member: &Path, text: &(impl AsRef<[u8]> + ?Sized)) -> (PathBuf, usize) {
    let text = text.as_ref();
    let position = |file: PathBuf| {
        let at = fs::read(&file).unwrap().windows(text.len()).position(|part| part == text)?;
        Some((file, at))
    };
    files(&member.join("log"), ".log").into_iter().find_map(position).expect("the text in the log")
}

fn damaged_log() -> Refusal {
    Refusal::of(Damage::Log, Error::storage("the log is refused"))
}

fn flip_tables(member: &Path) {
    files(&member.join("state"), ".sst").iter().for_each(|table| flip(table, 10));
}

/// Damages the first frame of the oldest file, which has the vote.
fn flip_log(member: &Path) {
    flip(&files(&member.join("log"), ".log")[0], 60);
}

#[tokio::test]
async fn a_member_with_damaged_files_starts_with_the_state_of_another() {
    let damages: [fn(&Path); 7] = [
        flip_tables,
        flip_log,
        |member| flip(&files(&member.join("state"), "MANIFEST")[0], 12),
        |member| flip(&member.join("state/CURRENT"), 12),
        |member| fs::remove_file(&files(&member.join("state"), ".sst")[0]).unwrap(),
        |member| fs::remove_dir_all(member.join("state")).unwrap(),
        |member| files(&member.join("log"), ".log").iter().for_each(|file| fs::write(file, "").unwrap()),
    ];
    let cluster = Cluster::found().await;
    for (round, damage) in damages.into_iter().enumerate() {
        let count = dump(&cluster.node(3)).len();
        cluster.stop(3).await.unwrap();
        damage(&cluster.path(3));
        cluster.start(3).await.unwrap_or_else(|error| panic!("round {round}: {error}"));
        assert_eq!(dump(&cluster.node(3)).len(), count, "round {round}: it has its data from the first moment");
        cluster.write(3, &format!("new{round}"), 2).await;
        cluster.agree(count + 2).await;
    }
    cluster.end().await;
}

#[tokio::test]
async fn two_damaged_members_get_the_state_of_the_third_and_keep_the_entries_that_it_lacks() {
    let cluster = Cluster::found().await;
    cluster.stop(1).await.unwrap();
    cluster.write(2, "new", 3).await;
    cluster.agree(33).await;
    for id in [2, 3] {
        cluster.stop(id).await.unwrap();
        flip_tables(&cluster.path(id));
    }

    cluster.start(1).await.unwrap();
    assert_eq!(dump(&cluster.node(1)).len(), 30);
    assert_eq!(tokio::join!(cluster.start(2), cluster.start(3)), (Ok(()), Ok(())));
    cluster.agree(33).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_lost_vote_is_not_replaced_while_a_member_is_down_that_may_have_got_it() {
    let cluster = Cluster::found().await;
    cluster.stop(1).await.unwrap();
    cluster.write(2, "new", 3).await;
    cluster.stop(2).await.unwrap();
    cluster.stop(3).await.unwrap();
    // Each new file and the mark have a copy of the vote.
    files(&cluster.path(3).join("log"), ".log").iter().for_each(|file| fs::write(file, [7; 512]).unwrap());
    flip(&cluster.path(3).join("log-end"), 3);
    let content = || {
        let all = ["log", "state"].into_iter().flat_map(|name| files(&cluster.path(3).join(name), ""));
        all.map(|file| fs::read(file).unwrap()).collect::<Vec<_>>()
    };
    let before = content();

    cluster.start(1).await.unwrap();
    let refusal = cluster.start(3).await.unwrap_err().to_string();
    assert!(refusal.contains("member 2: ") && refusal.contains("start the other members"), "{refusal}");
    assert!(content() == before, "a file has changed");

    cluster.start(2).await.unwrap();
    cluster.start(3).await.unwrap();
    cluster.agree(33).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_member_that_has_lost_the_record_of_its_first_start_is_not_taken_for_an_emptied_one() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.write(3, "old", 1).await;
    cluster.agree(1).await;
    eventually("a list of peers", || cluster.path(3).join("peers").exists()).await;
    cluster.stop(3).await.unwrap();
    let (file, at) = find(&cluster.path(3), &codec::encode_identity(codec::Identity { cluster: 77, node: 3 }));
    flip(&file, at);
    flip(&cluster.path(3).join("log-end"), 3);

    cluster.start(3).await.unwrap();
    assert!(!cluster.node(3).inner.handles.transport.bootstrap.is_new());
    cluster.write(1, "new", 1).await;
    cluster.agree(2).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_member_that_has_lost_its_last_write_elects_no_leader_without_it() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.agree(0).await;
    cluster.stop(3).await.unwrap();
    cluster.write(1, "acknowledged", 1).await;
    cluster.kill(&[1, 2]).await;
    let (file, at) = find(&cluster.path(2), "acknowledged/0");
    let sector = fs::OpenOptions::new().write(true).open(file).unwrap();
    sector.write_all_at(&[0; 512], at as u64 / 512 * 512).unwrap();

    for id in [2, 3] {
        cluster.start(id).await.unwrap();
    }
    // This read waits for a leader through several election timeouts.
    assert!(cluster.node(3).read_barrier().await.is_err());
    let failure = cluster.node(2).status().failure.expect("a reason");
    assert!(failure.contains("start the other members") && cluster.node(2).liveness_failure().is_none(), "{failure}");
    assert!(!files(&cluster.path(2).join("log"), ".damaged").is_empty());

    // The member with the write is enough.
    cluster.stop(3).await.unwrap();
    cluster.start(1).await.unwrap();
    cluster.agree(1).await;
    eventually("the damaged files are gone", || files(&cluster.path(2).join("log"), ".damaged").is_empty()).await;
    cluster.end().await;
}

#[tokio::test]
async fn members_start_by_themselves_if_their_states_have_the_damaged_entries() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.write(1, "old", 4).await;
    cluster.agree(4).await;
    for id in MEMBERS {
        cluster.stop(id).await.unwrap();
    }
    for id in [1, 2] {
        let (file, at) = find(&cluster.path(id), &format!("old/{id}"));
        flip(&file, at);
        cluster.start(id).await.unwrap();
        assert_eq!(cluster.node(id).integrity().damaged, 0);
    }
    cluster.write(1, "new", 1).await;
    cluster.agree(5).await;
    cluster.end().await;
}

#[tokio::test]
async fn members_that_have_all_lost_different_entries_complete_each_other() {
    let cluster = Cluster::empty(&MEMBERS).await;
    for count in 1..=4 {
        cluster.write(1, &format!("key{count}"), 1).await;
        cluster.agree(count).await;
    }
    cluster.kill(&MEMBERS).await;
    for id in MEMBERS {
        let (file, at) = find(&cluster.path(id), &format!("key{id}/0"));
        flip(&file, at);
        cluster.start(id).await.unwrap();
    }
    // A member restarts with the entries that it has collected.
    let supervise = async |id| loop {
        if cluster.node(id).joined().await.is_ok() && dump(&cluster.node(id)).len() == 4 {
            return;
        }
        cluster.stop(id).await.unwrap_or_else(|error| assert_eq!(error, Error::Replaced));
        cluster.start(id).await.unwrap();
    };
    tokio::time::timeout(DEADLINE, futures_util::future::join_all(MEMBERS.map(supervise))).await.expect("a repair");
    cluster.stop_all().await;
}

#[tokio::test]
async fn a_forced_member_has_the_entries_before_the_first_one_that_all_have_lost() {
    let cluster = Cluster::empty(&MEMBERS).await;
    for count in 1..=3 {
        cluster.write(1, &format!("key{count}"), 1).await;
        cluster.agree(count).await;
    }
    cluster.kill(&MEMBERS).await;
    for (id, key) in [(1, "key1/0"), (1, "key3/0"), (2, "key3/0"), (3, "key3/0")] {
        let (file, at) = find(&cluster.path(id), key);
        flip(&file, at);
    }
    for id in MEMBERS {
        cluster.start(id).await.unwrap();
    }
    assert_eq!(tokio::time::timeout(DEADLINE, cluster.node(1).stopped()).await, Ok(Err(Error::Replaced)));
    assert_eq!(cluster.stop(1).await, Err(Error::Replaced));
    for id in [2, 3] {
        cluster.stop(id).await.unwrap();
    }

    let forced = Node::open(Config { force_new_cluster: true, ..cluster.config(1) }).await.unwrap();
    assert_eq!(dump(&forced).len(), 2);
    forced.shutdown().await.unwrap();
}

#[tokio::test]
async fn members_whose_states_are_all_damaged_apply_their_whole_logs_again() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.write(1, "old", 3).await;
    cluster.agree(3).await;
    for id in MEMBERS {
        cluster.stop(id).await.unwrap();
        flip_tables(&cluster.path(id));
    }
    for id in MEMBERS {
        cluster.start(id).await.unwrap();
        assert!(!cluster.path(id).join("received").exists());
    }
    cluster.agree(3).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_running_member_that_gets_no_state_starts_again_and_applies_its_whole_log() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.write(1, "old", 3).await;
    cluster.agree(3).await;
    for id in [2, 3] {
        cluster.stop(id).await.unwrap();
    }
    let node = cluster.node(1);
    node.reader().record_damage("a block has a wrong checksum");
    assert_eq!(tokio::time::timeout(DEADLINE, node.stopped()).await, Ok(Err(Error::Replaced)));
    drop(node);
    assert_eq!(cluster.stop(1).await, Err(Error::Replaced));

    for id in MEMBERS {
        cluster.start(id).await.unwrap();
    }
    assert!(!cluster.path(1).join("damaged").exists());
    cluster.agree(3).await;
    cluster.end().await;
}

#[tokio::test]
async fn deleting_the_mark_of_the_end_hides_no_loss_from_a_cluster() {
    let cluster = Cluster::found().await;
    for id in [2, 3] {
        cluster.stop(id).await.unwrap();
    }
    fs::remove_file(cluster.path(3).join("log-end")).unwrap();
    let refusal = cluster.start(3).await.unwrap_err().to_string();
    assert!(refusal.contains("member 2: ") && refusal.contains("as an empty file"), "{refusal}");
    for id in [2, 3] {
        cluster.start(id).await.unwrap();
    }
    cluster.write(3, "new", 1).await;
    cluster.agree(31).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_single_member_drops_a_damaged_entry_only_if_its_state_has_it() {
    let cluster = Cluster::empty(&[1]).await;
    for prefix in ["flushed", "logged"] {
        cluster.write(1, prefix, 2).await;
        if prefix == "flushed" {
            cluster.stop(1).await.unwrap();
        } else {
            cluster.kill(&[1]).await;
        }
        let (file, at) = find(&cluster.path(1), &format!("{prefix}/1"));
        flip(&file, at);
        assert_eq!(cluster.start(1).await.is_ok(), prefix == "flushed");
    }
}

#[tokio::test]
async fn damage_that_a_single_member_survives_does_not_ask_for_a_restart() {
    let cluster = Cluster::empty(&[1]).await;
    cluster.write(1, "old", 3).await;
    let node = cluster.node(1);
    node.reader().record_damage("a block of an old version has a wrong checksum");
    assert!(node.status().failure.is_some() && node.liveness_failure().is_none());
    cluster.write(1, "new", 1).await;
    cluster.end().await;
}

#[tokio::test]
async fn the_damaged_log_of_a_sole_voter_is_not_replaced_by_the_state_of_its_learner() {
    let cluster = Cluster::empty(&[1]).await;
    cluster.node(1).change_members(Change::Add { id: 2, peer_urls: vec![url(2)], learner: true }).await.unwrap();
    cluster.start(2).await.unwrap();
    cluster.node(2).joined().await.unwrap();
    cluster.write(1, "old", 2).await;
    cluster.agree(2).await;
    cluster.stop(2).await.unwrap();
    cluster.write(1, "new", 2).await;
    cluster.stop(1).await.unwrap();
    flip_log(&cluster.path(1));
    // As after a kill, the state does not show the last writes.
    flip_tables(&cluster.path(1));

    cluster.start(2).await.unwrap();
    let refusal = cluster.start(1).await.expect_err("acknowledged writes are lost").to_string();
    assert!(refusal.contains("the only voter"), "{refusal}");
    cluster.end().await;
}

#[tokio::test]
async fn a_member_that_has_lost_its_whole_log_takes_the_last_entry_of_another_for_its_own() {
    let cluster = Cluster::empty(&[1, 2]).await;
    cluster.write(1, "old", 2).await;
    cluster.agree(2).await;
    for id in [1, 2] {
        cluster.stop(id).await.unwrap();
    }
    // Member 2 may have acknowledged this entry, and member 1 does not know whether it is committed.
    let disk = SegmentDisk::open(&cluster.path(1).join("log")).unwrap();
    let last = log::verify(&disk).unwrap().unwrap();
    let index = last.index + 1;
    let entry = LogEntry { log_id: LogId::new(last.leader_id, index), payload: EntryPayload::Blank };
    disk.write(&[LogChange::Put { index, record: codec::entry_record(&entry) }], true).unwrap();
    drop(disk);
    files(&cluster.path(2).join("log"), ".log").iter().for_each(|file| fs::write(file, [7; 512]).unwrap());
    fs::remove_file(cluster.path(2).join("log-end")).unwrap();

    cluster.start(1).await.unwrap();
    refused::repair(&cluster.config(2), damaged_log()).await.unwrap();
    let repaired = SegmentDisk::inspect(&cluster.path(2).join("log")).unwrap().unwrap();
    assert_eq!(log::lost(repaired.disk()).unwrap(), Some(entry.log_id));
    cluster.end().await;
}

#[tokio::test]
async fn a_replaced_log_has_the_lost_vote_also_after_an_interrupted_repair() {
    let cluster = Cluster::found().await;
    let term = cluster.node(3).status().term;
    cluster.stop(3).await.unwrap();
    cluster.write(1, "new", 1).await;
    flip_log(&cluster.path(3));
    let config = cluster.config(3);
    let log = cluster.path(3).join("log");
    refused::repair(&config, damaged_log()).await.unwrap();
    // A crash has come before the new log had its name.
    fs::remove_file(files(&log, ".log").last().unwrap()).unwrap();
    refused::repair(&config, damaged_log()).await.unwrap();

    let vote = SegmentDisk::inspect(&log).unwrap().unwrap().disk().meta(Meta::Vote).unwrap();
    assert!(codec::decode_vote(&vote.expect("a vote")).unwrap().leader_id.term >= term);
    cluster.start(3).await.unwrap();
    cluster.agree(31).await;
    cluster.end().await;
}

#[tokio::test]
async fn no_log_has_a_compacted_value_after_a_defragmentation_and_an_absent_member_catches_up() {
    let cluster = Cluster::empty(&MEMBERS).await;
    cluster.agree(0).await;
    cluster.stop(3).await.unwrap();
    cluster.write(1, "kept", 1).await;
    let node = cluster.node(1);
    // The end of a sector can interrupt one of the halves.
    node.propose(put("kept/0", "replaced-secret, replaced-secret")).await.unwrap();
    cluster.write(1, "kept", 2).await;
    node.propose(Command::Compact { revision: node.reader().revision() }).await.unwrap();
    drop(node);

    let has_secret = |id| {
        let mut logs = files(&cluster.path(id).join("log"), "").into_iter().flat_map(fs::read);
        logs.any(|raw| raw.windows(15).any(|part| part == b"replaced-secret"))
    };
    for id in [1, 2] {
        let node = cluster.node(id);
        node.read_barrier().await.unwrap();
        node.free_space().await.unwrap();
        assert!(has_secret(id), "member {id} keeps the entry for the others");
        node.defragment().await.unwrap();
        assert!(!has_secret(id), "member {id}");
    }
    cluster.start(3).await.unwrap();
    cluster.agree(2).await;
    cluster.end().await;
}

#[tokio::test]
async fn a_running_member_fetches_a_state_and_starts_again_with_it() {
    let cluster = Cluster::found().await;
    let node = cluster.node(2);
    flip_tables(&cluster.path(2));
    assert!(node.defragment().await.is_err());
    let ended = tokio::time::timeout(DEADLINE, node.stopped()).await.expect("a repair");
    assert_eq!(ended, Err(Error::Replaced));
    drop(node);
    assert_eq!(cluster.stop(2).await, Err(Error::Replaced));

    cluster.start(2).await.unwrap();
    cluster.write(2, "new", 2).await;
    cluster.agree(32).await;
    assert!(!cluster.path(2).join("damaged").exists());
    cluster.node(2).defragment().await.unwrap();
    cluster.end().await;
}

#[tokio::test]
async fn a_running_member_without_others_drops_a_damaged_file_of_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config { data: Data::Dir(dir.path().to_owned()), ..config() };
    let node = Node::open(config.clone()).await.unwrap();
    for number in 0..80 {
        super::write(&node, format!("key{number}"), "value").await;
    }
    let check = node.inner.handles.file_check.clone();
    let oldest = files(&dir.path().join("log"), ".log").remove(0);
    assert!(check.run(u64::MAX).await && oldest.exists());
    flip_log(dir.path());
    assert!(check.run(u64::MAX).await && !oldest.exists());

    super::write(&node, "later", "value").await;
    let expected = dump(&node);
    node.shutdown().await.unwrap();
    drop((node, check));
    let node = Node::open(config).await.unwrap();
    assert_eq!(dump(&node), expected);
    node.shutdown().await.unwrap();
}
