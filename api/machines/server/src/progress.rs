//! How far a rotation has come.

use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::join_all;
use kelson_common::prometheus::TextWriter;
use kelson_node::discovery::CA_GENERATION;
use kelson_node::objects::REAL_LABEL;
use kelson_objects::core::Node;
use kelson_raft::Member;
use kelson_wire::kube::{Gvr, ListParams};

use crate::context::{ServerContext, member_name};
use crate::keys::{ClusterKeys, RotationKind};
use crate::protocol::{self, KEY_FAILURES_PATH, RotationStatus};

/// Time in which another server must name its failures. The list of servers waits for it.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// [`step_status`] for an administrator, with the failures that delay the rotation.
pub async fn rotation_status(context: &ServerContext, keys: &ClusterKeys) -> Result<Option<RotationStatus>> {
    let Some(mut status) = step_status(context, keys).await? else { return Ok(None) };
    status.waits_for.extend(failures(context).await);
    Ok(Some(status))
}

/// Why tasks for keys fail on the servers. One that is down or of an earlier release names nothing.
pub async fn failures(context: &ServerContext) -> Vec<String> {
    let members = context.node.members();
    let answers = join_all(members.iter().map(|member| failures_at(context, member))).await;
    let mut named = Vec::new();
    for (member, answer) in members.iter().zip(answers) {
        let name = member_name(member);
        named.extend(answer.unwrap_or_default().iter().map(|message| format!("server {name} (fails: {message})")));
    }
    named
}

async fn failures_at(context: &ServerContext, member: &Member) -> Result<Vec<String>> {
    if member.id == context.node.status().member_id {
        return Ok(context.health.key_failures());
    }
    let server = context.connect(member.client_urls.first().context("it has never started")?)?;
    tokio::time::timeout(CALL_TIMEOUT, protocol::get(&server, &format!("{KEY_FAILURES_PATH}/own"))).await?
}

/// Appends this server's metrics of rotations.
pub fn write_metrics(context: &ServerContext, text: &mut String) {
    let mut page = TextWriter::new(text);
    let step = context.records.known.borrow().rotation.map_or(0, |rotation| rotation.step);
    page.gauge("kelson_server_rotation_step", "Step of the rotation that is under way: 1 to 3, or 0.", step);
}

/// The rotation of these keys, with the servers and nodes that have not applied its step.
pub async fn step_status(context: &ServerContext, keys: &ClusterKeys) -> Result<Option<RotationStatus>> {
    let Some(rotation) = keys.rotation else { return Ok(None) };
    let mut waits_for = servers_behind(context, keys).await?;
    if rotation.kind == RotationKind::Ca {
        waits_for.extend(nodes_without(context, CA_GENERATION, &keys.ca_generation.to_string()).await?);
    }
    waits_for.sort();
    Ok(Some(RotationStatus { kind: rotation.kind, step: rotation.step, waits_for }))
}

/// The servers that have not applied these keys, as messages name them.
pub async fn servers_behind(context: &ServerContext, keys: &ClusterKeys) -> Result<Vec<String>> {
    let reports = context.records.reports().await?;
    let mut members = context.node.members();
    members.retain(|member| reports.get(&member.id).is_none_or(|report| report.generation < keys.generation));
    Ok(members.iter().map(|member| format!("server {}", member_name(member))).collect())
}

/// The nodes that lack an annotation with this value. Only those of `kelson node join` and `kelson server` count.
pub async fn nodes_without(context: &ServerContext, annotation: &str, value: &str) -> Result<Vec<String>> {
    let params = ListParams { label_selector: REAL_LABEL.into(), ..ListParams::default() };
    let mut nodes = context.admin().list::<Node>(&Gvr::NODES, "", &params).await?.items;
    nodes.retain(|node| node.metadata().annotations().get(annotation) != Some(value));
    Ok(nodes.iter().map(|node| format!("node {}", node.metadata().name())).collect())
}
