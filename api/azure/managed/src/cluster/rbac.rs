//! Clusters without Kubernetes RBAC. Their API servers ask the region, which allows each authenticated request.

use super::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::property::value_at;

const ENABLE_RBAC: &str = "enableRBAC";
/// Key in the envelope of a record. Earlier releases stored `enableRBAC: false` without effect, and an update of the
/// region must not open those clusters.
pub(super) const WITHOUT_RBAC: &str = "kelsonWithoutRbac";

impl Cluster {
    pub(crate) fn has_rbac(&self) -> bool {
        !self.envelope.contains_key(WITHOUT_RBAC)
    }

    fn asks_for_rbac(&self) -> bool {
        *value_at(&self.properties, ENABLE_RBAC) != false
    }

    pub(super) fn take_rbac(&mut self, before: Option<&Cluster>) -> ArmResult<()> {
        let is_asked = self.asks_for_rbac();
        if before.is_none() && !is_asked {
            self.envelope.insert(WITHOUT_RBAC.into(), true.into());
        }

        if is_asked != self.has_rbac() && before.is_some_and(|before| before.asks_for_rbac() != is_asked) {
            let message = format!("Changing property '{ENABLE_RBAC}' is not allowed. Create another cluster.");
            return Err(ArmError { target: ENABLE_RBAC.into(), ..ArmError::bad("PropertyChangeNotAllowed", message) });
        }
        // Each user of the directory would be an administrator.
        if self.has_entra() && !self.has_rbac() {
            return Err(ArmError::parameter(ENABLE_RBAC, format!("Entra ID login needs {ENABLE_RBAC} to be true.")));
        }
        Ok(())
    }

    pub(super) fn rbac_warning(&self) -> Option<String> {
        let is_ignored = self.has_rbac() && !self.asks_for_rbac();
        is_ignored.then(|| format!("{ENABLE_RBAC} is set and NOT enforced: only new clusters can be without RBAC"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::cluster::tests::merged;

    #[test]
    fn only_a_new_cluster_goes_without_rbac() {
        let body = |is_on: bool| json!({"properties": {"enableRBAC": is_on, "agentPoolProfiles": [{"name": "a"}]}});
        for is_on in [true, false] {
            let cluster = merged(None, body(is_on)).unwrap();
            assert_eq!(merged(Some(&cluster), cluster.document()).unwrap().has_rbac(), is_on);
            assert!(merged(Some(&cluster), body(!is_on)).is_err());
        }

        let mut earlier = merged(None, body(true)).unwrap();
        earlier.properties.insert("enableRBAC".into(), false.into());
        assert_eq!(earlier.restriction_warnings().len(), 1);
        for is_on in [true, false] {
            assert!(merged(Some(&earlier), body(is_on)).unwrap().has_rbac());
        }
    }
}
