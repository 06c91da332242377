//! Fair shares of the nodes that a job can use.
//!
//! Shares count all GPUs alike. While GPUs of an unwanted model idle, each queue is therefore within its share, even
//! one that holds all GPUs of the wanted model. A contest compares two queues by their GPUs on the wanted nodes.

use rustc_hash::FxHashSet;

use crate::cluster::Cluster;
use crate::nodes::filter::{self, NodeFilter, NodeRejection};
use crate::nodes::ledger::NodeId;
use crate::queues::amounts::GPU;
use crate::queues::jobs::{Jobs, Member, Stage, Unit};

#[derive(Debug)]
pub(super) struct Contest {
    nodes: FxHashSet<NodeId>,
    /// The GPUs that each queue has on these nodes, with its descendants.
    allocated: Vec<i128>,
}

impl Contest {
    /// Returns `None` if the job has no GPUs, or accepts all nodes that are large enough and not cordoned.
    pub fn of(jobs: &Jobs, unit: &Unit, cluster: &Cluster) -> Option<Contest> {
        if unit.request.0[GPU] == 0 {
            return None;
        }
        let state = &cluster.state;
        let class = &unit.pods[0].class;
        let mut node_filter = NodeFilter::new(state, class);
        let is_large_enough = |node: NodeId| {
            filter::amounts_on(state, class, node).all(|take| take.amount <= state.ledger.capacity(take.column, node))
        };
        let mut accepted = Vec::new();
        let mut is_choosy = false;
        for node in state.ids().filter(|node| state.node(*node).present) {
            match node_filter.check(state, class, state.node(node)) {
                Ok(_) => accepted.push(node),
                Err(NodeRejection::Unschedulable) => {}
                Err(_) => is_choosy = is_choosy || is_large_enough(node),
            }
        }
        if !is_choosy {
            return None;
        }

        let nodes = accepted.iter().copied().collect();
        let mut contest = Contest { nodes, allocated: vec![0; jobs.tree.queues.len()] };
        for member in accepted.into_iter().flat_map(|node| jobs.on_node(node)) {
            if matches!(member.stage, Stage::Running(_) | Stage::Nominated(_)) {
                contest.count(jobs, member, 1);
            }
        }
        Some(contest)
    }

    /// Adds (`sign` = 1) or removes (-1) a placed pod.
    pub fn count(&mut self, jobs: &Jobs, member: &Member, sign: i128) {
        if member.stage.node().is_some_and(|node| self.nodes.contains(&node)) {
            for queue in jobs.tree.path(jobs.jobs[&member.job].queue) {
                self.allocated[queue] += sign * member.request.0[GPU];
            }
        }
    }

    /// Whether the queue `own` with `gained` more GPUs still has no more of the surplus than its sibling `rival` with
    /// `lost` fewer. The rival then has no right to take the room back.
    pub fn favors(&self, jobs: &Jobs, own: usize, gained: i128, rival: usize, lost: i128) -> bool {
        let [own_spec, rival_spec] = [own, rival].map(|id| &jobs.tree.queues[id].spec);
        let own_surplus = (self.allocated[own] + gained - own_spec.quota.0[GPU]).max(0);
        let rival_surplus = self.allocated[rival] - lost - rival_spec.quota.0[GPU];
        let own_weighted = own_surplus.saturating_mul(rival_spec.weight.0[GPU]);
        let rival_weighted = rival_surplus.saturating_mul(own_spec.weight.0[GPU]);
        let is_fairer = own_spec.priority == rival_spec.priority && own_weighted <= rival_weighted;
        let has_claim = own_spec.weight.0[GPU] > 0 && (own_spec.priority > rival_spec.priority || is_fairer);
        lost > 0 && rival_surplus >= 0 && has_claim
    }
}
