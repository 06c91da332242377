//! What one server at a time runs: the leader of the store.
//!
//! The store's election takes the place of Kubernetes' Leases. It ends within two seconds after the loss of a leader,
//! and costs no writes while nothing changes.

mod account_key;
mod components;
mod learners;
mod rotation;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kelson_common::tasks::Tasks;
use kelson_raft::Node;
use tokio_util::sync::CancellationToken;

use crate::context::ServerContext;
use crate::key_management::failures::{ACCOUNT_KEY_STEP, ROTATION_STEP};
pub use components::controllers_config;

/// Time between two checks of the leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time for which a new leader lets the last writes of its predecessor arrive before it reads.
const TAKEOVER_DELAY: Duration = Duration::from_secs(1);
/// Time in which the components must stop. Without a quorum their last requests would wait much longer.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the leader's parts whenever this server leads, until `stop`.
pub async fn run(context: Arc<ServerContext>, stop: CancellationToken) -> Result<()> {
    let node = &context.node;
    while stop.run_until_cancelled(take_over(node)).await.is_some() {
        tracing::info!("this server leads: controllers and scheduler start");
        let keys = context.keys();
        let mut tasks = Tasks::default();
        components::start(&context, &keys, &mut tasks);
        // The components read CAs, keys and settings only at their start.
        let is_outdated = || {
            let current = context.keys();
            current.ca_generation != keys.ca_generation
                || current.service_account_key != keys.service_account_key
                || current.settings != keys.settings
        };
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            () = until(|| !node.is_leader() || is_outdated()) => Ok(()),
            failure = tasks.failed() => Err(failure.into()),
            never = learners::run(node) => match never {},
            never = account_key::run(&context, &keys.service_account_key) => match never {},
            never = rotation::run(&context) => match never {},
        };
        context.health.report(ROTATION_STEP, None);
        context.health.report(ACCOUNT_KEY_STEP, None);
        let stopped = tokio::time::timeout(STOP_TIMEOUT, tasks.stop()).await.unwrap_or(Ok(()));
        ended.and(stopped.map_err(anyhow::Error::from))?;
    }
    Ok(())
}

async fn take_over(node: &Node) {
    loop {
        until(|| node.is_leader()).await;
        if node.members().len() > 1 {
            tokio::time::sleep(TAKEOVER_DELAY).await;
        }
        if node.is_leader() {
            return;
        }
    }
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
