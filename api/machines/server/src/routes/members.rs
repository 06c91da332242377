//! Adds and removes servers.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use kelson_objects::core::Node;
use kelson_raft::{Change, Error, Member};
use kelson_wire::kube::Gvr;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::refusal::Refusal;
use crate::VERSION;
use crate::context::{CONTROL_PLANE, ServerContext, member_name};
use crate::member::peer_url;
use crate::options::is_server_name;
use crate::protocol::{JoinRequest, JoinResponse};

/// Time in which the store port of a joining server must accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a change is repeated while the store finds the cluster unhealthy. A member that has just joined or
/// started counts as healthy after 5 s.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(12);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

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
        return Err(Refusal::conflict(format!(
            "the server {voter} has this name or address: change --name or --advertise-address, or run `kelson server \
             remove {voter}` to replace it"
        )));
    }
    if !matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(peer_address)).await, Ok(Ok(_))) {
        return Err(Refusal::conflict(format!(
            "the server {} cannot reach {peer_address}: open that port, or correct --advertise-address",
            context.options.name
        )));
    }
    for abandoned in earlier {
        change(context, Change::Remove { id: abandoned.id }).await?;
    }
    let response =
        JoinResponse { store_id: context.node.status().cluster_id, sealed_keys: STANDARD.encode(keys.seal()?) };
    change(context, Change::Add { id: *id, peer_urls: vec![url], learner: true }).await?;
    Ok(response)
}

/// Gives the member with this ID another address.
pub async fn relocate(context: &ServerContext, id: &str, address: SocketAddr) -> Result<(), Refusal> {
    context.node.read_barrier().await?;
    let Some(member) = context.node.members().into_iter().find(|member| format!("{:x}", member.id) == id) else {
        return Err(Refusal::new(StatusCode::NOT_FOUND, "the server was removed from its cluster"));
    };
    let is_usable = address.ip().is_loopback() == context.options.advertise.is_loopback()
        && matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)));
    if !is_usable {
        return Err(Refusal::conflict(format!("the server {} cannot reach {address}", context.options.name)));
    }
    change(context, Change::Update { id: member.id, peer_urls: vec![peer_url(address)] }).await
}

/// Removes the learner with this ID, if there is one.
pub async fn withdraw(context: &ServerContext, id: &str) -> Result<(), Refusal> {
    context.node.read_barrier().await?;
    match context.node.members().into_iter().find(|member| format!("{:x}", member.id) == id) {
        None => Ok(()),
        Some(Member { id, is_learner: true, .. }) => change(context, Change::Remove { id }).await,
        Some(_) => Err(Refusal::conflict("the server has joined already")),
    }
}

/// Removes another server, and its Node.
pub async fn remove(context: &ServerContext, name: &str) -> Result<(), Refusal> {
    context.node.read_barrier().await?;
    let Some(member) = context.node.members().into_iter().find(|member| member_name(member) == name) else {
        let why = format!("there is no server {name}: see `kelson server list`");
        return Err(Refusal::new(StatusCode::NOT_FOUND, why));
    };
    if member.id == context.node.status().member_id {
        return Err(Refusal::conflict("a server cannot remove itself: run the command on one that stays"));
    }
    change(context, Change::Remove { id: member.id }).await?;
    // The removed server may have been the leader.
    let deadline = Instant::now() + HEALTH_TIMEOUT;
    while let Err(error) = clean_up(context, &member).await {
        if Instant::now() > deadline {
            return Err(error.context(format!("the server is removed, but the Node {name} may remain")).into());
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

async fn clean_up(context: &ServerContext, member: &Member) -> anyhow::Result<()> {
    context.records.set_report(member.id, None).await?;
    let client = context.admin();
    let name = member_name(member);
    match client.get::<Node>(&Gvr::NODES, "", &name).await {
        Ok(node) if node.metadata().labels().contains_key(CONTROL_PLANE) => {
            Ok(client.delete(&Gvr::NODES, "", &name, &json!({})).await?)
        }
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}

/// Makes a change of the members. One whose outcome is unknown is repeated.
async fn change(context: &ServerContext, change: Change) -> Result<(), Refusal> {
    let deadline = Instant::now() + HEALTH_TIMEOUT;
    loop {
        match context.node.change_members(change.clone()).await {
            Ok(()) | Err(Error::MemberExists | Error::NoMember) => return Ok(()),
            Err(Error::Unhealthy | Error::NoLeader | Error::LeaderChanged | Error::NotLeader | Error::Timeout)
                if Instant::now() < deadline =>
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(Error::Unhealthy | Error::NotEnoughStarted) => {
                // A server that joins asks again: after each election the members count as unhealthy for a while.
                let is_join = matches!(change, Change::Add { .. });
                return Err(Refusal::new(
                    if is_join { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::CONFLICT },
                    "the change would put the quorum at risk: first start or remove the servers that `kelson server \
                     list` shows as not ready",
                ));
            }
            Err(error) => return Err(error.into()),
        }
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
