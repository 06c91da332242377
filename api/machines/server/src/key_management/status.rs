//! Which keys the cluster has, and the holders of the earlier ones.

use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::join_all;
use kelson_node::discovery::ACCOUNT_KEY;
use kelson_raft::Member;
use kelson_wire::kube::timestamp;

use super::protocol::{KEY_USES_PATH, KeyStatus, KeyUses};
use super::token_secrets;
use crate::context::{ServerContext, member_name};
use crate::keys::{ClusterKeys, key_id};
use crate::progress::{failures, nodes_without, servers_behind};
use crate::protocol;

/// An account counts as a holder for so long after a request with an earlier key.
const QUIET_SECONDS: u64 = 60;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Most holders that are named.
const MAX_HOLDERS: usize = 50;

pub async fn of(context: &ServerContext, keys: &ClusterKeys) -> Result<KeyStatus> {
    let mut ids = keys.verifying_keys().iter().map(|key| key_id(key)).collect::<Result<Vec<_>>>()?;
    let mut status = KeyStatus {
        ca_subject: keys.signers.cluster.name.clone(),
        ca_is_custom: keys.signers.cluster.is_custom(),
        ca_expires: timestamp::format(keys.signers.first_end()),
        signing_key: ids.remove(0),
        signing_algorithm: keys.signing_algorithm()?.into(),
        verifying_keys: ids,
        waits_for: servers_behind(context, keys).await?,
        ..KeyStatus::default()
    };
    if keys.account_key_step.is_some() && status.waits_for.is_empty() {
        status.waits_for.push("the leader".into());
    }
    if !status.waits_for.is_empty() {
        status.waits_for.extend(failures(context).await);
    }
    if keys.account_key_step.is_none() && !status.verifying_keys.is_empty() {
        find_holders(context, &mut status).await?;
    }
    Ok(status)
}

async fn find_holders(context: &ServerContext, status: &mut KeyStatus) -> Result<()> {
    let holders = &mut status.holders;
    let members = context.node.members();
    let answers = join_all(members.iter().map(|member| uses_at(context, member))).await;
    for (member, answer) in members.iter().zip(answers) {
        let name = member_name(member);
        match &answer {
            Ok(uses) if uses.watched_seconds >= QUIET_SECONDS => {}
            Ok(_) => holders.push(format!("server {name} (watching for uses)")),
            Err(_) => holders.push(format!("server {name} (no answer)")),
        }
        for (user, seconds) in answer.unwrap_or_default().last_uses {
            let least = status.last_uses.entry(user).or_insert(seconds);
            *least = seconds.min(*least);
        }
    }

    let mut secrets = token_secrets::list(&context.admin()).await?;
    secrets.retain(|secret| status.verifying_keys.contains(&secret.key));
    holders.extend(secrets.iter().map(|secret| format!("Secret {}/{}", secret.namespace, secret.name)));
    holders.extend(nodes_without(context, ACCOUNT_KEY, &status.signing_key).await?);
    let active = status.last_uses.iter().filter(|(_, seconds)| **seconds < QUIET_SECONDS);
    holders.extend(active.map(|(user, _)| user.clone()));

    if holders.len() > MAX_HOLDERS {
        let further = holders.split_off(MAX_HOLDERS).len();
        holders.push(format!("{further} more"));
    }
    Ok(())
}

/// The response at [`KEY_USES_PATH`].
pub fn own_uses(context: &ServerContext) -> KeyUses {
    let uses = context.gateway.users_of_other_service_account_keys();
    let last_uses = uses.into_iter().map(|(user, elapsed)| (user, elapsed.as_secs())).collect();
    KeyUses { watched_seconds: context.account_keys.age().as_secs(), last_uses }
}

async fn uses_at(context: &ServerContext, member: &Member) -> Result<KeyUses> {
    let server = context.connect(member.client_urls.first().context("it has never started")?)?;
    tokio::time::timeout(CALL_TIMEOUT, protocol::get(&server, KEY_USES_PATH)).await?
}
