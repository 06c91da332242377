//! The OCI archive of `make package`, imported into a containerd of the test's own and run.

use std::process::Command;

use super::{PACKAGE, User, package};
use crate::cluster::{START, peer, peer_file};
use crate::program::Program;

/// Runs in namespaces of its own. Its arguments are the archive, and the folder with containerd's programs.
const SCRIPT: &str = include_str!("image.sh");

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn containerd_runs_the_image_as_a_cluster_and_as_etcd() {
    let Some(archive) = peer(PACKAGE, "the image").and_then(|_| package(".oci.tar")) else { return };
    let Some(containerd) = peer_file("containerd", "the image") else { return };
    let Some(kubectl) = peer("KELSON_TEST_KUBECTL", "the image") else { return };
    let user = User::new();
    user.install("kubectl", &kubectl);
    let mut command: Command = user.command("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]);
    command.args(["bash", "-euo", "pipefail", "-c", SCRIPT, "bash"]).arg(archive).arg(containerd.with_file_name(""));
    let mut program = Program::start("containerd", &mut command);
    assert!(program.ended(3 * START).success(), "{}", program.output());
    for expected in ["etcd Version:", "deployment \"web\" successfully rolled out", "owner 65532", "ended with 0"] {
        assert!(program.output().contains(expected), "{expected:?} is not in:\n{}", program.output());
    }
}
