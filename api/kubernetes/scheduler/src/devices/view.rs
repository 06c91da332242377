//! Resource claims, resource slices and device classes, reduced to the fields that the scheduler uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use kelson_objects::{List, Map, Object, core, resource};
use kelson_sched::{
    AllocatedDevice, Allocation, AllocationMode, BindingConditions, Counter, Device, DeviceAttribute, DeviceClass,
    DeviceConstraint, DeviceRequest, DeviceRule, DeviceSubRequest, NodeSelection, PodResourceClaim, PodTemplate,
    ResourceClaim, ResourceSlice, Taint, TaintEffect,
};
use kelson_wire::kube::{ObjectMeta, timestamp};

use crate::convert::{self, keyed, terms, texts};
use crate::devices::readiness::Readiness;
use crate::devices::{capacity, extended};
use crate::queues::view::QUEUE_LABEL;
use crate::raw::{Meta, PodSpec, PodStatus, shared};

/// Finalizer of allocated claims. It delays their deletion until the devices are deallocated.
pub const PROTECTION: &str = "resource.kubernetes.io/delete-protection";

/// A ResourceClaim.
#[derive(Debug)]
pub struct ResourceClaimView {
    meta: ObjectMeta,
    pub claim: ResourceClaim,
    pub reserved_for: List<resource::ResourceClaimConsumerReference>,
    /// `spec.devices.config`.
    pub config: List<resource::DeviceClaimConfiguration>,
    /// Tolerations by full name of the request or subrequest.
    pub tolerations: Vec<(Arc<str>, List<resource::DeviceToleration>)>,
    pub readiness: Readiness,
    /// The only queue whose pods may use the GPUs of the claim.
    pub queue: Option<Arc<str>>,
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
        self.reserved_for.iter().any(|one| one.uid() == pod)
    }
}

/// A DeviceClass.
#[derive(Debug)]
pub struct DeviceClassView {
    meta: ObjectMeta,
    pub class: DeviceClass,
    pub config: List<resource::DeviceClassConfiguration>,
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

keyed!(
    ResourceClaimView from resource::ResourceClaim,
    DeviceClassView from resource::DeviceClass,
    ResourceSliceView from resource::ResourceSlice,
);

/// An unsupported kind of selector becomes an expression that does not compile.
fn selectors(selectors: &List<resource::DeviceSelector>) -> Vec<Arc<str>> {
    selectors.iter().map(|one| one.cel().expression().into()).collect()
}

/// Returns the alternatives of a request. An exact request has the fields of a subrequest, and no name.
fn alternatives(request: &resource::DeviceRequest) -> &[resource::DeviceSubRequest] {
    match request.exactly().present() {
        Some(exactly) => std::slice::from_ref(resource::DeviceSubRequest::of(exactly.json())),
        None => request.first_available().as_slice(),
    }
}

/// Returns `None` for an unsupported allocation mode.
fn choice(choice: &resource::DeviceSubRequest, admin: bool) -> Option<DeviceSubRequest> {
    let amount = match choice.allocation_mode() {
        "" | "ExactCount" => AllocationMode::Exactly(usize::try_from(choice.count().max(1)).ok()?),
        "All" => AllocationMode::All,
        _ => return None,
    };
    let toleration =
        |one: &resource::DeviceToleration| convert::toleration(one.key(), one.operator(), one.value(), one.effect());
    Some(DeviceSubRequest {
        name: choice.name().into(),
        class: choice.device_class_name().into(),
        selectors: selectors(choice.selectors()),
        amount,
        admin,
        tolerations: choice.tolerations().iter().filter_map(toleration).collect(),
    })
}

fn request(request: &resource::DeviceRequest) -> DeviceRequest {
    let admin = request.exactly().admin_access() == Some(true);
    let choices: Option<Vec<DeviceSubRequest>> = alternatives(request).iter().map(|one| choice(one, admin)).collect();
    DeviceRequest { name: request.name().into(), choices: choices.unwrap_or_default() }
}

fn constraint(constraint: &resource::DeviceConstraint) -> DeviceConstraint {
    let rule = match (constraint.match_attribute(), constraint.distinct_attribute()) {
        (Some(name), _) => DeviceRule::Match(name.into()),
        (None, Some(name)) => DeviceRule::Distinct(name.into()),
        (None, None) => DeviceRule::Unknown,
    };
    DeviceConstraint { requests: texts(constraint.requests()), rule }
}

fn allocation(allocation: &resource::AllocationResult) -> Allocation {
    let mut devices = Vec::new();
    let mut shares = BTreeMap::new();
    for result in allocation.devices().results() {
        if result.share_id().is_some() {
            shares.insert(devices.len(), capacity::amounts(result.consumed_capacity()));
        }
        devices.push(AllocatedDevice {
            request: result.request().into(),
            driver: result.driver().into(),
            pool: result.pool().into(),
            device: result.device().into(),
            admin: result.admin_access() == Some(true),
        });
    }
    // The conditions of an allocated claim are read as its `Readiness`.
    Allocation { devices, shares, binding: BTreeMap::new(), nodes: terms(allocation.node_selector()) }
}

impl From<resource::ResourceClaim> for ResourceClaimView {
    fn from(object: resource::ResourceClaim) -> ResourceClaimView {
        let metadata = object.metadata();
        let finalizers = metadata.finalizers().iter().map(str::to_string).collect();
        let meta = ObjectMeta { finalizers, ..convert::object_meta(metadata) };
        let devices = object.spec().devices();
        let status = object.status();
        let mut claim = ResourceClaim {
            requests: devices.requests().iter().map(request).collect(),
            constraints: devices.constraints().iter().map(constraint).collect(),
            allocation: status.allocation().present().map(allocation),
            terminating: meta.is_terminating(),
            owner: convert::controller_uid(metadata),
            capacities: BTreeMap::new(),
        };

        let mut tolerations = Vec::new();
        for (request, given) in claim.requests.iter().zip(devices.requests()) {
            for (choice, given) in request.choices.iter().zip(alternatives(given)) {
                if !given.tolerations().is_empty() {
                    tolerations.push((request.full_name(choice), given.tolerations().clone()));
                }
                let capacities = given.capacity().requests();
                if !capacities.is_empty() {
                    claim.capacities.insert(request.full_name(choice), capacity::amounts(capacities));
                }
            }
        }

        ResourceClaimView {
            queue: metadata.labels().get(QUEUE_LABEL).filter(|name| !name.is_empty()).map(Into::into),
            claim,
            readiness: Readiness::of(status),
            reserved_for: status.reserved_for().clone(),
            config: devices.config().clone(),
            tolerations,
            is_extended: metadata.annotations().get(extended::ANNOTATION) == Some("true"),
            meta,
        }
    }
}

impl From<resource::DeviceClass> for DeviceClassView {
    fn from(class: resource::DeviceClass) -> DeviceClassView {
        let spec = class.spec();
        DeviceClassView {
            class: DeviceClass { selectors: selectors(spec.selectors()) },
            extended_resource: spec.extended_resource_name().map(Arc::from),
            config: spec.config().clone(),
            created: class.metadata().creation_timestamp().and_then(timestamp::parse),
            meta: convert::object_meta(class.metadata()),
        }
    }
}

fn reach(node: Option<&str>, all_nodes: Option<bool>, selector: &core::NodeSelector) -> NodeSelection {
    match node {
        Some(node) if !node.is_empty() => NodeSelection::Node(node.into()),
        _ if all_nodes == Some(true) => NodeSelection::AllNodes,
        _ => terms(selector).map_or(NodeSelection::Nowhere, NodeSelection::Selected),
    }
}

fn counters<'a>(set: &'a str, counters: &'a Map<resource::Counter>) -> impl Iterator<Item = Counter> + 'a {
    counters.iter().map(move |(name, counter)| Counter {
        set: set.into(),
        name: name.into(),
        amount: capacity::millis(counter.value().unwrap_or_default()),
    })
}

fn attribute(attribute: &resource::DeviceAttribute) -> Option<DeviceAttribute> {
    let text = attribute.string().map(|text| DeviceAttribute::Text(text.into()));
    let number = attribute.int().map(DeviceAttribute::Int).or(attribute.bool().map(DeviceAttribute::Bool));
    number.or(text).or(attribute.version().map(|text| DeviceAttribute::Version(text.into())))
}

/// Returns `None` for an effect that does not concern scheduling.
pub fn taint(taint: &resource::DeviceTaint) -> Option<Taint> {
    let effect = TaintEffect::parse(taint.effect()).filter(|effect| *effect != TaintEffect::PreferNoSchedule)?;
    Some(Taint { key: taint.key().to_string(), value: taint.value().to_string(), effect })
}

fn device(device: &resource::Device, per_device: bool) -> Device {
    let attributes = device.attributes().iter();
    let capacities = device.capacity();
    let consumed = device.consumes_counters().iter();
    Device {
        name: device.name().into(),
        attributes: attributes.filter_map(|(name, value)| Some((name.into(), attribute(value)?))).collect(),
        capacity: capacities.iter().map(|(name, one)| (name.into(), one.value().unwrap_or_default().into())).collect(),
        taints: device.taints().iter().filter_map(taint).collect(),
        reach: per_device.then(|| reach(device.node_name(), device.all_nodes(), device.node_selector())),
        counters: consumed.flat_map(|set| counters(set.counter_set(), set.counters())).collect(),
        unsupported: device.node_allocatable_resource_mappings().is_present()
            || device.node_allocatable_resources().is_present()
            || device.consumes_counters().iter().any(|set| !set.compatibility_groups().is_empty()),
        is_shared: device.allow_multiple_allocations() == Some(true),
        consumable: capacities.iter().map(|(name, one)| capacity::of_device(name, one)).collect(),
        binds_to_node: device.binds_to_node() == Some(true),
        binding: BindingConditions {
            required: texts(device.binding_conditions()),
            failures: texts(device.binding_failure_conditions()),
        },
    }
}

impl From<resource::ResourceSlice> for ResourceSliceView {
    fn from(object: resource::ResourceSlice) -> ResourceSliceView {
        let spec = object.spec();
        let per_device = spec.per_device_node_selection() == Some(true);
        let slice = ResourceSlice {
            driver: spec.driver().into(),
            pool: spec.pool().name().into(),
            generation: spec.pool().generation(),
            slices: spec.pool().resource_slice_count(),
            reach: if per_device {
                NodeSelection::PerDevice
            } else {
                reach(spec.node_name(), spec.all_nodes(), spec.node_selector())
            },
            devices: spec.devices().iter().map(|one| device(one, per_device)).collect(),
            counters: spec.shared_counters().iter().flat_map(|set| counters(set.name(), set.counters())).collect(),
        };
        ResourceSliceView { slice, meta: convert::object_meta(object.metadata()) }
    }
}

/// Returns the name of a pod's claim. `None` until the claim of a template has one.
pub fn claim_name(used: &PodResourceClaim) -> Option<&Arc<str>> {
    match used {
        PodResourceClaim::Named(name) | PodResourceClaim::Generated { claim: name, .. } => Some(name),
        PodResourceClaim::Awaited { .. } => None,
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
    use serde::Deserialize;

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
