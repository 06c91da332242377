//! Replaces the store and the identity of a stopped server, and keeps the earlier ones.
//!
//! `store/` can be a mount or a link, so all happens inside of it. Each of these folders is a data directory:
//!
//! | folder in `store/` | content | after a crash |
//! |---|---|---|
//! | `.kelson-staging` | data that is being made or deleted | it is deleted |
//! | `.kelson-committed` | complete data that replaces the server's | the replacement continues |
//! | `.kelson-committed/earlier` | the server's data, while it moves out | the move continues |
//! | `replaced-TIME` | the server's earlier data | it stays until an administrator deletes it |

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use kelson_common::failpoint;
use kelson_common::file::{sync_parent, update_private};
use kelson_node::{delete_unmounted, is_mount_or_link};
use kelson_raft::STORE_ENTRIES;

use super::{DataDir, IDENTITY_FILES, MEMBER, create_private};

const STAGING: &str = ".kelson-staging";
const COMMITTED: &str = ".kelson-committed";
const EARLIER: &str = "earlier";
const REPLACED: &str = "replaced-";
/// Digits of the milliseconds since 1970 in such a name.
const TIME_DIGITS: usize = 13;

/// Whether an entry of `store/` is one of these folders.
pub fn is_replacement(name: &str) -> bool {
    name == STAGING || name == COMMITTED || is_replaced(name)
}

fn is_replaced(name: &str) -> bool {
    name.strip_prefix(REPLACED).is_some_and(|time| time.len() == TIME_DIGITS && time.parse::<u64>().is_ok())
}

/// A data directory that is being made. Dropping it deletes what has not moved away.
pub struct Staging {
    pub dir: DataDir,
    /// `store/`, if it was created for this.
    created: Option<PathBuf>,
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next command deletes what stays. `store/` goes only if it is empty.
        let _ = fs::remove_dir_all(self.dir.path());
        let _ = self.created.as_ref().map(fs::remove_dir);
    }
}

impl DataDir {
    /// Creates an empty data directory on the disk of the store.
    pub(crate) fn stage(&self) -> Result<Staging> {
        self.check_store_link()?;
        let created = Some(self.store()).filter(|store| !store.exists());
        let dir = DataDir::new(self.store().join(STAGING));
        create_private(dir.path()).with_context(|| format!("cannot write in {}", self.store().display()))?;
        Ok(Staging { dir, created })
    }

    /// [`DataDir::stage`] with a copy of this server's store and identity.
    pub(crate) fn stage_copy(&self) -> Result<Staging> {
        let staging = self.stage()?;
        let copy = &staging.dir;
        create_private(&copy.store())?;
        for name in STORE_ENTRIES.iter().filter(|name| self.store().join(name).exists()) {
            copy_tree(&self.store().join(name), &copy.store().join(name))?;
        }
        copy_identity(self, copy)?;
        Ok(staging)
    }

    /// Checks that each file can be renamed or replaced.
    pub(crate) fn check_replaceable(&self) -> Result<()> {
        let store = STORE_ENTRIES.iter().map(|name| self.store().join(name));
        let identity = IDENTITY_FILES.map(|name| self.path().join(name));
        for path in store.chain(identity).filter(|path| !path.is_symlink()) {
            ensure!(!is_mount_or_link(&path), "{} is a mount, and cannot be replaced: unmount it", path.display());
        }
        self.check_writable()
    }

    /// Makes `next`, which is in `store/`, the data of this server. Returns the folder with the earlier data, if any.
    pub(crate) fn replace_with(&self, next: &DataDir) -> Result<Option<PathBuf>> {
        let commit = || {
            let earlier = DataDir::new(next.path().join(EARLIER));
            create_private(&earlier.store())?;
            copy_identity(self, &earlier)?;
            sync_parent(earlier.path())?;
            failpoint::check("server-restore/commit")?;
            rename(next.path(), &self.store().join(COMMITTED))
        };
        commit().with_context(|| format!("cannot write in {}", self.store().display()))?;
        self.finish_replacement()
    }

    /// Cleans up after an interrupted replacement, or completes it. The caller has the lock.
    pub(super) fn resume_replacement(&self) -> Result<()> {
        let staging = self.store().join(STAGING);
        if staging.exists() {
            delete_unmounted(&staging)?;
        }
        if self.store().join(COMMITTED).exists() {
            self.finish_replacement()?;
            tracing::warn!(
                "an interrupted restore is completed; earlier data is in {}/{REPLACED}*",
                self.store().display()
            );
        }
        Ok(())
    }

    fn finish_replacement(&self) -> Result<Option<PathBuf>> {
        let next = DataDir::new(self.store().join(COMMITTED));
        let steps = || -> io::Result<Option<PathBuf>> {
            let kept = self.move_out(&DataDir::new(next.path().join(EARLIER)))?;
            failpoint::check("server-restore/move-in")?;
            move_store(&next, self)?;
            failpoint::check("server-restore/write-identity")?;
            copy_identity(&next, self)?;

            // A folder that is deleted in part must not count as committed.
            failpoint::check("server-restore/clean-up")?;
            rename(next.path(), &self.store().join(STAGING))?;
            fs::remove_dir_all(self.store().join(STAGING))?;
            Ok(kept)
        };
        steps().with_context(|| {
            format!("the data in {} is replaced in part, and the server's next start continues", self.path().display())
        })
    }

    fn move_out(&self, earlier: &DataDir) -> io::Result<Option<PathBuf>> {
        if !earlier.path().try_exists()? {
            return Ok(None);
        }
        failpoint::check("server-restore/move-out")?;
        move_store(self, earlier)?;

        failpoint::check("server-restore/keep")?;
        if earlier.has_store() || earlier.path().join(MEMBER).exists() || earlier.token().exists() {
            return self.keep_as_replaced(earlier).map(Some);
        }
        fs::remove_dir_all(earlier.path())?;
        sync_parent(earlier.path()).map(|()| None)
    }

    /// Gives a data directory in `store/` a name under which it stays.
    pub(crate) fn keep_as_replaced(&self, earlier: &DataDir) -> io::Result<PathBuf> {
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let kept = self.store().join(format!("{REPLACED}{time:0TIME_DIGITS$}"));
        rename(earlier.path(), &kept).map(|()| kept)
    }

    /// The earlier data in the folder with the name of `folder`.
    pub(crate) fn replaced(&self, folder: &Path) -> Result<DataDir> {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let kept = DataDir::new(self.store().join(&*name));
        ensure!(
            is_replaced(&name) && kept.store().is_dir(),
            "name one of the folders {}/{REPLACED}*",
            self.store().display()
        );
        Ok(kept)
    }
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

fn move_store(from: &DataDir, to: &DataDir) -> io::Result<()> {
    for name in STORE_ENTRIES {
        match from.store().join(name).symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            _ => rename(&from.store().join(name), &to.store().join(name))?,
        }
    }
    Ok(())
}

/// Also deletes the files that `from` lacks. The two can be on different disks.
fn copy_identity(from: &DataDir, to: &DataDir) -> io::Result<()> {
    create_private(&to.pki())?;
    for name in IDENTITY_FILES {
        let source = from.path().join(name);
        let target = to.path().join(name);
        if source.try_exists()? {
            update_private(&target, fs::read(source)?)?;
        } else if target.try_exists()? {
            fs::remove_file(&target)?;
            sync_parent(&target)?;
        }
    }
    sync_parent(&to.pki())
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        create_private(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::copy(from, to)?;
        File::open(to)?.sync_all()?;
    }
    sync_parent(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_of_damage_and_the_list_of_peers_stay_with_the_replaced_store() {
        let folder = tempfile::tempdir().unwrap();
        let dir = DataDir::new(folder.path());
        create_private(&dir.store().join("state")).unwrap();
        let names = ["damaged", "peers", "peers.part"];
        for name in names {
            fs::write(dir.store().join(name), "").unwrap();
        }

        let restored = dir.stage().unwrap();
        create_private(&restored.dir.store().join("state")).unwrap();
        let earlier = DataDir::new(dir.replace_with(&restored.dir).unwrap().unwrap());
        assert_eq!(names.map(|name| dir.store().join(name).exists()), [false; 3]);
        assert_eq!(names.map(|name| earlier.store().join(name).exists()), [true; 3]);
    }
}
