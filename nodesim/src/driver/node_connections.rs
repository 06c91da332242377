//! A connection for each node, with the watches of a kubelet, so that an API server has the cost of real nodes.
//!
//! The events of these watches are read and dropped: the agents get theirs from the watches that all nodes share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use kelson_wire::kube::{Client, Gvr, ListParams};
use kelson_wire::url::field_equals;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::Millis;
use crate::digest::{between, mix};

/// Shortest and longest pause before a watch that has ended is opened again. It differs by node, so that the nodes do
/// not return all at once after a restart of the API server.
const RETRY_INTERVAL: (Millis, Millis) = (2_000, 20_000);

/// Creates a client with a new connection; `None` if that fails.
pub(crate) type Connect = Box<dyn Fn() -> Option<Client> + Send + Sync>;

/// The connections by node name. A node gets one with its first call, and loses it with its Node object.
pub(crate) struct NodeConnections {
    connect: Connect,
    open: Mutex<HashMap<Arc<str>, NodeConnection>>,
}

struct NodeConnection {
    client: Client,
    /// The watches end with this value.
    watches: JoinSet<()>,
}

impl NodeConnections {
    pub(crate) fn new(connect: Connect) -> NodeConnections {
        NodeConnections { connect, open: Mutex::default() }
    }

    pub(crate) fn client(&self, node: &Arc<str>) -> Option<Client> {
        if let Some(connection) = self.open.lock().get(node) {
            return Some(connection.client.clone());
        }
        let connection = NodeConnection { client: (self.connect)()?, watches: JoinSet::new() };
        Some(self.open.lock().entry(node.clone()).or_insert(connection).client.clone())
    }

    /// Starts the watches of a node after its first successful call. The limit of concurrent calls thus paces them, and
    /// they find the connection open: requests that start together would each open one.
    pub(crate) fn start_watches(&self, node: &Arc<str>) {
        if let Some(connection) = self.open.lock().get_mut(node).filter(|connection| connection.watches.is_empty()) {
            let pause = Duration::from_millis(between(mix(0, node), RETRY_INTERVAL.0, RETRY_INTERVAL.1));
            for (resource, selector) in watches_of_kubelet(node) {
                connection.watches.spawn(drain(connection.client.clone(), resource, selector, pause));
            }
        }
    }

    pub(crate) fn close(&self, node: &str) {
        self.open.lock().remove(node);
    }

    pub(crate) fn close_all(&self) {
        self.open.lock().clear();
    }
}

/// The resources with their field selectors.
fn watches_of_kubelet(node: &str) -> [(Gvr, String); 5] {
    [
        (Gvr::PODS, field_equals("spec.nodeName", node)),
        (Gvr::NODES, field_equals("metadata.name", node)),
        (Gvr::SERVICES, "spec.clusterIP!=None".into()),
        (Gvr::CSI_DRIVERS, String::new()),
        (Gvr::RUNTIME_CLASSES, String::new()),
    ]
}

/// Keeps a watch open, in protobuf and with bookmarks. Each one begins with the existing objects, as after a list.
async fn drain(client: Client, resource: Gvr, field_selector: String, pause: Duration) {
    let params = ListParams { field_selector, resource_version: "0".into(), ..ListParams::default() };
    loop {
        // The task stays small without the request.
        let query = [("watch", "true"), ("allowWatchBookmarks", "true")];
        match Box::pin(client.watch_protobuf(&resource, &params, &query)).await {
            Ok(mut events) => while let Some(Ok(_)) = events.frame().await {},
            Err(error) => tracing::debug!(resource = resource.resource, %error, "a node cannot watch"),
        }
        tokio::time::sleep(pause).await;
    }
}
