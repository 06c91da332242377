//! What a version of a CustomResourceDefinition says about its objects.

use std::sync::OnceLock;

use bytes::Bytes;
use kelson_tree::Value;
use sha2::{Digest, Sha256};

use super::columns::Columns;
use super::go_values::normalize_numbers;
use super::scale::ScalePaths;
use super::schema::Schema;
use super::validate::{Subject, check_embedded, check_list_types, validate};
use super::{decode, defaults, normal_form, rules};
use crate::validate::{Errors, FieldError, Path, Reason};

/// Errors after which expressions are not evaluated: they rely on the types, and their cost on the limits of sizes.
const BLOCKING: [Reason; 5] =
    [Reason::NotSupported, Reason::Required, Reason::TooLong, Reason::TooMany, Reason::TypeInvalid];

/// The type of the objects of a custom resource in one version.
#[derive(Debug, Default)]
pub struct CustomType {
    /// JSON text of the `openAPIV3Schema`: a part of the text that the watch cache has of the definition.
    pub document: Bytes,
    /// SHA-256 of the text, computed at first use.
    document_hash: OnceLock<[u8; 32]>,
    /// Compiled at first use. Operators bring definitions by the hundred, of which a cluster uses some.
    schema: OnceLock<Schema>,
    /// Whether `status` is written through its own subresource.
    pub has_status: bool,
    /// `spec.preserveUnknownFields`, which only definitions of the removed version `v1beta1` can have.
    pub preserves_unknown: bool,
    pub scale: Option<ScalePaths>,
    pub columns: Columns,
}

impl CustomType {
    /// The type with this text as its `openAPIV3Schema`.
    pub fn new(document: Bytes, has_status: bool, columns: Columns) -> CustomType {
        CustomType { document, has_status, columns, ..CustomType::default() }
    }

    /// A hash of [`CustomType::document`].
    pub fn document_hash(&self) -> &[u8; 32] {
        self.document_hash.get_or_init(|| Sha256::digest(&self.document).into())
    }

    /// The schema of the objects.
    pub fn schema(&self) -> &Schema {
        self.schema.get_or_init(|| {
            // The definition was checked when it was written.
            let mut schema = Schema::compile(&kelson_tree::parse(&self.document).unwrap_or_default());
            schema.prunes = !self.preserves_unknown;
            schema.preserve_unknown |= self.preserves_unknown;
            schema
        })
    }

    /// Adds the defaults of absent fields.
    pub fn add_defaults(&self, object: &mut Value) {
        defaults::apply_defaults(object, self.schema());
    }

    /// Prunes an object that comes from the store, and repairs its metadata.
    pub fn prune_stored(&self, object: &mut Value) {
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            decode::repair_root_metadata(metadata);
        }
        self.prune_unknown(object);
    }

    /// Prunes an object that comes from another version. Its own metadata stays as it is.
    pub fn prune_unknown(&self, object: &mut Value) {
        decode::prune(object, self.schema(), true, &mut Vec::new());
        decode::repair_embedded(object, self.schema());
        normalize_numbers(object);
    }

    /// Whether [`CustomType::prune_stored`] and [`CustomType::add_defaults`] certainly leave this text as it is.
    pub fn is_normal(&self, text: &[u8]) -> bool {
        normal_form::is_normal(text, self.schema())
    }

    /// Checks an object; `old` is the object that it replaces. `errors` has those of its metadata. Returns warnings
    /// about rules that unchanged values break.
    pub fn check(&self, object: &Value, old: Option<&Value>, errors: &mut Errors) -> Vec<String> {
        validate(object, old, self.schema(), Subject::value_at(""), errors);
        let mut found = self.scale_and_embedded_errors(object);
        // These errors are not ratcheted. Stored objects can have them, and must stay deletable.
        if let Some(old) = old.filter(|old| !found.is_empty() && old.pointer("/metadata/deletionTimestamp").is_some()) {
            let before = self.scale_and_embedded_errors(old);
            found.retain(|error| !before.contains(error));
        }
        errors.0.append(&mut found);
        self.check_lists_and_rules(object, old, errors)
    }

    /// [`CustomType::check`] for an object of which only the status was written.
    pub fn check_status(&self, object: &Value, old: &Value, errors: &mut Errors) -> Vec<String> {
        if let Some((status, schema)) = object.get("status").zip(self.schema().properties.get("status")) {
            validate(status, old.get("status"), schema, Subject::value_at("status"), errors);
        }
        if let Some(scale) = &self.scale {
            scale.check_status(object, errors);
        }
        self.check_lists_and_rules(object, Some(old), errors)
    }

    fn scale_and_embedded_errors(&self, object: &Value) -> Vec<FieldError> {
        let mut errors = Errors::default();
        if let Some(scale) = &self.scale {
            scale.check_spec(object, &mut errors);
            scale.check_status(object, &mut errors);
        }
        check_embedded(object, self.schema(), &Path::ROOT, &mut errors);
        errors.0
    }

    fn check_lists_and_rules(&self, object: &Value, old: Option<&Value>, errors: &mut Errors) -> Vec<String> {
        if errors.is_full() {
            return Vec::new();
        }
        let schema = self.schema();
        let duplicates = |object: &Value| {
            let mut found = Errors::default();
            check_list_types(object, schema, &Path::ROOT, &mut found);
            found.0
        };
        let mut found = duplicates(object);
        // An object that has any duplicate may get more of them.
        if !found.is_empty() && old.is_none_or(|old| duplicates(old).is_empty()) {
            errors.0.append(&mut found);
        }
        if !schema.has_cel {
            return Vec::new();
        }
        if errors.0.iter().any(|error| BLOCKING.contains(&error.reason)) {
            let detail = "some validation rules were not checked because the object was invalid; correct the existing \
                          errors to complete validation";
            errors.invalid(&Path::ROOT.field("<nil>"), Value::Null, detail);
            return Vec::new();
        }
        rules::check(object, old, schema, errors)
    }
}
