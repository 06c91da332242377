//! Why an evaluation stops, and the bounds of one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

/// Largest value in bytes: the size of a template in Azure.
pub const MAX_VALUE: usize = 4 << 20;
/// Deepest nesting of a value.
const MAX_DEPTH: usize = 64;
/// Bytes of all values that one deployment computes, nested ones included. It bounds time and memory.
const MAX_WORK: usize = 64 << 20;
/// Bytes that each value counts beside its text.
const OVERHEAD: usize = 16;

/// What an expression reads from the region.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lookup {
    /// Id of a resource, in lower case.
    pub id: String,
    /// An action such as `listkeys`, with its body. Without one the resource itself is read.
    pub action: Option<(String, Value)>,
}

/// Messages name functions and properties, and no values: those may be secure.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Fault {
    #[error("{0}")]
    Invalid(String),
    /// The evaluation can be repeated once the result is provided.
    #[error("reference() and list functions are not expected at this location")]
    Needs(Lookup),
    /// The value is known only in the deployment itself.
    #[error("a value is not known before the deployment")]
    Unknown,
}

pub type Outcome<T = Value> = Result<T, Fault>;

pub fn invalid<T>(message: impl Into<String>) -> Outcome<T> {
    Err(Fault::Invalid(message.into()))
}

impl Fault {
    /// Adds the place of a mistake to its message.
    pub fn at(self, place: impl std::fmt::Display) -> Fault {
        match self {
            Fault::Invalid(message) => Fault::Invalid(format!("{place}: {message}")),
            other => other,
        }
    }
}

/// A property in any letter case.
pub fn property<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let fields = object.as_object()?;
    fields.get(name).or_else(|| fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value))
}

/// The same, and null for one that is absent.
pub fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    property(object, name).unwrap_or(&Value::Null)
}

/// Whether a property is this text. Both may have any letter case.
pub fn has_text(object: &Value, name: &str, text: &str) -> bool {
    field(object, name).as_str().is_some_and(|own| own.eq_ignore_ascii_case(text))
}

/// The work that a deployment has done. Clones share it.
#[derive(Clone, Default)]
pub struct Budget(Arc<AtomicUsize>);

impl Budget {
    /// Counts work, in bytes.
    pub fn spend(&self, bytes: usize) -> Outcome<()> {
        let spent = self.0.fetch_add(bytes.min(MAX_WORK) + OVERHEAD, Ordering::Relaxed);
        if spent.saturating_add(bytes) > MAX_WORK { invalid("the template takes too many steps") } else { Ok(()) }
    }

    /// Counts a computed value, and checks its size and depth.
    pub fn admit(&self, value: Value) -> Outcome {
        let size = size_of(&value, 0)?;
        check_size(size)?;
        self.spend(size).map(|()| value)
    }
}

/// Checks the size of a value, also before it is built.
pub fn check_size(bytes: usize) -> Outcome<()> {
    if bytes > MAX_VALUE { invalid(format!("a value is larger than {} MiB", MAX_VALUE >> 20)) } else { Ok(()) }
}

fn size_of(value: &Value, depth: usize) -> Outcome<usize> {
    let inner = match value {
        _ if depth > MAX_DEPTH => return invalid(format!("a value is nested more than {MAX_DEPTH} times")),
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(|item| size_of(item, depth + 1)).sum::<Outcome<usize>>()?,
        Value::Object(fields) => {
            fields.iter().map(|(key, value)| Ok(key.len() + size_of(value, depth + 1)?)).sum::<Outcome<usize>>()?
        }
        _ => 0,
    };
    Ok(inner + OVERHEAD)
}
