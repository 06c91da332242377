//! Ends what outlasts a request when its credential ends: watches, tunnels, and the tokens that nodes once shared.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Extensions, Response};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use kelson_tree::Value;
use kelson_wire::kube::{Body, BoxError, ObjectMeta, timestamp};
use serde::Deserialize;

use super::state::ServerState;
use crate::auth::CertificateCheck;
use crate::auth::enrollment::{self, NAMESPACE, PROXY_ACCOUNT, Reader, SHARED_TOKENS, Source};
use crate::auth::user::User;
use crate::cluster::ClusterState;
use crate::status::ApiResult;

/// Time between two checks of a credential that is in use.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two looks for nodes that need the shared tokens.
const MIGRATION_INTERVAL: Duration = Duration::from_secs(5);
/// Label of real Nodes, and the annotation of those whose kube-proxy has a token of its own.
const REAL_LABEL: &str = "kelson.dev/containers";
const OWN_TOKEN: &str = "kelson.dev/own-token";

/// Completes when the credential of a request has ended, or the gateway. A failure of the store ends nothing.
pub(crate) fn until_ended(state: &Arc<ServerState>, user: &User, request: &Extensions) -> BoxFuture<'static, ()> {
    Box::pin(follow(Arc::downgrade(state), Source::of(user), request.get().cloned()))
}

async fn follow(state: Weak<ServerState>, source: Option<Source>, certificate: Option<CertificateCheck>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(state) = state.upgrade() else { return };
        if certificate.as_ref().is_some_and(|certificate| !certificate.holds()) {
            return;
        }
        if let Some(source) = &source
            && source.has_ended(&state.cluster).await.unwrap_or(false)
        {
            return;
        }
    }
}

/// Makes a streamed response fail when the source of the user's credential ends.
pub(super) fn limit_stream(state: &Arc<ServerState>, user: &User, response: Response<Body>) -> Response<Body> {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let Some(source) = Source::of(user).filter(|source| source.can_end(&state.cluster)) else { return response };

    let ended: BoxFuture<'static, ()> = Box::pin(follow(Arc::downgrade(state), Some(source), None));
    response.map(|body| RevocableBody { body, ended: Some(ended) }.boxed_unsync())
}

struct RevocableBody {
    body: Body,
    /// `None` after it has completed.
    ended: Option<BoxFuture<'static, ()>>,
}

impl http_body::Body for RevocableBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(ended) = &mut self.ended else { return Poll::Ready(None) };
        if ended.as_mut().poll(context).is_ready() {
            self.ended = None;
            return Poll::Ready(Some(Err("the credential has ended".into())));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }
}

/// Ends the tokens that nodes of an earlier release share, for good, as soon as no such node remains.
pub(crate) async fn end_shared_tokens(state: Weak<ServerState>) {
    while let Some(current) = state.upgrade().filter(|state| enrollment::is_enabled(&state.cluster)) {
        if let Err(error) = end_if_unused(&current.cluster).await {
            tracing::debug!(message = error.message(), "the shared tokens of kube-proxy stay for now");
        }
        drop(current);
        tokio::time::sleep(MIGRATION_INTERVAL).await;
    }
}

/// # Errors
/// Those of the store.
pub(crate) async fn end_if_unused(cluster: &ClusterState) -> ApiResult<()> {
    if !Source::Shared.is_valid(Reader::cached(cluster)).await? || !is_migrated(cluster) {
        return Ok(());
    }

    // The step cannot be taken back, so the cache must have every Node.
    cluster.core.nodes.storage.cache.wait_current(&*cluster.store).await?;
    if is_migrated(cluster) {
        let mark = |account: &mut Value| account["metadata"]["annotations"][SHARED_TOKENS] = timestamp::now().into();
        cluster.change(&cluster.core.service_accounts.storage.resource, NAMESPACE, PROXY_ACCOUNT, &mark).await?;
        tracing::info!("each node has its own token for kube-proxy; tokens without a source have ended");
    }
    Ok(())
}

/// A cluster without real nodes may use an account of this name for another purpose, unless it is of `kelson server`.
fn is_migrated(cluster: &ClusterState) -> bool {
    #[derive(Deserialize)]
    struct Node {
        metadata: ObjectMeta,
    }

    let mut entries = cluster.core.nodes.storage.entries("");
    entries.retain(|entry| memchr::memmem::find(&entry.labels(), REAL_LABEL.as_bytes()).is_some());

    let has_own_token = |text: &[u8]| {
        serde_json::from_slice::<Node>(text).is_ok_and(|node| node.metadata.annotations.contains_key(OWN_TOKEN))
    };
    let is_known = cluster.config.exclusive_nodes || !entries.is_empty();
    is_known && entries.iter().all(|entry| has_own_token(&entry.object_bytes()))
}
