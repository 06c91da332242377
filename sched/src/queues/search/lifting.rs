//! Lifting: taking victims out of a trial and out of the usage of their queues, and putting them back.

use crate::groups::request::GroupRequest;
use crate::groups::trial::Trial;
use crate::nodes::ledger::NodeId;
use crate::pods::template::PodId;
use crate::queues::jobs::{Member, Stage};
use crate::queues::queue::Usage;
use crate::queues::search::{STEP_WORK, Search, Victims};
use crate::queues::tree::Excess;
use crate::queues::victims::{Cost, Ground, Victim};

/// Number of pods on a node up to which all are priced again after each victim.
const MAX_REPRICED: usize = 16;

impl Search<'_> {
    /// Returns the cost of a pod's room. `None` if the job cannot have it, given the victims so far.
    pub(super) fn cost(&self, member: &Member) -> Option<Cost> {
        if !matches!(member.stage, Stage::Running(_)) || member.job == self.unit.job || member.is_lifted {
            return None;
        }
        if self.rights.means.waits {
            return Some(Cost::of_wait(member, self.unit));
        }
        self.cost_of_eviction(member, &Victim::estimate(self.jobs, self.unit, member)?)
    }

    fn cost_of_eviction(&self, member: &Member, victim: &Victim) -> Option<Cost> {
        let ground = self.rights.ground(self.jobs, self.unit, victim)?;
        Some(Cost::of_eviction(self.jobs, self.unit, member, victim, ground, self.rights.now))
    }

    /// Returns a pod with the rest of its gang if that cannot run without it. `None` if the job has no right to them.
    fn victims_with(&self, id: PodId) -> Option<Victims> {
        let member = &self.jobs.members[&id];
        let estimate = self.cost(member)?;
        if self.rights.means.waits {
            let victim = Victim::of(self.jobs, self.unit, member, &[id])?;
            return Some(Victims { pods: vec![id], victim, cost: estimate });
        }
        let pods = Victim::pods(self.jobs, member);
        let victim = Victim::of(self.jobs, self.unit, member, &pods)?;
        Some(Victims { cost: self.cost_of_eviction(member, &victim)?, pods, victim })
    }

    fn lift(&mut self, trial: &mut Trial<'_>, victims: Victims) {
        self.set_lifted(trial, &victims, true);
        self.victims.push(victims);
    }

    pub(super) fn set_lifted(&mut self, trial: &mut Trial<'_>, victims: &Victims, is_lifted: bool) {
        self.work += STEP_WORK * victims.pods.len();
        for id in &victims.pods {
            self.jobs.set_lifted(*id, is_lifted);
            if is_lifted {
                trial.remove(*id);
            } else {
                trial.restore(*id);
            }
        }
        // The queue keeps what is moved.
        if victims.cost.ground != Some(Ground::Consolidation) {
            self.set_charged(&victims.pods, !is_lifted);
        }
    }

    fn set_charged(&mut self, pods: &[PodId], is_charged: bool) {
        for id in pods {
            let member = &self.jobs.members[id];
            if let Some(contest) = &mut self.rights.contest {
                contest.count(self.jobs, member, if is_charged { 1 } else { -1 });
            }
            let change = if is_charged { member.request } else { -member.request };
            let job = &self.jobs.jobs[&member.job];
            if member.is_starting {
                self.jobs.tree.charge(job.queue, |usage| usage.starting += change);
            }
            if member.is_binding {
                self.jobs.tree.charge(job.queue, |usage| usage.binding += change);
            }
            self.jobs.charge(job.queue, change, job.spec.is_preemptible);
        }
    }

    /// Lifts the cheapest pods off a node until a request fits, or all that may go. Returns whether it fits.
    pub(super) fn lift_from(&mut self, trial: &mut Trial<'_>, node: NodeId, request: Option<&GroupRequest>) -> bool {
        let mut pods: Vec<PodId> = self.jobs.on_node(node).map(|member| member.pod.id).collect();
        // Each victim changes the order of the queues, and can give a right to further victims.
        let batch = if pods.len() <= MAX_REPRICED { 1 } else { pods.len() };
        loop {
            self.work += pods.len() / 2;
            let priced = pods.iter().filter_map(|id| Some((self.cost(&self.jobs.members[id])?, *id)));
            let mut priced: Vec<(Cost, PodId)> = priced.collect();
            if priced.is_empty() {
                return false;
            }
            priced.sort_unstable();
            for (_, id) in priced.into_iter().take(batch) {
                pods.retain(|other| *other != id);
                let Some(victims) = self.victims_with(id) else { continue };
                self.lift(trial, victims);
                if request.is_some_and(|request| trial.fits(request)) {
                    return true;
                }
            }
        }
    }

    /// Puts back all victims after the first `kept`.
    pub(super) fn put_back(&mut self, trial: &mut Trial<'_>, kept: usize) {
        self.victims.split_off(kept).iter().for_each(|one| self.set_lifted(trial, one, false));
    }

    /// Puts back the victims after the first `kept` that are not in the way of a request, the costliest first.
    pub(super) fn reprieve(&mut self, trial: &mut Trial<'_>, request: &GroupRequest, kept: usize) {
        for position in (kept..self.victims.len()).rev() {
            let victims = self.victims.remove(position);
            self.set_lifted(trial, &victims, false);
            if !(self.can_stay(&victims, position) && trial.fits(request)) {
                self.set_lifted(trial, &victims, true);
                self.victims.insert(position, victims);
            }
        }
    }

    /// Whether pods can run on although the victims from `position` on are evicted.
    fn can_stay(&self, spared: &Victims, position: usize) -> bool {
        let importance = |id: &PodId| (self.jobs.members[id].role.is_master, self.jobs.members[id].role.priority);
        let least = spared.pods.iter().map(importance).min();
        let takes_along = |later: &Victims| {
            later.victim.job == spared.victim.job
                && (later.pods.len() > 1 || !later.victim.is_surplus || later.pods.iter().map(importance).max() > least)
        };
        let splits_gang = || {
            let is_partial = spared.victim.is_surplus && self.jobs.jobs[&spared.victim.job].roster.is_partial();
            is_partial || self.victims[position..].iter().any(takes_along)
        };
        self.rights.means.waits || !splits_gang()
    }

    fn excess(&self) -> Option<Excess> {
        self.jobs.tree.excess(self.unit.queue, self.unit.request, self.unit.is_preemptible, Usage::allocated)
    }

    /// Lifts further pods until the job passes no limit or quota.
    pub(super) fn meet_bounds(&mut self, trial: &mut Trial<'_>) -> bool {
        while let Some(excess) = self.excess() {
            let mut candidates = self.candidates();
            candidates.sort_unstable();
            let mut candidates = candidates.into_iter();
            while self.excess() == Some(excess) {
                let Some((_, id)) = candidates.next() else { return false };
                let helps = |one: &Victims| {
                    one.victim.request.0[excess.resource] > 0
                        && one.cost.ground != Some(Ground::Consolidation)
                        && self.jobs.tree.is_within(one.victim.queue, excess.queue)
                        && !(excess.is_quota && self.jobs.jobs[&one.victim.job].spec.is_preemptible)
                };
                if let Some(victims) = self.victims_with(id).filter(helps) {
                    self.lift(trial, victims);
                }
            }
        }
        true
    }

    /// Whether the job has the right to all victims of other queues. A right can have depended on a victim in a related
    /// queue that was put back since.
    pub(super) fn is_rightful(&mut self) -> bool {
        let is_reclaimed = |one: &&Victims| matches!(one.cost.ground, Some(Ground::FairShare | Ground::Guarantee));
        let mut reclaimed: Vec<_> =
            self.victims.iter().filter(is_reclaimed).map(|one| (one.pods.clone(), one.victim)).collect();
        reclaimed.sort_by_key(|(_, victim)| self.jobs.tree.branch(self.unit.queue, victim.queue).count());
        reclaimed.iter().for_each(|(pods, _)| self.set_charged(pods, true));
        let was_deferred = std::mem::take(&mut self.rights.means.defers_straddling);
        let mut is_rightful = true;
        for (pods, victim) in &reclaimed {
            let ground = self.rights.ground(self.jobs, self.unit, victim);
            is_rightful &= ground.is_some_and(|ground| ground != Ground::Consolidation);
            self.set_charged(pods, false);
        }
        self.rights.means.defers_straddling = was_deferred;
        is_rightful
    }
}
