//! Functions on texts.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value as Json;

use super::signature::Returns::Is;
use super::signature::{Function, argument, function, long, text};
use crate::value::{Type, Value};

/// Longest text that one call makes, in bytes. A longer one is null.
const MAX_TEXT: usize = 1 << 20;

pub const FUNCTIONS: &[Function] = &[
    function("tostring", 1, 1, Is(Type::String), |a| Value::text(text(a, 0))),
    function("strcat", 1, 64, Is(Type::String), |a| join("", a)),
    function("strcat_delim", 2, 64, Is(Type::String), |a| join(&text(a, 0), &a[1..])),
    function("strcat_array", 2, 2, Is(Type::String), |a| join(&text(a, 1), &crate::value::members(a[0].clone()))),
    function("strlen", 1, 1, Is(Type::Long), |a| Value::Long(text(a, 0).chars().count() as i64)),
    function("tolower", 1, 1, Is(Type::String), |a| Value::text(text(a, 0).to_lowercase())),
    function("toupper", 1, 1, Is(Type::String), |a| Value::text(text(a, 0).to_uppercase())),
    function("isempty", 1, 1, Is(Type::Bool), |a| Value::Bool(a[0].is_empty())),
    function("isnotempty", 1, 1, Is(Type::Bool), |a| Value::Bool(!a[0].is_empty())),
    function("substring", 2, 3, Is(Type::String), substring),
    function("split", 2, 3, Is(Type::Dynamic), split),
    function("indexof", 2, 4, Is(Type::Long), index_of),
    function("countof", 2, 2, Is(Type::Long), |a| match &*text(a, 1) {
        "" => Value::Long(0),
        part => Value::Long(text(a, 0).matches(part).count() as i64),
    }),
    function("replace_string", 3, 3, Is(Type::String), |a| replace(&text(a, 0), &text(a, 1), &text(a, 2))),
    function("reverse", 1, 1, Is(Type::String), |a| Value::text(text(a, 0).chars().rev().collect::<String>())),
    function("strrep", 2, 3, Is(Type::String), repeat),
    function("trim_spaces", 1, 1, Is(Type::String), |a| Value::text(text(a, 0).trim())),
    function("base64_decode_tostring", 1, 1, Is(Type::String), |a| {
        let decoded = BASE64_STANDARD.decode(text(a, 0).as_bytes()).ok();
        decoded.and_then(|bytes| String::from_utf8(bytes).ok()).map_or(Value::Null, Value::text)
    }),
    function("base64_encode_tostring", 1, 1, Is(Type::String), |a| {
        Value::text(BASE64_STANDARD.encode(text(a, 0).as_bytes()))
    }),
    function("toguid", 1, 1, Is(Type::Guid), |a| Value::text(text(a, 0))),
    function("strcmp", 2, 2, Is(Type::Long), |a| Value::Long(text(a, 0).cmp(&text(a, 1)) as i64)),
];

fn join(separator: &str, parts: &[Value]) -> Value {
    let parts: Vec<_> = parts.iter().map(Value::to_text).collect();
    let length: usize = parts.iter().map(|part| part.len() + separator.len()).sum();
    if length > MAX_TEXT { Value::Null } else { Value::text(parts.join(separator)) }
}

/// Part of a text by letters; a negative start counts from the end.
fn substring(arguments: &[Value]) -> Value {
    let text = text(arguments, 0);
    let start = long(arguments, 1).unwrap_or_default();
    let start = if start < 0 { start + text.chars().count() as i64 } else { start };
    let length = long(arguments, 2).unwrap_or(i64::MAX);
    let size = |number: i64| usize::try_from(number.max(0)).unwrap_or(usize::MAX);
    Value::text(text.chars().skip(size(start)).take(size(length)).collect::<String>())
}

/// All parts as a list; with an index, a list with that part alone.
fn split(arguments: &[Value]) -> Value {
    let (text, separator) = (text(arguments, 0), text(arguments, 1));
    let parts: Vec<&str> = if separator.is_empty() { vec![&text] } else { text.split(&*separator).collect() };
    let parts = match long(arguments, 2) {
        Some(at) => usize::try_from(at).ok().and_then(|at| parts.get(at)).into_iter().copied().collect(),
        None => parts,
    };
    Value::dynamic(Json::from(parts))
}

/// Position by letters, -1 if there is none.
fn index_of(arguments: &[Value]) -> Value {
    let (text, part) = (text(arguments, 0), text(arguments, 1));
    let start = usize::try_from(long(arguments, 2).unwrap_or_default()).unwrap_or_default();
    let Some((skipped, _)) = text.char_indices().chain([(text.len(), ' ')]).nth(start) else { return Value::Long(-1) };
    let found = text[skipped..].find(&*part);
    Value::Long(found.map_or(-1, |at| text[..skipped + at].chars().count() as i64))
}

fn replace(text: &str, part: &str, by: &str) -> Value {
    let grown = text.matches(part).count().saturating_mul(by.len()).saturating_add(text.len());
    if part.is_empty() || grown > MAX_TEXT { Value::text(text) } else { Value::text(text.replace(part, by)) }
}

fn repeat(arguments: &[Value]) -> Value {
    let times = usize::try_from(long(arguments, 1).unwrap_or_default()).unwrap_or_default();
    let part = format!("{}{}", text(arguments, 0), argument(arguments, 2).to_text());
    let length = part.len().saturating_mul(times);
    if length > MAX_TEXT {
        return Value::Null;
    }
    Value::text(part.repeat(times).strip_suffix(&*text(arguments, 2)).unwrap_or_default())
}
