//! Main loop of the scheduler: applies updates from the API, schedules a batch, and starts the requests that follow
//! from it.

mod binding_cycles;
mod reports;
mod shared_gpus;

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_sched::{DeviceReservation, PodId};
use kelson_wire::clock;
use kelson_wire::clock::activity::Busy;
use kelson_wire::kube::{ApiError, Client, Keyed, Recorder};
use rustc_hash::FxHashMap;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::binding::{BatchResult, BindingCycle, BindingResult, BindingStep, Eviction, PodBinding, StatusReport};
use crate::devices::prebind::WrittenClaims;
use crate::devices::view::ResourceClaimView;
use crate::events::ProfileRecorders;
use crate::extenders::calls::Extenders;
use crate::extenders::questions::{Answer, LaneKey};
use crate::gate::check::{Check, Objection};
use crate::grouper::controller::Grouper;
use crate::metrics::{Attempt, Metrics};
use crate::model::Model;
use crate::pod_groups::status::ConditionWrite;
use crate::quarantine::Quarantine;
use crate::settings::{Config, Settings};
use crate::updates::Updates;
use crate::view::OwnerKind;
use crate::volumes::prebind::WrittenVolumes;
use crate::{binder, devices};

/// Maximum rate of `Scheduled` events, per second.
const SCHEDULED_EVENTS: u32 = 20;
/// Maximum size of a batch that is scheduled on the async thread. Larger ones run on a blocking thread.
const SMALL_BATCH: usize = 256;
/// Pause after a pass over the pods in backoff, as a multiple of its duration.
const BACKOFF_PASS_PAUSE: u32 = 8;
/// Time that a shutdown waits for answers to bindings.
const DRAIN: Duration = Duration::from_secs(5);

/// Result of a request to the API server.
enum TaskResult {
    /// Result of a binding, its duration, and the claims whose reservation was removed after a failure.
    Binding(BindingCycle, BindingResult, Duration, Vec<Arc<ResourceClaimView>>),
    /// Result of the creation of reservations for shared GPUs.
    GpusReserved(BindingCycle, Result<(), ApiError>),
    /// A request has ended whose effect the watch shows.
    Done,
    /// Result of the dry runs before evictions.
    Checked(Check, Result<(), Objection>),
    /// The write to the annotations of the PodGroup with this uid has ended.
    Recorded(Arc<str>),
    /// Result of the writes to volumes and claims.
    Volumes(BindingCycle, Result<WrittenVolumes, ApiError>, Duration),
    /// Result of the writes to resource claims. The devices stay reserved until the model has processed it.
    Devices(BindingCycle, Option<DeviceReservation>, WrittenClaims, Duration),
    /// A cycle whose devices did not become ready, the reason, and the claims whose reservation was removed.
    Abandoned(BindingCycle, String, Vec<Arc<ResourceClaimView>>),
    /// Result of a deallocation. A deleted claim is `None`.
    Deallocated(Result<Option<Arc<ResourceClaimView>>, ApiError>),
    /// Current state of a pod whose binding did not appear in the watch.
    Lookup(PodBinding, BindingResult),
}

/// Writes to a pod that must not overtake its report in flight.
#[derive(Default)]
struct AfterReport {
    report: Option<StatusReport>,
    cycle: Option<BindingCycle>,
}

/// What a start of the scheduler knows about earlier panics.
pub struct Recovery {
    pub quarantine: Arc<Quarantine>,
    /// Whether pods are scheduled one at a time, so that a panic shows its pod. It lasts until no pod is ready.
    pub is_searching: bool,
}

pub struct Driver {
    recovery: Recovery,
    client: Client,
    config: Config,
    metrics: Arc<Metrics>,
    inbox: Arc<Updates>,
    model: Model,
    grouper: Grouper,
    started: clock::Instant,
    /// Placed pods that wait for a free request slot. No batch is scheduled while more than half a batch waits here.
    binding_queue: VecDeque<BindingCycle>,
    /// Bindings without a definite answer, by the time of the next attempt and a sequence number.
    retries: BTreeMap<(u64, u64), BindingCycle>,
    bindings: JoinSet<TaskResult>,
    extenders: Arc<Extenders>,
    /// One for each lane at most, with its start.
    questions: JoinSet<(LaneKey, Answer, Instant)>,
    /// Pods that an extender binds have slots of their own, so that it delays no others.
    delegated_queue: VecDeque<BindingCycle>,
    delegated: JoinSet<TaskResult>,
    reports: JoinSet<(PodId, Result<(), ApiError>)>,
    /// Pods with a report in flight.
    reporting: FxHashMap<PodId, AfterReport>,
    evictions: JoinSet<(Eviction, Result<(), ApiError>)>,
    checks: JoinSet<TaskResult>,
    /// Writes of the life cycle of gangs, and other writes to pods whose answer is not needed.
    records: JoinSet<TaskResult>,
    group_conditions: JoinSet<(ConditionWrite, bool)>,
    /// At most one task, which returns the queues whose status it could not write.
    queue_statuses: JoinSet<Vec<Arc<str>>>,
    scheduled_events: ProfileRecorders,
    /// Of failures and preemptions. They are limited for each pod.
    failed_events: ProfileRecorders,
    /// Earliest time of the next pass over the pods in backoff.
    next_backoff_pass: clock::Instant,
    sequence: u64,
}

impl Driver {
    pub fn new(
        client: Client,
        settings: Settings,
        metrics: Arc<Metrics>,
        inbox: Arc<Updates>,
        recovery: Recovery,
    ) -> Driver {
        let mut model = Model::configured(&settings, metrics.clone());
        model.gate.is_checking = true;
        Driver {
            grouper: Grouper::new(client.clone(), model.await_verdicts(), inbox.owners.clone()),
            recovery,
            model,
            started: clock::Instant::now(),
            binding_queue: VecDeque::new(),
            retries: BTreeMap::new(),
            bindings: JoinSet::new(),
            extenders: Extenders::start(settings.extensions.extenders, client.clone()),
            questions: JoinSet::new(),
            delegated_queue: VecDeque::new(),
            delegated: JoinSet::new(),
            reports: JoinSet::new(),
            evictions: JoinSet::new(),
            checks: JoinSet::new(),
            records: JoinSet::new(),
            group_conditions: JoinSet::new(),
            queue_statuses: JoinSet::new(),
            scheduled_events: ProfileRecorders::new(&settings.config.profiles, |name| {
                Recorder::new(client.clone(), name, SCHEDULED_EVENTS)
            }),
            failed_events: ProfileRecorders::new(&settings.config.profiles, |name| {
                Recorder::per_object(client.clone(), name)
            }),
            next_backoff_pass: clock::Instant::now(),
            reporting: FxHashMap::default(),
            sequence: 0,
            client,
            config: settings.config,
            metrics,
            inbox,
        }
    }

    /// Returns the milliseconds since the start.
    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Runs until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        self.model.queues.epoch = clock::since(std::time::UNIX_EPOCH).as_millis() as u64;
        shutdown.run_until_cancelled(self.group_existing_pods()).await;
        loop {
            self.apply_updates();
            if !self.schedule_batch().await {
                return;
            }
            self.consult_extenders();
            self.start_tasks();
            self.metrics.set_sizes(self.model.sizes());
            // There is nothing to do until the next event.
            let wake = self.next_wake();
            tokio::select! {
                () = shutdown.cancelled() => break,
                () = self.inbox.arrived() => {}
                () = self.grouper.wait() => {}
                Some(answer) = self.bindings.join_next() => self.on_task_done(answer),
                Some(answer) = self.delegated.join_next() => self.on_task_done(answer),
                Some(answer) = self.checks.join_next() => self.on_task_done(answer),
                Some(answer) = self.records.join_next() => self.on_task_done(answer),
                Some(answer) = self.questions.join_next() => self.on_question_done(answer),
                Some(answer) = self.reports.join_next() => self.on_report_done(answer),
                Some(answer) = self.evictions.join_next() => self.on_eviction_done(answer),
                Some(answer) = self.group_conditions.join_next() => self.on_condition_done(answer),
                Some(failed) = self.queue_statuses.join_next() => {
                    self.model.queues.status_failed(failed.unwrap_or_default());
                }
                () = sleep_until(wake) => {}
            }
        }
        let drained =
            async { while self.bindings.join_next().await.is_some() || self.delegated.join_next().await.is_some() {} };
        if tokio::time::timeout(DRAIN, drained).await.is_err() {
            tracing::warn!("stopped with unanswered bindings");
        }
    }

    /// Waits for the terms of the pods that exist at the start, so that the first batch sees all of them.
    async fn group_existing_pods(&mut self) {
        self.apply_updates();
        while let Some(deadline) = self.grouper.start_deadline() {
            tokio::select! {
                () = self.inbox.arrived() => {}
                () = self.grouper.wait() => {}
                () = clock::sleep_at_least("the start of the pod grouper", deadline, None) => {}
            }
            self.apply_updates();
        }
    }

    /// Applies all finished requests and all updates from the API.
    fn apply_updates(&mut self) {
        while let Some(answer) = self.bindings.try_join_next().or_else(|| self.delegated.try_join_next()) {
            self.on_task_done(answer);
        }
        while let Some(answer) = self.checks.try_join_next().or_else(|| self.records.try_join_next()) {
            self.on_task_done(answer);
        }
        while let Some(answer) = self.reports.try_join_next() {
            self.on_report_done(answer);
        }
        let now = self.now();
        while let Some(answer) = self.evictions.try_join_next() {
            self.on_eviction_done(answer);
        }
        while let Some(answer) = self.group_conditions.try_join_next() {
            self.on_condition_done(answer);
        }
        let inbox = &self.inbox;
        let model = &mut self.model;
        model.pod_groups.has_coscheduling = inbox.has_coscheduling.load(Ordering::Relaxed);
        let grouper = &mut self.grouper;
        let quarantine = &self.recovery.quarantine;
        quarantine.apply(&inbox.namespaces, |delta| model.namespace_changed(delta, now));
        quarantine.apply(&inbox.budgets, |delta| model.budget_changed(delta));
        quarantine.apply(&inbox.services, |delta| model.default_spread.service_changed(delta));
        quarantine.apply(&inbox.replication_controllers, |delta| {
            model.default_spread.pairs_owner_changed(OwnerKind::ReplicationController, delta);
        });
        for (kind, slot) in
            [(OwnerKind::ReplicaSet, &inbox.replica_sets), (OwnerKind::StatefulSet, &inbox.stateful_sets)]
        {
            quarantine.apply(slot, |delta| model.default_spread.selector_owner_changed(kind, delta));
        }
        quarantine.apply(&inbox.queues, |delta| model.queue_changed(delta));
        quarantine.apply(&inbox.priority_classes, |delta| model.priority_class_changed(delta));
        quarantine.apply(&inbox.jobs, |delta| model.job_changed(delta));
        quarantine.apply(&inbox.pod_groups, |delta| {
            model.group_changed(delta, now);
            grouper.group_changed(delta);
        });
        quarantine.apply(&inbox.topologies, |delta| model.topology_changed(delta, now));
        quarantine.apply(&inbox.nodes, |delta| model.node_changed(delta, now));
        quarantine.apply(&inbox.storage_classes, |delta| model.class_changed(delta, now));
        quarantine.apply(&inbox.csi_drivers, |delta| model.driver_changed(delta, now));
        quarantine.apply(&inbox.csi_nodes, |delta| model.limits_changed(delta, now));
        quarantine.apply(&inbox.capacities, |delta| model.capacity_changed(delta, now));
        quarantine.apply(&inbox.attachments, |delta| model.attachment_changed(delta, now));
        // Order matters: volumes, then the claims that refer to them, then the pods that refer to claims.
        quarantine.apply(&inbox.volumes, |delta| model.volume_changed(delta, now));
        quarantine.apply(&inbox.claims, |delta| model.claim_changed(delta, now));
        quarantine.apply(&inbox.taint_rules, |delta| model.taint_rule_changed(delta, now));
        // Order matters: slices and classes, then the claims that refer to them.
        quarantine.apply(&inbox.resource_slices, |delta| model.resource_slice_changed(delta, now));
        quarantine.apply(&inbox.device_classes, |delta| model.device_class_changed(delta, now));
        quarantine.apply(&inbox.resource_claims, |delta| model.resource_claim_changed(delta, now));
        quarantine.apply(&inbox.pods, |delta| {
            model.pod_changed(delta, now);
            grouper.pod_changed(delta);
        });
        quarantine.apply(&inbox.owners, |delta| grouper.owner_changed(delta));
        for (uid, verdict) in grouper.step() {
            model.set_verdict(&uid, verdict, now);
        }
        self.resume_volume_waits();
        self.resume_device_waits();
    }

    /// Schedules a batch if pods are pending and most of the last batch is processed. Returns false if the runtime
    /// shuts down.
    async fn schedule_batch(&mut self) -> bool {
        let now = self.now();
        self.model.wake(now);
        if self.model.ready() == 0
            && self.model.may_shorten_backoffs()
            && self.next_backoff_pass <= clock::Instant::now()
        {
            let began = Instant::now();
            self.model.shorten_backoffs();
            self.next_backoff_pass =
                clock::Instant::now() + began.elapsed() * BACKOFF_PASS_PAUSE + Duration::from_millis(1);
        }
        self.recovery.is_searching &= self.model.ready() > 0;
        if self.model.ready() == 0 || self.binding_queue.len() > self.config.batch / 2 {
            return true;
        }
        let limit = self.config.batch.max(1);
        let began = Instant::now();
        let batch = if self.recovery.is_searching {
            self.step(|model, now| model.schedule(1, now))
        } else if self.model.ready().min(limit) <= SMALL_BATCH {
            self.model.schedule(limit, now)
        } else {
            let empty = Model::new(Vec::new(), 1, 0, self.config.waits, self.metrics.clone());
            let mut model = std::mem::replace(&mut self.model, empty);
            let _busy = Busy::new(|| "scheduler: a batch of pods".into());
            let placed = tokio::task::spawn_blocking(move || {
                let batch = model.schedule(limit, now);
                (model, batch)
            });
            // A panic loses the model, so the scheduler starts again.
            let Some((model, batch)) = finished(placed.await) else { return false };
            self.model = model;
            batch
        };
        self.take_batch(batch, began);
        true
    }

    /// Continues the attempts whose extenders have answered, and begins further ones.
    fn consult_extenders(&mut self) {
        while let Some(answer) = self.questions.try_join_next() {
            self.on_question_done(answer);
        }
        if self.model.lanes.next_lane().is_some() {
            let began = Instant::now();
            let batch = self.step(Model::begin_consultations);
            self.take_batch(batch, began);
        }
    }

    fn on_question_done(&mut self, answer: Result<(LaneKey, Answer, Instant), JoinError>) {
        let Some((lane, answer, began)) = finished(answer) else { return };
        let batch = self.step(|model, now| model.extenders_answered(lane, answer, now));
        self.take_batch(batch, began);
    }

    /// Runs a step that attempts one pod at a time. A panic puts that pod into quarantine.
    fn step(&mut self, step: impl FnOnce(&mut Model, u64) -> BatchResult) -> BatchResult {
        let now = self.now();
        catch_unwind(AssertUnwindSafe(|| step(&mut self.model, now))).unwrap_or_else(|panic| {
            self.model.last_attempted().into_iter().for_each(|pod| self.recovery.quarantine.add(pod.meta()));
            resume_unwind(panic)
        })
    }

    /// Records the decisions of a batch, and queues the requests that follow from them.
    fn take_batch(&mut self, batch: BatchResult, began: Instant) {
        for question in batch.questions {
            let extenders = self.extenders.clone();
            self.questions.spawn(async move {
                let answer = extenders.answer(&question).await;
                (question.lane, answer, began)
            });
        }
        batch.errors.iter().for_each(|profile| self.metrics.attempted(*profile, Attempt::Error, 1, began.elapsed()));
        let pods = batch.bindings.len() + batch.unschedulable.values().sum::<usize>();
        self.metrics.decided(pods, began.elapsed());
        for (profile, pods) in &batch.unschedulable {
            self.metrics.attempted(*profile, Attempt::Unschedulable, *pods, began.elapsed());
        }
        for binding in batch.bindings {
            self.binding_queue.push_back(BindingCycle { binding, began, next: BindingStep::Volumes });
        }
        // Deallocations beyond the limit are repeated with the pod's next attempt.
        let room = self.config.bindings_in_flight.saturating_sub(self.bindings.len());
        for claim in batch.deallocations.into_iter().take(room) {
            let client = self.client.clone();
            spawn(&mut self.bindings, async move {
                TaskResult::Deallocated(match claim.extended_for() {
                    Some(_) => devices::prebind::delete(&client, &claim).await.map(|()| None),
                    None => devices::prebind::deallocate(&client, &claim).await.map(|claim| Some(Arc::new(claim))),
                })
            });
        }
    }

    /// Starts requests, up to the configured limits.
    fn start_tasks(&mut self) {
        let now = self.now();
        self.start_bindings(now);
        self.replace_lost_reservations();
        self.delete_unused_reservations(now);
        let max_reports = self.config.reports_in_flight / if self.binding_queue.is_empty() { 1 } else { 8 };
        while self.reports.len() < max_reports.max(1)
            && let Some(report) = self.model.next_report()
        {
            self.send_report(report);
        }
        if self.queue_statuses.is_empty() {
            let statuses = self.model.queue_statuses(now);
            if !statuses.is_empty() {
                self.queue_statuses.spawn(crate::queues::status::write(self.client.clone(), statuses));
            }
        }
        while self.group_conditions.len() < self.config.reports_in_flight.max(1)
            && let Some(write) = self.model.pod_groups.conditions.start()
        {
            self.group_conditions.spawn(write.send(self.client.clone()));
        }
        while self.records.len() < self.config.reports_in_flight.max(1)
            && let Some(write) = self.model.pod_groups.records.start()
        {
            spawn(&mut self.records, write.send(self.client.clone()).map(TaskResult::Recorded));
        }
        while self.records.len() < self.config.reports_in_flight.max(1)
            && let Some((pod, write)) = self.model.next_pod_write()
        {
            spawn(&mut self.records, write.send(self.client.clone(), pod).map(|()| TaskResult::Done));
        }
        while self.checks.len() < self.config.evictions_in_flight.max(1)
            && let Some(check) = self.model.next_check(now)
        {
            let client = self.client.clone();
            spawn(&mut self.checks, async move {
                let outcome = check.run(&client).await;
                TaskResult::Checked(check, outcome)
            });
        }
        while self.evictions.len() < self.config.evictions_in_flight.max(1)
            && let Some(eviction) = self.model.next_eviction()
        {
            let client = self.client.clone();
            self.evictions.spawn(async move {
                let answer = binder::evict(&client, &eviction).await;
                (eviction, answer)
            });
        }
    }

    fn next_wake(&self) -> Option<clock::Instant> {
        let has_batch = self.model.ready() > 0 && self.binding_queue.len() <= self.config.batch / 2;
        if has_batch || self.model.lanes.next_lane().is_some() || !self.model.queues.changed.is_empty() {
            return Some(clock::Instant::now());
        }
        let resend = self.retries.first_key_value().map(|((at, _), _)| *at);
        let statuses = self.model.queues.status_due().filter(|_| self.queue_statuses.is_empty());
        let deletion = self.model.next_reservation_deletion().filter(|_| self.free_binding_slots() > 0);
        let at = self.model.next_wake().into_iter().chain(resend).chain(deletion).chain(statuses).min()?;
        let at = self.started + Duration::from_millis(at);
        let has_pass = self.model.ready() == 0 && self.model.may_shorten_backoffs();
        Some(if has_pass { at.min(self.next_backoff_pass) } else { at })
    }
}

/// Tokio compiles about 70 functions for each type of task, so the requests are boxed.
fn spawn(tasks: &mut JoinSet<TaskResult>, request: impl Future<Output = TaskResult> + Send + 'static) {
    tasks.spawn(request.boxed());
}

/// Returns the result of a task, and passes its panic on. `None` if the runtime shuts down.
fn finished<T>(task: Result<T, JoinError>) -> Option<T> {
    match task {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        task => task.ok(),
    }
}

async fn sleep_until(wake: Option<clock::Instant>) {
    match wake {
        Some(at) => clock::sleep_until("scheduler", at).await,
        None => std::future::pending().await,
    }
}
