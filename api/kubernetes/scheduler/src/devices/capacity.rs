//! Capacities of devices between the API's quantities and the core's thousandths.

use kelson_sched::{CapacityAmount, DeviceCapacity, ValidAmounts};
use kelson_wire::kube::{amount, quantity};
use serde_json::{Map, Value};

use crate::devices::raw;
use crate::raw::{StringMap, Text, shared};

/// An invalid amount counts as more than any device provides.
pub fn millis(text: &Text<'_>) -> i64 {
    quantity::millis(text).unwrap_or(i64::MAX)
}

/// Reads requested or consumed capacities.
pub fn amounts(raw: &StringMap<'_>) -> Vec<CapacityAmount> {
    raw.0.iter().map(|(name, amount)| CapacityAmount { name: shared(name), amount: millis(amount) }).collect()
}

/// Reads a capacity of a device.
pub fn of_device(name: &str, raw: &raw::Capacity<'_>) -> DeviceCapacity {
    let policy = &raw.request_policy;
    let valid = match &policy.valid_range {
        Some(range) => ValidAmounts::Range {
            min: millis(&range.min),
            max: range.max.as_ref().map(millis),
            step: range.step.as_ref().map(millis),
        },
        None if policy.valid_values.is_empty() => ValidAmounts::Any,
        None => ValidAmounts::Values(policy.valid_values.iter().map(millis).collect()),
    };
    DeviceCapacity { name: name.into(), total: millis(&raw.value), default: policy.default.as_ref().map(millis), valid }
}

/// Returns `consumedCapacity` of an allocation result.
pub fn to_json(amounts: &[CapacityAmount]) -> Map<String, Value> {
    amounts.iter().map(|one| (one.name.to_string(), Value::String(shortest(one.amount)))).collect()
}

/// Returns the shorter of the decimal and the binary form of an amount.
fn shortest(millis: i64) -> String {
    const KIBI: i64 = 1024 * 1000;
    let canonical = |text: String| amount::canonical(&text).map_or_else(|_| text.clone(), |text| text.into_owned());
    let decimal = canonical(format!("{millis}m"));
    let binary = (millis % KIBI == 0).then(|| canonical(format!("{}Ki", millis / KIBI)));
    binary.filter(|binary| binary.len() < decimal.len()).unwrap_or(decimal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_written_as_users_write_them() {
        for text in ["0", "500m", "3", "10G", "4Gi", "1536Mi"] {
            assert_eq!(shortest(quantity::millis(text).unwrap()), text);
        }
    }
}
