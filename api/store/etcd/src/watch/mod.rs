//! The Watch service of etcd.
//!
//! The connection polls the response stream directly. There are no tasks per stream or watch and no queues in between.
//! A slow client is not polled; it continues with history when it reads again.

mod answers;
pub(crate) mod batch_size;
mod ready;
mod session;
mod sources;

use std::sync::Arc;

use futures_util::stream;
use kelson_wire::pb::etcdserverpb::watch_server::Watch;
use kelson_wire::pb::etcdserverpb::{WatchRequest, WatchResponse};
use tonic::body::Body;
use tonic::{Request, Response, Status, Streaming};

use crate::auth::Caller;
use crate::context::Context;
use crate::grpc::encoded_body::EncodedBody;
use crate::rpc_errors::RpcResult;
use session::WatchSession;

pub(crate) struct WatchService {
    pub(crate) context: Arc<Context>,
}

#[tonic::async_trait]
impl Watch for WatchService {
    /// The responses are the body of [`WatchSession`].
    type WatchStream = stream::Empty<Result<WatchResponse, Status>>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> RpcResult<Self::WatchStream> {
        let lost = self.context.leader_lost(request.metadata())?;
        let caller = Caller::of(&request);
        // Waits for a token that other members already know. Errors are reported for each watch.
        _ = self.context.identify(&caller).await;
        let session = WatchSession::new(self.context.clone(), caller, request.into_inner(), lost);
        let mut response = Response::new(stream::empty());
        EncodedBody::attach(&mut response, Body::new(session));
        Ok(response)
    }
}
