//! The invariants, over generated histories of operator actions and interrupted starts. The files of a data set
//! contain its number.

use std::cell::Cell;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

use super::marker::MARKER;
use super::*;

const LOG_FILES: [&str; 2] = ["0000000000000001.log", "0000000000000002.log"];
const OTHER_FILES: [&str; 3] = ["state/CURRENT", "log-end", "migration/journal.json"];

thread_local! {
    /// The number of changes until the next interruption.
    static REMAINING: Cell<usize> = const { Cell::new(usize::MAX) };
}

pub fn count_down() -> error::Result<()> {
    let interruption = || DirectoryError::at("change", Path::new(""))(std::io::ErrorKind::Interrupted.into());
    REMAINING.set(REMAINING.get().checked_sub(1).ok_or_else(interruption)?);
    Ok(())
}

/// Returns whether `work` has succeeded within `changes`.
fn interrupt_after(changes: usize, work: impl FnOnce() -> error::Result<()>) -> bool {
    REMAINING.set(changes);
    let result = work();
    REMAINING.set(usize::MAX);
    result.is_ok()
}

fn files_of(root: &Path, log: &Path) -> Vec<PathBuf> {
    LOG_FILES.map(|name| log.join(name)).into_iter().chain(OTHER_FILES.map(|name| root.join(name))).collect()
}

fn write(files: &[PathBuf], number: usize) {
    for file in files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, number.to_string()).unwrap();
    }
}

fn read(file: &Path) -> usize {
    fs::read_to_string(file).unwrap().parse().unwrap()
}

/// Returns `None` if the member refuses to start.
fn start(root: &Path, log: &Path) -> error::Result<Option<usize>> {
    let mut sets = DataSets::new(root, Some(log));
    mirror::recover(root, &mut sets)?;
    match sets.select() {
        Ok(Selection::Ready) => {}
        Ok(Selection::Etcd) => {
            let (staging, staged_log) = sets.begin_import()?;
            write(&files_of(&staging, &staged_log), read(&root.join("member/snap/db")));
            sets.commit_import()?;
            assert_eq!(sets.select()?, Selection::Ready);
        }
        Ok(Selection::Detached(_)) | Err(DirectoryError::ForeignMarker(_)) => return Ok(None),
        Err(error) => return Err(error),
    }
    sets.mark(true)?;
    mirror::remove(root, &sets)?;
    assert!(root.join(MARKER).is_file());
    let numbers: Vec<usize> = files_of(root, log).iter().map(|file| read(file)).collect();
    assert!(numbers.iter().all(|number| *number == numbers[0]), "mixed data sets: {numbers:?}");
    Ok(Some(numbers[0]))
}

/// Syncs to a disk would make the tests slow.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

#[test]
fn the_member_folder_selects_the_data_through_any_history_and_interruptions() {
    for seed in 0..120_usize {
        let mut hasher = DefaultHasher::new();
        let mut below = |bound: usize| {
            seed.hash(&mut hasher);
            hasher.finish() as usize % bound
        };
        let folder = scratch();
        let root = folder.path().join("data");
        let log = folder.path().join(["data/log", "wal", "data/wal", "data"][seed % 4]);
        let member = root.join(MEMBER);
        let kept = |number: usize| folder.path().join(format!("member-{number}"));
        // The history begins with the directory of an earlier release.
        write(&files_of(&root, &log), 0);
        let (mut expected, mut count) = (Some(0), 1);
        for _ in 0..10 {
            for _ in 0..below(3) {
                interrupt_after(below(24), || start(&root, &log).map(drop));
            }
            assert_eq!(start(&root, &log).unwrap(), expected, "seed {seed}");
            let Some(current) = expected else {
                unless_absent(fs::remove_dir_all(&member)).unwrap();
                let number = below(count);
                fs::rename(kept(number), &member).unwrap();
                expected = Some(number);
                continue;
            };

            let older_marker = fs::read(root.join(MARKER)).unwrap();
            assert_eq!(start(&root, &log).unwrap(), expected, "seed {seed}");
            interrupt_after(below(2), || mirror::create(&root, &mut DataSets::new(&root, Some(&log))));
            fs::rename(&member, kept(current)).unwrap();
            expected = match below(5) {
                0 => None,
                1 => {
                    fs::create_dir(&member).unwrap();
                    fs::write(root.join(MARKER), older_marker).unwrap();
                    None
                }
                2 => {
                    // The operator picks another folder after an interrupted start.
                    let (first, second) = (below(count), below(count));
                    fs::rename(kept(first), &member).unwrap();
                    interrupt_after(below(16), || start(&root, &log).map(drop));
                    fs::rename(&member, kept(first)).unwrap();
                    fs::rename(kept(second), &member).unwrap();
                    Some(second)
                }
                _ => {
                    write(&[member.join("snap/db")], count);
                    count += 1;
                    Some(count - 1)
                }
            };
        }
    }
}

#[test]
fn a_restore_leaves_no_file_of_the_previous_log_in_a_separate_folder() {
    let folder = scratch();
    let [root, log] = ["data", "wal"].map(|name| folder.path().join(name));
    write(&files_of(&root, &log), 0);
    start(&root, &log).unwrap();
    let previous = ["0000000000000001.damaged", "0000000000000001.dict"].map(|name| log.join(name));
    write(&previous, 0);

    fs::remove_dir_all(root.join(MEMBER)).unwrap();
    write(&[root.join(MEMBER).join("snap/db")], 1);
    assert_eq!(start(&root, &log).unwrap(), Some(1));
    assert!(!previous.iter().any(|file| file.exists()));
}

#[test]
fn the_member_folder_of_a_stopped_member_brings_its_data_back_through_interruptions() {
    for (changes, log) in (0..16).flat_map(|changes| [(changes, "data/log"), (changes, "wal")]) {
        let folder = scratch();
        let [root, log, kept] = ["data", log, "member.bak"].map(|name| folder.path().join(name));
        write(&files_of(&root, &log), 1);
        start(&root, &log).unwrap();
        mirror::create(&root, &mut DataSets::new(&root, Some(&log))).unwrap();

        fs::rename(root.join(MEMBER), &kept).unwrap();
        fs::remove_dir_all(&root).unwrap();
        fs::create_dir(&root).unwrap();
        fs::rename(&kept, root.join(MEMBER)).unwrap();
        assert!(interrupt_after(changes, || start(&root, &log).map(drop)) || changes < 15);
        assert_eq!(start(&root, &log).unwrap(), Some(1));
        assert_eq!(names(&root.join(MEMBER)).unwrap(), ["snap"]);
    }
}

#[test]
fn an_interrupted_move_of_an_adoption_can_be_repeated_or_reversed() {
    for (changes, is_up, ends_up) in (0..64).map(|case| (case / 4, case & 1 == 0, case & 2 == 0)) {
        let folder = scratch();
        let top = folder.path();
        let place = |is_top: bool| if is_top { top.to_owned() } else { top.join(SharedDirectory::SUBFOLDER) };
        let start_at = |is_top: bool| start(&place(is_top), &place(is_top).join("log"));
        let (shared, etcd_data) = (SharedDirectory::new(top), top.join("member.old"));
        let move_data = |is_up: bool| if is_up { shared.move_up(&etcd_data) } else { shared.move_down(&etcd_data) };
        write(&[top.join("member/snap/db")], 1);
        write(&files_of(&place(false), &place(false).join("log")), 2);
        move_data(!is_up).unwrap();
        assert_eq!(start_at(!is_up).unwrap(), Some(2));

        assert!(interrupt_after(changes, || move_data(is_up)) || changes < 15);
        assert!(matches!(start_at(true), Ok(Some(2)) | Err(_)));
        move_data(ends_up).unwrap();
        assert_eq!(start_at(ends_up).unwrap(), Some(2));
        assert_eq!(read(&etcd_data.join("snap/db")), 1);
        assert!(top.join(MARKER).is_file());
    }
}

#[test]
fn an_adoption_does_not_merge_two_data_sets() {
    let folder = scratch();
    let top = folder.path();
    write(&[top.join("state/CURRENT"), top.join("kelson/log-end")], 1);
    let shared = SharedDirectory::new(top);
    for result in [shared.move_up(&top.join("old")), shared.move_down(&top.join("old"))] {
        assert!(matches!(result, Err(DirectoryError::Occupied { .. })));
    }
}

#[test]
fn a_damaged_marker_or_link_is_rewritten() {
    let folder = scratch();
    let (root, log) = (folder.path(), folder.path().join("log"));
    write(&files_of(root, &log), 1);
    for name in [LINK, MARKER, LINK] {
        fs::write(root.join(name), [0xff; 9]).unwrap();
        assert_eq!(start(root, &log).unwrap(), Some(1));
        assert!(Link::read(&root.join(name)).unwrap().is_some());
    }
}

fn at(path: &Path) -> MemberSettings {
    MemberSettings { data_dir: path.display().to_string(), ..MemberSettings::initial() }
}

#[tokio::test]
async fn it_is_made_for_its_owner_alone() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("new");
    assert_eq!(prepare(&at(&path), false).await, Ok(DirectoryState::Empty));
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    std::fs::create_dir(path.join("log")).unwrap();
    std::fs::write(path.join("log/0000000000000001.log"), "").unwrap();
    assert_eq!(prepare(&at(&path), false).await, Ok(DirectoryState::Empty), "a log without a vote or an entry");
    std::fs::write(path.join("log/0000000000000001.log"), "x").unwrap();
    assert_eq!(prepare(&at(&path), false).await, Ok(DirectoryState::Member));
    assert_eq!(shown(0o40755), "drwxr-xr-x");
}

#[tokio::test]
async fn what_is_no_directory_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let refused = prepare(&at(&file.join("x")), false).await.unwrap_err();
    assert!(refused.contains("directory"), "{refused}");
}
