//! A cluster of several members of our store or of a real etcd. Both are started alike.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::member::{READY, command, link};
use crate::cluster::{START, free_port, peer};
use crate::program::Program;

/// A member, running or stopped.
pub struct One {
    name: String,
    /// `host:port` for clients.
    pub client: String,
    peer: String,
    program: Option<Program>,
}

/// The members and their temporary folder.
pub struct Several {
    program: PathBuf,
    flags: Vec<String>,
    pub members: Vec<One>,
    folder: TempDir,
}

/// Runs `tell` on our store, and on a real etcd if available, and compares the results with `file`, which was recorded
/// from a real etcd (`KELSON_UPDATE_SCENARIOS=1`).
pub fn compare(file: &str, tell: impl Fn(&Path) -> String + Sync) {
    let path = Path::new("tests/data/etcd").join(file);
    let etcd = peer("KELSON_TEST_ETCD", "the same on a real etcd");
    let folder = tempfile::tempdir().expect("a temporary folder");
    // Both mostly wait for timeouts, so they run at the same time.
    let (ours, real) = std::thread::scope(|scope| {
        let real = scope.spawn(|| etcd.as_deref().map(&tell));
        (tell(&link(folder.path())), real.join().expect("the run on a real etcd"))
    });
    if let Some(told) = real {
        match std::env::var_os("KELSON_UPDATE_SCENARIOS") {
            Some(_) => std::fs::write(&path, told).expect("a written file"),
            None => assert_eq!(told, std::fs::read_to_string(&path).expect("a file"), "{file} is not a real etcd's"),
        }
    }
    let etcds = std::fs::read_to_string(&path).expect("a file");
    let differs = ours.lines().zip(etcds.lines()).enumerate().find(|(_, (ours, etcds))| ours != etcds);
    assert_eq!(differs, None, "{file} is etcd's; this is the first line that we have otherwise");
    assert_eq!(ours.lines().count(), etcds.lines().count(), "{ours}");
}

impl Several {
    /// Starts a new cluster of `program` and waits until it is ready.
    pub fn start(program: &Path, names: &[&str], flags: &[&str]) -> Several {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let members = names.iter().map(|name| One::new(name)).collect();
        let mut several = Several { program: program.to_owned(), flags, members, folder };
        (0..names.len()).for_each(|at| several.begin(at, "new"));
        (0..names.len()).for_each(|at| several.ready(at));
        several
    }

    /// Adds a learner and starts it.
    pub fn add_learner(&mut self, name: &str) {
        let one = One::new(name);
        let added = json!({"peerURLs": [format!("http://{}", one.peer)], "isLearner": true});
        post(&self.members[0].client, "/v3/cluster/member/add", &added);
        self.members.push(one);
        self.begin(self.members.len() - 1, "existing");
    }

    fn begin(&mut self, at: usize, state: &str) {
        let all: Vec<_> = self.members.iter().map(|one| format!("{}=http://{}", one.name, one.peer)).collect();
        let one = &mut self.members[at];
        let client = format!("http://{}", one.client);
        let peer = format!("http://{}", one.peer);
        let all = all.join(",");
        let mut arguments = vec!["--name", &one.name, "--data-dir", &one.name, "--initial-cluster", &all];
        arguments.extend(["--initial-cluster-state", state]);
        arguments.extend(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        arguments.extend(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        arguments.extend(self.flags.iter().map(String::as_str));
        let mut command = command(&self.program, self.folder.path(), &arguments);
        one.program = Some(Program::start(&one.name, &mut command));
    }

    fn ready(&mut self, at: usize) {
        self.members[at].program.as_mut().expect("it was begun").wait_for(READY, START);
    }

    pub fn kill(&mut self, at: usize) {
        self.members[at].program.take().expect("it runs").kill();
    }

    /// Ends a member with SIGTERM.
    pub fn terminate(&mut self, at: usize) {
        let mut program = self.members[at].program.take().expect("it runs");
        program.signal(libc::SIGTERM);
        program.ended(START);
    }

    /// Restarts killed members and waits until they are ready.
    pub fn restart(&mut self, killed: &[usize]) {
        killed.iter().for_each(|at| self.begin(*at, "new"));
        killed.iter().for_each(|at| self.ready(*at));
    }
}

impl One {
    fn new(name: &str) -> One {
        let address = || format!("127.0.0.1:{}", free_port());
        One { name: name.to_owned(), client: address(), peer: address(), program: None }
    }
}

/// Sends a request to the JSON gateway.
pub fn post(address: &str, path: &str, body: &Value) -> Value {
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(START))).expect("a timeout");
    let body = body.to_string();
    let head = format!("POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close");
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("sent");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("an answer");
    let (head, answer) = text.split_once("\r\n\r\n").expect("a head");
    assert!(head.starts_with("HTTP/1.1 200"), "{path} {body}: {text}");
    // The body may be chunked, with the lengths on separate lines.
    let json = answer.lines().find(|line| line.starts_with('{')).unwrap_or(answer);
    serde_json::from_str(json).unwrap_or_else(|error| panic!("{path}: {error}: {text}"))
}
