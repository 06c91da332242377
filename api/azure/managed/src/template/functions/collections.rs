//! Functions of arrays and objects, and those that also take a string.

use std::collections::HashSet;

use serde_json::{Map, Value, json};

use super::call::{Call, index, to_text};
use crate::template::fault::{Outcome, property};

/// Most items of `range`, as in Azure.
const MAX_RANGE: i64 = 10_000;

pub fn call(call: &Call<'_>) -> Outcome<Option<Value>> {
    use Value::{Array, Null, Object, String as Text};
    let all = call.arguments;
    let count = |at: usize| call.int(at).map(|count| usize::try_from(count).unwrap_or(0));
    Ok(Some(match (call.name, all) {
        ("array", [Array(_)]) => all[0].clone(),
        ("array", [_]) | ("createarray", _) => all.into(),
        ("createobject", _) => {
            (0..all.len()).step_by(2).map(|at| Ok((call.text(at)?, call.any(at + 1)?.clone()))).collect::<Outcome>()?
        }
        ("concat", [Array(_), ..]) => lists(call)?.into_iter().flatten().cloned().collect(),
        ("concat", [_, ..]) if !all.iter().any(|one| one.is_array() || one.is_object()) => {
            all.iter().map(to_text).collect::<String>().into()
        }
        ("coalesce", [_, ..]) => all.iter().find(|value| !value.is_null()).cloned().unwrap_or_default(),
        ("contains", [Array(items), item]) => items.contains(item).into(),
        ("contains", [Object(_), key]) => property(&all[0], &to_text(key)).is_some().into(),
        ("contains", [Text(text), part]) => text.contains(&to_text(part)).into(),
        ("empty", [value]) => (length(call, value)? == 0).into(),
        ("length", [value]) => length(call, value)?.into(),
        ("first", [Array(items)]) => items.first().cloned().unwrap_or_default(),
        ("last", [Array(items)]) => items.last().cloned().unwrap_or_default(),
        ("first", [Text(text)]) => text.chars().take(1).collect::<String>().into(),
        ("last", [Text(text)]) => text.chars().rev().take(1).collect::<String>().into(),
        ("take", [Array(items), _]) => items.iter().take(count(1)?).cloned().collect(),
        ("skip", [Array(items), _]) => items.iter().skip(count(1)?).cloned().collect(),
        ("take", [Text(text), _]) => text.chars().take(count(1)?).collect::<String>().into(),
        ("skip", [Text(text), _]) => text.chars().skip(count(1)?).collect::<String>().into(),
        ("indexof", [Array(items), item]) => items.iter().position(|one| one == item).map_or(json!(-1), Value::from),
        ("lastindexof", [Array(items), item]) => {
            items.iter().rposition(|one| one == item).map_or(json!(-1), Value::from)
        }
        ("flatten", [Array(items)]) => {
            lists(&Call { arguments: items, ..*call })?.into_iter().flatten().cloned().collect()
        }
        ("items", [Object(fields)]) => {
            let mut items: Vec<(&String, &Value)> = fields.iter().collect();
            items.sort_by_cached_key(|(key, _)| key.to_lowercase());
            items.into_iter().map(|(key, value)| json!({"key": key, "value": value})).collect()
        }
        ("objectkeys", [Object(fields)]) => fields.keys().cloned().collect(),
        ("range", [_, _]) => {
            let first = call.int(0)?;
            let count = call.int(1)?;
            match first.checked_add(count).filter(|_| (0..=MAX_RANGE).contains(&count)) {
                Some(end) => (first..end).collect(),
                None => return call.wrong(&format!("a count from 0 to {MAX_RANGE}")),
            }
        }
        ("union", [Array(_), _, ..]) => distinct(lists(call)?.into_iter().flatten()),
        ("union", [Object(_) | Null, _, ..]) => {
            let mut merged = Map::new();
            for at in (0..all.len()).filter(|at| !all[*at].is_null()) {
                merge(&mut merged, call.object(at)?);
            }
            merged.into()
        }
        ("shallowmerge", [Array(items)]) => {
            let inner = Call { arguments: items, ..*call };
            let objects = (0..items.len()).map(|at| inner.object(at)).collect::<Outcome<Vec<_>>>()?;
            objects.into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())).collect()
        }
        ("intersection", [Array(items), _, ..]) => {
            let sets: Vec<HashSet<&Value>> = lists(call)?.into_iter().map(HashSet::from_iter).collect();
            distinct(items.iter().filter(|item| sets.iter().all(|set| set.contains(item))))
        }
        ("intersection", [Object(fields), _, ..]) => {
            let common = fields.iter().filter(|(key, value)| all.iter().all(|other| other.get(key) == Some(value)));
            common.map(|(key, value)| (key.clone(), value.clone())).collect()
        }
        ("tryget", [value, first, rest @ ..]) => match index(value, first, false) {
            Ok(found) if !found.is_null() => {
                rest.iter().try_fold(found, |value, key| index(value, key, false))?.clone()
            }
            _ => Null,
        },
        ("indexfromend" | "tryindexfromend", [Array(items), _]) => {
            match items.len().checked_sub(count(1)?).and_then(|at| items.get(at)) {
                Some(item) => item.clone(),
                None if call.name == "tryindexfromend" => Null,
                None => return call.wrong("an index within the array"),
            }
        }
        _ => return Ok(None),
    }))
}

fn lists<'a>(call: &Call<'a>) -> Outcome<Vec<&'a Vec<Value>>> {
    (0..call.arguments.len()).map(|at| call.list(at)).collect()
}

fn length(call: &Call<'_>, value: &Value) -> Outcome<usize> {
    match value {
        Value::Null => Ok(0),
        Value::String(text) => Ok(text.encode_utf16().count()),
        Value::Array(items) => Ok(items.len()),
        Value::Object(fields) => Ok(fields.len()),
        _ => call.wrong("an array, an object or a string"),
    }
}

fn distinct<'a>(items: impl Iterator<Item = &'a Value>) -> Value {
    let mut seen = HashSet::new();
    items.filter(|item| seen.insert(*item)).cloned().collect()
}

/// Objects are merged at every depth; all other values are replaced.
fn merge(target: &mut Map<String, Value>, more: &Map<String, Value>) {
    for (key, value) in more {
        match (target.get_mut(key), value) {
            (Some(Value::Object(known)), Value::Object(new)) => merge(known, new),
            _ => drop(target.insert(key.clone(), value.clone())),
        }
    }
}
