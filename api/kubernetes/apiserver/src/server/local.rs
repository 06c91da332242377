//! Clients in the same process: the same handlers and checks, without TLS and HTTP framing.

use std::pin::pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http::{Request, Response};
use kelson_wire::kube::{Body, BoxError, Transport};
use kelson_wire::panics;

use super::body::RequestBody;
use super::{ServerState, exchange, recovery};
use crate::User;

/// A client that calls the gateway as `user`.
pub fn transport(server: Arc<ServerState>, user: User) -> Arc<dyn Transport> {
    Arc::new(LocalTransport { server, user })
}

/// The client of the gateway's own loops.
pub fn loopback(server: &Arc<ServerState>) -> Arc<dyn Transport> {
    Arc::new(Loopback(server.clone()))
}

/// [`loopback`] for a loop that must not keep the gateway alive. Its calls fail when the gateway has ended.
pub fn weak_loopback(server: Weak<ServerState>) -> Arc<dyn Transport> {
    Arc::new(WeakLoopback(server))
}

/// Answers a request whose body is complete. A panic ends only this request.
pub async fn answer(server: &Arc<ServerState>, user: &User, request: Request<Bytes>, internal: bool) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let answer = pin!(exchange::answer(server, user, parts, RequestBody::Whole(body), internal));
    panics::catch_future(recovery::COMPONENT, answer).await.unwrap_or_else(|_| recovery::failure().response())
}

struct LocalTransport {
    server: Arc<ServerState>,
    user: User,
}

#[async_trait::async_trait]
impl Transport for LocalTransport {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        Ok(answer(&self.server, &self.user, request, true).await)
    }
}

struct Loopback(Arc<ServerState>);

#[async_trait::async_trait]
impl Transport for Loopback {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let pending = self.0.metrics.loopback.begin(request.method());
        let response = answer(&self.0, &User::api_server(), request, true).await;
        pending.end(Some(response.status()));
        Ok(response)
    }
}

struct WeakLoopback(Weak<ServerState>);

#[async_trait::async_trait]
impl Transport for WeakLoopback {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let server = self.0.upgrade().ok_or("the API server has ended")?;
        Loopback(server).call(request).await
    }
}
