//! Resource groups.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A resource group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// As spelled at its creation.
    pub name: String,
    pub location: String,
    pub tags: Map<String, Value>,
    pub deleting: bool,
    /// Id of the cluster whose node resource group it is; empty for the groups of users.
    #[serde(default)]
    pub managed_by: String,
}
