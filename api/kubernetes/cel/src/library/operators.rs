//! Operators. Those that evaluate only some of their operands, and indexes, are a part of the interpreter.

use chrono::TimeDelta;

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail, no_overload};
use crate::meter::Meter;
use crate::value::time::{self, Timestamp};
use crate::value::{Identities, List, Map, Value, equals, order};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        _?_:_(bool, A, A) A; _&&_(bool, bool) bool; _||_(bool, bool) bool; !_(bool) bool
        @not_strictly_false(bool) bool; _==_(A, A) bool; _!=_(A, A) bool
        _+_({bytes|double|duration}, $) $; _+_(duration, timestamp) timestamp; _+_(timestamp, duration) timestamp
        _+_({int|list(A)|string|uint}, $) $
        _-_({double|duration|int}, $) $; _-_(timestamp, duration) timestamp; _-_(timestamp, timestamp) duration
        _-_(uint, uint) uint; -_({double|int}) $
        _*_({double|int|uint}, $) $; _/_({double|int|uint}, $) $; _%_({int|uint}, $) $
        _{<|<=|>|>=}_(bool, bool) bool
        _{<|<=|>|>=}_(int, {int|double|uint}) bool
        _{<|<=|>|>=}_(uint, {uint|double|int}) bool
        _{<|<=|>|>=}_(double, {double|int|uint}) bool
        _{<|<=|>|>=}_(string, string) bool; _{<|<=|>|>=}_(bytes, bytes) bool
        _{<|<=|>|>=}_(timestamp, timestamp) bool; _{<|<=|>|>=}_(duration, duration) bool
        _[_](list(A), int) A; _[_](map(A, B), A) B
        _[_](optional(list(A)), int) optional(A); _[_](optional(map(A, B)), A) optional(B)
        _[?_]({list(A)|optional(list(A))}, int) optional(A); _[?_]({map(A, B)|optional(map(A, B))}, A) optional(B)
        @in(A, list(A)) bool; @in(A, map(A, B)) bool
        size({bytes|list(A)|map(A, B)|string}) int; {bytes|list(A)|map(A, B)|string} . size() int
        cel.@mapInsert(map(A, B), A, B) map(A, B); cel.@mapInsert(map(A, B), map(A, B)) map(A, B)",
    run,
};

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let meter = call.meter;
    let outcome = match (call.name, call.arguments) {
        ("_==_", [one, other]) => equals(one, other, meter).map(Value::Bool),
        ("_!=_", [one, other]) => is_equal(one, other, meter).map(|is_equal| Value::Bool(!is_equal)),
        ("_<_", [one, other]) => order(one, other).map(|order| Value::Bool(order.is_lt())),
        ("_<=_", [one, other]) => order(one, other).map(|order| Value::Bool(order.is_le())),
        ("_>_", [one, other]) => order(one, other).map(|order| Value::Bool(order.is_gt())),
        ("_>=_", [one, other]) => order(one, other).map(|order| Value::Bool(order.is_ge())),
        ("!_", [Value::Bool(value)]) => Ok(Value::Bool(!value)),
        ("-_", [Value::Double(number)]) => Ok(Value::Double(-number)),
        ("-_", [Value::Int(number)]) => integer(number.checked_neg()).map(Value::Int),
        ("-_", [Value::Duration(nanos)]) => integer(nanos.checked_neg()).map(Value::Duration),
        ("@in", [value, Value::List(list)]) => contains(list, value, meter).map(Value::Bool),
        ("@in", [key, Value::Map(map)]) => map.contains(key, meter).map(Value::Bool),
        ("size", [value]) => value.size().map_or_else(no_overload, |size| Ok(Value::Int(size as i64))),
        ("_+_", [one, other]) => add(one.clone(), other, meter),
        ("_-_" | "_*_" | "_/_" | "_%_", [one, other]) => arithmetic(call.name, one, other),
        _ => no_overload(),
    };
    match (outcome, call.arguments.first()) {
        (Err(EvaluationError::NoOverload(_)), Some(first)) if !has_operator(first, call.name) => {
            Err(EvaluationError::NoOverload(format!(": {}", call.name).into()))
        }
        (outcome, _) => outcome,
    }
}

/// Whether the type of a value has an operator for some other operand. Otherwise the error names the operator.
fn has_operator(value: &Value<'_>, operator: &str) -> bool {
    let is_order = operator.contains(['<', '>']);
    match value {
        _ if matches!(operator, "_==_" | "@in") => true,
        Value::String(_) | Value::Duration(_) | Value::Timestamp(_) => true,
        Value::Int(_) => operator != "size",
        Value::Uint(_) => !matches!(operator, "size" | "-_" | "!_"),
        Value::Double(_) => !matches!(operator, "size" | "_%_"),
        Value::Bool(_) => is_order || operator == "-_",
        Value::Bytes(_) => is_order || operator == "_+_",
        Value::List(_) => operator == "_+_",
        _ => false,
    }
}

/// Equality under which values that cannot be compared differ.
pub fn is_equal<'v>(one: &Value<'v>, other: &Value<'v>, meter: &Meter) -> Outcome<bool> {
    equals(one, other, meter).or_else(|_| meter.check().map(|()| false))
}

pub fn contains<'v>(list: &List<'v>, value: &Value<'v>, meter: &Meter) -> Outcome<bool> {
    let mut unreadable = Ok(false);
    for element in list.iter(meter) {
        match element {
            Ok(element) if is_equal(value, &element, meter)? => return Ok(true),
            Ok(_) => {}
            Err(error) => unreadable = meter.check().map(|()| unreadable.and(Err(error)))?,
        }
    }
    unreadable
}

fn integer<T>(result: Option<T>) -> Outcome<T> {
    result.map_or_else(|| fail("integer overflow"), Ok)
}

fn later(time: &Timestamp, nanos: i64) -> Outcome<Value<'static>> {
    let sum = time.checked_add_signed(TimeDelta::nanoseconds(nanos));
    sum.map_or_else(|| fail("timestamp overflow"), time::in_range).map(Value::Timestamp)
}

/// The sum. A list that is not shared grows in place.
pub fn add<'v>(one: Value<'v>, other: &Value<'v>, meter: &Meter) -> Outcome<Value<'v>> {
    meter.work(one.bytes() + other.bytes())?;
    match (one, other) {
        (Value::String(one), Value::String(other)) => Ok([&*one, &**other].concat().into()),
        (Value::Bytes(one), Value::Bytes(other)) => Ok(Value::Bytes([&*one, &**other].concat().into())),
        (Value::List(one), Value::List(other)) => concatenate(one, other, meter).map(Value::List),
        (one, other) => arithmetic("_+_", &one, other),
    }
}

/// In a set or a map list, an element takes the place of the one with its identity.
fn concatenate<'v>(mut list: List<'v>, more: &List<'v>, meter: &Meter) -> Outcome<List<'v>> {
    let mut identities = Identities::of(&list, meter)?;
    for element in more.iter(meter) {
        let element = element?;
        let mut at = list.len();
        if let Some(identities) = &mut identities {
            match identities.find(&element, &list, meter)? {
                Some(same) => at = same,
                None => identities.add(&element, at, meter)?,
            }
        }
        list.set(at, element, meter)?;
    }
    Ok(list)
}

fn arithmetic(operator: &str, one: &Value<'_>, other: &Value<'_>) -> Outcome<Value<'static>> {
    let whole = |one: i128, other: i128| match operator {
        "_+_" => Ok(Some(one + other)),
        "_-_" => Ok(Some(one - other)),
        "_*_" => Ok(one.checked_mul(other)),
        "_/_" if other == 0 => fail("division by zero"),
        "_/_" => Ok(Some(one / other)),
        _ if other == 0 => fail("modulus by zero"),
        _ => Ok((one != i64::MIN.into() || other != -1).then(|| one % other)),
    };
    let signed = |one: i64, other: i64| integer(whole(one.into(), other.into())?.and_then(|it| i64::try_from(it).ok()));
    match (operator, one, other) {
        (_, Value::Int(one), Value::Int(other)) => signed(*one, *other).map(Value::Int),
        (_, Value::Uint(one), Value::Uint(other)) => {
            let result = whole((*one).into(), (*other).into())?.and_then(|result| u64::try_from(result).ok());
            result.map_or_else(|| fail("unsigned integer overflow"), |result| Ok(Value::Uint(result)))
        }
        ("_+_", Value::Double(one), Value::Double(other)) => Ok(Value::Double(one + other)),
        ("_-_", Value::Double(one), Value::Double(other)) => Ok(Value::Double(one - other)),
        ("_*_", Value::Double(one), Value::Double(other)) => Ok(Value::Double(one * other)),
        ("_/_", Value::Double(one), Value::Double(other)) => Ok(Value::Double(one / other)),
        ("_+_" | "_-_", Value::Duration(one), Value::Duration(other)) => signed(*one, *other).map(Value::Duration),
        ("_+_", Value::Timestamp(time), Value::Duration(nanos))
        | ("_+_", Value::Duration(nanos), Value::Timestamp(time)) => later(time, *nanos),
        ("_-_", Value::Timestamp(time), Value::Duration(nanos)) => later(time, integer(nanos.checked_neg())?),
        ("_-_", Value::Timestamp(one), Value::Timestamp(other)) => {
            integer(one.signed_duration_since(other).num_nanoseconds()).map(Value::Duration)
        }
        _ => no_overload(),
    }
}

/// Adds a key and its value, or all entries of a map, to the result of `transformMap` or `transformMapEntry`.
pub fn insert<'v>(mut map: Map<'v>, arguments: &[Value<'v>], meter: &Meter) -> Outcome<Value<'v>> {
    let mut put = |key: Value<'v>, value: Value<'v>| match map.contains(&key, meter)? {
        true => fail(format!("insert failed: key {key} already exists")),
        false => map.set(key, Some(value), meter),
    };
    match arguments {
        [key, value] => put(key.clone(), value.clone())?,
        [Value::Map(more)] => more.iter(meter).try_for_each(|entry| entry.and_then(|(key, value)| put(key, value)))?,
        _ => {
            let types: String = arguments.iter().map(|value| format!(", {}", value.type_name())).collect();
            return Err(EvaluationError::NoOverload(format!(": cel.@mapInsert(map{types})").into()));
        }
    }
    Ok(Value::Map(map))
}
