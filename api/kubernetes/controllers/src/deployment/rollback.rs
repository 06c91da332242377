//! Rollbacks that old clients request with an annotation.

use std::sync::Arc;

use kelson_common::sort;
use serde_json::{Value, json};

use super::revision::{OWN, REVISION, ROLLBACK_TO};
use crate::view::{Deployment, ReplicaSet, TEMPLATE_HASH};

/// A rollback: the change of the Deployment, and its event.
pub(super) struct Rollback {
    /// Annotations and template afterwards. The request is removed also if it cannot be met.
    pub annotations: Value,
    pub template: Option<Value>,
    pub reason: &'static str,
    pub message: String,
}

/// Returns the requested rollback. Revision 0 stands for the one before the newest.
pub(super) fn requested(deployment: &Deployment, sets: &[Arc<ReplicaSet>]) -> Option<Rollback> {
    let meta = &deployment.metadata;
    let wanted: i64 = meta.annotations.get(ROLLBACK_TO)?.parse().ok()?;
    if deployment.spec.paused || meta.is_terminating() {
        return None;
    }
    let numbered = |set| Some((revision_of(set)?, set));
    let mut revisions: Vec<(i64, &Arc<ReplicaSet>)> = sets.iter().filter_map(numbered).collect();
    sort::by_key(&mut revisions, |(number, _)| std::cmp::Reverse(*number));
    let found = if wanted == 0 { revisions.get(1) } else { revisions.iter().find(|(number, _)| *number == wanted) };
    let mut annotations = meta.annotations.clone();
    annotations.remove(ROLLBACK_TO);
    let (template, reason, message) = match found {
        None if wanted == 0 => (None, "DeploymentRollbackRevisionNotFound", "Unable to find last revision.".into()),
        None => (None, "DeploymentRollbackRevisionNotFound", "Unable to find the revision to rollback to.".into()),
        Some((_, set)) if set.spec.template.canonical() == deployment.spec.template.canonical() => {
            let message =
                format!("The rollback revision contains the same template as current deployment {:?}", meta.name);
            (None, "DeploymentRollbackTemplateUnchanged", message)
        }
        Some((number, set)) => {
            annotations.retain(|name, _| OWN.contains(&name.as_str()));
            annotations
                .extend(set.metadata.annotations.clone().into_iter().filter(|(name, _)| !OWN.contains(&name.as_str())));
            let mut template = set.spec.template.pod();
            template.metadata_mut().labels_mut().remove(TEMPLATE_HASH);
            let message = format!("Rolled back deployment {:?} to revision {number}", meta.name);
            (Some(template.into()), "DeploymentRollback", message)
        }
    };
    Some(Rollback { annotations: json!(annotations), template, reason, message })
}

fn revision_of(set: &Arc<ReplicaSet>) -> Option<i64> {
    set.metadata.annotations.get(REVISION)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_zero_is_the_previous_one_and_an_unknown_one_only_ends_the_request() {
        let object = |annotations: Value, image: &str| {
            let template = json!({"metadata": {"labels": {TEMPLATE_HASH: image}}, "spec": {"image": image}});
            json!({"metadata": {"annotations": annotations}, "spec": {"template": template}}).to_string()
        };
        let set = |number: &str| {
            Arc::new(serde_json::from_str(&object(json!({REVISION: number, "cause": number}), number)).unwrap())
        };
        let roll_back = |to: &str| {
            let deployment = serde_json::from_str(&object(json!({ROLLBACK_TO: to, "cause": "2"}), "2")).unwrap();
            requested(&deployment, &[set("1"), set("2")]).unwrap()
        };
        let previous = roll_back("0");
        assert_eq!(previous.template, Some(json!({"metadata": {"labels": {}}, "spec": {"image": "1"}})));
        assert_eq!(previous.annotations, json!({"cause": "1"}));
        let unknown = roll_back("7");
        assert_eq!((unknown.template, unknown.annotations), (None, json!({"cause": "2"})));
    }
}
