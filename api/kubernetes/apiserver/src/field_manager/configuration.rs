//! The check of an applied configuration against the schema. The messages are those of kube-apiserver.

use std::collections::HashSet;

use kelson_kinds::custom::Kind;
use kelson_kinds::schema::Shape;
use kelson_kinds::versions::since;
use kelson_tree::Value;

use super::set::shown;
use super::typed::{Merge, TypeRef};
use kelson_kinds::patch::go_text;

/// Problems that are reported at most.
const MAX_PROBLEMS: usize = 100;
/// Bytes of a path in a message at most; each problem repeats the keys above it.
const MAX_PATH: usize = 4096;

/// The values that a type accepts beside null.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accepted {
    Any,
    Scalar,
    Number,
    String,
    Boolean,
    List,
    Map,
}

/// Checks the types of values, that all fields are declared, and that the elements of lists have unique keys.
///
/// # Errors
/// The problems, each with its path.
pub fn check(config: &Value, ty: TypeRef<'_>) -> Result<(), String> {
    let mut checker = Checker::default();
    checker.visit(config, ty, false);
    match checker.problems.as_slice() {
        [] => Ok(()),
        [one] => Err(one.clone()),
        all => Err(format!("errors:\n  {}", all.join("\n  "))),
    }
}

#[derive(Default)]
struct Checker {
    path: String,
    problems: Vec<String>,
}

impl Checker {
    fn report(&mut self, suffix: &str, problem: &str) {
        if self.problems.len() < MAX_PROBLEMS {
            let path: String = self.path.chars().chain(suffix.chars()).take(MAX_PATH).collect();
            self.problems.push(if path.is_empty() { problem.into() } else { format!("{path}: {problem}") });
        }
    }

    fn descend(&mut self, step: &str, value: &Value, ty: TypeRef<'_>, is_open: bool) {
        let length = self.path.len();
        self.path.push_str(step);
        self.visit(value, ty, is_open);
        self.path.truncate(length);
    }

    /// `is_open`: whether a schema above this one preserves unknown fields.
    fn visit(&mut self, value: &Value, ty: TypeRef<'_>, is_open: bool) {
        if let Some(problem) = mismatch(value, accepted(ty)) {
            return self.report("", &problem);
        }
        let (is_open, takes_any_member) = match ty {
            TypeRef::Custom(schema) | TypeRef::CustomRoot(schema) => {
                let is_root = matches!(ty, TypeRef::CustomRoot(_));
                let is_open = is_open || schema.preserve_unknown || (is_root && !schema.prunes);
                let is_map = schema.additional.is_some() || schema.allows_additional == Some(true);
                (is_open, is_open || is_map || (schema.properties.is_empty() && !is_root && !schema.embedded))
            }
            TypeRef::Untyped => return,
            _ => (false, ty.structure().is_none()),
        };
        match value {
            Value::Object(members) => {
                for (name, value) in members {
                    let (member, is_named) = ty.member(name);
                    let is_declared = ty.structure().map_or(is_named, |ty| ty.served_field(name).is_some());
                    if !is_declared && !takes_any_member {
                        return self.report(&format!(".{name}"), "field not declared in schema");
                    }
                    self.descend(&format!(".{name}"), value, member, is_open);
                }
            }
            Value::Array(elements) if ty.merge(value) == Merge::Elements => self.keyed(elements, ty, is_open),
            Value::Array(elements) => {
                for (index, value) in elements.iter().enumerate() {
                    self.descend(&format!("[{index}]"), value, ty.element(), is_open);
                }
            }
            _ => {}
        }
    }

    fn keyed(&mut self, elements: &[Value], ty: TypeRef<'_>, is_open: bool) {
        let mut seen = HashSet::new();
        for (index, value) in elements.iter().enumerate() {
            let key = ty.path_element(value);
            if let Some(problem) = without_identity(value, &key, &ty.keys()) {
                return self.report("", &format!("element {index}: {problem}"));
            }
            let step = shown(&key);
            if !seen.insert(key) {
                self.report("", &format!("duplicate entries for key {step}"));
            }
            self.descend(&step, value, ty.element(), is_open);
        }
    }
}

/// The reason why a path element does not identify a list element.
fn without_identity(value: &Value, element: &str, keys: &[&str]) -> Option<String> {
    let problem = match (value, keys.is_empty()) {
        (Value::Object(_), true) => "associative list without keys has an element that's a map type",
        (Value::Array(_), true) => "not supported: associative list with lists as elements",
        (Value::Null, true) => "associative list without keys has an element that's an explicit null",
        (_, true) => return None,
        (Value::Null, false) => "associative list with keys may not have a null element",
        (Value::Object(_), false) if !since(34) => {
            let key = keys.iter().find(|key| !element.contains(&format!("{key:?}:")))?;
            return Some(format!(
                "associative list with keys has an element that omits key field {key:?} (and doesn't have default \
                 value)"
            ));
        }
        (Value::Object(_), false) if element == "k:{}" => {
            let keys: Vec<String> = keys.iter().map(|key| format!("{key:?}")).collect();
            return Some(format!(
                "associative list with keys has an element that omits all key fields [{}] (and doesn't have default \
                 values for any key fields)",
                keys.join(" ")
            ));
        }
        (Value::Object(_), false) => return None,
        (_, false) => "associative list with keys may not have non-map elements",
    };
    Some(problem.into())
}

fn accepted(ty: TypeRef<'_>) -> Accepted {
    match (ty, ty.shape()) {
        (TypeRef::Struct(_) | TypeRef::CustomRoot(_), _) | (_, Some(Shape::Struct(_) | Shape::Map(_))) => Accepted::Map,
        (TypeRef::Custom(schema), _) => match schema.kind {
            Kind::Any => Accepted::Any,
            Kind::Object => Accepted::Map,
            Kind::Array => Accepted::List,
            Kind::String => Accepted::String,
            Kind::Integer | Kind::Number => Accepted::Number,
            Kind::Boolean => Accepted::Boolean,
        },
        (_, Some(Shape::List(_))) => Accepted::List,
        (_, Some(Shape::String(_) | Shape::Bytes)) => Accepted::String,
        (_, Some(Shape::Bool)) => Accepted::Boolean,
        (_, Some(Shape::Int32 | Shape::Int64 | Shape::Float64)) => Accepted::Number,
        (_, Some(Shape::Time | Shape::MicroTime | Shape::Quantity)) => Accepted::Scalar,
        (_, Some(Shape::IntOrString | Shape::Any) | None) => Accepted::Any,
    }
}

fn mismatch(value: &Value, accepted: Accepted) -> Option<String> {
    let (found, go_type) = match value {
        Value::Null => return None,
        Value::Bool(_) => (Accepted::Boolean, "bool"),
        Value::Number(_) => (Accepted::Number, "float64"),
        Value::String(_) => (Accepted::String, "string"),
        Value::Array(_) => (Accepted::List, "[]interface {}"),
        Value::Object(_) => (Accepted::Map, "map[string]interface {}"),
    };
    let wanted = match accepted {
        _ if accepted == found => return None,
        Accepted::Any => return None,
        Accepted::Scalar if !matches!(found, Accepted::List | Accepted::Map) => return None,
        Accepted::Number => return Some(format!("expected numeric (int or float), got {go_type}")),
        Accepted::String => {
            let prefix = if matches!(found, Accepted::List | Accepted::Map) { go_type } else { "" };
            return Some(format!("expected string, got &value.valueUnstructured{{Value:{prefix}{value}}}"));
        }
        Accepted::Scalar => "any scalar",
        Accepted::Boolean => "boolean",
        Accepted::List => "list",
        Accepted::Map => "map",
    };
    Some(format!("expected {wanted}, got &{{{}}}", go_text(value)))
}
