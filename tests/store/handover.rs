//! A leader that gets a signal hands its leadership over before it ends.

use super::member::{get, link};
use super::several::Several;
use crate::poll;

/// The value of a series without labels.
fn metric(client: &str, name: &str) -> Option<u64> {
    let (_, page) = get(client, "/metrics");
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// The only other voter needs the vote of the stopping leader, so it wins during the handover or never.
#[test]
fn a_stopping_leader_of_two_members_votes_for_its_successor() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // A handover waits one election timeout for each of its steps.
    let mut cluster = Several::start(&link(folder.path()), &["a", "b"], &["--election-timeout=3000"]);
    let leads = |at: &usize| metric(&cluster.members[*at].client, "etcd_server_is_leader") == Some(1);
    let leader = poll::until("a member leads", 30, || (0..2).find(leads).ok_or("no leader"));
    let successor = cluster.members[1 - leader].client.clone();
    let leaders_seen = || metric(&successor, "etcd_server_leader_changes_seen_total");
    let before = leaders_seen();

    cluster.terminate(leader);

    poll::until("the successor has won an election", 30, || if leaders_seen() > before { Ok(()) } else { Err(before) });
}
