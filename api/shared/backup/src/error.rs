//! Errors, as messages for the administrator. None contains a key or a signed URL.

use std::io;
use std::path::Path;

pub(crate) type Result<T, E = BackupError> = std::result::Result<T, E>;

/// Why a backup cannot be saved or fetched.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The location is malformed, or lacks credentials.
    #[error("{0}")]
    Location(String),
    #[error("{what}: {cause}")]
    Io { what: String, cause: io::Error },
    #[error("S3 at {endpoint}: {message}")]
    S3 { endpoint: String, message: String },
    #[error("there is no backup at {0}")]
    Missing(String),
    #[error("the token does not open the backup: use the one that `kelson server token` printed when it was made")]
    WrongSecret,
    #[error("the backup is damaged ({0}): name an older file")]
    Damaged(&'static str),
}

#[derive(Debug, thiserror::Error)]
#[error("it differs from what was written; check the storage of the location")]
pub(crate) struct Mismatch;

impl BackupError {
    /// Whether [`Repository::read_back`](crate::Repository::read_back) has found the file damaged, and discarded it.
    pub fn is_mismatch(&self) -> bool {
        matches!(self, BackupError::Io { cause, .. } if cause.get_ref().is_some_and(|inner| inner.is::<Mismatch>()))
    }

    /// For `map_err`: `action` is a phrase such as `cannot read`.
    pub(crate) fn at(action: &str, path: &Path) -> impl FnOnce(io::Error) -> BackupError + use<> {
        let what = format!("{action} {}", path.display());
        |cause| BackupError::Io { what, cause }
    }
}

impl From<io::Error> for BackupError {
    fn from(cause: io::Error) -> BackupError {
        BackupError::Io { what: "cannot copy the backup".into(), cause }
    }
}
