//! Members with files whose state or log is damaged.

use std::{
    collections::HashMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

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
    repair::refused,
    types::{LogEntry, LogId},
};

const MEMBERS: [u64; 3] = [1, 2, 3];

/// The running members by their peer URL.
#[derive(Default)]
struct Pipes(Mutex<HashMap<String, Node>>);

impl Dial for Pipes {
    fn dial<'a>(&'a self, url: &'a str) -> Dialing<'a> {
        let node = self.0.lock().get(url).cloned();
        Box::pin(async move {
            let node = node.ok_or(io::ErrorKind::ConnectionRefused)?;
            let (near, far) = tokio::io::duplex(1 << 16);
            node.accept(Box::new(far));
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

    /// Waits until all running members have the same `count` keys.
    async fn agree(&self, count: usize) {
        eventually("equal states", || {
            let states: Vec<_> = self.pipes.0.lock().values().map(dump).collect();
            states.iter().all(|state| state.len() == count && *state == states[0])
        })
        .await;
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
    use std::os::unix::fs::FileExt;
    let byte = fs::read(path).unwrap()[at] ^ 0x10;
    fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(&[byte], at as u64).unwrap();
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
async fn a_damaged_log_is_not_replaced_while_a_member_is_down_that_may_share_an_entry_with_it() {
    let cluster = Cluster::found().await;
    cluster.stop(1).await.unwrap();
    cluster.write(2, "new", 3).await;
    cluster.stop(2).await.unwrap();
    cluster.stop(3).await.unwrap();
    flip_log(&cluster.path(3));
    // Without a state the member cannot see that member 1 is behind.
    flip_tables(&cluster.path(3));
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
    cluster.node(2).joined().await.unwrap();
    cluster.start(3).await.unwrap();
    cluster.agree(33).await;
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
async fn a_damaged_log_is_not_replaced_by_a_state_that_lacks_an_entry_of_another_log() {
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
    flip_log(&cluster.path(2));
    flip_tables(&cluster.path(2));

    cluster.start(1).await.unwrap();
    let refusal = cluster.start(2).await.unwrap_err().to_string();
    assert!(refusal.contains("new enough"), "{refusal}");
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
    refused::repair(&config, Error::storage("corrupted")).await.unwrap();
    // A crash has come between the new state and the new log.
    fs::remove_file(files(&log, ".log").last().unwrap()).unwrap();
    refused::repair(&config, Error::storage("corrupted")).await.unwrap();

    let vote = SegmentDisk::inspect(&log).unwrap().unwrap().disk().meta(Meta::Vote).unwrap();
    assert!(codec::decode_vote(&vote.expect("a vote")).unwrap().leader_id.term >= term);
    cluster.start(3).await.unwrap();
    cluster.agree(31).await;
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
