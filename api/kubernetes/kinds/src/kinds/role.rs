//! Role: a set of permissions in one namespace. ClusterRoles have the same rules.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::validate::check::non_empty;
use crate::validate::read::{child, list, text};
use crate::validate::selector::{self, label_selector};
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    create_on_update: true,
    name_rule: format::path_segment,
    validate,
    ..Strategy::new("rbac.authorization.k8s.io/v1", "Role")
};

/// A Role or ClusterRole. Only a ClusterRole may name paths that are no resources.
pub(super) fn validate(object: &Value, errors: &mut Errors) {
    let namespaced = !text(child(object, "metadata"), "namespace").is_empty();
    if let Some(rule) = object.get("aggregationRule") {
        aggregation(list(rule, "clusterRoleSelectors"), errors);
    }
    for (rule, path) in Path::ROOT.field("rules").items(list(object, "rules")) {
        non_empty(rule, "verbs", "verbs must contain at least one value", &path, errors);
        let urls = list(rule, "nonResourceURLs");
        if !urls.is_empty() {
            let path = path.field("nonResourceURLs");
            if namespaced {
                errors.invalid(&path, urls.to_vec(), "namespaced rules cannot apply to non-resource URLs");
            }
            if ["apiGroups", "resources", "resourceNames"].iter().any(|name| !list(rule, name).is_empty()) {
                let detail = "rules cannot apply to both regular resources and non-resource URLs";
                errors.invalid(&path, urls.to_vec(), detail);
            }
            continue;
        }
        non_empty(rule, "apiGroups", "resource rules must supply at least one api group", &path, errors);
        non_empty(rule, "resources", "resource rules must supply at least one resource", &path, errors);
    }
}

fn aggregation(selectors: &[Value], errors: &mut Errors) {
    let path = Path::ROOT.field("aggregationRule.clusterRoleSelectors");
    if selectors.is_empty() {
        errors.required(&path, "at least one clusterRoleSelector required if aggregationRule is non-nil");
    }
    for (at, wanted) in selectors.iter().enumerate().filter(|(_, wanted)| !selector::is_valid(wanted)) {
        label_selector(wanted, &path.index(at), errors);
        errors.invalid(&path.index(at), Value::Null, "invalid label selector.");
    }
}
