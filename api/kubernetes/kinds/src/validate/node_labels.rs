//! Labels of nodes that are deprecated, and the warnings about selectors that name them.

use kelson_tree::Value;

use super::path::Path;
use super::read::{list, text};
use super::warnings::Warnings;

/// Labels from their beta, their present names, and the minor version that deprecated them.
pub(crate) const RENAMED: [(&str, &str, u32); 5] = [
    ("beta.kubernetes.io/arch", "kubernetes.io/arch", 14),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type", 17),
    ("beta.kubernetes.io/os", "kubernetes.io/os", 14),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region", 17),
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone", 17),
];

/// The advice for a deprecated label.
pub(crate) fn deprecation(key: &str) -> Option<String> {
    Some(match key {
        "app.kubernetes.io/created-by" => "deprecated since v1.9".to_owned(),
        "node-role.kubernetes.io/master" => "use \"node-role.kubernetes.io/control-plane\" instead".to_owned(),
        "scheduler.alpha.kubernetes.io/preferAvoidPods" => {
            "deprecated since v1.22; use Taints and Tolerations instead".to_owned()
        }
        _ => {
            let (_, name, minor) = RENAMED.iter().find(|(old, ..)| *old == key)?;
            format!("deprecated since v1.{minor}; use {name:?} instead")
        }
    })
}

/// `matchExpressions` of a label selector or of a term of a node selector.
pub(crate) fn warn_term(term: &Value, path: &Path<'_>, warnings: &mut Warnings) {
    for (at, key) in list(term, "matchExpressions").iter().map(|requirement| text(requirement, "key")).enumerate() {
        if let Some(advice) = deprecation(key) {
            warnings.add(&path.field("matchExpressions").index(at).field("key"), format!("{key} is {advice}"));
        }
    }
}
