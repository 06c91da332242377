//! Members with automatic membership as processes, and etcd's own etcdctl as their client.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};

use crate::poll;

pub const BINARY: &str = env!("CARGO_BIN_EXE_kelson-store");
const MAX_MEMBERS: usize = 5;

/// The output of a command, or that of its errors.
pub fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

pub struct Cluster {
    pub folder: tempfile::TempDir,
    /// The number of members in `--initial-cluster` at the next start.
    pub size: usize,
    pub scheme: &'static str,
    pub etcdctl: PathBuf,
    /// For clients, peers and metrics.
    ports: Vec<[u16; 3]>,
    running: BTreeMap<usize, Child>,
}

impl Cluster {
    pub fn new(size: usize) -> Option<Cluster> {
        let etcdctl = kelson_skip::peer("KELSON_TEST_ETCDCTL", "a client of the store")?;
        let sockets = [(); MAX_MEMBERS].map(|()| [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()));
        let ports = sockets.map(|own| own.map(|socket| socket.local_addr().unwrap().port())).into();
        let folder = tempfile::tempdir().unwrap();
        Some(Cluster { folder, size, scheme: "http", etcdctl, ports, running: BTreeMap::new() })
    }

    pub fn started(size: usize) -> Option<Cluster> {
        let mut cluster = Cluster::new(size)?;
        cluster.start_all();
        Some(cluster)
    }

    pub fn client_url(&self, member: usize) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.ports[member][0])
    }

    pub fn peer_url(&self, member: usize) -> String {
        format!("http://127.0.0.1:{}", self.ports[member][1])
    }

    fn list(&self, size: usize) -> String {
        (0..size).map(|member| format!("m{member}={}", self.peer_url(member))).collect::<Vec<_>>().join(",")
    }

    pub fn data_dir(&self, member: usize) -> PathBuf {
        self.folder.path().join(format!("m{member}"))
    }

    pub fn start(&mut self, member: usize) {
        self.start_with(member, "cluster run -- ");
    }

    /// The flags in `line` replace those that all members have.
    pub fn start_with(&mut self, member: usize, line: &str) {
        let (client, peer) = (self.client_url(member), self.peer_url(member));
        let (command, flags) =
            line.split_once(" -- ").map_or((String::new(), line), |(command, flags)| (format!("{command} --"), flags));
        let line = format!(
            "{command} --name m{member} --data-dir m{member} --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster {} \
             --listen-metrics-urls http://127.0.0.1:{} --heartbeat-interval 50 --election-timeout 400 {flags}",
            self.list(self.size),
            self.ports[member][2]
        );
        let log = File::create(self.data_dir(member).with_extension("log")).unwrap();
        let child = Command::new(BINARY).args(line.split_whitespace()).current_dir(&self.folder).stderr(log).spawn();
        assert!(self.running.insert(member, child.unwrap()).is_none());
    }

    /// Starts the members that are down, and waits until all are ready.
    pub fn start_all(&mut self) {
        for member in 0..self.size {
            if !self.running.contains_key(&member) {
                self.start(member);
            }
        }
        (0..self.size).for_each(|member| poll::until("a ready member", || self.passes(member, "/readyz")));
    }

    pub fn kill(&mut self, member: usize) {
        if let Some(mut child) = self.running.remove(&member) {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub fn terminate(&mut self, member: usize) {
        let mut child = self.running.remove(&member).unwrap();
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        child.wait().unwrap();
    }

    pub fn lose_data(&mut self, member: usize) {
        self.kill(member);
        fs::remove_dir_all(self.data_dir(member)).unwrap();
    }

    pub fn log(&self, member: usize) -> String {
        fs::read_to_string(self.data_dir(member).with_extension("log")).unwrap_or_default()
    }

    #[track_caller]
    pub fn wait_for_log(&self, member: usize, text: &str) {
        poll::until(text, || self.log(member).contains(text));
    }

    pub fn passes(&self, member: usize, probe: &str) -> bool {
        exchange(self.ports[member][2], &format!("GET {probe} HTTP/1.0\r\n\r\n")).contains(" 200 OK")
    }

    pub fn request_on_peer_port(&self, member: usize, body: &str) -> String {
        let request = format!("PUT /members/automatic HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        exchange(self.ports[member][1], &request)
    }

    pub fn etcdctl(&self, member: usize, line: &str) -> Result<String, String> {
        let mut command = Command::new(&self.etcdctl);
        run(command.current_dir(&self.folder).args(["--endpoints", &self.client_url(member)]).args(line.split(' ')))
    }

    /// Repeats a command through elections.
    #[track_caller]
    pub fn eventually(&self, member: usize, line: &str) -> String {
        let mut output = String::new();
        poll::until(line, || self.etcdctl(member, line).map(|text| output = text).is_ok());
        output
    }

    pub fn shrink(&self, size: usize, timeout: &str) -> Result<String, String> {
        run(Command::new(BINARY).args(["cluster", "shrink", "--to", &self.list(size), "--timeout", timeout]))
    }

    pub fn wait(&self, timeout: &str) -> Result<String, String> {
        run(Command::new(BINARY).args(["cluster", "wait", "--members", &self.list(self.size), "--timeout", timeout]))
    }

    pub fn recover(&self, member: usize) -> Result<String, String> {
        run(Command::new(BINARY).args(["cluster", "recover", "--peer-url", &self.peer_url(member)]))
    }
}

/// The response, which is empty after a failure.
fn exchange(port: u16, request: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) {
        let _ = stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_string(&mut response));
    }
    response
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in 0..MAX_MEMBERS {
            self.kill(member);
            // Shown if the test fails.
            println!("--- member {member}\n{}", self.log(member));
        }
    }
}
