//! A store with one member.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result};
use kelson_etcd::{LocalStore, Member, ServerOptions};
use kelson_process::store_quota;
use kelson_raft::{Config, Data, Node};
use kelson_wire::store::Store;
use tokio::net::TcpListener;

/// Quota for a simulated node with its lease and one pod, and their history.
const QUOTA_PER_NODE: i64 = 32 << 10;
/// The store shares the cores with its clients, so under load it gains more from fewer syncs than from 2 ms of latency.
const MAX_BATCH_INTERVAL: Duration = Duration::from_millis(3);

/// A running store.
pub struct StoreServer {
    pub node: Node,
    /// The interface for callers in this process.
    pub local: Arc<LocalStore>,
    /// Where etcd clients reach it, if it has a port.
    pub url: Option<String>,
    member: Member,
}

impl StoreServer {
    /// The options of the store of a cluster on disk with so many simulated nodes.
    #[deprecated(note = "use `quota_for`")]
    pub fn options_for(nodes: u32) -> ServerOptions {
        ServerOptions { quota_bytes: Self::quota_for(nodes), ..ServerOptions::default() }
    }

    /// The default quota of a cluster on disk with so many simulated nodes, in bytes.
    pub fn quota_for(nodes: u32) -> i64 {
        store_quota::DEFAULT_BYTES.max(i64::from(nodes) * QUOTA_PER_NODE)
    }

    /// Opens the data, and serves etcd's API on `listener` to the user of this process.
    pub async fn start(data: Data, listener: Option<TcpListener>, options: ServerOptions) -> Result<StoreServer> {
        let address = listener.as_ref().map(TcpListener::local_addr).transpose()?;
        let url = address.map(|address| format!("http://{address}"));
        // In memory, zero selects etcd's default.
        let is_default = options.quota_bytes == 0 && !matches!(data, Data::Memory);
        let quota_bytes = if is_default { store_quota::DEFAULT_BYTES } else { options.quota_bytes };
        let options = ServerOptions { quota_bytes, ..options };

        let client_urls = url.iter().cloned().collect();
        let config = Config { client_urls, max_batch_interval: MAX_BATCH_INTERVAL, ..Config::new("default", data) };
        let member = Member::builder(config, options.clone()).owner_port(listener).start().await?;
        let node = member.node().clone();
        let local = Arc::new(LocalStore::new(node.clone(), options.max_request_bytes).with_quota(quota_bytes));
        Ok(StoreServer { node, local, url, member })
    }

    /// Makes it the store of a cluster, see [`LocalStore::with_space_management`].
    #[must_use]
    pub fn with_space_management(mut self) -> StoreServer {
        self.local = Arc::new(LocalStore::clone(&self.local).with_space_management());
        self
    }

    /// The number of simulated nodes that the stored cluster had at its last start, up to `limit`.
    pub async fn simulated_nodes(&self, limit: u32) -> Result<u32> {
        // Their numbers have no gaps, so a binary search avoids reading all of them.
        let prefix = kelson_nodesim::Config::default().name_prefix;
        let mut range = 0..limit;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            match self.local.get(format!("/registry/minions/{prefix}{middle:05}").into()).await?.object {
                Some(_) => range.start = middle + 1,
                None => range.end = middle,
            }
        }
        Ok(range.start)
    }

    /// Waits until the store ends by itself.
    pub async fn ended(&mut self) -> Result<()> {
        tokio::select! {
            failure = self.member.server_failed() => Err(failure.into()),
            stopped = self.node.stopped() => stopped.context("store"),
        }
    }

    /// Closes the port, and then the data.
    pub async fn stop(self) -> Result<()> {
        let stopped = self.member.stop().await;
        stopped.server.map_err(Error::from).and(stopped.node.context("store"))
    }
}
