//! Defaults must be valid values themselves.

use kelson_tree::{Value, json};

use super::status::join_messages;
use crate::cel::Budget;
use crate::custom::decode::{OBJECT_FIELDS, decode_embedded, decode_resource, prune};
use crate::custom::validate::{Subject, check_embedded, check_resource, validate};
use crate::custom::{Schema, rules};
use crate::validate::{Errors, Path};

/// The way from an object to a value in its `apiVersion`, `kind` or `metadata`.
struct MetadataStep<'a> {
    /// `None` for an element of a list.
    name: Option<&'a str>,
    outer: Option<&'a MetadataStep<'a>>,
}

/// Checks the defaults of a schema and of everything below it, except in maps.
pub fn check(schema: &Schema, path: &Path<'_>, errors: &mut Errors) {
    Checker { errors, budget: rules::COSTS }.schema(schema, true, None, path);
}

struct Checker<'e> {
    errors: &'e mut Errors,
    /// For the rules of all defaults.
    budget: Budget,
}

impl Checker<'_> {
    fn schema(&mut self, schema: &Schema, is_root: bool, step: Option<&MetadataStep<'_>>, path: &Path<'_>) {
        if !schema.has_defaults || self.errors.is_full() || self.budget.is_spent() {
            return;
        }
        let is_resource = is_root || schema.embedded;
        let outer = step.filter(|_| !is_resource);
        if let Some(default) = &schema.default {
            self.default(&(&**default).into(), schema, is_resource, outer, &path.field("default"));
        }
        if let Some(items) = &schema.items {
            let step = MetadataStep { name: None, outer };
            self.schema(items, false, outer.and(Some(&step)), &path.field("items"));
        }
        let properties = path.field("properties");
        for (name, property) in schema.properties.iter() {
            let step = MetadataStep { name: Some(name), outer };
            let is_in_metadata = outer.is_some() || (is_resource && OBJECT_FIELDS.contains(&name));
            self.schema(property, false, is_in_metadata.then_some(&step), &properties.entry(name));
        }
    }

    /// Each kind of check runs only if the ones before it found nothing.
    fn default(
        &mut self,
        default: &Value,
        schema: &Schema,
        is_resource: bool,
        step: Option<&MetadataStep<'_>>,
        path: &Path<'_>,
    ) {
        let mut value = default.clone();
        let mut found = Errors::default();
        if let Some(step) = step {
            if let Some(problem) = metadata_problem(default.clone(), step) {
                found.invalid(path, default.clone(), format!("must result in valid metadata: {problem}"));
            }
        } else {
            let mut unknown = Vec::new();
            prune(&mut default.clone(), schema, is_resource, &mut unknown);
            match decode_embedded(&mut value, schema, path, &mut Vec::new()) {
                Ok(()) => check_embedded(&value, schema, path, &mut found),
                Err(error) => found.0.push(error),
            }
            if !unknown.is_empty() {
                self.errors.invalid(path, value.clone(), "must not have unknown fields");
            }
            if let Some(root) = value.as_object().filter(|_| is_resource && !schema.embedded) {
                check_resource(root, path, &mut found);
            }
        }
        if found.0.is_empty() {
            validate(&value, None, schema, Subject::default_at(&path.to_string()), &mut found);
        }
        if found.0.is_empty() {
            rules::check_default(&value, schema, is_resource, path, &mut self.budget, &mut found);
        }
        self.errors.0.append(&mut found.0);
    }
}

/// What is wrong with an object that has nothing but this value at the end of `step`.
fn metadata_problem(mut value: Value, step: &MetadataStep<'_>) -> Option<String> {
    for step in std::iter::successors(Some(step), |step| step.outer) {
        value = step.name.map_or_else(|| json!([value]), |name| json!({name: value}));
    }
    let object = value.as_object_mut()?;
    object.entry("apiVersion").or_insert("validation/v1".into());
    object.entry("kind").or_insert("Validation".into());
    let mut errors = Errors::default();
    match decode_resource(object, &Path::ROOT, &mut Vec::new()) {
        Ok(()) => check_resource(object, &Path::ROOT, &mut errors),
        Err(error) => errors.0.push(error),
    }
    (!errors.0.is_empty()).then(|| join_messages(errors.0.iter().map(ToString::to_string).collect()))
}
