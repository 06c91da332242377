//! The description of a resource: its names, scope, storage and the rules that differ between kinds.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kelson_kinds::Subresource;
use kelson_kinds::custom::CustomType;
use kelson_kinds::resources::{self, ALL_VERBS};
use kelson_kinds::schema::Type;
use kelson_kinds::strategy::{Generation, Strategy};
use kelson_tree::Value;

use super::codec::{Codec, api_version_of};
use crate::json_scan;

/// A field that field selectors can name.
#[derive(Debug)]
pub struct Field {
    /// Name in `fieldSelector`.
    pub name: String,
    /// Object keys from the top.
    pub path: Vec<String>,
    /// Where the value is if there is none at `path`; empty for most fields.
    pub fallback: Vec<String>,
    /// The value of an absent field.
    pub default: String,
    /// Whether watches for one value have a ring of events of their own (kubelets watch the pods of their node).
    pub indexed: bool,
}

impl Field {
    /// The value that selectors compare. `raw` is its JSON text, empty where the field is absent.
    pub fn value<'a>(&'a self, raw: &'a [u8]) -> Cow<'a, str> {
        match raw {
            b"" | b"null" | b"\"\"" => Cow::Borrowed(&self.default),
            raw => json_scan::unquoted(raw).unwrap_or_else(|| String::from_utf8_lossy(raw)),
        }
    }

    /// A field whose name is its path.
    pub fn plain(path: &str) -> Field {
        let names = path.split('.').map(String::from).collect();
        Field { name: path.into(), path: names, fallback: Vec::new(), default: String::new(), indexed: false }
    }
}

/// The structure of a resource's objects.
#[derive(Clone, Debug)]
pub enum ObjectType {
    BuiltIn(&'static Type),
    Custom(Arc<CustomType>),
}

/// Where the `scale` subresource finds its values: JSON pointers.
#[derive(Clone, Debug)]
pub struct Scale {
    pub spec: String,
    pub status: String,
    /// A label selector, or its text form.
    pub selector: String,
}

impl Default for Scale {
    fn default() -> Scale {
        Scale { spec: "/spec/replicas".into(), status: "/status/replicas".into(), selector: "/spec/selector".into() }
    }
}

/// A resource in one version.
#[derive(Debug)]
pub struct Resource {
    /// API group, empty for the core group.
    pub group: String,
    pub version: String,
    /// The path segment.
    pub plural: String,
    pub singular: String,
    pub kind: String,
    /// Kind of a list of objects.
    pub list_kind: String,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub namespaced: bool,
    /// The verbs of discovery.
    pub verbs: Vec<String>,
    pub object: ObjectType,
    /// The rules of its kind; [`Strategy::CUSTOM`] for all custom resources.
    pub strategy: &'static Strategy,
    /// Directory below `/registry/`, the same as in kube-apiserver.
    pub storage: String,
    pub subresources: Vec<Subresource>,
    /// Selectable fields beside `metadata.name` and `metadata.namespace`.
    pub fields: Vec<Field>,
    pub generation: Generation,
    pub scale: Scale,
    /// The labels of metrics: group, version and plural name.
    pub labels: Arc<ResourceLabels>,
    /// Whether objects are only answered and never stored: reviews and component statuses.
    pub unstored: bool,
    /// Converts, prunes and defaults a custom resource between the store and the handlers.
    pub codec: Option<Arc<Codec>>,
    /// The warning for each request to a deprecated version of a custom resource.
    pub deprecation_warning: Option<String>,
    /// Whether the definition of a custom resource is being deleted, so that no object can be created.
    pub is_terminating: bool,
    /// Its entry in aggregated discovery, made at first use.
    pub discovered: OnceLock<String>,
}

/// The labels of metrics that depend on the resource.
#[derive(Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ResourceLabels {
    pub group: String,
    pub version: String,
    pub plural: String,
}

/// The labels of one version of a resource.
pub fn resource_labels(group: &str, version: &str, plural: &str) -> ResourceLabels {
    ResourceLabels { group: group.into(), version: version.into(), plural: plural.into() }
}

impl Default for Resource {
    fn default() -> Resource {
        Resource {
            group: String::new(),
            version: String::new(),
            plural: String::new(),
            singular: String::new(),
            kind: String::new(),
            list_kind: String::new(),
            short_names: Vec::new(),
            categories: Vec::new(),
            namespaced: true,
            verbs: ALL_VERBS.map(String::from).to_vec(),
            object: ObjectType::Custom(Arc::default()),
            strategy: &Strategy::CUSTOM,
            storage: String::new(),
            subresources: Vec::new(),
            fields: Vec::new(),
            generation: Generation::None,
            scale: Scale::default(),
            labels: Arc::default(),
            unstored: false,
            codec: None,
            deprecation_warning: None,
            is_terminating: false,
            discovered: OnceLock::new(),
        }
    }
}

impl Resource {
    /// Whether requests may use a verb. A terminating resource handles more verbs than its discovery has.
    pub fn allows(&self, verb: &str) -> bool {
        self.is_terminating || self.verbs.iter().any(|one| one == verb)
    }

    /// The JSON text of a stored object as it is read. A custom resource is pruned, and gets its defaults.
    pub fn decode_text(&self, stored: Bytes) -> Bytes {
        match &self.codec {
            Some(codec) => codec.decode_text(stored),
            None => self.in_stored_group(stored),
        }
    }

    /// Converts an Event that another program has stored as `events.k8s.io/v1`. Any other JSON text stays as it is.
    pub fn in_stored_group(&self, stored: Bytes) -> Bytes {
        if !self.is("", "events") || api_version_of(&stored) != "events.k8s.io/v1" {
            return stored;
        }
        let other = resources::builtin().iter().find(|builtin| builtin.ty.group() == "events.k8s.io");
        let (Some(other), Ok(Value::Object(mut event))) = (other, serde_json::from_slice(&stored)) else {
            return stored;
        };
        (other.strategy.converter.to_storage)(&mut event);
        event.insert("apiVersion".into(), self.api_version().into());
        Value::Object(event).to_string().into()
    }

    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.clone() } else { [&self.group, "/", &self.version].concat() }
    }

    /// `pods`, or `deployments.apps`: the name in messages.
    pub fn qualified(&self) -> String {
        if self.group.is_empty() { self.plural.clone() } else { format!("{}.{}", self.plural, self.group) }
    }

    /// Whether this is the resource `plural` of `group`.
    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.plural == plural && self.group == group
    }

    /// `/registry/<storage>/`, or the part of it below one namespace.
    pub fn prefix(&self, namespace: &str) -> String {
        self.key(namespace, "")
    }

    /// The store key of one object.
    pub fn key(&self, namespace: &str, name: &str) -> String {
        let (namespace, slash) = if self.namespaced && !namespace.is_empty() { (namespace, "/") } else { ("", "") };
        ["/registry/", &self.storage, "/", namespace, slash, name].concat()
    }

    /// The subresource with this path segment.
    pub fn subresource(&self, name: &str) -> Option<Subresource> {
        self.subresources.iter().copied().find(|subresource| subresource.name() == name)
    }
}
