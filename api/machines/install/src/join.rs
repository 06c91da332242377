//! `kelson node join`: this machine as a worker.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Result;
use kelson_common::tasks::Tasks;
use kelson_node::Worker;
use kelson_node::discovery::JoinToken;
use kelson_process::shutdown;
use kelson_wire::kube::Kubeconfig;
use tokio::sync::oneshot;

use crate::node_identity::NodeIdentity;

/// How a worker gets its first credentials.
pub enum JoinMethod {
    Token { url: String, token: JoinToken },
    Kubeconfig(Box<Kubeconfig>),
}

/// Runs a worker until a signal. `prepare` gets the name and the address, by default those of the last start.
pub async fn join(
    method: JoinMethod,
    data_dir: &Path,
    name: Option<String>,
    address: Option<IpAddr>,
    prepare: &(dyn Fn(&str, IpAddr) -> Result<Worker> + Sync),
) -> Result<()> {
    let stop = shutdown::token()?;
    let chosen = stop.run_until_cancelled(NodeIdentity::choose(data_dir, name, address)).await;
    let Some(identity) = chosen else { return Ok(()) };
    let worker = prepare(&identity.name, identity.address)?;

    let (sender, ready) = oneshot::channel();
    let mut tasks = Tasks::default();
    match method {
        JoinMethod::Token { url, token } => tasks.start("node", worker.run(url, token, tasks.token(), sender)),
        JoinMethod::Kubeconfig(config) => tasks.start("node", worker.run_in(*config, tasks.token(), sender)),
    }
    println!("logs are in {}", data_dir.join("log").display());
    tokio::select! {
        Ok(()) = ready => {
            identity.record(data_dir);
            shutdown::until_stopped(stop, tasks).await
        }
        failure = tasks.failed() => Err(failure.into()),
        () = stop.cancelled() => Ok(tasks.stop().await?),
    }
}
