//! The identity behind a request.

use std::collections::BTreeMap;

use kelson_tree::{Value, json};

/// Group of all users that authenticated themselves.
pub const AUTHENTICATED: &str = "system:authenticated";
/// Group whose members may do everything.
pub const MASTERS: &str = "system:masters";
/// Group of requests without credentials.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// Name of the user of requests without credentials.
pub const ANONYMOUS: &str = "system:anonymous";

/// The authenticated identity of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// For a client certificate, its common name.
    pub name: String,
    /// Identifies the user over time, where names may be given again. Empty if the credentials have none.
    pub uid: String,
    pub groups: Vec<String>,
    /// Further facts from the credentials, such as `authentication.kubernetes.io/pod-name`.
    pub extra: BTreeMap<String, Vec<String>>,
}

impl User {
    /// The user of the requests that the API server sends to itself.
    pub(crate) fn api_server() -> User {
        User::new("system:apiserver", &[MASTERS, AUTHENTICATED])
    }

    /// The `UserInfo` of reviews and audit events.
    pub(crate) fn info(&self) -> Value {
        let mut info = json!({"username": self.name});
        if !self.uid.is_empty() {
            info["uid"] = self.uid.as_str().into();
        }
        if !self.groups.is_empty() {
            info["groups"] = json!(self.groups);
        }
        if !self.extra.is_empty() {
            info["extra"] = json!(self.extra);
        }
        info
    }

    /// A user without uid and extra facts.
    pub fn new(name: &str, groups: &[&str]) -> User {
        let groups = groups.iter().map(|group| (*group).to_string()).collect();
        User { name: name.to_string(), groups, ..User::default() }
    }

    /// A request without credentials.
    pub fn anonymous() -> User {
        User::new(ANONYMOUS, &[UNAUTHENTICATED])
    }

    /// Adds the group of all authenticated users, unless the credentials stand for an anonymous request.
    pub(crate) fn authenticated(mut self) -> User {
        if self.name != ANONYMOUS && !self.is_in(AUTHENTICATED) && !self.is_in(UNAUTHENTICATED) {
            self.groups.push(AUTHENTICATED.into());
        }
        self
    }

    /// Whether the user is in a group.
    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|one| one == group)
    }
}
