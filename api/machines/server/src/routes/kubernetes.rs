//! The Kubernetes version of the cluster, and its move to the next one.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use http::Request;
use kelson_kube::{KubernetesVersion, VersionError};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::refusal::Refusal;
use super::status::{self, PROBE_TIMEOUT};
use crate::context::{ServerContext, member_name};
use crate::{VERSION, protocol};

/// The first field is also one of `/version`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Versions {
    /// The version that each server takes at its next start.
    git_version: String,
    /// What each server serves, by its name; empty for one that does not answer.
    #[serde(default)]
    servers: BTreeMap<String, String>,
}

pub async fn versions(context: &ServerContext) -> Result<Versions, Refusal> {
    let recorded = KubernetesVersion::of_cluster(&*context.records.store, None).await?;
    let members = context.node.members();
    let servers = members.iter().map(|member| async {
        let url = member.client_urls.first().map_or("", String::as_str);
        (member_name(member), served(context, url).await.unwrap_or_default())
    });
    Ok(Versions { git_version: format!("v{recorded}"), servers: join_all(servers).await.into_iter().collect() })
}

async fn served(context: &ServerContext, url: &str) -> Option<String> {
    let server = context.connect(url).ok()?;
    let request = Request::get("/version").body(Bytes::new()).ok()?;
    Some(timeout(PROBE_TIMEOUT, protocol::call::<Versions>(&server, request)).await.ok()?.ok()?.git_version)
}

/// Records the version. A server whose release lacks it could not start again, so all must have this one's release.
pub async fn move_to(context: &ServerContext, version: &str) -> Result<(), Refusal> {
    let refused = |error: VersionError| Refusal::conflict(error.to_string());
    let wanted = version.parse().map_err(refused)?;
    let servers = status::cluster(context).await.servers;
    if let Some(other) = servers.iter().find(|server| !server.ready || server.version != VERSION) {
        return Err(Refusal::conflict(format!("{} must be ready with Kelson {VERSION} first", other.name)));
    }

    match KubernetesVersion::of_cluster(&*context.records.store, Some(wanted)).await {
        Err(error @ VersionError::Store(_)) => Err(error.into()),
        moved => moved.map(drop).map_err(refused),
    }
}
