//! How far a rotation has come.

use anyhow::Result;
use kelson_node::discovery::CA_GENERATION;
use kelson_node::objects::REAL_LABEL;
use kelson_objects::core::Node;
use kelson_wire::kube::{Gvr, ListParams};

use crate::context::{ServerContext, member_name};
use crate::keys::{ClusterKeys, RotationKind};
use crate::protocol::RotationStatus;

/// The rotation of these keys, with the servers and nodes that have not applied its step.
pub async fn rotation_status(context: &ServerContext, keys: &ClusterKeys) -> Result<Option<RotationStatus>> {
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
