//! Selects the data set that the `member` folder names, and sets the others aside.
//!
//! A data set consists of the files in `set-aside-ID` and, while `member-link` has its ID, those at the top of the
//! directory. That file moves in first and moves out last, so an interrupted move needs no journal. A separate log
//! directory has folders of the same names.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf, absolute};

use kelson_common::failpoint;
use kelson_common::file::{sync_parent, unless_absent};
use kelson_raft::STORE_ENTRIES;

use super::error::{DirectoryError, Result};
use super::etcd::MEMBER;
use super::marker::{LINK, Link, MARKER};
use crate::log;

pub const LOCK: &str = "lock";
/// Exists while an adoption moves the data to another directory.
pub const MOVING: &str = "kelson-moving";
/// The folder in which a restored snapshot is converted.
pub const STAGING: &str = "kelson-restoring";
pub const SET_ASIDE_PREFIX: &str = "set-aside-";
/// The name of etcdutl's folder after its conversion.
pub const CONVERTED_PREFIX: &str = "member.converted-";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MemberFolder {
    /// Missing or empty.
    Absent,
    /// `None` if the marker is damaged or names no data set.
    Marker(Option<Link>),
    Etcd,
}

/// The result of [`DataSets::select`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Selection {
    /// The directory is empty, or has the selected data.
    Ready,
    /// The `member` folder has data in etcd's format.
    Etcd,
    /// The `member` folder of this data was removed.
    Detached(Link),
}

enum LogLocation {
    Default,
    /// Inside the `member` folder, with which it moves. The path is relative to the data directory.
    InMember(PathBuf),
    Separate(PathBuf),
}

/// A data directory. It is locked from the first change until the value is dropped.
pub struct DataSets {
    root: PathBuf,
    log: LogLocation,
    lock: Option<File>,
}

impl DataSets {
    pub fn new(root: &Path, wal_dir: Option<&Path>) -> DataSets {
        let relative = |path: &Path| Some(absolute(path).ok()?.strip_prefix(absolute(root).ok()?).ok()?.to_owned());
        let log = wal_dir.map_or(LogLocation::Default, |wal_dir| match relative(wal_dir) {
            Some(inside) if inside == Path::new("log") => LogLocation::Default,
            Some(inside) if inside.starts_with(MEMBER) => LogLocation::InMember(inside),
            _ => LogLocation::Separate(wal_dir.to_owned()),
        });
        DataSets { root: root.to_owned(), log, lock: None }
    }

    /// The log directory of the data set in `folder`, which is empty for the current one.
    fn log_dir(&self, folder: &str) -> PathBuf {
        match &self.log {
            LogLocation::Default => self.root.join(folder).join("log"),
            LogLocation::InMember(inside) => self.root.join(folder).join(inside),
            LogLocation::Separate(wal_dir) => wal_dir.join(folder),
        }
    }

    pub fn has_data(&self) -> bool {
        let log = self.log_dir("");
        (kelson_raft::has_log(&log) || self.root.join("state/CURRENT").exists()) && !kelson_raft::has_blank_log(&log)
    }

    /// Unlike [`DataSets::has_data`], this includes what an unfinished first start leaves.
    fn has_files(&self) -> bool {
        data_entries().any(|name| self.root.join(name).exists()) || kelson_raft::has_log(&self.log_dir(""))
    }

    pub fn link(&self) -> Result<Option<Link>> {
        Link::read(&self.root.join(LINK))
    }

    pub fn member_folder(&self) -> Result<MemberFolder> {
        let marker = self.root.join(MARKER);
        let has_etcd_log = self.root.join("member/wal").exists() && !matches!(self.log, LogLocation::InMember(_));
        Ok(match unless_absent(fs::metadata(&marker)).map_err(DirectoryError::at("read", &marker))? {
            _ if has_etcd_log => MemberFolder::Etcd,
            Some(found) if found.is_dir() => MemberFolder::Etcd,
            Some(_) => MemberFolder::Marker(Link::read(&marker)?),
            None => MemberFolder::Absent,
        })
    }

    /// Recovers from an interrupted change, and brings in the data set that the marker names.
    pub fn select(&mut self) -> Result<Selection> {
        if self.root.join(MOVING).exists() {
            return Err(DirectoryError::Moving(self.root.clone()));
        }
        self.finish_import()?;
        let link = self.link()?;
        if let Some(link) = link.filter(|link| self.root.join(folder_of(*link)).exists()) {
            self.move_in(link)?;
        }

        let has_link_file = self.root.join(LINK).exists();
        match (self.member_folder()?, link) {
            (MemberFolder::Etcd, _) => return Ok(Selection::Etcd),
            (MemberFolder::Absent, Some(link)) if link.generation > 0 && self.has_data() => {
                return Ok(Selection::Detached(link));
            }
            (MemberFolder::Absent, _) => {}
            (MemberFolder::Marker(Some(marker)), Some(link)) if marker.matches(link) => {
                // For example, a backup of `member*` was unpacked.
                if !self.has_files() {
                    return Err(DirectoryError::MarkerWithoutData(self.root.clone()));
                }
            }
            (MemberFolder::Marker(Some(marker)), _) if self.is_set_aside(marker)? => {
                self.set_aside()?;
                self.move_in(marker)?;
                return Ok(Selection::Ready);
            }
            // Damage to one of the two files says nothing about the data.
            (MemberFolder::Marker(None), _) | (_, None) if has_link_file => {}
            (MemberFolder::Marker(_), _) if !self.has_data() => {
                return Err(DirectoryError::MarkerWithoutData(self.root.clone()));
            }
            (MemberFolder::Marker(None), _) => {}
            (MemberFolder::Marker(Some(_)), _) => return Err(DirectoryError::ForeignMarker(self.root.clone())),
        }
        // The mark of a log without that log means lost data, which the node refuses.
        let has_lost_log = self.root.join("log-end").exists() && !kelson_raft::has_log(&self.log_dir(""));
        if has_link_file && !self.has_data() && !has_lost_log {
            self.unlink()?;
        }
        Ok(Selection::Ready)
    }

    fn is_set_aside(&self, marker: Link) -> Result<bool> {
        Ok(Link::read(&self.root.join(folder_of(marker)).join(LINK))?.is_some_and(|link| marker.matches(link)))
    }

    /// Creates or renews the marker of the current data. A `member` folder that was replaced or removed in the meantime
    /// is left for the next start. The caller has the data open.
    pub fn mark(&self, fsync: bool) -> Result<()> {
        let write = |link: Link, name: &str| {
            interruption_point()?;
            link.write(&self.root.join(name), fsync)
        };
        let link = match (self.member_folder()?, self.link()?) {
            (MemberFolder::Marker(Some(marker)), link) if link.is_none_or(|link| marker.matches(link)) => marker,
            (MemberFolder::Marker(None), Some(link)) => link,
            (MemberFolder::Absent, Some(link)) if link.generation == 0 => link,
            (MemberFolder::Absent | MemberFolder::Marker(None), None) => {
                let link = Link::new(false);
                write(link, LINK)?;
                link
            }
            _ => return Ok(()),
        };
        create_folder(&self.root.join(MEMBER), fsync)?;
        let next = Link { generation: link.generation.saturating_add(1), ..link };
        write(next, MARKER)?;
        write(next, LINK)
    }

    /// Deletes the marker and its counterpart.
    pub fn unlink(&mut self) -> Result<()> {
        self.lock()?;
        if let MemberFolder::Marker(_) = self.member_folder()? {
            remove_file(&self.root.join(MARKER))?;
            // Other files keep the folder.
            let _ = fs::remove_dir(self.root.join(MEMBER));
        }
        remove_file(&self.root.join(LINK))
    }

    /// Returns the data directory and the log directory for converting the `member` folder.
    pub fn begin_import(&mut self) -> Result<(PathBuf, PathBuf)> {
        self.lock()?;
        self.discard_staging()?;
        Ok((self.root.join(STAGING), self.log_dir(STAGING)))
    }

    /// Replaces the `member` folder with the marker of the converted data, which [`DataSets::select`] then brings in.
    /// Returns the new path of that folder.
    pub fn commit_import(&mut self) -> Result<PathBuf> {
        let staging = self.root.join(STAGING);
        let link = Link { generation: 1, ..Link::new(true) };
        remove_file(&staging.join(LOCK))?;
        create_folder(&staging.join(MEMBER), true)?;
        link.write(&staging.join(MARKER), true)?;
        link.write(&staging.join(LINK), true)?;
        failpoint::check("store-takeover/commit").map_err(DirectoryError::at("change", &self.root))?;
        rename(&self.root.join(MEMBER), &self.converted(link))?;
        self.finish_import()?;
        Ok(self.converted(link))
    }

    /// Completes a committed import, and discards any other.
    fn finish_import(&mut self) -> Result<()> {
        let staging = self.root.join(STAGING);
        if !staging.exists() {
            return Ok(());
        }
        self.lock()?;
        let Some(link) = Link::read(&staging.join(LINK))?.filter(|link| self.converted(*link).exists()) else {
            return self.discard_staging();
        };
        if !self.root.join(MEMBER).exists() {
            rename(&staging.join(MEMBER), &self.root.join(MEMBER))?;
        }
        if let LogLocation::Separate(_) = self.log {
            rename(&self.log_dir(STAGING), &self.log_dir(&folder_of(link)))?;
        }
        rename(&staging, &self.root.join(folder_of(link)))
    }

    fn discard_staging(&self) -> Result<()> {
        for folder in [self.log_dir(STAGING), self.root.join(STAGING)] {
            unless_absent(fs::remove_dir_all(&folder)).map_err(DirectoryError::at("delete", &folder))?;
        }
        Ok(())
    }

    fn converted(&self, link: Link) -> PathBuf {
        self.root.join(format!("{CONVERTED_PREFIX}{}", link.id))
    }

    /// Makes room for the marker, in a directory whose `member` folder an earlier release has converted.
    pub fn retire_converted(&mut self) -> Result<()> {
        if let LogLocation::InMember(_) = self.log {
            return Ok(());
        }
        self.lock()?;
        let link = Link::new(true);
        rename(&self.root.join(MEMBER), &self.converted(link))?;
        link.write(&self.root.join(LINK), true)
    }

    /// Moves the current data into its own folder.
    pub fn set_aside(&mut self) -> Result<()> {
        self.lock()?;
        if !self.has_files() {
            return remove_file(&self.root.join(LINK));
        }
        let link = self.link()?.unwrap_or_else(|| Link::new(false));
        link.write(&self.root.join(LINK), true)?;
        let folder = folder_of(link);
        let path = self.root.join(&folder);
        create_folder(&path, true)?;
        let message = "the member folder was replaced or removed; setting the previous data aside";
        log::warn(message, &[("previous-data", path.display().to_string().into())]);
        self.move_data("", &folder)?;
        failpoint::check("store-takeover/set-aside").map_err(DirectoryError::at("change", &self.root))?;
        rename(&self.root.join(LINK), &path.join(LINK))
    }

    fn move_in(&mut self, link: Link) -> Result<()> {
        self.lock()?;
        let folder = folder_of(link);
        if self.link()? == Some(link) {
            remove_file(&self.root.join(&folder).join(LINK))?;
        }
        rename(&self.root.join(&folder).join(LINK), &self.root.join(LINK))?;
        failpoint::check("store-takeover/move-in").map_err(DirectoryError::at("change", &self.root))?;
        self.move_data(&folder, "")?;
        // Other files keep the folders.
        let _ = fs::remove_dir(self.log_dir(&folder));
        let _ = fs::remove_dir(self.root.join(&folder));
        Ok(())
    }

    fn move_data(&self, from: &str, to: &str) -> Result<()> {
        if let LogLocation::Separate(_) = self.log {
            let (source, target) = (self.log_dir(from), self.log_dir(to));
            let listed = fs::read_dir(&source).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
            for entry in unless_absent(listed).map_err(DirectoryError::at("list", &source))?.unwrap_or_default() {
                if entry.file_name().to_str().is_some_and(is_log_file) {
                    create_folder(&target, true)?;
                    rename(&entry.path(), &target.join(entry.file_name()))?;
                }
            }
        }
        data_entries().try_for_each(|name| rename(&self.root.join(from).join(name), &self.root.join(to).join(name)))
    }

    pub fn lock(&mut self) -> Result<()> {
        if self.lock.is_none() {
            let path = self.root.join(LOCK);
            let file = File::options().create(true).truncate(false).write(true).open(&path);
            let file = file.map_err(DirectoryError::at("open", &path))?;
            file.try_lock().map_err(|error| match error {
                TryLockError::WouldBlock => DirectoryError::InUse(self.root.clone()),
                TryLockError::Error(cause) => DirectoryError::at("lock", &path)(cause),
            })?;
            self.lock = Some(file);
        }
        Ok(())
    }
}

/// The names at the top of a data directory that belong to one data set.
pub fn data_entries() -> impl Iterator<Item = &'static str> {
    STORE_ENTRIES.iter().copied().filter(|name| *name != LOCK).chain([kelson_follow::migration::FOLDER])
}

pub fn folder_of(link: Link) -> String {
    format!("{SET_ASIDE_PREFIX}{}", link.id)
}

/// Damaged files and copies of dictionaries belong to their log: a repair would take them for the history of another.
fn is_log_file(name: &str) -> bool {
    let is_number = |digits: &str| digits.len() == 16 && u64::from_str_radix(digits, 16).is_ok();
    name == "spare"
        || [".log", ".damaged", ".dict"].iter().any(|suffix| name.strip_suffix(suffix).is_some_and(is_number))
}

/// Durably renames `from` if it exists. Never replaces `to`.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    let exists = |path: &Path| {
        unless_absent(fs::symlink_metadata(path)).map(|found| found.is_some()).map_err(DirectoryError::at("read", path))
    };
    if !exists(from)? {
        return Ok(());
    }
    if exists(to)? {
        return Err(DirectoryError::Occupied { from: from.to_owned(), to: to.to_owned() });
    }
    interruption_point()?;
    let renamed = fs::rename(from, to).and_then(|()| sync_parent(to)).and_then(|()| sync_parent(from));
    renamed.map_err(DirectoryError::at("move", from))
}

pub fn remove_file(path: &Path) -> Result<()> {
    interruption_point()?;
    let removed = unless_absent(fs::remove_file(path).and_then(|()| sync_parent(path)));
    removed.map(drop).map_err(DirectoryError::at("delete", path))
}

pub fn create_folder(path: &Path, fsync: bool) -> Result<()> {
    if path.exists() {
        return Ok(());
    }
    interruption_point()?;
    let created = DirBuilder::new().mode(0o700).create(path);
    created.and_then(|()| if fsync { sync_parent(path) } else { Ok(()) }).map_err(DirectoryError::at("create", path))
}

/// Precedes each change, so that the generated tests can stop at any of them.
fn interruption_point() -> Result<()> {
    #[cfg(test)]
    super::tests::count_down()?;
    Ok(())
}
