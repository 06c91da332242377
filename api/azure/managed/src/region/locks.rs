//! Management locks (`Microsoft.Authorization/locks`).

use serde_json::Value;

use super::Region;
use crate::error::{ArmError, ArmResult};
use crate::resource::documents::{ManagementLockProperties, Properties};

/// Part of a lock's id between its scope and its name.
const LOCKS: &str = "/providers/microsoft.authorization/locks/";

fn has_level(lock: &Value, level: &str) -> bool {
    ManagementLockProperties::of_resource(lock).level().eq_ignore_ascii_case(level)
}

impl Region {
    /// Refuses a write, an action or a deletion at `path` that a lock forbids.
    ///
    /// A lock covers its scope and all below it. It also prevents the deletion of what contains its scope.
    ///
    /// # Errors
    /// 409 `ScopeLocked`.
    pub(crate) fn check_locks(&self, path: &str, is_delete: bool) -> ArmResult<()> {
        let target = format!("{}/", path.to_lowercase());

        // A cluster takes its node resource group with it.
        let clusters = self.clusters.list("").into_iter().filter(|_| is_delete);
        let clusters = clusters.filter(|(_, cluster)| format!("{}/", cluster.id().to_lowercase()).starts_with(&target));
        let node_groups: Vec<String> = clusters.map(|(_, cluster)| cluster.node_group_prefix()).collect();

        let resources = self.resources.list("/subscriptions/");
        let forbidding = resources.iter().filter_map(|(id, lock)| {
            let scope = format!("{}/", id.rsplit_once(LOCKS).filter(|(_, name)| !name.contains('/'))?.0);
            let covers = target.starts_with(&scope)
                || (is_delete && node_groups.iter().chain([&target]).any(|deleted| scope.starts_with(deleted)));
            let forbids = has_level(lock, "ReadOnly") || (is_delete && has_level(lock, "CanNotDelete"));
            (covers && forbids).then(|| scope.trim_end_matches('/').to_owned())
        });
        let scopes: Vec<String> = forbidding.collect();
        if scopes.is_empty() {
            return Ok(());
        }

        let message = format!(
            "The scope '{path}' cannot perform {} operation because following scope(s) are locked: '{}'. Please remove \
             the lock and try again.",
            if is_delete { "delete" } else { "write" },
            scopes.join(",")
        );
        Err(ArmError::conflict("ScopeLocked", message))
    }
}
