//! Capacities of devices between the API's quantities and the core's thousandths.

use kelson_objects::{Map, Object, resource};
use kelson_sched::{CapacityAmount, DeviceCapacity, ValidAmounts};
use kelson_wire::kube::{amount, quantity};

/// An invalid amount counts as more than any device provides.
pub fn millis(text: &str) -> i64 {
    quantity::millis(text).unwrap_or(i64::MAX)
}

/// Reads requested or consumed capacities.
pub fn amounts(amounts: &Map<String>) -> Vec<CapacityAmount> {
    amounts.iter().map(|(name, amount)| CapacityAmount { name: name.into(), amount: millis(amount) }).collect()
}

/// Reads a capacity of a device.
pub fn of_device(name: &str, capacity: &resource::DeviceCapacity) -> DeviceCapacity {
    let policy = capacity.request_policy();
    let valid = match policy.valid_range().present() {
        Some(range) => ValidAmounts::Range {
            min: millis(range.min().unwrap_or_default()),
            max: range.max().map(millis),
            step: range.step().map(millis),
        },
        None if policy.valid_values().is_empty() => ValidAmounts::Any,
        None => ValidAmounts::Values(policy.valid_values().iter().map(millis).collect()),
    };
    let total = millis(capacity.value().unwrap_or_default());
    DeviceCapacity { name: name.into(), total, default: policy.default().map(millis), valid }
}

/// Rounds the start and the step of a range with steps up to whole units.
pub fn round_range(capacity: &mut DeviceCapacity) {
    if let ValidAmounts::Range { min, step: Some(step), .. } = &mut capacity.valid {
        for millis in [min, step] {
            *millis = millis.saturating_add(999) / 1000 * 1000;
        }
    }
}

/// Returns the shorter of the decimal and the binary form of an amount.
pub fn shortest(millis: i64) -> String {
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
