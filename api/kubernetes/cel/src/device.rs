//! The selectors of devices in resource claims and device classes, with their variable `device`.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use crate::check::{Checked, Dialect};
use crate::cost::Sizes;
use crate::error::EvaluationError;
use crate::run::Program;
use crate::types::{QUANTITY, Type, structure};
use crate::value::Value;

/// What a selector may cost for one device, by its estimate and when it runs.
pub const MAX_COST: u64 = 1_000_000;

/// The limits of a ResourceSlice: entries of a device, and bytes of a domain, of a name and of a value.
const MAX_ENTRIES: u64 = 32;
const MAX_DOMAIN: u64 = 63;
const MAX_NAME: u64 = 32;
const MAX_VALUE: u64 = 64;

static DEVICE: LazyLock<(Type, Sizes)> = LazyLock::new(|| {
    let by_domain = |value: u64, has_selectable_values: bool| {
        let names = Sizes { has_selectable_values, ..Sizes::map(MAX_ENTRIES, MAX_NAME, Sizes::new(value, 1)) };
        Sizes::map(MAX_ENTRIES, MAX_DOMAIN, names)
    };
    let fields = [
        ("driver", Type::String, Sizes::new(MAX_DOMAIN, 2)),
        ("allowMultipleAllocations", Type::Bool, Sizes::new(1, 4)),
        ("attributes", Type::Any.by_name().by_name(), by_domain(MAX_VALUE, true)),
        ("capacity", Type::Named(QUANTITY.into()).by_name().by_name(), by_domain(0, false)),
    ];
    let (types, fields) = fields.into_iter().map(|(name, ty, sizes)| ((name.into(), ty), (name.into(), sizes))).unzip();
    (structure("kubernetes.DRADevice", types), Sizes { fields, ..Sizes::default() })
});

fn check(source: &str, dialect: Dialect, minor: u32) -> Result<(Checked, Program), String> {
    let declarations = |name: &str| (name == "device").then(|| DEVICE.0.clone());
    let checked = Checked::in_version(source, &declarations, dialect, minor)
        .map_err(|error| format!("compilation failed: {error}"))?;
    if dialect != Dialect::Stored && !matches!(checked.ty, Type::Bool | Type::Any) {
        return Err(format!("must evaluate to bool or the unknown type, not {}", checked.ty));
    }
    let program = Program::new(&checked).map_err(|error| format!("program instantiation failed: {error}"))?;
    Ok((checked, program))
}

/// Checks a new selector, and estimates its cost.
///
/// # Errors
/// Its mistakes, in the words of Kubernetes.
pub fn highest_cost(source: &str) -> Result<u64, String> {
    highest_cost_in(source, u32::MAX)
}

/// [`highest_cost`] with only the functions that Kubernetes 1.`minor` allows.
///
/// # Errors
/// The same.
pub fn highest_cost_in(source: &str, minor: u32) -> Result<u64, String> {
    check(source, Dialect::Device, minor).map(|(checked, _)| checked.highest_cost(&DEVICE.1))
}

/// A device as selectors see it. A name without a domain belongs to the domain of the driver.
pub struct DeviceFacts<'d> {
    pub driver: &'d str,
    pub allows_multiple_allocations: bool,
    pub attributes: Vec<(&'d str, Value<'d>)>,
    pub capacity: Vec<(&'d str, Value<'d>)>,
}

/// A stored selector that is ready to run.
#[derive(Debug)]
pub struct Selector(Program);

impl Selector {
    /// Compiles a selector. Mistakes of types show when it runs.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn new(source: &str) -> Result<Selector, String> {
        check(source, Dialect::Stored, u32::MAX).map(|(_, program)| Selector(program))
    }

    /// Whether the selector accepts a device.
    ///
    /// # Errors
    /// If it fails, has no boolean result, or costs more than [`MAX_COST`].
    pub fn matches<'d>(&self, device: DeviceFacts<'d>) -> Result<bool, EvaluationError> {
        let by_domain = |values: Vec<(&'d str, Value<'d>)>| {
            let mut domains: BTreeMap<&str, Vec<_>> = BTreeMap::new();
            for (name, value) in values {
                let (domain, name) = name.split_once('/').unwrap_or((device.driver, name));
                domains.entry(domain).or_default().push((Arc::from(name), Ok(value)));
            }
            let domains = domains.into_iter().map(|(domain, values)| (domain.into(), Ok(Value::from_entries(values))));
            Value::from_entries(domains).opened()
        };
        let fields = [
            ("driver", device.driver.into()),
            ("allowMultipleAllocations", Value::Bool(device.allows_multiple_allocations)),
            ("attributes", by_domain(device.attributes)),
            ("capacity", by_domain(device.capacity)),
        ];
        let device = Value::from_entries(fields.map(|(name, value)| (name.into(), Ok(value))));
        match self.0.evaluate(&|name| (name == "device").then(|| Ok(device.clone())), MAX_COST).0? {
            Value::Bool(matches) => Ok(matches),
            other => Err(EvaluationError::new(format!(
                "CEL result of type {} could not be converted to bool",
                other.type_name()
            ))),
        }
    }
}
