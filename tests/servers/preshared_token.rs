//! A server token that is chosen before the cluster exists.

use super::fixture::{Fixture, outcome};
use super::*;

const TOKEN: &str = "chosen-before-the-first-start";

#[test]
fn a_preshared_token_creates_joins_and_restores_a_cluster() {
    let backups = tempfile::tempdir().expect("a folder");
    let location = backups.path().to_str().expect("UTF-8");
    let flags = ["--token", TOKEN, "--backup-location", location];
    let mut cluster = Fixture::start(Machine::new("first"), &flags);
    let url = cluster.server.url();
    let mut second = Machine::new("second");
    second.expect_refusal(&["--token", "short"], "at least 16 characters");
    second.expect_refusal(&["--token", &cluster.token()], "needs --join");
    second.expect_refusal(&["--join", &url, "--token", "the-token-of-another-cluster"], "the token is wrong");
    second.join(&url, TOKEN);
    cluster.assert_servers(&["first", "second"]);

    let restored = Machine::new("restored");
    restored.configure("");
    let restore = ["restore", location, "--token", TOKEN, "--replace"];
    restored.admin(&restore).expect("a restore");
    assert_eq!(restored.admin(&["token"]), Ok(cluster.token()));

    // A machine that is provisioned again creates an empty cluster with the same token.
    let mut empty = Fixture::start(Machine::new("first"), &flags);
    assert!(restored.admin(&restore).unwrap_err().contains("several histories"));
    assert!(empty.restart(&["--join", &url, "--token", TOKEN]).unwrap_err().contains("a cluster of its own"));
}

#[test]
fn an_empty_store_folder_does_not_turn_a_failed_join_into_a_new_cluster() {
    let machine = Machine::new("second");
    std::fs::create_dir_all(machine.data().join("store")).expect("a mount point");
    let refusal = outcome(&mut machine.begin(&["--join", &machine.url()])).expect_err("no token");
    assert!(refusal.contains("--join needs --token"), "{refusal}");
}
