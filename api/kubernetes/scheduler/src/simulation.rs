//! Asks the scheduler where pods would run, on a copy of a cluster whose changes can be undone. Nothing is written to
//! the API. The filters and scores are those of the default profile.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kelson_sched::{Decision, Pod, PodState, PodTemplate, QueueConfig};
pub use kelson_sched::{NodeSpec, PodId, Resources, Taint, TaintEffect};
use kelson_wire::kube::{ApiError, Client};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Deserializer};

use crate::configuration::ProfileSettings;
use crate::metrics::Metrics;
use crate::model::Model;
use crate::view::{NodeView, PodView};

/// A pod as the scheduler reads it. It is decoded from a Pod, or from a pod template with a namespace.
#[derive(Clone, Debug)]
pub struct SimulatedPod(Arc<PodView>);

impl<'de> Deserialize<'de> for SimulatedPod {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SimulatedPod, D::Error> {
        PodView::deserialize(deserializer).map(|view| SimulatedPod(Arc::new(view)))
    }
}

impl SimulatedPod {
    /// Returns the effective requests, with init containers, sidecars and overhead.
    pub fn requests(&self) -> &Resources {
        &self.0.template.requests.resources
    }

    /// Returns a value that is equal for pods that the filters cannot tell apart, as long as they exist.
    pub fn likeness(&self) -> usize {
        Arc::as_ptr(&self.0.template).addr()
    }

    /// Whether the placement of another pod can make room for this one, by affinity or topology spread.
    pub fn follows_other_pods(&self) -> bool {
        let template = &self.0.template;
        !template.affinity.is_empty() || template.spread.iter().any(|constraint| constraint.hard)
    }

    /// Returns this pod with at least these requests.
    pub fn requesting_at_least(&self, requests: &Resources) -> SimulatedPod {
        let mut template = PodTemplate::clone(&self.0.template);
        template.requests.resources.max(requests);
        let mut view = PodView::clone(&self.0);
        view.template = Arc::new(template);
        SimulatedPod(Arc::new(view))
    }
}

/// Decodes a Node as the scheduler does.
///
/// # Errors
/// If the text is not a Node in JSON.
pub fn decode_node(text: &str) -> serde_json::Result<NodeSpec> {
    serde_json::from_str::<NodeView>(text).map(|view| view.spec)
}

/// A state to which [`Simulation::roll_back`] returns.
#[derive(Clone, Copy, Debug)]
pub struct Checkpoint(usize);

/// Where a pod is.
#[derive(Clone, Debug)]
struct Placement {
    node: Arc<str>,
    /// The filters have chosen the node, and reserved volumes and devices there.
    is_assumed: bool,
}

/// The state before one change.
#[derive(Debug)]
enum Undo {
    Node(Arc<str>, Option<Arc<NodeSpec>>),
    Placement(PodId, Option<Placement>),
    Registration,
}

struct Entry {
    pod: Pod,
    state: PodState,
    placement: Option<Placement>,
}

/// Nodes and pods, with the namespaces, volumes and devices of a cluster.
pub struct Simulation {
    model: Model,
    nodes: FxHashMap<Arc<str>, Arc<NodeSpec>>,
    /// By id.
    pods: Vec<Entry>,
    by_node: FxHashMap<Arc<str>, BTreeSet<PodId>>,
    /// One entry for each change that was not rolled back.
    log: Vec<Undo>,
}

impl Default for Simulation {
    fn default() -> Simulation {
        // Nodes that do not exist yet have declared no features.
        let mut profile = ProfileSettings::default();
        profile.core.filters.remove(kelson_sched::Filter::NodeDeclaredFeatures);
        let model = Model::new(vec![profile], 1, 0, QueueConfig::default(), Metrics::new(""));
        let (nodes, by_node) = Default::default();
        Simulation { model, nodes, pods: Vec::new(), by_node, log: Vec::new() }
    }
}

impl Simulation {
    /// Reads the namespaces, volumes and devices of a cluster. The caller adds nodes and pods.
    ///
    /// # Errors
    /// Returns the error of the API server.
    pub async fn load(client: &Client) -> Result<Simulation, ApiError> {
        Simulation::boxed_load(client).await
    }

    /// Boxed, so that only this crate compiles the parsers of the views.
    #[inline(never)]
    fn boxed_load(client: &Client) -> BoxFuture<'_, Result<Simulation, ApiError>> {
        Box::pin(async move {
            let mut simulation = Simulation::default();
            simulation.model.load_filter_inputs(client).await?;
            Ok(simulation)
        })
    }

    /// Returns a node.
    pub fn node(&self, name: &str) -> Option<&NodeSpec> {
        self.nodes.get(name).map(|node| &**node)
    }

    /// Adds or replaces a node.
    pub fn set_node(&mut self, node: NodeSpec) {
        let name = node.name.clone();
        let before = self.replace_node(&name, Some(Arc::new(node)));
        self.log.push(Undo::Node(name, before));
    }

    /// Removes a node with its pods.
    pub fn remove_node(&mut self, name: &Arc<str>) {
        for id in self.pods_on(name) {
            self.unbind(id);
        }
        let before = self.replace_node(name, None);
        self.log.push(Undo::Node(name.clone(), before));
    }

    fn replace_node(&mut self, name: &Arc<str>, node: Option<Arc<NodeSpec>>) -> Option<Arc<NodeSpec>> {
        let Some(node) = node else {
            self.model.cluster.remove_node(name);
            return self.nodes.remove(name);
        };
        self.model.cluster.upsert_node(&node);
        self.nodes.insert(name.clone(), node)
    }

    /// Makes a pod known, without a node. Ids count from 0 in the order of the calls.
    pub fn register(&mut self, pod: &SimulatedPod) -> PodId {
        let id = PodId(self.pods.len() as u64);
        let view = &pod.0;
        let template = self.model.profile_template(view).unwrap_or_else(|| view.template.clone());
        let class = self.model.cluster.class(&template);
        self.pods.push(Entry { pod: Pod { id, class, priority: view.priority }, state: view.state(), placement: None });
        self.log.push(Undo::Registration);
        id
    }

    /// Returns the node of a pod.
    pub fn node_of(&self, id: PodId) -> Option<&Arc<str>> {
        Some(&self.pods.get(id.0 as usize)?.placement.as_ref()?.node)
    }

    /// Lists the pods on a node, in the order of their ids.
    pub fn pods_on(&self, node: &str) -> Vec<PodId> {
        self.by_node.get(node).into_iter().flatten().copied().collect()
    }

    /// Puts a pod on a node, whether or not it fits.
    pub fn bind(&mut self, id: PodId, node: &Arc<str>) {
        let before = self.move_pod(id, Some(Placement { node: node.clone(), is_assumed: false }));
        self.log.push(Undo::Placement(id, before));
    }

    /// Takes a pod from its node.
    pub fn unbind(&mut self, id: PodId) {
        let before = self.move_pod(id, None);
        self.log.push(Undo::Placement(id, before));
    }

    /// Places a pod on the node that the scheduler would choose. Returns false if no node is feasible.
    pub fn schedule(&mut self, id: PodId) -> bool {
        let Some(entry) = self.pods.get(id.0 as usize) else { return false };
        match self.model.cluster.schedule(std::slice::from_ref(&entry.pod)).pop() {
            Some(Decision::Bound(node)) => self.record_assumed(id, self.model.cluster.node_name(node).clone()),
            _ => return false,
        }
        true
    }

    /// Places a pod on one node. Returns false if a filter rejects that node.
    pub fn schedule_on(&mut self, id: PodId, node: &Arc<str>) -> bool {
        let Some(entry) = self.pods.get(id.0 as usize) else { return false };
        let cluster = &mut self.model.cluster;
        let wanted = cluster.node(node);
        let is_placed = wanted.is_some() && cluster.schedule_on(&entry.pod, wanted) == wanted;
        if is_placed {
            self.record_assumed(id, node.clone());
        }
        is_placed
    }

    fn record_assumed(&mut self, id: PodId, node: Arc<str>) {
        let before = self.index(id, Some(Placement { node, is_assumed: true }));
        self.log.push(Undo::Placement(id, before));
    }

    /// Changes the place of a pod in the core and in the index. Returns the earlier one.
    fn move_pod(&mut self, id: PodId, placement: Option<Placement>) -> Option<Placement> {
        let Entry { pod, state, .. } = self.pods.get(id.0 as usize)?;
        let cluster = &mut self.model.cluster;
        cluster.remove_pod(id);
        if let Some(Placement { node, is_assumed }) = &placement {
            // Only the filters make reservations.
            let wanted = cluster.node(node).filter(|_| *is_assumed);
            if cluster.schedule_on(pod, wanted).is_none() {
                cluster.add_pod(id, node, pod.class.template(), *state);
            }
        }
        self.index(id, placement)
    }

    fn index(&mut self, id: PodId, placement: Option<Placement>) -> Option<Placement> {
        let entry = self.pods.get_mut(id.0 as usize)?;
        let before = std::mem::replace(&mut entry.placement, placement);
        if let Some(on_node) = before.as_ref().and_then(|before| self.by_node.get_mut(&before.node)) {
            on_node.remove(&id);
        }
        if let Some(placement) = &entry.placement {
            self.by_node.entry(placement.node.clone()).or_default().insert(id);
        }
        before
    }

    /// Marks the current state.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint(self.log.len())
    }

    /// Undoes all changes since a checkpoint. Later checkpoints are no longer valid.
    pub fn roll_back(&mut self, checkpoint: Checkpoint) {
        while self.log.len() > checkpoint.0 {
            match self.log.pop() {
                Some(Undo::Node(name, before)) => drop(self.replace_node(&name, before)),
                Some(Undo::Placement(id, before)) => drop(self.move_pod(id, before)),
                Some(Undo::Registration) => drop(self.pods.pop()),
                None => {}
            }
        }
    }
}
