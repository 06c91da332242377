//! Conversion of devices, device classes and claims to API objects.

use std::sync::Arc;

use kelson_sched::{
    AllocatedDevice, Allocation, AllocationMode, BindingConditions, CapacityAmount, Counter, Device, DeviceAttribute,
    DeviceCapacity, DeviceClass, DeviceConstraint, DeviceRequest, DeviceRule, DeviceSubRequest, NodeSelection,
    PodResourceClaim, ResourceClaim, ResourceSlice, ValidAmounts,
};
use serde_json::{Map, Value, json};

use super::{node_term, taint, toleration};
use crate::consumable::{EXTENDED_RESOURCE, PROVIDER};
use crate::gear::Gear;
use crate::random::disks::Key;

/// Returns a claim for the pod's spec, and for its status if it was created from a template.
pub fn used((at, claim): (usize, &PodResourceClaim)) -> (Value, Option<Value>) {
    let name = format!("c{at}");
    match claim {
        PodResourceClaim::Named(claim) => (json!({ "name": name, "resourceClaimName": &**claim }), None),
        PodResourceClaim::Generated { claim, .. } => {
            let made = json!({ "name": name, "resourceClaimName": &**claim });
            (json!({ "name": name, "resourceClaimTemplateName": "template" }), Some(made))
        }
        PodResourceClaim::Awaited { .. } => (json!({ "name": name, "resourceClaimTemplateName": "template" }), None),
    }
}

/// Converts an expression of [`crate::gear::Words`] to CEL.
fn cel(expression: &str) -> String {
    let (word, rest) = expression.split_once(' ').unwrap_or(("", expression));
    let value = rest.trim_start_matches("model=");
    let is = format!("device.attributes['gpu.com'].model == '{value}'");
    let known = "'model' in device.attributes['gpu.com']";
    match word {
        "must" => is,
        "not" => format!("!({known} && {is})"),
        _ => format!("{known} && {is}"),
    }
}

fn selectors(expressions: &[Arc<str>]) -> Vec<Value> {
    expressions.iter().map(|one| json!({ "cel": { "expression": cel(one) } })).collect()
}

fn choice(choice: &DeviceSubRequest) -> Value {
    let mut value = json!({
        "deviceClassName": &*choice.class,
        "selectors": selectors(&choice.selectors),
        "tolerations": choice.tolerations.iter().map(toleration).collect::<Vec<_>>(),
    });
    match choice.amount {
        AllocationMode::Exactly(count) => {
            (value["allocationMode"], value["count"]) = (json!("ExactCount"), json!(count))
        }
        AllocationMode::All => value["allocationMode"] = json!("All"),
    }
    if choice.admin {
        value["adminAccess"] = json!(true);
    }
    if !choice.name.is_empty() {
        value["name"] = json!(&*choice.name);
    }
    value
}

/// Returns a quantity of whole units.
fn units(millis: i64) -> Value {
    json!((millis / 1000).to_string())
}

fn amounts(amounts: &[CapacityAmount]) -> Map<String, Value> {
    amounts.iter().map(|one| (one.name.to_string(), units(one.amount))).collect()
}

fn capacity(capacity: &DeviceCapacity) -> (String, Value) {
    let default = capacity.default.map(units);
    let policy = match &capacity.valid {
        ValidAmounts::Any => Value::Null,
        ValidAmounts::Values(values) => {
            json!({ "default": default, "validValues": values.iter().copied().map(units).collect::<Vec<_>>() })
        }
        ValidAmounts::Range { min, max, step } => {
            json!({ "default": default, "validRange": { "min": units(*min), "max": max.map(units), "step": step.map(units) } })
        }
    };
    (capacity.name.to_string(), json!({ "value": units(capacity.total), "requestPolicy": policy }))
}

/// Adds binding conditions to a device or to an allocation result.
fn conditions(binding: &BindingConditions, into: &mut Value) {
    for (name, kinds) in [("bindingConditions", &binding.required), ("bindingFailureConditions", &binding.failures)] {
        if !kinds.is_empty() {
            into[name] = kinds.iter().map(|kind| &**kind).collect();
        }
    }
}

fn request(claim: &ResourceClaim, request: &DeviceRequest) -> Value {
    let choice = |one: &DeviceSubRequest| {
        let mut value = choice(one);
        if let Some(requested) = claim.capacities.get(&request.full_name(one)) {
            value["capacity"] = json!({ "requests": amounts(requested) });
        }
        value
    };
    let name = &*request.name;
    match request.choices.as_slice() {
        [only] if only.name.is_empty() => json!({ "name": name, "exactly": choice(only) }),
        choices => json!({ "name": name, "firstAvailable": choices.iter().map(choice).collect::<Vec<_>>() }),
    }
}

fn constraint(constraint: &DeviceConstraint) -> Value {
    let mut value = json!({ "requests": constraint.requests.iter().map(|name| &**name).collect::<Vec<_>>() });
    match &constraint.rule {
        DeviceRule::Match(name) => value["matchAttribute"] = json!(&**name),
        DeviceRule::Distinct(name) => value["distinctAttribute"] = json!(&**name),
        DeviceRule::Unknown => {}
    }
    value
}

/// Returns `status.allocation` of a claim.
pub fn allocation(allocation: &Allocation) -> Value {
    let result = |(at, one): (usize, &AllocatedDevice)| {
        let driver = &*one.driver;
        let pool = &*one.pool;
        let device = &*one.device;
        let mut value = json!({ "request": &*one.request, "driver": driver, "pool": pool, "device": device });
        if one.admin {
            value["adminAccess"] = json!(true);
        }
        if let Some(share) = allocation.shares.get(&at) {
            (value["shareID"], value["consumedCapacity"]) = (json!("share"), amounts(share).into());
        }
        if let Some(binding) = allocation.binding.get(&at) {
            conditions(binding, &mut value);
        }
        value
    };
    let mut value =
        json!({ "devices": { "results": allocation.devices.iter().enumerate().map(result).collect::<Vec<_>>() } });
    if let Some(terms) = &allocation.nodes {
        value["nodeSelector"] = json!({ "nodeSelectorTerms": terms.iter().map(node_term).collect::<Vec<_>>() });
    }
    value
}

fn claim((namespace, name): &Key, claim: &ResourceClaim) -> Value {
    let mut metadata = json!({ "namespace": &**namespace, "name": &**name, "uid": format!("{namespace}-{name}") });
    if claim.terminating {
        metadata["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    }
    if let Some(uid) = &claim.owner {
        let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": "web-0", "uid": &**uid, "controller": true });
        metadata["ownerReferences"] = json!([owner]);
    }
    json!({
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": metadata,
        "spec": { "devices": {
            "requests": claim.requests.iter().map(|one| request(claim, one)).collect::<Vec<_>>(),
            "constraints": claim.constraints.iter().map(constraint).collect::<Vec<_>>(),
        } },
        "status": { "allocation": claim.allocation.as_ref().map(allocation) },
    })
}

/// Adds the node selection of a slice or device.
fn reach(reach: &NodeSelection, into: &mut Value) {
    match reach {
        NodeSelection::Node(name) => into["nodeName"] = json!(&**name),
        NodeSelection::AllNodes => into["allNodes"] = json!(true),
        NodeSelection::Selected(terms) => {
            into["nodeSelector"] = json!({ "nodeSelectorTerms": terms.iter().map(node_term).collect::<Vec<_>>() });
        }
        NodeSelection::PerDevice => into["perDeviceNodeSelection"] = json!(true),
        NodeSelection::Nowhere => {}
    }
}

/// Returns the counters of a set.
fn counters(counters: &[Counter], set: &str) -> Vec<Value> {
    let mut sets: Vec<&Arc<str>> = counters.iter().map(|one| &one.set).collect();
    sets.sort_unstable();
    sets.dedup();
    let of_set = |name: &&Arc<str>| {
        let inside = counters.iter().filter(|one| one.set == **name);
        let amount = |one: &Counter| (one.name.to_string(), json!({ "value": format!("{}m", one.amount) }));
        json!({ set: &***name, "counters": inside.map(amount).collect::<Map<_, _>>() })
    };
    sets.iter().map(of_set).collect()
}

fn device(device: &Device) -> Value {
    let attribute = |(name, value): &(Arc<str>, DeviceAttribute)| {
        let value = match value {
            DeviceAttribute::Int(value) => json!({ "int": value }),
            DeviceAttribute::Bool(value) => json!({ "bool": value }),
            DeviceAttribute::Text(value) => json!({ "string": &**value }),
            DeviceAttribute::Version(value) => json!({ "version": &**value }),
        };
        (name.to_string(), value)
    };
    let mut value = json!({
        "name": &*device.name,
        "attributes": device.attributes.iter().map(attribute).collect::<Map<_, _>>(),
        "taints": device.taints.iter().map(taint).collect::<Vec<_>>(),
        "consumesCounters": counters(&device.counters, "counterSet"),
        "capacity": device.consumable.iter().map(capacity).collect::<Map<_, _>>(),
        "allowMultipleAllocations": device.is_shared,
        "bindsToNode": device.binds_to_node,
    });
    conditions(&device.binding, &mut value);
    if let Some(one) = &device.reach {
        reach(one, &mut value);
    }
    value
}

fn slice(name: &str, slice: &ResourceSlice) -> Value {
    let mut spec = json!({
        "driver": &*slice.driver,
        "pool": { "name": &*slice.pool, "generation": slice.generation, "resourceSliceCount": slice.slices },
        "devices": slice.devices.iter().map(device).collect::<Vec<_>>(),
        "sharedCounters": counters(&slice.counters, "name"),
    });
    reach(&slice.reach, &mut spec);
    json!({ "apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": { "name": name }, "spec": spec })
}

fn class(name: &str, class: &DeviceClass) -> Value {
    json!({
        "apiVersion": "resource.k8s.io/v1",
        "kind": "DeviceClass",
        "metadata": { "name": name },
        "spec": {
            "selectors": selectors(&class.selectors),
            "extendedResourceName": (name == PROVIDER).then_some(EXTENDED_RESOURCE),
        },
    })
}

/// Returns all device objects.
pub fn gear(gear: &Gear) -> Vec<Value> {
    let claims = gear.claims.iter().map(|(key, one)| claim(key, one));
    let slices = gear.slices.iter().map(|(name, one)| slice(name, one));
    let classes = gear.classes.iter().map(|(name, one)| class(name, one));
    claims.chain(slices).chain(classes).collect()
}
