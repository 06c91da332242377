//! The strategy of a kind: everything in which its objects are treated differently from those of other kinds.
//!
//! Each file in `kinds/` has one constant `STRATEGY`, which names only what differs from [`Strategy::new`]:
//!
//! ```text
//! pub(crate) const STRATEGY: Strategy = Strategy {
//!     generation: Generation::Spec,
//!     validate_spec,
//!     table: Table::new(COLUMNS),
//!     ..Strategy::new("networking.k8s.io/v1", "IngressClass")
//! };
//! ```
//!
//! | request | steps, in this order |
//! |---|---|
//! | create | `defaults`, `resets_status`, `prepare_create`, `name_rule`, `validate*`, `validate_create`, warnings |
//! | update | `defaults`, `prepare_update`, `validate*` (see `ratchets`), `immutable`, `validate_update`, warnings |
//! | status | `defaults`, `prepare_status`, the checks of an update, `validate_status`, `validate_status_update` |
//!
//! `validate*` is `validate`, then `validate_spec`.

use kelson_tree::{Map, Value};

pub use crate::compat::Conversion;
use crate::features::{FeatureGates, Gate};
use crate::subresource::Subresource;
use crate::table::Table;
use crate::validate::check::Check;
use crate::validate::meta::NameRule;
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, format};

/// Adds the defaults of one structure that depend on its other fields.
pub(crate) type ComputeDefaults = fn(&mut Map);

/// The rules of one kind in one version. Functions that take two objects get the new one first, then the old one.
#[derive(Debug)]
pub struct Strategy {
    /// `v1` or `apps/v1`.
    pub api_version: &'static str,
    pub kind: &'static str,
    /// First minor version of Kubernetes that serves the kind, if that is a recent one. See [`Strategy::exists_in`].
    pub since: u32,
    /// The feature without which a stable version is not served.
    pub(crate) gate: Option<Gate>,
    /// For a version in beta, which is served only on request.
    pub beta: Option<Beta>,
    /// For a deprecated version of the kind: the release without it, such as `1.38`, empty if there is no plan.
    pub deprecated: Option<&'static str>,
    /// Directory below `/registry/`, as in kube-apiserver, if that is not the plural name.
    pub storage_path: Option<&'static str>,
    /// The versions whose objects are stored in this one.
    pub(crate) other_versions: &'static [Strategy],
    /// How this version differs from the one in which its objects are stored.
    pub converter: Converter,
    /// The same for the values of `serde_json`.
    pub conversion: Conversion,
    /// What field selectors can name beside `metadata.name` and `metadata.namespace`.
    pub selectable_fields: &'static [SelectableField],
    pub generation: Generation,
    /// Whether an update that has an empty list or map increments the generation, although these are not stored.
    pub counts_empty_collections: bool,
    /// Whether a new object without a name gets a random one.
    pub has_optional_name: bool,
    /// Whether an update of an absent object creates it.
    pub create_on_update: bool,
    /// Whether a replacement must name the resource version that it replaces.
    pub conditional_updates: bool,
    /// Whether a deletion waits until an agent confirms it with a grace period of 0.
    pub graceful: bool,
    /// Whether objects expire after the server's time to live of events.
    pub expires: bool,
    /// Whether a deletion without a propagation policy orphans dependents (the old default of some kinds).
    pub orphans: bool,
    /// Whether the response to a deletion is the last state of the object instead of a `Status`.
    pub returns_deleted: bool,

    /// Refuses a written object that kube-apiserver decodes, and cannot convert to its internal type.
    pub(crate) check_decoded: fn(&Value) -> Result<(), String>,
    /// Computed defaults, by the name of a structure in the kind's package. They apply wherever that structure
    /// occurs, also in other kinds. Constant defaults are in the schema (`generate/facts.txt`).
    pub(crate) defaults: &'static [(&'static str, ComputeDefaults)],
    /// JSON pointer of the spec of a pod template in the object. It loses the fields of disabled features.
    pub(crate) pod_template: Option<&'static str>,
    /// Whether the status of a new object is emptied.
    pub(crate) resets_status: bool,
    /// The gate without which a client writes the status with the object itself.
    pub(crate) status_gate: Option<Gate>,
    /// Changes a new object, which has its defaults, name and uid.
    pub(crate) prepare_create: fn(&mut Map),
    /// Changes an updated object, which has its defaults and the old status.
    pub(crate) prepare_update: fn(&mut Map, &Value),
    /// Changes an object whose status was written. All but its metadata and status is that of the old one.
    pub(crate) prepare_status: fn(&mut Value, &Value),

    /// The form of names.
    pub(crate) name_rule: NameRule,
    /// Whether the metadata of a new object is checked.
    pub(crate) checks_metadata: bool,
    /// Whether finalizers need no domain.
    pub(crate) allows_any_finalizer: bool,
    /// The rules of an object beyond its metadata, if they read more than `spec`.
    pub(crate) validate: fn(&Value, &mut Errors),
    /// The rules that read nothing but `spec`.
    pub(crate) validate_spec: Check,
    /// The rules that only a new object has.
    pub(crate) validate_create: fn(&Value, &mut Errors),
    /// The updates that are checked beyond their metadata.
    pub(crate) revalidation: Revalidation,
    /// Whether an update runs `validate` and `validate_spec`, and may keep the errors that the old object has. If not,
    /// `validate_update` has all rules of an update.
    pub(crate) ratchets: bool,
    /// The rules that a write of the status skips. An update may not keep their errors, unless the object is deleted.
    pub(crate) validate_skipped: fn(&Value, &mut Errors),
    /// Fields that keep their values, such as `type` or `spec.controller`.
    pub(crate) immutable: &'static [&'static str],
    /// What else an update may not change.
    pub(crate) validate_update: fn(&Value, &Value, &mut Errors),
    /// The rules of a written status. It may keep the errors that the old one has.
    pub(crate) validate_status: Check,
    /// The rules of a written status that depend on the old one.
    pub(crate) validate_status_update: fn(&Value, &Value, &mut Errors),
    /// The members of the old `spec` that the rules of a status read, beside `kind` and both statuses. `None` if they
    /// may read anything. A status of such a kind is written without parsing the rest. An empty list also says that
    /// the annotations that are written with a status have no rules but those of all kinds.
    pub status_inputs: Option<&'static [&'static str]>,
    /// The subresources that have rules of their own.
    pub(crate) subresources: &'static [SubresourceStrategy],

    /// Warnings about an object that is new, or has a changed spec.
    pub(crate) warn: fn(&Value, &mut Warnings),
    /// Warnings about what `prepare_create` changes, which see the object before that.
    pub(crate) warn_input: fn(&Value, &mut Warnings),
    /// Warnings about a new object only.
    pub(crate) warn_create: fn(&Value, &mut Warnings),
    /// Warnings about every update.
    pub(crate) warn_update: fn(&Value, &Value, &mut Warnings),
    /// Warnings about a new object and about every update.
    pub(crate) warn_write: fn(&Value, &mut Warnings),
    /// Warnings about a written status.
    pub(crate) warn_status: fn(&Value, &Value, &mut Warnings),

    /// What `kubectl get` shows.
    pub table: Table,
}

impl Strategy {
    /// The strategy of custom resources. Their defaults, rules and columns are in [`crate::custom::CustomType`].
    pub const CUSTOM: Strategy = Strategy { conditional_updates: true, ..Strategy::new("", "") };

    /// The strategy of a deprecated version of a custom resource.
    pub const DEPRECATED_CUSTOM: Strategy = Strategy { deprecated: Some(""), ..Strategy::CUSTOM };

    /// A kind without rules of its own: names are DNS subdomains, and clients cannot create a status.
    pub(crate) const fn new(api_version: &'static str, kind: &'static str) -> Strategy {
        Strategy {
            api_version,
            kind,
            since: 0,
            gate: None,
            beta: None,
            deprecated: None,
            storage_path: None,
            other_versions: &[],
            converter: Converter { to_served: |_| {}, to_storage: |_| {} },
            conversion: Conversion { to_served: |_| {}, to_storage: |_| {} },
            selectable_fields: &[],
            generation: Generation::None,
            counts_empty_collections: false,
            has_optional_name: false,
            create_on_update: false,
            conditional_updates: false,
            graceful: false,
            expires: false,
            orphans: false,
            returns_deleted: false,
            check_decoded: |_| Ok(()),
            defaults: &[],
            pod_template: None,
            resets_status: true,
            status_gate: None,
            prepare_create: |_| {},
            prepare_update: |_, _| {},
            prepare_status: |_, _| {},
            name_rule: format::dns_subdomain,
            checks_metadata: true,
            allows_any_finalizer: false,
            validate: |_, _| {},
            validate_spec: |_, _, _| {},
            validate_create: |_, _| {},
            revalidation: Revalidation::Content,
            ratchets: true,
            validate_skipped: |_, _| {},
            immutable: &[],
            validate_update: |_, _, _| {},
            validate_status: |_, _, _| {},
            validate_status_update: |_, _, _| {},
            status_inputs: None,
            subresources: &[],
            warn: |_, _| {},
            warn_input: |_, _| {},
            warn_create: |_, _| {},
            warn_update: |_, _, _| {},
            warn_write: |_, _| {},
            warn_status: |_, _, _| {},
            table: Table::PLAIN,
        }
    }

    /// The same kind in a beta version with the same fields.
    pub(crate) const fn in_beta(self, api_version: &'static str, beta: Beta) -> Strategy {
        Strategy { api_version, beta: Some(beta), ..self }
    }

    pub(crate) fn subresource(&self, subresource: Subresource) -> Option<&SubresourceStrategy> {
        self.subresources.iter().find(|rules| rules.subresource == subresource)
    }

    /// Restores everything that a write of a subresource other than `/status` does not change.
    pub fn keep_rest(&self, written: Subresource, object: &mut Value, old: &Value) {
        if let Some(rules) = self.subresource(written) {
            (rules.restore)(object, old);
        }
    }
}

/// The life of a beta version of a kind, in minor versions of Kubernetes.
#[derive(Clone, Copy, Debug)]
pub struct Beta {
    introduced: u32,
    pub deprecated: u32,
    /// The feature that must be on.
    pub(crate) gate: Option<Gate>,
    /// The `apiVersion` that the warning about the deprecation recommends.
    pub replacement: Option<&'static str>,
}

impl Beta {
    pub(crate) const fn new(introduced: u32, deprecated: u32) -> Beta {
        Beta { introduced, deprecated, gate: None, replacement: None }
    }

    pub(crate) const fn gated(self, gate: Gate) -> Beta {
        Beta { gate: Some(gate), ..self }
    }

    pub(crate) const fn replaced_by(self, api_version: &'static str) -> Beta {
        Beta { replacement: Some(api_version), ..self }
    }

    /// Whether the release that is implemented has deprecated this version.
    pub const fn is_deprecated(&self) -> bool {
        self.deprecated <= FeatureGates::NEWEST_MINOR
    }

    /// The first release without this version.
    pub const fn removed(&self) -> u32 {
        self.deprecated + 3
    }

    /// Whether a server with these gates can serve it.
    pub fn is_available(&self, gates: &FeatureGates) -> bool {
        (self.introduced..self.removed()).contains(&gates.emulated_minor())
            && self.gate.is_none_or(|gate| gates.is_on(gate))
    }
}

/// The rules of a write through a subresource.
#[derive(Debug)]
pub(crate) struct SubresourceStrategy {
    pub subresource: Subresource,
    /// Restores everything that the subresource does not write.
    pub restore: fn(&mut Value, &Value),
    /// Changes the object after it got its defaults.
    pub prepare: fn(&mut Value, &Value),
    /// Whether the rules of an ordinary update apply, too.
    pub validates_as_update: bool,
    pub validate: fn(&Value, &Value, &mut Errors),
}

impl SubresourceStrategy {
    /// A subresource that is checked like an ordinary update.
    pub const fn new(subresource: Subresource) -> SubresourceStrategy {
        SubresourceStrategy {
            subresource,
            restore: |_, _| {},
            prepare: |_, _| {},
            validates_as_update: true,
            validate: |_, _, _| {},
        }
    }
}

/// The changes after which the rules of a kind are checked again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Revalidation {
    /// Everything except metadata and status.
    Content,
    ContentOrAnnotations,
    /// Every update.
    Always,
}

/// The changes that increment `metadata.generation`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Generation {
    /// The kind has no generation.
    #[default]
    None,
    Spec,
    SpecOrAnnotations,
    /// Everything except metadata and status.
    Content,
    /// Everything except metadata.
    ContentAndStatus,
    /// Everything except metadata, and the labels.
    Body,
    /// The generation is always 1.
    Constant,
}

impl Generation {
    /// Whether the change from `old` to `object` increments the generation.
    pub fn advances(self, object: &Value, old: &Value) -> bool {
        let metadata_differs = |name: &str| object["metadata"].get(name) != old["metadata"].get(name);
        let differs_beside = |ignored: &[&str]| {
            let mut names = [object, old].into_iter().filter_map(Value::as_object).flat_map(Map::keys);
            names.any(|name| !ignored.contains(&name.as_str()) && object.get(name) != old.get(name))
        };
        match self {
            Generation::None | Generation::Constant => false,
            Generation::Spec => object.get("spec") != old.get("spec"),
            Generation::SpecOrAnnotations => object.get("spec") != old.get("spec") || metadata_differs("annotations"),
            Generation::Content => differs_beside(&["metadata", "status"]),
            Generation::ContentAndStatus => differs_beside(&["metadata"]),
            Generation::Body => metadata_differs("labels") || differs_beside(&["metadata"]),
        }
    }
}

/// Changes an object between a served version and the stored one, in place. The caller sets `apiVersion`.
#[derive(Clone, Copy, Debug)]
pub struct Converter {
    pub to_served: fn(&mut Map),
    pub to_storage: fn(&mut Map),
}

/// A field that field selectors can name. Paths have dots between their keys, and are those of the stored version.
#[derive(Clone, Copy, Debug)]
pub struct SelectableField {
    /// Name in `fieldSelector`.
    pub name: &'static str,
    pub path: &'static str,
    /// Where the value is if there is none at `path`.
    pub fallback: Option<&'static str>,
    /// The value of an absent field.
    pub default: &'static str,
    /// Whether watches for one value have a ring of events of their own (kubelets watch the pods of their node).
    pub indexed: bool,
}

impl SelectableField {
    /// A field whose name is its path.
    pub(crate) const fn new(name: &'static str) -> SelectableField {
        SelectableField { name, path: name, fallback: None, default: "", indexed: false }
    }

    pub(crate) const fn at(self, path: &'static str) -> SelectableField {
        SelectableField { path, ..self }
    }

    pub(crate) const fn or_at(self, fallback: &'static str) -> SelectableField {
        SelectableField { fallback: Some(fallback), ..self }
    }

    pub(crate) const fn or_value(self, default: &'static str) -> SelectableField {
        SelectableField { default, ..self }
    }

    pub(crate) const fn indexed(self) -> SelectableField {
        SelectableField { indexed: true, ..self }
    }
}
