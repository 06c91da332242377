//! What each version of a definition has, or all versions have in common.

use kelson_tree::Text;
use kelson_tree::Value;

use super::{open_api, structure};
use crate::custom::{Schema, field_path};
use crate::validate::check::present;
use crate::validate::read::{boolean, child, list, text};
use crate::validate::{Errors, FieldError, Path, Reason};

/// Longest deprecation warning, in bytes.
const MAX_WARNING: usize = 256;
const MAX_SELECTABLE_FIELDS: usize = 8;
const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] = ["byte", "date", "date-time", "double", "float", "int32", "int64", "password"];

/// A part that stands beside the versions if it is the same in all of them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Schema,
    Subresources,
    Columns,
    SelectableFields,
}

/// What the checks of all versions depend on.
#[derive(Clone, Copy)]
pub struct Common {
    shares_schema: bool,
    requires_structure: bool,
}

impl Common {
    /// Schemas need no structure if one had none before, nothing is pruned, and none has defaults or extensions.
    pub fn of(spec: &Value, old: Option<&Value>) -> Common {
        let needs_structure = |schema: &Value| {
            let is_extension = |name: &Text| name.starts_with("x-kubernetes-") && name != "x-kubernetes-map-type";
            schema.as_object().is_some_and(|all| all.keys().any(|name| name == "default" || is_extension(name)))
        };
        let is_exempt = boolean(spec, "preserveUnknownFields")
            && old.is_some_and(|old| !schemas(old).all(structure::is_structural))
            && !schemas(spec).any(|schema| structure::any_node(schema, needs_structure));
        Common { shares_schema: Part::Schema.is_shared(spec), requires_structure: !is_exempt }
    }
}

/// The schemas of the versions that have one.
pub fn schemas(spec: &Value) -> impl Iterator<Item = &Value> {
    list(spec, "versions").iter().filter_map(|version| child(version, "schema").get("openAPIV3Schema"))
}

/// The part of a definition that an error is about: one version, or what all have in common.
pub struct Owner<'a> {
    version: &'a Value,
    is_shared: bool,
    has_status: bool,
    common: Common,
}

pub fn has_status(version: &Value) -> bool {
    child(version, "subresources").get("status").is_some()
}

impl<'a> Owner<'a> {
    /// What all versions of a `spec` have in common: the parts of the first one.
    pub fn all(spec: &Value, first: &'a Value, common: Common) -> Owner<'a> {
        let has_status = list(spec, "versions").iter().any(has_status);
        Owner { version: first, is_shared: true, has_status, common }
    }

    pub fn one(version: &'a Value, common: Common) -> Owner<'a> {
        Owner { version, is_shared: false, has_status: has_status(version), common }
    }
}

impl Part {
    pub const ALL: [Part; 4] = [Part::Schema, Part::Subresources, Part::Columns, Part::SelectableFields];

    fn name(self) -> &'static str {
        match self {
            Part::Schema => "schema",
            Part::Subresources => "subresources",
            Part::Columns => "additionalPrinterColumns",
            Part::SelectableFields => "selectableFields",
        }
    }

    /// This part of a version. An empty one is none.
    pub fn of(self, version: &Value) -> Option<&Value> {
        version.get(self.name()).filter(|part| !part.is_null() && part.as_array().is_none_or(|list| !list.is_empty()))
    }

    /// Whether all versions have the same.
    pub fn is_shared(self, spec: &Value) -> bool {
        let mut versions = list(spec, "versions").iter().map(|version| self.of(version));
        let first = versions.next();
        versions.all(|other| Some(other) == first)
    }

    /// Checks this part. `old`: the `spec` before, whose schemas are not checked again.
    pub fn check(self, owner: &Owner<'_>, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
        let Some(part) = self.of(owner.version) else { return };
        let is_known = || {
            let mut before = old.into_iter().flat_map(|old| list(old, "versions"));
            before.any(|other| other.get("name") == owner.version.get("name") && self.of(other) == Some(part))
        };
        match self {
            Part::Schema => {
                let Some(schema) = part.get("openAPIV3Schema") else { return };
                let path = path.field(if owner.is_shared { "validation" } else { "schema" });
                let path = path.field("openAPIV3Schema");
                if owner.has_status {
                    open_api::check_root_with_status(schema, &path, errors);
                }
                let was_open = old.is_some_and(|old| boolean(old, "preserveUnknownFields"));
                if was_open || !is_known() {
                    open_api::check(schema, owner.common.requires_structure, &path, errors);
                }
            }
            Part::Subresources => scale(child(part, "scale"), &path.field(self.name()), errors),
            Part::Columns => {
                let path = path.field(self.name());
                let columns = list(owner.version, self.name()).iter().enumerate();
                columns.for_each(|(at, column)| self::column(column, &path.index(at), errors));
            }
            Part::SelectableFields => selectable_fields(owner, is_known(), &path.field(self.name()), errors),
        }
    }
}

/// Refuses the versions as a whole.
pub fn refuse_all(versions: &[Value], path: &Path<'_>, detail: &str, errors: &mut Errors) {
    let shown = versions.iter().map(|version| {
        let flag = |name: &str| version.get(name) == Some(&Value::Bool(true));
        format!(
            "{{\"Name\":{},\"Served\":{},\"Storage\":{},\"Deprecated\":{},\"DeprecationWarning\":{},\"Schema\":null,\
             \"Subresources\":null,\"AdditionalPrinterColumns\":null,\"SelectableFields\":null}}",
            child(version, "name"),
            flag("served"),
            flag("storage"),
            flag("deprecated"),
            child(version, "deprecationWarning"),
        )
    });
    let detail = format!("[{}]: {detail}", shown.collect::<Vec<_>>().join(","));
    errors.0.push(FieldError { field: path.to_string(), reason: Reason::Invalid, bad_value: None, detail });
}

pub fn deprecation(version: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(warning) = version.get("deprecationWarning").and_then(Value::as_str) else { return };
    let mut refuse = |detail: String| errors.invalid(path, warning, detail);
    if version.get("deprecated") != Some(&Value::Bool(true)) {
        return refuse("can only be set for deprecated versions".into());
    }
    if warning.len() > MAX_WARNING {
        refuse(format!("must be <= {MAX_WARNING} characters long"));
    }
    if warning.is_empty() {
        refuse("must not be an empty string".into());
    }
    if let Some((at, _)) =
        warning.char_indices().find(|(_, letter)| letter.is_control() || (letter.is_whitespace() && *letter != ' '))
    {
        refuse(format!("must only contain printable UTF-8 characters; non-printable character found at index {at}"));
    }
}

/// A path of fields, which starts with one of `below`. Returns whether it is well-formed.
fn simple_path(value: &str, path: &Path<'_>, errors: &mut Errors) -> bool {
    let is_simple = value.starts_with('.');
    if !is_simple {
        errors.invalid(path, value, "must be a simple json path starting with .");
    }
    is_simple
}

fn scale(scale: &Value, path: &Path<'_>, errors: &mut Errors) {
    if !scale.is_object() {
        return;
    }
    let path = path.field("scale");
    for (name, below, is_required, wanted) in [
        ("specReplicasPath", &[".spec."][..], true, "under .spec"),
        ("statusReplicasPath", &[".status."], true, "under .status"),
        ("labelSelectorPath", &[".spec.", ".status."], false, "under either .spec or .status"),
    ] {
        let value = text(scale, name);
        let path = path.field(name);
        if value.is_empty() {
            if is_required {
                errors.required(&path, "");
            }
        } else if simple_path(value, &path, errors) && !below.iter().any(|below| value.starts_with(below)) {
            errors.invalid(&path, value, format!("should be a json path {wanted}"));
        }
    }
}

fn column(column: &Value, path: &Path<'_>, errors: &mut Errors) {
    present(column, "name", path, errors);
    let one_of = |values: &[&str]| format!("must be one of {}", values.join(","));
    match text(column, "type") {
        "" => errors.required(&path.field("type"), one_of(&COLUMN_TYPES)),
        kind if !COLUMN_TYPES.contains(&kind) => errors.invalid(&path.field("type"), kind, one_of(&COLUMN_TYPES)),
        _ => {}
    }
    let format = text(column, "format");
    if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
        errors.invalid(&path.field("format"), format, one_of(&COLUMN_FORMATS));
    }
    let path = path.field("JSONPath");
    match text(column, "jsonPath") {
        "" => errors.required(&path, ""),
        value => {
            simple_path(value, &path, errors);
        }
    }
}

/// `is_known`: the version had the same fields before, so that there may be too many.
fn selectable_fields(owner: &Owner<'_>, is_known: bool, path: &Path<'_>, errors: &mut Errors) {
    let has_schema = owner.is_shared == owner.common.shares_schema;
    let Some(schema) = child(owner.version, "schema").get("openAPIV3Schema").filter(|_| has_schema) else {
        let detail = match owner.is_shared {
            true => "may only be set when validations.schema is included",
            false => "may only be set when `version.schema.openAPIV3Schema` is not included",
        };
        return errors.invalid(path, "", detail);
    };
    let schema = Schema::compile(schema);
    let mut seen = std::collections::HashSet::new();
    for (field, path) in path.items(list(owner.version, "selectableFields")) {
        let value = text(field, "jsonPath");
        let path = path.field("jsonPath");
        if value.is_empty() {
            errors.required(&path, "");
            continue;
        }
        let (steps, found) = match field_path::find(&schema, value, false) {
            Ok(found) => found,
            Err(error) => {
                errors.invalid(&path, value, format!("is an invalid path: {error}"));
                continue;
            }
        };
        if steps.first().is_some_and(|first| first == "metadata") {
            errors.invalid(&path, value, "must not point to fields in metadata");
        }
        if !matches!(found.kind.name(), "string" | "boolean" | "integer") {
            let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings with \
                          formats are allowed.";
            errors.invalid(&path, value, detail);
        }
        if !seen.insert(steps) {
            errors.duplicate(&path, value);
        }
    }
    if seen.len() > MAX_SELECTABLE_FIELDS && !is_known {
        errors.too_many(path, seen.len(), MAX_SELECTABLE_FIELDS);
    }
}
