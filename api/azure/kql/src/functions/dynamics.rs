//! Functions on dynamic values: lists and maps, as JSON has them.

use serde_json::{Map, Value as Json};

use super::signature::Returns::Is;
use super::signature::{Function, argument, function, long, text};
use crate::value::{Type, Value, key, members};

/// Longest list that `range()` makes.
const MAX_RANGE: i64 = 1 << 20;
/// Largest value that a call puts together: bytes of text and number of values.
const MAX_VALUE: usize = 1 << 20;
/// Most levels of such a value.
const MAX_DEPTH: usize = 64;

pub const FUNCTIONS: &[Function] = &[
    function("parse_json", 1, 1, Is(Type::Dynamic), parse_json),
    function("todynamic", 1, 1, Is(Type::Dynamic), parse_json),
    function("toobject", 1, 1, Is(Type::Dynamic), parse_json),
    function("extractjson", 2, 3, Is(Type::String), |a| extract_json(&text(a, 0), &a[1])),
    function("extract_json", 2, 3, Is(Type::String), |a| extract_json(&text(a, 0), &a[1])),
    function("array_length", 1, 1, Is(Type::Long), |a| match &a[0] {
        Value::Dynamic(json) => json.as_array().map_or(Value::Null, |items| Value::Long(items.len() as i64)),
        _ => Value::Null,
    }),
    function("bag_keys", 1, 1, Is(Type::Dynamic), |a| match a[0].json().and_then(Json::as_object) {
        Some(fields) => Value::dynamic(fields.keys().cloned().collect()),
        None => Value::Null,
    }),
    function("bag_has_key", 2, 2, Is(Type::Bool), |a| match &a[0] {
        Value::Dynamic(json) => Value::Bool(json.get(&*text(a, 1)).is_some()),
        _ => Value::Bool(false),
    }),
    function("bag_merge", 2, 64, Is(Type::Dynamic), |a| {
        let mut merged = Map::new();
        for json in a.iter().rev().filter_map(Value::json) {
            merged.extend(json.as_object().cloned().unwrap_or_default());
        }
        Value::dynamic(merged.into())
    }),
    function("pack", 2, 64, Is(Type::Dynamic), pack),
    function("bag_pack", 2, 64, Is(Type::Dynamic), pack),
    function("pack_array", 1, 64, Is(Type::Dynamic), |a| limited(a.iter().map(Value::to_json).collect())),
    function("array_concat", 1, 64, Is(Type::Dynamic), |a| {
        limited(a.iter().flat_map(|list| members(list.clone())).map(|item| item.to_json()).collect())
    }),
    function("array_index_of", 2, 2, Is(Type::Long), |a| {
        let wanted = key(&a[1], false);
        let at = members(a[0].clone()).iter().position(|item| key(item, false) == wanted);
        Value::Long(at.map_or(-1, |at| at as i64))
    }),
    function("array_slice", 3, 3, Is(Type::Dynamic), |a| {
        let items = members(a[0].clone());
        let place = |at: usize| {
            let at = long(a, at).unwrap_or_default();
            usize::try_from(if at < 0 { at + items.len() as i64 } else { at }).unwrap_or_default()
        };
        let count = (place(2) + 1).saturating_sub(place(1));
        Value::dynamic(items.iter().skip(place(1)).take(count).map(Value::to_json).collect())
    }),
    function("set_has_element", 2, 2, Is(Type::Bool), |a| {
        let wanted = key(&a[1], false);
        Value::Bool(members(a[0].clone()).iter().any(|item| key(item, false) == wanted))
    }),
    function("range", 2, 3, Is(Type::Dynamic), range),
    function("gettype", 1, 1, Is(Type::String), |a| Value::text(type_name(&a[0]))),
];

/// A value made of others, null if it is too large or too deep: what is put together again and again grows fast.
fn limited(json: Json) -> Value {
    /// The number of values and bytes of text, `None` beyond the limits.
    fn size(json: &Json, depth: usize) -> Option<usize> {
        let parts = |mut parts: &mut dyn Iterator<Item = &Json>| {
            let add = |sum, part: &Json| Some(sum + size(part, depth + 1)?).filter(|sum| *sum <= MAX_VALUE);
            Iterator::try_fold(&mut parts, 1, add)
        };
        match json {
            _ if depth > MAX_DEPTH => None,
            Json::Array(items) => parts(&mut items.iter()),
            Json::Object(fields) => parts(&mut fields.values()),
            Json::String(text) => Some(1 + text.len()),
            _ => Some(1),
        }
    }
    if size(&json, 0).is_some_and(|size| size <= MAX_VALUE) { Value::dynamic(json) } else { Value::Null }
}

/// JSON text as a dynamic value. What is no JSON stays a text, as in Kusto.
fn parse_json(arguments: &[Value]) -> Value {
    let parsed = |text: &str| Value::dynamic(serde_json::from_str::<Json>(text).unwrap_or_else(|_| text.into()));
    match &arguments[0] {
        Value::Text(text) if text.is_empty() => Value::Null,
        Value::Text(text) => parsed(text),
        // A text inside a dynamic column, such as a JSON log line.
        Value::Dynamic(json) => json.as_str().map_or_else(|| arguments[0].clone(), parsed),
        value => value.clone(),
    }
}

/// `$.a.b[0]['c']`.
fn extract_json(path: &str, json: &Value) -> Value {
    let parsed = parse_json(std::slice::from_ref(json));
    let Some(mut inner) = parsed.json() else { return Value::Null };
    for step in path.trim_start_matches('$').split(['.', '[', ']']).filter(|step| !step.is_empty()) {
        let step = step.trim_matches(['\'', '"']);
        let found = match inner {
            Json::Array(items) => step.parse::<usize>().ok().and_then(|at| items.get(at)),
            inner => inner.get(step),
        };
        let Some(found) = found else { return Value::Null };
        inner = found;
    }
    Value::text(Value::dynamic(inner.clone()).to_text())
}

fn pack(arguments: &[Value]) -> Value {
    let pairs = arguments.chunks(2).map(|pair| (pair[0].to_text().into_owned(), argument(pair, 1).to_json()));
    limited(pairs.collect::<Map<_, _>>().into())
}

fn range(arguments: &[Value]) -> Value {
    let (Some(from), Some(to)) = (long(arguments, 0), long(arguments, 1)) else { return Value::Null };
    let step = long(arguments, 2).unwrap_or(1);
    if step <= 0 || to.saturating_sub(from) / step >= MAX_RANGE {
        return Value::Null;
    }
    let items = (0..).map_while(|count| from.checked_add(step.checked_mul(count)?).filter(|at| *at <= to));
    Value::dynamic(items.collect())
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Long(_) => "long",
        Value::Real(_) => "real",
        Value::Text(_) => "string",
        Value::Time(_) => "datetime",
        Value::Span(_) => "timespan",
        Value::Dynamic(json) => match &**json {
            Json::Array(_) => "array",
            Json::Object(_) => "dictionary",
            Json::String(_) => "string",
            _ => "dynamic",
        },
    }
}
