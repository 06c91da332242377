//! How deep objects are nested.

pub use kelson_kinds::nesting::{MAX_PARSED, MAX_STORED, shortened};
use serde_json::Value;

/// The levels of objects and lists in a value; 0 for a scalar.
pub fn depth(value: &Value) -> usize {
    measure(value, &mut 0)
}

/// [`depth`] that adds the number of values to `count`.
pub fn measure(value: &Value, count: &mut usize) -> usize {
    kelson_kinds::nesting::measure(&value.into(), count)
}
