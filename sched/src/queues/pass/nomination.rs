//! Evictions, and the wait of the claimant for its victims.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::nodes::ledger::NodeId;
use crate::pods::class::Pod;
use crate::pods::template::PodId;
use crate::queues::admission;
use crate::queues::jobs::{Jobs, Stage, Unit, Wait};
use crate::queues::pass::{Eviction, Pass};
use crate::queues::rights::{self, Means, Moves, Rights};
use crate::queues::search::{NodeOrder, Plan, Search, Victims, pinned};
use crate::queues::victims::Ground;

/// Milliseconds after which a nominated job looks for nodes again, since a victim may never finish terminating.
const NOMINATION_TIMEOUT: u64 = 60_000;
/// Milliseconds for which jobs wait for a terminating pod before they evict others instead. It outlasts a grace
/// period of ten minutes.
const MAX_TERMINATION: u64 = 660_000;

/// A unit that starts when its victims have left. Its nodes take other pods only through a search.
#[derive(Debug)]
pub(in crate::queues) struct Nomination {
    pub unit: Unit,
    pub nodes: Vec<NodeId>,
    since: u64,
    /// One of the nodes has changed or keeps a victim, and may never take its pod.
    pub is_in_doubt: bool,
}

impl Nomination {
    /// Charges the pods of a unit to their queue.
    pub fn begin(jobs: &mut Jobs, unit: Unit, nodes: Vec<NodeId>, now: u64) -> Nomination {
        for (pod, node) in unit.pods.iter().zip(&nodes) {
            jobs.update(pod.id, |member| member.stage = Stage::Nominated(*node));
        }
        Nomination { unit, nodes, since: now, is_in_doubt: false }
    }
}

impl Pass<'_> {
    /// Evicts pods for a unit, if it then fits.
    pub(super) fn nominate(&mut self, unit: &Unit, avoids_reserved: bool) -> bool {
        let job = &self.jobs.jobs[&unit.job];
        let Some((key, _)) = job.listed.filter(|_| !job.spec.never_evicts && !job.spec.is_refused) else {
            return false;
        };
        let Some(plan) = self.find_plan(unit, key, avoids_reserved) else { return false };

        let mut moved = None;
        for victims in plan.victims {
            let is_moved = victims.cost.ground == Some(Ground::Consolidation);
            let evicted = self.evict(unit, victims);
            if is_moved {
                moved.get_or_insert_with(Vec::new).extend(evicted);
            }
        }
        moved.into_iter().for_each(|pods| self.claims.pacing.note_moves(pods, self.now));
        self.nominated_nodes.extend(&plan.nodes);
        self.claims.nominations.push(Nomination::begin(self.jobs, unit.clone(), plan.nodes, self.now));
        self.report(unit.job, &Wait::Evicting);
        self.advance(unit.job);
        true
    }

    /// Tries to move pods, then to evict pods, then both. `key` is that of the unit's backlog.
    fn find_plan(&mut self, unit: &Unit, key: u64, avoids_reserved: bool) -> Option<Plan> {
        let pacing = &self.claims.pacing;
        let rules = pacing.rules;
        let may_move = pacing.allows_moves(self.now);
        let evicting = Means {
            reclaims: rules.reclaims,
            preempts: rules.preempts,
            spares_gap_fillers: !pacing.has_budget(self.now),
            ..Means::default()
        };
        let mut hint = self.hints.remove(&key).unwrap_or_default();

        let has_room = self.jobs.tree.unallocated(unit.queue).covers(unit.request);
        let is_admitted = admission::excess(self.jobs, unit).is_none();
        if rules.consolidates && may_move && unit.is_preemptible && has_room && is_admitted {
            let means = Means { moves: Moves::Only, ..evicting };
            if let Some(plan) = self.search(unit, means, avoids_reserved, &mut NodeOrder::new()) {
                return Some(plan);
            }
        }
        if let Some(plan) = self.search(unit, evicting, avoids_reserved, &mut hint) {
            self.hints.insert(key, hint);
            return Some(plan);
        }
        if unit.pods.len() > 1 && rules.reclaims && rights::is_entitled(self.jobs, unit) {
            let means = Means { defers_straddling: true, ..evicting };
            if let Some(plan) = self.search(unit, means, avoids_reserved, &mut NodeOrder::new()) {
                return Some(plan);
            }
        }
        if !(rules.moves_for_reclaim && rules.reclaims && may_move && rights::is_entitled(self.jobs, unit)) {
            return None;
        }
        self.search(unit, Means { moves: Moves::WithReclaim, ..evicting }, avoids_reserved, &mut NodeOrder::new())
    }

    fn search(&mut self, unit: &Unit, means: Means, avoids_reserved: bool, hint: &mut NodeOrder) -> Option<Plan> {
        let held = self.claims.reservations.current.as_ref();
        let mut search = Search::new(self.jobs, unit, Rights::new(means, self.now));
        search.excluded = held.filter(|_| avoids_reserved).map(|held| &held.nodes);
        search.borrowers = held.filter(|held| held.unit.job == unit.job).map_or(&[], |held| &held.borrowers);
        let plan = search.run(self.cluster, hint);
        self.work += search.work;
        plan
    }

    /// Evicts victims for a unit. Returns the pods that were running.
    fn evict(&mut self, unit: &Unit, victims: Victims) -> Vec<PodId> {
        let Victims { mut pods, victim, cost } = victims;
        pods.retain(|id| self.stop(*id));
        let Some(ground) = cost.ground.filter(|_| !pods.is_empty()) else { return pods };
        self.jobs.jobs.entry(unit.job).and_modify(|job| job.has_evicted_backfill |= ground == Ground::Backfill);

        let tree = &mut self.jobs.tree;
        let is_avoidable = match ground {
            Ground::Backfill | Ground::Consolidation => true,
            Ground::FairShare | Ground::Guarantee => rights::is_gap_filler(victim.started, &tree.queues[unit.queue]),
            Ground::Priority => false,
        };
        if ground != Ground::Consolidation {
            let is_short =
                tree.branch(victim.queue, unit.queue).any(|id| tree.queues[id].is_below_share(victim.request));
            tree.queues[victim.queue].reversals.was_victim |= is_short;
            tree.queues[unit.queue].reversals.claim(self.now);
        }
        if is_avoidable {
            pods.iter().for_each(|id| self.claims.pacing.charge(self.jobs, *id, self.now));
        }
        self.outcome.evictions.push(Eviction { claimant: unit.job, pods: pods.clone(), ground });
        pods
    }

    /// Takes the node from a victim. Returns false if this pass has placed it, so that it need not be evicted.
    fn stop(&mut self, id: PodId) -> bool {
        if self.outcome.started.remove(&id).is_some() {
            self.cluster.remove_pod(id);
            self.outcome.displaced.insert(self.jobs.members[&id].job);
            self.reset(id);
            return false;
        }
        self.jobs.update(id, |member| {
            member.stage = member.stage.node().map_or(Stage::Waiting, Stage::Terminating);
            member.is_evicted = true;
        });
        true
    }

    /// Starts a nominated unit, keeps it waiting, or returns it to its backlog.
    pub(super) fn follow(&mut self, nomination: Nomination) {
        let Nomination { unit, nodes, since, is_in_doubt } = &nomination;
        let is_nominated =
            |id: &PodId| self.jobs.members.get(id).is_some_and(|one| matches!(one.stage, Stage::Nominated(_)));
        let pods: Vec<PodId> = unit.pods.iter().map(|pod| pod.id).filter(is_nominated).collect();
        let job = self.jobs.jobs.get(&unit.job).filter(|job| {
            job.queue == unit.queue && job.spec.is_preemptible == unit.is_preemptible && !job.spec.is_refused
        });
        let is_whole = job.is_some() && pods.len() == nodes.len() && self.jobs.is_whole_with(unit.job, &pods);
        let has_nodes = nodes.iter().all(|node| self.cluster.state.node(*node).present);
        self.work += pods.len();
        if is_whole && has_nodes && !is_in_doubt && self.obstacle(unit).is_none() {
            let tree = &self.jobs.tree;
            let excess = tree.excess(unit.queue, unit.request, true, |usage| usage.running + usage.terminating);
            if excess.is_none() && place_pinned(self.cluster, &unit.pods, nodes) {
                return self.start(unit, nodes);
            }
            let is_draining = |node: &NodeId| self.jobs.on_node(*node).any(|one| one.is_awaited(self.now));
            // The devices of a victim are released some time after its end.
            let may_clear = excess.is_some()
                || nodes.iter().any(is_draining)
                || nodes.iter().any(|node| self.cluster.is_releasing_gpus(*node))
                || unit.pods.iter().any(|pod| pod.class.template.has_devices());
            if may_clear && self.now < since + NOMINATION_TIMEOUT {
                self.nominated_nodes.extend(nodes);
                return self.claims.nominations.push(nomination);
            }
            let awaited = nodes.iter().flat_map(|node| self.jobs.on_node(*node));
            let awaited = awaited.filter(|one| matches!(one.stage, Stage::Terminating(_))).map(|one| one.pod.id);
            for id in awaited.collect::<BTreeSet<_>>() {
                self.jobs.update(id, |member| member.stuck_from = member.stuck_from.min(since + MAX_TERMINATION));
            }
        }
        pods.into_iter().for_each(|id| self.reset(id));
        self.jobs.update_backlogs();
        self.round.urgent.push_back(unit.job);
    }

    fn reset(&mut self, id: PodId) {
        self.jobs.update(id, |member| {
            member.stage = Stage::Waiting;
            member.lender = None;
            member.is_starting = false;
        });
    }
}

/// Places each pod on its node, or none.
fn place_pinned(cluster: &mut Cluster, pods: &[Pod], nodes: &[NodeId]) -> bool {
    let mut trial = cluster.trial();
    let fits = pods.iter().zip(nodes).all(|(pod, node)| trial.place(&pinned(pod, *node)).is_ok());
    if fits {
        trial.commit();
    }
    fits
}
