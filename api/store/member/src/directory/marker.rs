//! The marker in etcd's `member` folder, and its counterpart beside Kelson's data.
//!
//! The marker is a regular file where etcd needs its `snap` directory, so etcd refuses to start. Both files contain a
//! [`Link`], which shows whether the folder was replaced or removed since the member last ran.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use kelson_common::file::{replace_private, unless_absent};
use serde::{Deserialize, Serialize};

use super::error::{DirectoryError, Result};

pub const MARKER: &str = "member/snap";
pub const LINK: &str = "member-link";
pub const NOTE: &str = "Kelson keeps its data beside the member folder, and etcd cannot read it. To back it up or to \
                        return to etcd, use etcdctl snapshot save.";

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    /// Identifies a data set: its creation time in microseconds.
    pub id: u64,
    /// Grows at each start and stop, which exposes older copies of the marker. 0 until the marker exists.
    pub generation: u64,
    /// Whether etcdutl created the `member` folder. Earlier releases allow deleting such a folder.
    pub is_from_etcdutl: bool,
}

impl Link {
    pub fn new(is_from_etcdutl: bool) -> Link {
        let id = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        Link { id, generation: 0, is_from_etcdutl }
    }

    /// Returns `None` for a missing or damaged file.
    pub fn read(path: &Path) -> Result<Option<Link>> {
        let content = unless_absent(fs::read(path)).map_err(DirectoryError::at("read", path))?.unwrap_or_default();
        let first_line = content.split(|byte| *byte == b'\n').next().unwrap_or_default();
        Ok(serde_json::from_slice(first_line).ok())
    }

    pub fn write(self, path: &Path, fsync: bool) -> Result<()> {
        let content = format!("{}\n{NOTE}\n", serde_json::json!(self));
        let written = if fsync { replace_private(path, content) } else { fs::write(path, content) };
        written.map_err(DirectoryError::at("write", path))
    }

    /// Whether this marker belongs to the data with `link`. It is written first, so a crash can leave it ahead.
    pub fn matches(self, link: Link) -> bool {
        self.id == link.id && self.generation >= link.generation
    }
}
