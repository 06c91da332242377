//! The shape of every object of the API, as data.
//!
//! One schema drives strict decoding, defaulting, the patch merges and OpenAPI. Its facts (field names, types, merge
//! keys, defaults) lie in `schema/data/*.txt`, one file for each API package, and are parsed once at first use.
//! `make generate` writes the files from the Go types of Kubernetes.
//!
//! # The text format
//!
//! ```text
//! package apps io.k8s.api.apps.v1 apps/v1     alias, OpenAPI name prefix, group/version
//!
//! kind Deployment : What it is for.           an object that clients name by apiVersion and kind
//!   spec DeploymentSpec                       field and its shape
//!
//! type DeploymentSpec map=atomic              any other structure; map=atomic: server-side apply owns it as a whole
//!   replicas *int32 default=1
//!   template! core/PodTemplateSpec            `!`: required
//!   items []Item keep patch=merge:name list=map:name,protocol
//! ```
//!
//! A shape is a scalar (`string`, `bool`, `int32`, `int64`, `float64`, `bytes`, `time`, `microtime`, `quantity`,
//! `int-or-string`, `any`), `string(Name)` for a string with a Go type of its own, `[]shape`, `{}shape` (a map from
//! strings) or the name of a structure, with `alias/` in front if it is in another package. `*` before a shape marks
//! an optional value whose zero differs from its absence. Other zero values are not written unless the field has
//! `keep` (no `omitempty` in Go). Flags:
//!
//! | flag | meaning |
//! |---|---|
//! | `keep` | written even if it is the zero value |
//! | `keep=RANGES` | the versions that write the zero value, if they differ in that; not for a scalar or map |
//! | `omitzero` | a structure that is absent when nothing set it |
//! | `patch=S`, `patch=S:key` | strategic merge: `merge`, `replace`, `retainKeys`, `merge,retainKeys`; the merge key |
//! | `list=S` | server-side apply's view of a list: `atomic`, `set` or `map:key,key` |
//! | `map=atomic` | server-side apply replaces the map or structure as a whole |
//! | `required=RANGES` | the versions that document it as required, if they differ in that |
//! | `default=JSON` | the value that an absent field takes |
//!
//! The schema is the union of all served [`versions`]. A field that some of them lack has their mark.

mod data;
mod parse;
mod sample;

use std::sync::LazyLock;

use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::versions::{self, RELEASES, VersionSet};
use data::FILES;
pub use kelson_wire::kube::amount as quantity;
pub use sample::{Extreme, sample};

/// A structure: a kind of object, or a part of one.
#[derive(Debug)]
pub struct Type {
    /// Name within its package, which is also the Go type's name: `DeploymentSpec`.
    pub name: &'static str,
    /// Its position in [`types`].
    pub(crate) index: usize,
    /// Index of its package in [`packages`].
    package: usize,
    /// Whether clients name it by `apiVersion` and `kind`.
    pub is_kind: bool,
    /// What a kind is for, in one sentence; empty for other structures.
    pub description: &'static str,
    /// Whether server-side apply owns it as a whole.
    pub atomic: bool,
    /// The fields of all versions, ordered by name.
    pub fields: Vec<Field>,
    /// Indices of the fields that are written even if they are not set: Go does not omit them.
    pub(crate) fills: Vec<usize>,
    /// The [`fingerprint`] of each field's name. A search in them touches one or two cache lines.
    fingerprints: Vec<u32>,
    /// For each release, one bit for each field that it lacks. `None` if all releases have all fields.
    absent: Option<Box<[u64; RELEASES.len()]>>,
    /// The fields that only some versions require.
    required: Vec<(&'static str, VersionSet)>,
}

/// A field of a [`Type`].
#[derive(Debug)]
pub struct Field {
    /// Its JSON name.
    pub name: &'static str,
    /// What it holds.
    pub shape: Shape,
    /// Whether the API documents it as required.
    pub required: bool,
    /// Whether its zero value differs from its absence.
    pub optional: bool,
    /// Whether the last version that has it writes its zero value; see [`Field::is_kept_in`].
    pub keep: bool,
    /// How a strategic merge patch treats it.
    pub patch: Patch,
    /// How server-side apply treats it, if it is a list.
    pub list: ListKind,
    /// Whether server-side apply replaces it as a whole, if it is a map or structure.
    pub atomic: bool,
    /// The value that it takes when absent.
    pub default: Option<Value>,
}

/// What a field, list element or map value holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A string, with its Go type's name: `string`, or a named one such as `v1.Protocol`.
    String(&'static str),
    Bool,
    Int32,
    Int64,
    Float64,
    /// Base64 in JSON.
    Bytes,
    /// RFC 3339 in whole seconds.
    Time,
    /// RFC 3339 in microseconds.
    MicroTime,
    Quantity,
    IntOrString,
    /// Any JSON at all.
    Any,
    List(Box<Shape>),
    Map(Box<Shape>),
    /// A structure; see [`Shape::structure`].
    Struct(usize),
}

/// How a strategic merge patch treats a field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    /// Lists are merged rather than replaced.
    pub merge: bool,
    /// The patch may name the keys to keep (`$retainKeys`).
    pub retain_keys: bool,
    /// `patchStrategy=replace` was given in so many words.
    pub replace: bool,
    /// The merge key: the field that identifies elements of a merged list. Absent for lists of scalars.
    pub key: Option<&'static str>,
}

/// How server-side apply treats a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ListKind {
    /// Nothing said, which means atomic.
    #[default]
    Unset,
    /// Replaced as a whole.
    Atomic,
    /// Scalars, each one owned by itself.
    Set,
    /// Structures that are identified by these fields.
    Map(Vec<&'static str>),
}

/// An API package: the types of one group and version.
#[derive(Debug, PartialEq, Eq)]
pub struct Package {
    /// Short name used by the data files.
    pub alias: &'static str,
    /// Prefix of its types' names in OpenAPI.
    pub prefix: &'static str,
    /// API group; empty for the core group.
    pub group: &'static str,
    /// API version.
    pub version: &'static str,
}

/// Everything that the data files say.
#[derive(Debug, Default)]
struct Schema {
    packages: Vec<Package>,
    types: Vec<Type>,
    /// From group, version and kind.
    kinds: FxHashMap<(&'static str, &'static str, &'static str), usize>,
    /// The fields whose zero value only some versions write. A name is a part of its field's line, so its address
    /// identifies the field.
    kept: Vec<(&'static str, VersionSet)>,
}

/// A mistake in the built-in files leaves an empty schema, which the tests of this module refuse.
static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    parse::parse(FILES).unwrap_or_else(|error| {
        tracing::error!(%error, "the built-in schema does not parse");
        Schema::default()
    })
});

/// The structure of a kind of object; `group` is empty for the core group.
///
/// The kinds that belong to every group (`DeleteOptions`, `Status`) are found under each group and version.
pub fn kind(group: &str, version: &str, kind: &str) -> Option<&'static Type> {
    let schema = &*SCHEMA;
    // The map's keys are 'static; a shorter borrow is enough to look one up.
    let found = schema.kinds.get(&(group, version, kind)).or_else(|| match kind {
        "DeleteOptions" | "Status" => schema.kinds.get(&("", "v1", kind)),
        _ => None,
    })?;
    schema.types.get(*found)
}

/// A structure by its package's alias and its name (`core`, `PodSpec`), for code that starts below an object.
pub fn structure(alias: &str, name: &str) -> Option<&'static Type> {
    SCHEMA.types.iter().find(|ty| ty.name == name && ty.package().alias == alias)
}

/// The texts of the built-in schema.
pub fn sources() -> &'static [&'static str] {
    FILES
}

/// Every structure, grouped by package.
pub fn types() -> &'static [Type] {
    &SCHEMA.types
}

/// Every package.
pub fn packages() -> &'static [Package] {
    &SCHEMA.packages
}

/// A number in which most names of one structure differ.
fn fingerprint(name: &str) -> u32 {
    let byte = |at: usize| name.as_bytes().get(at).copied().unwrap_or(0);
    u32::from_le_bytes([name.len() as u8, byte(0), byte(name.len() / 2), byte(name.len().wrapping_sub(1))])
}

impl Type {
    /// The field of that JSON name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.position(name).map(|at| &self.fields[at])
    }

    /// The position of that field in [`Type::fields`]. It is below 64, so a set of fields fits a word.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        let wanted = fingerprint(name);
        self.fingerprints.iter().zip(&self.fields).position(|(own, field)| *own == wanted && field.name == name)
    }

    /// The fields that Kubernetes 1.`minor` has.
    pub fn fields_in(&self, minor: u32) -> impl Iterator<Item = &Field> {
        let absent = self.absent_in(|| minor);
        self.fields.iter().enumerate().filter(move |(at, _)| absent & (1 << at) == 0).map(|(_, field)| field)
    }

    /// The field of that name, if Kubernetes 1.`minor` has it.
    pub fn field_in(&self, name: &str, minor: u32) -> Option<&Field> {
        self.field_beside(name, self.absent_in(|| minor))
    }

    /// The field of that name, if the version of the current request has it.
    pub fn served_field(&self, name: &str) -> Option<&Field> {
        self.field_beside(name, self.absent_in(versions::current))
    }

    fn field_beside(&self, name: &str, absent: u64) -> Option<&Field> {
        self.position(name).filter(|at| absent & (1 << at) == 0).map(|at| &self.fields[at])
    }

    /// One bit for the position of each field that a minor version lacks. Most structures do not ask for the version.
    pub(crate) fn absent_in(&self, minor: impl FnOnce() -> u32) -> u64 {
        self.absent.as_ref().map_or(0, |absent| absent[versions::position(minor())])
    }

    /// Whether Kubernetes 1.`minor` documents one of the fields as required.
    pub fn requires(&self, field: &Field, minor: u32) -> bool {
        let differing = self.required.iter().find(|(name, _)| *name == field.name);
        differing.map_or(field.required, |(_, versions)| versions.contains(minor))
    }

    /// Where it belongs.
    pub fn package(&self) -> &'static Package {
        &SCHEMA.packages[self.package]
    }

    /// API group of a kind; empty for the core group.
    pub fn group(&self) -> &'static str {
        self.package().group
    }

    /// API version of a kind.
    pub fn version(&self) -> &'static str {
        self.package().version
    }

    /// Its name in OpenAPI documents: `io.k8s.api.apps.v1.Deployment`.
    pub fn openapi_name(&self) -> String {
        format!("{}.{}", self.package().prefix, self.name)
    }
}

impl Field {
    /// Whether Kubernetes 1.`minor` writes its zero value.
    pub fn is_kept_in(&self, minor: u32) -> bool {
        let differing = SCHEMA.kept.iter().find(|(name, _)| std::ptr::eq(*name, self.name));
        differing.map_or(self.keep, |(_, versions)| versions.contains(minor))
    }
}

impl Shape {
    /// The structure that it holds, if it holds one.
    pub fn structure(&self) -> Option<&'static Type> {
        match self {
            Shape::Struct(at) => SCHEMA.types.get(*at),
            _ => None,
        }
    }

    /// The position in [`types`] of the structure that it holds, also as element of a list or map.
    pub(crate) fn held(&self) -> Option<usize> {
        match self {
            Shape::Struct(at) => Some(*at),
            Shape::List(item) | Shape::Map(item) => item.held(),
            _ => None,
        }
    }

    /// The name of the Go type, as Kubernetes' error messages give it.
    pub fn go_name(&self) -> String {
        match self {
            Shape::String(name) => (*name).to_owned(),
            Shape::Bool => "bool".to_owned(),
            Shape::Int32 => "int32".to_owned(),
            Shape::Int64 => "int64".to_owned(),
            Shape::Float64 => "float64".to_owned(),
            Shape::Bytes => "[]uint8".to_owned(),
            Shape::Time => "v1.Time".to_owned(),
            Shape::MicroTime => "v1.MicroTime".to_owned(),
            Shape::Quantity => "resource.Quantity".to_owned(),
            Shape::IntOrString => "intstr.IntOrString".to_owned(),
            Shape::Any => "runtime.RawExtension".to_owned(),
            Shape::List(item) => format!("[]{}", item.go_name()),
            Shape::Map(item) => match &**item {
                Shape::Quantity => "v1.ResourceList".to_owned(),
                item => format!("map[string]{}", item.go_name()),
            },
            Shape::Struct(_) => match self.structure() {
                Some(ty) => format!("{}.{}", ty.version(), ty.name),
                None => "struct".to_owned(),
            },
        }
    }
}

#[cfg(test)]
mod tests;
