//! The order of jobs in one round. On each level of the hierarchy the queue with the strongest right goes next.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use rustc_hash::FxHashSet;

use crate::queues::amounts::Amounts;
use crate::queues::jobs::{JobId, Jobs, Rank, Unit};
use crate::queues::tree::{ROOT, Tier};

/// Tier with the next job, priority and saturation of the queue, rank of that job, index of the queue.
type Precedence = (Tier, Reverse<i32>, i128, Rank, usize);

/// A round tries each backlog until one of its jobs fails.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// For each queue, the next job of each backlog with the key of that backlog.
    heads: Vec<BTreeSet<(Rank, u64)>>,
    /// For each queue, the children with untried jobs, and the request of the next one.
    children: Vec<BTreeMap<Precedence, Amounts>>,
    /// The key of each queue in its parent's `children`.
    keys: Vec<Option<Precedence>>,
    /// The queue of the last job. Its usage may have changed since.
    last: usize,
    /// Bounds the round while new jobs keep arriving.
    turns: usize,
    /// Jobs that come before all others.
    pub urgent: VecDeque<JobId>,
    /// Keys of the backlogs that have failed.
    pub failed: FxHashSet<u64>,
}

impl Round {
    pub fn new(jobs: &Jobs) -> Round {
        let queues = jobs.tree.queues.len();
        let mut round = Round {
            heads: vec![BTreeSet::new(); queues],
            children: vec![BTreeMap::new(); queues],
            keys: vec![None; queues],
            turns: 2 * jobs.waiting_pods,
            ..Round::default()
        };
        for (key, backlog) in &jobs.backlogs {
            let Some(rank) = backlog.jobs.first() else { continue };
            let job = &jobs.jobs[&rank.2];
            // A gang that runs in part, as after a crash between its bindings, is completed first.
            if (1..job.spec.minimum).contains(&job.running.len()) || jobs.tree.queues[job.queue].defect.is_some() {
                round.urgent.push_back(rank.2);
            } else {
                round.heads[job.queue].insert((*rank, *key));
            }
        }
        jobs.tree.order[1..].iter().rev().for_each(|queue| round.sort(jobs, *queue));
        round
    }

    /// Updates the position of a queue among its siblings.
    fn sort(&mut self, jobs: &Jobs, at: usize) {
        let queue = &jobs.tree.queues[at];
        if let Some(key) = self.keys[at].take() {
            self.children[queue.parent].remove(&key);
        }
        let next = match self.heads[at].first() {
            Some((rank, _)) => Some((*rank, jobs.unit(rank.2).map(|unit| unit.request).unwrap_or_default())),
            None => self.children[at].first_key_value().map(|(key, request)| (key.3, *request)),
        };
        if let Some((rank, request)) = next {
            let tier = queue.tier(request.against(request), request);
            let key = (tier, Reverse(queue.spec.priority), queue.saturation(request), rank, at);
            self.children[queue.parent].insert(key, request);
            self.keys[at] = Some(key);
        }
    }

    /// Gives another turn to a job that has started some of its pods.
    pub fn add(&mut self, jobs: &Jobs, id: JobId) {
        let job = &jobs.jobs[&id];
        if let Some((key, rank)) = job.listed {
            self.heads[job.queue].insert((rank, key));
            jobs.tree.path(job.queue).for_each(|queue| self.sort(jobs, queue));
        }
    }

    /// Returns the next pods to try. `None` at the end of the round.
    pub fn next(&mut self, jobs: &Jobs) -> Option<Unit> {
        loop {
            let id = self.urgent.pop_front().or_else(|| self.next_in_order(jobs))?;
            let listed = jobs.jobs.get(&id).and_then(|job| job.listed);
            if listed.is_some_and(|(key, _)| !self.failed.contains(&key))
                && let Some(unit) = jobs.unit(id)
            {
                return Some(unit);
            }
        }
    }

    fn next_in_order(&mut self, jobs: &Jobs) -> Option<JobId> {
        self.turns = self.turns.checked_sub(1)?;
        jobs.tree.path(self.last).for_each(|queue| self.sort(jobs, queue));
        self.last = ROOT;
        while let Some((key, _)) = self.children[self.last].first_key_value() {
            self.last = key.4;
        }
        let (rank, key) = self.heads[self.last].pop_first()?;
        if let Some(backlog) = jobs.backlogs.get(&key).filter(|_| !self.failed.contains(&key))
            && let Some(next) = backlog.jobs.range((Bound::Excluded(rank), Bound::Unbounded)).next()
        {
            self.heads[self.last].insert((*next, key));
        }
        Some(rank.2)
    }
}
