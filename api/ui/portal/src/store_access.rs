//! The interface through which the portal reads the store and the logs behind an API server.

use std::sync::Arc;

use kelson_wire::kube::Transport;
use kelson_wire::store::Store;

/// The store and the logs behind the API server, for the user that started them.
#[derive(Clone)]
pub struct StoreAccess {
    pub store: Arc<dyn Store>,
    /// Answers `POST /v1/workspaces/-/query` of the Log Analytics API. Without it there are no log queries.
    pub logs: Option<Arc<dyn Transport>>,
    /// What the contract of the store does not have. Called for each view of the page.
    pub facts: Arc<dyn Fn() -> StoreFacts + Send + Sync>,
}

/// State of a store.
#[derive(Clone, Debug, Default)]
pub struct StoreFacts {
    pub members: Vec<StoreMember>,
    /// Size in bytes, with what a defragmentation would free.
    pub size: u64,
    pub size_in_use: u64,
    pub leases: usize,
    pub watches: Vec<StoreWatch>,
}

/// Watches of one range of keys.
#[derive(Clone, Debug, Default)]
pub struct StoreWatch {
    /// First key of the range.
    pub start: String,
    pub count: usize,
    /// Those that have changes left to read.
    pub behind: usize,
}

/// One member of a store.
#[derive(Clone, Debug, Default)]
pub struct StoreMember {
    pub id: u64,
    pub name: String,
    /// `leader`, `follower` or `learner`.
    pub role: String,
    pub client_urls: Vec<String>,
}
