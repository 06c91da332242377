//! Equality and order.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::borrowed::Json;

use super::data::{Key, List, Map, Value};
use crate::error::{Outcome, fail, no_overload};
use crate::meter::Meter;
use crate::schema;

fn as_double(value: &Value<'_>) -> Option<f64> {
    match *value {
        Value::Int(number) => Some(number as f64),
        Value::Uint(number) => Some(number as f64),
        Value::Double(number) => Some(number),
        _ => None,
    }
}

/// The order of two numbers, or of two other scalars of one type.
pub fn order(one: &Value<'_>, other: &Value<'_>) -> Outcome<Ordering> {
    Ok(match (one, other) {
        (Value::Int(one), Value::Int(other)) | (Value::Duration(one), Value::Duration(other)) => one.cmp(other),
        (Value::Uint(one), Value::Uint(other)) => one.cmp(other),
        (Value::Int(one), Value::Uint(other)) => i128::from(*one).cmp(&i128::from(*other)),
        (Value::Uint(one), Value::Int(other)) => i128::from(*one).cmp(&i128::from(*other)),
        (Value::Bool(one), Value::Bool(other)) => one.cmp(other),
        (Value::String(one), Value::String(other)) => str::cmp(one, other),
        (Value::Bytes(one), Value::Bytes(other)) => one.cmp(other),
        (Value::Timestamp(one), Value::Timestamp(other)) => one.cmp(other),
        _ => match as_double(one).zip(as_double(other)).map(|(one, other)| one.partial_cmp(&other)) {
            Some(Some(order)) => order,
            Some(None) => return fail("NaN values cannot be ordered"),
            None => return no_overload(),
        },
    })
}

/// Whether two values are equal. The list type of the first one decides whether the order of elements counts.
pub fn equals<'v>(one: &Value<'v>, other: &Value<'v>, meter: &Meter) -> Outcome<bool> {
    meter.read(one.bytes().min(other.bytes()))?;
    Ok(match (one, other) {
        (Value::Null, _) | (_, Value::Null) => matches!((one, other), (Value::Null, Value::Null)),
        (Value::List(one), Value::List(other)) => one.len() == other.len() && lists_equal(one, other, meter)?,
        (Value::Map(left), Value::Map(right)) => {
            left.len() == right.len() && one.type_name() == other.type_name() && maps_equal(left, right, meter)?
        }
        (Value::Optional(Some(one)), Value::Optional(Some(other))) => equals(one, other, meter)?,
        (Value::Optional(one), Value::Optional(other)) => one.is_none() && other.is_none(),
        (Value::Type(one), Value::Type(other)) => one == other,
        (Value::Quantity(one), Value::Quantity(other)) => one.nanos == other.nanos,
        (Value::Semver(one), Value::Semver(other)) => one == other,
        (Value::Url(one), Value::Url(other)) => one == other,
        (Value::Ip(one), Value::Ip(other)) => one == other,
        (Value::Cidr(one), Value::Cidr(other)) => one == other,
        (Value::Format(one), Value::Format(other)) => one == other,
        (Value::List(_) | Value::Map(_) | Value::Optional(_) | Value::Type(_), _) if !one.has_schema() => false,
        // Kubernetes' own types can only be compared with their like.
        _ if one.key().is_none() => return no_overload(),
        _ => order(one, other) == Ok(Ordering::Equal),
    })
}

fn lists_equal<'v>(one: &List<'v>, other: &List<'v>, meter: &Meter) -> Outcome<bool> {
    let identities = Identities::of(one, meter)?;
    for (at, theirs) in other.iter(meter).enumerate() {
        let theirs = theirs?;
        let at = identities.as_ref().map_or(Ok(Some(at)), |identities| identities.find(&theirs, one, meter))?;
        if !at.map_or(Ok(false), |at| equals(&one.get(at, meter)?, &theirs, meter))? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn maps_equal<'v>(one: &Map<'v>, other: &Map<'v>, meter: &Meter) -> Outcome<bool> {
    // Expressions do not see undeclared and null properties, but they count for equality.
    if let (Map::Json { entries, schema: Some(schema), is_resource }, Map::Json { entries: theirs, .. }) = (one, other)
        && schema.facts().elements.is_none()
    {
        for (name, json) in entries.iter() {
            let is_hidden = json.is_null() || schema::property(*schema, *is_resource, name).is_none();
            if is_hidden && !theirs.get(name).map_or(Ok(true), |theirs| json_equals(json, theirs, meter))? {
                return Ok(false);
            }
        }
    }
    for entry in one.iter(meter) {
        let (key, ours) = entry?;
        if !other.get(&key, meter)?.map_or(Ok(false), |theirs| equals(&ours, &theirs, meter))? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn json_equals(one: Json<'_>, other: Json<'_>, meter: &Meter) -> Outcome<bool> {
    equals(&Value::untyped(one), &Value::untyped(other), meter)
}

/// The elements of a set or of a map list, by what identifies them.
pub struct Identities<'v> {
    /// The key fields; none for a set.
    fields: &'v [String],
    indexes: BTreeMap<Vec<Option<Key<'v>>>, Vec<usize>>,
}

impl<'v> Identities<'v> {
    /// `None` if the list is atomic.
    pub fn of(list: &List<'v>, meter: &Meter) -> Outcome<Option<Identities<'v>>> {
        let facts = list.schema.map(|schema| schema.facts());
        let Some(facts) = facts.filter(|facts| facts.is_set || !facts.list_keys.is_empty()) else { return Ok(None) };
        let mut identities = Identities { fields: facts.list_keys, indexes: BTreeMap::new() };
        for (at, element) in list.iter(meter).enumerate() {
            identities.add(&element?, at, meter)?;
        }
        Ok(Some(identities))
    }

    fn keys(&self, element: &Value<'v>, meter: &Meter) -> Outcome<Vec<Option<Key<'v>>>> {
        meter.work(size_of::<Key<'_>>())?;
        meter.read(element.bytes())?;
        let (Value::Map(map), [_, ..]) = (element, self.fields) else { return Ok(vec![element.key()]) };
        let key = |field: &'v String| {
            let value = map.get(&field.as_str().into(), meter)?;
            meter.read(value.as_ref().map_or(0, Value::bytes))?;
            Ok(value.and_then(|value| value.key()))
        };
        self.fields.iter().map(key).collect()
    }

    /// Notes an element. A set has several under one key if they are no scalars.
    pub fn add(&mut self, element: &Value<'v>, at: usize, meter: &Meter) -> Outcome<()> {
        let keys = self.keys(element, meter)?;
        self.indexes.entry(keys).or_default().push(at);
        Ok(())
    }

    /// The index of the element of the list that has the identity of another one.
    pub fn find(&self, element: &Value<'v>, list: &List<'v>, meter: &Meter) -> Outcome<Option<usize>> {
        for &at in self.indexes.get(&self.keys(element, meter)?).into_iter().flatten().rev() {
            if !self.fields.is_empty() || equals(&list.get(at, meter)?, element, meter)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}
