//! What differs in the record of a test cluster: its profile, its versions, and the names of its nodes.

use std::collections::BTreeSet;

use serde_json::json;

use super::Cluster;
use super::version::Version;
use crate::error::ArmResult;
use crate::test_cluster::{PROFILE_FIELD, TestProfile};

impl Cluster {
    /// Whether `kelson cluster create` has made it. Azure's rules for names and versions do not apply then.
    pub(crate) fn is_for_tests(&self) -> bool {
        self.envelope.contains_key(PROFILE_FIELD)
    }

    pub(crate) fn test_profile(&self) -> Option<TestProfile> {
        serde_json::from_str(self.envelope.get(PROFILE_FIELD)?.as_str()?).ok()
    }

    /// The profile is stored as a text, so that the searches for secrets and resource ids pass over it.
    pub(crate) fn set_test_profile(&mut self, profile: &TestProfile) {
        self.envelope.insert(PROFILE_FIELD.into(), json!(profile).to_string().into());
    }

    /// The version that a request for this cluster means.
    pub(crate) fn resolve_version(&self, text: &str) -> ArmResult<Version> {
        if self.is_for_tests() { Version::resolve_for_tests(text) } else { Version::resolve(text) }
    }

    /// Whether the user has named the nodes of a pool.
    pub(crate) fn has_named_nodes(&self, pool: &str) -> bool {
        self.test_profile().is_some_and(|profile| profile.pools.get(pool).is_some_and(|pool| pool.node_name.is_some()))
    }

    /// The next `count` names for the nodes of such a pool; none for another pool.
    pub(crate) fn chosen_node_names(&self, pool: &str, count: usize, mut taken: BTreeSet<String>) -> Vec<String> {
        let mut pools = self.test_profile().unwrap_or_default().pools;
        let Some(first) = pools.remove(pool).and_then(|pool| pool.node_name) else { return Vec::new() };
        taken.extend(pools.into_values().filter_map(|other| other.node_name));

        let further = (2_usize..).map(|number| format!("{first}-{number}"));
        std::iter::once(first.clone()).chain(further).filter(|name| !taken.contains(name)).take(count).collect()
    }
}
