//! Resource claims, resource slices and device classes, reduced to the fields that the scheduler uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use kelson_sched::{
    AllocatedDevice, Allocation, AllocationMode, BindingConditions, Counter, Device, DeviceAttribute, DeviceClass,
    DeviceConstraint, DeviceRequest, DeviceRule, DeviceSubRequest, NodeSelection, PodResourceClaim, PodTemplate,
    ResourceClaim, ResourceSlice, Taint, TaintEffect,
};
use kelson_wire::kube::{Keyed, ObjectMeta, timestamp};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::convert::{term, toleration};
use crate::devices::readiness::Readiness;
use crate::devices::{capacity, extended, raw};
use crate::raw::{Meta, NodeSelector, PodSpec, PodStatus, Taint as RawTaint, Text, shared};

/// Finalizer of allocated claims. It delays their deletion until the devices are deallocated.
pub const PROTECTION: &str = "resource.kubernetes.io/delete-protection";

/// A ResourceClaim.
#[derive(Debug)]
pub struct ResourceClaimView {
    meta: ObjectMeta,
    pub claim: ResourceClaim,
    /// Entries of `status.reservedFor`, in JSON form.
    pub reserved_for: Vec<Value>,
    /// Entries of `spec.devices.config`, in JSON form.
    pub config: Vec<Value>,
    /// Tolerations by full name of the request or subrequest, in JSON form.
    pub tolerations: Vec<(Arc<str>, Vec<Value>)>,
    pub readiness: Readiness,
    /// A scheduler created the claim for the extended resources of its owner.
    is_extended: bool,
}

impl ResourceClaimView {
    /// Returns the uid of the pod for whose extended resources the claim was created.
    pub fn extended_for(&self) -> Option<&Arc<str>> {
        self.claim.owner.as_ref().filter(|_| self.is_extended)
    }

    /// Whether the claim is reserved for a pod.
    pub fn is_reserved_for(&self, pod: &str) -> bool {
        self.reserved_for.iter().any(|one| one["uid"] == pod)
    }
}

/// A DeviceClass.
#[derive(Debug)]
pub struct DeviceClassView {
    meta: ObjectMeta,
    pub class: DeviceClass,
    /// Entries of `spec.config`, in JSON form.
    pub config: Vec<Value>,
    /// `spec.extendedResourceName`.
    pub extended_resource: Option<Arc<str>>,
    pub created: Option<SystemTime>,
}

/// A ResourceSlice.
#[derive(Debug)]
pub struct ResourceSliceView {
    meta: ObjectMeta,
    pub slice: ResourceSlice,
}

macro_rules! keyed {
    ($($name:ident from $raw:ident),*) => {
        $(
            impl Keyed for $name {
                fn meta(&self) -> &ObjectMeta {
                    &self.meta
                }
            }

            impl<'de> Deserialize<'de> for $name {
                fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                    Ok(raw::$raw::deserialize(deserializer)?.into())
                }
            }
        )*
    };
}

keyed!(ResourceClaimView from Claim, DeviceClassView from Class, ResourceSliceView from Slice);

/// Keeps only the metadata that the scheduler uses.
fn slim(meta: ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: meta.name,
        namespace: meta.namespace,
        uid: meta.uid,
        resource_version: meta.resource_version,
        deletion_timestamp: meta.deletion_timestamp,
        finalizers: meta.finalizers,
        ..ObjectMeta::default()
    }
}

/// An unsupported kind of selector becomes an expression that does not compile.
fn selectors(raw: &[raw::Selector<'_>]) -> Vec<Arc<str>> {
    raw.iter().map(|one| one.cel.as_ref().map_or_else(|| "".into(), |cel| shared(&cel.expression))).collect()
}

/// Returns `None` for an unsupported allocation mode.
fn choice(raw: &raw::Choice<'_>) -> Option<DeviceSubRequest> {
    let amount = match raw.allocation_mode.as_str() {
        "" | "ExactCount" => AllocationMode::Exactly(usize::try_from(raw.count.max(1)).ok()?),
        "All" => AllocationMode::All,
        _ => return None,
    };
    Some(DeviceSubRequest {
        name: shared(&raw.name),
        class: shared(&raw.device_class_name),
        selectors: selectors(&raw.selectors),
        amount,
        admin: raw.admin_access,
        tolerations: raw.tolerations.iter().filter_map(|one| toleration(&one.toleration)).collect(),
    })
}

fn request(raw: &raw::Request<'_>) -> DeviceRequest {
    let choices: Option<Vec<DeviceSubRequest>> = match &raw.exactly {
        Some(exactly) => choice(exactly).map(|choice| vec![choice]),
        None => raw.first_available.iter().map(choice).collect(),
    };
    DeviceRequest { name: shared(&raw.name), choices: choices.unwrap_or_default() }
}

fn constraint(raw: &raw::Constraint<'_>) -> DeviceConstraint {
    let rule = match (&raw.match_attribute, &raw.distinct_attribute) {
        (Some(name), _) => DeviceRule::Match(shared(name)),
        (None, Some(name)) => DeviceRule::Distinct(shared(name)),
        (None, None) => DeviceRule::Unknown,
    };
    DeviceConstraint { requests: raw.requests.iter().map(shared).collect(), rule }
}

fn allocation(raw: &raw::Allocation<'_>) -> Allocation {
    let result = |one: &raw::AllocatedDevice<'_>| AllocatedDevice {
        request: shared(&one.request),
        driver: shared(&one.driver),
        pool: shared(&one.pool),
        device: shared(&one.device),
        admin: one.admin_access,
    };
    let terms = |selector: &NodeSelector<'_>| selector.node_selector_terms.iter().map(term).collect();
    let results = &raw.devices.results;
    let shares = results.iter().enumerate().filter(|(_, one)| one.share_id.is_some());
    Allocation {
        devices: results.iter().map(result).collect(),
        shares: shares.map(|(at, one)| (at, capacity::amounts(&one.consumed_capacity))).collect(),
        // The conditions of an allocated claim are read as its `Readiness`.
        binding: BTreeMap::new(),
        nodes: raw.node_selector.as_ref().map(terms),
    }
}

impl From<raw::Claim<'_>> for ResourceClaimView {
    fn from(raw: raw::Claim<'_>) -> ResourceClaimView {
        let meta = raw.metadata;
        let devices = raw.spec.devices;
        let mut claim = ResourceClaim {
            requests: devices.requests.iter().map(request).collect(),
            constraints: devices.constraints.iter().map(constraint).collect(),
            allocation: raw.status.allocation.as_ref().map(allocation),
            terminating: meta.is_terminating(),
            owner: meta.controller().map(|owner| owner.uid.as_str().into()),
            capacities: BTreeMap::new(),
        };
        let mut tolerations = Vec::new();
        for (request, raw) in claim.requests.iter().zip(&devices.requests) {
            for (choice, raw) in request.choices.iter().zip(raw.exactly.iter().chain(&raw.first_available)) {
                let values: Vec<Value> = raw.tolerations.iter().map(|one| one.value.clone()).collect();
                if !values.is_empty() {
                    tolerations.push((request.full_name(choice), values));
                }
                if !raw.capacity.requests.0.is_empty() {
                    claim.capacities.insert(request.full_name(choice), capacity::amounts(&raw.capacity.requests));
                }
            }
        }
        ResourceClaimView {
            claim,
            readiness: Readiness::of(&raw.status),
            reserved_for: raw.status.reserved_for,
            config: devices.config,
            tolerations,
            is_extended: meta.annotations.get(extended::ANNOTATION).is_some_and(|value| value.as_str() == "true"),
            meta: slim(meta),
        }
    }
}

impl From<raw::Class<'_>> for DeviceClassView {
    fn from(raw: raw::Class<'_>) -> DeviceClassView {
        let class = DeviceClass { selectors: selectors(&raw.spec.selectors) };
        DeviceClassView {
            class,
            extended_resource: raw.spec.extended_resource_name.as_ref().map(shared),
            config: raw.spec.config,
            created: raw.metadata.creation_timestamp.as_deref().and_then(timestamp::parse),
            meta: slim(raw.metadata),
        }
    }
}

fn reach(node: &Text<'_>, all: bool, selector: Option<&NodeSelector<'_>>) -> NodeSelection {
    match selector {
        _ if !node.is_empty() => NodeSelection::Node(shared(node)),
        _ if all => NodeSelection::AllNodes,
        Some(selector) => NodeSelection::Selected(selector.node_selector_terms.iter().map(term).collect()),
        None => NodeSelection::Nowhere,
    }
}

fn counters(raw: &[raw::CounterSet<'_>], of: impl Fn(&raw::CounterSet<'_>) -> Arc<str>) -> Vec<Counter> {
    let mut counters = Vec::new();
    for set in raw {
        let counter = |(name, value): (&String, &raw::Capacity<'_>)| Counter {
            set: of(set),
            name: name.as_str().into(),
            amount: capacity::millis(&value.value),
        };
        counters.extend(set.counters.iter().map(counter));
    }
    counters
}

fn attribute(raw: &raw::DeviceAttribute<'_>) -> Option<DeviceAttribute> {
    let text = raw.string.as_ref().map(|text| DeviceAttribute::Text(shared(text)));
    let number = raw.int.map(DeviceAttribute::Int).or(raw.bool.map(DeviceAttribute::Bool));
    number.or(text).or(raw.version.as_ref().map(|text| DeviceAttribute::Version(shared(text))))
}

fn device(raw: &raw::Device<'_>, per_device: bool) -> Device {
    let taint = |taint: &RawTaint<'_>| {
        let effect = TaintEffect::parse(&taint.effect).filter(|effect| *effect != TaintEffect::PreferNoSchedule)?;
        Some(Taint { key: taint.key.to_string(), value: taint.value.to_string(), effect })
    };
    let named = |(name, value): (&String, &raw::DeviceAttribute<'_>)| Some((name.as_str().into(), attribute(value)?));
    Device {
        name: shared(&raw.name),
        attributes: raw.attributes.iter().filter_map(named).collect(),
        capacity: raw.capacity.iter().map(|(name, one)| (name.as_str().into(), shared(&one.value))).collect(),
        taints: raw.taints.iter().filter_map(taint).collect(),
        reach: per_device.then(|| reach(&raw.node_name, raw.all_nodes, raw.node_selector.as_ref())),
        counters: counters(&raw.consumes_counters, |set| shared(&set.counter_set)),
        unsupported: raw.node_allocatable_resource_mappings.is_some(),
        is_shared: raw.allow_multiple_allocations,
        consumable: raw.capacity.iter().map(|(name, one)| capacity::of_device(name, one)).collect(),
        binds_to_node: raw.binds_to_node,
        binding: BindingConditions {
            required: raw.binding_conditions.iter().map(shared).collect(),
            failures: raw.binding_failure_conditions.iter().map(shared).collect(),
        },
    }
}

impl From<raw::Slice<'_>> for ResourceSliceView {
    fn from(raw: raw::Slice<'_>) -> ResourceSliceView {
        let spec = raw.spec;
        let per_device = spec.per_device_node_selection;
        let slice = ResourceSlice {
            driver: shared(&spec.driver),
            pool: shared(&spec.pool.name),
            generation: spec.pool.generation,
            slices: spec.pool.resource_slice_count,
            reach: if per_device {
                NodeSelection::PerDevice
            } else {
                reach(&spec.node_name, spec.all_nodes, spec.node_selector.as_ref())
            },
            devices: spec.devices.iter().map(|one| device(one, per_device)).collect(),
            counters: counters(&spec.shared_counters, |set| shared(&set.name)),
        };
        ResourceSliceView { slice, meta: slim(raw.metadata) }
    }
}

/// Adds a pod's resource claims to its template.
pub fn complete(template: &mut PodTemplate, meta: &Meta<'_>, spec: &PodSpec<'_>, status: &PodStatus<'_>) {
    for used in &spec.resource_claims {
        if let Some(name) = &used.resource_claim_name {
            template.claims.push(PodResourceClaim::Named(shared(name)));
            continue;
        }
        let made = status.resource_claim_statuses.iter().find(|made| *made.name == *used.name);
        match made.map(|made| &made.resource_claim_name) {
            Some(Some(claim)) => {
                template.claims.push(PodResourceClaim::Generated { claim: shared(claim), pod: shared(&meta.name) });
                template.uid = Some(shared(&meta.uid));
            }
            // The template did not need a claim.
            Some(None) => {}
            None => template.claims.push(PodResourceClaim::Awaited { pod: shared(&meta.name) }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read<T: for<'de> Deserialize<'de>>(json: &str) -> T {
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
    }

    #[test]
    fn a_claim_is_read_in_full() {
        let view: ResourceClaimView = read(
            r#"{"metadata":{"name":"gpu","namespace":"d","uid":"c","resourceVersion":"7","finalizers":["x"],
                "ownerReferences":[{"uid":"p","controller":true}]},
              "spec":{"devices":{
                "requests":[
                  {"name":"a","exactly":{"deviceClassName":"gpu.com","allocationMode":"ExactCount","count":2,
                    "adminAccess":true,"selectors":[{"cel":{"expression":"true"}}],
                    "tolerations":[{"key":"k","operator":"Exists","effect":"NoSchedule"}]}},
                  {"name":"b","firstAvailable":[{"name":"big","deviceClassName":"big.com","allocationMode":"All"},
                    {"name":"small","deviceClassName":"small.com"}]},
                  {"name":"c","exactly":{"deviceClassName":"gpu.com","capacity":{"requests":{"memory":"1Gi"}}}},
                  {"name":"d"}],
                "constraints":[{"requests":["a"],"matchAttribute":"gpu.com/numa"},{"distinctAttribute":"gpu.com/id"},{}],
                "config":[{"opaque":{"driver":"gpu.com","parameters":{"x":1}}}]}},
              "status":{"reservedFor":[{"resource":"pods","name":"p","uid":"p1"}],
                "allocation":{"devices":{"results":[{"request":"b/small","driver":"gpu.com","pool":"n","device":"d0"}]},
                  "nodeSelector":{"nodeSelectorTerms":[{"matchFields":[
                    {"key":"metadata.name","operator":"In","values":["n"]}]}]}}}}"#,
        );
        let claim = &view.claim;
        let [a, b, c, d] = claim.requests.as_slice() else { panic!("{claim:?}") };
        let choice = &a.choices[0];
        assert_eq!((&*choice.class, choice.amount, choice.admin), ("gpu.com", AllocationMode::Exactly(2), true));
        assert_eq!((choice.selectors.len(), choice.tolerations.len(), &*choice.name), (1, 1, ""));
        assert_eq!(
            b.choices.iter().map(|one| one.amount).collect::<Vec<_>>(),
            [AllocationMode::All, AllocationMode::Exactly(1)]
        );
        assert_eq!((&*b.choices[1].name, c.choices.len(), d.choices.len()), ("small", 1, 0));
        assert_eq!(claim.capacities["c"][0].amount, 1000 << 30);
        assert_eq!(claim.constraints[0].rule, DeviceRule::Match("gpu.com/numa".into()));
        assert_eq!(claim.constraints[1].rule, DeviceRule::Distinct("gpu.com/id".into()));
        assert_eq!(claim.constraints[2].rule, DeviceRule::Unknown);
        assert_eq!((claim.owner.as_deref(), claim.terminating), (Some("p"), false));
        let allocation = claim.allocation.as_ref().unwrap();
        assert_eq!((&*allocation.devices[0].device, allocation.nodes.as_ref().unwrap().len()), ("d0", 1));
        assert!(view.is_reserved_for("p1") && !view.is_reserved_for("p2"));
        assert_eq!((view.config.len(), view.tolerations.len(), view.meta.finalizers.len()), (1, 1, 1));
        assert_eq!(&*view.tolerations[0].0, "a");
    }

    #[test]
    fn a_slice_is_read_in_full() {
        let view: ResourceSliceView = read(
            r#"{"metadata":{"name":"s"},"spec":{"driver":"gpu.com","nodeName":"n",
              "pool":{"name":"n","generation":3,"resourceSliceCount":2},
              "sharedCounters":[{"name":"mem","counters":{"slots":{"value":"7"}}}],
              "devices":[{"name":"d0","attributes":{"model":{"string":"x"},"n":{"int":3},"ok":{"bool":false},
                  "v":{"version":"1.0.0"},"odd":{"strings":["a"]}},"capacity":{"memory":{"value":"4Gi"}},
                "consumesCounters":[{"counterSet":"mem","counters":{"slots":{"value":"500m"}}}],
                "taints":[{"key":"k","effect":"NoExecute"},{"key":"z","effect":"None"}]},
                {"name":"d1","bindingConditions":["ready"]},{"name":"d2","allowMultipleAllocations":true}]}}"#,
        );
        let slice = &view.slice;
        assert_eq!((slice.generation, slice.slices, &slice.reach), (3, 2, &NodeSelection::Node("n".into())));
        assert_eq!(slice.counters, [Counter { set: "mem".into(), name: "slots".into(), amount: 7000 }]);
        let device = &slice.devices[0];
        assert_eq!((device.attributes.len(), device.taints.len(), device.counters[0].amount), (4, 1, 500));
        assert_eq!(device.attribute("gpu.com", "gpu.com/v"), Some(&DeviceAttribute::Version("1.0.0".into())));
        assert_eq!(device.capacity, [("memory".into(), "4Gi".into())]);
        assert_eq!((device.consumable[0].total, device.is_shared), (4000 << 30, false));
        assert_eq!((&*slice.devices[1].binding.required[0], slice.devices[2].is_shared), ("ready", true));
        let per_device: ResourceSliceView = read(
            r#"{"metadata":{"name":"s"},"spec":{"driver":"gpu.com","perDeviceNodeSelection":true,
              "devices":[{"name":"d0","allNodes":true},{"name":"d1","nodeSelector":{"nodeSelectorTerms":[]}},{"name":"d2"}]}}"#,
        );
        let reaches: Vec<_> = per_device.slice.devices.into_iter().filter_map(|device| device.reach).collect();
        assert_eq!(reaches, [NodeSelection::AllNodes, NodeSelection::Selected(vec![]), NodeSelection::Nowhere]);
        assert_eq!(per_device.slice.reach, NodeSelection::PerDevice);
    }
}
