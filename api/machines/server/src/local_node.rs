//! The node on a server's own machine.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_node::credentials::create_server_token;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::context::{CONTROL_PLANE, ServerContext};
use crate::options::NodeFactory;

/// Life of the bootstrap token of one start. The kubelet needs it only while it has no valid certificate.
const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);
/// Pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs the node until `stop`. Its failures do not end the server, whose vote the cluster needs.
pub async fn run(context: Arc<ServerContext>, factory: NodeFactory, stop: CancellationToken) -> Result<()> {
    // A thread of its own, because the checks of the machine block.
    let runtime = tokio::runtime::Handle::current();
    Ok(tokio::task::spawn_blocking(move || runtime.block_on(supervise(&context, &factory, &stop))).await?)
}

async fn supervise(context: &ServerContext, factory: &NodeFactory, stop: &CancellationToken) {
    while let Err(error) = run_once(context, factory, stop).await {
        tracing::error!("this server's node starts again: {error:#}");
        if stop.run_until_cancelled(tokio::time::sleep(RETRY_INTERVAL)).await.is_none() {
            break;
        }
    }
}

async fn run_once(context: &ServerContext, factory: &NodeFactory, stop: &CancellationToken) -> Result<()> {
    let worker = factory()?;
    let admin = context.admin();
    let Some(credential) = stop.run_until_cancelled(create_server_token(&admin, TOKEN_LIFE)).await else {
        return Ok(());
    };
    let credential = credential?;
    let token = context.keys().token(&credential)?;
    let (sender, ready) = oneshot::channel();
    let ended = tokio::select! {
        ended = worker.run(context.options.api_url(), token, stop.clone(), sender) => ended,
        never = label(&admin, &context.options.name, ready) => match never {},
    };
    // The next attempt makes another token. One that is not deleted here expires.
    let name = format!("bootstrap-token-{}", credential.split('.').next().unwrap_or_default());
    let _ = stop.run_until_cancelled(admin.delete(&Gvr::SECRETS, "kube-system", &name, &json!({}))).await;
    ended
}

/// Gives the Node its role, which a kubelet may not claim.
async fn label(admin: &Client, name: &str, ready: oneshot::Receiver<()>) -> Infallible {
    if ready.await.is_ok() {
        let patch = json!({"metadata": {"labels": {CONTROL_PLANE: "true"}}});
        while admin.patch::<IgnoredAny>(&Gvr::NODES, "", name, "", PatchKind::Merge, &patch).await.is_err() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        tracing::info!("the node {name} is ready");
    }
    std::future::pending().await
}
