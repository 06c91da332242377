//! Logs, events, audit records and inventory of a cluster: an embedded store with retention.
//!
//! [`LogStore`] keeps the rows of [`tables`] in append-only segments. [`collector`] reads what a cluster reports, and
//! [`ingest`] makes rows of it.

pub mod collector;
pub mod ingest;
mod inventory;
mod record;
pub mod segment;
pub mod store;
pub mod tables;

use std::path::PathBuf;

use collector::Content;
use futures_util::future::BoxFuture;

pub use record::Record;
pub use store::{CLUSTER_FILE, LogStore, LogStoreError, Retention};

/// Component of the lines that the life cycle adds to the logs of a cluster.
pub(crate) const COMPONENT: &str = "cloud-controller-manager";

/// The logs that the region's own process can read. It is no part of a host, whose clusters may run elsewhere.
pub trait LogFolders: Send + Sync {
    /// Where the logs of a cluster are, if they are kept.
    fn log_folder(&self, uid: &str) -> Option<PathBuf>;

    /// The files that fill the logs of a cluster, in the order that its collector has.
    fn log_files(&self, uid: &str) -> Vec<(PathBuf, Content)>;

    /// Where workspaces keep their logs. Without it, they have only what [`LogFolders::log_folder`] still has.
    fn workspaces_folder(&self) -> Option<PathBuf>;

    /// Brings [`LogFolders::log_folder`] up to date before a query, if the logs are kept elsewhere.
    fn fetch<'a>(&'a self, _uid: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Deletes the logs that have outlasted a deleted cluster. No workspace has rows of them.
    fn discard<'a>(&'a self, _uid: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}
