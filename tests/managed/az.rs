//! The unmodified Azure CLI, with a new configuration folder, and kubectl with the credentials that it fetches.

use std::process::Command;

use super::Region;
use crate::cluster::{peer, peer_file};
use crate::program::Program;

/// Longest run of all commands on a busy machine, in seconds: each start of the CLI takes some.
const ALL: u64 = 1200;

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_azure_cli_manages_clusters() {
    run(include_str!("az.sh"));
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_commands_in_refusals_work() {
    run(include_str!("az_remedies.sh"));
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_azure_cli_manages_what_is_around_a_cluster() {
    run(include_str!("az_around.sh"));
}

/// Logs in, and runs what a user types. `$KUBECTL` is kubectl.
fn run(commands: &str) {
    let script = [include_str!("az_login.sh"), commands].concat();
    let Some(az) = peer_file("azure/bin/az", "the Azure CLI against the region") else { return };
    let Some(kubectl) = peer("KELSON_TEST_KUBECTL", "kubectl with credentials from the Azure CLI") else { return };
    let bin = az.parent().expect("a folder");
    let region = Region::start(&[]);
    let home = region.folder.path().join("home");
    std::fs::create_dir_all(&home).expect("a folder");
    let mut command = Command::new("bash");
    command.args(["-euo", "pipefail", "-c", &script]).env_clear();
    command.env("PATH", format!("{}:/usr/local/bin:/usr/bin:/bin", bin.display()));
    command.env("HOME", &home).env("KUBECONFIG", home.join("config")).env("KUBECTL", kubectl);
    command.env("REGION", region.path("")).env("URL", &region.url);
    // Whatever is not for the region ends here: no request leaves the machine.
    for proxy in ["HTTPS_PROXY", "HTTP_PROXY", "https_proxy", "http_proxy"] {
        command.env(proxy, "http://127.0.0.1:9");
    }
    command.env("NO_PROXY", "127.0.0.1").env("no_proxy", "127.0.0.1");
    let mut program = Program::start("az", &mut command);
    let status = program.ended(ALL);
    assert!(status.success(), "{status}");
}
