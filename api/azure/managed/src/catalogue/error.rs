//! The error of a data file.

/// Why a catalogue file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}{}{}: {why}", .line.map(|line| format!(", line {line}")).unwrap_or_default(),
    if .column.is_empty() { String::new() } else { format!(", column {}", .column) })]
pub struct CatalogueError {
    pub file: String,
    /// Line of the value, counted from 1.
    pub line: Option<usize>,
    /// Name of the column, empty where the whole line or file is meant.
    pub column: String,
    pub why: String,
}

/// An error that is about no single column.
pub(super) fn unreadable(file: &str, line: Option<usize>, why: String) -> CatalogueError {
    CatalogueError { file: file.into(), line, column: String::new(), why }
}
