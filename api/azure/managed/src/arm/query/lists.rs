//! The fields and functions by which each list can be filtered, and whether an item matches.

use kelson_objects::Object;
use serde_json::Value;

use super::filter::{Comparison, Filter, Term};
use crate::catalogue::normalize_region;
use crate::rbac;
use crate::region::Region;
use crate::resource::ResourceId;
use crate::resource::documents::{Properties, Resource, RoleAssignmentProperties};

/// Where the value of a field is.
#[derive(Clone, Copy)]
enum Source {
    /// A text or a list of texts, at this JSON pointer.
    Pointer(&'static str),
    /// The same for names of locations, which are equal to their display names.
    Location(&'static str),
    Group,
    TagName,
    TagValue,
}
use Source::{Group, Location, Pointer, TagName, TagValue};

/// What the `$filter` of a list can name.
pub struct Vocabulary {
    fields: &'static [(&'static str, Source)],
    /// Names, and whether each takes an argument.
    functions: &'static [(&'static str, bool)],
}

pub const RESOURCES: Vocabulary = Vocabulary {
    fields: &[
        ("name", Pointer("/name")),
        ("resourceGroup", Group),
        ("resourceType", Pointer("/type")),
        ("location", Location("/location")),
        ("tagName", TagName),
        ("tagValue", TagValue),
        ("identity/principalId", Pointer("/identity/principalId")),
    ],
    functions: &[],
};

pub const GROUPS: Vocabulary = Vocabulary { fields: &[("tagName", TagName), ("tagValue", TagValue)], functions: &[] };

pub const SKUS: Vocabulary = Vocabulary { fields: &[("location", Location("/locations"))], functions: &[] };

pub const DEPLOYMENTS: Vocabulary =
    Vocabulary { fields: &[("provisioningState", Pointer("/properties/provisioningState"))], functions: &[] };

pub const LOCKS: Vocabulary = Vocabulary { fields: &[], functions: &[("atScope", false)] };

pub const ROLE_ASSIGNMENTS: Vocabulary = Vocabulary {
    fields: &[("principalId", Pointer("/properties/principalId"))],
    functions: &[("atScope", false), ("assignedTo", true)],
};

pub const ROLE_DEFINITIONS: Vocabulary = Vocabulary {
    fields: &[("roleName", Pointer("/properties/roleName")), ("type", Pointer("/properties/type"))],
    functions: &[("atScopeAndBelow", false)],
};

/// Users, groups and service principals.
pub const DIRECTORY: Vocabulary = Vocabulary {
    fields: &[
        ("id", Pointer("/id")),
        ("objectId", Pointer("/objectId")),
        ("appId", Pointer("/appId")),
        ("displayName", Pointer("/displayName")),
        ("identifierUris", Pointer("/identifierUris")),
        ("mail", Pointer("/mail")),
        ("mailNickname", Pointer("/mailNickname")),
        ("userPrincipalName", Pointer("/userPrincipalName")),
        ("servicePrincipalNames", Pointer("/servicePrincipalNames")),
        ("servicePrincipalType", Pointer("/servicePrincipalType")),
    ],
    functions: &[],
};

impl Vocabulary {
    /// Refuses a filter with other names. The error lists the known ones.
    pub fn check(&self, filter: &Filter) -> Result<(), String> {
        for term in filter.terms() {
            let (name, is_known) = match term {
                Term::Compare { field, .. } => (field, self.source(field).is_some()),
                Term::Call { function, argument } => {
                    let is_it = |(name, takes_argument): &(&str, bool)| {
                        name.eq_ignore_ascii_case(function) && *takes_argument == argument.is_some()
                    };
                    (function, self.functions.iter().any(is_it))
                }
            };
            if !is_known {
                return Err(format!("this list cannot be filtered by '{name}', only by {}", self.names().join(", ")));
            }
        }
        Ok(())
    }

    fn names(&self) -> Vec<String> {
        let fields = self.fields.iter().map(|(name, _)| (*name).to_owned());
        let call =
            |(name, takes_argument): &(&str, bool)| format!("{name}({})", if *takes_argument { "'ID'" } else { "" });
        fields.chain(self.functions.iter().map(call)).collect()
    }

    fn source(&self, field: &str) -> Option<Source> {
        self.fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(field)).map(|(_, source)| *source)
    }

    /// Whether an item of the list at `scope` matches a checked filter. `tagName` and `tagValue` mean the same tag.
    pub fn matches(&self, region: &Region, scope: &str, filter: &Filter, item: &Value) -> bool {
        let matches_with = |tag: Option<(&String, &Value)>| {
            filter.evaluate(&|term| match term {
                Term::Compare { field, comparison, text } => {
                    self.source(field).is_some_and(|source| compare(source, item, tag, *comparison, text))
                }
                Term::Call { function, argument } => call(region, scope, function, argument.as_deref(), item),
            })
        };
        match Resource::of(item).tags().as_object().filter(|tags| !tags.is_empty()) {
            Some(tags) => tags.iter().any(|tag| matches_with(Some(tag))),
            None => matches_with(None),
        }
    }
}

/// Only the values of tags have a letter case.
fn compare(source: Source, item: &Value, tag: Option<(&String, &Value)>, comparison: Comparison, text: &str) -> bool {
    let texts_at = |pointer: &str| match item.pointer(pointer) {
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).map(String::from).collect(),
        other => Vec::from_iter(other.and_then(Value::as_str).map(String::from)),
    };
    let values: Vec<String> = match source {
        Pointer(pointer) | Location(pointer) => texts_at(pointer),
        Group => Vec::from_iter(id_of(item).and_then(|id| id.group)),
        TagName => Vec::from_iter(tag.map(|(name, _)| name.clone())),
        TagValue => Vec::from_iter(tag.and_then(|(_, value)| value.as_str()).map(String::from)),
    };
    let normal = |text: &str| match source {
        Location(_) => normalize_region(text),
        TagValue => text.to_owned(),
        _ => text.to_lowercase(),
    };

    let text = normal(text);
    values.iter().map(|value| normal(value)).any(|value| match comparison {
        Comparison::Equals => value == text,
        Comparison::StartsWith => value.starts_with(&text),
        Comparison::EndsWith => value.ends_with(&text),
        Comparison::Contains => value.contains(&text),
    })
}

fn call(region: &Region, scope: &str, function: &str, argument: Option<&str>, item: &Value) -> bool {
    match (function, argument) {
        ("atscope", _) => id_of(item).is_some_and(|id| rbac::contains(&id.scope.to_lowercase(), scope)),
        ("assignedto", Some(principal)) => {
            let assignee = RoleAssignmentProperties::of_resource(item).principal_id();
            let is_assignee = |id: &str| id.eq_ignore_ascii_case(assignee);
            is_assignee(principal) || region.groups_of(principal).iter().any(|group| is_assignee(group))
        }
        // The definitions of all scopes are listed in any case.
        _ => true,
    }
}

fn id_of(item: &Value) -> Option<ResourceId> {
    Resource::of(item).id().and_then(ResourceId::parse)
}
