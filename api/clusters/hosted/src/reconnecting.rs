//! A connection to the host's API that is given up after one slow request.
//!
//! A lost machine closes no connection, and HTTP/2 notices that only after 45 s. A leader would lose its Lease with any
//! API server that it happens to use, and the next one would wait for as long.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use kelson_clusters::region::async_trait;
use kelson_wire::kube::{Body, BoxError, Https, Kubeconfig, Transport};
use parking_lot::Mutex;

/// Two attempts fit into the time in which a Lease must be renewed.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Reconnecting(Mutex<Option<Arc<Https>>>);

#[async_trait]
impl Transport for Reconnecting {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let kept = self.0.lock().take();
        let connection = match kept {
            Some(connection) => connection,
            None => Arc::new(Https::new(&Kubeconfig::in_cluster()?)?),
        };
        let response = tokio::time::timeout(TIMEOUT, connection.call(request)).await??;
        *self.0.lock() = Some(connection);
        Ok(response)
    }
}
