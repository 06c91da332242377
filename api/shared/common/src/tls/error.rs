//! The error type of this module.

/// A certificate or key that cannot be used. The text names the file, the problem and, where possible, the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub(super) String);

impl TlsError {
    /// `what`: a file or an option.
    pub fn new(what: &str, problem: &dyn std::fmt::Display) -> TlsError {
        TlsError(format!("{what}: {problem}"))
    }
}
