//! The metrics `apiserver_flowcontrol_*`.

use super::queue_set::QueueSet;
use super::statistics::{
    DEMAND_SHARES, DURATION_BUCKETS, FlowStatistics, QUEUE_BUCKETS, REASONS, REQUEST_SHARES, SEAT_BUCKETS, SEAT_SHARES,
    WATCH_BUCKETS,
};
use crate::metrics::{Metric, Registry};

const LEVEL: &[&str] = &["priority_level"];
const FLOW: &[&str] = &["flow_schema", "priority_level"];
const PHASE: &[&str] = &["phase", "priority_level"];

/// A metric of this subsystem, as a static value.
macro_rules! metric {
    ($kind:ident, $name:literal, $($rest:expr),+) => {{
        static METRIC: Metric = Metric::$kind(concat!("apiserver_flowcontrol_", $name), $($rest),+);
        &METRIC
    }};
}

/// Adds the series of one level.
#[rustfmt::skip]
pub(super) fn collect(level: &str, queues: &QueueSet, out: &Registry) {
    let limits = queues.limits;
    let usage = &queues.usage;
    let demand = queues.usage.demand;
    for (metric, value) in [
        (metric!(gauge, "nominal_limit_seats", LEVEL, "Seats of a level by its shares."), f64::from(limits.nominal)),
        (metric!(gauge, "request_concurrency_limit", LEVEL, "Seats of a level by its shares."), limits.nominal.into()),
        (metric!(gauge, "lower_limit_seats", LEVEL, "Seats that a level never lends."), limits.lower.into()),
        (metric!(gauge, "upper_limit_seats", LEVEL, "Seats with all that a level may borrow."), limits.upper.into()),
        (metric!(gauge, "current_limit_seats", LEVEL, "Seats that a level may use now."), limits.current.into()),
        (metric!(gauge, "target_seats", LEVEL, "Seats that a level asks for."), limits.target),
        (metric!(gauge, "demand_seats_high_watermark", LEVEL, "Highest demand in a period."), demand.highest.into()),
        (metric!(gauge, "demand_seats_average", LEVEL, "Average demand in a period."), demand.average),
        (metric!(gauge, "demand_seats_stdev", LEVEL, "Deviation of the demand in a period."), demand.deviation),
        (metric!(gauge, "demand_seats_smoothed", LEVEL, "Demand over several periods."), demand.smoothed),
        (metric!(gauge, "current_r", LEVEL, "Virtual time in seat-seconds."), queues.virtual_time),
    ] {
        out.set(metric, &[level], value);
    }
    if !queues.spec.is_exempt {
        out.set(metric!(gauge, "seat_fair_frac", &[], "Factor from targets to limits."), &[], limits.fair_fraction);
    }
    let seats = metric!(histogram, "priority_level_seat_utilization", PHASE, SEAT_SHARES, "Share of seats in use.");
    out.replace(seats, &["executing", level], &usage.seat_shares);
    let requests = metric!(histogram, "priority_level_request_utilization", PHASE, REQUEST_SHARES, "Share of places.");
    out.replace(requests, &["executing", level], &usage.executing_shares);
    out.replace(requests, &["waiting", level], &usage.waiting_shares);
    let demands = metric!(histogram, "demand_seats", LEVEL, DEMAND_SHARES, "Demand as a share of the limit.");
    out.replace(demands, &[level], &usage.demand_shares);
    for (schema, flow) in &queues.flows {
        collect_flow(schema, level, flow, out);
    }
}

#[rustfmt::skip]
fn collect_flow(schema: &str, level: &str, flow: &FlowStatistics, out: &Registry) {
    let now = flow.now;
    for (metric, value) in [
        (metric!(counter, "dispatched_requests_total", FLOW, "Requests that got seats."), flow.dispatched),
        (metric!(gauge, "current_inqueue_requests", FLOW, "Requests that wait."), now.waiting.into()),
        (metric!(gauge, "current_inqueue_seats", FLOW, "Seats that requests wait for."), now.waiting_seats.into()),
        (metric!(gauge, "current_executing_requests", FLOW, "Requests that run."), now.executing.into()),
        (metric!(gauge, "current_executing_seats", FLOW, "Seats in use."), now.seats.into()),
        (metric!(gauge, "request_concurrency_in_use", FLOW, "Seats in use."), now.seats.into()),
        (metric!(counter, "request_dispatch_no_accommodation_total", FLOW, "Failed starts."), flow.not_accommodated),
    ] {
        out.set(metric, &[schema, level], value as f64);
    }
    const BY_REASON: &[&str] = &["flow_schema", "priority_level", "reason"];
    let rejected = metric!(counter, "rejected_requests_total", BY_REASON, "Requests that got no seats.");
    for (reason, count) in REASONS.into_iter().zip(flow.rejected).filter(|(_, count)| *count > 0) {
        out.set(rejected, &[schema, level, reason], count as f64);
    }
    const BY_OUTCOME: &[&str] = &["execute", "flow_schema", "priority_level"];
    const BY_TYPE: &[&str] = &["flow_schema", "priority_level", "type"];
    let waits = metric!(histogram, "request_wait_duration_seconds", BY_OUTCOME, DURATION_BUCKETS, "Time in a queue.");
    let runs = metric!(histogram, "request_execution_seconds", BY_TYPE, DURATION_BUCKETS, "Time with seats.");
    let lengths = metric!(histogram, "request_queue_length_after_enqueue", FLOW, QUEUE_BUCKETS, "Length of queues.");
    let seats = metric!(histogram, "work_estimated_seats", FLOW, SEAT_BUCKETS, "Seats of a request.");
    let watches = metric!(histogram, "watch_count_samples", FLOW, WATCH_BUCKETS, "Watches that a write notifies.");
    for (metric, labels, histogram) in [
        (waits, &["false", schema, level][..], &flow.waits[0]),
        (waits, &["true", schema, level], &flow.waits[1]),
        (runs, &[schema, level, "regular"], &flow.executions[0]),
        (runs, &[schema, level, "watch"], &flow.executions[1]),
        (lengths, &[schema, level], &flow.queue_lengths),
        (seats, &[schema, level], &flow.estimated_seats),
        (watches, &[schema, level], &flow.watches),
    ] {
        if !histogram.is_empty() {
            out.replace(metric, labels, histogram);
        }
    }
}
