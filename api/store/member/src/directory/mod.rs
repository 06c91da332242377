//! Checks the data directory before anything is opened in it, and creates it with access for its owner alone.

mod adopt;
mod etcd;

use std::fs::{DirBuilder, Metadata};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use adopt::adopt;
use etcd::MEMBER;
pub use etcd::{EtcdDirectory, EtcdDirectoryError};
use kelson_common::file::unless_absent;
use kelson_common::umask;
use kelson_raft::STORE_ENTRIES;
use serde_json::Value as Json;

use crate::log;
use crate::settings::MemberSettings;
use crate::sockets::plain;

/// What this program keeps in a data directory besides [`STORE_ENTRIES`], or a volume has at its top.
const OTHER_ENTRIES: &[&str] =
    &["fixtures", "pki", "kubeconfig", "lost+found", MEMBER, kelson_follow::migration::FOLDER];

/// How a data directory was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// Not there, with nothing of ours, or left by a first start that ended before it had founded or joined a cluster.
    Empty,
    /// With a member's data.
    Member,
}

/// Looks at the data directory, and makes it where it is missing.
///
/// # Errors
/// Where it cannot be used, or belongs to an etcd that has run.
pub fn prepare(settings: &MemberSettings) -> Result<DirectoryState, String> {
    umask::set_private();
    let path = settings.data_path();
    let is_known = |name: &str| STORE_ENTRIES.contains(&name) || OTHER_ENTRIES.contains(&name);
    for name in names(&path)?.iter().filter(|name| !is_known(name.as_str())) {
        let fields = [("filename", Json::from(name.as_str())), ("data-dir", settings.data_dir.as_str().into())];
        log::warn("found invalid file under data directory", &fields);
    }
    let failed = |what: &str, why: String| format!("cannot access data directory: {what} {}: {why}", path.display());
    match std::fs::metadata(&path) {
        Ok(found) => check(&path, &found),
        Err(_) => {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
            created.map_err(|error| failed("mkdir", plain(&error)))?;
        }
    }
    let touched = tempfile::tempfile_in(&path);
    touched.map_err(|error| failed("open", plain(&error)))?;
    // Where the log is, there is a member: the state alone can be made anew from nothing.
    let log = if settings.wal_dir.is_empty() { path.join("log") } else { settings.wal_dir.clone().into() };
    let is_member = kelson_raft::has_log(&log) || path.join("state").join("CURRENT").exists();
    if path.join(MEMBER).exists() && (!is_member || path.join("unfinished").exists()) {
        adopt(settings)?;
        return Ok(DirectoryState::Member);
    }
    Ok(if is_member && !kelson_raft::has_blank_log(&log) { DirectoryState::Member } else { DirectoryState::Empty })
}

fn names(path: &Path) -> Result<Vec<String>, String> {
    let failed = |error| format!("failed to list data directory: open {}: {}", path.display(), plain(&error));
    let Some(listed) = unless_absent(std::fs::read_dir(path)).map_err(failed)? else { return Ok(Vec::new()) };
    let mut names: Vec<_> = listed.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// A directory that others can look into is worth a warning, no more: a volume's permissions may not be ours to choose.
fn check(path: &Path, found: &Metadata) {
    let mode = found.permissions().mode();
    if mode & 0o777 != 0o700 {
        let error = format!(
            "directory {:?} exist, but the permission is \"{}\". The recommended permission is \"-rwx------\" to \
             prevent possible unprivileged access to the data",
            path.display().to_string(),
            shown(mode)
        );
        log::warn("check file permission", &[("error", error.into())]);
    }
}

/// `drwxr-xr-x`
fn shown(mode: u32) -> String {
    let bits = (0..9).rev().zip("rwxrwxrwx".chars());
    let bits = bits.map(|(bit, letter)| if mode >> bit & 1 == 1 { letter } else { '-' });
    std::iter::once('d').chain(bits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(path: &Path) -> MemberSettings {
        MemberSettings { data_dir: path.display().to_string(), ..MemberSettings::initial() }
    }

    #[test]
    fn it_is_made_for_its_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new");
        assert_eq!(prepare(&at(&path)), Ok(DirectoryState::Empty));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        std::fs::create_dir(path.join("log")).unwrap();
        std::fs::write(path.join("log/0000000000000001.log"), "").unwrap();
        assert_eq!(prepare(&at(&path)), Ok(DirectoryState::Empty), "a log without a vote or an entry");
        std::fs::write(path.join("log/0000000000000001.log"), "x").unwrap();
        assert_eq!(prepare(&at(&path)), Ok(DirectoryState::Member));
        assert_eq!(shown(0o40755), "drwxr-xr-x");
    }

    #[test]
    fn what_is_no_directory_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        let refused = prepare(&at(&file.join("x"))).unwrap_err();
        assert!(refused.contains("directory"), "{refused}");
    }
}
