//! Backlogs: waiting jobs that are so alike that only the first has to be tried.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::cluster::Cluster;
use crate::pods::class::PodClass;
use crate::queues::amounts::Amounts;
use crate::queues::jobs::{JobId, Jobs, Unit, Wait};

/// Number of jobs up to which all jobs of a backlog learn of each new reason at once.
const SMALL_BACKLOG: usize = 8;

/// Order of jobs in a queue. The least is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    priority: Reverse<i32>,
    /// Elastic jobs grow after other jobs have started.
    has_minimum: bool,
    has_surplus: bool,
    created: u64,
    pub job: JobId,
}

/// Waiting jobs of one queue that differ only in age. If the first cannot start, none can.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub jobs: BTreeSet<Rank>,
    /// The request of each job.
    pub request: Amounts,
    /// Jobs whose reason to wait is not reported yet.
    unreported: BTreeSet<JobId>,
    /// The reason that was last reported for all jobs.
    pub reported: Option<Wait>,
    /// The latest reason, and the number of failures in a row that had it.
    latest: Option<(Wait, usize)>,
}

impl Backlog {
    /// Notes a failure, and returns the jobs that are to report its reason.
    ///
    /// The reason can change with each pod that ends, and each report is a write for the caller. So all jobs get a new
    /// reason only after it has lasted for a number of failures that grows with the backlog.
    pub fn fail(&mut self, wait: &Wait) -> BTreeSet<JobId> {
        let earlier = self.latest.take().filter(|(latest, _)| latest == wait).map_or(0, |(_, failures)| failures);
        self.latest = Some((wait.clone(), earlier + 1));
        let is_lasting = self.jobs.len() <= SMALL_BACKLOG || earlier >= self.jobs.len();
        let mut jobs = std::mem::take(&mut self.unreported);
        if self.reported.as_ref().is_none_or(|reported| reported != wait && is_lasting) {
            jobs.extend(self.jobs.iter().map(|rank| rank.job));
            self.reported = Some(wait.clone());
        }
        jobs
    }
}

impl Cluster {
    /// Whether the labels of a pod can decide where it fits. Otherwise pods of different workloads can share a backlog.
    pub fn filters_by_pod_labels(&self, class: &PodClass) -> bool {
        let terms = &class.pod_terms;
        let has_required =
            !terms.hard_spread.is_empty() || !terms.affinity.is_empty() || !terms.anti_affinity.is_empty();
        // A template carries its share of a GPU among the labels.
        has_required || class.gpu_share.is_some() || self.state.pod_counts.has_terms(terms.label_set)
    }
}

impl Jobs {
    /// Moves the changed jobs to their backlogs.
    pub fn update_backlogs(&mut self) {
        while let Some(id) = self.changed.pop_first() {
            self.list(id, self.unit(id).as_ref());
        }
    }

    /// Returns the key of the backlog of a unit, and its rank there.
    fn place_of(&self, unit: &Unit) -> (u64, Rank) {
        let job = &self.jobs[&unit.job];
        let mut hasher = DefaultHasher::new();
        // A job with placed pods has a backlog of its own, because these affect where it fits.
        let own = (job.members.len() > job.waiting.len()).then_some(unit.job);
        // Deadlines within a factor of two count as equal. Otherwise nearly each job could have its own backlog.
        (&job.spec, unit.request, unit.runtime.checked_ilog2(), unit.is_complete, own).hash(&mut hasher);
        for member in unit.pods.iter().map(|pod| &self.members[&pod.id]) {
            (member.shape, member.role.subgroup).hash(&mut hasher);
        }
        let rank = Rank {
            priority: Reverse(job.spec.priority),
            has_minimum: job.roster.is_whole(),
            has_surplus: job.roster.is_whole() && job.roster.has_surplus(),
            created: self.members[&unit.pods[0].id].created,
            job: unit.job,
        };
        (hasher.finish(), rank)
    }

    /// Puts a job into the backlog of its next unit, or into none.
    pub fn list(&mut self, id: JobId, unit: Option<&Unit>) {
        let place = unit.map(|unit| self.place_of(unit));
        let Some(job) = self.jobs.get_mut(&id) else { return };
        if let Some((key, rank)) = std::mem::replace(&mut job.listed, place)
            && let Some(backlog) = self.backlogs.get_mut(&key)
        {
            backlog.jobs.remove(&rank);
            backlog.unreported.remove(&id);
            if backlog.jobs.is_empty() {
                self.backlogs.remove(&key);
            }
        }
        if let Some(((key, rank), unit)) = place.zip(unit) {
            let backlog = self.backlogs.entry(key).or_default();
            backlog.request = unit.request;
            backlog.jobs.insert(rank);
            backlog.unreported.insert(id);
        }
    }
}
