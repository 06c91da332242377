//! Lists and sets: Kubernetes' library, and cel-go's extensions `lists` (version 3) and `sets`.

use std::cmp::Ordering;

use super::declaration::{Invocation, Library};
use super::operators::{add, contains, is_equal};
use crate::error::{EvaluationError, Outcome, fail, no_overload};
use crate::meter::Meter;
use crate::types::Type;
use crate::value::{List, Value, order};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        list({int|uint|double|bool|duration|timestamp|string|bytes}) . isSorted() bool
        list({int|uint|double|bool|duration|timestamp|string|bytes}) . {min|max}() $
        list({int|uint|double|bool|duration|timestamp|string|bytes}) . sort() list($)
        list(A) . @sortByAssociatedKeys(list({int|uint|double|bool|duration|timestamp|string|bytes})) list(A)
        list({int|uint|double|duration}) . sum() $; list(A) . {indexOf|lastIndexOf}(A) int
        list(A) . slice(int, int) list(A); list(A) . {reverse|distinct}() list(A); lists.range(int) list(int)
        list(list(A)) . flatten() list(A); list(dyn) . flatten(int) list(dyn)
        sets.{contains|equivalent|intersects}(list(A), list(A)) bool",
    run,
};

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let meter = call.meter;
    let (list, others) = match call.arguments {
        [Value::List(list), others @ ..] => (list, others),
        [Value::Int(count)] if call.name == "lists.range" => {
            if *count < 0 && meter.minor >= 37 {
                return fail(format!("lists.range: size must be non-negative, got {count}"));
            }
            return List::build((0..*count).map(|at| Ok(Value::Int(at))), meter);
        }
        [first, ..] if call.name == "flatten" => {
            return Err(EvaluationError::NoOverload(format!(": {}.flatten()", first.type_name()).into()));
        }
        _ => return Err(EvaluationError::NoOverload(format!(": {}", call.name).into())),
    };
    match (call.name, others) {
        ("isSorted", []) => {
            let elements = comparable(list, meter)?;
            Ok(Value::Bool(elements.is_sorted_by(|one, next| order(one, next) != Ok(Ordering::Greater))))
        }
        ("min" | "max", []) => {
            let worse = Ok(if call.name == "min" { Ordering::Greater } else { Ordering::Less });
            let best = comparable(list, meter)?
                .into_iter()
                .reduce(|best, next| if order(&best, &next) == worse { next } else { best });
            best.map_or_else(|| fail(format!("{} called on empty list", call.name)), Ok)
        }
        ("sum", []) => {
            let zero = match call.result {
                Type::Uint => Value::Uint(0),
                Type::Double => Value::Double(0.0),
                Type::Duration => Value::Duration(0),
                _ => Value::Int(0),
            };
            list.iter(meter).try_fold(zero, |sum, next| add(sum, &next?, meter))
        }
        ("indexOf" | "lastIndexOf", [value]) => position(list, value, call.name == "lastIndexOf", meter),
        ("slice", [Value::Int(start), Value::Int(end)]) => {
            let problem = match (usize::try_from(*start), usize::try_from(*end)) {
                (Ok(start), Ok(end)) if start > end => "start index must be less than or equal to end index".into(),
                (Ok(_), Ok(end)) if end > list.len() => format!("list is length {}", list.len()),
                (Ok(start), Ok(end)) => return List::build((start..end).map(|at| list.get(at, meter)), meter),
                _ => "negative indexes not supported".into(),
            };
            fail(format!("cannot slice({start}, {end}), {problem}"))
        }
        ("reverse", []) => List::build(list.iter(meter).rev(), meter),
        ("distinct", []) => {
            let mut distinct = List::empty();
            for element in list.iter(meter) {
                let element = element?;
                if !contains(&distinct, &element, meter)? {
                    distinct.set(usize::MAX, element, meter)?;
                }
            }
            Ok(Value::List(distinct))
        }
        ("flatten", [Value::Int(..0)]) => fail("level must be non-negative"),
        ("flatten", [] | [Value::Int(_)]) => {
            let mut flat = List::empty();
            flatten(list, if let [Value::Int(levels)] = others { *levels } else { 1 }, &mut flat, meter)?;
            Ok(Value::List(flat))
        }
        ("sort", []) => sorted(list, list, meter),
        ("@sortByAssociatedKeys", [Value::List(keys)]) if keys.len() == list.len() => sorted(list, keys, meter),
        ("sets.contains", [Value::List(other)]) => Ok(Value::Bool(!has_any(other, list, false, meter)?)),
        ("sets.intersects", [Value::List(other)]) => Ok(Value::Bool(has_any(list, other, true, meter)?)),
        ("sets.equivalent", [Value::List(other)]) => {
            Ok(Value::Bool(!has_any(other, list, false, meter)? && !has_any(list, other, false, meter)?))
        }
        _ => call.mismatch(),
    }
}

fn has_order(value: &Value<'_>) -> bool {
    !matches!(value, Value::Null) && value.key().is_some()
}

fn comparable<'v>(list: &List<'v>, meter: &Meter) -> Outcome<Vec<Value<'v>>> {
    list.iter(meter).map(|element| element.and_then(|it| if has_order(&it) { Ok(it) } else { no_overload() })).collect()
}

fn position<'v>(list: &List<'v>, value: &Value<'v>, is_last: bool, meter: &Meter) -> Outcome<Value<'v>> {
    for step in 0..list.len() {
        let at = if is_last { list.len() - 1 - step } else { step };
        if is_equal(&list.get(at, meter)?, value, meter)? {
            return Ok(Value::Int(at as i64));
        }
    }
    Ok(Value::Int(-1))
}

/// Whether `list` has an element that is in `other`, or one that is not.
fn has_any<'v>(list: &List<'v>, other: &List<'v>, is_in: bool, meter: &Meter) -> Outcome<bool> {
    for element in list.iter(meter) {
        if contains(other, &element?, meter)? == is_in {
            return Ok(true);
        }
    }
    Ok(false)
}

fn flatten<'v>(list: &List<'v>, levels: i64, flat: &mut List<'v>, meter: &Meter) -> Outcome<()> {
    list.iter(meter).try_for_each(|element| match element? {
        Value::List(inner) if levels > 0 => flatten(&inner, levels - 1, flat, meter),
        element => flat.set(usize::MAX, element, meter),
    })
}

fn sorted<'v>(list: &List<'v>, keys: &List<'v>, meter: &Meter) -> Outcome<Value<'v>> {
    let keys = keys.iter(meter).collect::<Outcome<Vec<_>>>()?;
    if keys.first().is_some_and(|first| !has_order(first)) {
        return fail("list elements must be comparable");
    }
    if keys.iter().any(|key| key.type_name() != keys[0].type_name()) {
        return fail("list elements must have the same type");
    }
    let passes = keys.len().max(1).ilog2() as usize;
    meter.read(
        keys.iter().fold(0usize, |sum, key| sum.saturating_add(size_of_val(key) + key.bytes())).saturating_mul(passes),
    )?;
    let mut indexes: Vec<usize> = (0..keys.len()).collect();
    // NaN comes last, because a sort needs a total order.
    let is_nan = |at: usize| matches!(keys[at], Value::Double(number) if number.is_nan());
    indexes.sort_by(|&one, &other| order(&keys[one], &keys[other]).unwrap_or_else(|_| is_nan(one).cmp(&is_nan(other))));
    List::build(indexes.into_iter().map(|at| list.get(at, meter)), meter)
}
