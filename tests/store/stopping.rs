//! A signal ends a member while a name lookup never returns, or its data is deleted.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use tempfile::TempDir;

use super::member::{ANYWHERE, READY, command, link};
use crate::cluster::START;
use crate::poll;
use crate::program::Program;

/// A member whose lookups block, without a name server: glibc first looks for a name without dots in the file
/// `HOSTALIASES`, which is a pipe that stays empty.
struct BlockedMember {
    program: Program,
    _pipe: File,
    _folder: TempDir,
}

impl BlockedMember {
    /// Returns when the first lookup has begun.
    fn start(flags: &[&str]) -> BlockedMember {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("aliases");
        assert!(Command::new("mkfifo").arg(&path).status().expect("mkfifo").success());

        let mut command = command(&link(folder.path()), folder.path(), &[ANYWHERE, &["--name=a"], flags].concat());
        let program = Program::start("etcd", command.env("HOSTALIASES", &path));
        let open = || OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(&path);
        let pipe = poll::until("a lookup reads the pipe", START, open);
        BlockedMember { program, _pipe: pipe, _folder: folder }
    }

    fn assert_terminates(mut self) {
        self.program.signal(libc::SIGTERM);
        assert_eq!(self.program.ended(30).signal(), Some(libc::SIGTERM), "{}", self.program.output());
    }
}

#[test]
fn a_signal_ends_a_member_that_looks_up_another_one() {
    let cluster = "--initial-cluster=a=http://127.0.0.1:2380,b=http://unanswered:2380";
    let mut member = BlockedMember::start(&[cluster, "--initial-advertise-peer-urls=http://127.0.0.1:2380"]);
    member.program.wait_for("peer became inactive", START);
    member.assert_terminates();
}

#[test]
fn a_signal_ends_a_start_that_looks_up_its_own_name() {
    let flags = ["--initial-cluster=a=http://127.0.0.1:2380", "--initial-advertise-peer-urls=http://unanswered:2380"];
    BlockedMember::start(&flags).assert_terminates();
}

#[test]
fn a_signal_ends_a_member_whose_data_is_deleted() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data");
    let flag = format!("--data-dir={}", data.display());
    let mut command = command(&link(folder.path()), folder.path(), &[ANYWHERE, &[&flag]].concat());
    let mut program = Program::start("etcd", &mut command);
    program.wait_for(READY, START);
    std::fs::remove_dir_all(data).expect("deleted data");
    program.signal(libc::SIGTERM);
    assert_eq!(program.ended(30).signal(), Some(libc::SIGTERM), "{}", program.output());
}
