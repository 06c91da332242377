//! A cluster of several members, each in a process of its own.

use std::path::PathBuf;
use std::process::Command;

use kelson_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use kelson_wire::pb::etcdserverpb::{StatusRequest, StatusResponse};
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::cluster::{KELSON, START, free_port};
use crate::network::Network;
use crate::poll;
use crate::program::Program;

/// Longest clean shutdown in seconds.
const PATIENCE: u64 = 60;

/// A member, running or stopped.
pub struct Member {
    pub name: String,
    address: String,
    /// Ports for clients and for peers.
    ports: [u16; 2],
    pub program: Option<Program>,
    /// Binary that the next start of this member uses.
    pub binary: PathBuf,
}

/// Members on the loopback interface or on the hosts of a network.
pub struct Group {
    folder: TempDir,
    pub members: Vec<Member>,
    pub network: Option<Network>,
    /// Further flags of all members.
    pub flags: Vec<&'static str>,
}

impl Member {
    pub fn on_loopback(name: &str) -> Member {
        let address = "127.0.0.1".to_owned();
        Member {
            name: name.to_owned(),
            address,
            ports: [free_port(), free_port()],
            program: None,
            binary: KELSON.into(),
        }
    }

    fn on_host(name: &str, address: String) -> Member {
        Member { name: name.to_owned(), address, ports: [2379, 2380], program: None, binary: KELSON.into() }
    }

    pub fn client(&self) -> String {
        format!("http://{}:{}", self.address, self.ports[0])
    }

    pub fn peer(&self) -> String {
        format!("http://{}:{}", self.address, self.ports[1])
    }
}

impl Group {
    pub fn new(names: &[&str], network: Option<Network>) -> Group {
        let member = |(host, name): (usize, &&str)| match &network {
            Some(network) => Member::on_host(name, network.address(host)),
            None => Member::on_loopback(name),
        };
        let members = names.iter().enumerate().map(member).collect();
        Group { folder: tempfile::tempdir().expect("a temporary folder"), members, network, flags: Vec::new() }
    }

    /// Value of `--initial-cluster`.
    pub fn named(&self) -> String {
        self.members.iter().map(|member| format!("{}={}", member.name, member.peer())).collect::<Vec<_>>().join(",")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts a member and returns at once. A cluster is ready when a quorum runs.
    pub fn begin(&mut self, at: usize, state: &str) {
        let cluster = self.named();
        let member = &self.members[at];
        let client = member.client();
        let peer = member.peer();
        let mut command = match &self.network {
            Some(network) => network.command(at, &member.binary),
            None => Command::new(&member.binary),
        };
        command.args(["store", "--name", &member.name, "--initial-cluster", &cluster]);
        command.args(["--initial-cluster-state", state]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.arg("--data-dir").arg(self.path(&member.name)).args(&self.flags);
        self.members[at].program = Some(Program::start(&member.name, &mut command));
    }

    pub fn ready(&mut self, at: usize) {
        let program = self.members[at].program.as_mut().expect("it was begun");
        program.wait_for("ready to serve client requests", START);
    }

    /// Waits until a started member accepts connections from its peers.
    pub fn serves_peers(&self, at: usize) {
        let peer = self.members[at].peer();
        let address = peer.trim_start_matches("http://").to_owned();
        poll::until("it listens", START, || std::net::TcpStream::connect(&address).map(drop));
    }

    pub fn start_all(&mut self) {
        (0..self.members.len()).for_each(|at| self.begin(at, "new"));
        (0..self.members.len()).for_each(|at| self.ready(at));
    }

    pub fn kill(&mut self, at: usize) {
        self.members[at].program.take().expect("it runs").kill();
    }

    pub fn terminate(&mut self, at: usize) {
        let mut program = self.members[at].program.take().expect("it runs");
        program.signal(libc::SIGTERM);
        poll::until("it ends in order", PATIENCE, || program.try_ended().ok_or(program.output()));
    }

    /// Sends a signal to a member.
    pub fn signal(&self, at: usize, signal: i32) {
        self.members[at].program.as_ref().expect("it runs").signal(signal);
    }

    /// Channels to all members, which connect when they are used. Must be called within a runtime.
    pub fn connect(&self) -> Vec<Channel> {
        let connect = |url: String| Channel::from_shared(url).expect("a URL").connect_lazy();
        self.members.iter().map(|member| connect(member.client())).collect()
    }

    pub fn endpoints(&self, of: impl IntoIterator<Item = usize>) -> String {
        of.into_iter().map(|at| self.members[at].client()).collect::<Vec<_>>().join(",")
    }
}

async fn status(member: &Channel) -> StatusResponse {
    MaintenanceClient::new(member.clone()).status(StatusRequest {}).await.expect("a status").into_inner()
}

/// Index of the leader that the first member reports; `None` during an election.
pub async fn leader(members: &[Channel]) -> Option<usize> {
    let leader = status(&members[0]).await.leader;
    for (at, member) in members.iter().enumerate() {
        if status(member).await.header.expect("a header").member_id == leader {
            return Some(at);
        }
    }
    None
}

/// Raft term of a member.
pub async fn term(member: &Channel) -> u64 {
    status(member).await.raft_term
}
