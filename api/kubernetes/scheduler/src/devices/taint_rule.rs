//! DeviceTaintRules, which add a taint to the devices that they select.

use kelson_objects::{Object, resource};
use kelson_sched::{ResourceSlice, Taint};
use kelson_wire::kube::ObjectMeta;

use crate::convert::{self, keyed};
use crate::devices::view::taint;

/// A DeviceTaintRule.
#[derive(Debug)]
pub struct TaintRuleView {
    meta: ObjectMeta,
    /// `None` if the rule has no selector, or its effect does not concern scheduling.
    pub rule: Option<TaintRule>,
}

/// A taint and its devices. A name that is `None` matches all.
#[derive(Clone, Debug, PartialEq)]
pub struct TaintRule {
    driver: Option<String>,
    pool: Option<String>,
    device: Option<String>,
    taint: Taint,
}

keyed!(TaintRuleView from resource::DeviceTaintRule);

impl From<resource::DeviceTaintRule> for TaintRuleView {
    fn from(object: resource::DeviceTaintRule) -> TaintRuleView {
        let spec = object.spec();
        let rule = spec.device_selector().present().zip(taint(spec.taint())).map(|(selector, taint)| TaintRule {
            driver: selector.driver().map(String::from),
            pool: selector.pool().map(String::from),
            device: selector.device().map(String::from),
            taint,
        });
        TaintRuleView { rule, meta: convert::object_meta(object.metadata()) }
    }
}

fn matches(wanted: Option<&str>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted == name)
}

impl TaintRule {
    /// Whether the rule selects the driver and the pool of a slice.
    pub fn concerns(&self, slice: &ResourceSlice) -> bool {
        matches(self.driver.as_deref(), &slice.driver) && matches(self.pool.as_deref(), &slice.pool)
    }

    /// Adds the taint to the selected devices of a slice.
    pub fn apply(&self, slice: &mut ResourceSlice) {
        if self.concerns(slice) {
            let selected = slice.devices.iter_mut().filter(|device| matches(self.device.as_deref(), &device.name));
            selected.for_each(|device| device.taints.push(self.taint.clone()));
        }
    }
}
