//! Updates of the objects that queues depend on, and the status of queues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_sched::{NodeSpec, PodId, PodResourceClaim};
use kelson_wire::kube::{Delta, Keyed, timestamp};

use crate::devices::view::ResourceClaimView;
use crate::gpu_sharing::nodes::label;
use crate::model::Model;
use crate::queues::messages::describe;
use crate::queues::status::QueueStatus;
use crate::queues::view::{JobView, POOL_LABEL, PriorityClassView, QueueView};
use crate::view::{NamespaceView, NodeView, millis};

/// Least milliseconds between two rounds of status writes, and for each write of a round.
const STATUS_PERIOD: u64 = 1000;
const STATUS_SPACING: u64 = 10;
/// Label of the namespaces in which all pods must pass the queues. A policy in `chart/queues.yaml` reads it too.
const REQUIRED_SCHEDULER: &str = "kelson.dev/required-scheduler";

impl Model {
    /// Applies an update of a Queue.
    pub fn queue_changed(&mut self, delta: &Delta<QueueView>) {
        let view = delta.latest();
        let name = &view.meta().name;
        let terms = |view: &Arc<QueueView>| (view.spec.pool.clone(), view.spec.parent.clone(), view.namespaces.clone());
        self.queues.have_all_changed |= delta.old.as_ref().map(terms) != delta.new.as_ref().map(terms);
        match delta.new.as_ref().and_then(|view| view.namespaces.clone()) {
            Some(namespaces) => self.queues.namespaces.insert(name.clone(), namespaces),
            None => self.queues.namespaces.remove(name),
        };
        self.queues.add_unassigned();
        let mut spec = view.spec.clone();
        spec.created = view.meta().creation_timestamp.as_deref().map_or(0, millis);
        self.queues.core.set_queue(name, delta.new.is_some().then_some(spec));
        self.metrics.queues.set_queue(name, delta.new.as_ref().map(|view| &*view.display_name));
        self.queues.is_status_stale = true;
        if delta.new.is_none() {
            self.queues.statuses.remove(name);
        } else if delta.old.as_ref().is_none_or(|old| old.meta().uid != view.meta().uid) {
            self.queues.statuses.insert(name.clone(), view.status.clone());
            self.queues.core.restore_history(name, &view.status.history.into(), self.queues.epoch);
        }
    }

    pub(in crate::model) fn namespace_of_queues_changed(&mut self, delta: &Delta<NamespaceView>) {
        if !self.queues.is_enabled {
            return;
        }
        let name = &delta.latest().meta().name;
        let is_enforced = delta.new.iter().flat_map(|view| &view.labels).any(|(key, _)| &**key == REQUIRED_SCHEDULER);
        let enforced = &mut self.queues.enforced_namespaces;
        self.queues.have_all_changed |= if is_enforced { enforced.insert(name.clone()) } else { enforced.remove(name) };
    }

    /// Applies an update of a PriorityClass.
    pub fn priority_class_changed(&mut self, delta: &Delta<PriorityClassView>) {
        self.queues.priority_classes.remove(&delta.latest().meta().name);
        self.queues.priority_classes.extend(delta.new.iter().map(|view| (view.meta().name.clone(), view.value)));
        self.queues.have_all_changed = true;
    }

    /// Applies an update of a Job.
    pub fn job_changed(&mut self, delta: &Delta<JobView>) {
        self.progress_of_job_changed(delta);
        let before = delta.old.as_ref().and_then(|old| self.queues.jobs.remove(&old.meta().uid));
        if let Some(view) = &delta.new {
            self.queues
                .edited_jobs
                .extend(before.filter(|terms| *terms != view.terms).map(|_| view.meta().uid.clone()));
            self.queues.jobs.insert(view.meta().uid.clone(), view.terms.clone());
        }
    }

    /// Call it before the cluster gets the update.
    pub(in crate::model) fn node_of_queues_changed(&mut self, delta: &Delta<NodeView>) {
        let old = delta.old.as_ref().map(|view| &view.spec);
        let new = delta.new.as_ref().map(|view| &view.spec);
        let is_same = |(a, b): (&NodeSpec, &NodeSpec)| {
            (&a.allocatable, &a.labels, &a.taints, a.unschedulable)
                == (&b.allocatable, &b.labels, &b.taints, b.unschedulable)
        };
        if !self.queues.is_enabled || old.zip(new).is_some_and(is_same) {
            return;
        }
        let name = &delta.latest().spec.name;
        self.cluster.node(name).into_iter().for_each(|node| self.queues.core.node_changed(node));

        let is_down = |key: &str| matches!(key, "node.kubernetes.io/not-ready" | "node.kubernetes.io/unreachable");
        let usable = new.filter(|node| !node.unschedulable && !node.taints.iter().any(|taint| is_down(&taint.key)));
        let pool = |node: &NodeSpec| label(node, POOL_LABEL).map(Arc::from);
        let offer = usable.map(|node| (pool(node), self.queues.amounts(&node.allocatable, &self.devices)));
        self.queues.is_capacity_stale |= self.queues.nodes.remove(name) != offer;
        self.queues.nodes.extend(offer.map(|offer| (name.clone(), offer)));
    }

    /// Notes that the requests of the users of a claim may have changed.
    pub(in crate::model) fn claim_of_queues_changed(&mut self, view: &ResourceClaimView) {
        if !self.queues.is_enabled {
            return;
        }
        let named = PodResourceClaim::Named(view.meta().name.clone());
        let uses = |id: &&PodId| self.pods.get(*id).is_some_and(|pod| pod.view.template.claims.contains(&named));
        self.queues.changed.extend(self.queues.claim_sharers.iter().filter(uses));
        self.queues.changed.extend(view.claim.owner.as_ref().and_then(|uid| self.by_uid.get(uid)));
        // The owner may be their PodGroup.
        if self.features.group_claims && view.claim.owner.is_some() {
            let key = (view.meta().namespace.clone(), view.meta().name.clone());
            self.queues.changed.extend(self.devices.claim_users.of(&key));
        }
    }

    fn job_name(&self, job: PodId) -> Option<String> {
        Some(match self.pod_groups.get(job) {
            Some(group) => format!("podgroup {}/{}", group.key.namespace, group.key.name),
            None => format!("pod {}", self.pods.get(&job)?.view.meta().key()),
        })
    }

    /// Returns the statuses of queues that have changed, if it is time to write them.
    pub fn queue_statuses(&mut self, now: u64) -> Vec<(Arc<str>, QueueStatus)> {
        if self.queues.status_due().is_none_or(|at| now < at) {
            return Vec::new();
        }
        self.queues.core.update_shares();
        let core = &self.queues.core;
        let mut waiting = BTreeMap::new();
        for (queue, job, wait) in core.first_waiting() {
            let (reason, why) = describe(queue, wait);
            let mut message = format!("{} is next in {why}", self.job_name(job).unwrap_or_default());
            if let Some((holder, start_by)) =
                core.reservation().filter(|_| matches!(reason, "Reserved" | "BehindReservation"))
            {
                let start = start_by
                    .and_then(|at| u32::try_from(at / 1000).ok())
                    .map(|at| UNIX_EPOCH + Duration::from_secs(at.into()));
                message.extend(
                    self.job_name(holder).filter(|_| holder != job).map(|name| format!(" That job is {name}.")),
                );
                message.extend(start.map(|at| format!(" It starts by {}.", timestamp::format(at))));
            }
            waiting.insert(queue, (reason, message));
        }

        let queues = self.queues.statuses.keys().filter_map(|name| core.queue(name));
        self.metrics.queues.update(queues.clone());
        let mut children: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
        for queue in queues.clone() {
            children.entry(queue.spec.parent.as_deref()).or_default().push(queue.name.to_string());
        }
        let mut changed = Vec::new();
        for queue in queues {
            let children = children.remove(&Some(&*queue.name)).unwrap_or_default();
            let mut status = QueueStatus::of(queue, children, waiting.remove(&queue.name));
            status.history = core.history(queue, self.queues.epoch + now).into();
            if self.queues.statuses[&queue.name] != status {
                changed.push((queue.name.clone(), status));
            }
        }
        self.queues.statuses.extend(changed.iter().cloned());
        self.queues.is_status_stale = false;
        self.queues.next_status = now + STATUS_PERIOD.max(STATUS_SPACING * changed.len() as u64);
        changed
    }
}
