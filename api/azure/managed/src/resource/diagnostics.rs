//! Diagnostic settings: the categories of a cluster's logs that they choose.

use super::documents::{CLUSTERS, DiagnosticSettings, LogSettings, WORKSPACES};
use super::id::ResourceId;
use super::reference::{Reference, check_reference};
use crate::error::{ArmError, ArmResult};

pub const AUDIT: &str = "kube-audit";
pub const AUDIT_ADMIN: &str = "kube-audit-admin";
/// The categories that have rows. Azure lacks the last two.
const CATEGORIES: [&str; 9] = [
    AUDIT,
    AUDIT_ADMIN,
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "cluster-autoscaler",
    "cloud-controller-manager",
    "etcd",
    "kubelet",
];
/// Beginnings of Azure's categories whose components do not run here.
const WITHOUT_ROWS: [&str; 5] = ["guard", "csi-", "fleet-", "karpenter-", "node-auto-provisioning"];

/// The categories with rows that an entry names. `None` if a cluster has no such category or group.
fn categories(entry: &LogSettings) -> Option<Vec<&'static str>> {
    let category = entry.category().to_lowercase();
    match entry.category_group().to_lowercase().as_str() {
        "alllogs" => Some(CATEGORIES.to_vec()),
        "audit" => Some(vec![AUDIT, AUDIT_ADMIN]),
        "" if WITHOUT_ROWS.iter().any(|start| category.starts_with(start)) => Some(Vec::new()),
        "" => CATEGORIES.into_iter().find(|known| *known == category).map(|known| vec![known]),
        _ => None,
    }
}

/// The categories that the setting of a cluster sends.
pub fn enabled_categories(settings: &DiagnosticSettings) -> impl Iterator<Item = &'static str> {
    settings.logs().iter().filter(|entry| entry.enabled()).filter_map(categories).flatten()
}

/// Refuses a setting that would send nothing because of a typing error. Stored values may stay.
pub(super) fn check(id: &ResourceId, new: &DiagnosticSettings, old: &DiagnosticSettings) -> ArmResult<()> {
    if new.workspace_id() != old.workspace_id() {
        check_reference("workspaceId", new.workspace_id(), &[WORKSPACES])?;
    }
    if Reference::to(CLUSTERS, &id.scope).is_none() {
        return Ok(());
    }

    let name = |entry: &LogSettings| format!("{}{}", entry.category(), entry.category_group());
    let unknown = new.logs().iter().filter(|entry| entry.enabled() && categories(entry).is_none());
    let Some(unknown) = unknown.map(name).find(|new| old.logs().iter().all(|old| name(old) != *new)) else {
        return Ok(());
    };
    let message = format!(
        "Category '{unknown}' is not supported. Use the group allLogs or audit, or one of {}.",
        CATEGORIES.join(", ")
    );
    Err(ArmError::bad("BadRequest", message))
}
