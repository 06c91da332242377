//! The containers of a pod's specification.

use kelson_tree::Value;

use crate::validate::path::Path;
use crate::validate::read::list;

/// Visits the containers of all three kinds in a pod's spec, each with its path.
pub(super) fn each_container<'a>(spec: &'a Value, path: &Path<'_>, mut visit: impl FnMut(&'a Value, &Path<'_>)) {
    for name in ["initContainers", "containers", "ephemeralContainers"] {
        for (container, path) in path.field(name).items(list(spec, name)) {
            visit(container, &path);
        }
    }
}
