//! The fair queues of one priority level. Time is passed in.
//!
//! A flow has a hand of queues, chosen by its hash, and uses the one with the least waiting work (shuffle sharding).
//! Each queue counts the seat-seconds that it has been given. Virtual time counts those that a queue would have if all
//! busy ones shared the seats evenly, and a queue that becomes busy starts there. The queue whose next request would
//! end at the lowest count is served first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use rustc_hash::FxHashMap;
use tokio::sync::oneshot;

use super::borrowing::{LevelSpec, Limits, MAX_HAND};
use super::estimate::{ASSUMED_SECONDS, Cost, Work};
use super::statistics::{
    DURATION_BUCKETS, FlowStatistics, Occupancy, QUEUE_BUCKETS, Rejection, SEAT_BUCKETS, Usage, WATCH_BUCKETS,
};

/// A request that asks for seats.
pub(super) struct Arrival {
    pub schema: Arc<str>,
    pub flow_hash: u64,
    pub cost: Cost,
    pub is_write: bool,
    pub is_watch: bool,
    /// For `dump_requests`.
    pub details: String,
}

/// A request that waits or has seats.
pub(super) struct Request {
    pub arrival: Arrival,
    pub work: Work,
    /// `None` at a level without queues.
    pub queue: Option<u32>,
    pub arrived: Instant,
    virtual_arrival: f64,
    /// `None` while it waits.
    pub started: Option<Instant>,
    /// Whether the handler has ended, and the seats stand for the notification of watches.
    pub is_lingering: bool,
    wake: Option<oneshot::Sender<()>>,
}

/// A queue with requests. Others are not kept.
#[derive(Default)]
pub(super) struct Queue {
    pub waiting: VecDeque<u64>,
    /// Seat-seconds of the waiting requests.
    pub waiting_work: f64,
    pub seats: u32,
    /// Seat-seconds of the requests that have started, counted from the virtual time at which it became busy.
    pub served: f64,
    /// Seats of the requests that are being handled, and the time up to which `served` includes them.
    running: u32,
    charged: Option<Instant>,
}

impl Queue {
    /// Requests count while they run. If they counted at their end, a queue with many long ones would seem to be
    /// behind, and other flows would wait for all that it holds.
    fn served_at(&self, now: Instant) -> f64 {
        self.served + self.charged.map_or(0.0, |charged| f64::from(self.running) * (now - charged).as_secs_f64())
    }

    fn charge(&mut self, now: Instant) {
        (self.served, self.charged) = (self.served_at(now), Some(now));
    }
}

pub(super) struct QueueSet {
    pub spec: LevelSpec,
    pub limits: Limits,
    pub queues: FxHashMap<u32, Queue>,
    pub requests: FxHashMap<u64, Request>,
    pub flows: FxHashMap<Arc<str>, FlowStatistics>,
    pub usage: Usage,
    pub occupancy: Occupancy,
    /// In seat-seconds.
    pub virtual_time: f64,
    now: Instant,
    arrivals: u64,
}

impl QueueSet {
    pub fn new(now: Instant) -> QueueSet {
        QueueSet {
            spec: LevelSpec::default(),
            limits: Limits::default(),
            queues: FxHashMap::default(),
            requests: FxHashMap::default(),
            flows: FxHashMap::default(),
            usage: Usage::default(),
            occupancy: Occupancy::default(),
            virtual_time: 0.0,
            now,
            arrivals: 0,
        }
    }

    pub fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }

    /// Sets the time of the changes that follow.
    pub fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.now);
        self.now += elapsed;
        let places = f64::from(self.spec.queues) * f64::from(self.spec.queue_length);
        self.usage.record(elapsed, self.occupancy, self.limits.current, places);
        if !self.queues.is_empty() {
            let used = f64::from(self.occupancy.demand().min(self.limits.current));
            self.virtual_time += elapsed.as_secs_f64() * used / self.queues.len() as f64;
        }
    }

    /// Starts or queues a request. Returns its number, and for one that waits a signal of its start.
    pub fn arrive(&mut self, arrival: Arrival) -> Option<(u64, Option<oneshot::Receiver<()>>)> {
        let work = arrival.cost.work(self.limits.widest);
        self.arrivals += 1;
        let id = self.arrivals;
        let is_free = self.occupancy.waiting == 0 && self.fits(work.seats());
        let index = (self.spec.queues > 0).then(|| self.choose_queue(arrival.flow_hash));
        let length = index.and_then(|index| self.queues.get(&index)).map_or(0, |queue| queue.waiting.len());
        let flow = self.flows.entry(arrival.schema.clone()).or_default();
        flow.estimated_seats.observe(SEAT_BUCKETS, work.seats().into());
        if let Cost::Write { watches } = arrival.cost {
            flow.watches.observe(WATCH_BUCKETS, watches as f64);
        }
        if !is_free && (index.is_none() || length >= self.spec.queue_length as usize) {
            let reason = if index.is_none() { Rejection::ConcurrencyLimit } else { Rejection::QueueFull };
            flow.rejected[reason as usize] += 1;
            return None;
        }
        let (wake, signal) = (!is_free).then(oneshot::channel).unzip();
        if let Some(index) = index {
            flow.queue_lengths.observe(QUEUE_BUCKETS, (length + 1) as f64);
            let queue = self.queues.entry(index).or_default();
            if queue.waiting.is_empty() && queue.seats == 0 {
                queue.served = self.virtual_time;
            }
            if !is_free {
                queue.waiting.push_back(id);
                queue.waiting_work += work.total();
            }
        }
        for occupancy in [&mut flow.now, &mut self.occupancy] {
            occupancy.waiting += 1;
            occupancy.waiting_seats += work.seats();
        }
        let arrived = self.now;
        let virtual_arrival = self.virtual_time;
        let started = None;
        let is_lingering = false;
        let request = Request { arrival, work, queue: index, arrived, virtual_arrival, started, is_lingering, wake };
        self.requests.insert(id, request);
        if is_free {
            self.start(id);
        }
        Some((id, signal))
    }

    /// A request that is wider than the level runs alone.
    fn fits(&self, seats: u32) -> bool {
        let Occupancy { seats: used, .. } = self.occupancy;
        let may_run_alone = used == 0 && (self.limits.current > 0 || self.spec.queues == 0);
        self.spec.is_exempt || used + seats <= self.limits.current || may_run_alone
    }

    /// The queue of the flow's hand with the least waiting work. Equal ones take turns.
    fn choose_queue(&self, flow_hash: u64) -> u32 {
        let mut hand = [0; MAX_HAND];
        let hand = &mut hand[..self.spec.hand_size as usize];
        deal(flow_hash, self.spec.queues, hand);
        let turn = self.arrivals % hand.len() as u64;
        hand.rotate_left(turn as usize);
        if self.occupancy.waiting == 0 {
            return hand[0];
        }
        let work = |index: &u32| self.queues.get(index).map_or(0.0, |queue| queue.waiting_work);
        hand.iter().copied().min_by(|one, other| work(one).total_cmp(&work(other))).unwrap_or(0)
    }

    /// Starts waiting requests in their fair order, until the next one does not fit. Call it after each change.
    pub fn dispatch(&mut self) {
        while self.occupancy.waiting > 0 && (self.occupancy.seats < self.limits.current || self.fits(1)) {
            let heads = self.queues.values().filter_map(|queue| {
                let id = *queue.waiting.front()?;
                let request = self.requests.get(&id)?;
                // A queue saves no credit from times in which it asked for less than its share.
                Some((queue.served_at(self.now).max(request.virtual_arrival) + request.work.total(), id, request))
            });
            let first = heads.min_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));
            let Some((_, id, request)) = first else { break };
            if !self.fits(request.work.seats()) {
                self.flows.entry(request.arrival.schema.clone()).or_default().not_accommodated += 1;
                break;
            }
            self.start(id);
        }
        self.usage.note(self.occupancy.demand());
    }

    /// Takes a request out of its queue, to start it or to give it up.
    fn end_wait(&mut self, id: u64, rejection: Option<Rejection>) {
        let Some(request) = self.requests.get(&id) else { return };
        if let Some(queue) = request.queue.and_then(|index| self.queues.get_mut(&index))
            && let Some(position) = queue.waiting.iter().position(|waiting| *waiting == id)
        {
            queue.waiting.remove(position);
            queue.waiting_work = if queue.waiting.is_empty() { 0.0 } else { queue.waiting_work - request.work.total() };
        }
        let Some(flow) = self.flows.get_mut(&request.arrival.schema) else { return };
        *rejection.map_or(&mut flow.dispatched, |reason| &mut flow.rejected[reason as usize]) += 1;
        let waited = (self.now - request.arrived).as_secs_f64();
        flow.waits[usize::from(rejection.is_none())].observe(DURATION_BUCKETS, waited);
        for occupancy in [&mut flow.now, &mut self.occupancy] {
            occupancy.waiting -= 1;
            occupancy.waiting_seats -= request.work.seats();
            if rejection.is_none() {
                occupancy.executing += 1;
                occupancy.seats += request.work.seats();
            }
        }
    }

    fn start(&mut self, id: u64) {
        self.end_wait(id, None);
        let Some(request) = self.requests.get_mut(&id) else { return };
        request.started = Some(self.now);
        if let Some(queue) = request.queue.and_then(|index| self.queues.get_mut(&index)) {
            queue.charge(self.now);
            queue.running += request.work.initial_seats;
            queue.seats += request.work.seats();
            queue.served = queue.served.max(request.virtual_arrival) + request.work.total();
        }
        if let Some(wake) = request.wake.take() {
            // A request whose client has left gives its seats back by itself.
            let _ = wake.send(());
        }
    }

    /// Removes a request that still waits. Returns whether it did.
    pub fn give_up(&mut self, id: u64, reason: Rejection) -> bool {
        let is_waiting = self.requests.get(&id).is_some_and(|request| request.started.is_none());
        if is_waiting {
            self.end_wait(id, Some(reason));
            self.release(id);
        }
        is_waiting
    }

    /// Ends the execution of a request, whose real duration replaces the estimate. It keeps its seats until
    /// [`QueueSet::release`], which is due after [`Work::linger`].
    pub fn finish(&mut self, id: u64) -> Option<Work> {
        let request = self.requests.get_mut(&id)?;
        let seconds = (self.now - request.started?).as_secs_f64();
        request.is_lingering = true;
        if let Some(queue) = request.queue.and_then(|index| self.queues.get_mut(&index)) {
            queue.charge(self.now);
            queue.running -= request.work.initial_seats;
            queue.served -= f64::from(request.work.initial_seats) * ASSUMED_SECONDS;
        }
        let flow = self.flows.get_mut(&request.arrival.schema)?;
        flow.executions[usize::from(request.arrival.is_watch)].observe(DURATION_BUCKETS, seconds);
        flow.now.executing -= 1;
        self.occupancy.executing -= 1;
        Some(request.work)
    }

    /// Forgets a request, and frees the seats that it has.
    pub fn release(&mut self, id: u64) {
        let Some(request) = self.requests.remove(&id) else { return };
        let seats = request.started.map_or(0, |_| request.work.seats());
        self.occupancy.seats -= seats;
        if let Some(flow) = self.flows.get_mut(&request.arrival.schema) {
            flow.now.seats -= seats;
        }
        if let Some(index) = request.queue
            && let Some(queue) = self.queues.get_mut(&index)
        {
            queue.seats -= seats;
            if queue.seats == 0 && queue.waiting.is_empty() {
                self.queues.remove(&index);
            }
        }
    }
}

/// Fills a hand with different numbers below `deck`, which the hash determines (Floyd's sampling).
pub(super) fn deal(mut hash: u64, deck: u32, hand: &mut [u32]) {
    for (dealt, highest) in (deck - hand.len() as u32..deck).enumerate() {
        let choices = u64::from(highest) + 1;
        let card = (hash % choices) as u32;
        hash /= choices;
        hand[dealt] = if hand[..dealt].contains(&card) { highest } else { card };
    }
}
