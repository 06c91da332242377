//! Allocates devices on one node to all unallocated claims of a pod. It takes the first solution in the order of
//! claims, requests, subrequests, pools and devices ("Structured parameters" of the Kubernetes documentation).
//!
//! Devices of one request are tried in ascending order only, because the order of devices in a solution does not
//! matter.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::devices::capacity::{self, CapacityAmount};
use crate::devices::inventory::DeviceInventory;
use crate::devices::node_selection::{common_nodes, is_usable};
use crate::devices::objects::{
    AllocatedDevice, Allocation, AllocationMode, Device, DeviceConstraint, DevicePlan, DeviceRequest, DeviceRule,
    DeviceSubRequest, NodeSelection, ResourceClaim, ResourceSlice,
};
use crate::devices::pool::{CounterKey, PoolError, PoolKey, PoolView};
use crate::devices::selector_cache::SelectorError;
use crate::nodes::ledger::NodeId;
use crate::nodes::taint::TaintEffect;
use crate::reason::{Filter, Reason};
use crate::state::ClusterState;
use crate::volumes::state::Key;

/// Maximum number of devices per claim (`AllocationResultsMaxSize` of the API).
const MAX_RESULTS: usize = 32;
/// Maximum number of attempts to assign a device on one node, over all combinations.
const MAX_STEPS: usize = 1 << 17;
/// Message for a search that exceeds [`MAX_STEPS`].
pub(super) const TIMED_OUT: &str = "timed out trying to allocate devices";
/// End of kube-scheduler's message for a selector that reads a missing attribute.
const MISSING_KEY_HINT: &str = ". consider using CEL optional chaining (.? followed by orValue()) or guarding the check with has() for optional fields";
/// Maximum number of subrequests per request (`FirstAvailableDeviceRequestMaxSize` of the API).
const MAX_CHOICES: i64 = 8;

/// Key and spec of a claim without allocated devices.
pub(crate) type UnallocatedClaim = (Key, Arc<ResourceClaim>);

/// A device in a slice that is relevant for the node.
struct Candidate<'a> {
    row: u32,
    /// Index of the device's pool.
    pool: usize,
    device: &'a Device,
    /// Nodes on which the device can be used.
    reach: &'a NodeSelection,
    /// Whether the device can be used on this node.
    usable: bool,
}

/// A pool that is relevant for the node.
struct NodePool<'a> {
    key: &'a PoolKey,
    view: PoolView<'a>,
    /// End of this pool's range in `candidates`.
    end: usize,
    /// Remaining amounts of the pool's shared counters. Computed when the first device that consumes counters is tried.
    remaining: Option<FxHashMap<CounterKey, i64>>,
}

/// A device that is tentatively assigned to a claim.
#[derive(Clone, Copy)]
struct Assignment {
    claim: usize,
    request: usize,
    choice: usize,
    candidate: usize,
}

pub(crate) struct Allocator<'a> {
    inventory: &'a DeviceInventory,
    node: &'a Arc<str>,
    claims: &'a [UnallocatedClaim],
    pools: Vec<NodePool<'a>>,
    candidates: Vec<Candidate<'a>>,
    assignments: Vec<Assignment>,
    steps: usize,
}

pub(super) fn refuse<T>(text: String) -> Result<T, Reason> {
    Err(Reason::Refused(Filter::DynamicResources, text.into()))
}

impl<'a> Allocator<'a> {
    /// Allocates devices on a node to all claims. Within each pool the `preferred` rows are tried first.
    ///
    /// # Errors
    /// Returns the reason if no allocation is possible.
    pub fn run(
        state: &'a ClusterState,
        id: NodeId,
        claims: &'a [UnallocatedClaim],
        preferred: &[u32],
    ) -> Result<Allocator<'a>, Reason> {
        let inventory = &state.devices;
        let mut allocator = Allocator {
            inventory,
            node: &state.node(id).name,
            claims,
            pools: Vec::new(),
            candidates: Vec::new(),
            assignments: Vec::new(),
            steps: 0,
        };
        allocator.collect_pools(state, id);
        if !preferred.is_empty() {
            allocator.prefer(preferred);
        }
        allocator.validate()?;
        if allocator.assign_from(0, 0)? {
            return Ok(allocator);
        }
        if allocator.pools.iter().any(|pool| pool.view.error == Some(PoolError::Invalid)) {
            refuse("invalid resource pools were encountered".to_string())
        } else {
            Err(Reason::Devices)
        }
    }

    /// Collects the pools that are relevant for the node, and the devices of pools without errors.
    fn collect_pools(&mut self, state: &'a ClusterState, id: NodeId) {
        let node = state.node(id);
        let is_usable = |reach: &NodeSelection| is_usable(reach, node, &state.labels);
        let device_nodes = |device: &'a Device| device.reach.as_ref().unwrap_or(&NodeSelection::Nowhere);
        let mut views = Vec::new();
        for (key, pool) in self.inventory.pools_of(&node.name) {
            let concerns = |slice: &ResourceSlice| match slice.reach {
                _ if state.rules.has_global_counters && !slice.counters.is_empty() => true,
                NodeSelection::PerDevice => {
                    slice.devices.iter().any(|device| device.reach.as_ref().is_some_and(is_usable))
                }
                _ => is_usable(&slice.reach),
            };
            views.extend(pool.view_for(concerns).map(|view| (key, view)));
        }
        // Devices that are ready at once are preferred.
        views.sort_by_cached_key(|(_, view)| view.has_binding_conditions());
        for (key, view) in views {
            let pool = self.pools.len();
            for slice in view.slices.iter().filter(|_| view.error.is_none()) {
                for (device, row) in slice.spec.devices.iter().zip(&slice.rows) {
                    let (reach, usable) = match &slice.spec.reach {
                        NodeSelection::PerDevice => (device_nodes(device), is_usable(device_nodes(device))),
                        reach => (reach, true),
                    };
                    self.candidates.push(Candidate { row: *row, pool, device, reach, usable });
                }
            }
            self.pools.push(NodePool { key, view, end: self.candidates.len(), remaining: None });
        }
    }

    fn prefer(&mut self, rows: &[u32]) {
        let rank = |row: u32| rows.iter().position(|one| *one == row).unwrap_or(rows.len());
        self.candidates.sort_by_cached_key(|candidate| (candidate.pool, rank(candidate.row)));
    }

    /// Checks for errors that do not depend on the choice of devices.
    fn validate(&self) -> Result<(), Reason> {
        for (at, (key, claim)) in self.claims.iter().enumerate() {
            let mut least = 0;
            for request in &claim.requests {
                let mut of_request = usize::MAX;
                for choice in &request.choices {
                    let count = match choice.amount {
                        AllocationMode::Exactly(count) => count,
                        AllocationMode::All => self.matching_devices(at, request, choice)?.len(),
                    };
                    of_request = of_request.min(count);
                }
                if of_request > MAX_RESULTS - least {
                    return refuse(format!(
                        "claim {}, request {}: adding {of_request} devices exceeds the claim limit of {MAX_RESULTS}, \
                         with {least} already accounted for",
                        full_name(key),
                        request.name
                    ));
                }
                least += of_request;
            }
            if let Some(at) = claim.constraints.iter().position(|constraint| constraint.rule == DeviceRule::Unknown) {
                return refuse(format!(
                    "claim {}, constraint #{at}: empty constraint (unsupported constraint type?)",
                    full_name(key)
                ));
            }
        }
        Ok(())
    }

    /// Returns all devices that match a request with allocation mode `All`.
    fn matching_devices(
        &self,
        claim: usize,
        request: &DeviceRequest,
        choice: &DeviceSubRequest,
    ) -> Result<Vec<usize>, Reason> {
        let mut all = Vec::new();
        let mut at = 0;
        for pool in &self.pools {
            if let Some(error) = pool.view.error {
                let (driver, pool) = pool.key;
                return refuse(format!(
                    "claim {}, request {}: asks for all devices, but resource pool {driver}/{pool} is currently {error}",
                    full_name(&self.claims[claim].0),
                    request_name(request, choice),
                ));
            }
            while at < pool.end {
                let requested = self.requested(claim, request, choice);
                // A device whose capacity is in use still counts, so that the request waits for it.
                let capacities = &self.candidates[at].device.consumable;
                let fits = capacity::consumption(capacities, requested)
                    .is_some_and(|amounts| capacity::is_within(capacities, amounts.iter()));
                if self.matches(claim, choice, at)? && fits {
                    all.push(at);
                }
                at += 1;
            }
        }
        Ok(all)
    }

    /// Whether a device is usable on the node and matches the selectors of the subrequest and of its device class.
    fn matches(&self, claim: usize, choice: &DeviceSubRequest, at: usize) -> Result<bool, Reason> {
        let Candidate { row, pool, device, usable, .. } = self.candidates[at];
        if device.unsupported {
            return Ok(false);
        }
        let NodePool { key: (driver, _), view, .. } = &self.pools[pool];
        let class = self.inventory.class(&choice.class);
        let of_class = class.iter().flat_map(|class| class.selectors.iter().enumerate()).map(|one| (true, one));
        let own = choice.selectors.iter().enumerate().map(|one| (false, one));
        for (from_class, (number, selector)) in of_class.chain(own) {
            let row = view.valid.then_some(row);
            let error = match self.inventory.selectors.matches(selector, row, driver, device) {
                Ok(true) => continue,
                Ok(false) => return Ok(false),
                Err(error) => error,
            };
            let of = if from_class {
                format!("class {}", choice.class)
            } else {
                format!("claim {}", full_name(&self.claims[claim].0))
            };
            return refuse(match error {
                SelectorError::Compile(why) => format!("{of}: selector #{number}: CEL compile error: {why}"),
                SelectorError::Run(why) => {
                    let hint = if why.contains("no such key:") { MISSING_KEY_HINT } else { "" };
                    format!(
                        "{of}: selector #{number} on device {}: CEL runtime error: {why}{hint}",
                        self.device_name(at)
                    )
                }
            });
        }
        Ok(usable)
    }

    /// Assigns devices to a request and to all requests after it.
    fn assign_from(&mut self, claim: usize, request: usize) -> Result<bool, Reason> {
        let claims = self.claims;
        let Some((_, wanted)) = claims.get(claim) else { return Ok(true) };
        let Some(asked) = wanted.requests.get(request) else { return self.assign_from(claim + 1, 0) };
        for (at, choice) in asked.choices.iter().enumerate() {
            let before = self.assignments.len();
            let first = Assignment { claim, request, choice: at, candidate: 0 };
            let done = match choice.amount {
                AllocationMode::Exactly(count) => self.has_room(claim, count) && self.assign_exactly(first, count)?,
                AllocationMode::All => self.assign_all(first)?,
            };
            if done {
                return Ok(true);
            }
            debug_assert_eq!(self.assignments.len(), before, "what was tried is given back");
        }
        Ok(false)
    }

    /// Assigns `count` devices to a request, starting at candidate `from.candidate`, and then devices to all requests
    /// after it.
    fn assign_exactly(&mut self, from: Assignment, count: usize) -> Result<bool, Reason> {
        if count == 0 {
            return self.assign_from(from.claim, from.request + 1);
        }
        for at in from.candidate..self.candidates.len() {
            let assignment = Assignment { candidate: at, ..from };
            if !self.is_free(assignment) || !self.matches(assignment.claim, self.choice(assignment).1, at)? {
                continue;
            }
            // The selectors are evaluated even if too few candidates are left, because an error in one must be
            // reported.
            if self.candidates.len() - at < count || !self.assign(assignment, false)? {
                continue;
            }
            if self.assign_exactly(Assignment { candidate: at + 1, ..from }, count - 1)? {
                return Ok(true);
            }
            self.unassign();
        }
        Ok(false)
    }

    /// Assigns all matching devices to a request, and then devices to all requests after it.
    fn assign_all(&mut self, from: Assignment) -> Result<bool, Reason> {
        let (request, choice) = self.choice(from);
        let all = self.matching_devices(from.claim, request, choice)?;
        let before = self.assignments.len();
        let mut fits = self.has_room(from.claim, all.len()) && !all.is_empty();
        for candidate in all {
            let assignment = Assignment { candidate, ..from };
            fits = fits && self.is_free(assignment) && self.assign(assignment, true)?;
        }
        if fits && self.assign_from(from.claim, from.request + 1)? {
            return Ok(true);
        }
        while self.assignments.len() > before {
            self.unassign();
        }
        Ok(false)
    }

    fn has_room(&self, claim: usize, more: usize) -> bool {
        self.assignments.iter().filter(|assignment| assignment.claim == claim).count() + more <= MAX_RESULTS
    }

    fn choice(&self, assignment: Assignment) -> (&'a DeviceRequest, &'a DeviceSubRequest) {
        let claims: &'a [UnallocatedClaim] = self.claims;
        let request = &claims[assignment.claim].1.requests[assignment.request];
        (request, &request.choices[assignment.choice])
    }

    fn device_name(&self, at: usize) -> String {
        let candidate = &self.candidates[at];
        let (driver, pool) = self.pools[candidate.pool].key;
        format!("{driver}/{pool}/{}", candidate.device.name)
    }

    /// Returns the capacities that a subrequest asks of each device.
    fn requested(&self, claim: usize, request: &DeviceRequest, choice: &DeviceSubRequest) -> &'a [CapacityAmount] {
        let claims: &'a [UnallocatedClaim] = self.claims;
        let capacities = &claims[claim].1.capacities;
        if capacities.is_empty() {
            return &[];
        }
        capacities.get(&request.full_name(choice)).map_or(&[], Vec::as_slice)
    }

    /// Returns what an assignment consumes of a shared device. `None` for other devices.
    fn share(&self, assignment: Assignment) -> Option<Vec<CapacityAmount>> {
        let device = Some(self.candidates[assignment.candidate].device).filter(|device| device.is_shared)?;
        let (request, choice) = self.choice(assignment);
        capacity::consumption(&device.consumable, self.requested(assignment.claim, request, choice))
    }

    /// Whether a device has the requested capacities left, beside allocated claims and `assignments`.
    fn has_capacity(&self, at: usize, requested: &[CapacityAmount], assignments: &[Assignment]) -> bool {
        let Candidate { row, device, .. } = self.candidates[at];
        let allocated = self.inventory.table.shares(row);
        if !device.is_shared && requested.is_empty() && allocated.is_empty() {
            return true;
        }
        let Some(mut amounts) = capacity::consumption(&device.consumable, requested) else { return false };
        let same = assignments.iter().filter(|have| self.candidates[have.candidate].row == row);
        amounts.extend(same.filter_map(|have| self.share(*have)).flatten());
        capacity::is_within(&device.consumable, amounts.iter().chain(allocated.iter().flatten()))
    }

    /// Whether another claim or request shares a device. Its counters are consumed only once.
    fn is_shared_already(&self, at: usize) -> bool {
        let Candidate { row, device, .. } = self.candidates[at];
        let is_assigned = || self.assignments.iter().any(|have| self.candidates[have.candidate].row == row);
        device.is_shared && (!self.inventory.table.shares(row).is_empty() || is_assigned())
    }

    /// Whether a device is free for this request. A claim gets an exclusive device only once. Admin access neither
    /// keeps a device from other claims nor is kept from it by them.
    fn is_free(&self, assignment: Assignment) -> bool {
        let Candidate { row, device, .. } = self.candidates[assignment.candidate];
        let same = |have: &&Assignment| !device.is_shared && self.candidates[have.candidate].row == row;
        let is_admin = self.choice(assignment).1.admin;
        let excludes = |have: &Assignment| have.claim == assignment.claim || !(is_admin || self.choice(*have).1.admin);
        (is_admin || !self.inventory.table.is_allocated(row)) && !self.assignments.iter().filter(same).any(excludes)
    }

    /// Assigns a device if its counters, capacities, taints and the constraints of the claim allow it. With `required`,
    /// a violated constraint is an error.
    fn assign(&mut self, assignment: Assignment, required: bool) -> Result<bool, Reason> {
        self.steps += 1;
        if self.steps > MAX_STEPS {
            return refuse(TIMED_OUT.to_string());
        }
        let device = self.candidates[assignment.candidate].device;
        let (request, choice) = self.choice(assignment);
        let hard = device.taints.iter().filter(|taint| taint.effect != TaintEffect::PreferNoSchedule);
        let tainted = hard.into_iter().any(|taint| !choice.tolerations.iter().any(|one| one.tolerates(taint)));
        let requested = self.requested(assignment.claim, request, choice);
        let has_capacity = self.has_capacity(assignment.candidate, requested, &self.assignments);
        if tainted || !(has_capacity || required) || !self.consume_counters(assignment.candidate) {
            return Ok(false);
        }
        if self.violates_constraint(assignment) {
            self.restore_counters(assignment.candidate);
            if required {
                return refuse(format!(
                    "claim {}, request {}: cannot add device {} because a claim constraint would not be satisfied",
                    full_name(&self.claims[assignment.claim].0),
                    request_name(request, choice),
                    self.device_name(assignment.candidate),
                ));
            }
            return Ok(false);
        }
        if !has_capacity {
            self.restore_counters(assignment.candidate);
            return Ok(false);
        }
        self.assignments.push(assignment);
        Ok(true)
    }

    fn unassign(&mut self) {
        if let Some(assignment) = self.assignments.pop() {
            self.restore_counters(assignment.candidate);
        }
    }

    /// Returns the remaining counters of a device's pool.
    fn remaining_counters(&mut self, at: usize) -> &mut FxHashMap<CounterKey, i64> {
        let inventory = self.inventory;
        let NodePool { view, remaining, .. } = &mut self.pools[self.candidates[at].pool];
        remaining.get_or_insert_with(|| view.remaining_counters(&inventory.table))
    }

    /// Consumes the counters of a device. Returns false and changes nothing if any counter of the pool would be or
    /// already is overdrawn.
    fn consume_counters(&mut self, at: usize) -> bool {
        let device = self.candidates[at].device;
        if device.counters.is_empty() || self.is_shared_already(at) {
            return true;
        }
        let remaining = self.remaining_counters(at);
        for counter in &device.counters {
            *remaining.entry((counter.set.clone(), counter.name.clone())).or_default() -= counter.amount;
        }
        let enough = remaining.values().all(|remaining| *remaining >= 0);
        if !enough {
            self.restore_counters(at);
        }
        enough
    }

    /// Returns the counters that a device consumed.
    fn restore_counters(&mut self, at: usize) {
        let device = self.candidates[at].device;
        if device.counters.is_empty() || self.is_shared_already(at) {
            return;
        }
        for counter in &device.counters {
            *self.remaining_counters(at).entry((counter.set.clone(), counter.name.clone())).or_default() +=
                counter.amount;
        }
    }

    /// Whether assigning this device violates a constraint of the claim.
    fn violates_constraint(&self, new: Assignment) -> bool {
        let covers = |constraint: &DeviceConstraint, assignment: Assignment| {
            let (request, choice) = self.choice(assignment);
            let named = |name: &Arc<str>| *name == request.name || *name == request.full_name(choice);
            constraint.requests.is_empty() || constraint.requests.iter().any(named)
        };
        let value = |assignment: Assignment, name: &str| {
            let candidate = &self.candidates[assignment.candidate];
            candidate.device.attribute(&self.pools[candidate.pool].key.0, name)
        };
        let constraints = &self.claims[new.claim].1.constraints;
        !constraints.iter().filter(|constraint| covers(constraint, new)).all(|constraint| {
            let (DeviceRule::Match(name) | DeviceRule::Distinct(name)) = &constraint.rule else { return false };
            let must_match = matches!(constraint.rule, DeviceRule::Match(_));
            let own = value(new, name);
            let mut others =
                self.assignments.iter().filter(|have| have.claim == new.claim && covers(constraint, **have));
            own.is_some() && others.all(|have| (value(*have, name) == own) == must_match)
        })
    }

    /// Sum of the priorities of the chosen subrequests. Earlier subrequests score higher.
    pub fn score(&self) -> i64 {
        let mut score = 0;
        let mut last = None;
        for assignment in &self.assignments {
            let request = Some((assignment.claim, assignment.request));
            if request != last && !self.choice(*assignment).1.name.is_empty() {
                score += MAX_CHOICES - assignment.choice as i64;
            }
            last = request;
        }
        score
    }

    /// Returns the allocation of each claim.
    pub fn plan(&self) -> DevicePlan {
        let plan = |(at, (key, _)): (usize, &UnallocatedClaim)| {
            let assignments: Vec<Assignment> =
                self.assignments.iter().copied().filter(|assignment| assignment.claim == at).collect();
            let result = |assignment: &Assignment| {
                let (request, choice) = self.choice(*assignment);
                let candidate = &self.candidates[assignment.candidate];
                let (driver, pool) = self.pools[candidate.pool].key.clone();
                let device = candidate.device.name.clone();
                AllocatedDevice { request: request.full_name(choice), driver, pool, device, admin: choice.admin }
            };
            let mut allocation =
                Allocation { devices: assignments.iter().map(result).collect(), ..Allocation::default() };
            let this_node = NodeSelection::Node(self.node.clone());
            let mut selections = Vec::new();
            for (index, assignment) in assignments.iter().enumerate() {
                let Candidate { device, reach, .. } = self.candidates[assignment.candidate];
                selections.push(if device.binds_to_node { &this_node } else { reach });
                allocation.shares.extend(self.share(*assignment).map(|share| (index, share)));
                if !device.binding.required.is_empty() {
                    allocation.binding.insert(index, device.binding.clone());
                }
            }
            allocation.nodes = common_nodes(selections.into_iter());
            (key.1.clone(), allocation)
        };
        self.claims.iter().enumerate().map(plan).collect()
    }
}

/// Name of a request in error messages.
fn request_name<'a>(request: &'a DeviceRequest, choice: &'a DeviceSubRequest) -> &'a Arc<str> {
    if choice.name.is_empty() { &request.name } else { &choice.name }
}

/// `namespace/name` of a claim.
pub(crate) fn full_name((namespace, name): &Key) -> String {
    format!("{namespace}/{name}")
}

/// Score of an allocated claim: the sum of the priorities of its subrequests. Earlier subrequests score higher.
pub(crate) fn allocation_score(claim: &ResourceClaim) -> i64 {
    let assignment = |name: &str| {
        claim.allocation.iter().flat_map(|allocation| &allocation.devices).any(|device| *device.request == *name)
    };
    let of_request = |request: &DeviceRequest| {
        let listed = request.choices.iter().enumerate().filter(|(_, choice)| !choice.name.is_empty());
        let taken = listed.filter(|(_, choice)| assignment(&request.full_name(choice)));
        taken.map(|(at, _)| MAX_CHOICES - at as i64).sum::<i64>()
    };
    claim.requests.iter().map(of_request).sum()
}
