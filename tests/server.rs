//! A store as a separate process, ours or a real etcd, for tests that both must pass.

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::cluster::{KELSON, START, free_port};
use crate::program::Program;

#[derive(Clone)]
pub enum Kind {
    /// `kelson store`.
    Kelson,
    /// The program of a real etcd.
    Etcd(PathBuf),
}

impl Kind {
    /// Our store, and a real etcd if `KELSON_TEST_ETCD` is set.
    pub fn all() -> Vec<Kind> {
        let etcd = kelson_skip::peer("KELSON_TEST_ETCD", "the same test on a real etcd");
        [Kind::Kelson].into_iter().chain(etcd.map(Kind::Etcd)).collect()
    }

    pub fn name(&self) -> &'static str {
        match self {
            Kind::Kelson => "kelson store",
            Kind::Etcd(_) => "etcd",
        }
    }
}

/// A running store on an empty folder. Dropping it ends the process and deletes the data.
pub struct Server {
    program: Option<Program>,
    kind: Kind,
    folder: TempDir,
    ports: [u16; 2],
}

impl Server {
    pub fn start(kind: &Kind) -> Server {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut server = Server { program: None, kind: kind.clone(), folder, ports: [free_port(), free_port()] };
        server.run();
        server
    }

    /// Client URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0])
    }

    /// A path in the same temporary folder, for files of a test.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Kills the store and restarts it on the same data and port.
    pub fn restart(&mut self) {
        if let Some(program) = self.program.take() {
            program.kill();
        }
        self.run();
    }

    fn run(&mut self) {
        let client = self.url();
        let peer = format!("http://127.0.0.1:{}", self.ports[1]);
        let mut command = match &self.kind {
            Kind::Kelson => {
                let mut command = Command::new(KELSON);
                command.arg("store");
                command
            }
            Kind::Etcd(program) => Command::new(program),
        };
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}"), "--advertise-client-urls", &client]);
        command.arg("--data-dir").arg(self.path("data")).args(["--listen-client-urls", &client]);
        // Each call of etcdctl with a user checks its password, which takes 64 times as long at the default cost.
        command.arg("--bcrypt-cost=4");
        let mut program = Program::start(self.kind.name(), &mut command);
        program.wait_for("ready to serve client requests", START);
        self.program = Some(program);
    }
}
