//! Settings of the audit log.

use std::path::PathBuf;

/// Where the audit log goes and what is in it.
#[derive(Clone, Debug)]
pub struct AuditConfig {
    /// Contents of the policy file, YAML (`--audit-policy-file`). Nothing is recorded without rules.
    pub policy: String,
    /// The log file, or `-` for standard output (`--audit-log-path`).
    pub log_path: PathBuf,
    pub log_format: AuditFormat,
    /// Days after which old log files are deleted (`--audit-log-maxage`); 0: never.
    pub max_age_days: u32,
    /// Old log files that are kept (`--audit-log-maxbackup`); 0: all.
    pub max_backups: u32,
    /// Size in megabytes at which a new file begins (`--audit-log-maxsize`); 0: 100.
    pub max_size_mb: u32,
}

/// The form of the log's lines (`--audit-log-format`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuditFormat {
    #[default]
    Json,
    /// One line of text with the most important fields.
    Legacy,
}
