//! The namespaces of a user that may not list all of them. Kubernetes has no request for this.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use http::Method;
use kelson_objects::Object;
use kelson_objects::authentication::SelfSubjectReview;
use kelson_objects::rbac::{RoleBinding, RoleBindingList};
use kelson_wire::kube::ApiError;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;

use super::expiring::Expiring;
use crate::api::{Api, JSON};

/// Namespaces that are shown together. Each costs one watch for each resource of a page.
const MAX_NAMESPACES: usize = 20;
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/rolebindings?limit=10000";
/// Groups whose bindings make no namespace a user's own.
const EVERYONE: &[&str] = &["system:authenticated", "system:serviceaccounts"];

/// A user as the API server knows it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Identity {
    pub username: String,
    groups: Vec<String>,
}

impl Identity {
    /// Asks with a `SelfSubjectReview`.
    pub async fn of(api: &Api) -> Result<Identity, ApiError> {
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
        let answer = api.send(Method::POST, "/apis/authentication.k8s.io/v1/selfsubjectreviews", JSON, &review).await?;
        Ok(Identity::deserialize(SelfSubjectReview::of(&answer).status().user_info().json())?)
    }

    /// Namespace and name, if the user is a ServiceAccount.
    fn service_account(&self) -> Option<(&str, &str)> {
        self.username.strip_prefix("system:serviceaccount:")?.split_once(':')
    }

    /// Whether a RoleBinding is for this user or one of its groups.
    fn is_bound_by(&self, binding: &RoleBinding) -> bool {
        binding.subjects().iter().any(|subject| {
            let name = subject.name();
            let namespace = match subject.namespace() {
                "" => binding.metadata().namespace(),
                namespace => namespace,
            };
            match subject.kind() {
                "User" => name == self.username,
                "Group" => !EVERYONE.contains(&name) && self.groups.iter().any(|group| group == name),
                _ => self.service_account() == Some((namespace, name)),
            }
        })
    }
}

/// Where one user works.
#[derive(Default)]
pub struct Namespaces {
    /// The namespace of the user's kubeconfig.
    pub of_context: OnceLock<String>,
    /// A client that may list all RoleBindings.
    pub binding_reader: OnceLock<Api>,
    found: Expiring<Vec<String>, 30>,
    /// Those in which the user has listed something, the last one at the end.
    visited: Mutex<Vec<String>>,
}

impl Namespaces {
    /// The namespaces that the user has opened or is bound in. Without a binding it is that of its kubeconfig or
    /// ServiceAccount, or `default`.
    pub async fn all(&self, api: &Api) -> Vec<String> {
        let found = match self.found.get("") {
            Some(found) => found,
            None => {
                let found = self.find(api).await;
                self.found.put("", found.clone());
                found
            }
        };
        let mut all = BTreeSet::from_iter(self.visited.lock().iter().cloned());
        for name in found {
            if all.len() < MAX_NAMESPACES {
                all.insert(name);
            }
        }
        all.into_iter().collect()
    }

    async fn find(&self, api: &Api) -> Vec<String> {
        let user = Identity::of(api).await.unwrap_or_default();
        let mut bindings = RoleBindingList::default();
        if let Some(reader) = self.binding_reader.get() {
            bindings = reader.get(BINDINGS).await.unwrap_or_default();
        }
        let own = bindings.items().iter().filter(|binding| user.is_bound_by(binding));
        let mut found: Vec<String> = own.map(|binding| binding.metadata().namespace().into()).collect();
        if found.is_empty() {
            let named = self.of_context.get().map(String::as_str).filter(|name| !name.is_empty());
            found.push(named.or(user.service_account().map(|(namespace, _)| namespace)).unwrap_or("default").into());
        }
        found
    }

    /// Notes that the user may list something in a namespace.
    pub fn visit(&self, namespace: &str) {
        let mut visited = self.visited.lock();
        visited.retain(|known| known != namespace);
        visited.push(namespace.into());
        if visited.len() > MAX_NAMESPACES {
            visited.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn bindings_for_everyone_make_no_namespace_a_users_own() {
        let groups = vec!["system:authenticated".into(), "team".into()];
        let user = Identity { username: "system:serviceaccount:shop:ann".into(), groups };
        let is_bound = |subject: Value| {
            user.is_bound_by(&json!({"metadata": {"namespace": "shop"}, "subjects": [subject]}).into())
        };
        assert!(is_bound(json!({"kind": "ServiceAccount", "name": "ann"})));
        assert!(is_bound(json!({"kind": "Group", "name": "team"})));
        assert!(!is_bound(json!({"kind": "ServiceAccount", "name": "ann", "namespace": "lab"})));
        assert!(!is_bound(json!({"kind": "User", "name": "ann"})));
        assert!(!is_bound(json!({"kind": "Group", "name": "system:authenticated"})));
    }
}
