//! Paths on the API port that the program answers itself.

use std::sync::Arc;

use http::request::Parts;
use http::{Request, Response};
use kelson_wire::kube::Body;

use super::{ServerState, fairness};
use crate::User;
use crate::audit::AuditTrail;
use crate::request::info::RequestInfo;
use crate::request::notes::Notes;
use crate::request::path::DecodedPath;
use crate::status::StatusError;

/// Answers the paths with one prefix. The gateway authenticates these requests, audits them without their bodies, and
/// applies Priority and Fairness. Authorization and time limits are left to the extension.
#[async_trait::async_trait]
pub trait Extension: Send + Sync {
    /// The beginning of the paths, as clients send it.
    fn prefix(&self) -> &'static str;

    /// `user` is `None` if the gateway would answer with 401. The request's extensions have the client's
    /// [`SocketAddr`](std::net::SocketAddr).
    async fn answer(&self, user: Option<Arc<User>>, request: Request<Body>) -> Response<Body>;
}

/// Passes a request to an extension. One without a user is audited and queued as anonymous.
pub(super) async fn answer(
    gateway: &ServerState,
    extension: &dyn Extension,
    user: Option<Arc<User>>,
    parts: Parts,
    body: Body,
) -> Response<Body> {
    let sender = user.clone().unwrap_or_else(|| Arc::new(User::anonymous()));
    let uri = parts.uri.clone();
    let path = DecodedPath::new(uri.path());
    let info = RequestInfo::new(&gateway.cluster.catalog.load(), &parts.method, &path, uri.query());

    let mut trail = gateway.audit.as_ref().and_then(|audit| AuditTrail::begin(audit, &sender, &parts, &info));
    let class = gateway.flow.as_ref().and_then(|flow| fairness::classify(flow, &sender, &info));

    let answered = async {
        if let Some(trail) = &mut trail {
            trail.confirm_start().await?;
        }

        let timeout = gateway.cluster.config.request_timeout;
        let _limit = match gateway.flow.as_ref().zip(class.as_ref()) {
            Some((flow, class)) => (Some(fairness::take_seat(flow, class, &sender, &info, timeout).await?), None),
            None => (None, Some(gateway.limits.acquire(&parts.method).await?)),
        };

        Ok::<_, StatusError>(extension.answer(user, Request::from_parts(parts, body)).await)
    };
    let (mut response, failure) = match answered.await {
        Ok(response) => (response, None),
        Err(failure) => (failure.response(), Some(failure)),
    };
    class.iter().for_each(|class| class.write_headers(response.headers_mut()));

    let Some(trail) = trail else { return response };
    // The body may have keys, so the record does not see it.
    let body = std::mem::take(response.body_mut());
    trail.finish(response, failure, &Notes::default(), &gateway.offload).await.map(|_| body)
}
