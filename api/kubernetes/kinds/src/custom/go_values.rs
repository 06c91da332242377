//! Values as Go has and prints them. Its numbers are 64-bit integers, or floating-point numbers.

use kelson_common::strconv::format_float;
use kelson_tree::{Number, Value};

/// Largest integer below which floating-point numbers have no gaps.
const MAX_EXACT: f64 = 9_007_199_254_740_991.0;
/// Relative error up to which a positive number counts as an integer.
const TOLERANCE: f64 = 1e-9;

/// The integer that equals a floating-point number.
pub(super) fn exact_integer(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() <= MAX_EXACT).then_some(number as i64)
}

/// Whether a number is an integer, or just above a positive one.
pub(super) fn is_nearly_integer(number: f64) -> bool {
    exact_integer(number).is_some()
        || ((1.0..=MAX_EXACT).contains(&number) && number.fract() / (number + number.trunc()) < TOLERANCE)
}

/// Replaces `3.0` by `3`, which is how Go writes it. Its clients cannot read the former into an integer field.
pub fn normalize_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            if let Some(integer) = number.as_f64().and_then(exact_integer) {
                *number = Number::from(integer);
            }
        }
        Value::Array(values) => values.iter_mut().for_each(normalize_numbers),
        Value::Object(map) => map.values_mut().for_each(normalize_numbers),
        _ => {}
    }
}

/// A value as Go prints it: `map[a:1 b:[x y]]`.
pub(super) fn go_text(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".into(),
        Value::String(text) => text.into(),
        Value::Number(number) if !number.is_i64() => format_float(number.as_f64().unwrap_or_default()),
        Value::Array(values) => format!("[{}]", values.iter().map(go_text).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => {
            let members = map.iter().map(|(name, value)| format!("{name}:{}", go_text(value)));
            format!("map[{}]", members.collect::<Vec<_>>().join(" "))
        }
        value => value.to_string(),
    }
}
