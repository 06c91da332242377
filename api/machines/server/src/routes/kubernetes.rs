//! The Kubernetes version of the cluster, and its move to the next one.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kelson_kube::KubernetesVersion;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::refusal::Refusal;
use super::status::PROBE_TIMEOUT;
use crate::context::{ServerContext, member_name};
use crate::kubernetes_version::SERVED_PATH;
use crate::protocol;
use crate::version_move::VersionMove;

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
    Some(timeout(PROBE_TIMEOUT, protocol::get::<Versions>(&server, SERVED_PATH)).await.ok()?.ok()?.git_version)
}

/// Fails unless this server's release has the version, and its flags suit it.
pub async fn check(context: &ServerContext, version: &str) -> Result<(), Refusal> {
    let wanted = version.parse().map_err(Refusal::failed_check)?;
    VersionMove::of(context).check_own_flags(wanted).await.map_err(Refusal::failed_check)
}

/// Fails unless the cluster has the version, or can move to it.
pub async fn check_move(context: &ServerContext, version: &str) -> Result<KubernetesVersion, Refusal> {
    let wanted: KubernetesVersion = version.parse().map_err(Refusal::failed_check)?;
    let present = KubernetesVersion::of_cluster(&*context.records.store, None).await?;
    if wanted != present {
        VersionMove::of(context).check(present, wanted).await.map_err(Refusal::failed_check)?;
    }
    Ok(wanted)
}

/// Records the version. The caller has made the backup.
pub async fn move_to(context: &ServerContext, version: &str) -> Result<(), Refusal> {
    let wanted = check_move(context, version).await?;
    Ok(VersionMove::of(context).record(wanted).await?)
}
