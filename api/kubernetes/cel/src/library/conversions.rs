//! Conversions between types.

use kelson_common::strconv::parse_bool;

use super::declaration::{Invocation, Library};
use crate::error::{Outcome, fail};
use crate::value::{Value, time};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        type(A) type(A); dyn(A) dyn; bool({bool|string}) bool; bytes({bytes|string}) bytes
        double({double|int|string|uint}) double; duration({duration|string}) duration
        int({int|double|duration|string|timestamp|uint}) int; timestamp({timestamp|int|string}) timestamp
        string({string|bool|bytes|double|duration|int|timestamp|uint|IP|CIDR}) string
        uint({uint|double|int|string}) uint",
    run,
};

/// A double as Go reads it: a number that is too large is an error, and not infinite.
fn parse_double(text: &str) -> Option<f64> {
    let is_word = !text.contains(|next: char| next.is_ascii_digit());
    text.parse().ok().filter(|number: &f64| number.is_finite() || is_word)
}

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let [value] = call.arguments else { return call.mismatch() };
    let signed = |number: Option<i64>| number.map_or_else(|| fail("integer overflow"), |it| Ok(Value::Int(it)));
    let unsigned =
        |number: Option<u64>| number.map_or_else(|| fail("unsigned integer overflow"), |it| Ok(Value::Uint(it)));
    match (call.name, value) {
        ("type", _) => Ok(Value::Type(value.type_name().into())),
        _ if call.name == "dyn" || value.type_name() == call.result.name() => Ok(value.clone()),
        ("string", Value::Bytes(bytes)) => match std::str::from_utf8(bytes) {
            Ok(text) => call.text(text),
            Err(_) => fail("invalid UTF-8 in bytes, cannot convert to string"),
        },
        ("string", _) => call.text(value.to_string()),
        ("double", Value::Int(number)) => Ok(Value::Double(*number as f64)),
        ("double", Value::Uint(number)) => Ok(Value::Double(*number as f64)),
        ("int", Value::Double(number)) => signed((number.abs() < i64::MAX as f64).then_some(*number as i64)),
        ("int", Value::Uint(number)) => signed(i64::try_from(*number).ok()),
        ("int", Value::Duration(nanos)) => Ok(Value::Int(*nanos)),
        ("int", Value::Timestamp(time)) => Ok(Value::Int(time.timestamp())),
        ("uint", Value::Double(number)) => unsigned((0.0..u64::MAX as f64).contains(number).then_some(*number as u64)),
        ("uint", Value::Int(number)) => unsigned(u64::try_from(*number).ok()),
        ("timestamp", Value::Int(seconds)) => time::from_seconds(*seconds).map(Value::Timestamp),
        (_, Value::String(text)) => {
            call.meter.work(text.len())?;
            let parsed = match call.name {
                "bool" => parse_bool(text).map(Value::Bool),
                "bytes" => Some(Value::Bytes(text.as_bytes().into())),
                "double" => parse_double(text).map(Value::Double),
                "duration" => time::parse_duration(text).map(Value::Duration),
                "int" => text.parse().ok().map(Value::Int),
                "uint" => text.parse().ok().filter(|_| !text.starts_with('+')).map(Value::Uint),
                _ => time::parse(text).map(time::in_range).transpose()?.map(Value::Timestamp),
            };
            parsed.map_or_else(|| fail(format!("type conversion error from 'string' to '{}'", call.result)), Ok)
        }
        _ => call.mismatch(),
    }
}
