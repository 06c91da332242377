//! Literals with a type: `datetime(2026-03-01)`, `dynamic([1])`, `long(null)`.

use crate::datetime::{parse_datetime, parse_timespan};
use crate::value::{Type, Value};

/// Whether `name(` begins such a literal.
pub fn is_typed(name: &str) -> bool {
    name != "string" && Type::parse(name).is_some()
}

/// The value of `name(text)`.
///
/// # Errors
/// If the text is no value of that type.
pub fn parse(name: &str, text: &str) -> Result<Value, String> {
    let kind = Type::parse(name).unwrap_or(Type::Dynamic);
    let text = text.trim();
    if text == "null" {
        return Ok(Value::Null);
    }
    if kind == Type::Dynamic {
        let json = serde_json::from_str(text).map_err(|error| format!("dynamic({text}) is not JSON: {error}"))?;
        return Ok(Value::dynamic(json));
    }
    let bare = text.trim_matches(['"', '\'']);
    let value = match kind {
        Type::Bool => bare.to_ascii_lowercase().parse().ok().map(Value::Bool),
        Type::Int | Type::Long => bare.parse().ok().map(Value::Long),
        Type::Real => bare.parse().ok().map(Value::Real),
        Type::DateTime => parse_datetime(bare).map(Value::Time),
        Type::TimeSpan => parse_timespan(bare).map(Value::Span),
        _ => Some(Value::text(bare)),
    };
    value.ok_or_else(|| {
        let is_name = bare.starts_with(|letter: char| letter.is_ascii_alphabetic());
        let hint = if is_name { format!("; to convert a value, write to{name}({bare})") } else { String::new() };
        format!("{name}({text}) is not a {} literal{hint}", kind.name())
    })
}
