//! Filter `DynamicResources` for one pod class. Everything that does not depend on the node is computed once.

use std::borrow::Cow;
use std::sync::Arc;

use crate::devices::allocator::{Allocator, TIMED_OUT, UnallocatedClaim, allocation_score, full_name, refuse};
use crate::devices::objects::{
    AllocationMode, DeviceBackedResource, DevicePlan, DeviceRequest, DeviceSubRequest, EXTENDED_RESOURCE_CLAIM,
    PodResourceClaim, ResourceClaim,
};
use crate::devices::result_cache::{self, SearchResult, ShapeResults};
use crate::nodes::ledger::NodeId;
use crate::nodes::selector::CompiledTerm;
use crate::pods::class::PodClass;
use crate::reason::{Filter, Reason};
use crate::state::ClusterState;

/// Claims of one pod class. Outdated after any change of devices, claims or node labels.
#[derive(Debug, Default)]
pub(crate) struct DeviceFilter {
    refusal: Option<Reason>,
    /// Node selector terms of each allocated claim that is restricted to some nodes.
    allocated_nodes: Vec<Vec<CompiledTerm>>,
    unallocated: Vec<UnallocatedClaim>,
    /// Pending allocations of other members of the group. Each member writes them if it comes first.
    shared: DevicePlan,
    /// Score of the allocated claims. It counts only if other claims are still unallocated.
    score: i64,
    namespace: Arc<str>,
    /// Extended resources that devices can provide, each with its column in the ledger.
    device_backed: Vec<(Option<u32>, DeviceBackedResource)>,
    /// `None` if the pod is refused, or results are not cached.
    results: Option<Arc<ShapeResults>>,
}

/// Returns a request for any devices of a class.
fn exactly(name: &Arc<str>, class: &Arc<str>, count: usize) -> DeviceRequest {
    let choice = DeviceSubRequest {
        name: "".into(),
        class: class.clone(),
        selectors: Vec::new(),
        amount: AllocationMode::Exactly(count),
        admin: false,
        tolerations: Vec::new(),
    };
    DeviceRequest { name: name.clone(), choices: vec![choice] }
}

impl DeviceFilter {
    /// Returns `None` for a class without claims and device-backed resources.
    pub fn new(state: &ClusterState, class: &PodClass) -> Option<DeviceFilter> {
        let mut filter = DeviceFilter::uncached(state, class)?;
        if filter.refusal.is_none() {
            filter.results =
                Some(state.devices.results.of(&filter.unallocated, &class.template.device_backed, state.nodes.len()));
        }
        Some(filter)
    }

    /// Like [`DeviceFilter::new`], for a few nodes. It takes no lock.
    pub fn uncached(state: &ClusterState, class: &PodClass) -> Option<DeviceFilter> {
        if !class.template.has_devices() || !class.profile.filters.contains(Filter::DynamicResources) {
            return None;
        }
        let with_column = |one: &DeviceBackedResource| (state.columns.find_extended(&one.name), one.clone());
        let mut filter = DeviceFilter {
            namespace: class.template.namespace.clone(),
            device_backed: class.template.device_backed.iter().map(with_column).collect(),
            ..DeviceFilter::default()
        };
        filter.refusal = filter.collect_claims(state, class).err();
        Some(filter)
    }

    /// Whether feasible nodes can differ in their score.
    pub fn scores_vary(&self) -> bool {
        let mut requests = self.unallocated.iter().flat_map(|(_, claim)| &claim.requests);
        requests.any(|request| request.choices.len() > 1) || self.score > 0 && !self.device_backed.is_empty()
    }

    /// Identifies what the pod asks of the allocator.
    pub fn shape(&self, class: &PodClass) -> u64 {
        result_cache::fingerprint(&self.unallocated, &class.template.device_backed)
    }

    /// Reason that rejects the pod on all nodes.
    pub fn refusal(&self) -> Option<&Reason> {
        self.refusal.as_ref()
    }

    fn collect_claims(&mut self, state: &ClusterState, class: &PodClass) -> Result<(), Reason> {
        let template = &class.template;
        let namespace = &template.namespace;
        let mut claims: Vec<UnallocatedClaim> = Vec::with_capacity(template.claims.len());
        for used in &template.claims {
            let (name, pod) = match used {
                PodResourceClaim::Named(name) => (name, None),
                PodResourceClaim::Generated { claim, pod } => (claim, Some(pod)),
                PodResourceClaim::Awaited { pod } => {
                    return refuse(format!("pod \"{namespace}/{pod}\": ResourceClaim not created yet"));
                }
            };
            let key = (namespace.clone(), name.clone());
            let Some(claim) = state.devices.claim(&key) else {
                return refuse(format!("could not find ResourceClaim \"{namespace}/{name}\""));
            };
            if claim.terminating {
                return refuse(format!("resourceclaim {name:?} is being deleted"));
            }
            if let Some(pod) = pod
                && (claim.owner.is_none() || claim.owner != template.uid)
            {
                return refuse(format!(
                    "ResourceClaim {namespace}/{name} was not created for Pod {namespace}/{pod} (Pod is not owner)"
                ));
            }
            // A pod can name a claim several times.
            if claims.iter().all(|(have, _)| *have != key) {
                claims.push((key, claim.clone()));
            }
        }
        for (key, claim) in claims {
            let shared = state.devices.shared_allocation(&key);
            self.shared.extend(shared.map(|allocation| (key.1.clone(), allocation.clone())));
            if let Some(allocation) = claim.allocation.as_ref().or(shared) {
                self.score += allocation_score(&claim);
                let terms = allocation.nodes.as_ref();
                self.allocated_nodes.extend(
                    terms.map(|terms| terms.iter().map(|term| CompiledTerm::compile(term, &state.labels)).collect()),
                );
                continue;
            }
            if state.devices.is_pending(&key) {
                return refuse(format!("resource claim {} is in the process of being allocated", full_name(&key)));
            }
            for request in &claim.requests {
                if request.choices.is_empty() {
                    let claim = full_name(&key);
                    return refuse(format!("resource claim {claim}, request {}: unknown request type", request.name));
                }
                let missing = |name: &str| state.devices.class(name).is_none();
                if let Some(choice) = request.choices.iter().find(|choice| missing(&choice.class)) {
                    let request = request.full_name(choice);
                    let class = &choice.class;
                    return refuse(format!("request {request}: device class {class} does not exist"));
                }
            }
            self.unallocated.push((key, claim));
        }
        Ok(())
    }

    /// Runs the filter on a node. Returns the raw score of the allocation.
    ///
    /// # Errors
    /// Returns the reason if the node is not feasible.
    #[inline]
    pub fn score(&self, state: &ClusterState, id: NodeId) -> Result<i64, Reason> {
        let cached = self.results.as_ref().and_then(|results| results.get(&state.devices.table.versions, id));
        let score = match cached.map_or_else(|| self.search(state, id), Ok)? {
            SearchResult::NothingToAllocate => 0,
            SearchResult::TimedOut => return refuse(TIMED_OUT.to_owned()),
            SearchResult::NoDevices => return Err(Reason::Devices),
            SearchResult::Found { score } => self.score + score,
        };
        self.check_allocated(state, id).map(|()| score)
    }

    /// Runs the allocator on a node, and caches the result.
    #[inline(never)]
    fn search(&self, state: &ClusterState, id: NodeId) -> Result<SearchResult, Reason> {
        let claims = self.claims_on(state, id);
        let result = match self.allocate(state, id, &claims) {
            Ok(None) => SearchResult::NothingToAllocate,
            Ok(Some(allocator)) => SearchResult::Found { score: allocator.score() },
            Err(Reason::Devices) => SearchResult::NoDevices,
            Err(Reason::Refused(_, message)) if *message == *TIMED_OUT => SearchResult::TimedOut,
            Err(reason) => return Err(reason),
        };
        self.results.iter().for_each(|results| results.put(&state.devices.table.versions, id, result));
        Ok(result)
    }

    /// Returns the allocation of all unallocated claims on a node. Devices in the `preferred` rows are tried first.
    ///
    /// # Errors
    /// Returns the reason if the node is not feasible.
    pub fn plan(&self, state: &ClusterState, id: NodeId, preferred: &[u32]) -> Result<DevicePlan, Reason> {
        let claims = self.claims_on(state, id);
        // Another order can reach the limit of steps, or a device on which a selector fails.
        let packed = (!preferred.is_empty()).then(|| Allocator::run(state, id, &claims, preferred));
        let found = match packed {
            Some(Ok(found)) => Some(found),
            _ => self.allocate(state, id, &claims)?,
        };
        self.check_allocated(state, id)?;
        let own = found.map_or(DevicePlan::default(), |allocator| allocator.plan());
        Ok(self.shared.iter().cloned().chain(own).collect())
    }

    /// Returns the claims to allocate on a node. The last one is for the extended resources that the node does not
    /// advertise, if there are any.
    fn claims_on(&self, state: &ClusterState, id: NodeId) -> Cow<'_, [UnallocatedClaim]> {
        let mut requests = Vec::new();
        for (column, resource) in &self.device_backed {
            if column.is_none_or(|column| state.ledger.capacity(column, id) == 0) {
                requests.extend(resource.requests.iter().map(|(name, count)| exactly(name, &resource.class, *count)));
            }
        }
        if requests.is_empty() {
            return Cow::Borrowed(&self.unallocated);
        }
        requests.sort_by(|one, other| one.name.cmp(&other.name));
        let key = (self.namespace.clone(), EXTENDED_RESOURCE_CLAIM.into());
        let mut claims = self.unallocated.clone();
        claims.push((key, Arc::new(ResourceClaim { requests, ..ResourceClaim::default() })));
        Cow::Owned(claims)
    }

    fn allocate<'a>(
        &self,
        state: &'a ClusterState,
        id: NodeId,
        claims: &'a [UnallocatedClaim],
    ) -> Result<Option<Allocator<'a>>, Reason> {
        let found = match claims {
            [] => None,
            unallocated => Some(Allocator::run(state, id, unallocated, &[])?),
        };
        Ok(found)
    }

    /// Checks that the allocated claims are available on a node.
    fn check_allocated(&self, state: &ClusterState, id: NodeId) -> Result<(), Reason> {
        let node = state.node(id);
        let here = |term: &CompiledTerm| term.matches(&node.name, &node.labels, &state.labels);
        if self.allocated_nodes.iter().any(|terms| !terms.iter().any(here)) {
            Err(Reason::ClaimElsewhere)
        } else {
            Ok(())
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::Arc;

    use crate::devices::objects::{
        AllocationMode, Counter, Device, DeviceAttribute, DeviceClass, DeviceConstraint, DeviceRequest, DeviceRule,
        DeviceSelector, DeviceSubRequest, NodeSelection, PodResourceClaim, ResourceClaim, ResourceSlice,
        SelectorLanguage,
    };
    use crate::{Cluster, ClusterEvents, Decision, NodeSpec, Pod, PodId, PodTemplate};

    /// Selector language with the expressions `yes`, `heavy` (the device has a capacity) and `fail`.
    #[derive(Debug)]
    struct Words;

    #[derive(Debug)]
    struct Word(String);

    impl SelectorLanguage for Words {
        fn compile(&self, expression: &str) -> Result<Box<dyn DeviceSelector>, String> {
            let known = ["yes", "heavy", "fail"].contains(&expression);
            if known { Ok(Box::new(Word(expression.into()))) } else { Err("no such word".into()) }
        }
    }

    impl DeviceSelector for Word {
        fn matches(&self, _: &str, device: &Device) -> Result<bool, String> {
            match self.0.as_str() {
                "fail" => Err("no such key: model".into()),
                word => Ok(word == "yes" || !device.capacity.is_empty()),
            }
        }
    }

    struct World {
        cluster: Cluster,
        next: u64,
    }

    impl World {
        /// Creates nodes with this number of local devices. Attribute `gpu.com/at` numbers the devices in pairs.
        fn new(nodes: &[(&str, usize)]) -> World {
            let mut cluster = Cluster::default();
            cluster.set_selector_language(Arc::new(Words));
            cluster.set_device_class(&"gpu".into(), Some(DeviceClass { selectors: vec!["yes".into()] }));
            for (name, devices) in nodes {
                cluster.upsert_node(&NodeSpec { name: (*name).into(), pods: 110, ..NodeSpec::default() });
                let device = |at: usize| Device {
                    name: format!("gpu-{at}").into(),
                    attributes: vec![("at".into(), DeviceAttribute::Int(at as i64 / 2))],
                    ..Device::default()
                };
                let slice = ResourceSlice {
                    driver: "gpu.com".into(),
                    pool: (*name).into(),
                    generation: 1,
                    slices: 1,
                    reach: NodeSelection::Node((*name).into()),
                    devices: (0..*devices).map(device).collect(),
                    counters: Vec::new(),
                };
                cluster.set_resource_slice(&(*name).into(), Some(slice));
            }
            World { cluster, next: 0 }
        }

        fn claim(&mut self, name: &str, claim: Option<ResourceClaim>) -> ClusterEvents {
            self.cluster.set_resource_claim(&"d".into(), &name.into(), claim)
        }

        fn place(&mut self, claims: Vec<PodResourceClaim>) -> (PodId, Result<String, String>) {
            self.next += 1;
            let id = PodId(self.next);
            let template =
                PodTemplate { namespace: "d".into(), claims, uid: Some("u".into()), ..PodTemplate::default() };
            let class = self.cluster.class(&Arc::new(template));
            let decision = self.cluster.schedule(&[Pod { id, class, priority: 0 }]).remove(0);
            let told = match decision {
                Decision::Bound(node) => Ok(self.cluster.node_name(node).to_string()),
                Decision::Unschedulable(diagnosis) => Err(diagnosis.to_string()),
            };
            (id, told)
        }

        fn place_one(&mut self, claim: &str) -> Result<String, String> {
            self.place(vec![PodResourceClaim::Named(claim.into())]).1
        }
    }

    fn choice(name: &str, count: usize) -> DeviceSubRequest {
        DeviceSubRequest {
            name: name.into(),
            class: "gpu".into(),
            selectors: Vec::new(),
            amount: AllocationMode::Exactly(count),
            admin: false,
            tolerations: Vec::new(),
        }
    }

    fn asking(choices: Vec<DeviceSubRequest>) -> ResourceClaim {
        let requests = vec![DeviceRequest { name: "r".into(), choices }];
        ResourceClaim { requests, owner: Some("u".into()), ..ResourceClaim::default() }
    }

    fn refused(why: &str) -> Result<String, String> {
        Err(format!("0/1 nodes are available: {why}."))
    }

    #[test]
    fn the_reason_that_no_node_fits_is_reported() {
        let mut world = World::new(&[("n", 1)]);
        let awaited = PodResourceClaim::Awaited { pod: "web-0".into() };
        assert_eq!(world.place(vec![awaited]).1, refused("pod \"d/web-0\": ResourceClaim not created yet"));
        assert_eq!(world.place_one("a"), refused("could not find ResourceClaim \"d/a\""));
        world.claim("a", Some(ResourceClaim { terminating: true, ..asking(vec![choice("", 1)]) }));
        assert_eq!(world.place_one("a"), refused("resourceclaim \"a\" is being deleted"));
        world.claim("a", Some(ResourceClaim { owner: None, ..asking(vec![choice("", 1)]) }));
        let generated = PodResourceClaim::Generated { claim: "a".into(), pod: "web-0".into() };
        assert_eq!(
            world.place(vec![generated]).1,
            refused("ResourceClaim d/a was not created for Pod d/web-0 (Pod is not owner)")
        );
        let lost = DeviceSubRequest { class: "lost".into(), ..choice("big", 1) };
        world.claim("a", Some(asking(vec![lost])));
        assert_eq!(world.place_one("a"), refused("request r/big: device class lost does not exist"));
        world.claim("a", Some(asking(vec![])));
        assert_eq!(world.place_one("a"), refused("resource claim d/a, request r: unknown request type"));
        world.claim("a", Some(asking(vec![choice("", 1)])));
        assert_eq!(world.place_one("a"), Ok("n".into()));
        assert_eq!(world.place_one("a"), refused("resource claim d/a is in the process of being allocated"));
    }

    #[test]
    fn the_reason_that_a_node_does_not_fit_is_reported() {
        let mut world = World::new(&[("n", 24)]);
        let why = |world: &mut World, claim: ResourceClaim| {
            world.claim("a", Some(claim));
            world.place_one("a").map_err(|why| why.trim_start_matches("0/1 nodes are available: 1 ").to_string())
        };
        let with =
            |selector: &str| asking(vec![DeviceSubRequest { selectors: vec![selector.into()], ..choice("", 1) }]);
        assert_eq!(why(&mut world, asking(vec![choice("", 25)])), Err("cannot allocate all claims.".into()));
        let many =
            "claim d/a, request r: adding 33 devices exceeds the claim limit of 32, with 0 already accounted for.";
        assert_eq!(why(&mut world, asking(vec![choice("", 33)])), Err(many.into()));
        assert_eq!(
            why(&mut world, with("odd")),
            Err("claim d/a: selector #0: CEL compile error: no such word.".into())
        );
        let failed = why(&mut world, with("fail")).unwrap_err();
        assert!(failed.starts_with("claim d/a: selector #0 on device "), "{failed}");
        assert!(failed.contains(": CEL runtime error: no such key: model. consider using"), "{failed}");
        assert_eq!(why(&mut world, asking(vec![choice("", 24)])), Ok("n".into()));
        world.claim("b", Some(asking(vec![choice("", 1)])));
        assert_eq!(world.place_one("b"), refused("1 cannot allocate all claims"));
        // 62 devices with 31 distinct values: 32 distinct devices do not exist, and trying all combinations would take
        // too long.
        let mut world = World::new(&[("n", 62)]);
        let rule = DeviceRule::Distinct("gpu.com/at".into());
        let constraints = vec![DeviceConstraint { requests: Vec::new(), rule }];
        let distinct = ResourceClaim { constraints, ..asking(vec![choice("", 32)]) };
        assert_eq!(why(&mut world, distinct), Err("timed out trying to allocate devices.".into()));
    }

    #[test]
    fn a_claim_with_devices_is_where_they_are() {
        let mut world = World::new(&[("a", 1), ("b", 1)]);
        world.claim("c", Some(ResourceClaim { owner: None, ..asking(vec![choice("", 1)]) }));
        let (first, node) = world.place(vec![PodResourceClaim::Named("c".into())]);
        assert!(world.place_one("c").is_err(), "it is being given some");
        let plan = world.cluster.device_plan(first).cloned().expect("placed");
        let given = ResourceClaim { owner: None, allocation: Some(plan[0].1.clone()), ..asking(vec![choice("", 1)]) };
        assert_eq!(world.claim("c", Some(given.clone())), ClusterEvents::DEVICES, "others wait for that");
        assert!(world.cluster.has_no_reservations());
        assert_eq!(world.place_one("c"), node, "pods share it");
        assert!(world.cluster.remove_node(&node.expect("placed")));
        assert_eq!(world.place_one("c"), refused("1 resourceclaim not available on the node"));
        assert_eq!(world.claim("c", Some(given)), ClusterEvents::default(), "nothing new");
        assert_eq!(world.claim("c", None), ClusterEvents::DEVICES);
    }

    #[test]
    fn a_device_of_another_generation_is_another_device() {
        let mut world = World::new(&[("n", 1)]);
        let capacity = vec![("memory".into(), "1Gi".into())];
        let newer = ResourceSlice {
            driver: "gpu.com".into(),
            pool: "n".into(),
            generation: 2,
            slices: 1,
            reach: NodeSelection::Node("n".into()),
            devices: vec![Device { name: "gpu-0".into(), capacity, ..Device::default() }],
            counters: Vec::new(),
        };
        let heavy = || asking(vec![DeviceSubRequest { selectors: vec!["heavy".into()], ..choice("", 1) }]);
        world.claim("a", Some(heavy()));
        assert!(world.place_one("a").is_err());
        world.cluster.set_resource_slice(&"newer".into(), Some(newer));
        let (id, node) = world.place(vec![PodResourceClaim::Named("a".into())]);
        assert_eq!(node, Ok("n".into()));
        world.cluster.remove_pod(id);
        world.cluster.set_resource_slice(&"newer".into(), None);
        assert!(world.place_one("a").is_err(), "what was said of its namesake does not count");
    }

    #[test]
    fn a_shared_device_consumes_its_counters_once() {
        let mut world = World::new(&[("n", 0)]);
        let counters = vec![Counter { set: "memory".into(), name: "slots".into(), amount: 1000 }];
        let device =
            |name: &str| Device { name: name.into(), is_shared: true, counters: counters.clone(), ..Device::default() };
        let slice = |devices, counters| ResourceSlice {
            driver: "gpu.com".into(),
            pool: "partitions".into(),
            generation: 1,
            slices: 2,
            reach: NodeSelection::Node("n".into()),
            devices,
            counters,
        };
        world.cluster.set_resource_slice(&"counters".into(), Some(slice(Vec::new(), counters.clone())));
        world.cluster.set_resource_slice(&"devices".into(), Some(slice(vec![device("a"), device("b")], Vec::new())));
        for (claim, count, fits) in [("first", 1, true), ("second", 1, true), ("both", 2, false)] {
            world.claim(claim, Some(asking(vec![choice("", count)])));
            assert_eq!(world.place_one(claim).is_ok(), fits, "{claim}");
        }
    }

    #[test]
    fn admin_access_keeps_a_device_only_from_its_own_claim() {
        let admin = || DeviceSubRequest { admin: true, ..choice("", 1) };
        for choices in [[admin(), choice("", 1)], [choice("", 1), admin()]] {
            let mut world = World::new(&[("n", 1)]);
            let request =
                |at: usize| DeviceRequest { name: format!("r{at}").into(), choices: vec![choices[at].clone()] };
            world.claim("both", Some(ResourceClaim { requests: vec![request(0), request(1)], ..asking(Vec::new()) }));
            assert!(world.place_one("both").is_err());

            world.claim("a", Some(asking(vec![choices[0].clone()])));
            world.claim("b", Some(asking(vec![choices[1].clone()])));
            let claims = ["a", "b"].map(|name| PodResourceClaim::Named(name.into()));
            assert_eq!(world.place(claims.into()).1, Ok("n".into()));
        }
    }

    #[test]
    fn the_largest_count_gives_way_to_the_next_choice() {
        let mut world = World::new(&[("n", 2)]);
        let largest = usize::try_from(i64::MAX).unwrap();
        let request = |name: &str, choices| DeviceRequest { name: name.into(), choices };
        let claim = |requests| Some(ResourceClaim { requests, ..asking(Vec::new()) });
        world.claim("sum", claim(["a", "b", "c"].map(|name| request(name, vec![choice("", largest)])).into()));
        assert!(world.place_one("sum").unwrap_err().contains("exceeds the claim limit"));

        let choices = vec![choice("many", largest), choice("one", 1)];
        world.claim("next", claim(vec![request("a", vec![choice("", 1)]), request("b", choices)]));
        assert_eq!(world.place_one("next"), Ok("n".into()));
    }

    #[test]
    fn the_node_with_the_earlier_choice_is_better() {
        let mut world = World::new(&[("one", 1), ("two", 2), ("none", 0)]);
        for _ in 0..20 {
            world.claim("c", Some(asking(vec![choice("pair", 2), choice("single", 1)])));
            let (id, node) = world.place(vec![PodResourceClaim::Named("c".into())]);
            assert_eq!(node, Ok("two".into()));
            world.cluster.remove_pod(id);
            world.claim("c", None);
        }
    }
}
