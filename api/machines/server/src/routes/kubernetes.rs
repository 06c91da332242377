//! The Kubernetes version of the cluster, and its move to the next one.

use std::collections::BTreeMap;

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::join_all;
use http::Request;
use kelson_kube::{KubernetesVersion, VersionError};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::refusal::Refusal;
use super::status::PROBE_TIMEOUT;
use crate::context::{ServerContext, member_name};
use crate::protocol::{self, KUBERNETES_PATH};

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

fn refused(error: VersionError) -> Refusal {
    Refusal::conflict(error.to_string())
}

/// Fails unless this server's release has the version, and its flags suit it.
pub fn check(context: &ServerContext, version: &str) -> Result<(), Refusal> {
    let wanted: KubernetesVersion = version.parse().map_err(refused)?;
    let features =
        (context.features_of_minor)(wanted.minor).map_err(|error| Refusal::conflict(format!("{error:#}")))?;
    match features.api_server.emulated_minor() {
        minor if minor == wanted.minor => Ok(()),
        minor => Err(Refusal::conflict(format!("its flags keep it at 1.{minor}: see its log, and change them"))),
    }
}

/// Records the version. There is no way back, so each server must pass [`check`] first.
pub async fn move_to(context: &ServerContext, version: &str) -> Result<(), Refusal> {
    let wanted: KubernetesVersion = version.parse().map_err(refused)?;
    for member in context.node.members() {
        let ask = async {
            let server = member.client_urls.first().and_then(|url| context.connect(url).ok());
            let server = server.context("it has not finished joining")?;
            let request = Request::get(format!("{KUBERNETES_PATH}/{wanted}")).body(Bytes::new())?;
            timeout(PROBE_TIMEOUT, protocol::call::<()>(&server, request)).await?
        };
        let name = member_name(&member);
        ask.await
            .map_err(|error| Refusal::conflict(format!("{name} is not ready for Kubernetes {wanted}: {error:#}")))?;
    }

    match KubernetesVersion::of_cluster(&*context.records.store, Some(wanted)).await {
        Err(error @ VersionError::Store(_)) => Err(error.into()),
        moved => moved.map(drop).map_err(refused),
    }
}
