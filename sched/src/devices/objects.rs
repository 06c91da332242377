//! Devices, device classes and resource claims ("Dynamic Resource Allocation" of the Kubernetes documentation).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::devices::capacity::{self, CapacityAmount, DeviceCapacity};
use crate::nodes::selector::NodeSelectorTerm;
use crate::nodes::taint::{Taint, Toleration};

/// Reference of a pod to a ResourceClaim.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PodResourceClaim {
    /// Name of a claim in the pod's namespace.
    Named(Arc<str>),
    /// Claim that was created from a template for the pod of this name. The pod must own the claim
    /// ([`crate::PodTemplate::uid`]).
    Generated { claim: Arc<str>, pod: Arc<str> },
    /// The claim will be created from a template for the pod of this name.
    Awaited { pod: Arc<str> },
}

/// Value of a device attribute.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum DeviceAttribute {
    Int(i64),
    Bool(bool),
    Text(Arc<str>),
    /// Semantic version in canonical form.
    Version(Arc<str>),
}

/// Nodes on which devices can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeSelection {
    /// Name of the only node.
    Node(Arc<str>),
    AllNodes,
    /// Nodes that match one of the terms.
    Selected(Vec<NodeSelectorTerm>),
    /// Each device has its own selection ([`Device::reach`]).
    PerDevice,
    /// The API object has a selection that this version does not support.
    Nowhere,
}

/// Amount of a shared counter that a pool provides or a device consumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter {
    pub set: Arc<str>,
    pub name: Arc<str>,
    /// Amount in thousandths.
    pub amount: i64,
}

/// A device of a ResourceSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    pub name: Arc<str>,
    /// Attributes by name. Names without a domain are in the domain of the driver.
    pub attributes: Vec<(Arc<str>, DeviceAttribute)>,
    /// Capacities by name, as quantities in text form.
    pub capacity: Vec<(Arc<str>, Arc<str>)>,
    /// Taints that keep new pods away from the device.
    pub taints: Vec<Taint>,
    /// Nodes on which the device can be used, if the slice selects nodes per device.
    pub reach: Option<NodeSelection>,
    pub counters: Vec<Counter>,
    /// The device requires a feature that this version does not support. It is never allocated.
    pub unsupported: bool,
    /// `allowMultipleAllocations`: claims share the device as far as its capacities allow.
    pub is_shared: bool,
    /// The capacities as numbers, with their request policies.
    pub consumable: Vec<DeviceCapacity>,
    /// An allocation is valid only on the node that it was made for.
    pub binds_to_node: bool,
    pub binding: BindingConditions,
}

/// Conditions in the status of an allocated device that decide whether its pod can be bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BindingConditions {
    /// All of these must be true.
    pub required: Vec<Arc<str>>,
    /// If one of these is true, the allocation has failed.
    pub failures: Vec<Arc<str>>,
}

impl Device {
    /// Returns the thousandths of the device that a request for these capacities takes, from 1 to 1000. `None` if the
    /// device cannot serve it.
    pub fn thousandths(&self, requested: &[CapacityAmount]) -> Option<u16> {
        let amounts = capacity::consumption(&self.consumable, requested)?;
        let part = if self.is_shared { capacity::thousandths_of(&self.consumable, amounts.iter()) } else { 1000 };
        capacity::is_within(&self.consumable, amounts.iter()).then_some(part.max(1))
    }

    /// Returns the value of an attribute by its full name, `domain/name`.
    pub fn attribute(&self, driver: &str, name: &str) -> Option<&DeviceAttribute> {
        let find = |name: &str| self.attributes.iter().find(|(have, _)| **have == *name).map(|(_, value)| value);
        find(name).or_else(|| find(name.strip_prefix(driver)?.strip_prefix('/')?))
    }
}

/// A ResourceSlice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceSlice {
    pub driver: Arc<str>,
    pub pool: Arc<str>,
    /// Generation of the pool. Slices of older generations are ignored.
    pub generation: i64,
    /// Number of slices that the pool has in this generation.
    pub slices: i64,
    pub reach: NodeSelection,
    pub devices: Vec<Device>,
    /// Counters that the devices of the pool share.
    pub counters: Vec<Counter>,
}

/// A DeviceClass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceClass {
    /// Selectors that each device of the class matches.
    pub selectors: Vec<Arc<str>>,
}

/// Number of devices that a request allocates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AllocationMode {
    Exactly(usize),
    /// All matching devices on the node, at least one.
    All,
}

/// Alternative of a request: the API's `exactly`, or one entry of `firstAvailable`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeviceSubRequest {
    /// Name of the subrequest. Empty for `exactly`.
    pub name: Arc<str>,
    /// Name of the DeviceClass.
    pub class: Arc<str>,
    /// Selectors that each device must match, in addition to those of the class.
    pub selectors: Vec<Arc<str>>,
    pub amount: AllocationMode,
    /// Admin access: allocated devices can be used, and stay allocated to their claims.
    pub admin: bool,
    pub tolerations: Vec<Toleration>,
}

/// A request of a claim.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeviceRequest {
    pub name: Arc<str>,
    /// Subrequests in order of preference. Empty if the API object has a kind of request that this version does not
    /// support.
    pub choices: Vec<DeviceSubRequest>,
}

impl DeviceRequest {
    /// Name that results and constraints use for a subrequest.
    pub fn full_name(&self, choice: &DeviceSubRequest) -> Arc<str> {
        if choice.name.is_empty() { self.name.clone() } else { format!("{}/{}", self.name, choice.name).into() }
    }
}

/// Condition on an attribute, given by its full name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum DeviceRule {
    /// All devices have the same value.
    Match(Arc<str>),
    /// All devices have different values.
    Distinct(Arc<str>),
    /// Constraint that this version does not support. No device satisfies it.
    Unknown,
}

/// Constraint on the devices of a claim.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeviceConstraint {
    /// Names of requests or subrequests. Empty for all requests of the claim.
    pub requests: Vec<Arc<str>>,
    pub rule: DeviceRule,
}

/// Device that is allocated to a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllocatedDevice {
    /// Full name of the request or subrequest.
    pub request: Arc<str>,
    pub driver: Arc<str>,
    pub pool: Arc<str>,
    pub device: Arc<str>,
    /// Admin access: the device can be allocated to another claim as well.
    pub admin: bool,
}

/// Devices that are allocated to a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocation {
    pub devices: Vec<AllocatedDevice>,
    /// Nodes on which the claim can be used: those that match one of the terms. `None` for all nodes.
    pub nodes: Option<Vec<NodeSelectorTerm>>,
    /// Consumed capacities of each shared device, by index in `devices`.
    pub shares: BTreeMap<usize, Vec<CapacityAmount>>,
    /// Conditions of each device that has any, by index in `devices`.
    pub binding: BTreeMap<usize, BindingConditions>,
}

/// A ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceClaim {
    pub requests: Vec<DeviceRequest>,
    pub constraints: Vec<DeviceConstraint>,
    pub allocation: Option<Allocation>,
    /// The claim is being deleted.
    pub terminating: bool,
    /// The uid of the controlling owner.
    pub owner: Option<Arc<str>>,
    /// Capacities that each device must provide, by full name of the request or subrequest.
    pub capacities: BTreeMap<Arc<str>, Vec<CapacityAmount>>,
}

/// Extended resource of a pod that a DeviceClass provides, on the nodes that do not advertise the resource.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeviceBackedResource {
    pub name: Arc<str>,
    /// Name of the DeviceClass.
    pub class: Arc<str>,
    /// Number of devices, by name of the request.
    pub requests: Vec<(Arc<str>, usize)>,
}

/// Name of the claim for a pod's [`DeviceBackedResource`]s, which exists only after the pod is placed. In a
/// [`DevicePlan`] the pod's number follows it.
pub const EXTENDED_RESOURCE_CLAIM: &str = "<extended-resources>";

/// Allocation of each claim, by name. The allocations must be written before the pod can be bound.
pub type DevicePlan = Vec<(Arc<str>, Allocation)>;

/// Language of device selectors.
pub trait SelectorLanguage: std::fmt::Debug + Send + Sync {
    /// Compiles an expression.
    ///
    /// # Errors
    /// Returns the compiler's message.
    fn compile(&self, expression: &str) -> Result<Box<dyn DeviceSelector>, String>;
}

/// Compiled device selector.
pub trait DeviceSelector: std::fmt::Debug + Send + Sync {
    /// Evaluates the selector for a device of this driver. The result for one device is always the same.
    ///
    /// # Errors
    /// Returns the message of a runtime error.
    fn matches(&self, driver: &str, device: &Device) -> Result<bool, String>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_found_by_their_full_names() {
        let attributes =
            vec![("model".into(), DeviceAttribute::Int(1)), ("other.com/model".into(), DeviceAttribute::Int(2))];
        let device = Device { attributes, ..Device::default() };
        for (name, value) in [
            ("gpu.com/model", Some(1)),
            ("other.com/model", Some(2)),
            ("gpu.com/other", None),
            ("gpu.comb/model", None),
            ("third.com/model", None),
        ] {
            assert_eq!(device.attribute("gpu.com", name), value.map(DeviceAttribute::Int).as_ref(), "{name}");
        }
    }
}
