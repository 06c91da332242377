//! The policy by which requests share the capacity of a device.

use kelson_tree::Value;

use crate::features::{Gate, enabled};
use crate::schema::quantity::Amount;
use crate::validate::check::bounded;
use crate::validate::read::{child, list};
use crate::validate::resources::{UNIT, amount};
use crate::validate::{Errors, Path};
use crate::versions::since;

/// Most amounts that a policy can list.
const MAX_VALUES: usize = 10;
/// Nano units of a thousandth, which is the finest step of a range.
const MILLI: i128 = UNIT / 1000;

/// `is_shared`: whether the device can be allocated more than once.
pub(super) fn validate(capacity: &Value, is_shared: bool, path: &Path<'_>, errors: &mut Errors) {
    let (Some(policy), path) = (capacity.get("requestPolicy"), path.field("requestPolicy")) else { return };
    let total = child(capacity, "value");
    let default = child(policy, "default");
    match (list(policy, "validValues"), policy.get("validRange")) {
        _ if !is_shared => errors.forbidden(&path, "allowMultipleAllocations must be true"),
        ([], None) => {}
        ([_, ..], Some(_)) => {
            let detail = r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#;
            errors.forbidden(&path, detail);
        }
        (_, bounds) if default.is_null() => {
            let name = if bounds.is_some() { "validRange" } else { "validValues" };
            errors.required(&path.field("default"), format!("required when {name} is defined"));
        }
        (_, Some(bounds)) => range(bounds, default, total, &path.field("validRange"), errors),
        (all, None) => values(all, default, total, &path.field("validValues"), errors),
    }
}

fn shown(quantity: &Value) -> &str {
    quantity.as_str().unwrap_or("0")
}

/// A quantity in whole units, rounded up.
fn units(quantity: &Value) -> i128 {
    -(-amount(quantity)).div_euclid(UNIT)
}

fn values(all: &[Value], default: &Value, total: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (at, pair) in all.windows(2).enumerate().filter(|(_, pair)| amount(&pair[0]) > amount(&pair[1])) {
        errors.invalid(&path.index(at + 1), shown(&pair[1]), "values must be sorted in ascending order");
    }
    let checked = bounded(all, MAX_VALUES, path, errors);
    for (at, value) in checked.iter().enumerate() {
        if amount(value) > amount(total) {
            let detail = format!("option is larger than capacity value: {}", shown(total));
            errors.invalid(&path.index(at), shown(value), detail);
        }
        let key = if enabled(Gate::DRAFractionalCapacityRange) { amount } else { units };
        if all[..at].iter().any(|earlier| key(earlier) == key(value)) {
            errors.duplicate(&path.index(at), units(value).to_string());
        }
    }
    if !checked.iter().any(|value| amount(value) == amount(default)) {
        errors.invalid(path, shown(default), "default value is not valid according to the requestPolicy");
    }
}

fn range(range: &Value, default: &Value, total: &Value, path: &Path<'_>, errors: &mut Errors) {
    let [min, max, step] = ["min", "max", "step"].map(|name| child(range, name));
    if min.is_null() {
        return errors.required(&path.field("min"), "required when validRange is defined");
    }
    let of_default = |bound| if since(37) { "default" } else { bound };
    if amount(default) < amount(min) {
        errors.invalid(
            &path.field(of_default("min")),
            shown(default),
            format!("default is less than min: {}", shown(min)),
        );
    }
    for (field, value, bound, detail) in [
        ("min", min, total, "min is larger than capacity value"),
        ("max", min, max, "min is larger than max"),
        ("max", max, total, "max is larger than capacity value"),
        (of_default("max"), default, max, "default is more than max"),
    ] {
        if !value.is_null() && !bound.is_null() && amount(value) > amount(bound) {
            errors.invalid(&path.field(field), shown(value), format!("{detail}: {}", shown(bound)));
        }
    }

    let parts = [("default", default), ("min", min), ("max", max), ("step", step)];
    let refuse = |is_wrong: fn(i128) -> bool, detail: &str, errors: &mut Errors| {
        let wrong = || parts.iter().filter(|(_, value)| is_wrong(amount(value)));
        wrong().for_each(|(name, value)| errors.invalid(&path.field(name), shown(value), detail));
        wrong().next().is_some()
    };
    let has_fractions =
        enabled(Gate::DRAFractionalCapacityRange) && parts.iter().any(|(_, value)| amount(value) % UNIT != 0);
    let exceeds_millis = |amount| amount % MILLI != 0 || i64::try_from(amount / MILLI).is_err();
    if has_fractions && refuse(exceeds_millis, "value cannot be represented as a milli value", errors) || step.is_null()
    {
        return;
    }

    let path = path.field("step");
    let units = if has_fractions { amount } else { units };
    // Before 1.37, upstream divides by the step, and answers with an internal error.
    if units(step) == 0 || units(step) < 0 && since(37) {
        return errors.invalid(&path, shown(step), "must be greater than zero");
    }
    if let (Ok(first), Ok(step)) = (Amount::parse(shown(min)), Amount::parse(shown(step)))
        && Amount::parse(shown(total)).is_ok_and(|total| first + step > total)
    {
        let detail = format!("one step {} is larger than capacity value: {}", first + step, shown(total));
        errors.invalid(&path, step.to_string(), detail);
    }
    if since(37) && !has_fractions {
        let is_negative = refuse(i128::is_negative, "must be greater than or equal to 0", errors);
        let is_large = |amount| amount > i128::from(i64::MAX) * UNIT;
        if refuse(is_large, "must not be larger than 9223372036854775807", errors) || is_negative {
            return;
        }
    }
    for value in [default, max].into_iter().filter(|value| !value.is_null()) {
        if (units(value) - units(min)) % units(step) != 0 {
            let detail = format!("value is not a multiple of a given step ({}) from ({})", shown(step), shown(min));
            errors.invalid(&path, shown(value), detail);
        }
    }
}
