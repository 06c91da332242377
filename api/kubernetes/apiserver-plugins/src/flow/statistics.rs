//! What a priority level has done: its demand for seats over time, and the counters of each schema.

use std::time::Duration;

use crate::metrics::Histogram;

pub(super) const DURATION_BUCKETS: &[f64] = &[0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0];
pub(super) const QUEUE_BUCKETS: &[f64] = &[0.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1000.0];
pub(super) const WATCH_BUCKETS: &[f64] = &[0.0, 1.0, 10.0, 100.0, 1000.0, 10_000.0];
pub(super) const SEAT_BUCKETS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 100.0];
pub(super) const SEAT_SHARES: &[f64] = &[0.0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 1.0];
pub(super) const REQUEST_SHARES: &[f64] = &[0.0, 0.001, 0.003, 0.01, 0.03, 0.1, 0.25, 0.5, 0.75, 1.0];
pub(super) const DEMAND_SHARES: &[f64] = &[0.2, 0.4, 0.6, 0.8, 1.0, 1.2, 1.4, 1.7, 2.0, 2.8, 4.0, 6.0];

/// The share of the smoothed demand that is left after a period without requests. It halves in five minutes.
const SMOOTHING: f64 = 0.977;

/// Why a request gets no seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    ConcurrencyLimit,
    QueueFull,
    TimeOut,
    Cancelled,
}

/// The values of the label `reason`, by [`Rejection`].
pub(super) const REASONS: [&str; 4] = ["concurrency-limit", "queue-full", "time-out", "cancelled"];

/// Requests and their seats.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Occupancy {
    pub waiting: u32,
    pub waiting_seats: u32,
    pub executing: u32,
    /// With those of requests that have ended and still notify watches.
    pub seats: u32,
}

impl Occupancy {
    pub fn demand(&self) -> u32 {
        self.seats + self.waiting_seats
    }
}

/// The requests of one schema at one level.
#[derive(Default)]
pub(super) struct FlowStatistics {
    pub now: Occupancy,
    pub dispatched: u64,
    pub rejected: [u64; REASONS.len()],
    pub not_accommodated: u64,
    /// Of requests that were rejected, and of those that were executed.
    pub waits: [Histogram; 2],
    /// Of other requests, and of watches until they begin.
    pub executions: [Histogram; 2],
    pub queue_lengths: Histogram,
    pub estimated_seats: Histogram,
    pub watches: Histogram,
}

impl FlowStatistics {
    pub fn is_idle(&self) -> bool {
        self.now.demand() == 0
    }
}

/// The seats that the requests of a level had or waited for in a period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Demand {
    pub highest: u32,
    pub average: f64,
    pub deviation: f64,
    /// Follows the sum of average and deviation upwards at once, and downwards slowly.
    pub smoothed: f64,
}

/// The use of a level, weighted by time. Each nanosecond is one observation of the histograms.
#[derive(Default)]
pub(super) struct Usage {
    /// Of the last whole period.
    pub demand: Demand,
    highest: u32,
    current: u32,
    seconds: f64,
    seat_seconds: f64,
    squared_seat_seconds: f64,
    pub seat_shares: Histogram,
    pub executing_shares: Histogram,
    pub waiting_shares: Histogram,
    pub demand_shares: Histogram,
}

impl Usage {
    /// Records a time in which nothing changed. `places`: room in all queues.
    pub fn record(&mut self, elapsed: Duration, occupancy: Occupancy, limit: u32, places: f64) {
        let seconds = elapsed.as_secs_f64();
        let demand = f64::from(occupancy.demand());
        self.seconds += seconds;
        self.seat_seconds += demand * seconds;
        self.squared_seat_seconds += demand * demand * seconds;
        let weight = u64::try_from(elapsed.as_nanos()).unwrap_or(0);
        let limit = f64::from(limit.max(1));
        self.seat_shares.observe_many(SEAT_SHARES, f64::from(occupancy.seats) / limit, weight);
        self.executing_shares.observe_many(REQUEST_SHARES, f64::from(occupancy.executing) / limit, weight);
        self.waiting_shares.observe_many(REQUEST_SHARES, f64::from(occupancy.waiting) / places.max(1.0), weight);
        self.demand_shares.observe_many(DEMAND_SHARES, demand / limit, weight);
    }

    /// Records the demand after a change.
    pub fn note(&mut self, demand: u32) {
        (self.highest, self.current) = (self.highest.max(demand), demand);
    }

    /// Returns the demand since the last call.
    pub fn end_period(&mut self) -> Demand {
        let demand = &mut self.demand;
        demand.highest = std::mem::replace(&mut self.highest, self.current);
        if self.seconds > 0.0 {
            demand.average = self.seat_seconds / self.seconds;
            demand.deviation = (self.squared_seat_seconds / self.seconds - demand.average.powi(2)).max(0.0).sqrt();
            let envelope = demand.average + demand.deviation;
            demand.smoothed = envelope.max(envelope + SMOOTHING * (demand.smoothed - envelope));
        }
        (self.seconds, self.seat_seconds, self.squared_seat_seconds) = (0.0, 0.0, 0.0);
        self.demand
    }
}
