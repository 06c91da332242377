//! Audit policies: the first rule that matches a request decides what is recorded.

use serde::Deserialize;

use super::level::{AuditLevel, AuditStage};
use crate::auth::rbac::path_matches;
use crate::auth::{Attributes, ResourceAttributes};

/// A policy file.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct File {
    api_version: String,
    kind: String,
    #[serde(rename = "metadata")]
    _metadata: kelson_tree::Value,
    omit_stages: Vec<String>,
    omit_managed_fields: bool,
    rules: Vec<FileRule>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct FileRule {
    level: String,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    non_resource_urls: Vec<String>,
    omit_stages: Vec<String>,
    omit_managed_fields: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

/// What is recorded of the requests that a rule matches.
#[derive(Clone, Debug)]
pub struct Rule {
    pub level: AuditLevel,
    pub omitted: Vec<AuditStage>,
    pub omits_managed_fields: bool,
}

/// A checked policy.
pub struct Policy(Vec<(FileRule, Rule)>);

impl Policy {
    /// # Errors
    /// What is wrong with the file.
    pub fn parse(text: &str) -> Result<Policy, String> {
        if text.trim().is_empty() {
            return Ok(Policy(Vec::new()));
        }
        let file: File = kelson_common::yaml::decode(text.as_bytes()).map_err(|error| error.to_string())?;
        if file.api_version != "audit.k8s.io/v1" || file.kind != "Policy" {
            let found = format!("{}, Kind={}", file.api_version, file.kind);
            return Err(format!("unknown group version field {found} in policy: it has to be audit.k8s.io/v1, Policy"));
        }
        if file.rules.is_empty() {
            return Err("loaded illegal policy with 0 rules".into());
        }
        let omitted = stages(&file.omit_stages)?;
        let rule = |rule: FileRule| {
            if !rule.resources.is_empty() && !rule.non_resource_urls.is_empty() {
                return Err("rules cannot apply to both regular resources and non-resource URLs".to_string());
            }
            let mut omitted = omitted.clone();
            omitted.extend(stages(&rule.omit_stages)?);
            let omits_managed_fields = rule.omit_managed_fields.unwrap_or(file.omit_managed_fields);
            let settings = Rule { level: level(&rule.level)?, omitted, omits_managed_fields };
            Ok((rule, settings))
        };
        file.rules.into_iter().map(rule).collect::<Result<_, _>>().map(Policy)
    }

    /// The rule for a request. `None` if nothing is to be recorded.
    pub fn rule(&self, attributes: &Attributes<'_>) -> Option<&Rule> {
        let (_, settings) = self.0.iter().find(|(rule, _)| rule.matches(attributes))?;
        (settings.level > AuditLevel::None).then_some(settings)
    }
}

fn level(name: &str) -> Result<AuditLevel, String> {
    Ok(match name {
        "None" => AuditLevel::None,
        "Metadata" => AuditLevel::Metadata,
        "Request" => AuditLevel::Request,
        "RequestResponse" => AuditLevel::RequestResponse,
        "" => return Err("level: Required value".into()),
        other => {
            return Err(format!(
                "level: Unsupported value: {other:?}: supported values: \"Metadata\", \"None\", \"Request\", \"RequestResponse\""
            ));
        }
    })
}

fn stages(names: &[String]) -> Result<Vec<AuditStage>, String> {
    let stages = names.iter().map(|name| match name.as_str() {
        "RequestReceived" => Ok(AuditStage::RequestReceived),
        "ResponseStarted" => Ok(AuditStage::ResponseStarted),
        "ResponseComplete" => Ok(AuditStage::ResponseComplete),
        "Panic" => Ok(AuditStage::Panic),
        other => Err(format!("omitStages: Invalid value: {other:?}: allowed stages are RequestReceived,ResponseStarted,ResponseComplete,Panic")),
    });
    stages.collect()
}

/// Whether an empty list, which stands for everything, or an entry matches.
fn any(list: &[String], wanted: &str) -> bool {
    list.is_empty() || list.iter().any(|entry| entry == wanted)
}

impl FileRule {
    fn matches(&self, attributes: &Attributes<'_>) -> bool {
        let user = attributes.user;
        let in_group = || self.user_groups.iter().any(|group| user.is_in(group));
        if !any(&self.users, &user.name) || (!self.user_groups.is_empty() && !in_group()) {
            return false;
        }
        if !any(&self.verbs, attributes.verb) {
            return false;
        }
        let has_resources = !self.namespaces.is_empty() || !self.resources.is_empty();
        match &attributes.resource {
            Some(resource) if has_resources => {
                let listed = self.resources.is_empty() || self.resources.iter().any(|one| one.matches(resource));
                any(&self.namespaces, resource.namespace) && listed
            }
            None if !self.non_resource_urls.is_empty() => {
                self.non_resource_urls.iter().any(|pattern| path_matches(pattern, attributes.path))
            }
            _ => !has_resources && self.non_resource_urls.is_empty(),
        }
    }
}

impl GroupResources {
    fn matches(&self, resource: &ResourceAttributes<'_>) -> bool {
        if self.group != resource.group && self.group != "*" {
            return false;
        }
        let ResourceAttributes { resource: plural, subresource, name, .. } = *resource;
        let is = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || (subresource.is_empty() && pattern == plural),
            Some((parent, sub)) => {
                (parent == "*" && sub == subresource) || (parent == plural && (sub == "*" || sub == subresource))
            }
        };
        self.resources.is_empty() || (any(&self.resource_names, name) && self.resources.iter().any(is))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::User;

    const POLICY: &str = r#"
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users: [system:kube-proxy]
  verbs: [watch]
- level: RequestResponse
  resources: [{group: "", resources: [pods, "*/scale"]}]
  omitStages: [ResponseStarted]
- level: Request
  namespaces: [prod]
- level: Metadata
  nonResourceURLs: ["/api*"]
- level: Metadata
  userGroups: [ops]
"#;

    #[test]
    fn the_first_rule_decides() {
        let policy = Policy::parse(POLICY).unwrap();
        let ask = |user: &User, verb, path, resource: Option<(&str, &str, &str)>| {
            let resource = resource.map(|(resource, subresource, namespace)| ResourceAttributes {
                resource,
                subresource,
                namespace,
                ..ResourceAttributes::default()
            });
            policy.rule(&Attributes { user, verb, path, resource }).map(|rule| (rule.level, rule.omitted.len()))
        };
        let ada = User::new("ada", &[]);
        let proxy = User::new("system:kube-proxy", &[]);
        let ops = User::new("bob", &["ops"]);
        assert_eq!(ask(&proxy, "watch", "", Some(("pods", "", ""))), None);
        assert_eq!(ask(&proxy, "list", "", Some(("pods", "", ""))), Some((AuditLevel::RequestResponse, 2)));
        assert_eq!(ask(&ada, "get", "", Some(("pods", "log", "a"))), None);
        assert_eq!(ask(&ada, "get", "", Some(("deployments", "scale", "a"))), Some((AuditLevel::RequestResponse, 2)));
        assert_eq!(ask(&ada, "get", "", Some(("secrets", "", "prod"))), Some((AuditLevel::Request, 1)));
        assert_eq!(ask(&ada, "get", "/apis", None), Some((AuditLevel::Metadata, 1)));
        assert_eq!(ask(&ada, "get", "/metrics", None), None);
        assert_eq!(ask(&ops, "get", "/metrics", None), Some((AuditLevel::Metadata, 1)));
    }

    #[test]
    fn a_star_stands_for_all_groups() {
        let rules = "rules: [{level: Request, resources: [{group: '*', resources: [deployments]}]}]";
        let policy = Policy::parse(&format!("apiVersion: audit.k8s.io/v1\nkind: Policy\n{rules}")).unwrap();
        let user = &User::new("ada", &[]);
        for (resource, is_recorded) in [("deployments", true), ("replicasets", false)] {
            let resource = Some(ResourceAttributes { group: "apps", resource, ..ResourceAttributes::default() });
            assert_eq!(policy.rule(&Attributes { user, verb: "get", path: "", resource }).is_some(), is_recorded);
        }
    }

    #[test]
    fn invalid_policies_are_errors() {
        for (text, wanted) in [
            ("apiVersion: v1\nkind: Policy", "unknown group version field"),
            ("apiVersion: audit.k8s.io/v1\nkind: Policy", "0 rules"),
            ("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: All}]", "Unsupported value: \"All\""),
            ("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None, user: [a]}]", "unknown field"),
            ("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None, omitStages: [x]}]", "omitStages"),
        ] {
            let error = Policy::parse(text).err().unwrap();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
