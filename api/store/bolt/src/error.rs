//! The error type of this crate.

use std::io;
use std::path::PathBuf;

/// The reason why a file could not be read or written. Every text has the path.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An error of the operating system, for example missing permissions or a full disk.
    #[error("{what} {}: {source}", .path.display())]
    Io {
        /// "cannot open", "cannot read", "cannot write".
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The file has another format, or its beginning is corrupted.
    #[error("{} is not an etcd backend file: {reason}", .path.display())]
    Foreign { path: PathBuf, reason: String },
    /// A page violates the format.
    #[error("{} is damaged: page {page}: {reason}", .path.display())]
    Damaged { path: PathBuf, page: u64, reason: String },
    /// A record can be decoded but is not valid in its bucket.
    #[error("{} is damaged: bucket {bucket}, record {key}: {reason}", .path.display())]
    Record { path: PathBuf, bucket: String, key: String, reason: String },
    /// The input of the writer is invalid: unsorted, empty or too long keys, or a value that is too long.
    #[error("cannot write {}: {reason}", .path.display())]
    Input { path: PathBuf, reason: String },
}
