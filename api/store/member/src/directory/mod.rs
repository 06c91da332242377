//! Checks the data directory before anything is opened in it, and creates it with access for its owner alone.
//!
//! etcd keeps all its data in the `member` folder, so its runbooks replace or remove that folder. Kelson keeps its data
//! beside the folder, and a marker inside. Invariants:
//!
//! 1. A member serves the data set that the `member` folder holds or names, or it refuses to start. The exception is a
//!    folder from etcdutl that an earlier release has converted, or allows deleting: the member warns and goes on.
//! 2. A start deletes no data set. Putting a `member` folder back brings its data back.
//! 3. etcd does not start on a directory in which a member has run.
//! 4. After a crash at any step, the next start has the same result. Files of two data sets are never mixed.
//! 5. A refused start changes no data set.
//! 6. Unless the process was killed, the `member` folder of a stopped member is enough to bring its data back.

mod adopt;
mod data_sets;
mod error;
mod etcd;
mod marker;
mod mirror;
mod shared;
#[cfg(test)]
mod tests;

use std::fs::{DirBuilder, Metadata};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use adopt::adopt;
use data_sets::{CONVERTED_PREFIX, DataSets, LOCK, SET_ASIDE_PREFIX, STAGING, Selection};
pub use error::DirectoryError;
use etcd::MEMBER;
pub use etcd::{EtcdDirectory, EtcdDirectoryError};
use kelson_common::file::unless_absent;
use kelson_common::umask;
use kelson_raft::STORE_ENTRIES;
use marker::{LINK, Link};
use serde_json::Value as Json;
pub use shared::SharedDirectory;

use crate::settings::MemberSettings;
use crate::sockets::plain;
use crate::{cluster, discovery, log, tls};

/// What this program keeps in a data directory besides [`STORE_ENTRIES`], or a volume has at its top.
const OTHER_ENTRIES: &[&str] =
    &["fixtures", "pki", "kubeconfig", "lost+found", MEMBER, LINK, STAGING, kelson_follow::migration::FOLDER];

const PERMISSION_REMEDY: &str =
    "; give it to this user, or run as its owner. In a pod, set fsGroup or runAsUser in the securityContext";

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
pub async fn prepare(settings: &MemberSettings, follows_etcd: bool) -> Result<DirectoryState, String> {
    umask::set_private();
    let path = settings.data_path();
    let is_known = |name: &str| {
        STORE_ENTRIES.contains(&name)
            || OTHER_ENTRIES.contains(&name)
            || [SET_ASIDE_PREFIX, CONVERTED_PREFIX].iter().any(|prefix| name.starts_with(prefix))
    };
    for name in names(&path)?.iter().filter(|name| !is_known(name.as_str())) {
        let fields = [("filename", Json::from(name.as_str())), ("data-dir", settings.data_dir.as_str().into())];
        log::warn("found invalid file under data directory", &fields);
    }
    let failed = |what: &str, error: std::io::Error| {
        let remedy = if error.kind() == std::io::ErrorKind::PermissionDenied { PERMISSION_REMEDY } else { "" };
        format!("cannot access data directory: {what} {}: {}{remedy}", path.display(), plain(&error))
    };
    match std::fs::metadata(&path) {
        Ok(found) => check(&path, &found),
        Err(_) => {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
            created.map_err(|error| failed("mkdir", error))?;
        }
    }
    let touched = tempfile::tempfile_in(&path);
    touched.map_err(|error| failed("open", error))?;

    let mut sets = DataSets::new(&path, settings.wal_path());
    let incoming = path.join("incoming");
    if incoming.exists() && !path.join(LOCK).exists() && !sets.has_data() {
        let incoming = incoming.display();
        return Err(format!("{incoming} does not belong to a store, and would be deleted: name another --data-dir"));
    }
    mirror::recover(&path, &mut sets).map_err(|error| error.to_string())?;
    match sets.select().map_err(|error| error.to_string())? {
        Selection::Ready => {}
        Selection::Etcd => adopt(settings, &mut sets, follows_etcd)?,
        Selection::Detached(link) => handle_removed_marker(settings, &mut sets, link).await?,
    }
    Ok(if sets.has_data() { DirectoryState::Member } else { DirectoryState::Empty })
}

/// A missing folder alone is no order to drop the data. The cluster must confirm that it expects a new member here.
async fn handle_removed_marker(settings: &MemberSettings, sets: &mut DataSets, link: Link) -> Result<(), String> {
    let refusal = DirectoryError::MarkerRemoved(settings.data_path());
    if settings.initial_cluster_state != "new" {
        let mut joining = settings.clone();
        tls::generate(&mut joining, tls::TlsSide::Peer)?;
        discovery::complete(&mut joining).await?;
        let joined = cluster::join(&joining, &tls::dial(&joining)?).await;
        joined.map_err(|why| format!("{refusal}. It cannot join as a new member: {why}"))?;
        return sets.set_aside().map_err(|error| error.to_string());
    }
    if !link.is_from_etcdutl {
        return Err(refusal.to_string());
    }
    let message = "the restored member folder was removed, but its data is still served; to start without data, empty \
                   the whole data directory";
    log::warn(message, &[("data-dir", settings.data_dir.as_str().into())]);
    sets.unlink().map_err(|error| error.to_string())
}

/// Makes room for the data of a new member, and keeps the files of the previous one.
///
/// # Errors
/// If a file cannot be moved.
pub fn set_aside(settings: &MemberSettings) -> Result<(), DirectoryError> {
    let mut sets = DataSets::new(&settings.data_path(), settings.wal_path());
    sets.lock()?;
    mirror::remove(&settings.data_path(), &sets)?;
    sets.set_aside()?;
    sets.unlink()
}

/// Renews the marker of a running member. A failure, such as a full disk, does not stop the member.
pub fn renew_marker(settings: &MemberSettings) {
    let path = settings.data_path();
    let sets = DataSets::new(&path, settings.wal_path());
    if let Err(error) = sets.mark(!settings.unsafe_no_fsync).and(mirror::remove(&path, &sets)) {
        log::warn("cannot update the marker in the member folder", &[("error", error.to_string().into())]);
    }
}

/// Whether the folder of the state, which a running member always has, is absent.
pub fn has_no_state(settings: &MemberSettings) -> bool {
    matches!(settings.data_path().join("state").try_exists(), Ok(false))
}

/// Makes the `member` folder of a stopped member a complete copy of its data.
pub fn fill_member_folder(settings: &MemberSettings) {
    let path = settings.data_path();
    if let Err(error) = mirror::create(&path, &mut DataSets::new(&path, settings.wal_path())) {
        let message = "cannot link the data into the member folder; a backup needs the whole data directory";
        log::warn(message, &[("error", error.to_string().into())]);
    }
}

/// Keeps etcd from starting on a newly restored data directory.
///
/// # Errors
/// If the marker cannot be written.
pub fn mark_directory(path: &Path) -> Result<(), DirectoryError> {
    DataSets::new(path, None).mark(true)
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
