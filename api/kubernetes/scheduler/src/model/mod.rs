//! State of the scheduler: the stage of each pod, the scheduler core and the scheduling queue. It is synchronous, and
//! callers pass the time.
//!
//! A pod holds capacity from the moment it is placed. It is released only after a definite answer that the pod is not
//! bound there. A missing answer is not one. Therefore no failure can overcommit a node.

mod backoff;
mod device_waits;
mod devices;
mod extender_preemption;
mod extenders;
mod gate;
mod group_claims;
mod group_life;
mod group_members;
mod group_requests;
mod group_summary;
mod group_timers;
mod lost_gpus;
mod missing_claims;
mod pod_groups;
mod preemption;
mod queues;
mod reports;
mod shared_gpus;
mod subgroups;
mod volumes;
mod workloads;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kelson_sched::{
    Cluster, ClusterEvents, Decision, Diagnosis, NodeId, Pod, PodClass, PodId, PodTemplate, QueueConfig,
    SchedulingQueue,
};
use kelson_wire::kube::{Delta, Keyed};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::binding::{BatchResult, BindingResult, DEFAULT_SCHEDULER, Eviction, PodBinding, StatusReport};
use crate::configuration::{Extensions, ProfileSettings};
use crate::default_spread::DefaultSpread;
use crate::devices::DeviceObjects;
use crate::devices::cel::Cel;
use crate::extenders::lanes::Lanes;
use crate::features::Features;
use crate::gate::Gate;
use crate::gpu_sharing::state::GpuSharing;
use crate::grouper::lineage::Verdict;
use crate::metrics::{Metrics, Sizes};
use crate::model::device_waits::DeviceWaits;
use crate::pod_groups::PodGroups;
use crate::queues::state::QueueState;
use crate::settings::{Config, Settings};
use crate::view::{BudgetView, NodeView, PodView};
use crate::volumes::binder::VolumeBinder;

const SCHEDULER_ERROR: &str = "SchedulerError";
/// Names of the queues, in the order of `SchedulingQueue::depths`.
const PARTS: [&str; 3] = ["active", "backoff", "unschedulable"];

/// Stage of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PodStage {
    /// Not scheduled: the pod belongs to another scheduler, is gated, or is terminating.
    Idle,
    /// In the scheduling queue.
    Pending,
    /// Placed, and its binding cycle is running.
    Binding,
    /// Bound, but the watch has not shown it yet.
    Assumed,
    /// Bound, as shown by the watch.
    Bound,
}

#[derive(Debug)]
pub(super) struct TrackedPod {
    pub view: Arc<PodView>,
    pub stage: PodStage,
    /// Template with the settings of its profile, if that differs from the pod's own.
    profile_template: Option<Arc<PodTemplate>>,
    /// Number of pods that are being evicted for this pod.
    pub victims: u32,
    /// An attempt could not preempt because of these evictions. Their end activates the pod.
    awaits_evictions: bool,
    /// Number of scheduling attempts.
    attempts: u32,
    /// Time at which the pod first became schedulable.
    since: Option<u64>,
    /// Last reported message. It is not reported again.
    reported: Option<Arc<str>>,
    /// Name of the claim that the current binding cycle creates for extended resources.
    extended_claim: Option<Arc<str>>,
    /// The current binding cycle has written `status.nominatedNodeName`.
    is_announced: bool,
    /// What the pod grouper has last said about the pod.
    verdict: Verdict,
}

/// State of the scheduler.
pub struct Model {
    pub(super) features: Features,
    pub(super) cluster: Cluster,
    pub(super) queue: SchedulingQueue,
    pub(super) profiles: Vec<ProfileSettings>,
    /// Has an entry for each profile.
    pub(super) extensions: Extensions,
    pub(super) pods: FxHashMap<PodId, TrackedPod>,
    by_uid: FxHashMap<Arc<str>, PodId>,
    next_id: u64,
    /// The pod whose scheduling attempt began last.
    last_attempted: Option<PodId>,
    /// The latest pod of the current batch to whose template the profile has added settings, and its class.
    last_classified: Option<(Arc<PodView>, Arc<PodClass>)>,
    /// The cluster or a pod has changed since the pods in backoff were tested.
    has_news_for_backoff: bool,
    /// Pods with scheduling gates.
    gated: FxHashSet<PodId>,
    /// A pod grouper runs, and pods with owners wait for it.
    awaits_verdicts: bool,
    /// Bound pods that the watch has not shown yet, oldest first, each with the time of the next check.
    unconfirmed: VecDeque<(u64, PodId)>,
    /// Latest unsent report of each pod, in the order of `report_queue`.
    reports: FxHashMap<PodId, StatusReport>,
    report_queue: VecDeque<PodId>,
    /// Pods that are being evicted, each with the pod that preempts it.
    pub(super) evicting: FxHashMap<PodId, PodId>,
    /// Those that have passed the gate.
    evictions: VecDeque<Eviction>,
    pub(super) gate: Gate,
    /// A preemption of the current batch has taken a node from a pod that was not bound yet.
    has_displaced_pod: bool,
    pub(super) budgets: BTreeMap<(Arc<str>, Arc<str>), Arc<BudgetView>>,
    /// A budget has changed since the core got the disrupted pods.
    has_changed_budget: bool,
    pub(super) default_spread: DefaultSpread,
    pub(super) pod_groups: PodGroups,
    pub(super) queues: QueueState,
    pub(super) gpu_sharing: GpuSharing,
    pub(super) lanes: Lanes,
    pub(super) volume_binder: VolumeBinder,
    pub(super) devices: DeviceObjects,
    device_waits: DeviceWaits,
    pub(super) metrics: Arc<Metrics>,
}

impl Model {
    /// Creates an empty state with the default features.
    pub fn new(
        profiles: Vec<ProfileSettings>,
        workers: usize,
        seed: u64,
        waits: QueueConfig,
        metrics: Arc<Metrics>,
    ) -> Model {
        let config = Config { profiles, workers, seed, waits, ..Config::default() };
        Model::configured(
            &Settings { config, features: Features::default(), extensions: Extensions::default() },
            metrics,
        )
    }

    /// Creates an empty state with all settings.
    pub fn configured(settings: &Settings, metrics: Arc<Metrics>) -> Model {
        let Config { mut profiles, workers, seed, waits, .. } = settings.config.clone();
        let features = settings.features;
        let mut extensions = settings.extensions.clone();
        extensions.profiles.resize_with(profiles.len(), Default::default);
        profiles.iter_mut().for_each(|profile| features.restrict(&mut profile.core));
        let cores = profiles.iter().map(|profile| profile.core.clone()).collect();
        let mut cluster = Cluster::with_profiles(workers, seed, cores).with_rules(features.core_rules());
        cluster.set_selector_language(Arc::new(Cel));
        for (at, profile) in extensions.profiles.iter().enumerate() {
            profile.packing.iter().for_each(|packing| cluster.enable_packing(at, packing.clone()));
        }
        Model {
            features,
            cluster,
            queue: SchedulingQueue::new(waits),
            queues: extensions.queues().map(QueueState::new).unwrap_or_default(),
            profiles,
            extensions,
            pods: FxHashMap::default(),
            by_uid: FxHashMap::default(),
            next_id: 0,
            last_attempted: None,
            last_classified: None,
            has_news_for_backoff: false,
            gated: FxHashSet::default(),
            awaits_verdicts: false,
            unconfirmed: VecDeque::new(),
            reports: FxHashMap::default(),
            report_queue: VecDeque::new(),
            evicting: FxHashMap::default(),
            evictions: VecDeque::new(),
            gate: Gate::default(),
            has_displaced_pod: false,
            budgets: BTreeMap::new(),
            has_changed_budget: false,
            default_spread: DefaultSpread::default(),
            pod_groups: PodGroups::default(),
            gpu_sharing: GpuSharing::default(),
            lanes: Lanes::default(),
            volume_binder: VolumeBinder::default(),
            devices: DeviceObjects::default(),
            device_waits: DeviceWaits::default(),
            metrics,
        }
    }

    /// Applies an update of a node.
    pub fn node_changed(&mut self, delta: &Delta<NodeView>, now: u64) {
        self.node_of_queues_changed(delta);
        self.count_gpu_node(delta);
        self.wake_for_extenders(now);
        match &delta.new {
            Some(node) => {
                let events = self.upsert_node(node);
                let what = if events.intersects(ClusterEvents::NODE_ADDED) { "NodeAdd" } else { "NodeUpdate" };
                self.storage_of_node_changed(&node.spec.name, events);
                self.wake_pods(what, events, now);
            }
            None => {
                let name = &delta.latest().spec.name;
                self.cluster.remove_node(name);
                self.storage_of_node_changed(name, ClusterEvents::NODE_REMOVED);
                self.wake_pods("NodeDelete", ClusterEvents::NODE_REMOVED, now);
            }
        }
    }

    /// Applies an update of a pod.
    pub fn pod_changed(&mut self, delta: &Delta<PodView>, now: u64) {
        self.reservation_changed(delta, now);
        self.track_departure(delta, now);
        let uid = |side: &Option<Arc<PodView>>| side.as_ref().map(|view| view.meta().uid.clone());
        if let Some(old) = uid(&delta.old).filter(|old| uid(&delta.new).as_ref() != Some(old)) {
            // The pod was deleted, or replaced by another one of the same name.
            self.delete_pod(&old, now);
        }
        if let Some(view) = &delta.new {
            self.update_pod(view, now);
        }
        self.wake_for_freed_capacity(now);
    }

    /// Returns an unused pod id.
    pub(super) fn new_id(&mut self) -> PodId {
        self.next_id += 1;
        PodId(self.next_id)
    }

    fn update_pod(&mut self, view: &Arc<PodView>, now: u64) {
        #[cfg(test)]
        crate::quarantine::plant_panic(view.meta(), "panics-in-update");
        let uid = &view.meta().uid;
        if view.ended {
            self.member_ended(view);
            self.delete_pod(uid, now);
            return;
        }
        let view = &self.with_shared_gpus(view);
        let tracked = self.by_uid.get(uid).copied();
        let id = tracked.unwrap_or_else(|| {
            let id = self.new_id();
            self.by_uid.insert(uid.clone(), id);
            let tracked = TrackedPod {
                view: view.clone(),
                stage: PodStage::Idle,
                profile_template: None,
                victims: 0,
                awaits_evictions: false,
                attempts: 0,
                since: None,
                reported: None,
                extended_claim: None,
                is_announced: false,
                verdict: Verdict::Undecided,
            };
            self.pods.insert(id, tracked);
            self.restore_failures(id, view, now);
            id
        });
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        let before = std::mem::replace(&mut tracked.view, view.clone());
        self.devices.claim_users.remove(id, &before);
        self.devices.claim_users.insert(id, view);
        let has_new_template = before.template != view.template;
        self.has_news_for_backoff |= has_new_template;
        if has_new_template {
            tracked.profile_template = None;
        }
        self.queues.touch(id);
        self.member_updated(&before, view, id, now);
        if view.meta().is_terminating() {
            self.eviction_ended(id, now);
        }
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        if !view.node_name.is_empty() {
            tracked.stage = PodStage::Bound;
            let profile_template = tracked.profile_template.clone();
            self.reports.remove(&id);
            self.gate.forget_claimant(id);
            self.queues.shown_nominations.remove(&id);
            self.volume_binder.cancel(id);
            self.queue.remove(id);
            self.group_member_bound(view, id, now);
            if view.names_extended_claim {
                let claim = self.devices.extended_claims_of(uid).next().map(|claim| claim.meta().name.clone());
                self.cluster.set_extended_claim(id, claim);
            }
            // The template it was placed with keeps the pod in the same class.
            let template = profile_template.unwrap_or_else(|| view.template.clone());
            let before = self.cluster.placed(id);
            let node = self.cluster.add_pod(id, &view.node_name, &template, view.state());
            self.confirm_shared_gpus(id, view);
            if view.preempted {
                self.cluster.mark_preempted(id);
            }
            let mut events = ClusterEvents::default();
            // New labels or requests count as the removal of the old pod.
            if before.is_some_and(|before| before != node || has_new_template) {
                events |= ClusterEvents::POD_REMOVED;
            }
            let was_binding = self.queues.core.member(id).is_some_and(|member| member.is_binding);
            if was_binding && std::mem::take(&mut self.queues.has_outside_preemptor) {
                events |= ClusterEvents::POD_REMOVED;
            }
            if before != Some(node) || view.meta().is_terminating() {
                let class = self.cluster.class_of_pod(id, &template);
                events |=
                    if self.cluster.is_counted(&class) { ClusterEvents::POD_COUNTED } else { ClusterEvents::default() };
            }
            self.wake_pods("AssignedPodUpdate", events, now);
            return;
        }
        match tracked.stage {
            // The watch is behind the binding.
            PodStage::Binding | PodStage::Assumed | PodStage::Bound => {}
            PodStage::Idle | PodStage::Pending => {
                let was_idle = tracked.stage == PodStage::Idle;
                self.enqueue(id, now);
                if before.template.claims != view.template.claims {
                    self.queue.end_backoff(id);
                }
                let is_own_report = (&before.condition, &before.nominated) != (&view.condition, &view.nominated);
                if !was_idle && (has_new_template || !is_own_report) {
                    self.show_update_to_extenders(id, now);
                }
                // An update that leaves the field as it is may be older than the nomination in memory.
                if before.nominated != view.nominated || was_idle && view.nominated.is_some() {
                    self.follow_nomination(id);
                }
            }
        }
    }

    /// Adds an unbound pod to the queue if this scheduler is responsible for it.
    fn enqueue(&mut self, id: PodId, now: u64) {
        let Some(view) = self.pods.get(&id).map(|tracked| tracked.view.clone()) else { return };
        let view = &view;
        let ours = self.profile(view).is_some();
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        if ours && view.gated {
            self.gated.insert(id);
        } else {
            self.gated.remove(&id);
        }
        if !ours || view.gated || view.meta().is_terminating() {
            tracked.stage = PodStage::Idle;
            self.queue.remove(id);
            self.member_idle(view, id, now);
            return;
        }
        tracked.since.get_or_insert(now);
        if self.hold_for_workload(view, id, now) || self.join_group(view, id, now) {
            return;
        }
        let Some(tracked) = self.pods.get_mut(&id) else { return };
        tracked.stage = PodStage::Pending;
        let class = self.cluster.class(&view.template);
        let before = self.queue.depths();
        self.queue.add(id, class, view.priority, view.created(), now);
        self.count_incoming("PodAdd", before);
    }

    /// Returns the index of the pod's profile. `None` if the pod belongs to another scheduler.
    pub(super) fn profile(&self, view: &PodView) -> Option<usize> {
        let name = if view.scheduler_name.is_empty() { DEFAULT_SCHEDULER } else { &view.scheduler_name };
        self.profiles.iter().position(|profile| *profile.core.name == *name)
    }

    /// Returns the template of a pod with the settings of its profile. `None` if that is the pod's own template.
    pub(super) fn profile_template(&self, view: &PodView) -> Option<Arc<PodTemplate>> {
        let at = self.profile(view).unwrap_or(0);
        let spread =
            self.profiles.get(at).and_then(|profile| self.default_spread.apply(view, &profile.core.spread_defaults));
        let device_backed = self.device_backed(view, at);
        let is_advised =
            self.extensions.extenders.iter().any(|one| one.examines_nodes() && one.manages(&view.template));
        let claims = self.with_group_claims(view);
        if !is_advised && spread.is_none() && at == 0 && device_backed.is_empty() && claims.is_none() {
            return None;
        }
        let mut template = spread.unwrap_or_else(|| (*view.template).clone());
        if is_advised {
            // Advice applies to a class, so the pod needs its own.
            template.uid = Some(view.meta().uid.clone());
        }
        if let Some(claims) = claims {
            template.claims = claims;
        }
        template.profile = at;
        template.device_backed = device_backed;
        Some(Arc::new(template))
    }

    /// Activates the pods that `events` may help. `what` is kube-scheduler's name for the event, for metrics.
    pub(super) fn wake_pods(&mut self, what: &'static str, events: ClusterEvents, now: u64) {
        let before = self.queue.depths();
        self.has_news_for_backoff |= !events.is_empty();
        self.queue.notice(events, now);
        if !events.is_empty() {
            self.queues.core.wake();
            self.wake_for_extenders(now);
        }
        self.count_incoming(what, before);
    }

    /// Counts the pods that were added to each queue.
    fn count_incoming(&self, what: &'static str, before: [usize; 3]) {
        for (queue, (before, now)) in PARTS.into_iter().zip(before.into_iter().zip(self.queue.depths())) {
            self.metrics.incoming(what, queue, now.saturating_sub(before));
        }
    }

    fn delete_pod(&mut self, uid: &Arc<str>, now: u64) {
        let Some(id) = self.by_uid.remove(uid) else { return };
        if let Some(tracked) = self.pods.get(&id) {
            self.devices.claim_users.remove(id, &tracked.view);
        }
        self.eviction_ended(id, now);
        self.pods.remove(&id);
        self.gate.forget(id);
        self.queues.touch(id);
        self.leave_group(id, now);
        self.cluster.set_extended_claim(id, None);
        self.gated.remove(&id);
        self.lanes.rejected.remove(&id);
        self.lanes.deferred.remove(&id);
        self.reports.remove(&id);
        self.queue.remove(id);
        self.volume_binder.cancel(id);
        let nominated = self.cluster.clear_nomination(id).is_some();
        let devices = self.device_events(id);
        if self.cluster.remove_pod(id).is_some() || nominated {
            self.wake_pods("AssignedPodDelete", ClusterEvents::POD_REMOVED | devices, now);
        }
    }

    /// Activates the pods whose backoff has ended.
    pub fn wake(&mut self, now: u64) {
        self.expire_gate_timers(now);
        self.review_gangs(now);
        self.expire_group_timers(now);
        self.review_gangs(now);
        self.review_lost_gpus(now);
        let before = self.queue.depths();
        self.queue.expire(now);
        self.count_incoming("BackoffComplete", before);
        self.update_queues(now);
    }

    /// Returns the number of active pods.
    pub fn ready(&self) -> usize {
        self.queue.ready() + if self.queues.is_due { self.queues.core.waiting_pods().max(1) } else { 0 }
    }

    /// Schedules up to `limit` pods, highest priority first. A large batch takes a long time.
    pub fn schedule(&mut self, limit: usize, now: u64) -> BatchResult {
        self.review_gangs(now);
        let pods = self.queue.pop(limit, now);
        self.last_classified = None;
        let mut batch = BatchResult::default();
        let mut alone = Vec::with_capacity(pods.len());
        for pod in pods {
            if self.queues.is_enabled && self.submit_to_queue(pod.id, now, &mut batch) {
                continue;
            }
            if self.divert_to_extenders(&pod, now) {
                continue;
            }
            if self.pod_groups.is_group(pod.id) {
                // Preserves the order of the queue.
                self.schedule_alone(std::mem::take(&mut alone), now, &mut batch);
                self.schedule_group(pod.id, now, &mut batch);
            } else if pod.class.template().claims.is_empty() || !self.defer_for_claims(pod.id, now) {
                alone.push(pod);
            }
        }
        self.schedule_alone(alone, now, &mut batch);
        self.schedule_queues(limit, now, &mut batch);
        self.wake_for_freed_capacity(now);
        batch
    }

    /// Prepares a pod for scheduling and counts the attempt. `queued` is the class that it had in the queue.
    pub(super) fn attempt(&mut self, id: PodId, queued: Option<Arc<PodClass>>) -> Option<Pod> {
        let view = self.pods.get(&id)?.view.clone();
        self.last_attempted = Some(id);
        #[cfg(test)]
        crate::quarantine::plant_panic(view.meta(), "panics-in-attempt");
        if !view.template.claims.is_empty() {
            self.exclude_failed_claims(&view);
        }
        // Default constraints and device classes may have changed since the pod was queued, but not within a batch.
        let of_profile = match &self.last_classified {
            Some((last, class)) if last.is_sibling_of(&view) && class.template().uid.is_none() => Some(class.clone()),
            _ => self.profile_template(&view).map(|template| self.cluster.class(&template)),
        };
        self.last_classified = of_profile.clone().map(|class| (view.clone(), class));
        let tracked = self.pods.get_mut(&id)?;
        tracked.attempts = tracked.attempts.saturating_add(1);
        tracked.profile_template = of_profile.as_ref().map(|class| class.template().clone());
        let class = of_profile.or(queued).unwrap_or_else(|| self.cluster.class(&view.template));
        Some(Pod { id, class, priority: tracked.view.priority })
    }

    /// Returns the pod whose scheduling attempt began last.
    pub fn last_attempted(&self) -> Option<&PodView> {
        Some(&self.pods.get(&self.last_attempted?)?.view)
    }

    /// Schedules pods without a pod group.
    fn schedule_alone(&mut self, pods: Vec<Pod>, now: u64, batch: &mut BatchResult) {
        if pods.is_empty() {
            return;
        }
        let pods: Vec<Pod> = pods.into_iter().filter_map(|pod| self.attempt(pod.id, Some(pod.class))).collect();
        let decisions = self.cluster.schedule(&pods);
        batch.bindings.reserve(pods.len());
        let mut counted = false;
        let mut message: Option<(Arc<Diagnosis>, Arc<str>)> = None;
        for (pod, decision) in pods.iter().zip(decisions) {
            match decision {
                // An earlier pod of the batch has preempted it. It has not failed, so it has no backoff.
                Decision::Bound(_) if self.cluster.placed(pod.id).is_none() => self.queue.defer(pod.id, now),
                Decision::Bound(node) => {
                    counted |= self.cluster.is_counted(&pod.class);
                    batch.bindings.extend(self.bind(pod, node));
                }
                Decision::Unschedulable(diagnosis) => {
                    // Preemption needs at least one node.
                    let room = if diagnosis.nodes == 0 { Err(None) } else { self.preempt(pod, now) };
                    // Pods of a class share a diagnosis, so its text is created once for consecutive pods.
                    let tracked = message.take_if(|(of, _)| Arc::ptr_eq(of, &diagnosis));
                    let (diagnosis, text) = message.insert(tracked.unwrap_or_else(|| {
                        let text = diagnosis.to_string().into();
                        (diagnosis, text)
                    }));
                    self.reject_pod(pod, diagnosis, text, room, now, batch);
                }
            }
        }
        if counted {
            // Pods that were rejected earlier may depend on the pods that are placed now.
            self.wake_pods("AssignedPodAdd", ClusterEvents::POD_COUNTED, now);
        }
    }

    pub(super) fn bind(&mut self, pod: &Pod, node: NodeId) -> Option<PodBinding> {
        let tracked = self.pods.get_mut(&pod.id)?;
        tracked.stage = PodStage::Binding;
        tracked.extended_claim = None;
        // It would mark a bound pod as unschedulable.
        if self.reports.remove(&pod.id).is_some() {
            tracked.reported = None;
        }
        self.binding(pod.id, node)
    }

    fn binding(&self, id: PodId, node: NodeId) -> Option<PodBinding> {
        let tracked = self.pods.get(&id)?;
        Some(PodBinding {
            id,
            view: tracked.view.clone(),
            node: self.cluster.node_name(node).clone(),
            gpus: None,
            admission: self.admission_annotations(id),
            unanswered: 0,
            attempts: tracked.attempts,
            since: tracked.since.unwrap_or_default(),
            profile: self.profile(&tracked.view).unwrap_or(0),
        })
    }

    /// Applies the result of a binding. Returns the binding if it must be repeated.
    pub fn binding_ended(
        &mut self,
        binding: PodBinding,
        outcome: BindingResult,
        confirm_by: u64,
        now: u64,
    ) -> Option<PodBinding> {
        let id = binding.id;
        let stage = self.pods.get(&id).map(|tracked| tracked.stage);
        match outcome {
            // The watch was faster, the pod was deleted, or the answer is late.
            _ if !matches!(stage, Some(PodStage::Binding | PodStage::Assumed)) => None,
            BindingResult::Bound => {
                if let Some(tracked) = self.pods.get_mut(&id) {
                    tracked.stage = PodStage::Assumed;
                }
                self.queue.remove(id);
                self.unconfirmed.push_back((confirm_by, id));
                None
            }
            BindingResult::Refused(why) => {
                self.binding_failed(&binding, &why, now);
                // A wait for volumes, devices or an extender can be longer than the backoff.
                self.queue.prolong_attempt(id, now);
                self.unreserve(id, now);
                let was_announced = self.pods.get_mut(&id).is_some_and(|pod| std::mem::take(&mut pod.is_announced));
                let nominated = self.withdraw_nomination(id).or_else(|| was_announced.then(|| "".into()));
                self.report(id, SCHEDULER_ERROR, &why.into(), nominated);
                None
            }
            BindingResult::Changed(view) if view.meta().uid == binding.view.meta().uid => {
                if view.node_name.is_empty() && !view.ended {
                    self.unreserve(id, now);
                    if stage == Some(PodStage::Assumed) {
                        let message = "the binding was accepted, but the pod has no node".into();
                        self.report(id, SCHEDULER_ERROR, &message, None);
                    }
                }
                self.update_pod(&Arc::new(*view), now);
                None
            }
            BindingResult::Changed(_) | BindingResult::Gone => {
                self.delete_pod(&binding.view.meta().uid, now);
                None
            }
            BindingResult::Unknown(_) => Some(PodBinding { unanswered: binding.unanswered + 1, ..binding }),
        }
    }

    /// Returns true once in a binding cycle: the caller then writes the node to `status.nominatedNodeName`.
    pub fn announce(&mut self, binding: &PodBinding) -> bool {
        self.features.announces_node
            && self.pods.get_mut(&binding.id).is_some_and(|pod| !std::mem::replace(&mut pod.is_announced, true))
    }

    /// Whether a binding cycle is still running.
    pub fn is_binding(&self, binding: &PodBinding) -> bool {
        self.pods.get(&binding.id).is_some_and(|tracked| tracked.stage == PodStage::Binding)
    }

    /// Releases the node of a pod whose binding failed, and returns the pod to the queue with backoff.
    fn unreserve(&mut self, id: PodId, now: u64) {
        self.queues.core.remove_pod(id);
        self.queues.touch(id);
        self.volume_binder.cancel(id);
        let devices = self.device_events(id);
        if self.cluster.remove_pod(id).is_some() {
            self.wake_pods("AssignedPodDelete", ClusterEvents::POD_REMOVED | devices, now);
        }
        if let Some(tracked) = self.pods.get_mut(&id) {
            tracked.stage = PodStage::Pending;
        }
        let before = self.queue.depths();
        self.queue.retry(id, now);
        self.count_incoming("ScheduleAttemptFailure", before);
        self.enqueue(id, now);
    }

    /// Returns bindings that the watch has not shown in time, to look up the pods.
    pub fn unconfirmed_bindings(&mut self, again_by: u64, now: u64) -> Vec<PodBinding> {
        let mut unconfirmed_bindings = Vec::new();
        while let Some(&(by, id)) = self.unconfirmed.front() {
            let is_assumed = self.pods.get(&id).is_some_and(|tracked| tracked.stage == PodStage::Assumed);
            if is_assumed && by > now {
                break;
            }
            self.unconfirmed.pop_front();
            if is_assumed && let Some(node) = self.cluster.placed(id) {
                unconfirmed_bindings.extend(self.binding(id, node));
                self.unconfirmed.push_back((again_by, id));
            }
        }
        unconfirmed_bindings
    }

    /// Returns the sizes of the queues and of the cache.
    pub fn sizes(&self) -> Sizes {
        let [active, backoff, unschedulable] = self.queue.depths();
        let unschedulable = unschedulable + self.queues.core.waiting_pods();
        let active = active + self.lanes.len();
        let gated = self.gated.len();
        let assumed = self.unconfirmed.len();
        Sizes { active, backoff, unschedulable, gated, nodes: self.cluster.nodes(), pods: self.cluster.pods(), assumed }
    }

    /// Returns the time of the next scheduled action.
    pub fn next_wake(&self) -> Option<u64> {
        let confirm = self.unconfirmed.front().map(|(by, _)| *by);
        let volumes = self.volume_binder.next_deadline();
        let times = [self.queue.next_wake(), confirm, volumes, self.queues.next_wake(), self.device_waits.next_check()];
        let timers = [self.pod_groups.next_timer(), self.gate.next_timer(), self.gpu_sharing.next_review()];
        times.into_iter().chain(timers).flatten().min()
    }
}

#[cfg(test)]
mod feature_tests;
#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod subgroup_tests;
#[cfg(test)]
mod tests;
