//! The `sh` blocks of each tutorial, as they are printed, in one shell.

use std::path::Path;
use std::process::Command;

use super::{User, succeeds};
use crate::cluster::{peer, peer_file};
use crate::program::Program;

/// Longest run of a tutorial on a busy machine, in seconds.
const RUN: u64 = 900;

/// The lines of the code blocks of one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let blocks = page.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    blocks.filter(|(name, _)| *name == language).flat_map(|(_, block)| block.lines()).collect()
}

/// Runs a tutorial. Each line of its `text` blocks must be in the output, in their order.
fn follow(user: &User, name: &str) {
    follow_with(user, name, &[]);
}

/// The same with further flags of `unshare`.
fn follow_with(user: &User, name: &str, flags: &[&str]) {
    let Some(kubectl) = peer("KELSON_TEST_KUBECTL", "a tutorial") else { return };
    user.install("kubectl", &kubectl);
    // The network has the default ports free and reaches nothing else. All processes end with the shell.
    let isolated = [&["--net", "--pid", "--fork", "--kill-child"], flags].concat();
    if !Command::new("unshare").args(&isolated).arg("true").output().is_ok_and(|done| done.status.success()) {
        return kelson_skip::skip("a tutorial", "the permission for `unshare --net --pid`");
    }
    let page = std::fs::read_to_string(format!("docs/tutorials/{name}.md")).expect("the tutorial");
    let script = format!("ip link set lo up\n{}", blocks(&page, "sh").join("\n"));
    let mut command = user.command("unshare");
    command.args(isolated).args(["bash", "-euo", "pipefail", "-c", &script]);
    let mut program = Program::start(name, &mut command);
    let status = program.ended(RUN);
    let output = program.output();
    assert!(status.success(), "{status}:\n{output}");
    let mut printed = output.lines();
    let shown = blocks(&page, "text");
    assert!(!shown.is_empty(), "the tutorial shows no output");
    for line in shown {
        let is_same = |printed: &str| printed.split_whitespace().eq(line.split_whitespace());
        assert!(printed.any(is_same), "{line:?} is not at its place in:\n{output}");
    }
}

#[test]
fn a_workload_is_tested_on_a_named_cluster() {
    follow(&User::new(), "test");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn two_teams_share_gpus() {
    follow(&User::new(), "queues");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_of_servers_is_set_up() {
    follow(&User::new(), "server");
}

#[test]
fn etcd_and_the_control_plane_are_replaced() {
    let user = User::new();
    for name in ["etcd", "etcdctl", "etcdutl"] {
        let Some(program) = peer(&format!("KELSON_TEST_{}", name.to_uppercase()), "a tutorial") else { return };
        user.install(name, &program);
    }
    follow(&user, "replace");
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_script_for_aks_runs_offline() {
    let user = User::new();
    let Some(az) = peer_file("azure/bin/az", "a tutorial") else { return };
    user.install("az", &az);
    follow(&user, "aks");
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_bug_in_an_operator_is_found_and_fixed() {
    if peer_file("site-operator.test", "a tutorial").is_none() {
        return;
    }
    let go = |arguments: &[&str]| succeeds(Command::new("go").args(arguments).current_dir("tests/peers/operator"));
    let user = User::new();
    user.install("go", &Path::new(go(&["env", "GOROOT"]).trim()).join("bin/go"));
    let archive = user.path("example-operator.tar");
    succeeds(Command::new("tar").arg("-cf").arg(archive).args(["-C", "tests/peers/operator", "."]));

    // The tutorial has no network. It uses the caches that `.ci/peers` has filled, with the same flags.
    let setting = |name: &str| format!("{name}={}", go(&["env", name]).trim());
    let mut configure = user.command("go");
    configure.args(["env", "-w", "GOPROXY=off"]);
    configure.args(["GOMODCACHE", "GOCACHE", "CGO_ENABLED", "GOEXPERIMENT"].map(setting));
    succeeds(configure.arg(setting("GOFLAGS") + " -trimpath"));

    // `kelson check` reads in /proc whether the operator waits for a core.
    follow_with(&user, "bugs", &["--mount-proc"]);
}
