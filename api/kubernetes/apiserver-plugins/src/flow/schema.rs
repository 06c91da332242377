//! FlowSchemas: which requests belong to a priority level, and which of them are one flow.

use std::hash::BuildHasher;
use std::sync::Arc;

use http::HeaderValue;
use kelson_objects::meta::ObjectMeta;
use kelson_objects::{Object, flowcontrol};
use rustc_hash::FxBuildHasher;
use serde::Deserialize;

use crate::ResourceAttributes;

/// What a schema can look at.
#[derive(Clone, Copy, Debug, Default)]
pub struct FlowRequest<'a> {
    pub user: &'a str,
    pub groups: &'a [String],
    pub verb: &'a str,
    pub path: &'a str,
    /// `None` for a path that is no resource.
    pub resource: Option<ResourceAttributes<'a>>,
}

pub(super) struct FlowSchema {
    pub name: Arc<str>,
    pub uid: HeaderValue,
    pub level: String,
    precedence: i64,
    method: Option<Distinguisher>,
    rules: Vec<Rule>,
}

#[derive(Clone, Copy)]
enum Distinguisher {
    ByUser,
    ByNamespace,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    subjects: Vec<Subject>,
    resource_rules: Vec<ResourceRule>,
    non_resource_rules: Vec<PathRule>,
}

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all_fields = "camelCase")]
enum Subject {
    User { user: Named },
    Group { group: Named },
    ServiceAccount { service_account: Named },
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Named {
    name: String,
    namespace: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ResourceRule {
    verbs: Vec<String>,
    api_groups: Vec<String>,
    resources: Vec<String>,
    cluster_scope: bool,
    namespaces: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PathRule {
    verbs: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    paths: Vec<String>,
}

/// Hashes of names, as bits. A schema can match only requests with which it has a bit in common in both sets, so that
/// the rules of most schemas need not be read.
#[derive(Clone, Copy, Default)]
pub(super) struct NameFilter {
    subjects: u64,
    /// A path that is no resource counts as the empty name.
    resources: u64,
}

fn bit(name: &str) -> u64 {
    1 << (FxBuildHasher.hash_one(name) % 64)
}

/// Namespace and name of the service account that a user is.
fn service_account(user: &str) -> Option<(&str, &str)> {
    user.strip_prefix("system:serviceaccount:")?.split_once(':')
}

impl NameFilter {
    pub fn of(request: &FlowRequest<'_>) -> NameFilter {
        let account = service_account(request.user).map_or(0, |(namespace, name)| bit(namespace) | bit(name));
        NameFilter {
            subjects: request.groups.iter().fold(bit(request.user) | account, |bits, group| bits | bit(group)),
            resources: bit(request.resource.map_or("", |asked| asked.resource)),
        }
    }

    pub fn overlaps(self, other: NameFilter) -> bool {
        self.subjects & other.subjects != 0 && self.resources & other.resources != 0
    }
}

/// The UID of an object, for a header.
pub(super) fn uid(metadata: &ObjectMeta) -> HeaderValue {
    HeaderValue::from_str(metadata.uid()).unwrap_or(HeaderValue::from_static(""))
}

fn covers(list: &[String], value: &str) -> bool {
    list.iter().any(|entry| entry == "*" || entry == value)
}

impl FlowSchema {
    /// `None` for an object that validation would refuse.
    pub fn parse(object: &flowcontrol::FlowSchema) -> Option<FlowSchema> {
        let name = object.metadata().name();
        let spec = object.spec();
        let level = spec.priority_level_configuration().name();
        if name.is_empty() || level.is_empty() {
            return None;
        }

        Some(FlowSchema {
            name: name.into(),
            uid: uid(object.metadata()),
            level: level.into(),
            precedence: if spec.matching_precedence() == 0 { 1000 } else { spec.matching_precedence() },
            method: match spec.distinguisher_method().r#type() {
                "ByUser" => Some(Distinguisher::ByUser),
                "ByNamespace" => Some(Distinguisher::ByNamespace),
                _ => None,
            },
            rules: Option::<Vec<Rule>>::deserialize(spec.rules().json()).ok()?.unwrap_or_default(),
        })
    }

    /// Schemas are tried in the order of this value.
    pub fn order(&self) -> (i64, &str) {
        (self.precedence, &self.name)
    }

    pub fn filter(&self) -> NameFilter {
        let bits = |name: &str| if name == "*" { u64::MAX } else { bit(name) };
        let mut filter = NameFilter::default();
        for rule in &self.rules {
            for subject in &rule.subjects {
                filter.subjects |= match subject {
                    Subject::User { user: named } | Subject::Group { group: named } => bits(&named.name),
                    Subject::ServiceAccount { service_account: named } if named.name == "*" => bit(&named.namespace),
                    Subject::ServiceAccount { service_account: named } => bit(&named.name),
                };
            }
            for entry in rule.resource_rules.iter().flat_map(|rule| &rule.resources) {
                filter.resources |= bits(entry.split('/').next().unwrap_or_default());
            }
            filter.resources |= if rule.non_resource_rules.is_empty() { 0 } else { bit("") };
        }
        filter
    }

    pub fn matches(&self, request: &FlowRequest<'_>) -> bool {
        self.rules.iter().any(|rule| {
            rule.subjects.iter().any(|subject| subject.matches(request))
                && match &request.resource {
                    Some(resource) => rule.resource_rules.iter().any(|rule| rule.matches(request.verb, resource)),
                    None => rule.non_resource_rules.iter().any(|rule| rule.matches(request.verb, request.path)),
                }
        })
    }

    /// What separates the flow of a request from the schema's others.
    pub fn distinguisher<'a>(&self, request: &FlowRequest<'a>) -> &'a str {
        match self.method {
            Some(Distinguisher::ByUser) => request.user,
            Some(Distinguisher::ByNamespace) => request.resource.map_or("", |resource| resource.namespace),
            None => "",
        }
    }
}

impl Subject {
    fn matches(&self, request: &FlowRequest<'_>) -> bool {
        match self {
            Subject::User { user } => user.name == "*" || user.name == request.user,
            Subject::Group { group } => group.name == "*" || request.groups.contains(&group.name),
            Subject::ServiceAccount { service_account: wanted } => {
                service_account(request.user).is_some_and(|(namespace, name)| {
                    namespace == wanted.namespace && (wanted.name == "*" || wanted.name == name)
                })
            }
        }
    }
}

impl ResourceRule {
    fn matches(&self, verb: &str, asked: &ResourceAttributes<'_>) -> bool {
        let is_resource = |entry: &String| {
            entry == "*" || entry.split_once('/').unwrap_or((entry, "")) == (asked.resource, asked.subresource)
        };
        covers(&self.verbs, verb)
            && covers(&self.api_groups, asked.group)
            && self.resources.iter().any(is_resource)
            && if asked.namespace.is_empty() { self.cluster_scope } else { covers(&self.namespaces, asked.namespace) }
    }
}

impl PathRule {
    /// An entry stands for its path and for all below it.
    fn matches(&self, verb: &str, path: &str) -> bool {
        let is_below = |entry: &String| {
            let parent = entry.trim_end_matches('*').trim_end_matches('/');
            path.strip_prefix(parent).is_some_and(|rest| rest.starts_with('/'))
        };
        covers(&self.verbs, verb) && (covers(&self.paths, path) || self.paths.iter().any(is_below))
    }
}
