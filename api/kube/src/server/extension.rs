//! Paths on the API port that the program answers itself.

use std::sync::Arc;

use http::{Request, Response};
use kelson_wire::kube::Body;

use crate::User;

/// Answers the paths with one prefix. The gateway only authenticates these requests: authorization, limits and audit
/// are not applied to them.
#[async_trait::async_trait]
pub trait Extension: Send + Sync {
    /// The beginning of the paths, as clients send it.
    fn prefix(&self) -> &'static str;

    /// `user` is `None` if the gateway would answer with 401. The request's extensions have the client's
    /// [`SocketAddr`](std::net::SocketAddr).
    async fn answer(&self, user: Option<Arc<User>>, request: Request<Body>) -> Response<Body>;
}
