//! The continuous backups of releases: a snapshot of the store with segments while it was empty, and all its changes.
//! From 3b11171f on, a copy also has the history of a store that was restored to revision 20.

use std::path::Path;
use std::process::Command;

use super::{ALONE, KELSON, RELEASES, alone, assert_json_kept, peer, succeeds, text, unpack};

fn snapshot(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(KELSON);
    succeeds(command.arg("snapshot").args(arguments).current_dir(folder).output().expect("kelson starts"))
}

/// Restores the backup in `folder`, and returns everything in the store.
fn restored(etcdctl: &Path, folder: &Path, flags: &[&str]) -> String {
    let restore = ["restore", "continuous", "--key-file", "backup.key", "--data-dir", "restored"];
    snapshot(folder, &[&restore[..], &ALONE, flags].concat());
    alone(etcdctl, &folder.join("restored"))
}

#[test]
fn the_newest_state_is_restored_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "a released continuous backup") else { return };
    for release in &RELEASES[3..] {
        let folder = unpack(release, "continuous");
        assert_eq!(restored(&etcdctl, folder.path(), &[]), text(release, "segments.txt"), "{release}");
    }
}

#[test]
fn each_history_is_restored_completely() {
    let Some(etcdctl) = peer("KELSON_TEST_ETCDCTL", "the histories of a released backup") else { return };
    for release in &RELEASES[4..] {
        for (history, expected) in [("--history=1", "segments.txt"), ("--history=2", "histories.txt")] {
            let folder = unpack(release, "histories");
            let listed = snapshot(folder.path(), &["list", "continuous", "-o", "json"]);
            assert_json_kept(release, "histories-list.json", &listed, &[]);
            assert_eq!(restored(&etcdctl, folder.path(), &[history]), text(release, expected), "{release} {history}");
        }
    }
}

#[test]
fn the_list_and_an_earlier_revision_are_those_of_the_release() {
    for release in &RELEASES[3..] {
        let folder = unpack(release, "continuous");
        let snapshot = |arguments: &[&str]| snapshot(folder.path(), arguments);
        assert_json_kept(release, "continuous-list.json", &snapshot(&["list", "continuous", "-o", "json"]), &[]);

        snapshot(&["extract", "continuous", "point.db", "--key-file", "backup.key", "--to-revision", "20"]);
        let status = snapshot(&["status", "point.db", "-o", "json"]);
        assert_json_kept(release, "continuous-point.json", &status, &["totalSize"]);
    }
}
