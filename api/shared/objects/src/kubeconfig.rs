//! The fields of a kubeconfig file.

use serde_json::Value;

use crate::{List, json_object};

#[json_object]
pub struct Config {
    #[json("current-context")]
    current_context: Option<String>,
    clusters: List<Entry>,
    contexts: List<Entry>,
    users: List<Entry>,
}

/// A named cluster, context, user or extension.
#[json_object]
pub struct Entry {
    name: Option<String>,
    cluster: Cluster,
    context: Context,
    user: User,
    extension: Extension,
}

#[json_object]
pub struct Cluster {
    server: Option<String>,
    #[json("certificate-authority-data")]
    certificate_authority_data: Option<String>,
}

#[json_object]
pub struct Context {
    cluster: Option<String>,
    user: Option<String>,
    namespace: String,
    extensions: List<Entry>,
}

#[json_object]
pub struct Extension {
    name: String,
}

#[json_object]
pub struct User {
    token: String,
    #[json("client-certificate")]
    certificate_file: Option<String>,
    #[json("client-certificate-data")]
    certificate: Option<String>,
    #[json("client-key")]
    key_file: Option<String>,
    #[json("client-key-data")]
    key: Option<String>,
    #[json("as")]
    as_user: Value,
    #[json("as-uid")]
    as_uid: Value,
    #[json("as-groups")]
    as_groups: Value,
    #[json("as-user-extra")]
    as_extra: Value,
}

impl User {
    pub fn impersonates(&self) -> bool {
        [self.as_user(), self.as_uid(), self.as_groups(), self.as_extra()].iter().any(|value| !value.is_null())
    }
}
