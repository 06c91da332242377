//! The error type of this crate.

use kelson_common::tls::TlsError;

/// Errors of starting and running a server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The listener accepts no more connections.
    #[error("cannot accept connections: {0}")]
    Accept(#[from] std::io::Error),
    /// The descriptors of the JSON gateway are incomplete.
    #[error("JSON gateway: {0}")]
    Gateway(String),
    /// A certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(String),
    /// The auth options are invalid, or a key cannot be used.
    #[error("{0}")]
    Auth(String),
    /// This member's data differs from the other members. The text names them and the remedy.
    #[error("{0}")]
    Corrupt(String),
    /// A snapshot cannot be read or is damaged. The text names the file and the position.
    #[error(transparent)]
    Snapshot(#[from] kelson_bolt::Error),
    /// The node refused an operation.
    #[error(transparent)]
    Node(#[from] kelson_raft::Error),
}

impl From<TlsError> for Error {
    fn from(error: TlsError) -> Error {
        Error::Tls(error.to_string())
    }
}
