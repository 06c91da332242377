//! The built-in resources: what Kubernetes' discovery says of each, joined with its schema and its strategy.
//!
//! `make generate` writes `resources.txt`. A resource is a line `resource GROUP/VERSION PLURAL KIND`, followed by
//! indented lines with its properties:
//!
//! | property | meaning |
//! |---|---|
//! | `short A B`, `categories A B` | short names and categories |
//! | `cluster` | objects are not in namespaces |
//! | `verbs A B` | the verbs, if not all |
//! | `subresources A B` | paths below an object |
//! | `hash A` | `storageVersionHash` |
//!
//! Lines have the marks of [`versions`]. Of two lines for a property other than the hash, the later one counts.

use std::sync::LazyLock;

use kelson_wire::kube::GroupVersion;
use rustc_hash::FxHashMap;

use crate::features::FeatureGates;
use crate::kinds;
use crate::schema::{self, Type};
use crate::strategy::Strategy;
use crate::subresource::Subresource;
use crate::versions::{self, VersionSet};

/// The verbs of a resource that is stored.
pub const ALL_VERBS: [&str; 8] = ["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];

/// A built-in resource in one version.
#[derive(Debug)]
pub struct BuiltinResource {
    /// Its kind, with group and version.
    pub ty: &'static Type,
    pub strategy: &'static Strategy,
    /// The version in which objects are stored, if that is another one.
    pub stored_as: Option<&'static Type>,
    /// The path segment.
    pub plural: &'static str,
    pub short_names: Vec<&'static str>,
    pub categories: Vec<&'static str>,
    pub namespaced: bool,
    pub verbs: Vec<&'static str>,
    pub subresources: Vec<Subresource>,
}

impl BuiltinResource {
    /// The subresources in Kubernetes 1.`minor`.
    pub fn subresources_in(&self, minor: u32) -> Vec<Subresource> {
        let lines = lines_in(self.strategy, minor).into_iter().flatten();
        let names = lines.filter_map(|line| line.strip_prefix("  subresources ")).flat_map(str::split_whitespace);
        names.filter_map(Subresource::parse).collect()
    }

    /// What the discovery of Kubernetes 1.`minor` has in `storageVersionHash`.
    pub fn storage_version_hash(&self, minor: u32) -> Option<&'static str> {
        lines_in(self.strategy, minor)?.find_map(|line| line.strip_prefix("  hash "))
    }
}

const TABLE: &str = include_str!("resources.txt");

/// The text of each resource, by `apiVersion` and kind.
static BLOCKS: LazyLock<FxHashMap<(&str, &str), &str>> = LazyLock::new(|| {
    let keyed = |block: &'static str| {
        let mut words = block.split_whitespace();
        Some(((words.nth(1)?, words.nth(1)?), block))
    };
    TABLE.split("\n\n").filter_map(keyed).collect()
});

/// The lines of a resource in one version. `None` for a kind that is no built-in resource.
fn lines_in(strategy: &Strategy, minor: u32) -> Option<impl Iterator<Item = &'static str>> {
    BLOCKS.get(&(strategy.api_version, strategy.kind)).map(|block| versions::lines(block, minor))
}

impl Strategy {
    /// Whether Kubernetes 1.`minor` has the kind in this API version. Custom resources are in all.
    pub fn exists_in(&self, minor: u32) -> bool {
        lines_in(self, minor).is_none_or(|mut lines| lines.next().is_some())
    }

    /// Whether a server with this version and these gates can serve the kind.
    pub fn is_available(&self, gates: &FeatureGates) -> bool {
        let has_gate = self.gate.is_none_or(|gate| gates.is_on(gate));
        self.exists_in(gates.emulated_minor()) && self.beta.map_or(has_gate, |beta| beta.is_available(gates))
    }
}

/// An error in the file leaves a resource out, which a test refuses.
static BUILTIN: LazyLock<Vec<BuiltinResource>> = LazyLock::new(|| TABLE.split("\n\n").filter_map(parse).collect());

/// The strategy of each structure, in the order of [`schema::types`].
static STRATEGIES: LazyLock<Vec<&Strategy>> = LazyLock::new(|| {
    /// For lists, options and the other kinds without a file.
    const NONE: Strategy = Strategy { resets_status: false, ..Strategy::new("", "") };
    let mut all = vec![&NONE; schema::types().len()];
    strategies().for_each(|(strategy, ty)| all[ty.index] = strategy);
    all
});

/// Whether each structure is in namespaces, in the order of [`schema::types`].
static NAMESPACED: LazyLock<Vec<bool>> = LazyLock::new(|| {
    let mut all = vec![true; schema::types().len()];
    builtin().iter().for_each(|resource| all[resource.ty.index] = resource.namespaced);
    all
});

/// Every built-in resource: the core group first, and the preferred version of a group before its others.
pub fn builtin() -> &'static [BuiltinResource] {
    &BUILTIN
}

/// The strategy of a kind.
pub(crate) fn strategy_of(ty: &Type) -> &'static Strategy {
    STRATEGIES[ty.index]
}

/// Whether the objects of a kind are in namespaces. Those of a kind that is no resource are.
pub(crate) fn is_namespaced(ty: &Type) -> bool {
    NAMESPACED[ty.index]
}

/// The strategy of each version of each kind, with its schema.
pub(crate) fn strategies() -> impl Iterator<Item = (&'static Strategy, &'static Type)> {
    let all = kinds::ALL.iter().flat_map(|stored| std::iter::once(stored).chain(stored.other_versions));
    all.filter_map(|strategy| Some((strategy, kind(strategy.api_version, strategy.kind)?)))
}

fn kind(api_version: &str, kind: &str) -> Option<&'static Type> {
    let GroupVersion { group, version } = GroupVersion::parse(api_version);
    schema::kind(group, version, kind)
}

fn parse(block: &'static str) -> Option<BuiltinResource> {
    let mut lines = block.lines().map(|line| VersionSet::of_line(line).0);
    let [_, api_version, plural, name] = lines.next()?.split(' ').collect::<Vec<_>>()[..] else { return None };
    let ty = kind(api_version, name)?;
    let strategy = strategy_of(ty);
    let is_this = |other: &Strategy| (other.api_version, other.kind) == (api_version, name);
    let stored = kinds::ALL.iter().find(|stored| stored.other_versions.iter().any(is_this));
    let mut resource = BuiltinResource {
        ty,
        strategy,
        stored_as: stored.and_then(|stored| kind(stored.api_version, stored.kind)),
        plural,
        short_names: Vec::new(),
        categories: Vec::new(),
        namespaced: true,
        verbs: ALL_VERBS.to_vec(),
        subresources: Vec::new(),
    };
    for line in lines {
        let mut words = line.split_whitespace();
        match words.next()? {
            "short" => resource.short_names = words.collect(),
            "categories" => resource.categories = words.collect(),
            "cluster" => resource.namespaced = false,
            "verbs" => resource.verbs = words.collect(),
            "subresources" => resource.subresources = words.map(Subresource::parse).collect::<Option<_>>()?,
            "hash" => {}
            _ => return None,
        }
    }
    Some(resource)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subresource_may_be_younger_than_its_resource() {
        let nodes = builtin().iter().find(|resource| resource.plural == "csinodes").unwrap();
        assert!(nodes.subresources_in(36).is_empty());
        assert_eq!(nodes.subresources_in(37), [Subresource::Status]);
    }

    #[test]
    fn every_resource_is_read_and_has_a_strategy() {
        let text = include_str!("resources.txt");
        assert_eq!(builtin().len(), text.lines().filter(|line| line.starts_with("resource ")).count());
        for resource in builtin() {
            assert_eq!(resource.strategy.kind, resource.ty.name, "no strategy names {}", resource.ty.openapi_name());
        }
    }

    #[test]
    fn every_strategy_names_its_own_kind_of_the_schema() {
        let mut kinds: Vec<usize> = strategies().map(|(_, ty)| ty.index).collect();
        kinds.sort_unstable();
        kinds.dedup();
        assert_eq!(kinds.len(), kinds::ALL.iter().map(|stored| 1 + stored.other_versions.len()).sum::<usize>());
    }
}
