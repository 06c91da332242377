//! Values that stay in the files of the log: their space, and what copies and restarts of a directory do to them.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use super::image::Image;
use super::member::{Member, stop};
use crate::cluster::START;
use crate::faults::disk::SmallDisk;
use crate::poll;
use crate::program::Program;

const MIB: usize = 1 << 20;

/// Bytes of the files. Several links to one file count once.
fn bytes(files: Vec<PathBuf>) -> usize {
    let found = files.iter().flat_map(|file| file.metadata());
    found.map(|file| (file.ino(), file.len() as usize)).collect::<HashMap<_, _>>().values().sum()
}

#[test]
fn a_store_that_has_grown_writes_values_once_and_frees_them_after_a_compaction() {
    const KEYS: usize = 8;
    let member = Member::alone();
    let running = member.start(&[]).expect("a start");
    let revision = (0..100).map(|number| member.put_sized(number % KEYS, MIB)).max().expect("a revision");
    stop(running);
    assert!(bytes(member.files("state", "sst")) < 20 * MIB);
    assert!(bytes(member.segments()) > 80 * MIB);

    let _running = member.start(&[]).expect("a start");
    member.compact_with(revision, false).expect("a compaction");
    poll::until("the segments are collected", START, || match bytes(member.segments()) {
        left if left <= 2 * KEYS * MIB => Ok(()),
        left => Err(left),
    });
    assert_eq!(member.count(), Ok(KEYS));
}

#[test]
fn a_compaction_frees_segments_on_a_disk_with_little_room() {
    const KEYS: usize = 10;
    let member = Member::alone().with_segments();
    std::fs::create_dir(member.data()).expect("a folder");
    let Some(disk) = SmallDisk::mount(&member.data(), 24) else { return };
    let _running = Program::start("kelson store", &mut disk.inside(&member.store(&[])));
    let round = |number| member.put(number).max(member.put_sized(0, MIB / 4));
    let revision = (1..KEYS).map(round).max().expect("a revision");
    member.compact(revision).expect("a compaction");
    member.defragment().expect("a defragmentation");
    assert_eq!(member.count(), Ok(KEYS));
}

#[test]
fn a_copy_without_hard_links_takes_further_writes() {
    let member = Member::alone().with_segments();
    for round in 0..4 {
        let running = member.start(&[]).expect("a start");
        assert_eq!(member.count(), Ok(3 * round));
        (0..3).for_each(|number| _ = member.put(3 * round + number));
        if round == 1 {
            running.kill()
        } else {
            stop(running)
        }
        Image::of(&member.data()).write_to(&member.data());
    }
    assert!(!member.segments().is_empty());
}

#[test]
fn a_log_without_syncs_keeps_no_values_of_the_state() {
    let member = Member::alone().with_segments();
    let _running = member.start(&["--unsafe-no-fsync"]).expect("a start");
    member.put(0);
    assert_eq!(member.segments(), Vec::<PathBuf>::new());
}

#[test]
fn an_invalid_threshold_is_refused() {
    let member = Member::alone();
    let mut program = Program::start("store", member.store(&[]).env("KELSON_STORE_SEGMENTS_FROM", "16MiB"));
    assert!(!program.ended(START).success());
    assert!(program.output().contains("set it to a number of bytes, or to never"), "{}", program.output());
}
