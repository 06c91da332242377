//! A stored lifetime. A time from a clock that is in doubt has an estimate beside it, until the doubt ends.

use serde::{Deserialize, Serialize};

use super::clock::{RegionClock, now};
use crate::billing::{Lifetime, Timestamp};

/// A time in milliseconds as one of invoices.
pub(super) fn seconds(milliseconds: u64) -> Timestamp {
    Timestamp::try_from(milliseconds / 1000).unwrap_or(Timestamp::MAX)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct UsageRecord {
    #[serde(flatten)]
    pub lifetime: Lifetime,
    /// The times by the region's running time, if the wall clock was far ahead of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    estimated_begin: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    estimated_end: Option<Timestamp>,
}

/// The time to record for an event that has just happened at `time` by the wall clock, and its estimate.
fn checked(time: Timestamp, clock: &RegionClock) -> (Timestamp, Option<Timestamp>) {
    let wall = seconds(now());
    if clock.is_trusted() {
        return (time.min(wall), None);
    }

    let estimate = seconds(clock.earliest());
    let is_ahead = estimate < wall;
    if is_ahead { (time, Some(estimate.min(time))) } else { (seconds(clock.latest()), None) }
}

impl UsageRecord {
    /// The record of a use that has just begun.
    pub fn begun(lifetime: Lifetime, clock: &RegionClock) -> UsageRecord {
        let (begin, estimated_begin) = checked(lifetime.begin, clock);
        UsageRecord { lifetime: Lifetime { begin, ..lifetime }, estimated_begin, estimated_end: None }
    }

    /// Ends the use, unless it has ended.
    pub fn end(&mut self, time: Timestamp, clock: &RegionClock) {
        self.settle(clock);
        if self.lifetime.end.is_none() {
            let (end, estimated_end) = checked(time, clock);
            self.lifetime.end = Some(end.max(self.lifetime.begin));
            self.estimated_end = estimated_end;
        }
    }

    pub fn is_in_doubt(&self) -> bool {
        self.estimated_begin.is_some() || self.estimated_end.is_some()
    }

    /// Ends the doubt if the clock is trusted. A time that is in the future then was wrong, and its estimate replaces
    /// it. Any other time was right: the region had been stopped for long.
    pub fn settle(&mut self, clock: &RegionClock) {
        if !self.is_in_doubt() || !clock.is_trusted() {
            return;
        }

        let now = seconds(now());
        let choose = |time: Timestamp, estimate: Option<Timestamp>| estimate.filter(|_| time > now).unwrap_or(time);
        let begin = choose(self.lifetime.begin, self.estimated_begin.take());
        let estimated_end = self.estimated_end.take();

        self.lifetime.begin = begin;
        self.lifetime.end = self.lifetime.end.map(|end| choose(end, estimated_end).max(begin));
    }

    /// The last of its times, in milliseconds since 1970.
    pub fn last_change(&self) -> u64 {
        u64::try_from(self.lifetime.end.unwrap_or(self.lifetime.begin)).unwrap_or(0).saturating_mul(1000)
    }
}
