//! The members of released types that take the values of `serde_json`, or classify errors by their text. Kelson itself
//! uses none of them. The released functions are in `kelson_schema`.

use kelson_tree::change_plain;
use serde_json::{Map, Value};

use crate::Subresource;
use crate::custom::status::UsedNames;
use crate::custom::{CustomType, ScalePaths, Schema};
use crate::patch::{JsonPatchError, PatchError};
use crate::strategy::{Generation, Strategy};
use crate::validate::{DecodeError, Errors};

/// Changes an object between a served version and the stored one, in place. The caller sets `apiVersion`.
#[derive(Clone, Copy, Debug)]
pub struct Conversion {
    pub to_served: fn(&mut Map<String, Value>),
    pub to_storage: fn(&mut Map<String, Value>),
}

/// The [`Conversion`] of a constant `Converter`.
macro_rules! conversion {
    ($converter:expr) => {
        $crate::compat::Conversion {
            to_served: |object| $crate::compat::convert(object, $converter.to_served),
            to_storage: |object| $crate::compat::convert(object, $converter.to_storage),
        }
    };
}
pub(crate) use conversion;

pub(crate) fn convert(object: &mut Map<String, Value>, change: fn(&mut kelson_tree::Map)) {
    let mut tree = kelson_tree::Map::from(&*object);
    change(&mut tree);
    *object = (&tree).into();
}

impl Strategy {
    /// [`Strategy::keep_rest`] for plain values.
    pub fn restore_rest(&self, written: Subresource, object: &mut Value, old: &Value) {
        change_plain(object, |object| self.keep_rest(written, object, &old.into()));
    }
}

impl Generation {
    /// [`Generation::advances`] for plain values.
    pub fn counts(self, object: &Value, old: &Value) -> bool {
        self.advances(&object.into(), &old.into())
    }
}

impl UsedNames {
    /// [`UsedNames::insert`] for a plain value.
    pub fn add(&mut self, names: &Value) {
        self.insert(&names.into());
    }
}

impl Schema {
    /// [`Schema::compile`] for a plain value.
    pub fn parse(value: &Value) -> Schema {
        Schema::compile(&value.into())
    }
}

impl ScalePaths {
    /// [`ScalePaths::read`] for a plain value.
    pub fn parse(scale: &Value) -> ScalePaths {
        ScalePaths::read(&scale.into())
    }

    /// [`ScalePaths::names_replicas`] for a plain value.
    ///
    /// # Errors
    /// As there.
    pub fn has_replicas(&self, object: &Value) -> Result<bool, String> {
        self.names_replicas(&object.into())
    }
}

impl CustomType {
    /// [`CustomType::add_defaults`] for a plain value.
    pub fn apply_defaults(&self, object: &mut Value) {
        change_plain(object, |object| self.add_defaults(object));
    }

    /// [`CustomType::prune_stored`] for a plain value.
    pub fn prune(&self, object: &mut Value) {
        change_plain(object, |object| self.prune_stored(object));
    }

    /// [`CustomType::prune_unknown`] for a plain value.
    pub fn prune_converted(&self, object: &mut Value) {
        change_plain(object, |object| self.prune_unknown(object));
    }

    /// [`CustomType::check`] for plain values.
    pub fn validate(&self, object: &Value, old: Option<&Value>, errors: &mut Errors) -> Vec<String> {
        self.check(&object.into(), old.map(Into::into).as_ref(), errors)
    }

    /// [`CustomType::check_status`] for plain values.
    pub fn validate_status(&self, object: &Value, old: &Value, errors: &mut Errors) -> Vec<String> {
        self.check_status(&object.into(), &old.into(), errors)
    }
}

impl From<JsonPatchError> for PatchError {
    fn from(error: JsonPatchError) -> PatchError {
        match error {
            JsonPatchError::Malformed(text) => PatchError::BadRequest(text),
            JsonPatchError::TooManyOperations(_) => PatchError::TooLarge(error.to_string()),
            _ => PatchError::Unprocessable(error.to_string()),
        }
    }
}

impl PatchError {
    /// Whether a JSON patch exceeds a limit that only Kelson has.
    pub fn exceeds_limit(&self) -> bool {
        [JsonPatchError::TooDeep, JsonPatchError::TooMuchWork].map(PatchError::from).contains(self)
    }

    /// Whether a `test` operation found another value.
    pub fn is_failed_test(&self) -> bool {
        matches!(self, PatchError::Unprocessable(text) if text.ends_with("test failed"))
    }
}

impl DecodeError {
    /// Whether a time is `""`.
    pub fn is_empty_time(&self) -> bool {
        self.0.contains(r#"parsing time """#)
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json as value;

    use super::*;
    use crate::patch::apply_json;

    #[test]
    fn released_predicates_recognize_converted_errors() {
        let failed =
            PatchError::from(apply_json(value!({}), value!([{"op": "test", "path": "/a", "value": 1}])).unwrap_err());
        assert!(failed.is_failed_test() && !failed.exceeds_limit());
        assert!(PatchError::from(JsonPatchError::TooDeep).exceeds_limit());
    }

    #[test]
    fn the_text_of_a_patch_does_not_decide_the_class_of_its_error() {
        let result = apply_json(value!({}), value!([{"op": "test failed"}]));
        assert!(matches!(result, Err(JsonPatchError::NotApplicable(_))), "{result:?}");
    }
}
