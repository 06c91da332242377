//! What admission knows of a request.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::StatusCode;
use kelson_kinds::validate::format::qualified_name;
use kelson_tree::{Value, json};

use crate::json_scan;
use crate::object::metadata_text;
use crate::registry::{Resource, Subresource};
use crate::request::{ApiRequest, DeleteOptions};
use crate::status::StatusError;

/// What a request does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    /// The name in webhook rules.
    pub fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

/// A request for admission. Objects are in the stored version of their resource, with defaults.
pub struct Attributes<'a> {
    pub request: &'a ApiRequest<'a>,
    pub operation: Operation,
    pub subresource: Option<Subresource>,
    /// Group, version and kind of what is exchanged, where that is not the object itself (`Binding`, `Scale`).
    pub exchanged: Option<(&'static str, &'static str, &'static str)>,
    /// For a new namespace its own name.
    pub namespace: Cow<'a, str>,
    /// Empty for an object whose name is generated.
    pub name: Cow<'a, str>,
    /// The present object.
    pub old: Option<&'a Value>,
    /// Revision of the present object; 0 if there is none.
    pub revision: i64,
    pub delete_options: Option<&'a DeleteOptions>,
    pub dry_run: bool,
    /// Whether webhooks or policies had the chance to change the object after the built-in plugins.
    pub is_hooked: bool,
    /// JSON text of the namespace object, looked up at first use. Empty if there is none.
    namespace_text: OnceLock<Bytes>,
    /// The text from the store, if the cache has none.
    stored_namespace: OnceLock<Bytes>,
}

impl<'a> Attributes<'a> {
    /// The attributes of a request for the object that its path names.
    pub fn new(request: &'a ApiRequest<'a>, operation: Operation, dry_run: bool) -> Attributes<'a> {
        let target = &request.target;
        let is_namespace = target.resource().is("", "namespaces");
        Attributes {
            request,
            operation,
            subresource: target.subresource,
            exchanged: target.subresource.and_then(|subresource| subresource.kind(&target.resource().kind)),
            namespace: Cow::Borrowed(if is_namespace { &target.name } else { &target.namespace }),
            name: Cow::Borrowed(&target.name),
            old: None,
            revision: 0,
            delete_options: None,
            dry_run,
            is_hooked: false,
            namespace_text: OnceLock::new(),
            stored_namespace: OnceLock::new(),
        }
    }

    /// The attributes of the creation of an object.
    pub fn create(request: &'a ApiRequest<'a>, object: &Value, dry_run: bool) -> Attributes<'a> {
        let mut attributes = Attributes::new(request, Operation::Create, dry_run);
        attributes.subresource = None;
        attributes.exchanged = None;
        attributes.name = Cow::Owned(metadata_text(object, "name").to_string());
        if attributes.resource().is("", "namespaces") {
            attributes.namespace = attributes.name.clone();
        }
        attributes
    }

    /// The attributes of the creation of what is not stored: a review, a `Binding`, an `Eviction` or a `TokenRequest`.
    pub fn unstored(request: &'a ApiRequest<'a>, object: &Value, dry_run: bool) -> Attributes<'a> {
        let mut attributes = Attributes::new(request, Operation::Create, dry_run);
        if request.target.name.is_empty() {
            attributes.name = Cow::Owned(metadata_text(object, "name").to_string());
        }
        attributes
    }

    /// The attributes of a change of an object, or of its deletion.
    pub fn existing(
        request: &'a ApiRequest<'a>,
        operation: Operation,
        (old, revision): (&'a Value, i64),
        dry_run: bool,
    ) -> Attributes<'a> {
        let mut attributes = Attributes::new(request, operation, dry_run);
        attributes.old = Some(old);
        attributes.revision = revision;
        // The deletion of a collection names no object.
        attributes.name = Cow::Borrowed(metadata_text(old, "name"));
        if attributes.resource().namespaced {
            attributes.namespace = Cow::Borrowed(metadata_text(old, "namespace"));
        }
        attributes
    }

    /// The resource in its stored version.
    pub fn resource(&self) -> &'a Arc<Resource> {
        self.request.resource()
    }

    /// Whether this is the object itself of a resource, not a subresource.
    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.subresource.is_none() && self.resource().is(group, plural)
    }

    /// Whether this is a request to the resource `bindings`, which is served as the subresource of a pod.
    pub fn is_legacy_binding(&self) -> bool {
        self.subresource == Some(Subresource::Binding) && self.request.target.name.is_empty()
    }

    /// The names of resource and subresource, as the path has them.
    pub fn resource_names(&self) -> (&'a str, &'static str) {
        if self.is_legacy_binding() {
            return ("bindings", "");
        }
        (&self.resource().plural, self.subresource.map_or("", Subresource::name))
    }

    /// The text of the namespace object, empty if the cache does not have it.
    pub fn namespace_text(&self) -> &Bytes {
        if let Some(stored) = self.stored_namespace.get() {
            return stored;
        }
        self.namespace_text.get_or_init(|| {
            let namespaces = &self.request.cluster.core.namespaces.storage;
            let found = namespaces.entry("", &self.namespace);
            found.map(|entry| entry.object()).unwrap_or_default()
        })
    }

    /// Remembers the text of a namespace that is not in the cache yet.
    pub fn set_namespace_text(&self, text: Bytes) {
        self.stored_namespace.get_or_init(|| text);
    }

    /// The namespace object, null if there is none.
    pub fn namespace_object(&self) -> Value {
        serde_json::from_slice(self.namespace_text()).unwrap_or_default()
    }

    /// The labels of the namespace, null if it has none.
    pub fn namespace_labels(&self) -> Value {
        let text = self.namespace_text();
        let labels = json_scan::path(text, &["metadata", "labels"]);
        labels.and_then(|range| serde_json::from_slice(&text[range]).ok()).unwrap_or_default()
    }

    /// An annotation of the namespace.
    pub fn namespace_annotation(&self, name: &str) -> Option<String> {
        let text = self.namespace_text();
        serde_json::from_slice(&text[json_scan::path(text, &["metadata", "annotations", name])?]).ok()
    }

    /// Adds an annotation that a webhook or a policy has chosen to the audit event, if its key is a qualified name with
    /// a prefix.
    pub fn annotate(&self, key: String, value: impl Into<String>) {
        if key.contains('/') && qualified_name(&key).is_empty() {
            self.request.notes.annotate(key, value);
        }
    }

    /// The refusal of a plugin: 403, with the name or what it will begin with.
    pub fn forbidden(&self, object: &Value, why: impl AsRef<str>) -> StatusError {
        let name = [&*self.name, metadata_text(object, "name"), metadata_text(object, "generateName")];
        let name = name.into_iter().find(|name| !name.is_empty()).unwrap_or("Unknown");
        if !self.is_legacy_binding() {
            return StatusError::forbidden(self.resource(), name, why.as_ref());
        }
        let message = format!("bindings \"{name}\" is forbidden: {}", why.as_ref());
        StatusError::new(StatusCode::FORBIDDEN, "Forbidden", message).about("", "bindings", name)
    }

    /// `CreateOptions`, `UpdateOptions` (also for a patch) or `DeleteOptions`, as far as they are set.
    pub fn options(&self) -> Value {
        if let Some(options) = &self.delete_options {
            let mut options = options.to_value();
            options["kind"] = json!("DeleteOptions");
            options["apiVersion"] = json!("meta.k8s.io/v1");
            return options;
        }
        let kind = match self.operation {
            Operation::Create => "CreateOptions",
            Operation::Update => "UpdateOptions",
            Operation::Delete => "DeleteOptions",
            Operation::Connect => return Value::Null,
        };
        let mut options = json!({"kind": kind, "apiVersion": "meta.k8s.io/v1"});
        let query = &self.request.query;
        if self.dry_run {
            options["dryRun"] = json!(["All"]);
        }
        if self.operation != Operation::Delete {
            for name in ["fieldManager", "fieldValidation"] {
                if !query.get(name).is_empty() {
                    options[name] = json!(query.get(name));
                }
            }
        }
        options
    }
}
