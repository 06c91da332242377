//! What a call costs for the values that it gets.

use crate::error::Outcome;
use crate::library::Overload;
use crate::library::named_formats::FORMATS;
use crate::meter::Meter;
use crate::types::Type;
use crate::value::Value;

/// The cost of creating a list, a map and a structure.
pub const LIST_COST: u64 = 10;
pub const MAP_COST: u64 = 30;
pub const STRUCTURE_COST: u64 = 40;

/// How the cost of a call depends on its arguments.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Formula {
    Fixed(u64),
    /// The first argument is read this many times.
    Read(f64),
    /// Reads the second argument: `startsWith`. Before 1.37, an evaluation counts the first one.
    Affix,
    Equality,
    Comparison,
    Concatenation,
    Membership,
    Containment,
    Search,
    /// All that the first argument contains is read.
    Traversal,
    Join,
    Selector,
    Validation,
    /// Whether the argument is a network, and whether it is a text.
    Network {
        is_network: bool,
        is_text: bool,
    },
    /// The result is a new list.
    NewList,
    Flatten,
    /// Each two elements of the argument with this index are compared.
    Sort(usize),
    /// Each element of one list is compared this many times with each of the other.
    Pairs(u64),
}

/// `factor` times a size, rounded up.
pub fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

/// The cost of reading a text.
pub fn read(size: u64) -> u64 {
    scaled(size, 0.1)
}

pub fn search(text: u64, pattern: u64) -> u64 {
    read(text.saturating_add(1)).saturating_mul(scaled(pattern, 0.25))
}

/// The cost of parsing a selector, each two bytes of which can be a requirement.
pub fn selector(size: u64) -> u64 {
    scaled(scaled(size, 0.5), (LIST_COST + STRUCTURE_COST) as f64).saturating_add(read(size)).saturating_add(LIST_COST)
}

/// The cost of a test whether a network of `size` bytes contains something. `text` is the size of a text to parse.
pub fn network(size: u64, is_network: bool, text: u64) -> u64 {
    (read(2 * size) + if is_network { read(size) + 1 } else { 0 }).saturating_add(read(text))
}

fn size(value: &Value<'_>) -> u64 {
    match value {
        Value::Optional(Some(value)) => size(value),
        Value::Ip(address) if address.is_ipv4() => 4,
        Value::Ip(_) => 16,
        Value::Cidr(network) => network.prefix_len().div_ceil(8).into(),
        _ => value.size().map_or(1, |size| size as u64),
    }
}

fn traversal(value: &Value<'_>, meter: &Meter) -> Outcome<u64> {
    match value {
        Value::String(_) | Value::Bytes(_) => Ok((value.bytes() as f64 * 0.1) as u64),
        Value::List(list) => {
            list.iter(meter).map(|it| it.map_or_else(|_| meter.check().map(|()| 1), |it| traversal(&it, meter))).sum()
        }
        Value::Map(map) => {
            let entry = |(key, value)| Ok(traversal(&key, meter)? + traversal(&value, meter)?);
            map.iter(meter).map(|it| it.map_or_else(|_| meter.check().map(|()| 1), entry)).sum()
        }
        _ => Ok(1),
    }
}

impl Formula {
    /// The formula of a call. Kubernetes' functions go by their name. Most of cel-go's cost one unit unless the
    /// overload is known before the call.
    pub fn of(name: &str, overload: Option<&Overload>) -> Formula {
        let parameter = |at: usize| overload.and_then(|overload| overload.parameters.get(at));
        let is_text = matches!(parameter(1), Some(Type::String));
        match (name, parameter(0)) {
            ("check", _) => Formula::Fixed(350_000),
            ("fieldSelector" | "labelSelector", _) => Formula::Selector,
            ("isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf", _) => Formula::Traversal,
            ("ip", Some(Type::Named(_))) => Formula::Fixed(1),
            ("url" | "lowerAscii" | "upperAscii" | "substring" | "trim" | "jsonpatch.escapeKey", _)
            | ("ip" | "cidr" | "isIP" | "isCIDR" | "quantity" | "isQuantity" | "semver" | "isSemver", _)
            | ("format" | "strings.quote", Some(_))
            | ("bytes", Some(Type::String))
            | ("string", Some(Type::Bytes)) => Formula::Read(1.0),
            ("replace" | "split" | "ip.isCanonical", _) => Formula::Read(2.0),
            ("join", _) => Formula::Join,
            ("find" | "findAll", _) => Formula::Search,
            ("matches", _) if overload.is_some_and(|overload| overload.is_member) => Formula::Search,
            ("containsIP" | "containsCIDR", _) => Formula::Network { is_network: name == "containsCIDR", is_text },
            ("validate", _) => Formula::Validation,
            ("_==_", _) => Formula::Equality,
            ("_!=_", _) | ("_<_" | "_<=_" | "_>_" | "_>=_", Some(Type::String | Type::Bytes)) => Formula::Comparison,
            ("_+_", Some(Type::String | Type::Bytes)) => Formula::Concatenation,
            ("@in", _) if matches!(parameter(1), Some(Type::List(_))) => Formula::Membership,
            ("startsWith" | "endsWith", Some(_)) => Formula::Affix,
            ("contains", Some(_)) => Formula::Containment,
            ("slice" | "reverse" | "lists.range", Some(_)) => Formula::NewList,
            ("flatten", Some(_)) => Formula::Flatten,
            ("sort" | "distinct", Some(_)) => Formula::Sort(0),
            ("@sortByAssociatedKeys", Some(_)) => Formula::Sort(1),
            ("sets.contains" | "sets.intersects", Some(_)) => Formula::Pairs(1),
            ("sets.equivalent", Some(_)) => Formula::Pairs(2),
            _ => Formula::Fixed(1),
        }
    }

    /// The part of the cost that is known before the call.
    pub fn before<'v>(self, arguments: &[Value<'v>], meter: &Meter) -> Outcome<u64> {
        let missing = Value::Null;
        let argument = |at: usize| arguments.get(at).unwrap_or(&missing);
        let first = || size(argument(0));
        let second = || size(argument(1));
        Ok(match (self, argument(0)) {
            (Formula::Fixed(cost), _) => cost,
            (Formula::Read(times), _) => scaled(first(), times * 0.1),
            (Formula::Affix, _) => read(if meter.minor >= 37 { second() } else { first() }),
            (Formula::Equality, Value::Ip(_) | Value::Cidr(_)) => 1,
            (Formula::Equality | Formula::Comparison, _) => read(first().min(second())),
            (Formula::Concatenation, _) => read(first() + second()),
            (Formula::Membership, _) => second(),
            (Formula::Containment, _) => read(first()).saturating_mul(read(second())),
            (Formula::Search, _) => search(first(), second()),
            (Formula::Traversal, value) => traversal(value, meter)?,
            (Formula::Join, _) => 0,
            (Formula::Selector, _) => selector(second()),
            (Formula::Validation, Value::Format(name)) => {
                FORMATS.iter().find(|(known, _)| known == name).map_or(1, |(_, pattern)| search(second(), *pattern))
            }
            (Formula::Validation, _) => 1,
            (Formula::Network { is_network, is_text }, _) => {
                network(first(), is_network, if is_text { second() } else { 0 })
            }
            (Formula::NewList, _) => 1 + LIST_COST,
            (Formula::Flatten, _) => {
                let levels = if let Value::Int(levels) = argument(1) { u64::try_from(*levels).unwrap_or(0) } else { 1 };
                first().saturating_mul(levels).saturating_add(1 + LIST_COST)
            }
            (Formula::Sort(at), _) => {
                let sample = if let Value::List(list) = argument(at) { list.iter(meter).next() } else { None };
                let factor = if matches!(sample, Some(Ok(Value::String(_) | Value::Bytes(_)))) { 2.1 } else { 2.0 };
                ((size(argument(at)).saturating_pow(2) as f64 * factor) as u64).saturating_add(1 + LIST_COST)
            }
            (Formula::Pairs(times), _) => first().saturating_mul(second()).saturating_mul(times).saturating_add(1),
        })
    }

    /// The part of the cost that depends on the result.
    pub fn after(self, result: &Value<'_>) -> u64 {
        match self {
            Formula::Join => scaled(size(result), 0.2),
            Formula::NewList => size(result),
            _ => 0,
        }
    }
}
