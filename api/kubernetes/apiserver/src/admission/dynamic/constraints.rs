//! The match constraints of webhooks, policies and bindings, parsed.

use kelson_kinds::custom::strings;
use kelson_tree::Value;

/// Resources and operations.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) groups: Vec<String>,
    pub(super) versions: Vec<String>,
    /// `pods`, `pods/status`, `pods/*`, `*/*`.
    pub(super) resources: Vec<String>,
    pub(super) operations: Vec<String>,
    pub(super) scope: String,
    /// Names of objects; empty for all.
    pub(super) names: Vec<String>,
}

/// The requests that a hook is for.
#[derive(Debug)]
pub struct MatchConstraints {
    /// `None` for all resources.
    pub(super) rules: Option<Vec<Rule>>,
    pub(super) excluded: Vec<Rule>,
    /// Whether rules also match other versions of the resource that they name.
    pub(super) matches_equivalent: bool,
    pub(super) namespaces: Value,
    pub(super) objects: Value,
}

fn rules(list: &Value) -> Vec<Rule> {
    list.as_array().into_iter().flatten().map(Rule::parse).collect()
}

impl Rule {
    fn parse(value: &Value) -> Rule {
        Rule {
            groups: strings(value.get("apiGroups")),
            versions: strings(value.get("apiVersions")),
            resources: strings(value.get("resources")),
            operations: strings(value.get("operations")),
            scope: value["scope"].as_str().unwrap_or("*").to_string(),
            names: strings(value.get("resourceNames")),
        }
    }
}

impl MatchConstraints {
    /// Reads a webhook. Without rules it is for no request.
    pub fn of_webhook(webhook: &Value) -> MatchConstraints {
        MatchConstraints { rules: Some(rules(&webhook["rules"])), ..MatchConstraints::parse(webhook) }
    }

    /// Reads the match constraints of a policy or of its binding. Without rules they hold for all resources.
    pub fn parse(value: &Value) -> MatchConstraints {
        MatchConstraints {
            rules: Some(rules(&value["resourceRules"])).filter(|rules| !rules.is_empty()),
            excluded: rules(&value["excludeResourceRules"]),
            matches_equivalent: value["matchPolicy"] != "Exact",
            namespaces: value["namespaceSelector"].clone(),
            objects: value["objectSelector"].clone(),
        }
    }
}
