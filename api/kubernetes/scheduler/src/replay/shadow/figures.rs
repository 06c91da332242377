//! How a run differs from what the cluster did.

use std::cmp::Reverse;

use kelson_common::sort;
use serde::Serialize;

use crate::replay::job::Job;
use crate::replay::run::{JobRecord, Run};
use crate::replay::trace::WHOLE;

/// Results of a shadow. The pods are those that waited at its start or came later, except those of DaemonSets.
/// Differences are the profile's figure less the cluster's.
#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ShadowFigures {
    /// Mean over the time, with the pods that ran at the start.
    pub allocated_gpus: f64,
    pub allocated_gpus_difference: f64,
    /// A pod that does not start counts until it is deleted or the shadow ends.
    pub mean_wait_seconds: f64,
    pub mean_wait_seconds_difference: f64,
    pub p95_wait_seconds: f64,
    pub p95_wait_seconds_difference: f64,
    pub started_only_here: usize,
    pub started_only_in_cluster: usize,
    pub on_other_nodes: usize,
    /// The same pods in the same order for all profiles.
    pub placements: Vec<Placement>,
}

/// What has happened to one pod.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Placement {
    /// Namespace and name.
    pub pod: String,
    pub gpus: f64,
    /// Since the start of the shadow.
    pub arrival_seconds: f64,
    /// Its last node. `None` if it has not started.
    pub node: Option<String>,
    pub wait_seconds: f64,
    pub preemptions: u32,
}

impl Placement {
    /// `None` for a pod that was not scheduled.
    fn of(job: &Job, record: &JobRecord) -> Option<Placement> {
        let metadata = job.cluster_pod().filter(|_| !job.is_given())?.object.metadata();
        Some(Placement {
            pod: format!("{}/{}", metadata.namespace(), metadata.name()),
            gpus: job.gpu() as f64 / WHOLE as f64,
            arrival_seconds: job.arrival as f64 / 1000.0,
            node: record.last_node.as_deref().map(String::from),
            wait_seconds: record.waited as f64 / 1000.0,
            preemptions: record.preemptions,
        })
    }
}

impl ShadowFigures {
    /// Returns the figures without the differences.
    pub(in crate::replay) fn of(run: &Run<'_>, length: u64) -> ShadowFigures {
        let pods = run.jobs.iter().zip(&run.records);
        let placements: Vec<Placement> = pods.filter_map(|(job, record)| Placement::of(job, record)).collect();
        let mut waits: Vec<f64> = placements.iter().map(|pod| pod.wait_seconds).collect();
        sort::by(&mut waits, f64::total_cmp);
        let spans = run.samples.windows(2).map(|pair| pair[0].allocated.gpu * i128::from(pair[1].time - pair[0].time));
        ShadowFigures {
            allocated_gpus: spans.sum::<i128>() as f64 / WHOLE as f64 / length.max(1) as f64,
            mean_wait_seconds: waits.iter().fold(0.0, |sum, wait| sum + wait) / waits.len().max(1) as f64,
            p95_wait_seconds: waits.get((waits.len() * 95).div_ceil(100).saturating_sub(1)).copied().unwrap_or(0.0),
            placements,
            ..ShadowFigures::default()
        }
    }

    pub(in crate::replay) fn compare_with(&mut self, cluster: &ShadowFigures) {
        self.allocated_gpus_difference = self.allocated_gpus - cluster.allocated_gpus;
        self.mean_wait_seconds_difference = self.mean_wait_seconds - cluster.mean_wait_seconds;
        self.p95_wait_seconds_difference = self.p95_wait_seconds - cluster.p95_wait_seconds;
        for (own, real) in self.placements.iter().zip(&cluster.placements) {
            match (&own.node, &real.node) {
                (Some(_), None) => self.started_only_here += 1,
                (None, Some(_)) => self.started_only_in_cluster += 1,
                (own, real) => self.on_other_nodes += usize::from(own != real),
            }
        }
    }
}

/// Returns the positions of the pods whose waits differ most between the runs, by whole seconds. Larger pods are next.
pub(in crate::replay) fn most_different(runs: &[&ShadowFigures], count: usize) -> Vec<usize> {
    let Some(first) = runs.first() else { return Vec::new() };
    let rank = |at: usize| {
        let waits = || runs.iter().map(|run| run.placements[at].wait_seconds);
        let spread = waits().fold(0.0, f64::max) - waits().fold(f64::MAX, f64::min);
        (Reverse(spread as u64), Reverse((first.placements[at].gpus * WHOLE as f64) as u64), at)
    };
    let mut ranked: Vec<_> = (0..first.placements.len()).map(rank).collect();
    ranked.sort_unstable();
    ranked.into_iter().take(count).map(|(.., at)| at).collect()
}
