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
    let reports = context.records.reports().await?;
    let mut members = context.node.members();
    members.retain(|member| reports.get(&member.id).is_none_or(|report| report.generation < keys.generation));
    let mut waits_for: Vec<String> = members.iter().map(|member| format!("server {}", member_name(member))).collect();
    if rotation.kind == RotationKind::Ca {
        // Only the nodes of `kelson node join` and `kelson server` report what they have applied.
        let params = ListParams { label_selector: REAL_LABEL.into(), ..ListParams::default() };
        let applied = keys.ca_generation.to_string();
        for node in context.admin().list::<Node>(&Gvr::NODES, "", &params).await?.items {
            if node.metadata().annotations().get(CA_GENERATION) != Some(&applied) {
                waits_for.push(format!("node {}", node.metadata().name()));
            }
        }
    }
    waits_for.sort();
    Ok(Some(RotationStatus { kind: rotation.kind, step: rotation.step, waits_for }))
}
