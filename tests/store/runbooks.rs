//! etcd's runbooks, which replace or remove the `member` folder, or start etcd on the directory again.

use std::fs;
use std::process::Command;

use kelson_wire::pb::etcdserverpb::StatusResponse;

use super::follow::members::{Members, kelson};
use super::remedies::{refusal, run_etcdctl};
use crate::cluster::{START, peer};
use crate::commands::uninstall::private_machine;
use crate::poll;

/// Saves a snapshot with the value `saved`, writes `later`, and stops the members.
pub fn with_snapshot(members: Members) -> Members {
    let mut members = members.started();
    members.client(0).put("key", "saved").unwrap();
    kelson(&["snapshot", "save", &snapshot(&members), "--endpoints", &members.url(0)]).unwrap();
    members.client(0).put("key", "later").unwrap();
    (0..members.group.members.len()).for_each(|at| members.group.kill(at));
    members
}

fn snapshot(members: &Members) -> String {
    members.group.path("saved.db").display().to_string()
}

/// Restores the snapshot elsewhere, and swaps the `member` folder. The previous one becomes `member.bak`.
pub fn restore_member_folder(members: &Members, at: usize) -> Option<()> {
    let mut command = Command::new(peer("KELSON_TEST_ETCDUTL", "etcd's runbooks")?);
    let restored = members.group.path("restored");
    command.args(["snapshot", "restore", &snapshot(members)]).args(&members.identity(at)[1..]);
    let output = command.arg("--data-dir").arg(&restored).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    shell(members, at, "rm -rf member.bak; mv member member.bak; mv ../restored/member .");
    Some(())
}

/// Runs a script in a member's data directory.
#[track_caller]
pub fn shell(members: &Members, at: usize, script: &str) {
    assert!(Command::new("sh").args(["-c", script]).current_dir(members.data(at)).status().unwrap().success());
}

/// Starts all members, reads the value from each, and stops them.
#[track_caller]
pub fn assert_serve(members: &mut Members, value: &str) {
    let all = 0..members.group.members.len();
    all.clone().for_each(|at| _ = members.begin(at));
    for at in all.clone() {
        members.group.ready(at);
        assert_eq!(poll::until("a read", START, || members.client(at).keys(0)).0[0].value, value);
    }
    all.for_each(|at| members.group.kill(at));
}

#[track_caller]
fn assert_refuses(members: &mut Members, at: usize, expected: &str) {
    let message = refusal(members, at);
    assert!(message.contains(expected), "{message}");
}

fn with_etcd(members: &mut Members, work: impl FnOnce(&mut Members)) -> Option<()> {
    let own = std::mem::replace(&mut members.command, Members::etcd(0)?.command);
    work(members);
    members.command = own;
    Some(())
}

#[test]
fn a_restored_member_folder_is_served_and_the_previous_one_undoes_that() {
    for (count, wal_dir) in [(1, None), (1, Some("wal")), (1, Some("a/member/wal")), (3, None)] {
        let mut members = Members::kelson(count);
        members.command.extend(wal_dir.map(|name| format!("--wal-dir={}", members.group.path(name).display())));
        let mut members = with_snapshot(members);
        let Some(()) = (0..count).try_for_each(|at| restore_member_folder(&members, at)) else { return };
        assert_serve(&mut members, "saved");
        shell(&members, 0, "test $(ls -d set-aside-* | wc -l) = 1");
        (0..count).for_each(|at| shell(&members, at, "rm -r member && mv member.bak member"));
        assert_serve(&mut members, "later");
    }
}

#[test]
fn a_damaged_restore_leaves_the_data_in_place() {
    let mut members = with_snapshot(Members::kelson(1));
    let Some(()) = restore_member_folder(&members, 0) else { return };
    shell(&members, 0, "truncate -s 5000 member/snap/db");
    assert_refuses(&mut members, 0, "two data sets");
    shell(&members, 0, "rm -r member member-link");
    assert_serve(&mut members, "later");
}

#[test]
fn etcd_does_not_start_on_a_used_or_restored_directory() {
    let mut members = with_snapshot(Members::kelson(1));
    let refuses = |etcd: &mut Members| assert_refuses(etcd, 0, "member/snap");
    let Some(()) = with_etcd(&mut members, refuses) else { return };
    assert_serve(&mut members, "later");

    members.abandon();
    let [data_dir, ..] = members.identity(0);
    kelson(&["snapshot", "restore", &snapshot(&members), &data_dir]).unwrap();
    with_etcd(&mut members, refuses);
    assert_serve(&mut members, "saved");
}

#[test]
fn a_rollback_to_etcd_works_and_its_data_is_not_ignored_afterwards() {
    let mut members = with_snapshot(Members::kelson(1));
    let Some(()) = restore_member_folder(&members, 0) else { return };
    let Some(()) = with_etcd(&mut members, |etcd| assert_serve(etcd, "saved")) else { return };
    assert_refuses(&mut members, 0, "two data sets");
    // Earlier releases did not write this file.
    shell(&members, 0, "rm member-link");
    assert_refuses(&mut members, 0, "two data sets");
}

#[test]
fn a_removed_or_outdated_member_folder_is_refused() {
    let mut members = with_snapshot(Members::kelson(1));
    shell(&members, 0, "cp -a member ../copy");
    assert_serve(&mut members, "later");
    for (script, expected) in
        [("rm member/*", "was removed"), ("rmdir member", "was removed"), ("cp -a ../copy member", "an older copy")]
    {
        shell(&members, 0, script);
        assert_refuses(&mut members, 0, expected);
    }
    shell(&members, 0, "rm member/snap member-link");
    assert_serve(&mut members, "later");
    shell(&members, 0, "tar cf ../markers.tar member* && rm -r ./* && tar xf ../markers.tar");
    assert_refuses(&mut members, 0, "data that is not in");
    shell(&members, 0, "rm -r ./* && cp -a ../copy member");
    assert_refuses(&mut members, 0, "data that is not in");
}

#[test]
fn a_member_without_its_member_folder_rejoins_once_it_is_added_again() {
    let mut members = Members::kelson(3);
    members.command.push("--strict-reconfig-check=false".into());
    let mut members = members.started();
    members.client(0).put("key", "value").unwrap();
    let status: StatusResponse = members.client(2).call("Maintenance/Status", ()).unwrap();
    members.group.terminate(2);
    shell(&members, 2, "rm -rf member");
    members.command.push("--initial-cluster-state=existing".into());
    assert_refuses(&mut members, 2, "has already been bootstrapped");

    let command = ["etcdctl", "member"].map(String::from);
    run_etcdctl(&members.url(0), &command, &["remove", &format!("{:x}", status.header.unwrap().member_id)]);
    run_etcdctl(&members.url(0), &command, &["add", "c", "--peer-urls", &members.group.members[2].peer()]);
    members.begin(2);
    members.group.ready(2);
    assert_eq!(poll::until("a read", START, || members.client(2).keys(0)).0[0].value, "value");
    shell(&members, 2, "test -f set-aside-*/state/CURRENT");
}

#[test]
fn an_earlier_release_keeps_its_data_only_beside_the_snapshot_that_it_converted() {
    let mut members = with_snapshot(Members::kelson(1));
    let Some(()) = restore_member_folder(&members, 0) else { return };
    shell(&members, 0, "rm -f member-link");
    assert_refuses(&mut members, 0, "two data sets");
    shell(&members, 0, "touch -r lock member/snap/db");
    assert_serve(&mut members, "later");
    // The manual of those releases allows this.
    shell(&members, 0, "test -f member/snap && rm -r member");
    assert_serve(&mut members, "later");
}

#[test]
fn a_first_start_does_not_delete_a_folder_with_a_name_that_the_store_uses() {
    let mut members = Members::kelson(1);
    let folder = members.data(0).join("incoming");
    fs::create_dir_all(&folder).unwrap();
    assert_refuses(&mut members, 0, "name another --data-dir");
    assert!(folder.exists());
}

#[test]
fn an_adopted_store_serves_a_snapshot_that_is_restored_as_for_etcd() {
    const WHAT: &str = "a restore in an adopted cluster";
    let Some(_) = peer("KELSON_TEST_ETCDCTL", WHAT).and(peer("KELSON_TEST_ETCDUTL", WHAT)) else { return };
    if !private_machine("true").output().is_ok_and(|output| output.status.success()) {
        return kelson_skip::skip(WHAT, "the permission for `unshare --mount`");
    }
    let output = private_machine(include_str!("adopted_restore.sh")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
