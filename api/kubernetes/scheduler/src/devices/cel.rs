//! Device selectors in CEL, with the variable `device` and Kubernetes' libraries
//! ("Common Expression Language in Kubernetes" and "ResourceClaim v1", `selectors`, of the Kubernetes documentation).

use kelson_cel::device::{DeviceFacts, Selector};
use kelson_cel::{Quantity, Semver, Value};
use kelson_sched::{Device, DeviceAttribute, DeviceSelector, SelectorLanguage};

/// Compiler for device selectors.
#[derive(Debug)]
pub struct Cel;

#[derive(Debug)]
struct Compiled(Selector);

impl SelectorLanguage for Cel {
    fn compile(&self, expression: &str) -> Result<Box<dyn DeviceSelector>, String> {
        Ok(Box::new(Compiled(Selector::new(expression)?)))
    }
}

fn attribute(value: &DeviceAttribute) -> Value<'_> {
    match value {
        DeviceAttribute::Int(value) => Value::Int(*value),
        DeviceAttribute::Bool(value) => Value::Bool(*value),
        DeviceAttribute::Text(text) => Value::from(&**text),
        // The API server does not accept invalid versions.
        DeviceAttribute::Version(text) => {
            Semver::parse(text).map_or(Value::from(&**text), |it| Value::Semver(it.into()))
        }
    }
}

impl DeviceSelector for Compiled {
    fn matches(&self, driver: &str, device: &Device) -> Result<bool, String> {
        // Amounts outside of the range are limited to it.
        let quantity =
            |amount: &str| Value::Quantity(Quantity::parse(amount).unwrap_or(Quantity::count(i64::MAX)).into());
        let facts = DeviceFacts {
            driver,
            allows_multiple_allocations: device.is_shared,
            attributes: device.attributes.iter().map(|(name, value)| (&**name, attribute(value))).collect(),
            capacity: device.capacity.iter().map(|(name, amount)| (&**name, quantity(amount))).collect(),
        };
        self.0.matches(facts).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_say_what_kubernetes_documents() {
        let language = Cel;
        let device = Device {
            attributes: vec![
                ("model".into(), DeviceAttribute::Text("a100".into())),
                ("cores".into(), DeviceAttribute::Int(8)),
                ("healthy".into(), DeviceAttribute::Bool(true)),
                ("driverVersion".into(), DeviceAttribute::Version("1.2.10".into())),
                ("pcie.com/root".into(), DeviceAttribute::Text("pci0".into())),
            ],
            capacity: vec![("memory".into(), "40Gi".into()), ("net.com/speed".into(), "1500m".into())],
            ..Device::default()
        };
        let ask = |expression: &str| {
            let selector = language.compile(expression).unwrap_or_else(|error| panic!("{expression}: {error}"));
            selector.matches("gpu.com", &device)
        };
        for (expression, want) in [
            ("true", true),
            ("device.driver == 'gpu.com'", true),
            ("device.driver == 'other.com'", false),
            ("device.attributes['gpu.com'].model == 'a100'", true),
            ("device.attributes[\"gpu.com\"].cores > 4 && device.attributes['gpu.com'].healthy", true),
            ("device.attributes['pcie.com'].root.startsWith('pci')", true),
            ("device.attributes['gpu.com'].model.matches('^a[0-9]+$')", true),
            ("device.attributes['gpu.com'].model in ['h100', 'a100']", true),
            ("'gpu.com' in device.attributes && !('x.com' in device.attributes)", true),
            ("has(device.attributes['gpu.com'].model)", true),
            ("has(device.attributes['gpu.com'].colour)", false),
            ("has(device.attributes['unknown.com'].model)", false),
            ("device.capacity['gpu.com'].memory.compareTo(quantity('40Gi')) == 0", true),
            ("device.capacity['gpu.com'].memory.isGreaterThan(quantity('40G'))", true),
            ("device.capacity['gpu.com'].memory.isLessThan(quantity('1Ti').sub(quantity('990Gi')))", false),
            ("device.capacity['net.com'].speed == quantity('1.5') && isQuantity('5k') && !isQuantity('k')", true),
            ("device.capacity['net.com'].speed.isInteger()", false),
            ("device.capacity['gpu.com'].memory.asInteger() == 42949672960", true),
            ("device.attributes['gpu.com'].driverVersion.compareTo(semver('1.2.9')) > 0", true),
            ("device.attributes['gpu.com'].driverVersion.isLessThan(semver('1.2.10-rc.1'))", false),
            ("device.attributes['gpu.com'].driverVersion.minor() == 2 && isSemver('1.0.0')", true),
            ("cel.bind(gpu, device.attributes['gpu.com'], gpu.healthy && gpu.cores == 8)", true),
            ("device.attributes['gpu.com'].model.lowerAscii() == 'a100'", true),
            ("device.attributes['gpu.com'].driverVersion == semver('1.2.10+build')", true),
            ("device.attributes['gpu.com'].driverVersion.isGreaterThan(semver('v1.2', true))", true),
            ("quantity('2Ei').isGreaterThan(quantity('1Ei')) && quantity('1u').isLessThan(quantity('2u'))", true),
            ("sets.contains(['a100', 'h100'], [device.attributes['gpu.com'].model])", true),
        ] {
            assert_eq!(ask(expression), Ok(want), "{expression}");
        }
        for (expression, why) in [
            ("device.attributes['gpu.com'].colour == 'red'", "no such key: colour"),
            ("device.attributes['unknown.com'].model == 'a100'", "no such key: model"),
            ("lists.range(800).distinct() == []", "operation cancelled: actual cost limit exceeded"),
            ("device.driver", "CEL result of type string could not be converted to bool"),
        ] {
            assert_eq!(ask(expression), Err(why.to_string()), "{expression}");
        }
        let malformed = ask("quantity('many').isInteger()").unwrap_err();
        assert!(malformed.starts_with("quantities must match"), "{malformed}");
        assert!(language.compile("device.attributes[").is_err());
    }
}
