//! The shapes of the pods that the scheduler has seen, and how frequent each is.

use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::devices::selector_cache::SelectorCache;
use crate::nodes::filter::NodeFilter;
use crate::nodes::ledger::NodeId;
use crate::packing::fragmentation::{GpuNeed, PlacementCost};
use crate::packing::settings::PackingSettings;
use crate::packing::shape::PodShape;
use crate::pods::class::PodClass;
use crate::pods::template::PodId;
use crate::state::ClusterState;

/// Most shapes. Beyond it the rarest quarter is forgotten. Each takes up to 36 bytes for each node.
pub(super) const MAX_SHAPES: usize = 512;
/// Pods after which all frequencies are halved.
const HALF_LIFE: u64 = 8192;
/// At least this many of the latest pods are remembered, so that a pod that is tried again counts once.
const REMEMBERED_PODS: usize = 1 << 16;

/// Results for one shape.
#[derive(Debug, Default)]
pub(super) struct ShapeCache {
    /// By node: the version of the node, and the GPUs that the shape takes there.
    needs: Vec<(u64, GpuNeed)>,
    /// By node state. Valid for one forecast.
    pub costs: Vec<Option<(GpuNeed, PlacementCost)>>,
}

/// Finds the GPUs that a shape takes on nodes.
pub(super) struct NeedLookup<'a> {
    state: &'a ClusterState,
    settings: &'a PackingSettings,
    shape: &'a PodShape,
    class: &'a PodClass,
    filter: Option<NodeFilter>,
}

impl<'a> NeedLookup<'a> {
    pub fn new(
        state: &'a ClusterState,
        settings: &'a PackingSettings,
        shape: &'a PodShape,
        class: &'a PodClass,
    ) -> Self {
        NeedLookup { state, settings, shape, class, filter: None }
    }

    /// Returns no GPUs for a node that the shape may not use. `version` is above 0.
    pub fn on(&mut self, node: NodeId, version: u64, cache: &mut ShapeCache) -> GpuNeed {
        let NeedLookup { state, settings, shape, class, .. } = *self;
        if !shape.may_need_gpus() {
            return GpuNeed::default();
        }
        if cache.needs.len() <= node.index() {
            cache.needs.resize(state.nodes.len(), Default::default());
        }
        let cached = &mut cache.needs[node.index()];
        if cached.0 != version {
            let filter = self.filter.get_or_insert_with(|| NodeFilter::new(state, class));
            let is_allowed = filter.check(state, class, state.node(node)).is_ok();
            *cached = (version, if is_allowed { shape.need_on(state, settings, node) } else { GpuNeed::default() });
        }
        cached.1
    }
}

#[derive(Debug)]
pub(super) struct SeenShape {
    pub shape: PodShape,
    /// The class of its first pod, for the node constraints.
    pub class: Arc<PodClass>,
    pub frequency: f64,
    pub cache: ShapeCache,
}

#[derive(Debug, Default)]
pub(super) struct Demand {
    pub shapes: Vec<SeenShape>,
    pub index: FxHashMap<PodShape, usize>,
    /// Number of all pods so far.
    pub pods: u64,
    /// The newer and the older of the remembered pods.
    seen: [FxHashSet<PodId>; 2],
}

impl Demand {
    pub fn has_seen(&self, pod: PodId) -> bool {
        self.seen.iter().any(|pods| pods.contains(&pod))
    }

    /// Counts a new pod. Returns true if the positions of shapes have changed.
    pub fn count(&mut self, pod: PodId, shape: PodShape, class: &Arc<PodClass>, selectors: &mut SelectorCache) -> bool {
        if self.seen[0].len() == REMEMBERED_PODS {
            self.seen[1] = std::mem::take(&mut self.seen[0]);
        }
        self.seen[0].insert(pod);
        self.pods += 1;
        if self.pods.is_multiple_of(HALF_LIFE) {
            self.shapes.iter_mut().for_each(|seen| seen.frequency /= 2.0);
        }
        if let Some(at) = self.index.get(&shape) {
            self.shapes[*at].frequency += 1.0;
            return false;
        }

        let is_full = self.shapes.len() == MAX_SHAPES;
        if is_full {
            self.forget_rare(selectors);
        }
        // The selectors must outlive the pod's claim.
        shape.selectors().for_each(|selector| selectors.acquire(selector));
        self.index.insert(shape.clone(), self.shapes.len());
        self.shapes.push(SeenShape { shape, class: class.clone(), frequency: 1.0, cache: ShapeCache::default() });
        is_full
    }

    /// Shapes without GPUs go first: they are kept only for their cache.
    fn forget_rare(&mut self, selectors: &mut SelectorCache) {
        let importance = |seen: &SeenShape| if seen.shape.may_need_gpus() { seen.frequency } else { 0.0 };
        self.shapes.sort_by(|one, other| importance(one).total_cmp(&importance(other)));
        for rare in self.shapes.drain(..MAX_SHAPES / 4) {
            rare.shape.selectors().for_each(|selector| selectors.release(selector));
        }
        self.index = self.shapes.iter().enumerate().map(|(at, seen)| (seen.shape.clone(), at)).collect();
    }
}
