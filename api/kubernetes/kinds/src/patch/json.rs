//! JSON patch, RFC 6902, with the error texts that Kubernetes' users know.

use std::collections::BTreeSet;

use kelson_tree::Value;

use super::{MAX_JSON_COPY_BYTES, MAX_JSON_OPERATIONS};
use crate::nesting::{self, MAX_PARSED};

/// Values that the operations of one patch may visit. Each operation can move most of the object.
const MAX_WORK: usize = 20_000_000;
/// Elements of a list that are shifted in the time of one visit.
const SHIFTS_PER_VISIT: usize = 16;

/// Why a JSON patch was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JsonPatchError {
    /// The patch is not a list of operations.
    #[error("{0}")]
    Malformed(String),
    #[error("The allowed maximum operations in a JSON patch is {max}, got {0}", max = MAX_JSON_OPERATIONS)]
    TooManyOperations(usize),
    /// A `test` operation found another value.
    #[error("testing value {path} failed: test failed")]
    TestFailed { path: String },
    /// Only Kelson has this limit.
    #[error("the patched object is nested more than {max} levels deep", max = MAX_PARSED)]
    TooDeep,
    /// Only Kelson has this limit.
    #[error("the patch moves too many values: split it")]
    TooMuchWork,
    /// An operation does not fit the object.
    #[error("{0}")]
    NotApplicable(String),
}

impl From<String> for JsonPatchError {
    fn from(message: String) -> JsonPatchError {
        JsonPatchError::NotApplicable(message)
    }
}

/// What the operations so far have used.
#[derive(Default)]
struct Usage {
    /// Bytes of JSON.
    copied: usize,
    work: usize,
}

impl Usage {
    /// Checks the depth of a value at a path, before it is put there.
    fn place(&mut self, path: &str, value: &Value) -> Result<(), JsonPatchError> {
        if path.matches('/').count() + nesting::measure(value, &mut self.work) > MAX_PARSED {
            return Err(JsonPatchError::TooDeep);
        }
        Ok(())
    }

    /// Counts the insertion into a container, or the removal from it.
    fn shift(&mut self, container: &Value, key: &str) {
        if let (Value::Array(items), Ok(at)) = (container, key.parse::<i64>()) {
            let behind = usize::try_from(at).map_or(items.len(), |at| items.len().saturating_sub(at));
            self.work += behind / SHIFTS_PER_VISIT;
        }
    }
}

/// The paths at which a patch has written `null`. Kubernetes takes such a value as different from any other `null` when
/// it tests a container.
#[derive(Default)]
struct WrittenNulls(BTreeSet<String>);

impl WrittenNulls {
    fn below(&self, path: &str) -> impl Iterator<Item = &String> {
        // `0` follows the slash in ASCII.
        self.0.range(format!("{path}/")..format!("{path}0"))
    }

    /// Notes an operation that writes or removes the value at a path.
    fn overwrite(&mut self, path: &str, with_null: bool) {
        let replaced: Vec<String> = self.below(path).cloned().collect();
        for path in replaced.iter().map(String::as_str).chain([path]) {
            self.0.remove(path);
        }
        self.0.extend(with_null.then(|| path.to_owned()));
    }
}

/// Applies a JSON patch, all of it or nothing.
///
/// # Errors
/// If the patch is malformed, has too many operations or does not apply.
pub fn apply_json(mut object: Value, patch: Value) -> Result<Value, JsonPatchError> {
    let Value::Array(operations) = patch else {
        let found = if patch.is_object() { "object" } else { "value" };
        let text = format!("json: cannot unmarshal {found} into Go value of type jsonpatch.Patch");
        return Err(JsonPatchError::Malformed(text));
    };
    if operations.len() > MAX_JSON_OPERATIONS {
        return Err(JsonPatchError::TooManyOperations(operations.len()));
    }
    let mut usage = Usage::default();
    let mut nulls = WrittenNulls::default();
    for operation in operations {
        let Value::Object(operation) = operation else {
            let text = "json: cannot unmarshal value into Go value of type jsonpatch.Operation";
            return Err(JsonPatchError::Malformed(text.to_owned()));
        };
        let text = |name: &str| operation.get(name).and_then(Value::as_str);
        let value = || operation.get("value").cloned().unwrap_or(Value::Null);
        let kind = text("op").unwrap_or("unknown");
        let target = || path(text("path"), kind);
        match kind {
            "add" => add(&mut object, target()?, value(), &mut usage)?,
            "remove" => remove(&mut object, target()?, &mut usage)?,
            "replace" => replace(&mut object, target()?, value(), &mut usage)?,
            "test" => test(&mut object, target()?, operation.get("value"))?,
            "move" | "copy" => transfer(&mut object, kind, text("from"), text("path"), &mut usage)?,
            _ => return Err(JsonPatchError::NotApplicable(format!("Unexpected kind: {kind}"))),
        }
        let path = target()?;
        if kind != "test" {
            nulls.overwrite(path, matches!(kind, "add" | "replace") && operation.get("value") == Some(&Value::Null));
        } else if nulls.below(path).next().is_some_and(|null| object.pointer(null) == Some(&Value::Null)) {
            return Err(JsonPatchError::TestFailed { path: path.to_owned() });
        }
        if usage.work > MAX_WORK {
            return Err(JsonPatchError::TooMuchWork);
        }
    }
    Ok(object)
}

const MISSING: &str = "missing value";
const BAD_INDEX: &str = "invalid index referenced";

fn path<'a>(path: Option<&'a str>, kind: &str) -> Result<&'a str, String> {
    path.ok_or_else(|| match kind {
        "add" | "remove" => format!("{kind} operation failed to decode path: {MISSING}"),
        _ => format!("{kind} operation failed to decode path: operation missing path field: {MISSING}"),
    })
}

fn unescape(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

/// The container that the path's last token is in, and that token. As in Kubernetes, text before the first slash is
/// ignored.
fn locate<'a>(object: &'a mut Value, path: &str) -> Option<(&'a mut Value, String)> {
    let mut tokens = path.split_once('/')?.1.split('/');
    let last = unescape(tokens.next_back()?);
    let mut at = object;
    for token in tokens {
        let token = unescape(token);
        at = match at {
            Value::Object(map) => map.get_mut(&token)?,
            Value::Array(items) => {
                let index = index(&token, items.len()).ok()?;
                items.get_mut(index)?
            }
            _ => return None,
        };
    }
    (at.is_object() || at.is_array()).then_some((at, last))
}

/// An index into a list of that length; negative ones count from the end.
fn index(token: &str, length: usize) -> Result<usize, String> {
    let number: i64 = token.parse().map_err(|_| format!("strconv.Atoi: parsing {token:?}: invalid syntax"))?;
    let found = if number < 0 { number + i64::try_from(length).unwrap_or(i64::MAX) } else { number };
    usize::try_from(found)
        .ok()
        .filter(|index| *index < length)
        .ok_or_else(|| format!("Unable to access invalid index: {number}: {BAD_INDEX}"))
}

fn add(object: &mut Value, path: &str, value: Value, usage: &mut Usage) -> Result<(), JsonPatchError> {
    let Some((container, key)) = locate(object, path) else {
        return Err(format!("add operation does not apply: doc is missing path: \"{path}\": {MISSING}").into());
    };
    usage.place(path, &value)?;
    usage.shift(container, &key);
    insert(container, key, value).map_err(|error| format!("error in add for path: '{path}': {error}").into())
}

fn insert(container: &mut Value, key: String, value: Value) -> Result<(), String> {
    match container {
        Value::Object(map) => {
            map.insert(key.into(), value);
        }
        Value::Array(items) if key == "-" => items.push(value),
        Value::Array(items) => {
            if key.parse::<i64>().is_err() {
                return Err(format!(
                    "value was not a proper array index: '{key}': strconv.Atoi: parsing {key:?}: invalid syntax"
                ));
            }
            let at = index(&key, items.len() + 1)?;
            items.insert(at, value);
        }
        _ => {}
    }
    Ok(())
}

fn take(container: &mut Value, key: &str) -> Result<Value, String> {
    match container {
        Value::Object(map) => {
            map.remove(key).ok_or_else(|| format!("Unable to remove nonexistent key: {key}: {MISSING}"))
        }
        Value::Array(items) => index(key, items.len()).map(|at| items.remove(at)),
        _ => Ok(Value::Null),
    }
}

fn get<'a>(container: &'a Value, key: &str) -> Result<Option<&'a Value>, String> {
    match container {
        Value::Object(map) => Ok(map.get(key)),
        Value::Array(items) => Ok(items.get(index(key, items.len())?)),
        _ => Ok(None),
    }
}

fn remove(object: &mut Value, path: &str, usage: &mut Usage) -> Result<(), JsonPatchError> {
    let Some((container, key)) = locate(object, path) else {
        return Err(format!("remove operation does not apply: doc is missing path: \"{path}\": {MISSING}").into());
    };
    usage.shift(container, &key);
    take(container, &key).map(drop).map_err(|error| format!("error in remove for path: '{path}': {error}").into())
}

fn replace(object: &mut Value, path: &str, value: Value, usage: &mut Usage) -> Result<(), JsonPatchError> {
    usage.place(path, &value)?;
    if path.is_empty() {
        if !value.is_object() && !value.is_array() {
            return Err("replace operation value must be object or array".to_owned().into());
        }
        *object = value;
        return Ok(());
    }
    let Some((container, key)) = locate(object, path) else {
        return Err(format!("replace operation does not apply: doc is missing path: {path}: {MISSING}").into());
    };
    let slot = match container {
        // Unlike RFC 6902, Kubernetes does not require the member to exist.
        Value::Object(map) => Some(map.entry(key).or_insert(Value::Null)),
        Value::Array(items) => index(&key, items.len()).ok().and_then(|at| items.get_mut(at)),
        _ => None,
    };
    let slot =
        slot.ok_or_else(|| format!("replace operation does not apply: doc is missing key: {path}: {MISSING}"))?;
    *slot = value;
    Ok(())
}

fn test(object: &mut Value, path: &str, value: Option<&Value>) -> Result<(), JsonPatchError> {
    let wanted = value.unwrap_or(&Value::Null);
    let failed = || Err(JsonPatchError::TestFailed { path: path.to_owned() });
    if path.is_empty() {
        return if *object == *wanted { Ok(()) } else { failed() };
    }
    let Some((container, key)) = locate(object, path) else {
        return Err(format!("test operation does not apply: is missing path: {path}: {MISSING}").into());
    };
    let found = get(container, &key).map_err(|error| format!("error in test for path: '{path}': {error}"))?;
    if found.unwrap_or(&Value::Null) == wanted { Ok(()) } else { failed() }
}

/// `move` and `copy`.
fn transfer(
    object: &mut Value,
    kind: &str,
    from: Option<&str>,
    to: Option<&str>,
    usage: &mut Usage,
) -> Result<(), JsonPatchError> {
    let from = from
        .ok_or_else(|| format!("{kind} operation failed to decode from: operation, missing from field: {MISSING}"))?;
    let Some((container, key)) = locate(object, from) else {
        return Err(format!("{kind} operation does not apply: doc is missing from path: {from}: {MISSING}").into());
    };
    let value = if kind == "move" {
        usage.shift(container, &key);
        take(container, &key).map_err(|error| format!("error in move for path: '{key}': {error}"))?
    } else {
        let value = get(container, &key).map_err(|error| format!("error in copy for from: '{from}': {error}"))?;
        let value = value.cloned().unwrap_or(Value::Null);
        usage.copied += value.to_string().len();
        let copied = usage.copied;
        if copied > MAX_JSON_COPY_BYTES {
            return Err(format!(
                "Unable to complete the copy, the accumulated size increase of copy is {copied}, exceeding the limit {MAX_JSON_COPY_BYTES}"
            ).into());
        }
        value
    };
    let to = path(to, kind)?;
    let Some((container, key)) = locate(object, to) else {
        return Err(format!("{kind} operation does not apply: doc is missing destination path: {to}: {MISSING}").into());
    };
    usage.place(to, &value)?;
    usage.shift(container, &key);
    insert(container, key, value).map_err(|error| match kind {
        "move" => format!("error in move for path: '{to}': {error}").into(),
        _ => format!("error while adding value during copy: {error}").into(),
    })
}
