//! Conversions from Rust's types, and from and to the plain values of `serde_json`.

use std::borrow::Cow;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Plain;

use crate::{Array, Map, Number, Text, Value};

/// The tree of anything that can be serialized.
///
/// # Errors
/// If JSON cannot express it.
pub fn to_value(source: impl Serialize) -> serde_json::Result<Value> {
    serde_json::to_value(source).map(Value::from)
}

/// Decodes a tree. `T::deserialize(&value)` does the same for a type that borrows.
///
/// # Errors
/// If `T` does not accept it.
pub fn from_value<T: DeserializeOwned>(value: Value) -> serde_json::Result<T> {
    T::deserialize(&value)
}

/// Changes a plain value with a function for trees. Both conversions copy everything.
pub fn change_plain<T>(plain: &mut Plain, change: impl FnOnce(&mut Value) -> T) -> T {
    let mut tree = Value::from(&*plain);
    let result = change(&mut tree);
    *plain = tree.into();
    result
}

macro_rules! conversions {
    ($variant:ident: $($type:ty),+) => {$(
        impl From<$type> for Value {
            #[inline]
            fn from(source: $type) -> Value {
                Value::$variant(source.into())
            }
        }
    )+};
}

conversions!(Bool: bool);
conversions!(Number: i8, i16, i32, i64, isize, u8, u16, u32, u64, usize, Number);
conversions!(String: &str, String, Cow<'_, str>, Text, &Text);
conversions!(Array: Array);
conversions!(Object: Map);

/// JSON has no infinite numbers: they become null.
impl From<f64> for Value {
    fn from(number: f64) -> Value {
        Number::from_f64(number).map_or(Value::Null, Value::Number)
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(source: Option<T>) -> Value {
        source.map_or(Value::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Value {
        items.into_iter().collect()
    }
}

impl<T: Into<Value>, const N: usize> From<[T; N]> for Value {
    fn from(items: [T; N]) -> Value {
        items.into_iter().collect()
    }
}

impl<T: Clone + Into<Value>> From<&[T]> for Value {
    fn from(items: &[T]) -> Value {
        items.iter().cloned().collect()
    }
}

impl<T: Into<Value>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Value {
        Value::Array(items.into_iter().map(Into::into).collect())
    }
}

impl<K: Into<Text>, V: Into<Value>> FromIterator<(K, V)> for Value {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(members: I) -> Value {
        Value::Object(members.into_iter().map(|(key, value)| (key, value.into())).collect())
    }
}

impl From<&Plain> for Value {
    fn from(plain: &Plain) -> Value {
        match plain {
            Plain::Null => Value::Null,
            Plain::Bool(value) => Value::Bool(*value),
            Plain::Number(number) => Value::Number(number.clone()),
            Plain::String(text) => text.as_str().into(),
            Plain::Array(items) => items.iter().collect(),
            Plain::Object(members) => Value::Object(members.into()),
        }
    }
}

impl From<Plain> for Value {
    fn from(plain: Plain) -> Value {
        Value::from(&plain)
    }
}

impl From<&serde_json::Map<String, Plain>> for Map {
    fn from(members: &serde_json::Map<String, Plain>) -> Map {
        members.iter().map(|(key, value)| (key, value.into())).collect()
    }
}

impl From<&Value> for Plain {
    fn from(tree: &Value) -> Plain {
        match tree {
            Value::Null => Plain::Null,
            Value::Bool(value) => Plain::Bool(*value),
            Value::Number(number) => Plain::Number(number.clone()),
            Value::String(text) => text.into(),
            Value::Array(items) => items.iter().collect(),
            Value::Object(members) => Plain::Object(members.into()),
        }
    }
}

impl From<Value> for Plain {
    fn from(tree: Value) -> Plain {
        Plain::from(&tree)
    }
}

impl From<&Map> for serde_json::Map<String, Plain> {
    fn from(members: &Map) -> serde_json::Map<String, Plain> {
        members.iter().map(|(key, value)| (key.into(), value.into())).collect()
    }
}

impl From<Map> for Plain {
    fn from(members: Map) -> Plain {
        Value::Object(members).into()
    }
}

impl From<&Text> for Plain {
    fn from(text: &Text) -> Plain {
        text.as_str().into()
    }
}

impl From<Text> for Plain {
    fn from(text: Text) -> Plain {
        Plain::from(&text)
    }
}
