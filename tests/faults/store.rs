//! `kelson store` as a process that is killed, stopped and restarted with the same data directory and port.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::cluster::{KELSON, START, free_port};
use crate::program::Program;

/// A data directory and its addresses, independent of the process.
pub struct Place {
    folder: TempDir,
    /// Ports for clients and for peers.
    ports: [u16; 2],
}

/// Log message of a store that serves clients.
pub const READY: &str = "ready to serve client requests";

impl Place {
    pub fn new() -> Place {
        Place { folder: tempfile::tempdir().expect("a temporary folder"), ports: [free_port(), free_port()] }
    }

    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Client URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0])
    }

    /// Builds the command that serves the data directory `data` at this address.
    pub fn command_on(&self, data: &Path) -> Command {
        let clients = self.url();
        let peers = format!("http://127.0.0.1:{}", self.ports[1]);
        let mut command = Command::new(KELSON);
        command.arg("store").arg("--data-dir").arg(data);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
        command.args(["--initial-cluster", &format!("default={peers}")]);
        command
    }

    /// Starts the store on its own data directory and waits until it serves clients.
    pub fn start(&self) -> Program {
        let mut program = Program::start("kelson store", &mut self.command_on(&self.data()));
        program.wait_for(READY, START);
        program
    }
}
