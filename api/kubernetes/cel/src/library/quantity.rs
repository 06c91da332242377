//! Kubernetes' libraries for quantities and semantic versions.

use std::sync::Arc;

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail};
use crate::value::{Quantity, Semver, Value};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        quantity(string) Quantity; isQuantity(string) bool; sign(Quantity) int
        Quantity . isInteger() bool; Quantity . asInteger() int; Quantity . asApproximateFloat() double
        Quantity . {add|sub}({Quantity|int}) Quantity
        {Quantity|Semver} . {isGreaterThan|isLessThan}($) bool; {Quantity|Semver} . compareTo($) int
        semver({string|string, bool}) Semver; isSemver({string|string, bool}) bool; Semver . {major|minor|patch}() int",
    run,
};

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let sum =
        |one: &Quantity, other| Value::Quantity(Arc::new(one.add(other, if call.name == "add" { 1 } else { -1 })));
    let ordered = |order: std::cmp::Ordering| match call.name {
        "isGreaterThan" => Value::Bool(order.is_gt()),
        "isLessThan" => Value::Bool(order.is_lt()),
        _ => Value::Int(order as i64),
    };
    Ok(match (call.name, call.arguments) {
        ("quantity", [Value::String(text)]) => {
            Value::Quantity(Quantity::parse(text).map_err(|error| EvaluationError::new(error.to_string()))?.into())
        }
        ("isQuantity", [Value::String(text)]) => Value::Bool(Quantity::parse(text).is_ok()),
        ("sign", [Value::Quantity(quantity)]) => ordered(quantity.nanos.cmp(&0)),
        ("isInteger", [Value::Quantity(quantity)]) => Value::Bool(quantity.integer().is_some()),
        ("asInteger", [Value::Quantity(quantity)]) => {
            Value::Int(quantity.integer().map_or_else(|| fail("cannot convert value to integer"), Ok)?)
        }
        ("asApproximateFloat", [Value::Quantity(quantity)]) => Value::Double(quantity.approximate()),
        ("add" | "sub", [Value::Quantity(one), Value::Quantity(other)]) => sum(one, **other),
        ("add" | "sub", [Value::Quantity(one), Value::Int(other)]) => sum(one, Quantity::count(*other)),
        (_, [Value::Quantity(one), Value::Quantity(other)]) => ordered(one.nanos.cmp(&other.nanos)),
        (_, [Value::Semver(one), Value::Semver(other)]) => ordered(one.cmp(other)),
        ("semver" | "isSemver", [Value::String(text), others @ ..]) => {
            // Each two bytes can be an identifier.
            call.meter.work(text.len().saturating_mul(size_of::<String>() / 2))?;
            let version =
                if let [Value::Bool(true)] = others { Semver::parse_normalized(text) } else { Semver::parse(text) };
            match call.name {
                "semver" => Value::Semver(version.map_err(EvaluationError::new)?.into()),
                _ => Value::Bool(version.is_ok()),
            }
        }
        ("major", [Value::Semver(version)]) => Value::Int(version.numbers[0] as i64),
        ("minor", [Value::Semver(version)]) => Value::Int(version.numbers[1] as i64),
        ("patch", [Value::Semver(version)]) => Value::Int(version.numbers[2] as i64),
        _ => return call.mismatch(),
    })
}
