//! The fields of a custom resource that its `scale` subresource shows.

use kelson_cel::go_type;
use kelson_tree::Value;

use super::go_values::go_text;
use crate::validate::read::text;
use crate::validate::{Errors, Path};

/// Paths such as `.spec.replicas`. Each dot separates two fields; there are no escapes.
#[derive(Debug, Default)]
pub struct ScalePaths {
    pub spec: String,
    pub status: String,
    /// Empty if there is none.
    pub selector: String,
}

/// The value at a path, if it has the Go type `wanted`.
fn find<'v>(object: &'v Value, path: &str, wanted: &str) -> Result<Option<&'v Value>, String> {
    let mismatch = |path: &str, value: &Value, wanted: &str| {
        format!("{path} accessor error: {} is of the type {}, expected {wanted}", go_text(value), go_type(value))
    };
    let mut value = object;
    let mut end = 0;
    for name in path.split('.').skip(1) {
        end += 1 + name.len();
        if !value.is_object() && !value.is_null() {
            return Err(mismatch(&path[..end], value, "map[string]interface{}"));
        }
        let Some(field) = value.get(name) else { return Ok(None) };
        value = field;
    }
    if go_type(value) == wanted { Ok(Some(value)) } else { Err(mismatch(path, value, wanted)) }
}

fn check_replicas(object: &Value, path: &str, errors: &mut Errors) {
    let field = Path::ROOT.field(path);
    match find(object, path, "int64").map(|replicas| replicas.and_then(Value::as_i64).unwrap_or(0)) {
        Err(detail) => errors.invalid(&field, 0, detail),
        Ok(replicas) if replicas < 0 => errors.invalid(&field, replicas, "should be a non-negative integer"),
        Ok(replicas) if replicas > i32::MAX.into() => {
            errors.invalid(&field, replicas, format!("should be less than or equal to {}", i32::MAX));
        }
        Ok(_) => {}
    }
}

impl ScalePaths {
    /// Reads `subresources.scale` of a version.
    pub fn read(scale: &Value) -> ScalePaths {
        let [spec, status, selector] =
            ["specReplicasPath", "statusReplicasPath", "labelSelectorPath"].map(|name| text(scale, name).to_string());
        ScalePaths { spec, status, selector }
    }

    /// Whether an object has a number of desired replicas.
    ///
    /// # Errors
    /// One of the three fields has the wrong type.
    pub fn names_replicas(&self, object: &Value) -> Result<bool, String> {
        let replicas = find(object, &self.spec, "int64")?;
        find(object, &self.status, "int64")?;
        if !self.selector.is_empty() {
            find(object, &self.selector, "string")?;
        }
        Ok(replicas.is_some())
    }

    pub(super) fn check_spec(&self, object: &Value, errors: &mut Errors) {
        check_replicas(object, &self.spec, errors);
    }

    pub(super) fn check_status(&self, object: &Value, errors: &mut Errors) {
        check_replicas(object, &self.status, errors);
        if !self.selector.is_empty()
            && let Err(detail) = find(object, &self.selector, "string")
        {
            errors.invalid(&Path::ROOT.field(&self.selector), "", detail);
        }
    }
}
