//! The rules for types, strings, numbers and enumerations.

use kelson_common::strconv::format_float;
use kelson_tree::{Number, Value};

use super::findings::Findings;
use crate::custom::formats::is_in_version;
use crate::custom::go_values::is_nearly_integer;
use crate::custom::schema::{Kind, Rules, Schema};
use crate::validate::Path;

/// Checks the type of a value; returns whether it fits.
pub(super) fn check_type(value: &Value, schema: &Schema, path: &Path<'_>, found: &mut Findings<'_>) -> bool {
    let is_either = found.subject.is_int_or_string(schema);
    let format = found.subject.format(schema);
    let allows = |kind| match is_either {
        true => matches!(kind, Kind::Integer | Kind::String),
        false => schema.kind == kind,
    };
    let wanted = if is_either { "integer,string" } else { schema.kind.name() };
    let (kind, width) = match value {
        Value::Null if wanted.is_empty() || schema.nullable => return true,
        Value::Null => {
            found.wrong_type(path, wanted, "null");
            return false;
        }
        Value::Bool(_) => (Kind::Boolean, ""),
        Value::Number(number) if number.is_i64() => (Kind::Integer, "int64"),
        Value::Number(_) => (Kind::Number, "float64"),
        Value::String(_) => (Kind::String, ""),
        Value::Array(_) => (Kind::Array, ""),
        Value::Object(_) => (Kind::Object, ""),
    };
    if allows(kind)
        || (kind == Kind::Integer && allows(Kind::Number))
        || (kind == Kind::Number && allows(Kind::Integer) && value.as_f64().is_some_and(is_nearly_integer))
    {
        return true;
    }
    // With a format, kube-apiserver names that in place of the type, and takes a list for a string.
    match (format, kind) {
        ("", _) => found.wrong_type(path, wanted, kind.name()),
        (_, Kind::String | Kind::Array) if !allows(Kind::Integer) && !allows(Kind::Number) => return true,
        _ if format == width || matches!(kind, Kind::String | Kind::Array) => {
            found.wrong_type(path, wanted, kind.name())
        }
        (format, _) => found.wrong_type(path, format, width),
    }
    false
}

/// Reports the first broken rule of length and pattern, and a wrong format.
pub(super) fn check_string(text: &str, rules: &Rules, path: &Path<'_>, found: &mut Findings<'_>) {
    let length = text.chars().count();
    if let Some(max) = rules.max_length.filter(|max| length > *max) {
        found.at(path, |errors, field| errors.too_long(field, max));
    } else if length < rules.min_length {
        found.invalid(path, text, format_args!("should be at least {} chars long", rules.min_length));
    } else if let Some(pattern) = rules.pattern.as_ref().filter(|pattern| !pattern.matches(text)) {
        found.invalid(path, text, format_args!("should match '{}'", pattern.text));
    }
    if rules.format_check.is_some_and(|has_format| !has_format(text)) && is_in_version(&rules.format) {
        found.wrong_type(path, &rules.format, text);
    }
}

/// Whether a number is within the range of the type and format of a schema. `what` names it in the error.
fn check_range(number: &Number, what: &str, schema: &Schema, path: &Path<'_>, found: &mut Findings<'_>) -> bool {
    let float = number.as_f64().unwrap_or_default();
    let is_whole = || float.fract() == 0.0 && float.abs() < i64::MAX as f64;
    let format = schema.checked_format();
    let fits = match (schema.kind, format) {
        _ if schema.int_or_string => true,
        (Kind::Integer, "int32") => is_whole() && i32::try_from(float as i64).is_ok(),
        (Kind::Integer, _) => number.is_i64() || is_whole(),
        (Kind::Number, "float") => (float as f32).is_finite(),
        _ => true,
    };
    if !fits {
        let format = if format.is_empty() { "(default format)".to_string() } else { format!("with format {format}") };
        found.general(format!("{what} value must be of type {} {format} in {path}", schema.kind.name()));
    }
    fits
}

/// An integer is compared with the whole part of a bound or factor, as in kube-apiserver.
pub(super) fn check_number(number: &Number, schema: &Schema, path: &Path<'_>, found: &mut Findings<'_>) {
    check_range(number, "Checked", schema, path, found);
    let Some(rules) = &schema.rules else { return };
    let float = number.as_f64().unwrap_or_default();
    let as_integer = |operand: f64, what: &str, found: &mut Findings<'_>| {
        let fits = Number::from_f64(operand).is_some_and(|operand| check_range(&operand, what, schema, path, found));
        number.as_i64().filter(|_| fits)
    };
    let shown = |integer: Option<i64>, operand: f64| match integer {
        Some(integer) => (Value::from(integer), (operand as i64).to_string()),
        None => (Value::from(float), format_float(operand)),
    };
    if let Some(factor) = rules.multiple_of {
        let integer = as_integer(factor, "MultipleOf", found);
        let (value, text) = shown(integer, factor);
        if factor <= 0.0 || (integer.is_some() && factor < 1.0) {
            let factor = if integer.is_some() { Value::from(factor as i64) } else { Value::from(factor) };
            let detail = format!("factor MultipleOf declared for {path} must be positive: {text}");
            found.at(path, |errors, field| errors.invalid(field, factor, detail));
        } else if match integer {
            Some(integer) => integer % (factor as i64) != 0,
            None => !is_nearly_integer(if factor < 1.0 { factor.recip() * float } else { float / factor }),
        } {
            found.invalid(path, value, format_args!("should be a multiple of {text}"));
        }
    }
    for (limit, what, beyond, relation) in [
        (rules.minimum, "Minimum boundary", std::cmp::Ordering::Less, "greater"),
        (rules.maximum, "Maximum boundary", std::cmp::Ordering::Greater, "less"),
    ] {
        let Some((bound, is_exclusive)) = limit else { continue };
        let integer = as_integer(bound, what, found);
        let order = integer.map_or_else(|| float.partial_cmp(&bound), |integer| Some(integer.cmp(&(bound as i64))));
        if order.is_some_and(|order| order == beyond || (is_exclusive && order.is_eq())) {
            let (value, text) = shown(integer, bound);
            let or_equal = if is_exclusive { "" } else { " or equal to" };
            found.invalid(path, value, format_args!("should be {relation} than{or_equal} {text}"));
        }
    }
}

/// Null is in no enumeration. A number is converted to the type of each allowed one.
pub(super) fn check_enum(value: &Value, allowed: &[Value], path: &Path<'_>, found: &mut Findings<'_>) {
    let is_equal = |one: &Value| match (value, one) {
        (Value::Null, _) => false,
        (Value::Number(number), Value::Number(one)) if one.is_i64() && !number.is_i64() => {
            number.as_f64().map(f64::trunc) == one.as_f64()
        }
        (Value::Number(number), Value::Number(one)) if !one.is_i64() => number.as_f64() == one.as_f64(),
        _ => value == one,
    };
    if !allowed.is_empty() && !allowed.iter().any(is_equal) {
        let texts: Vec<String> =
            allowed.iter().map(|one| one.as_str().map_or_else(|| one.to_string(), String::from)).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        found.at(path, |errors, field| errors.not_supported(field, value.clone(), &texts));
    }
}
