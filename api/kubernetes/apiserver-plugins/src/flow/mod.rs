//! API Priority and Fairness. A FlowSchema assigns a request to a priority level and to a flow. Each level has a share
//! of the server's seats, and fair queues in which the flows wait for them.
//!
//! A request that need not wait takes the lock of its level twice, and no other.

mod borrowing;
mod dump;
mod estimate;
mod level;
mod metrics;
mod queue_set;
mod retry_after;
mod schema;
mod statistics;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use http::{HeaderMap, HeaderName, HeaderValue};
use kelson_objects::Object;
use kelson_objects::flowcontrol::{self, PriorityLevelConfiguration};
use serde_json::Value;

use borrowing::LevelSpec;
pub use estimate::Cost;
use level::Level;
pub use level::{Rejected, Seat};
use queue_set::Arrival;
pub use schema::FlowRequest;
use schema::{FlowSchema, NameFilter};

use crate::metrics::Registry;

/// Time between two calls of [`FlowControl::adjust`].
pub const ADJUSTMENT_INTERVAL: Duration = Duration::from_secs(10);
/// The level and the schema for requests that no other schema matches.
const CATCH_ALL: &str = "catch-all";
const SCHEMA_HEADER: HeaderName = HeaderName::from_static("x-kubernetes-pf-flowschema-uid");
const LEVEL_HEADER: HeaderName = HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid");

/// The priority levels of a server, and the schemas that lead to them.
pub struct FlowControl {
    seats: u32,
    configuration: ArcSwap<Configuration>,
    /// Clients cannot choose names that share the queues of another flow.
    hasher: RandomState,
}

#[derive(Clone, Default)]
struct Configuration {
    /// In the order in which they are tried.
    classes: Vec<Arc<FlowClass>>,
    /// One for each class.
    filters: Vec<NameFilter>,
    /// Also deleted levels that still have requests.
    levels: BTreeMap<String, Arc<Level>>,
}

/// A FlowSchema with its priority level.
pub struct FlowClass {
    schema: FlowSchema,
    level: Arc<Level>,
    level_uid: HeaderValue,
}

impl FlowClass {
    /// Names the schema and the level in a response.
    pub fn write_headers(&self, headers: &mut HeaderMap) {
        headers.insert(SCHEMA_HEADER, self.schema.uid.clone());
        headers.insert(LEVEL_HEADER, self.level_uid.clone());
    }
}

/// Numbers of requests of all levels. Each pair has reads, then writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub executing: [usize; 2],
    pub waiting: [usize; 2],
}

impl FlowControl {
    /// A server with this many seats, and without levels.
    pub fn new(seats: u32) -> FlowControl {
        FlowControl { seats, configuration: ArcSwap::default(), hasher: RandomState::new() }
    }

    /// Applies these PriorityLevelConfigurations and FlowSchemas. Schemas without a level are left out. Requests in
    /// progress keep their places. Calls of this and of [`FlowControl::adjust`] must follow each other.
    pub fn configure(&self, levels: &[Value], schemas: &[Value]) {
        let old = self.configuration.load_full();
        let now = Instant::now();
        let mut new = Configuration::default();
        let mut uids = BTreeMap::new();
        for object in PriorityLevelConfiguration::of_slice(levels) {
            let name = object.metadata().name();
            let spec = LevelSpec::of(object);
            let level = old.levels.get(name).cloned().unwrap_or_else(|| Arc::new(Level::new(now)));
            level.change(now, |state| (state.queues.spec, state.is_deleted) = (spec, false));
            new.levels.insert(name.into(), level);
            uids.insert(name, schema::uid(object.metadata()));
        }
        for schema in flowcontrol::FlowSchema::of_slice(schemas).iter().filter_map(FlowSchema::parse) {
            if let (Some(level), Some(uid)) = (new.levels.get(&schema.level), uids.get(schema.level.as_str())) {
                new.classes.push(Arc::new(FlowClass { schema, level: level.clone(), level_uid: uid.clone() }));
            }
        }
        kelson_common::sort::by(&mut new.classes, |one, other| one.schema.order().cmp(&other.schema.order()));
        new.filters = new.classes.iter().map(|class| class.schema.filter()).collect();
        for (name, level) in &old.levels {
            if !new.levels.contains_key(name) {
                level.change(now, |state| state.is_deleted = true);
                new.levels.insert(name.clone(), level.clone());
            }
        }
        self.install(new, now);
    }

    /// Moves seats between the levels, by their demand since the last call.
    pub fn adjust(&self) {
        self.install(Configuration::clone(&self.configuration.load_full()), Instant::now());
    }

    fn install(&self, mut configuration: Configuration, now: Instant) {
        configuration.levels.retain(|_, level| level.change(now, |state| !state.is_deleted || !state.queues.is_idle()));
        let levels = || configuration.levels.values();
        let demand = |state: &mut level::LevelState| (state.queues.spec, state.queues.usage.end_period());
        let demands: Vec<_> = levels().map(|level| level.change(now, demand)).collect();
        for (level, limits) in levels().zip(borrowing::divide(self.seats, &demands)) {
            level.change(now, |state| {
                state.queues.limits = limits;
                state.queues.flows.retain(|name, flow| {
                    let is_used = |class: &Arc<FlowClass>| class.schema.name == *name;
                    !flow.is_idle() || configuration.classes.iter().any(is_used)
                });
            });
        }
        self.configuration.store(Arc::new(configuration));
    }

    /// The first schema that matches, or else `catch-all`. `None` if neither is configured.
    pub fn classify(&self, request: &FlowRequest<'_>) -> Option<Arc<FlowClass>> {
        let configuration = self.configuration.load();
        let names = NameFilter::of(request);
        let Configuration { classes, filters, .. } = &**configuration;
        let candidates = classes.iter().zip(filters).filter(|(_, filter)| filter.overlaps(names));
        let matching = candidates.map(|(class, _)| class).find(|class| class.schema.matches(request));
        matching.or_else(|| classes.iter().find(|class| &*class.schema.name == CATCH_ALL)).cloned()
    }

    /// Takes seats for a request, or a place in a queue: see [`Seat::wait`].
    ///
    /// # Errors
    /// If the level has no room.
    pub fn enter(&self, class: &FlowClass, request: &FlowRequest<'_>, cost: Cost) -> Result<Seat, Rejected> {
        let distinguisher = class.schema.distinguisher(request);
        class.level.enter(Arrival {
            schema: class.schema.name.clone(),
            flow_hash: self.hasher.hash_one((&*class.schema.name, distinguisher)),
            cost,
            is_write: !matches!(request.verb, "get" | "list" | "watch"),
            is_watch: request.verb == "watch",
            details: dump::details(distinguisher, request),
        })
    }

    /// The numbers of this moment.
    pub fn load(&self) -> Load {
        let mut load = Load::default();
        for level in self.configuration.load().levels.values() {
            for request in level.state.lock().queues.requests.values().filter(|request| !request.is_lingering) {
                let numbers = if request.started.is_some() { &mut load.executing } else { &mut load.waiting };
                numbers[usize::from(request.arrival.is_write)] += 1;
            }
        }
        load
    }

    /// The metrics `apiserver_flowcontrol_*` of this moment.
    pub fn metrics(&self) -> Registry {
        let registry = Registry::default();
        for (name, level) in &self.configuration.load().levels {
            level.change(Instant::now(), |state| metrics::collect(name, &state.queues, &registry));
        }
        registry
    }

    /// The table at `/debug/api_priority_and_fairness/<name>`; `None` if there is no such one.
    pub fn dump(&self, name: &str, has_details: bool) -> Option<String> {
        dump::table(&self.configuration.load().levels, name, has_details)
    }
}
