//! The arguments of a call, and conversions that several groups of functions share.

use serde_json::Value;

use crate::template::fault::{Outcome, invalid, property};

/// A function's name in lower case, with its evaluated arguments.
pub struct Call<'a> {
    pub name: &'a str,
    pub arguments: &'a [Value],
}

impl<'a> Call<'a> {
    /// The error for arguments that are not what the function needs.
    pub fn wrong<T>(&self, expected: &str) -> Outcome<T> {
        invalid(format!("the function '{}' expects {expected}", self.name))
    }

    fn typed<T>(&self, at: usize, kind: &str, read: impl FnOnce(&'a Value) -> Option<T>) -> Outcome<T> {
        self.arguments.get(at).and_then(read).map_or_else(|| self.wrong(&format!("{kind} as argument {}", at + 1)), Ok)
    }

    pub fn any(&self, at: usize) -> Outcome<&'a Value> {
        self.typed(at, "a value", Some)
    }

    pub fn text(&self, at: usize) -> Outcome<&'a str> {
        self.typed(at, "a string", Value::as_str)
    }

    pub fn optional_text(&self, at: usize) -> Outcome<Option<&'a str>> {
        (at < self.arguments.len()).then(|| self.text(at)).transpose()
    }

    /// All arguments, of which there is at least one.
    pub fn texts(&self) -> Outcome<Vec<&'a str>> {
        (0..self.arguments.len().max(1)).map(|at| self.text(at)).collect()
    }

    pub fn int(&self, at: usize) -> Outcome<i64> {
        self.typed(at, "an integer", Value::as_i64)
    }

    pub fn list(&self, at: usize) -> Outcome<&'a Vec<Value>> {
        self.typed(at, "an array", Value::as_array)
    }

    pub fn object(&self, at: usize) -> Outcome<&'a serde_json::Map<String, Value>> {
        self.typed(at, "an object", Value::as_object)
    }
}

/// Stands in messages for a key or a name that an expression has computed, and that may be a secure value.
pub const COMPUTED: &str = "<computed>";

/// A property of an object, or an item of a list. Only a key that `is_literal` is shown in the error.
pub fn index<'a>(value: &'a Value, key: &Value, is_literal: bool) -> Outcome<&'a Value> {
    let found = match key {
        Value::String(name) => property(value, name),
        _ => key.as_u64().and_then(|at| value.as_array()?.get(usize::try_from(at).ok()?)),
    };
    let key: &dyn std::fmt::Display = if is_literal { key } else { &COMPUTED };
    match (found, value) {
        (Some(found), _) => Ok(found),
        (None, Value::Array(_)) => invalid(format!("the array has no index {key}")),
        (None, _) => invalid(format!("the property {key} does not exist")),
    }
}

/// A value as the text that `string` and `format` make of it.
pub fn to_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        Value::Bool(flag) => if *flag { "True" } else { "False" }.into(),
        _ => value.to_string(),
    }
}
