//! Functions on numbers, and conversions to them.

use super::signature::Returns::{Is, Same};
use super::signature::{Function, function, long};
use crate::value::{Type, Value, truncate};

const UNITS: [&str; 7] = ["Bytes", "KB", "MB", "GB", "TB", "PB", "EB"];

pub const FUNCTIONS: &[Function] = &[
    function("toint", 1, 1, Is(Type::Int), to_int),
    function("tolong", 1, 1, Is(Type::Long), |a| a[0].to_long().map_or(Value::Null, Value::Long)),
    function("todouble", 1, 1, Is(Type::Real), to_real),
    function("toreal", 1, 1, Is(Type::Real), to_real),
    function("todecimal", 1, 1, Is(Type::Real), to_real),
    function("tobool", 1, 1, Is(Type::Bool), to_bool),
    function("toboolean", 1, 1, Is(Type::Bool), to_bool),
    function("not", 1, 1, Is(Type::Bool), |a| match &a[0] {
        Value::Null => Value::Null,
        value => Value::Bool(!value.is_true()),
    }),
    function("isnull", 1, 1, Is(Type::Bool), |a| Value::Bool(matches!(a[0], Value::Null))),
    function("isnotnull", 1, 1, Is(Type::Bool), |a| Value::Bool(!matches!(a[0], Value::Null))),
    function("isnan", 1, 1, Is(Type::Bool), |_| Value::Bool(false)),
    function("isfinite", 1, 1, Is(Type::Bool), |a| Value::Bool(a[0].to_real().is_some())),
    function("bin", 2, 2, Same(0), bin),
    function("floor", 1, 2, Same(0), |a| if a.len() == 2 { bin(a) } else { real(a, f64::floor) }),
    function("ceiling", 1, 1, Is(Type::Real), |a| real(a, f64::ceil)),
    function("round", 1, 2, Is(Type::Real), round),
    function("abs", 1, 1, Same(0), |a| match &a[0] {
        Value::Long(number) => number.checked_abs().map_or(Value::Null, Value::Long),
        Value::Span(span) => Value::Span(span.saturating_abs()),
        _ => real(a, f64::abs),
    }),
    function("sqrt", 1, 1, Is(Type::Real), |a| real(a, f64::sqrt)),
    function("exp", 1, 1, Is(Type::Real), |a| real(a, f64::exp)),
    function("log", 1, 1, Is(Type::Real), |a| real(a, f64::ln)),
    function("log2", 1, 1, Is(Type::Real), |a| real(a, f64::log2)),
    function("log10", 1, 1, Is(Type::Real), |a| real(a, f64::log10)),
    function("pow", 2, 2, Is(Type::Real), |a| match (a[0].to_real(), a[1].to_real()) {
        (Some(base), Some(exponent)) => Value::real(base.powf(exponent)),
        _ => Value::Null,
    }),
    function("sign", 1, 1, Is(Type::Long), |a| match a[0].to_real() {
        Some(number) => Value::Long(i64::from(number > 0.0) - i64::from(number < 0.0)),
        None => Value::Null,
    }),
    function("min_of", 2, 64, Same(0), |a| {
        present(a).min_by(|one, other| one.compare(other)).cloned().unwrap_or_default()
    }),
    function("max_of", 2, 64, Same(0), |a| {
        present(a).max_by(|one, other| one.compare(other)).cloned().unwrap_or_default()
    }),
    function("coalesce", 2, 64, Same(0), |a| a.iter().find(|value| !value.is_empty()).cloned().unwrap_or_default()),
    function("format_bytes", 1, 3, Is(Type::String), format_bytes),
];

fn present(arguments: &[Value]) -> impl Iterator<Item = &Value> {
    arguments.iter().filter(|value| !matches!(value, Value::Null))
}

fn real(arguments: &[Value], compute: fn(f64) -> f64) -> Value {
    arguments[0].to_real().map_or(Value::Null, |number| Value::real(compute(number)))
}

fn to_real(arguments: &[Value]) -> Value {
    arguments[0].to_real().map_or(Value::Null, Value::Real)
}

fn to_int(arguments: &[Value]) -> Value {
    let whole = arguments[0].to_long().filter(|number| i32::try_from(*number).is_ok());
    whole.map_or(Value::Null, Value::Long)
}

fn to_bool(arguments: &[Value]) -> Value {
    match &*arguments[0].unwrapped() {
        Value::Text(text) => match text.to_ascii_lowercase().as_str() {
            "true" | "1" => Value::Bool(true),
            "false" | "0" => Value::Bool(false),
            _ => Value::Null,
        },
        value => value.to_real().map_or(Value::Null, |number| Value::Bool(number != 0.0)),
    }
}

/// Rounds down to a multiple.
fn bin(arguments: &[Value]) -> Value {
    let step = &arguments[1];
    let whole = |value: i64, step: i64| (step > 0).then(|| value.checked_sub(value.rem_euclid(step)))?;
    match (&*arguments[0].unwrapped(), step) {
        (Value::Time(at), Value::Span(step)) => whole(*at, *step).map_or(Value::Null, Value::Time),
        (Value::Span(span), Value::Span(step)) => whole(*span, *step).map_or(Value::Null, Value::Span),
        (Value::Long(number), Value::Long(step)) => whole(*number, *step).map_or(Value::Null, Value::Long),
        (value, step) => match (value.to_real(), step.to_real()) {
            (Some(number), Some(step)) if step > 0.0 => Value::real((number / step).floor() * step),
            _ => Value::Null,
        },
    }
}

fn round(arguments: &[Value]) -> Value {
    let digits = long(arguments, 1).unwrap_or_default().clamp(-300, 300) as i32;
    let Some(number) = arguments[0].to_real() else { return Value::Null };
    let factor = 10f64.powi(digits);
    let rounded = (number * factor).round() / factor;
    // Very large numbers have no digits to round away.
    Value::real(if rounded.is_finite() { rounded } else { number })
}

/// `1.5 GB`: by 1024, with the given number of digits behind the point, in the given unit or the largest that fits.
fn format_bytes(arguments: &[Value]) -> Value {
    let Some(bytes) = arguments[0].to_real() else { return Value::Null };
    let digits = usize::try_from(long(arguments, 1).unwrap_or_default()).unwrap_or_default().min(15);
    let wanted = arguments.get(2).map(|unit| unit.to_text().into_owned());
    let by_size = (bytes.abs().max(1.0).log2() / 10.0).floor().min(6.0) as usize;
    let power = wanted.and_then(|wanted| UNITS.iter().position(|unit| *unit == wanted)).unwrap_or(by_size);
    let scaled = bytes / 1024f64.powi(power as i32);
    let factor = 10f64.powi(digits as i32);
    let rounded = (scaled * factor).round() / factor;
    let shown =
        truncate(rounded).filter(|whole| *whole as f64 == rounded).map_or(rounded.to_string(), |w| w.to_string());
    Value::text(format!("{shown} {}", UNITS[power]))
}
