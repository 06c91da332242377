//! Optional values. `or` and `orValue` are a part of the interpreter.

use super::declaration::{Invocation, Library};
use crate::error::{Outcome, fail};
use crate::value::{List, Value, time};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        optional.{of|ofNonZeroValue}(A) optional(A); optional.none() optional(A)
        optional(A) . value() A; optional(A) . hasValue() bool
        optional(A) . or(optional(A)) optional(A); optional(A) . orValue(A) A
        list(A) . {first|last}() optional(A)
        optional.unwrap(list(optional(A))) list(A); list(optional(A)) . unwrapOpt() list(A)",
    run,
};

fn is_zero(value: &Value<'_>) -> bool {
    match value {
        Value::Null | Value::Bool(false) | Value::Int(0) | Value::Uint(0) | Value::Duration(0) => true,
        Value::Double(number) => *number == 0.0,
        Value::Timestamp(at) => time::parse_date("0001-01-01") == Some(*at),
        // Lists and maps of a schema have no zero value in Kubernetes.
        _ => value.size() == Some(0) && !value.has_schema(),
    }
}

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let present = match (call.name, call.arguments) {
        ("optional.none", []) => None,
        ("optional.of", [value]) => Some(value.clone()),
        ("optional.ofNonZeroValue", [value]) => (!is_zero(value)).then(|| value.clone()),
        ("first", [Value::List(list)]) => list.iter(call.meter).next().transpose()?,
        ("last", [Value::List(list)]) => list.iter(call.meter).next_back().transpose()?,
        ("hasValue", [Value::Optional(value)]) => return Ok(Value::Bool(value.is_some())),
        ("value", [Value::Optional(Some(value))]) => return Ok(Value::clone(value)),
        ("value", [Value::Optional(None)]) => return fail("optional.none() dereference"),
        ("optional.unwrap" | "unwrapOpt", [Value::List(list)]) => {
            let present = list.iter(call.meter).filter_map(|element| match element {
                Ok(Value::Optional(value)) => value.map(|value| Ok(Value::clone(&value))),
                other => Some(other.and_then(|other| fail(format!("value {other} is not optional")))),
            });
            return List::build(present, call.meter);
        }
        _ => return call.mismatch(),
    };
    present.as_ref().map(Value::depth_around).transpose()?;
    Ok(Value::optional(present))
}
