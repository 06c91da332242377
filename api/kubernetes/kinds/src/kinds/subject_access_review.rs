//! SubjectAccessReview: checks whether a user may do something. It is never stored.

use kelson_tree::Value;

use crate::strategy::Strategy;
use crate::validate::check::problems;
use crate::validate::meta::label_name;
use crate::validate::read::{list, text};
use crate::validate::{Errors, FieldError, Path, format};

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authorization.k8s.io/v1", "SubjectAccessReview") };

/// Checks the `requirements` of the label or field selector of a review, at the path `field`. An unknown operator is
/// allowed: it may be that of a later version, and the authorizer leaves it out.
pub fn selector_requirements(selector: &Value, is_of_labels: bool, field: &str) -> Vec<FieldError> {
    let mut errors = Errors::default();
    let path = Path::ROOT.field(field);
    for (requirement, path) in path.field("requirements").items(list(selector, "requirements")) {
        let key = text(requirement, "key");
        let values = list(requirement, "values");
        if !is_of_labels && key.is_empty() {
            errors.required(&path.field("key"), "must be specified");
        }
        match (text(requirement, "operator"), values) {
            ("In" | "NotIn", []) => {
                errors.required(&path.field("values"), "must be specified when `operator` is 'In' or 'NotIn'");
            }
            ("Exists" | "DoesNotExist", [_, ..]) => {
                let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                errors.forbidden(&path.field("values"), detail);
            }
            _ => {}
        }
        if is_of_labels {
            label_name(key, &path.field("key"), &mut errors);
            for (at, value) in values.iter().filter_map(Value::as_str).enumerate() {
                problems(format::label_value(value), value, &path.field("values").index(at), &mut errors);
            }
        }
    }
    errors.0
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn a_requirement_may_have_an_unknown_operator_and_no_other_mistake() {
        let selector = json!({"requirements": [{"key": "a b", "operator": "Near"}, {"key": "a", "operator": "In"}]});
        let fields = |is_of_labels| {
            selector_requirements(&selector, is_of_labels, "s").into_iter().map(|error| error.field).collect::<Vec<_>>()
        };
        assert_eq!(fields(false), ["s.requirements[1].values"]);
        assert_eq!(fields(true), ["s.requirements[0].key", "s.requirements[1].values"]);
    }
}
