//! ClusterRole aggregation: roles with an aggregation rule get the rules of the roles that it selects.

use std::sync::Arc;
use std::time::Duration;

use kelson_common::sort;
use kelson_wire::kube::Gvr;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use serde_json::{Value, json};

use crate::context::ControllerContext;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::ClusterRole;

/// The settings of GitOps tools name this manager, to ignore its fields.
const FIELD_MANAGER: &str = "clusterrole-aggregation-controller";

/// The aggregation controller. Its keys are role names.
pub(crate) struct RoleAggregation {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
}

impl RoleAggregation {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<RoleAggregation> {
        let this = Arc::new(RoleAggregation { context: context.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.on_change(&context.cluster_roles, |this, delta| {
            this.queue.add(delta.latest().metadata.name.clone());
            for role in this.context.cluster_roles.all().iter().filter(|role| role.aggregation_rule.is_some()) {
                this.queue.add(role.metadata.name.clone());
            }
        });
        this
    }
}

queued!(RoleAggregation, "clusterrole-aggregation");

impl Controller for RoleAggregation {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(role) = self.context.cluster_roles.get(key) else { return Ok(None) };
        if let Some(rules) = aggregated(&role, self.context.cluster_roles.all()).filter(|rules| *rules != role.rules) {
            let fields = json!({"rules": rules});
            self.context.api(&Gvr::CLUSTER_ROLES).apply(&role.metadata, "", FIELD_MANAGER, fields).await?;
        }
        Ok(None)
    }
}

/// Returns the rules of an aggregated role: those of the selected roles in the order of their names. `None` if the role
/// has no aggregation rule.
fn aggregated(role: &ClusterRole, mut roles: Vec<Arc<ClusterRole>>) -> Option<Vec<Value>> {
    sort::by(&mut roles, |one, other| one.metadata.name.cmp(&other.metadata.name));
    let mut rules: Vec<Value> = Vec::new();
    for selector in &role.aggregation_rule.as_ref()?.cluster_role_selectors {
        let selected = roles.iter().filter(|one| selector.matches(&one.metadata.labels));
        for rule in selected.filter(|one| one.metadata.name != role.metadata.name).flat_map(|one| &one.rules) {
            if !rules.contains(rule) {
                rules.push(rule.clone());
            }
        }
    }
    Some(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(name: &str, label: &str, rules: &[&str]) -> Arc<ClusterRole> {
        let rules: Vec<Value> = rules.iter().map(|verb| json!({"verbs": [verb]})).collect();
        let text = json!({"metadata": {"name": name, "labels": {"to": label}}, "rules": rules});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    #[test]
    fn rules_of_selected_roles_are_united() {
        let selector = |label: &str| json!({"matchLabels": {"to": label}});
        let text = json!({
            "metadata": {"name": "admin", "labels": {"to": "admin"}}, "rules": [{"verbs": ["old"]}],
            "aggregationRule": {"clusterRoleSelectors": [selector("admin"), selector("edit")]},
        });
        let admin: Arc<ClusterRole> = Arc::new(serde_json::from_str(&text.to_string()).unwrap());
        let roles = vec![
            admin.clone(),
            role("z", "admin", &["get", "list"]),
            role("a", "admin", &["watch"]),
            role("e", "edit", &["list", "patch"]),
            role("v", "view", &["none"]),
        ];
        let rules = aggregated(&admin, roles.clone()).unwrap();
        assert_eq!(
            json!(rules),
            json!([{"verbs": ["watch"]}, {"verbs": ["get"]}, {"verbs": ["list"]}, {"verbs": ["patch"]}])
        );
        assert_eq!(aggregated(&roles[1], roles.clone()), None);
    }
}
