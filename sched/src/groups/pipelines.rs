//! Filter pipelines that follow the placements of a trial. A new pipeline can cost a pass over all nodes.

use std::sync::Arc;

use crate::devices::filter::DeviceFilter;
use crate::pipeline::FilterPipeline;
use crate::pods::class::PodClass;
use crate::state::ClusterState;
use crate::topology::domains;
use crate::volumes::filter::VolumeFilter;

/// Number of cached pipelines. The least recently used one is dropped.
const MAX_PIPELINES: usize = 16;

#[derive(Debug)]
struct CachedPipeline {
    class: Arc<PodClass>,
    pipeline: FilterPipeline,
    /// Position in the journal up to which the pods are counted.
    position: u64,
}

impl CachedPipeline {
    /// Makes this the current pipeline of a class with the same ranking key. `None` if a new one is needed.
    fn update(self, state: &ClusterState, class: &PodClass) -> Option<FilterPipeline> {
        let mut pipeline = self.pipeline;
        let topology = &mut pipeline.topology;
        if !domains::has_pod_constraints(state, class) || topology.is_empty() || !topology.is_current(state) {
            return None;
        }
        if self.class.id != class.id {
            for node in topology.retarget(state, class, usize::MAX)? {
                topology.refresh(state, node);
            }
        }
        for position in self.position..state.journal.end() {
            topology.refresh(state, state.journal.read(position)?.node);
        }
        pipeline.volume_filter = VolumeFilter::new(state, class);
        pipeline.device_filter = DeviceFilter::new(state, class);
        Some(pipeline)
    }
}

/// Valid as long as only pods change.
#[derive(Debug, Default)]
pub(super) struct Pipelines(Vec<CachedPipeline>);

impl Pipelines {
    /// Returns the pipeline of a class. Members that differ only in their labels or claims share one.
    pub fn of(&mut self, state: &ClusterState, class: &Arc<PodClass>) -> &mut FilterPipeline {
        let is_similar = |cached: &CachedPipeline| {
            cached.class.id == class.id || cached.class.template.ranking_key() == class.template.ranking_key()
        };
        let cached = self.0.iter().rposition(is_similar).map(|at| self.0.remove(at));
        let updated = cached.and_then(|cached| cached.update(state, class));
        let pipeline = updated.unwrap_or_else(|| FilterPipeline::new(state, class));

        if self.0.len() == MAX_PIPELINES {
            self.0.remove(0);
        }
        let last = self.0.len();
        self.0.push(CachedPipeline { class: class.clone(), pipeline, position: state.journal.end() });
        &mut self.0[last].pipeline
    }
}
