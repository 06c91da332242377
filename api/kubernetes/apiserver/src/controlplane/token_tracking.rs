//! The ConfigMap with the date since which the uses of tokens in Secrets are recorded. Without it, the controller
//! manager removes no unused token.

use std::sync::{Arc, Weak};

use kelson_objects::tree::Object;
use kelson_objects::tree::core::ConfigMap;
use kelson_tree::{Value, json};
use kelson_wire::clock;
use kelson_wire::kube::{BoxError, timestamp};

use super::bootstrap::{after_pause, create};
use crate::server::{ServerState, local};

const PATH: &str = "/api/v1/namespaces/kube-system/configmaps";
const NAMESPACE: &str = "kube-system";
const NAME: &str = "kube-apiserver-legacy-service-account-token-tracking";
const SINCE: &str = "since";

/// Keeps the ConfigMap for as long as the gateway lives. A gateway without keys accepts no tokens, and records nothing.
pub async fn run(gateway: Weak<ServerState>) {
    let mut next = gateway.upgrade().filter(|server| server.access.authenticator.service_accounts.is_some());
    let mut has_failed = false;
    while let Some(server) = next {
        let outcome = restore(server).await;
        if let (Err(error), false) = (&outcome, has_failed) {
            tracing::warn!(%error, "{NAME} could not be written, retrying");
        }
        has_failed = outcome.is_err();
        next = after_pause(&gateway).await;
    }
}

/// Writes the present date, unless there is a valid one.
async fn restore(server: Arc<ServerState>) -> Result<(), BoxError> {
    let Some(maps) = server.cluster.catalog.load().find("", "v1", "configmaps").cloned() else { return Ok(()) };
    let now = timestamp::format(clock::now());
    let today = now.split('T').next().unwrap_or_default();
    let Some(stored) = maps.storage.object(NAMESPACE, NAME) else {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME}, "data": {SINCE: today}});
        return Ok(create(&local::loopback(&server), PATH, map, NAME).await?);
    };
    let since = ConfigMap::of(&stored).data().get(SINCE).unwrap_or("");
    if timestamp::parse(&format!("{since}T00:00:00Z")).is_some() {
        return Ok(());
    }
    let set = |map: &mut Value| ConfigMap::of_mut(map).data_mut().insert(SINCE, today);
    let changed = server.cluster.change(&maps.resource, NAMESPACE, NAME, &set).await;
    changed.map_err(|failure| failure.message().into())
}
