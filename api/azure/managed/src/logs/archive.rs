//! The files in which a workspace keeps the logs of one cluster, beyond that cluster's life and retention.
//!
//! An archive is a log store whose segments are hard links to those of the cluster. Segments only grow, so a link has
//! all later rows of its file, and an update can be repeated after a crash without doubling a row. The segments also
//! have rows that were not sent: queries of a workspace go through [`Feed::scan`].

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kelson_common::file::{replace_private, sync_parent, unless_absent};
use kelson_kql::{Ticks, TimeRange};
use serde_json::json;

use super::feed::Feed;
use super::segment::Segment;
use super::store::{CLUSTER_FILE, LogStore, LogStoreError, Retention};
use super::tables;

/// Largest archive, in bytes. It is above the size of a cluster's store, so what it drops is not linked again.
const MAX_BYTES: u64 = 4 << 30;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("The logs of a cluster cannot be read: {0}.")]
    Read(LogStoreError),
    #[error("The logs of a workspace cannot be written: {why}. Make {} writable, or free some space.", folder.display())]
    Write { folder: PathBuf, why: io::Error },
}

impl ArchiveError {
    /// Whether the cluster has to stay until this is repaired. Its deletion is the way out of a full disk, and out of a
    /// damaged folder of its own.
    pub fn prevents_deletion(&self) -> bool {
        let full = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
        matches!(self, ArchiveError::Write { why, .. } if !full.contains(&why.kind()))
    }
}

/// Adds the segments of the store in `source` that have rows of `feed`, and removes those that end before `oldest`.
pub fn update(folder: &Path, source: &Path, feed: &Feed, oldest: Ticks) -> Result<(), ArchiveError> {
    let unwritable = |why| ArchiveError::Write { folder: folder.into(), why };
    let archive = open(folder, feed).map_err(unwritable)?;
    archive.remove_old(Some(oldest)).map_err(unwritable)?;
    let source = match LogStore::read_only(source, "") {
        Err(error) if error.why.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(ArchiveError::Read)?,
    };

    let retained = TimeRange { from: oldest, to: Ticks::MAX };
    for table in tables::all() {
        let mut sent = source.segments(table.name);
        sent.retain(|segment| feed.ranges(table.name, retained).any(|(part, _)| segment.overlaps(part)));
        keep_all(&folder.join(table.name), &sent, &archive.segments(table.name)).map_err(unwritable)?;
    }
    Ok(())
}

fn open(folder: &Path, feed: &Feed) -> io::Result<LogStore> {
    // With this file `kelson logs` reads the folder, also after the deletion of the workspace.
    if !folder.join(CLUSTER_FILE).exists() {
        fs::create_dir_all(folder)?;
        replace_private(&folder.join(CLUSTER_FILE), json!({"id": feed.resource_id}).to_string())?;
    }
    let store = LogStore::read_only(folder, "").map_err(|error| error.why)?;
    Ok(store.with_retention(Retention { bytes: MAX_BYTES, seconds: 0 }))
}

/// The archive has numbers of its own: those of a cluster begin again when its logs are deleted.
fn keep_all(folder: &Path, sent: &[Segment], kept: &[Segment]) -> io::Result<()> {
    let known = kept.iter().map(|segment| Ok((segment.fingerprint()?, segment)));
    let known = known.collect::<io::Result<HashMap<_, _>>>()?;

    let first_unused = kept.last().map_or(1, |last| last.number + 1);
    for (segment, unused) in sent.iter().zip(first_unused..) {
        // The collector may have renamed the file. The next update finds it.
        let Some(fingerprint) = unless_absent(segment.fingerprint())? else { continue };
        let earlier = known.get(&fingerprint).copied();
        let number = earlier.map_or(unused, |earlier| earlier.number);
        unless_absent(keep(folder, segment, number, earlier))?;
    }
    Ok(())
}

fn keep(folder: &Path, segment: &Segment, number: u64, earlier: Option<&Segment>) -> io::Result<()> {
    let path = folder.join(segment.name_with(number));
    // A segment gets another name when it is full.
    if let Some(earlier) = earlier.filter(|earlier| earlier.path != path) {
        fs::rename(&earlier.path, &path)?;
    }
    if fs::metadata(&path).is_ok_and(|kept| kept.len() >= segment.bytes) {
        return Ok(());
    }

    fs::create_dir_all(folder)?;
    let part = folder.join("part");
    unless_absent(fs::remove_file(&part))?;
    if fs::hard_link(&segment.path, &part).is_err() {
        // The folders are on different file systems.
        fs::copy(&segment.path, &part)?;
        fs::File::open(&part)?.sync_data()?;
    }
    fs::rename(part, &path)?;
    sync_parent(&path)
}

/// Deletes an archive, and the folder of its workspace with the last one.
pub fn remove(folder: &Path) -> io::Result<()> {
    unless_absent(fs::remove_dir_all(folder))?;
    let _ = folder.parent().map(fs::remove_dir);
    Ok(())
}
