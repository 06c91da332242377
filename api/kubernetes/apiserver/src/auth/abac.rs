//! The mode ABAC: a file with one policy per line, each of which allows some requests of a user or group.

use kelson_objects::json_view;
use kelson_tree::{Value, json};
use serde::Deserialize;

use super::user::AUTHENTICATED;
use super::{Attributes, Authorizer, Decision, User};

const VERSION: &str = "abac.authorization.kubernetes.io/v1beta1";
const READ_VERBS: [&str; 3] = ["get", "list", "watch"];

/// The `spec` of a policy. `*` stands for any value.
#[json_view]
#[derive(Debug)]
struct Policy {
    user: String,
    group: String,
    readonly: bool,
    api_group: String,
    resource: String,
    namespace: String,
    non_resource_path: String,
}

/// A line without `apiVersion`, in which an absent field stands for any value. An unknown field is an error, because a
/// misspelt one would allow more than was meant.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct UnversionedPolicy {
    user: String,
    group: String,
    readonly: bool,
    resource: String,
    namespace: String,
}

impl From<UnversionedPolicy> for Policy {
    fn from(old: UnversionedPolicy) -> Policy {
        let or_any = |value: String| if value.is_empty() { "*".to_owned() } else { value };
        let has_paths = old.namespace.is_empty() && old.resource.is_empty();
        Policy {
            group: if old.user.is_empty() { or_any(old.group) } else { old.group },
            user: old.user,
            readonly: old.readonly,
            api_group: "*".into(),
            resource: or_any(old.resource),
            namespace: or_any(old.namespace),
            non_resource_path: if has_paths { "*".into() } else { String::new() },
        }
    }
}

fn covers(pattern: &str, value: &str) -> bool {
    pattern == "*" || pattern == value
}

impl Policy {
    fn parse(line: &str) -> Result<Policy, serde_json::Error> {
        let object: kelson_tree::Map = serde_json::from_str(line)?;
        let object = Value::Object(object);
        if object["apiVersion"] == VERSION && object["kind"] == "Policy" {
            return Ok(Option::<Policy>::deserialize(&object["spec"])?.unwrap_or_default());
        }
        UnversionedPolicy::deserialize(&object).map(Policy::from)
    }

    /// `*` as user or group stands for all authenticated users. A policy without either is for no user.
    fn is_for(&self, user: &User) -> bool {
        match (self.user.as_str(), self.group.as_str()) {
            ("*", _) | (_, "*") => user.is_in(AUTHENTICATED),
            ("", "") => false,
            (name, group) => (name.is_empty() || name == user.name) && (group.is_empty() || user.is_in(group)),
        }
    }

    fn allows(&self, asked: &Attributes<'_>) -> bool {
        let path = self.non_resource_path.as_str();
        let is_covered = match &asked.resource {
            Some(resource) => {
                covers(&self.namespace, resource.namespace)
                    && covers(&self.resource, resource.resource)
                    && covers(&self.api_group, resource.group)
            }
            None if path.ends_with('*') => asked.path.starts_with(path.trim_end_matches('*')),
            None => asked.path == path,
        };
        is_covered && self.is_for(asked.user) && (!self.readonly || READ_VERBS.contains(&asked.verb))
    }
}

/// The policies of a file.
#[derive(Debug, Default)]
pub struct Abac(Vec<Policy>);

impl Abac {
    /// # Errors
    /// The number of the first line that is no policy, comment or blank, with the reason.
    pub fn parse(text: &str) -> Result<Abac, String> {
        let mut policies = Vec::new();
        for (at, line) in text.lines().map(str::trim).enumerate() {
            if !line.is_empty() && !line.starts_with('#') {
                let failed = |error| format!("error reading policy file, line {}: {error}", at + 1);
                policies.push(Policy::parse(line).map_err(failed)?);
            }
        }
        Ok(Abac(policies))
    }

    /// Adds the rights of a user in a namespace to the two lists of a SelfSubjectRulesReview.
    pub fn add_rules(&self, user: &User, namespace: &str, resources: &mut Vec<Value>, paths: &mut Vec<Value>) {
        for policy in self.0.iter().filter(|policy| policy.is_for(user) && covers(&policy.namespace, namespace)) {
            let verbs = if policy.readonly { json!(READ_VERBS) } else { json!(["*"]) };
            if !policy.resource.is_empty() {
                resources
                    .push(json!({"verbs": verbs, "apiGroups": [policy.api_group], "resources": [policy.resource]}));
            }
            if !policy.non_resource_path.is_empty() {
                paths.push(json!({"verbs": verbs, "nonResourceURLs": [policy.non_resource_path]}));
            }
        }
    }
}

impl Authorizer for Abac {
    fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let is_allowed = self.0.iter().any(|policy| policy.allows(attributes));
        if is_allowed { Decision::Allow } else { Decision::Deny("No policy matched.".into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::ResourceAttributes;

    /// Whether a policy lets a user do something with pods in the namespace `shop`, and with the path `/logs/a`.
    fn allowed(policy: &str, user: &User, verb: &str) -> [bool; 2] {
        let pods = ResourceAttributes { resource: "pods", namespace: "shop", ..ResourceAttributes::default() };
        let abac = Abac::parse(&format!("# A comment.\n\n{policy}\n")).unwrap();
        [Some(pods), None]
            .map(|resource| abac.authorize(&Attributes { user, verb, path: "/logs/a", resource }) == Decision::Allow)
    }

    #[test]
    fn a_policy_allows_only_what_it_names() {
        let ada = User::new("ada", &["staff", AUTHENTICATED]);
        for (spec, verb, wanted) in [
            (json!({"user": "ada", "namespace": "shop", "resource": "pods"}), "create", [true, false]),
            (json!({"user": "ada", "namespace": "other", "resource": "*"}), "get", [false, false]),
            (json!({"user": "ada", "group": "other", "namespace": "*", "resource": "*"}), "get", [false, false]),
            (json!({"group": "staff", "namespace": "*", "resource": "*", "readonly": true}), "list", [true, false]),
            (json!({"group": "staff", "namespace": "*", "resource": "*", "readonly": true}), "patch", [false, false]),
            (json!({"user": "*", "nonResourcePath": "/logs/*"}), "get", [false, true]),
            (json!({"namespace": "*", "resource": "*", "nonResourcePath": "*"}), "get", [false, false]),
        ] {
            let policy = json!({"apiVersion": VERSION, "kind": "Policy", "spec": spec}).to_string();
            assert_eq!(allowed(&policy, &ada, verb), wanted, "{policy}");
            assert_eq!(allowed(&policy, &User::anonymous(), verb), [false, false], "{policy}");
        }
    }

    #[test]
    fn a_line_without_a_version_allows_what_it_does_not_restrict() {
        let ada = User::new("ada", &[AUTHENTICATED]);
        assert_eq!(allowed(r#"{"user": "ada"}"#, &ada, "create"), [true, true]);
        assert_eq!(allowed(r#"{"namespace": "shop"}"#, &ada, "create"), [true, false]);
        assert_eq!(allowed("{}", &User::anonymous(), "get"), [false, false]);
        let misspelt = Abac::parse("{}\n{\"spec\": {\"user\": \"ada\"}}").unwrap_err();
        assert!(misspelt.contains("line 2"), "{misspelt}");
    }
}
