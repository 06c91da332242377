//! A machine that has no room: a full disk, and a port that another program uses.

use std::net::TcpListener;
use std::process::Command;

use kelson_wire::kube::Kubeconfig;

use super::Region;
use crate::cluster::{KELSON, START};
use crate::faults::disk::SmallDisk;
use crate::program::Program;

#[test]
fn a_full_disk_refuses_a_cluster_and_the_region_goes_on() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(disk) = SmallDisk::mount(folder.path(), 48) else { return };
    let data = folder.path().join("cloud").display().to_string();
    let kelson = |arguments: &[&str]| {
        let mut command = Command::new(KELSON);
        command.args(arguments).args(["--data-dir", &data]);
        disk.inside(&command)
    };
    let mut region = Program::start("kelson cloud", &mut kelson(&["cloud", "--listen", "127.0.0.1:0"]));
    region.wait_until_ready(START);
    let run = |arguments: &[&str]| {
        let output = kelson(arguments).output().expect("kelson starts");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (is_created, text) = run(&["cluster", "create", "c1", "--node-count", "1", "--no-context"]);
    assert!(!is_created && text.contains("AllocationFailed") && text.contains("free space"), "{text}");
    let (is_listed, text) = run(&["cluster", "list"]);
    assert!(is_listed && !text.contains("c1"), "{text}");
    disk.remount("size=512m");
    let (is_created, text) = run(&["cluster", "create", "c1", "--node-count", "1", "--no-context"]);
    assert!(is_created, "{text}");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_whose_port_is_taken_starts_when_the_port_is_free_again() {
    let region = Region::start(&[]);
    region.run(&["create", "c1", "--node-count", "1"]);
    let server = Kubeconfig::load(&region.credentials("c1")).expect("a kubeconfig").server;
    region.run(&["stop", "c1"]);
    let other = TcpListener::bind(server.trim_start_matches("https://")).expect("the port of a stopped cluster");
    let refused = region.cluster(&["start", "c1"]);
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && text.contains("cannot listen on port"), "{text}");
    drop(other);
    region.run(&["start", "c1"]);
}
