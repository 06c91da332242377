//! Azure RBAC without its records: role definitions, and the actions that requests ask for.

mod condition;
mod roles;

use kelson_objects::authorization::{NonResourceAttributes, ResourceAttributes};
use kelson_objects::{List, Object};
use serde_json::Value;

use crate::guid::guid;
use crate::resource::documents::{CLUSTERS, Properties, Resource, RoleDefinitionProperties};

pub use condition::Condition;
pub(crate) use kelson_clusters::text::matches;
pub use roles::{built_in_roles, role_without_permissions};

pub const ASSIGNMENT: &str = "Microsoft.Authorization/roleAssignments";
pub const DEFINITION: &str = "Microsoft.Authorization/roleDefinitions";

/// The API groups of Kubernetes itself that have a dot in their name, without `.k8s.io`.
const BUILT_IN_GROUPS: &str = "admissionregistration apiextensions apiregistration authentication authorization \
    certificates coordination discovery events flowcontrol.apiserver internal.apiserver metrics networking node \
    rbac.authorization resource scheduling storage storagemigration";

/// An operation such as `Microsoft.ContainerService/managedClusters/read`, in lower case.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// On a resource, through Resource Manager.
    Management(&'a str),
    /// On the objects in a cluster. The `*` of an owner does not include these.
    Data(&'a str),
    /// A data action with two names: its own, and a general one with `customresources`. `kind` is the plural.
    CustomResource { name: &'a str, general: &'a str, group: &'a str, kind: &'a str },
}

impl<'a> Action<'a> {
    fn names(self) -> impl Iterator<Item = &'a str> {
        let (name, general) = match self {
            Action::Management(name) | Action::Data(name) => (name, None),
            Action::CustomResource { name, general, .. } => (name, Some(general)),
        };
        std::iter::once(name).chain(general)
    }
}

/// Whether `inner` is `scope` or below it. Both are in lower case.
pub fn contains(scope: &str, inner: &str) -> bool {
    !scope.is_empty() && inner.strip_prefix(scope).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a role definition has this GUID. Earlier releases derived those of built-in roles from their names.
pub fn has_id(role: &Value, id: &str) -> bool {
    let properties = RoleDefinitionProperties::of_resource(role);
    let derived = || guid(&format!("role/{}", properties.role_name().unwrap_or_default()));
    Resource::of(role).name().is_some_and(|name| name.eq_ignore_ascii_case(id))
        || (properties.r#type() == "BuiltInRole" && derived() == id)
}

/// Whether a role definition includes an action.
pub fn allows(role: &Value, action: Action<'_>) -> bool {
    let has_it = |patterns: &List<String>| {
        patterns.iter().any(|pattern| action.names().any(|name| matches(&pattern.to_lowercase(), name)))
    };
    RoleDefinitionProperties::of_resource(role).permissions().iter().any(|permission| match action {
        Action::Management(_) => has_it(permission.actions()) && !has_it(permission.not_actions()),
        Action::Data(_) | Action::CustomResource { .. } => {
            has_it(permission.data_actions()) && !has_it(permission.not_data_actions())
        }
    })
}

/// Whether the resources of an API group are custom resources.
pub fn is_custom_group(group: &str) -> bool {
    let is_built_in = |short: &str| BUILT_IN_GROUPS.split(' ').any(|known| known == short);
    group.contains('.') && !group.strip_suffix(".k8s.io").is_some_and(is_built_in)
}

/// The data action for the `resourceAttributes` or `nonResourceAttributes` of a SubjectAccessReview.
pub fn kubernetes_action(attributes: &Value) -> String {
    let path = NonResourceAttributes::of(attributes).path();
    let attributes = ResourceAttributes::of(attributes);
    let verb = match (attributes.subresource(), attributes.verb()) {
        // These open a stream into a container or node, also with the verb `get`.
        (stream @ ("exec" | "attach" | "portforward" | "proxy"), _) => format!("{stream}/action"),
        (_, "get" | "list" | "watch" | "head") => "read".into(),
        (_, "create" | "update" | "patch" | "post" | "put") => "write".into(),
        (_, "delete" | "deletecollection") => "delete".into(),
        (_, other) => format!("{other}/action"),
    };
    let parts = [CLUSTERS, attributes.group(), attributes.resource(), path, &verb];
    let parts: Vec<&str> = parts.iter().map(|part| part.trim_matches('/')).filter(|part| !part.is_empty()).collect();
    parts.join("/").to_lowercase()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_roles_of_aks_grant_what_their_names_say() {
        let granting = |attributes: Value| -> Vec<String> {
            let action = kubernetes_action(&attributes);
            let roles = built_in_roles("s").filter(|role| allows(role, Action::Data(&action)));
            roles.map(|role| role["properties"]["roleName"].as_str().unwrap()[30..].to_owned()).collect()
        };
        let all = ["Reader", "Writer", "Admin", "Cluster Admin"];
        for (attributes, first) in [
            (json!({"verb": "list", "group": "apps", "resource": "deployments"}), 0),
            (json!({"verb": "get", "resource": "pods", "subresource": "log"}), 0),
            (json!({"verb": "get", "resource": "pods", "subresource": "attach"}), 1),
            (json!({"verb": "get", "resource": "secrets"}), 1),
            (json!({"verb": "patch", "group": "apps", "resource": "deployments", "subresource": "scale"}), 1),
            (json!({"verb": "bind", "group": "rbac.authorization.k8s.io", "resource": "roles"}), 2),
            (json!({"verb": "get", "path": "/metrics"}), 2),
            (json!({"verb": "delete", "resource": "namespaces"}), 3),
        ] {
            assert_eq!(granting(attributes.clone()), all[first..], "{attributes}");
        }
    }

    #[test]
    fn a_star_stands_for_any_text_and_a_scope_for_whole_segments() {
        assert!(matches("a/*/read", "a/b/c/read") && matches("*", "a") && matches("a*b*c", "abc"));
        assert!(!matches("a/*/read", "a/read") && !matches("a*b*c", "ac") && !matches("a", "ab"));
        assert!(contains("/g/a", "/g/a") && contains("/g/a", "/g/a/b") && !contains("/g/a", "/g/ab"));
    }
}
