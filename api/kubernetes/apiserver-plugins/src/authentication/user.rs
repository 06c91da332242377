//! The user that a token stands for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Kubernetes' `UserInfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct UserInfo {
    pub username: String,
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: BTreeMap<String, Vec<String>>,
}
