//! The resource types of the providers that a region implements. Other providers' types are not known.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use kelson_common::text::closest;

use super::id::ResourceId;
use crate::error::{ArmError, ArmResult};

/// Adjacent letters in which a namespace may differ from an implemented one to count as a typing error. Other real
/// namespaces, such as `Microsoft.HDInsight` and `Microsoft.NetApp`, differ in more.
const MAX_TYPING_ERRORS: usize = 2;

/// By name in lower case. `data/resource_types.py` writes the file.
static TYPES: LazyLock<BTreeMap<String, ResourceType>> = LazyLock::new(|| {
    let rows = include_str!("../../data/resource-types.csv").lines().skip(1).filter_map(|row| row.split_once(','));
    rows.map(|(name, created_in)| (name.to_lowercase(), ResourceType { name, created_in })).collect()
});

struct ResourceType {
    /// `Microsoft.Network/virtualNetworks/subnets`.
    name: &'static str,
    /// Kinds of scope, separated by spaces: `tenant`, `subscription`, `group` or `any`. Empty if it is only read.
    created_in: &'static str,
}

impl ResourceType {
    fn namespace(&self) -> &'static str {
        self.name.split('/').next().unwrap_or_default()
    }
}

/// The types of a provider, without its namespace.
pub fn types_of(namespace: &str) -> impl Iterator<Item = &'static str> {
    let own = TYPES.values().filter(move |known| known.namespace().eq_ignore_ascii_case(namespace));
    own.filter_map(|known| Some(known.name.split_once('/')?.1))
}

/// Refuses a type that its provider does not have, and a mistyped name of a provider.
pub fn check_known(id: &ResourceId) -> ArmResult<()> {
    find(id).map(drop)
}

/// Also refuses a type that cannot be created, or not in this scope.
pub fn check_creatable(id: &ResourceId) -> ArmResult<()> {
    let Some(known) = find(id)? else { return Ok(()) };
    let scope = match id.scope.matches('/').count() {
        0 => "tenant",
        2 => "subscription",
        4 if id.group.is_some() => "group",
        _ => "any",
    };
    if known.created_in.split(' ').any(|allowed| allowed == scope || allowed == "any") {
        return Ok(());
    }

    let name = known.name;
    let message = match known.created_in {
        "" => format!("Resources of the type '{name}' can only be read."),
        scopes => {
            let scopes = scopes.replace("group", "resource-group").replace(' ', " or ").replace('-', " ");
            format!("A resource of the type '{name}' cannot be created in '{}': its scope is a {scopes}.", id.scope)
        }
    };
    Err(ArmError::bad("InvalidResourceType", message))
}

/// `None` for a provider that is not implemented.
fn find(id: &ResourceId) -> ArmResult<Option<&'static ResourceType>> {
    let kind = id.kind();
    if let Some(known) = TYPES.get(&kind.to_lowercase()) {
        return Ok(Some(known));
    }

    let namespace = &id.namespace;
    if types_of(namespace).next().is_none() {
        let mut implemented = TYPES.values().map(ResourceType::namespace);
        let Some(meant) = implemented.find(|meant| is_mistyped(namespace, meant)) else { return Ok(None) };
        let message = format!("The resource namespace '{namespace}' is invalid. Did you mean '{meant}'?");
        return Err(ArmError::new(404, "InvalidResourceNamespace", message));
    }

    let types = id.types.join("/");
    let hint = closest(&types, types_of(namespace)).map(|meant| format!(" Did you mean '{meant}'?"));
    let hint = hint.unwrap_or_default();
    let message = format!("The resource type '{types}' could not be found in the namespace '{namespace}'.{hint}");
    Err(ArmError::new(404, "InvalidResourceType", message))
}

/// Whether two names are the same but for one place of at most [`MAX_TYPING_ERRORS`] letters.
fn is_mistyped(name: &str, meant: &str) -> bool {
    let name = name.to_lowercase().into_bytes();
    let meant = meant.to_lowercase().into_bytes();
    let start = name.iter().zip(&meant).take_while(|(one, other)| one == other).count();
    let ends = name[start..].iter().rev().zip(meant[start..].iter().rev());
    let end = ends.take_while(|(one, other)| one == other).count();
    name.len().max(meant.len()) - start - end <= MAX_TYPING_ERRORS
}
