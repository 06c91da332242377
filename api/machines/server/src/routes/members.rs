//! Adds and removes servers.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use kelson_common::failpoint;
use kelson_kube::Enrollment;
use kelson_objects::core::Node;
use kelson_raft::{Change, Error, Member};
use kelson_wire::kube::Gvr;
use serde_json::json;
use tokio::time::Instant;

use super::refusal::Refusal;
use crate::VERSION;
use crate::context::{CONTROL_PLANE, ServerContext, member_name};
use crate::keys::ClusterKeys;
use crate::member::{HEALTH_TIMEOUT, change_members, is_listening, peer_url};
use crate::options::is_server_name;
use crate::protocol::{JoinRequest, JoinResponse};
use crate::records::RETRY_INTERVAL;
use crate::stored_objects::{self, KUBE_SYSTEM};

/// Time that admission gets for the deletion of a Node.
const ADMISSION_PATIENCE: Duration = Duration::from_secs(3);

pub fn join_response(context: &ServerContext, keys: &ClusterKeys) -> Result<JoinResponse, Refusal> {
    Ok(JoinResponse { store_id: context.node.status().cluster_id, sealed_keys: STANDARD.encode(keys.seal()?) })
}

/// Adds a learner, after all checks that can fail.
pub async fn add(context: &ServerContext, request: &JoinRequest) -> Result<JoinResponse, Refusal> {
    let JoinRequest { id, name, peer_address, version, settings } = request;
    if *id == 0 || !is_server_name(name) {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "the name or the ID of the server is invalid"));
    }
    if !is_compatible(version, VERSION) {
        let why = format!("Kelson {version} cannot join servers of {VERSION}: install the same release");
        return Err(Refusal::conflict(why));
    }
    // The read also brings the membership up to date.
    let keys = context.records.keys().await?.keys;
    keys.settings.check_ranges(settings).map_err(|error| Refusal::conflict(error.to_string()))?;
    keys.settings.check_advertised(peer_address.ip()).map_err(|error| Refusal::conflict(error.to_string()))?;
    if !settings.disabled.is_empty() && settings.disabled != keys.settings.disabled {
        let own = keys.settings.disabled.join(",");
        return Err(Refusal::conflict(format!("the cluster has --disable={own}: use the same, or omit the flag")));
    }
    if let Some(rotation) = keys.rotation {
        let kind = rotation.kind.name();
        return Err(Refusal::conflict(format!("a rotation is under way: wait for `kelson server rotate {kind}`")));
    }
    if peer_address.ip().is_loopback() != context.options.advertise.is_loopback() {
        let why = "only one of the two servers has a loopback address: give it another with --advertise-address";
        return Err(Refusal::conflict(why));
    }
    let url = peer_url(*peer_address);
    let mut earlier = context.node.members();
    earlier.retain(|member| member.name == *name || member.peer_urls.contains(&url));
    if let Some(voter) = earlier.iter().find(|member| !member.is_learner).map(member_name) {
        let clash = format!("the server {voter} has this name or address: change --name or --advertise-address");
        return Err(Refusal::conflict(format!("{clash}, or run `kelson server remove {voter}` on another server")));
    }
    if !is_listening(*peer_address).await {
        return Err(Refusal::conflict(format!(
            "the server {} cannot reach {peer_address}: open that port, or correct --advertise-address",
            context.options.name
        )));
    }
    for abandoned in earlier {
        change(context, Change::Remove { id: abandoned.id }).await?;
    }
    let response = join_response(context, &keys)?;
    change(context, Change::Add { id: *id, peer_urls: vec![url], learner: true }).await?;
    Ok(response)
}

/// Gives the member with this ID another address.
pub async fn relocate(context: &ServerContext, id: &str, address: SocketAddr) -> Result<(), Refusal> {
    context.node.read_barrier().await?;
    let Some(member) = context.node.members().into_iter().find(|member| format!("{:x}", member.id) == id) else {
        return Err(Refusal::new(StatusCode::NOT_FOUND, "the server was removed from its cluster"));
    };
    let is_usable =
        address.ip().is_loopback() == context.options.advertise.is_loopback() && is_listening(address).await;
    if !is_usable {
        return Err(Refusal::conflict(format!("the server {} cannot reach {address}", context.options.name)));
    }
    change(context, Change::Update { id: member.id, peer_urls: vec![peer_url(address)] }).await
}

/// Removes the learner with this ID, if there is one.
pub async fn withdraw(context: &ServerContext, id: &str) -> Result<(), Refusal> {
    context.node.read_barrier().await?;
    match context.node.members_including_leaving().into_iter().find(|member| format!("{:x}", member.id) == id) {
        None => Ok(()),
        Some(Member { id, is_learner: true, .. }) => change(context, Change::Remove { id }).await,
        Some(_) => Err(Refusal::conflict("the server has joined already")),
    }
}

/// Removes another server, and its Node. Its report goes last, and lets a repeated request finish the work.
pub async fn remove(context: &ServerContext, name: &str) -> Result<(), Refusal> {
    let reports = context.records.reports().await.map_err(|error| {
        let remedy = "start most servers; if they are lost for good, stop this one and run `kelson server reset`";
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}; {remedy}"))
    })?;
    let members = context.node.members_including_leaving();
    let is_former = |id: &u64| members.iter().all(|member| member.id != *id);
    let named = reports.into_iter().filter(|(_, report)| report.name == name && !name.is_empty());
    let mut removed: Vec<u64> = named.map(|(id, _)| id).filter(is_former).collect();

    if let Some(member) = members.iter().find(|member| member_name(member) == name) {
        if member.id == context.node.status().member_id {
            return Err(Refusal::conflict("a server cannot remove itself: run the command on another server"));
        }
        failpoint::check("server-removal/remove-member")?;
        change(context, Change::Remove { id: member.id }).await?;
        removed.push(member.id);
    }
    if removed.is_empty() {
        let why = format!("there is no server {name}: see `kelson server list`");
        return Err(Refusal::new(StatusCode::NOT_FOUND, why));
    }

    // The removed server may have been the leader.
    let deadline = Instant::now() + HEALTH_TIMEOUT;
    while let Err(error) = clean_up(context, name, &removed).await {
        if Instant::now() > deadline {
            let remedy = format!("run `kelson server remove {name}` again");
            let why = format!("the server is removed, but its Node may remain ({error:#}): {remedy}");
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

async fn clean_up(context: &ServerContext, name: &str, members: &[u64]) -> anyhow::Result<()> {
    failpoint::check("server-removal/delete-node")?;
    match context.admin().get::<Node>(&Gvr::NODES, "", name).await {
        Ok(node) if node.metadata().labels().contains_key(CONTROL_PLANE) => delete_node(context, name).await?,
        Err(error) if !error.is_not_found() => return Err(error.into()),
        _ => {}
    }

    failpoint::check("server-removal/delete-report")?;
    for id in members {
        context.records.set_report(*id, None).await?;
    }
    Ok(())
}

/// The API comes first, so that finalizers run. But the pod of a webhook may have been lost with this very node.
async fn delete_node(context: &ServerContext, name: &str) -> anyhow::Result<()> {
    let through_api = async { context.admin().delete(&Gvr::NODES, "", name, &json!({})).await };
    if matches!(tokio::time::timeout(ADMISSION_PATIENCE, through_api).await, Ok(Ok(()))) {
        return Ok(());
    }

    tracing::warn!("the API does not delete the Node {name}, so it is deleted from the store");
    context.objects.delete(stored_objects::key(&Gvr::SECRETS, KUBE_SYSTEM, &Enrollment::secret_name(name))).await?;
    context.objects.delete(stored_objects::key(&Gvr::NODES, "", name)).await
}

async fn change(context: &ServerContext, change: Change) -> Result<(), Refusal> {
    match change_members(&context.node, &change).await {
        Err(Error::Unhealthy | Error::NotEnoughStarted) => {
            // A server that joins asks again: after each election the members count as unhealthy for a while.
            let is_join = matches!(change, Change::Add { .. });
            Err(Refusal::new(
                if is_join { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT },
                "the change would put the quorum at risk: first start or remove the servers that `kelson server list` \
                 shows as not ready",
            ))
        }
        changed => Ok(changed?),
    }
}

/// Whether two releases can be in one cluster: their minor numbers differ by one at most.
fn is_compatible(one: &str, other: &str) -> bool {
    let numbers = |version: &str| {
        let mut parts = version.split('.').map(str::parse::<u32>);
        Some((parts.next()?.ok()?, parts.next()?.ok()?))
    };
    numbers(one).zip(numbers(other)).is_some_and(|(one, other)| one.0 == other.0 && one.1.abs_diff(other.1) <= 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_may_be_one_minor_version_apart() {
        assert!(is_compatible("0.2.0", "0.2.7") && is_compatible("0.3.0-rc.1", "0.2.0"));
        assert!(!is_compatible("0.4.0", "0.2.0") && !is_compatible("1.2.0", "0.2.0") && !is_compatible("", "0.2.0"));
    }
}
