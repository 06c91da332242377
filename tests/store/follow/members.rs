//! Clusters whose members are etcd, Kelson, or Kelson that follows an etcd.

use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use super::client::Client;
use crate::cluster::{KELSON, START, peer};
use crate::group::Group;
use crate::poll;
use crate::program::Program;

pub struct Members {
    pub group: Group,
    /// The program with the arguments before the flags of a member.
    pub command: Vec<String>,
    /// Whether the URLs for clients have TLS.
    pub is_secure: bool,
}

/// Runs `kelson`. Returns its output, or its error.
pub fn kelson(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(KELSON).args(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[track_caller]
pub fn assert_refused<T: std::fmt::Debug>(result: Result<T, impl ToString>, expected: &str) {
    let error = result.expect_err(expected).to_string();
    assert!(error.contains(expected), "{expected:?} is not in: {error}");
}

impl Members {
    fn new(count: usize, command: &[&str]) -> Members {
        let group = Group::new(&["a", "b", "c"][..count], None);
        Members { group, command: command.iter().map(ToString::to_string).collect(), is_secure: false }
    }

    pub fn etcd(count: usize) -> Option<Members> {
        let program = peer("KELSON_TEST_ETCD", "following a real etcd")?;
        // The check would refuse to remove members in their first 5 s.
        Some(Members::new(count, &[program.to_str().unwrap(), "--strict-reconfig-check=false"]))
    }

    pub fn kelson(count: usize) -> Members {
        Members::new(count, &[KELSON, "store"])
    }

    pub fn following(count: usize, etcd: &Members) -> Members {
        Members::new(count, &[KELSON, "migrate", "--follow", "--from", &etcd.endpoints(), "--user=root:top", "--"])
    }

    /// Members that can go back to `etcd`. They have run as `kelson store` before.
    pub fn returning(count: usize, etcd: &Members) -> Members {
        let mut ours = Members::kelson(count).started();
        ours.client(0).put("key", "value").unwrap();
        (0..count).for_each(|at| ours.group.kill(at));
        ours.command = [KELSON, "migrate", "--to", &etcd.endpoints(), "--user=root:top", "--"].map(Into::into).into();
        ours
    }

    /// Begins the way back on a member. Returns the path of the snapshot.
    pub fn prepare_back(&self, at: usize) -> Result<String, String> {
        let snapshot = self.group.path("back.db").display().to_string();
        self.migrate(at, &["prepare-back", &snapshot]).map(|_| snapshot)
    }

    pub fn endpoints(&self) -> String {
        self.group.endpoints(0..self.group.members.len())
    }

    pub fn url(&self, at: usize) -> String {
        let url = self.group.members[at].client();
        if self.is_secure { url.replace("http:", "https:") } else { url }
    }

    /// Kills the coordinator, and leaves its journal as a crash after the commit does. Returns the ID for a fence.
    pub fn crash_after_commit(&mut self, revision: i64, keeps_etcd: bool) -> u64 {
        self.wait_for_copy(revision);
        self.group.kill(0);
        let path = self.data(0).join("migration/journal.json");
        let mut journal: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        journal["commit"] = json!({"revision": revision, "keeps_etcd": keeps_etcd});
        std::fs::write(path, journal.to_string()).unwrap();
        journal["owner"].as_u64().unwrap() << 32
    }

    pub fn data(&self, at: usize) -> PathBuf {
        self.group.path(&self.group.members[at].name)
    }

    /// The flags that a member and its restore have in common.
    pub fn identity(&self, at: usize) -> [String; 4] {
        let member = &self.group.members[at];
        [
            format!("--data-dir={}", self.data(at).display()),
            format!("--name={}", member.name),
            format!("--initial-cluster={}", self.group.named()),
            format!("--initial-advertise-peer-urls={}", member.peer()),
        ]
    }

    pub fn begin(&mut self, at: usize) -> &mut Program {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).args(self.identity(at)).arg("--bcrypt-cost=4");
        let url = self.url(at);
        let member = &mut self.group.members[at];
        command.args(["--listen-peer-urls", &member.peer(), "--listen-client-urls", &url]);
        command.args(["--advertise-client-urls", &url]);
        member.program.insert(Program::start(&member.name, &mut command))
    }

    pub fn started(mut self) -> Members {
        (0..self.group.members.len()).for_each(|at| _ = self.begin(at));
        (0..self.group.members.len()).for_each(|at| self.group.ready(at));
        self
    }

    /// Starts the only member again without its data. The cluster keeps its ID.
    pub fn emptied(mut self) -> Members {
        self.group.kill(0);
        std::fs::remove_dir_all(self.data(0)).unwrap();
        self.started()
    }

    /// Starts etcd from a snapshot.
    pub fn etcd_from(snapshot: &str) -> Option<Members> {
        let mut etcd = Members::etcd(1)?;
        etcd.restore(snapshot)?;
        Some(etcd)
    }

    /// Replaces the data of all members of etcd by a snapshot, and starts them.
    pub fn restore(&mut self, snapshot: &str) -> Option<()> {
        let etcdutl = peer("KELSON_TEST_ETCDUTL", "the way back to etcd")?;
        self.abandon();
        let count = self.group.members.len();
        for at in 0..count {
            let restored = Command::new(&etcdutl)
                .args(["snapshot", "restore", snapshot])
                .args(self.identity(at))
                .output()
                .unwrap();
            assert!(restored.status.success(), "{restored:?}");
        }
        (0..count).for_each(|at| _ = self.begin(at));
        (0..count).for_each(|at| self.group.ready(at));
        Some(())
    }

    pub fn client(&self, at: usize) -> Client {
        Client::new(&self.group.members[at].client())
    }

    /// Runs a subcommand of `kelson migrate` for a member.
    pub fn migrate(&self, at: usize, arguments: &[&str]) -> Result<Value, String> {
        let printed = kelson(&[&["migrate"], arguments, &[&self.identity(at)[0], "--output=json"]].concat())?;
        Ok(serde_json::from_str(&printed).unwrap())
    }

    /// The status of a member, also if its copy is not ready.
    pub fn status(&self, at: usize) -> Result<Value, String> {
        let output =
            Command::new(KELSON).args(["migrate", "status", &self.identity(at)[0], "--output=json"]).output().unwrap();
        serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Kills all members, and deletes their data.
    pub fn abandon(&mut self) {
        for at in 0..self.group.members.len() {
            self.group.members[at].program = None;
            if self.data(at).exists() {
                std::fs::remove_dir_all(self.data(at)).unwrap();
            }
        }
    }

    /// Waits for a status of the coordinator.
    #[track_caller]
    pub fn wait_for(&self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        poll::until("the status", START, || {
            let status = self.status(0)?;
            if is_wanted(&status) { Ok(status) } else { Err(status.to_string()) }
        })
    }

    /// Waits until all members vote, and the copy has `revision`.
    #[track_caller]
    pub fn wait_for_copy(&self, revision: i64) {
        self.wait_for(|status| {
            let is_healthy = status["error"].is_null() && status["lagSeconds"].is_number();
            is_healthy && status["voters"] == status["members"] && status["revision"].as_i64() >= Some(revision)
        });
    }
}
