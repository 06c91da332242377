//! Objects with every field set to what its type allows at most: whatever reads stored objects has to read these.

use kelson_tree::{Value, json};

use super::{Shape, Type};

/// Structures below each other at most, for types that contain themselves.
const MAX_DEPTH: usize = 24;

/// What the fields of a [`sample`] hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extreme {
    /// The largest numbers, and text that means nothing.
    Largest,
    /// The smallest numbers and empty text.
    Smallest,
    /// `null` for lists, maps and times, as Go writes them if they are not set.
    Null,
}

impl Extreme {
    /// Each of them.
    pub const ALL: [Extreme; 3] = [Extreme::Largest, Extreme::Smallest, Extreme::Null];
}

/// An object of a type, of which the decoder of Kubernetes accepts every field. Validation may refuse some.
pub fn sample(ty: &Type, extreme: Extreme) -> Value {
    structure(ty, extreme, 0)
}

fn structure(ty: &Type, extreme: Extreme, depth: usize) -> Value {
    let fields = ty.fields_in(crate::versions::current()).filter(|_| depth < MAX_DEPTH);
    fields.map(|field| (field.name.to_string(), value(&field.shape, extreme, depth + 1))).collect()
}

fn value(shape: &Shape, extreme: Extreme, depth: usize) -> Value {
    let largest = extreme == Extreme::Largest;
    match shape {
        Shape::Time | Shape::MicroTime | Shape::List(_) | Shape::Map(_) if extreme == Extreme::Null => Value::Null,
        Shape::String(_) if largest => json!("odd"),
        Shape::String(_) | Shape::Bytes => json!(""),
        Shape::Bool => json!(largest),
        Shape::Int32 => json!(if largest { i32::MAX } else { i32::MIN }),
        Shape::Int64 => json!(if largest { i64::MAX } else { i64::MIN }),
        Shape::Float64 => json!(if largest { f64::MAX } else { f64::MIN }),
        Shape::Time => json!("0001-01-01T00:00:00Z"),
        Shape::MicroTime => json!("9999-12-31T23:59:59.999999Z"),
        Shape::Quantity => json!(if largest { "9E" } else { "-9E" }),
        Shape::IntOrString if largest => json!("odd"),
        Shape::IntOrString => json!(i32::MIN),
        Shape::Any => json!({"odd": [1, null]}),
        Shape::List(item) => json!([value(item, extreme, depth)]),
        Shape::Map(item) => json!({"odd": value(item, extreme, depth)}),
        Shape::Struct(_) => shape.structure().map_or(Value::Null, |ty| structure(ty, extreme, depth)),
    }
}
