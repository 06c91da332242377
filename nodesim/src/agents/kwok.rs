//! Plays the Nodes that clients create for KWOK, unless a kwok controller does.
//!
//! The lease of a Node decides, as it does among several kwok controllers. A Node has an agent only while this
//! simulator holds its lease. Once another program has held it, the Node is left alone even if that program stops,
//! because tests stop it to make their nodes fail. So is a Node that a controller without leases has initialized first.

use std::cmp::Reverse;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::{Agents, CallError, RETRY, Request, Timer};
use crate::agents::queue::{Job, Slot};
use crate::agents::slab::Slab;
use crate::config::MAX_NODES;
use crate::node::Mode;
use crate::node::kwok::{KwokLease, is_for_kwok, is_initialized_by_kwok};
use crate::node::lease::next_renewal;
use crate::vm::class::NodeClass;
use crate::vm::size::CATALOGUE;
use crate::{Millis, view};

/// Time that a kwok controller gets to take a new Node. It is an interval of the leases once one has been seen.
const HEAD_START: Millis = 1_000;

enum ClaimState {
    /// The lease is not taken yet. The agent will begin with this version of the Node.
    Wanted(Box<view::Node>),
    Held,
    Foreign,
}

/// The simulator's interest in one Node.
struct Claim {
    name: Arc<str>,
    uid: Arc<str>,
    state: ClaimState,
    /// Time at which the Node was first seen.
    since: Millis,
    /// See [`KwokLease::version`].
    version: Arc<str>,
    needs_lease: bool,
    /// The watch drops the pods of nodes without an agent, so a new agent lists its own.
    needs_pods: bool,
    /// Whether a call is queued or in flight.
    is_busy: bool,
    attempts: u8,
}

/// All Nodes for KWOK, at most [`MAX_NODES`]. Further ones get no agent.
#[derive(Default)]
pub(super) struct KwokNodes {
    /// `holderIdentity` of the leases. It is the same after a restart.
    holder: Arc<str>,
    claims: Slab<Claim>,
    names: FxHashMap<Arc<str>, Slot>,
    /// Shared by all agents.
    class: Option<Arc<NodeClass>>,
    has_seen_controller: bool,
}

impl KwokNodes {
    /// The simulators of one cluster differ in the prefix of their nodes' names.
    pub fn new(name_prefix: &str) -> KwokNodes {
        KwokNodes { holder: format!("kelson/{name_prefix}").into(), ..KwokNodes::default() }
    }

    /// Whether each Node has an agent that knows its pods, or belongs to another program.
    pub fn are_settled(&self) -> bool {
        self.claims.iter().all(|(_, claim)| !claim.needs_pods && !matches!(claim.state, ClaimState::Wanted(_)))
    }
}

impl Agents {
    /// Begins or ends the claim to a Node after an update. The Node of a VM is never one for KWOK.
    pub(super) fn follow_kwok_node(&mut self, now: Millis, node: &view::Node) {
        let name = &node.metadata.name;
        let is_wanted = is_for_kwok(node);
        if let Some(claim) = self.kwok.names.get(name).and_then(|slot| self.kwok.claims.get_mut(*slot)) {
            if is_wanted && claim.uid == node.metadata.uid {
                if let ClaimState::Wanted(latest) = &mut claim.state {
                    **latest = node.clone();
                }
                return;
            }
            self.release_kwok_node(name);
        }
        if !is_wanted || self.names.contains_key(name) || self.kwok.names.len() >= MAX_NODES {
            return;
        }

        let slot = self.kwok.claims.insert(Claim {
            name: name.clone(),
            uid: node.metadata.uid.clone(),
            state: ClaimState::Wanted(Box::new(node.clone())),
            since: now,
            version: Arc::default(),
            needs_lease: true,
            needs_pods: false,
            is_busy: false,
            attempts: 0,
        });
        self.kwok.names.insert(name.clone(), slot);
        self.timers.push(Reverse((now + HEAD_START, Timer::KwokCall(slot))));
    }

    /// Forgets a Node for KWOK, with its agent and its pods. It does nothing for another Node.
    pub(super) fn release_kwok_node(&mut self, name: &str) {
        if self.kwok.names.remove(name).and_then(|slot| self.kwok.claims.remove(slot)).is_some() {
            // Only a held Node has an agent.
            let _ = self.delete_vm(name);
        }
    }

    /// Makes the first call for a Node after the head start, or repeats a failed one.
    pub(super) fn start_kwok_call(&mut self, slot: Slot, now: Millis) {
        let Some(claim) = self.kwok.claims.get(slot) else { return };
        let due = claim.since + self.runtime.timings.lease;
        if self.kwok.has_seen_controller && matches!(claim.state, ClaimState::Wanted(_)) && now < due {
            return self.timers.push(Reverse((due, Timer::KwokCall(slot))));
        }
        self.queue_kwok_call(slot);
    }

    fn queue_kwok_call(&mut self, slot: Slot) {
        let Some(claim) = self.kwok.claims.get_mut(slot) else { return };
        if !claim.is_busy && (claim.needs_lease || claim.needs_pods) {
            claim.is_busy = true;
            self.queue.push(Job::Kwok(slot));
        }
    }

    /// Renews a held lease if the agent is connected, and sets the timer again.
    pub(super) fn renew_kwok_lease(&mut self, slot: Slot, now: Millis) {
        let claim = self.kwok.claims.get_mut(slot);
        let Some(claim) = claim.filter(|claim| matches!(claim.state, ClaimState::Held)) else { return };
        let agent = self.names.get(&claim.name).and_then(|agent| self.nodes.get(*agent));
        claim.needs_lease |= agent.is_some_and(|agent| agent.mode == Mode::Up);
        self.queue_kwok_call(slot);
        self.heartbeats.push(Reverse((next_renewal(slot.index, now, &self.runtime.timings), Timer::KwokLease(slot))));
    }

    pub(super) fn kwok_request(&mut self, slot: Slot, now: Millis) -> Option<Request> {
        let claim = self.kwok.claims.get(slot)?;
        let node = claim.name.clone();
        if !claim.needs_lease {
            return Some(Request::ListPods { node });
        }
        Some(Request::KwokLease(Box::new(KwokLease {
            node,
            node_uid: claim.uid.clone(),
            holder: self.kwok.holder.clone(),
            version: claim.version.clone(),
            now,
            is_initialized: matches!(&claim.state, ClaimState::Wanted(node) if is_initialized_by_kwok(node)),
        })))
    }

    pub(super) fn handle_kwok_response(
        &mut self,
        slot: Slot,
        now: Millis,
        request: &Request,
        response: Result<view::Written, CallError>,
    ) {
        let Some(claim) = self.kwok.claims.get_mut(slot) else { return };
        claim.is_busy = false;
        let Ok(written) = response else {
            claim.version = Arc::default();
            let pause = (RETRY.0 << claim.attempts.min(6)).min(RETRY.1);
            claim.attempts = claim.attempts.saturating_add(1);
            return self.timers.push(Reverse((now + pause, Timer::KwokCall(slot))));
        };

        claim.attempts = 0;
        if matches!(request, Request::ListPods { .. }) {
            claim.needs_pods = false;
        } else if written.metadata.resource_version.is_empty() {
            claim.state = ClaimState::Foreign;
            claim.needs_lease = false;
            claim.needs_pods = false;
            let name = claim.name.clone();
            self.kwok.has_seen_controller = true;
            // A Node that was never held has no agent.
            let _ = self.delete_vm(&name);
        } else {
            claim.version = written.metadata.resource_version;
            claim.needs_lease = false;
            if let ClaimState::Wanted(node) = std::mem::replace(&mut claim.state, ClaimState::Held) {
                claim.needs_pods = true;
                self.add_kwok_agent(*node, now);
                let renewal = next_renewal(slot.index, now, &self.runtime.timings);
                self.heartbeats.push(Reverse((renewal, Timer::KwokLease(slot))));
            }
        }
        self.queue_kwok_call(slot);
    }

    fn add_kwok_agent(&mut self, node: view::Node, now: Millis) {
        let class = self.kwok.class.get_or_insert_with(|| Arc::new(self.default_class.clone())).clone();
        // The size decides only the duration of image pulls.
        let slot = self.add(&node.metadata.name, &CATALOGUE[0], class, Arc::default(), now);
        if let Some(agent) = self.nodes.get_mut(slot) {
            agent.kwok = Some(Box::default());
        }
        self.node_updated(now, node);
        if self.started {
            self.start_agent(slot, now);
        }
    }

    /// Whether an agent has got an event of this pod.
    pub fn knows_pod(&self, key: &str) -> bool {
        self.keys.contains_key(key) || self.deferred_updates.contains_key(key)
    }
}
