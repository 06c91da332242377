//! The fields of a kubeconfig that the portal reads.

use kelson_common::yaml;
use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct KubeconfigFile {
    #[json("current-context")]
    current_context: String,
    contexts: List<NamedEntry>,
    users: List<NamedEntry>,
    clusters: List<NamedEntry>,
}

/// Has the field of the list that it is in.
#[json_object]
pub struct NamedEntry {
    name: Option<String>,
    context: Context,
    user: User,
    cluster: Cluster,
}

#[json_object]
pub struct Context {
    user: String,
    namespace: String,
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

#[json_object]
pub struct Cluster {
    server: String,
    #[json("certificate-authority-data")]
    authority: String,
}

impl KubeconfigFile {
    pub fn parse(text: &str) -> Result<KubeconfigFile, String> {
        let read = yaml::to_json(text.as_bytes()).map_err(|error| format!("This is no kubeconfig: {error}"))?;
        Ok(read.value.into())
    }

    /// The current context.
    pub fn context(&self) -> Option<&Context> {
        self.contexts().iter().find(|entry| entry.name() == Some(self.current_context())).map(NamedEntry::context)
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users().iter().find(|entry| entry.name() == Some(name)).map(NamedEntry::user)
    }
}

impl User {
    pub fn impersonates(&self) -> bool {
        [self.as_user(), self.as_uid(), self.as_groups(), self.as_extra()].iter().any(|value| !value.is_null())
    }
}
