//! The signature of a scalar function, and access to its arguments.

use crate::value::{Type, Value};

/// Type of a result.
#[derive(Clone, Copy)]
pub enum Returns {
    Is(Type),
    /// That of an argument.
    Same(usize),
}

pub struct Function {
    pub name: &'static str,
    pub least: usize,
    pub most: usize,
    pub returns: Returns,
    pub run: fn(&[Value]) -> Value,
}

/// Makes one row of a table of functions.
pub const fn function(
    name: &'static str,
    least: usize,
    most: usize,
    returns: Returns,
    run: fn(&[Value]) -> Value,
) -> Function {
    Function { name, least, most, returns, run }
}

/// An argument, null where it is missing.
pub fn argument(arguments: &[Value], at: usize) -> &Value {
    arguments.get(at).unwrap_or(&Value::Null)
}

/// A text argument.
pub fn text(arguments: &[Value], at: usize) -> std::borrow::Cow<'_, str> {
    argument(arguments, at).to_text()
}

/// A whole number argument.
pub fn long(arguments: &[Value], at: usize) -> Option<i64> {
    arguments.get(at).and_then(Value::to_long)
}
