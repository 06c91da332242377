//! One run of a workload through the scheduler, in virtual time.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_sched::PodId;
use kelson_wire::kube::{Delta, Gvr, Keyed};
use rustc_hash::FxHashMap;

use crate::binding::PodBinding;
use crate::model::Model;
use crate::pod_groups::view::PodGroupView;
use crate::replay::backlog::Backlog;
use crate::replay::job::{Amounts, ClusterPod, Job, Membership, PodSource};
use crate::replay::manifests;
use crate::replay::objects::{Change, view};
use crate::replay::virtual_api::VirtualApi;
use crate::replay::workload::Workload;
use crate::settings::Settings;

/// Milliseconds after which a preempted job is submitted again.
const RESTART_DELAY: u64 = 1000;
/// A job that is preempted more often is given up, so that each run ends.
const MAX_RESTARTS: u32 = 1000;
/// Milliseconds after a change in which the scheduler's timers are exact. Later ones are delayed by up to a quarter
/// of the time since the change: a job that fits nowhere would otherwise be tried every 10 seconds for months.
const EXACT_TIMERS: u64 = 30_000;
/// Milliseconds without a change after which a run without further arrivals and ends is over.
const MAX_IDLE: u64 = 24 * 3_600_000;
/// Batches at one instant that bind and evict nothing, beyond those needed to try each pod.
const MAX_IDLE_BATCHES: usize = 16;

/// The state of the cluster from a time until the next sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub time: u64,
    /// Thousandths of GPUs that all jobs so far have asked for.
    pub arrived_gpu: i128,
    pub allocated: Amounts,
    pub waiting: usize,
    /// Nodes with a pod of a job.
    pub nodes: usize,
    /// Their price for an hour, in millionths.
    pub price: i128,
}

/// What has happened to a job. Times are in milliseconds.
#[derive(Debug, Default)]
pub(super) struct JobRecord {
    pub has_started: bool,
    /// It was preempted, and has not started since.
    pub is_displaced: bool,
    /// Time from submission to start, summed over all starts. A displaced job waits until the run ends.
    pub waited: u64,
    pub preemptions: u32,
    /// Running time before preemptions.
    pub lost: u64,
    /// The scheduler's last message, unless the job has started since.
    pub message: Option<Arc<str>>,
    /// The node of its latest binding.
    pub last_node: Option<Arc<str>>,
    /// It was deleted, and waits no longer.
    pub has_left: bool,
    is_waiting: bool,
    /// The time of its [`Event::End`].
    ends: Option<u64>,
    /// When it was last submitted or started.
    since: u64,
    /// The uids of its pods.
    pods: Vec<Arc<str>>,
    /// The node of each bound pod.
    nodes: Vec<Arc<str>>,
    group: Option<Arc<PodGroupView>>,
}

/// At equal times jobs end first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    End,
    /// The pod of a shadow was deleted.
    Leave,
    /// Has the index of a change of a shadow, not of a job.
    Change,
    Submit,
}

pub(super) struct Run<'a> {
    pub workload: &'a Workload,
    pub jobs: Vec<&'a Job>,
    /// One for each job.
    pub records: Vec<JobRecord>,
    pub samples: Vec<Sample>,
    /// Pods that the scheduler has evicted.
    pub evictions: u64,
    /// Attempts to place a job outside of queues.
    #[cfg(test)]
    pub attempts: usize,
    pub backlog: Backlog,
    pub api: VirtualApi,
    settings: &'a Settings,
    /// Time, event and index of the job.
    events: BTreeSet<(u64, Event, usize)>,
    job_of_pod: FxHashMap<Arc<str>, usize>,
    pods_on_node: FxHashMap<Arc<str>, usize>,
    pub current: Sample,
    started: usize,
}

impl<'a> Run<'a> {
    pub fn new(workload: &'a Workload, jobs: Vec<&'a Job>, settings: &'a Settings) -> Result<Run<'a>, String> {
        let mut model = Model::configured(settings, settings.new_metrics());
        workload.objects.add_to(&mut model)?;
        for group in
            workload.period.iter().flat_map(|period| &period.groups).filter(|_| settings.extensions.queues().is_some())
        {
            model.group_changed(&Delta { old: None, new: Some(group.clone()) }, 0);
        }
        let mut current = Sample::default();
        for pod in &workload.daemons {
            model.pod_changed(&Delta { old: None, new: Some(pod.clone()) }, 0);
            current.allocated.add(Amounts::of(&pod.template.requests.resources), 1);
        }
        Ok(Run {
            workload,
            records: jobs.iter().map(|_| JobRecord::default()).collect(),
            backlog: Backlog::new(&jobs, workload.capacity),
            jobs,
            samples: vec![current],
            evictions: 0,
            #[cfg(test)]
            attempts: 0,
            api: VirtualApi::new(model),
            settings,
            events: BTreeSet::new(),
            job_of_pod: FxHashMap::default(),
            pods_on_node: FxHashMap::default(),
            current,
            started: 0,
        })
    }

    /// Lets jobs arrive, wait and end. `progress` gets the number of jobs that have started.
    pub fn follow_timeline(&mut self, speedup: f64, progress: &mut dyn FnMut(usize)) -> Result<(), String> {
        let arrivals = self.jobs.iter().map(|job| (job.arrival as f64 / speedup) as u64);
        self.events = arrivals.enumerate().map(|(at, time)| (time, Event::Submit, at)).collect();
        let period = self.workload.period.as_ref();
        let changes = period.map_or(&[][..], |period| &period.changes);
        self.events.extend(changes.iter().enumerate().map(|(at, change)| (change.time, Event::Change, at)));
        for (at, job) in self.jobs.iter().enumerate().filter(|(_, job)| job.duration.is_none()) {
            self.events.extend(job.observed().and_then(|observed| observed.ended).map(|time| (time, Event::Leave, at)));
        }

        while let Some(now) = self.next_time().filter(|time| period.is_none_or(|period| *time <= period.length)) {
            self.api.now = now;
            while let Some((_, event, at)) = self.events.first().copied().filter(|(time, ..)| *time <= now) {
                self.events.pop_first();
                match event {
                    Event::End => self.complete(at),
                    Event::Leave => self.leave(at),
                    Event::Change => self.apply(&changes[at]),
                    Event::Submit => self.submit(at)?,
                }
            }
            self.schedule()?;
            if self.current.time == now {
                self.samples.push(self.current);
            }
            progress(self.started);
        }
        self.close(period.map_or(self.current.time, |period| period.length));
        Ok(())
    }

    /// Ends the run at a time. Jobs that wait have waited until then.
    pub fn close(&mut self, time: u64) {
        if self.current.time < time {
            self.samples.push(Sample { time, ..self.current });
        }
        for record in self.records.iter_mut().filter(|record| record.is_waiting) {
            record.waited += time - record.since;
        }
    }

    /// Pods that Kelson has placed lose a node that is removed. The cluster deletes the others itself.
    fn apply(&mut self, change: &Change) {
        if change.gvr == Gvr::NODES && change.new.is_none() {
            let is_moved = |at: &usize| !self.jobs[*at].is_given() || self.records[*at].preemptions > 0;
            let is_there = |at: &usize| self.records[*at].nodes.contains(&change.name);
            let displaced: BTreeSet<usize> =
                self.job_of_pod.values().copied().filter(is_there).filter(is_moved).collect();
            displaced.into_iter().for_each(|at| self.preempt(at));
        }
        change.apply(&mut self.api.model);
    }

    fn next_time(&self) -> Option<u64> {
        let now = self.api.now;
        let idle = now - self.current.time;
        let earliest = now + if idle > EXACT_TIMERS { idle / 4 } else { 1 };
        let timer = self.api.model.next_wake().filter(|_| self.current.waiting > 0).map(|time| time.max(earliest));
        match self.events.first() {
            Some((time, ..)) => Some(timer.map_or(*time, |timer| timer.min(*time))),
            None => timer.filter(|_| idle < MAX_IDLE),
        }
    }

    /// Submits `batch` jobs at a time, and withdraws those that do not start. No job ends.
    pub fn fill(&mut self, batch: usize, progress: &mut dyn FnMut(usize)) -> Result<(), String> {
        for first in (0..self.jobs.len()).step_by(batch) {
            let end = first.saturating_add(batch).min(self.jobs.len());
            self.api.now += 1000;
            (first..end).try_for_each(|at| self.submit(at))?;
            while self.schedule()? {
                self.api.now += self.settings.config.waits.max_backoff.min(MAX_IDLE);
            }
            for at in first..end {
                if !self.records[at].has_started {
                    self.remove(at);
                }
            }
            self.events.clear();
            self.samples.push(self.current);
            progress(end);
        }
        Ok(())
    }

    /// Runs the scheduler until it has nothing to do at this time. Returns whether it has preempted a job.
    fn schedule(&mut self) -> Result<bool, String> {
        let limit = self.settings.config.batch.max(1);
        let mut has_preempted = false;
        let mut idle_batches = 0;
        while self.api.has_ready_pods() && idle_batches < MAX_IDLE_BATCHES + self.job_of_pod.len() / limit {
            let bindings = self.schedule_batch(limit);
            idle_batches = if bindings.is_empty() { idle_batches + 1 } else { 0 };
            while let Some(report) = self.api.model.next_report() {
                if let Some(at) = self.job_of_pod.get(&report.view.meta().uid).filter(|_| report.has_condition()) {
                    self.records[*at].message = Some(report.message);
                }
            }
            bindings.iter().try_for_each(|binding| self.bind(binding))?;
            while let Some(eviction) = self.api.model.next_eviction() {
                match self.job_of_pod.get(&eviction.victim.meta().uid) {
                    Some(at) => self.preempt(*at),
                    // The pod is a daemon, or has gone with its gang.
                    None => self.evict_daemon(&eviction.victim.meta().uid),
                }
                self.evictions += 1;
                has_preempted = true;
                idle_batches = 0;
            }
        }
        Ok(has_preempted)
    }

    fn schedule_batch(&mut self, limit: usize) -> Vec<PodBinding> {
        let model = &mut self.api.model;
        // Once nothing more can happen, all jobs are tried, so that each has its current message.
        let is_over = self.events.is_empty() && self.current.time < self.api.now;
        model.queue.release_followers(limit, &|shape| if is_over { usize::MAX } else { self.backlog.room(shape) });
        let tried: Vec<PodId> = model.queue.active().take(limit).collect();
        #[cfg(test)]
        {
            self.attempts += tried.len();
        }
        let bindings = model.schedule(limit, self.api.now).bindings;
        for entry in tried {
            self.backlog.after_attempt(model, entry, &|uid| self.job_of_pod.get(uid).copied());
        }
        bindings
    }

    fn evict_daemon(&mut self, uid: &str) {
        if let Some(pod) = self.workload.daemons.iter().find(|pod| *pod.meta().uid == *uid) {
            self.api.model.pod_changed(&Delta { old: Some(pod.clone()), new: None }, self.api.now);
            self.current.allocated.add(Amounts::of(&pod.template.requests.resources), -1);
        }
    }

    fn submit(&mut self, at: usize) -> Result<(), String> {
        let job = self.jobs[at];
        let record = &mut self.records[at];
        if record.has_left {
            return Ok(());
        }
        match &job.source {
            PodSource::Cluster(pod) => return self.submit_pod(at, pod),
            PodSource::Trace(wanted) => {
                let name = format!("job-{at}");
                let group = (job.pods > 1).then_some(name.as_str());
                if group.is_some() {
                    record.group = Some(view(&manifests::pod_group(&name, job.pods, wanted))?);
                    self.api.model.group_changed(&Delta { old: None, new: record.group.clone() }, self.api.now);
                }
                for member in 0..job.pods {
                    let (pod, claim) =
                        manifests::pod(&format!("{name}-{member}"), group, wanted, self.workload.shares_gpus);
                    record.pods.push(self.api.create_pod(pod, Vec::from_iter(claim))?);
                }
            }
        }
        self.job_of_pod.extend(record.pods.iter().map(|uid| (uid.clone(), at)));
        self.count_arrival(at);
        Ok(())
    }

    /// A pod whose node is given runs there until it is preempted.
    fn submit_pod(&mut self, at: usize, pod: &ClusterPod) -> Result<(), String> {
        let observed = pod.observed.as_ref().filter(|_| self.records[at].preemptions == 0);
        let placed = observed.and_then(|observed| observed.placed.as_ref());
        let (mut object, claims) = placed.cloned().unwrap_or_else(|| (pod.object.clone(), pod.claims.clone()));
        let node: Arc<str> = object.spec().node_name().into();
        if placed.is_some() {
            object.status_mut().set_start_time(self.api.date_before(self.ran_before(at)));
        }
        if self.settings.extensions.queues().is_some() {
            object = pod.grouped(object);
            if let Membership::Refused(why) = &pod.membership {
                self.records[at].message = Some(why.clone());
            }
        }

        let uid = self.api.create_pod(object, claims)?;
        self.job_of_pod.insert(uid.clone(), at);
        self.records[at].pods.push(uid);
        self.count_arrival(at);
        if placed.is_some() {
            self.count_binding(at, &node);
        }
        Ok(())
    }

    /// Returns the running time that a job has brought into a shadow, and not lost since.
    fn ran_before(&self, at: usize) -> u64 {
        let observed = self.jobs[at].observed().filter(|_| self.records[at].preemptions == 0);
        observed.map_or(0, |observed| observed.ran_before)
    }

    pub fn count_arrival(&mut self, at: usize) {
        let record = &mut self.records[at];
        record.since = self.api.now;
        record.is_waiting = true;
        self.current.time = self.api.now;
        self.current.waiting += 1;
        self.current.arrived_gpu += if record.preemptions == 0 { self.jobs[at].gpu() } else { 0 };
    }

    fn bind(&mut self, binding: &PodBinding) -> Result<(), String> {
        let Some(&at) = self.job_of_pod.get(&binding.view.meta().uid) else { return Ok(()) };
        if self.api.model.is_binding(binding) {
            self.api.bind(binding)?;
            self.count_binding(at, &binding.node);
        }
        Ok(())
    }

    /// A job starts with its last pod.
    pub fn count_binding(&mut self, at: usize, node: &Arc<str>) {
        let job = self.jobs[at];
        self.count_pod(job, node, 1);

        let now = self.api.now;
        let ran_before = self.ran_before(at);
        let record = &mut self.records[at];
        record.nodes.push(node.clone());
        record.last_node = Some(node.clone());
        if record.nodes.len() == job.pods {
            self.started += usize::from(!record.has_started);
            self.current.waiting -= 1;
            record.ends = job.duration.map(|duration| now + duration - ran_before);
            self.events.extend(record.ends.map(|time| (time, Event::End, at)));
            record.has_started = true;
            record.is_waiting = false;
            record.is_displaced = false;
            record.waited += now - record.since;
            record.since = now;
            record.message = None;
        }
    }

    /// Adds (`by` = 1) or removes (-1) a bound pod.
    fn count_pod(&mut self, job: &Job, node: &Arc<str>, by: isize) {
        self.current.allocated.add(job.requests, by as i128);
        self.backlog.count_pod(job, by as i128);
        self.current.time = self.api.now;
        if job.is_daemon() {
            return;
        }
        let pods = self.pods_on_node.entry(node.clone()).or_default();
        let was_empty = *pods == 0;
        *pods = pods.saturating_add_signed(by);
        if was_empty || *pods == 0 {
            self.current.nodes = self.current.nodes.saturating_add_signed(by);
            self.current.price += self.workload.nodes.get(node).copied().flatten().unwrap_or(0) * by as i128;
        }
    }

    /// A job that loses a pod starts again from its beginning.
    fn preempt(&mut self, at: usize) {
        self.count_preemption(at);
        if self.records[at].preemptions <= MAX_RESTARTS {
            self.events.insert((self.api.now + RESTART_DELAY, Event::Submit, at));
        }
        self.remove(at);
    }

    pub fn count_preemption(&mut self, at: usize) {
        let ran_before = self.ran_before(at);
        let record = &mut self.records[at];
        if record.nodes.len() == self.jobs[at].pods {
            record.lost += ran_before + self.api.now - record.since;
        }
        if let Some(time) = record.ends.take() {
            self.events.remove(&(time, Event::End, at));
        }
        record.preemptions += 1;
        record.is_displaced = true;
        record.message = Some("preempted".into());
    }

    fn complete(&mut self, at: usize) {
        // The gang of a trace ends as a whole.
        if self.jobs[at].cluster_pod().is_some() {
            self.records[at].pods.iter().for_each(|uid| self.api.complete_pod(uid));
        }
        self.remove(at);
    }

    /// Removes a job for good, whether it runs, waits, or is about to be submitted again.
    pub fn leave(&mut self, at: usize) {
        let record = &mut self.records[at];
        record.has_left = true;
        if record.is_waiting {
            record.waited += self.api.now - record.since;
            self.current.time = self.api.now;
        }
        self.remove(at);
    }

    fn remove(&mut self, at: usize) {
        let record = &mut self.records[at];
        self.current.waiting -= usize::from(std::mem::take(&mut record.is_waiting));
        for uid in std::mem::take(&mut record.pods) {
            self.api.delete_pod(&uid);
            self.job_of_pod.remove(&uid);
        }
        if let Some(group) = record.group.take() {
            self.api.model.group_changed(&Delta { old: Some(group), new: None }, self.api.now);
        }
        for node in std::mem::take(&mut record.nodes) {
            self.count_pod(self.jobs[at], &node, -1);
        }
    }
}
