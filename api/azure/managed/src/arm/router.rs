//! Authenticates a request, and passes it to the service of its path.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::query::{Query, Service};
use super::request::{Handling, Reply, Request, boxed};
use super::{cluster_webhooks, deployments, directory, dispatch, login, logs, secrets_store, vaults};
use crate::error::{ArmError, ArmResult};
use crate::region::{Region, now};

/// Changes that can outlast their clients at a time. Further ones end with their client.
static DETACHED: Semaphore = Semaphore::const_new(1_000);

/// Responds to one request. A change is completed although the caller is cancelled: one that ended between two records
/// would leave a cluster with an operation that no task drives.
pub async fn handle(region: &Arc<Region>, request: http::Request<Bytes>) -> http::Response<Bytes> {
    detached(region, request).await
}

/// Boxed, so that only this crate compiles the handlers.
#[inline(never)]
fn detached(region: &Arc<Region>, request: http::Request<Bytes>) -> Handling<'static, http::Response<Bytes>> {
    let is_change = !request.method().is_safe();
    let responding = boxed(respond(region.clone(), request));
    let Some(Ok(place)) = is_change.then(|| DETACHED.try_acquire()) else { return responding };

    let responded = tokio::spawn(async move {
        let _place = place;
        responding.await
    });
    boxed(async {
        responded.await.unwrap_or_else(|error| Reply::error(&ArmError::internal(error.to_string())).response())
    })
}

async fn respond(region: Arc<Region>, request: http::Request<Bytes>) -> http::Response<Bytes> {
    let reply = route(&region, Request::new(request)).await.unwrap_or_else(|error| {
        if error.status >= 500 {
            tracing::warn!(%error, "a request failed");
        }
        Reply::error(&error)
    });
    reply.response()
}

async fn route(region: &Arc<Region>, mut request: Request) -> ArmResult<Reply> {
    let lower = request.lower();
    let path: Vec<&str> = lower.iter().map(String::as_str).collect();
    // Rights and locks go by the whole path, and handlers by its segments: both must see the same ones.
    if path.iter().any(|segment| segment.contains('/')) {
        return Err(ArmError::bad("InvalidResourceName", "A name in the path contains an escaped slash."));
    }
    if let ["kubernetes", uid, ref rest @ ..] = path[..] {
        return boxed(cluster_webhooks::route(region, &request, uid, rest)).await;
    }
    if let Some(reply) = boxed(login::route(region, &request)).await {
        return Ok(reply);
    }

    let caller = region.login.authenticate(request.header("authorization"), now() / 1000).map_err(|why| {
        ArmError::new(401, "AuthenticationFailed", format!("Authentication failed. The 'Authorization' header {why}."))
    });
    request.caller = match (caller, &path[..]) {
        (Err(error), ["vaults", ..]) => return Ok(vaults::challenge(region, &error)),
        (caller, _) => caller?,
    };

    if let ["vaults", vault, ref rest @ ..] = path[..] {
        let query = Query::parse(Service::Vault, &request)?;
        return query.apply(region, &request, boxed(vaults::route(region, &request, vault, rest)).await?);
    }
    if let (["nodes", uid, "volumes"], &http::Method::POST) = (&path[..], &request.method) {
        return boxed(secrets_store::mount(region, &request, uid)).await;
    }
    if let ["v1", "workspaces", workspace, "query"] = path[..] {
        Query::parse(Service::LogAnalytics, &request)?;
        return boxed(logs::query(region, &request, workspace)).await;
    }
    if let Some(path) = directory::path_of(region, &path) {
        let query = Query::parse(Service::Directory, &request)?;
        return query.apply(region, &request, boxed(directory::route(region, &request, path)).await?);
    }

    let query = Query::parse(Service::ResourceManager, &request)?;
    let reply = match boxed(deployments::route(region, &request)).await {
        Some(reply) => reply,
        None => dispatch::route(region, &request).await,
    };
    query.apply(region, &request, reply?)
}
